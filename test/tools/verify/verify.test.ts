/** `verify` between Redis and dkv, and between Redis and its replica. test/peers/verify.peers.ts has other versions, and clusters of Redis. */
import {
  afterAll,
  beforeAll,
  beforeEach,
  describe,
  expect,
  setDefaultTimeout,
  spyOn,
  test,
} from "bun:test";
import { infoOf, RemoteKeyspace } from "../../../src/tools/remote/remote-keyspace.ts";
import { HAS_REDIS } from "../../model/subject.ts";
import { until } from "../../support/dkv-cluster.ts";
import { freePort } from "../../support/dkv-process.ts";
import { connect } from "../../support/random-writes.ts";
import { redisCommand, type ServerProcess, startServer } from "../../support/server-process.ts";
import { StaticCluster } from "../../support/static-cluster.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { runTool } from "../../support/tool.ts";
import { expectEqual, runToolHere, verify } from "../../support/verify.ts";
import {
  kindsFound,
  kindsOf,
  PLANTED,
  PLANTED_FIELD_EXPIRY,
  PLANTED_PRODUCERS,
  PLANTED_SINCE_7,
  PLANTED_TOLERABLE,
  plant,
} from "./planted-differences.ts";

setDefaultTimeout(120_000);

const library = (result: number) =>
  `#!lua name=lib\nredis.register_function('f', function() return ${result} end)`;
const ask = (server: RemoteKeyspace, database: number, ...words: string[]) =>
  server.askNode(server.nodes[0]!, words, database);

