/** Configurations as charts, packages and Redis's CONFIG REWRITE make them: which start dkv, and which must not. */
import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { ALL_NAMES, lookUp } from "../../src/config/catalogue.ts";
import { Config } from "../../src/config/config.ts";

const directory = fs.mkdtempSync(path.join(os.tmpdir(), "dkv-usual-"));
afterAll(() => fs.rmSync(directory, { recursive: true }));

let files = 0;
function writeFile(...lines: string[]): string {
  const file = path.join(directory, `${files++}.conf`);
  fs.writeFileSync(file, `${lines.join("\n")}\n`);
  return file;
}

const load = (...argv: string[]) => Config.load({ argv, environment: {} });

test("masterauth and masteruser take what a shell makes of variables without quotes", () => {
  const config = load("--masteruser", "--masterauth", "two", "words");
  expect([config.get("masteruser"), config.get("masterauth")]).toEqual(["", "two words"]);
});

describe("--include", () => {
  test("reads its files at its place among the flags, as Bitnami's chart starts a server", () => {
    const common = writeFile("appendonly yes", 'save ""', "timeout 1", "maxclients 1");
    const own = writeFile("dir /data", 'rename-command FLUSHDB ""', 'rename-command FLUSHALL ""');
    const config = load(
      ...["--timeout", "9", "--requirepass", "secret", "--masterauth", "secret"],
      ...["--include", common, `--include=${own}`, "--maxclients", "9"],
    );
    expect([config.get("timeout"), config.get("maxclients")]).toEqual([1, 9]);
    expect(config.get("dir")).toBe("/data");
    expect(config.renamedCommands.map(({ from }) => from)).toEqual(["FLUSHDB", "FLUSHALL"]);
  });

  test("starts at the working directory, and the file's own includes at that file", () => {
    const outer = writeFile(`include ${path.basename(writeFile("timeout 4"))}`);
    expect(load("--INCLUDE", path.relative(process.cwd(), outer)).get("timeout")).toBe(4);
  });

  test("names the line of a mistake, a missing file and a missing argument", () => {
    const file = writeFile("", "port x");
    expect(() => load("--include", file)).toThrow(`at ${file}:2\n`);
    expect(() => load("--include", `${file}.none`)).toThrow("can't open config file");
    expect(() => load("--include")).toThrow("at command line\n>>> 'include'\nwrong number");
  });

  test("undoes a CONFIG REWRITE at the next start, which the reply says", () => {
    const included = writeFile("timeout 4");
    const config = load(writeFile(""), "--include", included);
    config.set([["timeout", "5"]]);
    expect(config.rewrite()).toContain(`another value of 'timeout' (${included}:1)`);
  });
});

test("the settings of GitLab's package start dkv", () => {
  const config = load(
    writeFile(
      ...["port 0", "bind 127.0.0.1", "unixsocket /run/redis.socket", "unixsocketperm 777"],
      ...['logfile ""', "maxmemory 0", "maxmemory-policy noeviction", "save 900 1", "save 300 10"],
      ...["client-output-buffer-limit replica 256mb 64mb 60", "io-threads-do-reads no"],
      ...["tls-auth-clients optional", 'rename-command KEYS ""'],
    ),
  );
  expect(config.renamedCommands).toMatchObject([{ from: "KEYS", to: "" }]);
});

test("search-default-scorer takes effect", () => {
  const config = load("--search-default-scorer", "TFIDF");
  expect(config.get("search-default-scorer")).toBe("tfidf");
});

test("the modules that come with Redis 8 and their harmless directives have no effect, and other modules end the start", () => {
  const lines = ["loadmodule /lib/redisearch.so WORKERS 5", "search-workers 5"];
  expect(load(writeFile(...lines), "--loadmodule", "rejson.so").warnings).toEqual([
    "directives without effect in dkv: loadmodule, search-workers",
  ]);
  for (const other of ["/lib/ldap.so", "/lib/notrejson.so"])
    expect(() => load("--loadmodule", other, "rejson.so")).toThrow("modules cannot be loaded");
});

