/** `dkv import redis://…` from redis-server into a node in this process. test/peers/follow.peers.ts has clusters and newer servers. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { RunningImport } from "../../support/running-import.ts";
import { redisCommand, type ServerProcess, startServer } from "../../support/server-process.ts";
import { StaticCluster } from "../../support/static-cluster.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";

const spool = mkdtempSync(join(tmpdir(), "dkv-spool-"));
let redis: ServerProcess;
let dkv: StaticCluster;

const asking =
  (port: () => number) =>
  (...lines: string[]) =>
    askAll(
      port(),
      lines.map((line) => line.split(" ")),
    );
const atSource = asking(() => redis.port);
const atTarget = asking(() => dkv.writer(0).port);
const start = (...flags: string[]) => startAs("", ...flags);
const startAs = (user: string, ...flags: string[]) =>
  new RunningImport(
    `redis://${user}127.0.0.1:${redis.port}`,
    ...["-p", dkv.writer(0).port, "--spool-dir", spool, ...flags],
  );

async function following(...flags: string[]): Promise<RunningImport> {
  const tool = start("--follow", ...flags);
  await tool.says("has caught up");
  return tool;
}

/** Makes the source unable to continue. */
const forgetHistory = () => atSource("DEBUG CHANGE-REPL-ID");
const end = () => new RunningImport("--end", "-p", dkv.writer(0).port).result();

beforeAll(async () => {
  const flags = ["--repl-diskless-sync", "no", "--enable-debug-command", "yes", "--hz", "100"];
  redis = await startServer((port, directory) => [...redisCommand(port, directory), ...flags]);
  dkv = await StaticCluster.start({ sets: [1], mode: "plain" });
});
afterEach(async () => {
  expect(readdirSync(spool)).toEqual([]);
  await end();
  await Promise.all([atSource("FLUSHALL"), atTarget("FLUSHALL")]);
});
afterAll(async () => {
  await Promise.all([redis.stop(), dkv.stop()]);
  rmSync(spool, { recursive: true });
});

test("one copy has all databases, and a dry run writes nothing", async () => {
  await atSource("SET a 1", "SELECT 3", "RPUSH l x y");
  expect(await start("--dry-run").result()).toMatch(/^0: Dry run.* 2 keys/);
  expect(await atTarget("DBSIZE")).toEqual([0]);
  expect(await start().result()).toStartWith("0: Imported 2 keys");
  expect(await atTarget("GET a", "FEED LIST", "SELECT 3", "LLEN l")).toEqual(["1", [], "OK", 2]);
  expect(await start().result()).toMatch(/^1: .*the target is not empty/);
});

test("following continues after SIGTERM without a copy, and Ctrl-C applies the last writes and ends it", async () => {
  await atSource("SET n 1");
  const first = await following();
  expect(`${await atTarget("SET n 0")}`).toStartWith("-READONLY");
  await atSource("SELECT 2", "INCR m");
  expect(await first.result("SIGTERM")).toMatch(/^1: .*The same command continues it/s);
  await atSource("SELECT 2", "INCR m");
  const second = await following();
  await atSource("INCR n");
  expect(await second.result("SIGINT")).toMatch(/^0: .*continues after offset.*Imported 0 keys/s);
  expect(await atTarget("INCR n", "FEED LIST", "SELECT 2", "GET m")).toEqual([3, [], "OK", "2"]);
});

test("Ctrl-C waits for the writes that a lost link has not brought", async () => {
  await atSource("ACL SETUSER late on >pw +@all ~*");
  const tool = startAs("late:pw@", "--follow");
  await tool.says("has caught up");
  await atSource("ACL SETUSER late -psync", "CLIENT KILL TYPE replica", "SET last 1");
  await tool.says("NOPERM");
  const result = tool.result("SIGINT");
  await tool.says("applying the source's last writes");
  await atSource("ACL SETUSER late +psync");
  expect(await result).toStartWith("0: ");
  expect(await atTarget("GET last")).toEqual(["1"]);
});

test.each([[[]], [["--scan"]]])(
  "a cut-over fails while the source takes writes: %j",
  async (way) => {
    const proxy = await TcpProxy.start(redis.port);
    const target = ["-p", dkv.writer(0).port, "--spool-dir", spool, "--follow", ...way];
    const tool = new RunningImport(`redis://127.0.0.1:${proxy.port}`, ...target);
    await tool.says("To cut over");
    // A write comes before each look at the source.
    proxy.filter = (bytes) => {
      if (/INFO|PING/.test(`${bytes}`))
        Bun.spawnSync(["redis-cli", "-p", `${redis.port}`, "SET", "n", "x".repeat(50)]);
      return "pass";
    };
    const result = await tool.result("SIGINT").finally(() => proxy.stop());
    expect(result).toMatch(/^1: .*still (takes writes|change).*continues it/s);
    expect(`${await atTarget("SET n 0")}`).toStartWith("-READONLY");
  },
);

