/** `import --scan` from Redis 7.0. test/peers/scan.peers.ts has random writes, clusters and other versions. */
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
import { RemoteKeyspace } from "../../../src/tools/remote/remote-keyspace.ts";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { HAS_REDIS } from "../../model/subject.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { connect } from "../../support/random-writes.ts";
import { RunningImport } from "../../support/running-import.ts";
import { redisCommand, type ServerProcess, startServer } from "../../support/server-process.ts";
import { StaticCluster } from "../../support/static-cluster.ts";
import { expectEqual } from "../../support/verify.ts";

setDefaultTimeout(120_000);

const FOLLOWING = "all keys are copied";
const LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 1 end)";
const LATE = "4102444800000";
const ask = (server: RemoteKeyspace, database: number, ...words: string[]) =>
  server.askNode(server.nodes[0]!, words, database);

describe.skipIf(!HAS_REDIS)("import --scan", () => {
  let redis: ServerProcess;
  let cluster: StaticCluster;
  let source: RemoteKeyspace;
  let target: RemoteKeyspace;
  let port = 0;
  const scan = (...flags: string[]) =>
    new RunningImport(`redis://u:pw@127.0.0.1:${redis.port}`, "-p", port, "--scan", ...flags);
  const deny = (...rules: string[]) =>
    ask(source, 0, "ACL", "SETUSER", "u", "on", ">pw", "~*", "&*", "+@all", "-@admin", ...rules);
  const arrives = (database: number, key: string, value: string | null) =>
    until(`${key} is ${value}`, async () => (await ask(target, database, "GET", key)) === value);

  beforeAll(async () => {
    redis = await startServer((...at) => [...redisCommand(...at), "--databases", "20"]);
    cluster = await StaticCluster.start({ sets: [1], mode: "plain" });
    port = cluster.members[0]!.port;
    [source, target] = await Promise.all([connect(redis.port), connect(port)]);
  });
  beforeEach(async () => {
    await deny();
    await new RunningImport("--end", "-p", port).result();
    for (const side of [source, target]) {
      await ask(side, 0, "FLUSHALL");
      await ask(side, 0, "FUNCTION", "FLUSH");
    }
  });
  afterAll(async () => {
    source?.close();
    target?.close();
    await Promise.all([redis?.stop(), cluster?.stop()]);
  });

  test("large keys come in pages, without DUMP, and leave no temporary key", async () => {
    const items = Array.from({ length: 150 }, (_, at) => `${at}\xff`.padEnd(4000, "x"));
    await ask(source, 2, "RPUSH", "list", ...items);
    await ask(source, 2, "SADD", "set", ...items);
    await ask(source, 2, "HSET", "hash", ...items);
    await ask(source, 2, "ZADD", "zset", ...items.flatMap((item, at) => [`${at / 10}`, item]));
    await Promise.all(items.map((item, at) => ask(source, 2, "XADD", "x", `1-${at}`, "f", item)));
    await ask(source, 2, "XGROUP", "CREATE", "x", "g", "0");
    await ask(source, 2, "XREADGROUP", "GROUP", "g", "c", "COUNT", "3", "STREAMS", "x", ">");
    await ask(source, 2, "XDEL", "x", "1-1", "1-149");
    await ask(source, 2, "PEXPIREAT", "set", LATE);
    await deny("-dump");
    expect(await scan().result()).toMatch(/^0: (copying: .*\n)*Imported 5 keys/);
    await expectEqual(redis.port, port, "--strict");
  });

  test("--skip modules passes the sketches and vector sets that the user may not read", async () => {
    const node = await new StartingNode(imageOf({})).start();
    await using _ = { [Symbol.asyncDispose]: () => node.stop() };
    const run = (...lines: string[]) =>
      askAll(
        node.port,
        lines.map((line) => line.split(" ")),
      );
    await run(
      "SET s v",
      "CF.RESERVE c 1000000",
      `VADD v VALUES 1 1 a SETATTR ${"a".repeat(600_000)}`,
    );
    const from = [`redis://u:pw@127.0.0.1:${node.port}`, "-p", port, "--scan", "--replace"];
    for (const rules of ["-cf.scandump -vinfo -dump", "-memory -cf.info -vcard"]) {
      await run(`ACL SETUSER u on >pw ~* &* +@all ${rules}`);
      expect(await new RunningImport(...from).result()).toMatch(/^[12]: .*NOPERM/s);
      const result = await new RunningImport(...from, "--skip", "modules").result();
      for (const part of [/^0: /, "MBbloomCF: 1", "vectorset: 1"]) expect(result).toMatch(part);
      expect(await ask(target, 0, "KEYS", "*")).toEqual(["s"]);
    }
  });

  test("a database that dkv lacks stops it, and a dry run lists it and writes nothing", async () => {
    await ask(source, 0, "SET", "near", "v");
    await ask(source, 19, "SET", "far", "v");
    expect(await scan("--dry-run").result()).toMatch(/^1: Dry run.*1 key.*"far" in database 19/s);
    expect(await ask(target, 0, "DBSIZE")).toBe(0);
    expect(await scan().result()).toMatch(/^1: .*"far" in database 19.*--skip databases/s);
    expect(await scan("--replace", "--match", "n*").result()).toMatch(
      /^0: (copying: .*\n)*Imported 1 key/,
    );
  });

  test("changes without a report arrive: SWAPDB, a group's reads, and libraries", async () => {
    await ask(source, 0, "SET", "k", "v", "PXAT", LATE);
    await ask(source, 3, "XADD", "x", "1-1", "f", "v");
    await ask(source, 3, "XGROUP", "CREATE", "x", "g", "0");
    const running = scan("--follow");
    await running.says(FOLLOWING);
    await ask(source, 0, "SWAPDB", "0", "1");
    await arrives(1, "k", "v");
    await ask(source, 7, "SET", "in a new database", "v");
    await arrives(7, "in a new database", "v");
    await ask(source, 3, "XREADGROUP", "GROUP", "g", "c", "STREAMS", "x", ">");
    await ask(source, 0, "FUNCTION", "LOAD", LIBRARY);
    expect(await running.result("SIGINT")).toMatch(/^0: /);
    await expectEqual(redis.port, port, "--strict");
  });

  test("with --replace, only keys that the import has written are deleted", async () => {
    for (const database of [0, 1]) await ask(target, database, "SET", "own", "mine");
    await ask(source, 1, "MSET", "flushed", "v", "other", "v");
    const running = scan("--follow", "--replace");
    await running.says(FOLLOWING);
    await ask(source, 0, "SET", "own", "theirs");
    await arrives(0, "own", "theirs");
    await ask(source, 1, "FLUSHDB");
    await arrives(1, "flushed", null);
    expect(await running.result("SIGINT")).toMatch(/^0: /);
    expect(await ask(target, 1, "KEYS", "*")).toEqual(["own"]);
  });

  test("with --replace, a new start is refused, since it could not find deleted keys", async () => {
    await ask(source, 0, "SET", "k", "v");
    const first = scan("--follow", "--replace");
    await first.says(FOLLOWING);
    await first.result("SIGTERM");
    expect(await scan("--follow", "--replace").result()).toMatch(/^1: .*may have deleted keys/s);
  });

  test("a new start deletes what the source has deleted, but not for an empty source", async () => {
    await ask(source, 0, "MSET", "a", "1", "b", "2");
    await ask(source, 0, "FUNCTION", "LOAD", "REPLACE", LIBRARY);
    const stopped = async () => {
      const running = scan("--follow");
      await running.says(FOLLOWING);
      await arrives(0, "a", "1");
      return running;
    };
    await (await stopped()).result("SIGTERM");
    await ask(source, 0, "DEL", "b");
    await ask(source, 0, "FUNCTION", "FLUSH");
    const second = await stopped();
    await expectEqual(redis.port, port);
    await second.result("SIGTERM");
    await ask(source, 0, "FLUSHALL");
    expect(await scan("--follow").result()).toMatch(/^1: .*has no keys, and may have lost them/);
    expect(await ask(target, 0, "GET", "a")).toBe("1");
  });

  test("another source does not continue an import, and the target is no source", async () => {
    await ask(source, 0, "SET", "a", "1");
    const from = (url: string, flag: string) => new RunningImport(url, "-p", port, "--scan", flag);
    expect(await from(`redis://localhost:${port}`, "--replace").result()).toMatch(/^2: .*the same/);
    const first = scan("--follow");
    await first.says(FOLLOWING);
    await first.result("SIGTERM");
    await from(`redis://localhost:${redis.port}`, "--follow").says("is fed by import:follow");
  });

  test("Ctrl-C during the first pass is no cut-over", async () => {
    await ask(source, 0, "MSET", ...Array.from({ length: 4000 }, (_, at) => `${at}`));
    const running = scan("--follow", "--rate", "10");
    await until("a key arrives", async () => (await ask(target, 0, "DBSIZE")) !== 0);
    expect(await running.result("SIGINT")).toMatch(/^1: .*interrupted.*continues it/s);
  });

  test("a copy during which slots have changed their node has failed", async () => {
    using _ = spyOn(RemoteKeyspace.prototype, "hasLayoutChanged").mockResolvedValue(true);
    expect(await scan().result()).toMatch(/^1: .*keys may be missing/);
  });

  test("a user that cannot find all databases or nodes is refused", async () => {
    for (const command of ["SELECT", "CLUSTER"]) {
      await deny("-info", `-${command}`);
      expect(await scan().result()).toMatch(new RegExp(`^2: .*answers ${command}.*NOPERM`));
    }
  });

  test("a source without reports is refused; if that cannot be seen, the cut-over copies all", async () => {
    await deny("-client|tracking", "+config|get");
    expect(await scan("--follow").result()).toMatch(/^1: .*notify-keyspace-events is ""/);
    await deny("-client|tracking");
    const running = scan("--follow");
    await running.says(FOLLOWING);
    await ask(source, 0, "SET", "unreported", "v");
    expect(await running.result("SIGINT")).toMatch(/^0: .*may not report all changes/);
    await expectEqual(redis.port, port);
  });
});
