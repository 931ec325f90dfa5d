/** `dkv import` of files, into servers within this process. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { toolEnvironment } from "../../../src/app/tool-environment.ts";
import { COMMANDS } from "../../../src/execution/table/command-table.ts";
import { runTool } from "../../../src/tools/run-tool.ts";
import { length, string } from "../../commands/dump/old-encodings.ts";
import { type Contents, contentsOf } from "../../migration/load/contents.ts";
import { ARRAY, expiring, keyOf, MODULE, rdbOf } from "../../migration/load/rdb-bytes.ts";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import { askValue, encodeRequest, RawConnection } from "../../support/raw-connection.ts";
import { AS_REDIS_70, redisCommand, startServer } from "../../support/server-process.ts";
import { StaticCluster } from "../../support/static-cluster.ts";

const LATER_MS = 4_000_000_000_000;
/** Each of the large values has more than one RESTORE may carry. */
const FILL = `
  local wide = string.rep('x', 2800)
  for _, count in ipairs({3, 100}) do for i = 1, count do
    redis.call('RPUSH', 'list' .. count, i .. wide)
    redis.call('SADD', 'set}' .. count, i .. wide)
    redis.call('HSET', '{hash}' .. count, i, wide)
    redis.call('ZADD', 'zset' .. count, i == 2 and '-inf' or i / 7, i .. wide)
    redis.call('XADD', 'stream' .. count, i .. '-1', 'field', wide)
  end end
  redis.call('XGROUP', 'CREATE', 'stream100', 'g', '0')
  redis.call('XGROUP', 'CREATECONSUMER', 'stream100', 'g', 'idle')
  redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 40, 'STREAMS', 'stream100', '>')
  redis.call('XDEL', 'stream100', '7-1', '100-1')
  redis.call('XTRIM', 'stream100', 'MINID', '3')
  for i = 1, 20 do redis.call('SET', i, i) end
  for _, key in ipairs({'1', 'list3', 'zset100'}) do redis.call('PEXPIREAT', key, '${LATER_MS}') end`;
const LIBRARY = "#!lua name=a\nredis.register_function('f', function() return 7 end)";

const root = mkdtempSync(join(tmpdir(), "dkv-import-"));
const SAVED = join(root, "saved.rdb");
let saved: Contents;
let savedStream: unknown;
let dkv: StartingNode;
let client: RawConnection;

const ask = (...words: string[]) => askValue(client, ...words);

const fullStream = (connection: RawConnection) =>
  askValue(connection, "XINFO", "STREAM", "stream100", "FULL", "COUNT", "0").then((info) =>
    (info as unknown[]).slice(6),
  );

beforeAll(async () => {
  dkv = await new StartingNode(imageOf({}), AS_REDIS_70).start();
  client = await RawConnection.open(dkv.port);
  let directory = "";
  const peer = await startServer((port, made) => {
    directory = made;
    return redisCommand(port, made);
  });
  const redis = await RawConnection.open(peer.port);
  expect(await askValue(redis, "EVAL", FILL, "0")).toBeNull();
  await askValue(redis, "FUNCTION", "LOAD", LIBRARY);
  await askValue(redis, "SAVE");
  copyFileSync(join(directory, "dump.rdb"), SAVED);
  saved = await contentsOf(redis);
  savedStream = await fullStream(redis);
  redis.close();
  await peer.stop();
});
beforeEach(() => ask("FLUSHALL"));
afterAll(async () => {
  rmSync(root, { recursive: true });
  client.close();
  await dkv.stop();
});

/** Resolves to the exit status, a space, and all output but the lines of progress. */
function startImport(path: string, flags: readonly string[], port = dkv.port) {
  let text = "";
  const output = { write: (more: string | Uint8Array) => (text += more) };
  const running = { interrupt: (): void => undefined, ended: Promise.resolve("") };
  running.ended = runTool(["import", path, "-p", `${port}`, ...flags], {
    ...toolEnvironment({ command: "dkv", variables: {}, random: Math.random }),
    stdout: output,
    stderr: output,
    onStop(action) {
      running.interrupt = action;
      return () => undefined;
    },
  }).then((status) => `${status} ${text.replace(/^(checking|copying): .*\n/gm, "")}`);
  return running;
}

function importBytes(name: string, bytes: Uint8Array, ...flags: string[]): Promise<string> {
  writeFileSync(join(root, name), bytes);
  return startImport(join(root, name), flags).ended;
}

