/** `rename-command` and the errors that INFO counts, beside redis-server. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { CommandNames } from "../../src/execution/table/command-names.ts";
import { askAll, DkvCluster } from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { redisCommand, type ServerProcess, startServer } from "../support/server-process.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const RENAMES = [
  ...[
    ["FLUSHALL", ""],
    ["slaveof", ""],
    ["SET", "put"],
    ["blpop", "take"],
    ["CONFIG", "Cönfig-1"],
  ],
  ...[
    ["INCR", "between"],
    ["DECR", "incr"],
    ["between", "decr"],
  ],
].flatMap((pair) => ["--rename-command", ...pair]);
const CONFIG = Buffer.from("CöNFIG-1").toString("latin1");
const HAS_REDIS = Bun.which("redis-server") !== null;
const MISSING = whyNoZookeeper();
if (!HAS_REDIS) console.warn("skipped: renamed commands beside redis-server: it is not installed");
if (MISSING !== "") console.warn(`skipped: renamed commands in a cluster: ${MISSING}`);

test("CommandNames refuses an unknown command and a name that is taken, without showing the new name", () => {
  const names = (from: string, to: string) => () =>
    new CommandNames([{ from, to, place: "line 1" }]);
  expect(names("flushal", "secret")).toThrow(/rename-command \*\*\* \*\*\*'\nNo such command/);
  expect(names("config|set", "")).toThrow("No such command");
  expect(names("keys", "GET")).toThrow("Target command name already exists");
});

describe.skipIf(!HAS_REDIS)("dkv answers as redis-server", () => {
  const servers: ServerProcess[] = [];

  beforeAll(async () => {
    const dkv = (port: number, directory: string) => [
      ...DKV,
      "--port",
      `${port}`,
      "--dir",
      directory,
    ];
    for (const command of [dkv, redisCommand])
      servers.push(
        await startServer((port, directory) => [...command(port, directory), ...RENAMES]),
      );
  });

  afterAll(() => Promise.all(servers.map((server) => server.stop())));

  async function expectSame(...requests: string[][]): Promise<void> {
    const [ours, theirs] = await Promise.all(servers.map(({ port }) => askAll(port, requests)));
    expect(theirs!.length).toBe(requests.length);
    expect(ours).toEqual(theirs);
  }

  test("to old and new names: alone, in MULTI and in scripts", async () => {
    await expectSame(
      ...[
        ["FLUSHALL"],
        ["SET", "a", "1"],
        ["PuT", "a", "1"],
        ["put", "a"],
        ["INCR", "a"],
        ["between", "a"],
      ],
      ...[
        ["CONFIG", "GET", "maxmemory-policy"],
        [CONFIG, "SET", "notify-keyspace-events", "KEA"],
        ["", "a"],
      ],
      ...[["MULTI"], ["put", "b", "5"], ["DECR", "b"], ["EXEC"], ["MULTI"], ["FLUSHALL"], ["EXEC"]],
      ["EVAL", "return redis.pcall('flushall')", "0"],
      ["EVAL", "return {redis.call('put', 'c', 1), redis.call('incr', 'c')}", "0"],
      [
        "EVAL",
        "redis.call('put', 'c', 1) for i = 1, 1e7 do end return redis.call('incr', 'c')",
        "0",
      ],
      ...[
        ["MGET", "a", "b", "c"],
        ["COMMAND", "INFO", "flushall"],
      ],
    );
  });

  test("to a renamed command that waits, or has a large argument", async () => {
    await expectSame(
      ["put", "large", "x".repeat(3 << 20), "EX", "100"],
      ["STRLEN", "large"],
      ["take", "q", "0.01"],
    );
  });

  test("in INFO errorstats, for the errors of scripts", async () => {
    const scripts = [
      ...["return redis.error_reply('too-many requests')", "return {err = 'oneword'}"],
      ...["return redis.error_reply('a:b#c d')", `return redis.error_reply('${"x".repeat(40)} y')`],
      ...["redis.pcall('llen', 'word') return 1", "redis.call('llen', 'word')"],
      ...["return redis.pcall('llen', 'word')", "redis.pcall('nothing') redis.pcall('get')"],
    ];
    const requests = [
      ["put", "word", "w"],
      [CONFIG, "RESETSTAT"],
      ...scripts.map((script) => ["EVAL", script, "0"]),
      ["INFO", "errorstats"],
    ];
    const [ours, theirs] = await Promise.all(servers.map(({ port }) => askAll(port, requests)));
    expect(theirs!.at(-1)).toContain("errorstat_WRONGTYPE:count=3");
    expect(ours!.at(-1)).toBe(theirs!.at(-1));
  });
});

test.skipIf(MISSING !== "")(
  "a renamed command is forwarded, and a disabled one is refused in a forwarded script",
  async () => {
    const flags = [...RENAMES, "--cluster-redirect", "forward"];
    const cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 2, writeQuorum: 2, flags });
    try {
      const writer = await cluster.writerOf("a");
      const replies = await cluster.nodes
        .find((node) => node !== writer)!
        .pipeline([
          ...[
            ["put", "a", "5"],
            ["INCR", "a"],
            ["MULTI"],
            ["INCR", "a"],
            ["EXEC"],
            ["take", "q", "0.01"],
          ],
          ["EVAL", "return redis.pcall('set', KEYS[1], 0)", "1", "a"],
        ]);
      expect(replies).toEqual([
        "OK",
        4,
        "OK",
        "QUEUED",
        [3],
        null,
        "-ERR Unknown Redis command called from script",
      ]);
    } finally {
      await cluster.stop();
    }
  },
  300_000,
);