describe.skipIf(!HAS_REDIS)("verify", () => {
  let redis: ServerProcess;
  let plain: StaticCluster;
  let dkv: { readonly port: number };
  let source: RemoteKeyspace;
  let target: RemoteKeyspace;
  const report = async (port: number, ...flags: string[]) => {
    const { status, stdout, stderr } = await verify(redis.port, port, "--json", ...flags);
    if (stdout === "") throw new Error(stderr);
    return { status, ...JSON.parse(stdout) };
  };

  beforeAll(async () => {
    const flags = ["--databases", "20", "--repl-diskless-sync-delay", "0"];
    redis = await startServer((port, directory) => [...redisCommand(port, directory), ...flags]);
    plain = await StaticCluster.start({ sets: [1], mode: "plain" });
    dkv = plain.members[0]!;
    [source, target] = await Promise.all([connect(redis.port), connect(dkv.port)]);
  });
  beforeEach(async () => {
    for (const side of [source, target]) {
      await ask(side, 0, "FLUSHALL");
      await ask(side, 0, "FUNCTION", "FLUSH");
    }
  });
  afterAll(async () => {
    source?.close();
    target?.close();
    await Promise.all([redis?.stop(), plain?.stop()]);
  });

  test("each planted difference is found, and nothing else", async () => {
    const counted = [...PLANTED, ...PLANTED_SINCE_7, ...PLANTED_FIELD_EXPIRY];
    await plant(source, "source", [...counted, ...PLANTED_TOLERABLE], 3);
    await plant(target, "target", [...counted, ...PLANTED_TOLERABLE], 3);
    const found = await report(dkv.port);
    expect(kindsFound(found.different)).toEqual(kindsOf(counted));
    expect(kindsFound(found.tolerated)).toMatchObject(kindsOf(PLANTED_TOLERABLE));
    expect(found).toMatchObject({ status: 1, result: "different", undecided: [] });
    const strict = await report(dkv.port, "--strict", "--match", "deliveries");
    expect(strict.different).toMatchObject([{ source: "1", target: "7" }]);
  });

  test("the producers of streams are compared, but not their expired IDs", async () => {
    await plant(target, "source", PLANTED_PRODUCERS, 1);
    await plant(target, "target", PLANTED_PRODUCERS, 2);
    const [from, to] = [1, 2].map((database) => `redis://127.0.0.1:${dkv.port}/${database}`);
    const found = JSON.parse((await verify(from!, to!, "--json")).stdout);
    expect([kindsFound(found.different), found.undecided]).toEqual([
      kindsOf(PLANTED_PRODUCERS),
      [],
    ]);
  });

  test("the program names keys, databases and libraries, and ends with 1", async () => {
    await ask(source, 19, "SET", "k\xff", "v");
    await ask(source, 0, "FUNCTION", "LOAD", library(1));
    await ask(target, 0, "FUNCTION", "LOAD", library(2));
    const urls = [redis.port, dkv.port].map((port) => `redis://127.0.0.1:${port}`);
    const { status, stdout } = await runTool(["verify", ...urls]);
    expect(stdout.split("\n")).toEqual([
      'different: db 19 "k\\xff": key: string in the source, none in the target',
      expect.stringMatching(/^different: library "lib": "#!lua name=lib/),
      "different: 1 keys of the source, 0 of the target, 1 libraries; 2 different, 0 undecided",
      "",
    ]);
    expect(status).toBe(1);
  });

  test("--match, --sample, --list and databases in the URLs choose keys", async () => {
    const pairs = Array.from({ length: 400 }, (_, at) => [`k${at}`, "v"]).flat();
    await ask(source, 1, "MSET", ...pairs);
    await ask(target, 2, "MSET", ...pairs);
    await expectEqual(`redis://127.0.0.1:${redis.port}/1`, `redis://127.0.0.1:${dkv.port}/2`);
    const listed = await report(dkv.port, "--match", "k1?", "--list", "3");
    expect([listed.counts.different, listed.different.length]).toEqual([20, 3]);
    const sampled = await report(dkv.port, "--sample", "30");
    expect(sampled).toMatchObject({ sourceKeys: 30, targetKeys: 30, counts: { different: 60 } });
  });

  test("--rate holds the keys back", async () => {
    const pairs = Array.from({ length: 100 }, (_, at) => [`k${at}`, "v"]).flat();
    for (const side of [source, target]) await ask(side, 0, "MSET", ...pairs);
    const startMs = performance.now();
    await expectEqual(redis.port, dkv.port, "--rate", "400");
    expect(performance.now() - startMs).toBeGreaterThan(300);
  });

  test("what cannot be checked ends with 2, and says why", async () => {
    await ask(source, 0, "ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@all", "-function");
    const words = ["verify", `redis://reader:@127.0.0.1:${redis.port}`];
    words.push(`redis://127.0.0.1:${dkv.port}`);
    const refused = await runToolHere(words, { DKV_SOURCE_AUTH: "wrong" });
    expect(refused).toMatchObject({ status: 2, stderr: expect.stringContaining("WRONGPASS") });
    const partial = await runToolHere(words, { DKV_SOURCE_AUTH: "secret" });
    expect(partial.stdout).toMatch(/^not checked: libraries: .*NOPERM/);
    expect(partial.status).toBe(2);
    expect(await verify(redis.port, freePort())).toMatchObject({ status: 2, stdout: "" });
    expect((await verify(redis.port, redis.port)).stderr).toContain("the same server");
    expect((await verify(redis.port, "localhost:6379")).stderr).toMatch(/the target is not of/);
  });

  test("sides whose slots have changed their node are not equal", async () => {
    using _ = spyOn(RemoteKeyspace.prototype, "hasLayoutChanged").mockResolvedValue(true);
    expect(await report(dkv.port)).toMatchObject({ status: 2, result: "undecided" });
  });

  test("a dkv that follows has to pass the source's offset, and a first copy has none", async () => {
    await ask(source, 0, "SET", "k", "v");
    const info = await infoOf(source.nodes[0]!, "replication");
    const mark = `${info.get("master_replid")}:${info.get("master_repl_offset")}:0`;
    const feed = await connect(dkv.port);
    const markAs = (from: string, to: string) =>
      feed.nodes[0]!.ask([["MULTI"], ["FEED", "MARK", "s", from, to], ["EXEC"]]);
    try {
      await ask(feed, 0, "FEED", "OPEN", "s");
      await markAs("", "copy:0:0");
      expect((await report(dkv.port, "--wait", "0")).result).toBe("undecided");
      await markAs("copy:0:0", mark);
      expect((await report(dkv.port, "--wait", "0")).result).toBe("different");
    } finally {
      await ask(feed, 0, "FEED", "CLOSE", "s").finally(() => feed.close());
    }
  });

  test("a sharded dkv is read at the owner of each key", async () => {
    const cluster = await StaticCluster.start({ sets: [1, 1] });
    const sharded = await connect(cluster.members[0]!.port);
    try {
      const rows = PLANTED.filter(({ both }) => !/MANY|PAIRS|LONG|1-1000/.test(both));
      await plant(source, "source", rows);
      await plant(sharded, "target", rows);
      const found = await report(cluster.members[1]!.port);
      expect(kindsFound(found.different)).toEqual(kindsOf(rows));
      expect(found.targetKeys).toBe(rows.length - 2);
    } finally {
      sharded.close();
      await cluster.stop();
    }
  });

  test("a replica that lags is undecided; a difference counts once it has caught up", async () => {
    const proxy = await TcpProxy.start(redis.port);
    const flags = ["--replicaof", "127.0.0.1", `${proxy.port}`, "--replica-read-only", "no"];
    const server = await startServer((port, directory) => [
      ...redisCommand(port, directory),
      ...[...flags, "--databases", "20"],
    ]);
    const replica = await connect(server.port);
    try {
      await ask(source, 0, "MSET", "lagging", "1", "damaged", "1");
      await until("the copy", async () => (await ask(replica, 0, "DBSIZE")) === 2);
      proxy.refuse(true);
      proxy.cut();
      await ask(source, 0, "INCR", "lagging");
      await ask(replica, 0, "SET", "damaged", "x");
      const behind = await report(server.port, "--wait", "0");
      expect(behind).toMatchObject({ status: 2, counts: { different: 0, undecided: 2 } });
      const waiting = report(server.port);
      proxy.refuse(false);
      expect(kindsFound((await waiting).different)).toEqual({ damaged: "contents" });
    } finally {
      replica.close();
      proxy.stop();
      await server.stop();
    }
  });
});