const text = (key: string, value = "v") => keyOf(0, key, string(value));
const commands = (...lines: string[]) =>
  Buffer.concat(lines.map((line) => encodeRequest(line.split(" "))));
const served = async () =>
  (await contentsOf(client)).keys.map(({ key, value }) => `${key}=${value}`).join(" ");

test("a file of Redis arrives whole, large values too, and no feed stays open", async () => {
  expect(await startImport(SAVED, []).ended).toStartWith("0 Imported 30 keys, 1 library in ");
  expect(await contentsOf(client)).toEqual(saved);
  expect(await fullStream(client)).toEqual(savedStream as unknown[]);
  expect(await ask("FEED", "LIST")).toEqual([]);
});

test("a sharded cluster gets each key at its set, and has no other database", async () => {
  const cluster = await StaticCluster.start({
    sets: [1, 1],
    redirect: "forward",
    unitBytesMax: 1 << 20,
  });
  const { port } = cluster.writer(0);
  try {
    expect(await startImport(SAVED, [], port).ended).toStartWith("0 ");
    const lines = ["LLEN list100", "SCARD set}100", "HLEN {hash}100", "XLEN stream100"];
    const asked = [...lines, "ZCARD zset100", "KEYS dkv*"].map((line) => line.split(" "));
    expect(await askAll(port, asked)).toEqual([100, 100, 100, 96, 100, []]);
    writeFileSync(join(root, "far.rdb"), rdbOf("REDIS0010", [254, 1], text("a")));
    expect(await startImport(join(root, "far.rdb"), ["--replace"], port).ended).toStartWith(
      '1 dkv: key "a" in database 1: dkv\'s last database is 0',
    );
  } finally {
    await cluster.stop();
  }
});

test("keys that exist stop an import; --replace replaces those of the same name", async () => {
  const rdb = rdbOf("REDIS0010", text("a", "new"), text("b"), expiring(1000, text("ab")));
  await ask("RPUSH", "a", "old");
  await ask("SET", "own", "1");
  expect(await importBytes("a.rdb", rdb)).toStartWith("1 dkv: the target is not empty (keys: 2)");
  expect(await importBytes("a.rdb", rdb, "--dry-run")).toMatch(/^1 Dry run.*is not empty/s);
  expect(await importBytes("a.rdb", rdb, "--replace", "--match", "a*")).toMatch(
    /^0 Imported 1 key .*Left out by --match: 1 key.*expired keys left out: 1/s,
  );
  expect(await importBytes("a.aof", commands("FLUSHALL"), "--replace")).toContain("empty target");
  expect(await served()).toBe("a=new own=1");
});

test("--keep-existing adds the keys that are missing, of any size, and changes no other", async () => {
  const own = ["1", "list3", "zset100"];
  await ask("MSET", ...own.flatMap((key) => [key, "own"]));
  expect(await startImport(SAVED, ["--keep-existing"]).ended).toStartWith("0 Imported 30 keys");
  expect(await ask("MGET", ...own)).toEqual(["own", "own", "own"]);
  for (const key of own) expect(await ask("PTTL", key)).toBe(-1);
  expect(await ask("DBSIZE")).toBe(30);
  await ask("DEL", ...own);
  expect(await startImport(SAVED, ["--keep-existing"]).ended).toStartWith("0 ");
  expect(await contentsOf(client)).toEqual(saved);
  expect(await startImport(SAVED, ["--keep-existing", "--replace"]).ended).toStartWith("2 ");
  expect(await startImport(`redis://127.0.0.1:${dkv.port}`, ["--keep-existing"]).ended).toContain(
    "is for an RDB file",
  );
});

test("--keep-existing keeps a library of the same name, and adds one that is missing", async () => {
  await ask("FUNCTION", "LOAD", "REPLACE", LIBRARY.replace("7", "8"));
  for (const result of [8, 7]) {
    expect(await startImport(SAVED, ["--keep-existing", "--match", "1"]).ended).toStartWith("0 ");
    expect(await ask("FCALL", "f", "0")).toBe(result);
    await ask("FUNCTION", "FLUSH");
  }
});