test("Ctrl-C before the copy has arrived is no cut-over", async () => {
  await atSource("CONFIG SET repl-diskless-sync yes repl-diskless-sync-delay 600");
  try {
    const tool = start("--follow");
    await until("it waits", async () => `${await atSource("INFO")}`.includes("wait_bgsave"));
    expect(await tool.result("SIGINT")).toMatch(/^1: .*interrupted/s);
    expect(await atTarget("FEED LIST")).toEqual([[]]);
  } finally {
    await atSource("CONFIG SET repl-diskless-sync no repl-diskless-sync-delay 5");
  }
});

test("a new copy replaces the keys, unless it is empty", async () => {
  await atSource("MSET a 1 b 2");
  await (await following()).result("SIGTERM");
  await atSource("DEL a");
  await forgetHistory();
  await (await following()).result("SIGTERM");
  expect(await atTarget("KEYS *")).toEqual([["b"]]);
  await atSource("DEL b");
  await forgetHistory();
  expect(await start("--follow").result()).toMatch(/^1: .*a new copy without keys/s);
  expect(await start("--follow", "--match", "x*").result()).toContain("is fed by import:follow");
  expect(await end()).toStartWith("0: Ended import:follow@");
  expect(await atTarget("INCR b")).toEqual([3]);
});

test("another address continues an import only if it has the same history", async () => {
  await atSource("SET a 1", "SAVE");
  await (await following()).result("SIGTERM");
  const [, file] = (await atSource("CONFIG GET dir"))[0] as string[];
  const target = ["-p", dkv.writer(0).port];
  const files = new RunningImport(file!, ...target, "--replace");
  expect(await files.result()).toMatch(/^1: .*is fed by import:follow/);
  const other = (...flags: string[]) =>
    new RunningImport(`redis://localhost:${redis.port}`, ...target, "--follow", ...flags);
  const same = other("--spool-dir", spool);
  await same.says("has caught up");
  expect(await same.result("SIGTERM")).toContain("continues after offset");
  await atSource("RENAME a b");
  await forgetHistory();
  const stranger = other("--spool-dir", spool);
  await stranger.says(`is fed by import:follow@127.0.0.1:${redis.port}`);
  expect(await atTarget("KEYS *")).toEqual([["a"]]);
});

test.each([[[]], [["--scan"]]])(
  "two imports that start at once do not both follow: %j",
  async (way) => {
    const tools = ["a*", "b*"].map((pattern) => start("--follow", "--match", pattern, ...way));
    const said = (text: string) => tools.filter(({ output }) => output.includes(text)).length;
    await until("both have decided", async () => said("is fed by") + said("To cut over") === 2);
    await Promise.all(tools.map((tool) => tool.result("SIGTERM")));
    expect(said("is fed by")).toBeGreaterThan(0);
  },
);

test("with --replace the target's other keys stay, and it takes other writes", async () => {
  await atTarget("MSET other 1 k1 old");
  await atSource("MSET k1 new unmatched 1");
  const tool = await following("--replace", "--match", "k*");
  await atSource("MSET k2 2 unmatched 2");
  await until("the write arrives", async () => (await atTarget("GET k2"))[0] === "2");
  expect(await atTarget("INCR other")).toEqual([2]);
  await atSource("FLUSHALL");
  expect(await tool.result()).toMatch(/^1: .*the source has run FLUSHALL/s);
  await forgetHistory();
  expect(await start("--follow", "--replace", "--match", "k*").result()).toContain(
    "cannot continue",
  );
  expect(await atTarget("MGET other k1 k2 unmatched")).toEqual([["2", "new", "2", null]]);
});

test("--end stops a running import, which records nothing again", async () => {
  const tool = await following();
  await end();
  await atSource("SET k 1");
  expect(await tool.result()).toMatch(/^1: .*closed by another client/s);
  expect(await atTarget("FEED LIST", "GET k")).toEqual([[], null]);
});

test("a user without PSYNC is told of --scan, and the target stays as it was", async () => {
  await atSource("ACL SETUSER reader on >pw +@all -psync ~*");
  expect(await startAs("reader:pw@", "--follow").result()).toMatch(/^2: .*NOPERM.*--scan/s);
  expect(await atTarget("FEED LIST", "SET k 1")).toEqual([[], "OK"]);
});
