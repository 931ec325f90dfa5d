/** Configurations as charts, packages and Redis's CONFIG REWRITE make them: which start dkv, and which must not. */
import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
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
/** The SHA-256 of "secret". */
const HASH = "#2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";
const EMPTY_HASH = "#e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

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

test("the modules that come with Redis 8 and their directives have no effect, and other modules end the start", () => {
  const lines = ["loadmodule /lib/redisearch.so TIMEOUT 5", "search-timeout 5", "bf-error-rate 1"];
  expect(load(writeFile(...lines), "--loadmodule", "rejson.so").warnings).toEqual([
    "directives without effect in dkv: loadmodule, search-timeout, bf-error-rate",
  ]);
  expect(() => load("--loadmodule", "/lib/ldap.so", "rejson.so")).toThrow("there are no modules");
});

test("a maxmemory below 128mb counts as 128mb, with a warning", () => {
  const small = load("--maxmemory", "64mb");
  expect(small.memoryBytes).toBe(128 * 2 ** 20);
  expect(small.warnings).toEqual([expect.stringContaining("counts as 128mb")]);
  expect(load("--maxmemory", "128mb").warnings).toEqual([]);
});

describe("a user line", () => {
  test.each([
    ["", "user default on nopass ~* &* +@all"],
    ["", "user default on nopass sanitize-payload ~* &* alldbs +@all"],
    ["", "USER default ON allkeys allchannels allcommands NOPASS"],
    ["acl-pubsub-default allchannels", "user default on nopass ~* +@all"],
    ["requirepass secret", `user default on sanitize-payload ${HASH} ~* &* +@all`],
    ["requirepass secret", "user default on >secret ~* &* +@all"],
  ])("that changes nothing is accepted: %s / %s", (other, line) => {
    const { warnings } = load(writeFile(line, other));
    expect(warnings.filter((warning) => warning.includes("user"))).toEqual([]);
  });

  test.each([
    "user",
    "user alice on nopass ~* &* +@all",
    "user Default on nopass ~* &* +@all",
    "user default off nopass ~* &* +@all",
    "user default nopass ~* &* +@all",
    "user default on ~* &* +@all",
    "user default on nopass &* +@all",
    "user default on nopass ~* +@all",
    "user default on nopass ~* &*",
    "user default on nopass ~app:* &* +@all",
    "user default on nopass %R~* &* +@all",
    "user default on nopass ~* &* +@all -flushall",
    "user default on nopass ~* &* +@all resetchannels",
    "user default on nopass ~* &* +@all db=0",
    "user default on >secret <secret ~* &* +@all",
  ])("that restricts or adds anything ends the start: %s", (line) => {
    expect(() => load(writeFile(line, "requirepass secret"))).toThrow("there are no ACL users");
  });

  test.each([
    ["", HASH],
    ["", ">secret"],
    ["", ">"],
    ["", EMPTY_HASH],
    ["", "nopass >secret"],
    ["other", HASH],
    ["secret", ">secret >second"],
    ["secret", ">SECRET"],
  ])("ends the start with requirepass '%s' and %s", (password, rules) => {
    const file = writeFile("requirepass secret", `user default on ${rules} ~* &* +@all`);
    expect(() => load(file, "--requirepass", password)).toThrow("from requirepass only");
  });

  test("with nopass leaves requirepass in force, and the log says so", () => {
    const config = load(writeFile("requirepass secret", "user default on nopass ~* &* +@all"));
    expect(config.get("requirepass")).toBe("secret");
    expect(config.warnings).toEqual([expect.stringContaining("clients need the password")]);
  });

  test("never shows its password in a message", () => {
    for (const name of ["user", "usr"])
      expect(() => load(`--${name}`, "bob", "on", ">secret")).toThrow(`'${name} bob *** ***'`);
  });

  test("stays through CONFIG REWRITE until requirepass changes, so that the file starts again", () => {
    const line = `user default on ${HASH} ~* &* +@all`;
    const file = writeFile("requirepass secret", line);
    const config = load(file);
    config.set([["timeout", "1"]]);
    config.rewrite();
    expect(fs.readFileSync(file, "utf8")).toContain(line);
    config.set([["requirepass", "new"]]);
    expect(config.rewrite()).toBeUndefined();
    expect(load(file).get("requirepass")).toBe("new");
  });

  test("keeps CONFIG SET from taking away the channels that the next start needs for it", () => {
    const setting = "acl-pubsub-default allchannels";
    const change = [["acl-pubsub-default", "resetchannels"]] as const;
    const config = load(writeFile(setting, "user default on nopass ~* +@all"));
    expect(config.set(change)).toContain("remove that line");
    expect(load(writeFile(setting)).set(change)).toBeUndefined();
  });

  test("of an included file is named by CONFIG REWRITE when it has the old password", () => {
    const included = writeFile(`user default on ${HASH} ~* &* +@all`);
    const config = load(writeFile("requirepass secret", `include ${included}`));
    config.set([["requirepass", "new"]]);
    expect(config.rewrite()).toContain(`'user default' (${included}:1): remove that line`);
  });
});