test("a dry run lists all obstacles; an import meets them before its first write", async () => {
  const long = keyOf(1, "long", length(1), string("x".repeat(1_100_000)));
  const items = [text("a"), keyOf(7, "m", MODULE), keyOf(28, "r", ARRAY), long];
  const rdb = rdbOf("REDIS0014", items, [245, string("#!js name=j\n")]);
  const aof = Buffer.concat([rdb, commands("NOSUCH 1", "SELECT 16", "SET far 1")]);
  const kinds = "modules,arrays,oversized,libraries,commands,databases";
  const listed = await importBytes("a.aof", aof, "--dry-run");
  expect(listed).toStartWith("1 Dry run, nothing was written.");
  for (const shown of ['"m"', '"r"', '"long"', "NOSUCH", '"far" in database 16', `--skip ${kinds}`])
    expect(listed).toContain(shown);
  expect(await importBytes("a.aof", aof)).toMatch(/^1 dkv: key "m": .*--skip modules/s);
  const matched = ["--match", "a", "--skip", "libraries", "--dry-run"];
  expect(await importBytes("a.rdb", rdb, ...matched)).toStartWith("0 ");
  expect(await served()).toBe("");
  expect(await importBytes("a.aof", aof, "--skip", kinds)).toMatch(/^0 .*Skipped: oversized/s);
  expect(await served()).toBe("a=v");
});

test("--aof-load-corrupt-tail-max-size lets an AOF end in zeros", async () => {
  const aof = Buffer.concat([commands("SET a 1"), Buffer.alloc(3)]);
  const limit = ["--dry-run", "--aof-load-corrupt-tail-max-size"];
  expect(await importBytes("a.aof", aof, ...limit, "3")).toMatch(/^1 .*no command/);
  expect(await importBytes("a.aof", aof, ...limit, "4")).toMatch(/^0 .*3 bytes are left out/s);
});

test("nothing is written of a file that is cut or changed", async () => {
  const rdb = rdbOf("REDIS0010", text("a"), text("b", "last"));
  const changed = Buffer.from(rdb.toString("latin1").replace("last", "lost"), "latin1");
  expect(await importBytes("a.rdb", changed)).toMatch(/^1 .*the checksum does not match/);
  expect(await importBytes("a.rdb", rdb.subarray(0, -3))).toMatch(/^1 .*the file ends within/);
  const aof = commands("SET a 1", "SET b 2");
  expect(await importBytes("a.aof", Buffer.concat([aof, Buffer.alloc(3)]))).toMatch(
    /^1 .*no command/,
  );
  expect(await importBytes("a.aof", aof.subarray(0, -1), "--no-aof-load-truncated")).toStartWith(
    "1 ",
  );
  expect(await importBytes("a.bak", Buffer.concat([rdb, aof]))).toContain("commands after its RDB");
  expect(await startImport(join(root, "none"), []).ended).toMatch(/^2 .*does not exist/);
  expect(await served()).toBe("");
});

test("nothing expires while an AOF is replayed", async () => {
  const rdb = rdbOf("REDIS0010", expiring(1000, text("k", "5")));
  const aof = Buffer.concat([rdb, commands("INCR k", "PERSIST k", "MULTI", "INCR k")]);
  expect(await importBytes("a.aof", aof)).toMatch(/^0 Imported 1 key, 2 commands.*are left out/s);
  expect(await served()).toBe("k=6");
});

test("two imports at once keep their feeds and their temporary keys apart", async () => {
  const imports = ["{a}1", "{a}2"].map((key, at) => {
    const elements = Array.from({ length: 60 }, () => string(`${at}`.repeat(5000)));
    const rdb = rdbOf("REDIS0010", keyOf(1, key, length(60), elements));
    return importBytes(`${at}.rdb`, rdb, "--replace");
  });
  for (const ended of await Promise.all(imports)) expect(ended).toStartWith("0 ");
  expect([await ask("LLEN", "{a}1"), await ask("LLEN", "{a}2")]).toEqual([60, 60]);
});

test("an interrupted import leaves no feed and no temporary key", async () => {
  const elements = Array.from({ length: 600 }, () => string("x".repeat(5000)));
  writeFileSync(join(root, "a.rdb"), rdbOf("REDIS0010", keyOf(1, "l", length(600), elements)));
  const running = startImport(join(root, "a.rdb"), []);
  // Interrupts before the first part is answered, so the import cannot have ended.
  const { statistics } = dkv.server.context;
  const rpush = COMMANDS.find(({ name }) => name === "rpush")!.id;
  const before = statistics.calls[rpush]!;
  const { onCommitted } = dkv.server;
  dkv.server.onCommitted = () => {
    if (statistics.calls[rpush]! > before) running.interrupt();
    onCommitted.call(dkv.server);
  };
  expect(await running.ended).toMatch(/^1 dkv: interrupted\n.*add --replace/);
  expect(await ask("FEED", "LIST")).toEqual([]);
  expect(await ask("DBSIZE")).toBe(0);
});