test.each([
  ["locale-collate English", "Invalid locale name"],
  ["search-default-scorer HAMMING", "must be one of"],
  ["ts-chunk-size-bytes 50", "'ts-chunk-size-bytes ***'"],
  ["ts-ignore-max-val-diff -1", "'ts-ignore-max-val-diff ***'"],
  ["ts-duplicate-policy last sum", "wrong number of arguments"],
  ["ts-compaction-policy max:1m", "rules such as"],
  ["ts-retension-policy 1", "Did you mean 'ts-retention-policy'?"],
  ["bf-error-rate 1", "'bf-error-rate ***'"],
  ["bf-initial-size 1k", "Invalid value"],
  ["search-default-dialect 5", "must be between"],
  ["slowlog-entry-max-argc 0", "must be between"],
  ["aof-load-corrupt-tail-max-size 4kb", "parsed into an integer"],
  ["tls-auth-clients false", "must be one of"],
  ["loadmodule /lib/redistimeseries.so RETENTION_POLICY", "'ts-retention-policy'"],
  ["loadmodule /lib/redisearch.so ON_TIMEOUT RETURN", "never partial"],
  ["slave-read-only no", 'only "yes" is accepted'],
])("%s ends the start", (line, advice) => {
  expect(() => load(writeFile(line))).toThrow(advice);
});

test("the arguments of a module count as its directives", () => {
  const config = load(
    writeFile(
      "loadmodule ./redisearch.so NOGC default_dialect 2 MAXSEARCHRESULTS -1 ON_TIMEOUT FAIL TIMEOUT 5",
      "loadmodule /lib/redistimeseries.so COMPACTION_POLICY max:1M:7d;avg:1h:0d CHUNK_TYPE UNCOMPRESSED",
    ),
    ...["--loadmodule", "redisbloom.so", "ERROR_RATE", "1e-7", "INITIAL_SIZE", "400"],
  );
  const expected = {
    "search-default-dialect": "2",
    "search-max-search-results": "2147483648",
    "search-timeout": "5",
    "ts-compaction-policy": "max:1M:7d;avg:1h:0d",
    "ts-encoding": "uncompressed",
    "bf-error-rate": "1e-7",
    "bf-initial-size": "400",
  };
  expect<unknown>(Object.fromEntries(config.match(Object.keys(expected)))).toEqual(expected);
  expect(config.warnings).toEqual([
    "directives without effect in dkv: search-on-timeout, loadmodule",
  ]);
});

test("a directive wins over a module's argument, also one that CONFIG REWRITE sets to its default", () => {
  const module = "loadmodule redistimeseries.so RETENTION_POLICY 5";
  expect(load(writeFile("ts-retention-policy 9", module)).get("ts-retention-policy")).toBe(9);
  const file = writeFile(module);
  const config = load(file);
  config.set([["ts-retention-policy", "0"]]);
  expect(config.rewrite()).toBeUndefined();
  expect(load(file).get("ts-retention-policy")).toBe(0);
});

test("a maxmemory below 128mb counts as 128mb, with a warning", () => {
  const small = load("--maxmemory", "64mb");
  expect(small.memoryBytes).toBe(128 * 2 ** 20);
  expect(small.warnings).toEqual([expect.stringContaining("counts as 128mb")]);
  expect(load("--maxmemory", "128mb").warnings).toEqual([expect.stringContaining("192mb")]);
  expect(load("--maxmemory", "192mb").warnings).toEqual([]);
});

describe("a way to start Redis that dkv has replaced ends with what to do", () => {
  const sentinels = writeFile("port 26379", "SENTINEL auth-pass mymaster hush");
  const advice = /`sentinel-port`, `sentinel-master-name` and `sentinel-password`/;

  test.each([
    ["a sentinel.conf", [sentinels], advice],
    ["--sentinel", [writeFile("port 26379"), "--sentinel"], advice],
    ["redis-sentinel", ["redis-sentinel", sentinels], advice],
    ["valkey-sentinel", ["/usr/bin/valkey-sentinel", sentinels], advice],
    ["redis-check-aof", ["redis-check-aof", "--fix", "a.aof"], /dkv import --dry-run/],
    ["--test-memory", ["--test-memory", "100"], /Start without this flag/],
  ])("%s", (_, argv, expected) => {
    expect(() => load(...argv)).toThrow(expected);
    expect(() => load(...argv)).not.toThrow("hush");
  });
});

test("CONFIG GET masks each secret that is set, but for those that Redis shows", () => {
  const secrets = ALL_NAMES.filter((name) => lookUp(name)!.isSecret);
  const config = load(...secrets.flatMap((name) => [`--${name}`, "hush:hush-hush-hush"]));
  const shown = config.match(["*"]).filter(([, value]) => value.includes("hush"));
  expect(shown.map(([name]) => name).sort()).toEqual([
    ...["masterauth", "masteruser", "requirepass"],
    ...["tls-client-key-file-pass", "tls-key-file-pass"],
  ]);
  expect(config.getString("Cluster-Secret")).toBe("(redacted)");
  expect(load().getString("cluster-secret")).toBe("");
});
