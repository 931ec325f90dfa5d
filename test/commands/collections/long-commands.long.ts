/**
 * Commands on many elements beside redis-server. The server runs in this process with small limits: results exceed a segment and
 * the budget for large values, and every block of a table has to be waited for.
 */

import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { SystemClock } from "../../../src/base/clock.ts";
import { DiskFileSystem } from "../../../src/base/disk/file-system.ts";
import { createLogger } from "../../../src/base/logger.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { SystemProcessMemory } from "../../../src/base/memory/process-memory.ts";
import { SystemHost } from "../../../src/base/process/host.ts";
import { CommandError } from "../../../src/base/reply-errors.ts";
import { Config } from "../../../src/config/config.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { Server } from "../../../src/server/server.ts";
import { checkDirectory } from "../../../src/store/check/check-directory.ts";
import * as longKeys from "../../../src/store/records/long-keys.ts";
import type { Store } from "../../../src/store/store.ts";
import { SortedSet } from "../../../src/store/types/collections/sorted-set.ts";
import { memoryStoreOptions } from "../../store/memory-store.ts";
import { freePort } from "../../support/dkv-process.ts";
import { askValue, encodeRequest, nextValue, RawConnection } from "../../support/raw-connection.ts";
import {
  AS_REDIS_70,
  redisCommand,
  type ServerProcess,
  startServer,
} from "../../support/server-process.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";

const COUNT = 12_000;
const BATCH = 200;
const KIB = 1024;

const port = freePort();
const fileSystem = new DiskFileSystem();
const options = {
  ...memoryStoreOptions(),
  fileSystem,
  directory: "",
  executor: new InlineExecutor(fileSystem),
  clock: new SystemClock(),
  account: new MemoryAccount(8192 * KIB),
  valueBytesMax: 1024 * KIB,
  tuning: { forceAsync: true },
  onCommitted: () => server?.onCommitted(),
};
let store: Store;
let server: Server | undefined;
let peer: ServerProcess;
let dkv: RawConnection;
let redis: RawConnection;

const ask = (connection: RawConnection, line: string) => askValue(connection, ...line.split(" "));

async function expectSame(...lines: string[]): Promise<void> {
  for (const line of lines) {
    const replies = await Promise.all([ask(dkv, line), ask(redis, line)]);
    const isUnordered = /^(SMEMBERS|SUNION|SINTER|SDIFF|HGETALL) /.test(line);
    const [mine, theirs] = replies.map((reply) => {
      const text = JSON.stringify(isUnordered && Array.isArray(reply) ? reply.toSorted() : reply);
      return `${line.slice(0, 60)}: ${text.slice(0, 120)} ${Bun.hash(text)}`;
    });
    expect(mine).toBe(theirs!);
  }
}

async function fill(command: string, count: number, words: (index: number) => string) {
  for (let first = 0; first < count; first += BATCH)
    await expectSame(
      `${command} ${Array.from({ length: BATCH }, (_, at) => words(first + at)).join(" ")}`,
    );
}

/** Some are long strings. */
const name = (index: number): string => `member:${index}`.padEnd(index % 997 === 0 ? 2000 : 0, "x");
const mixed = (index: number): number => (index * 7919) % COUNT;
const SOME = Array.from({ length: 100 }, (_, index) => name(index * 3 + (index % 12) * 997)).join(
  " ",
);

/** By type: commands that read all of `out`, find elements by name, and change pages. */
const USES: Record<string, string[]> = {
  none: [],
  set: ["SMEMBERS out", `SREM out ${SOME}`, `SADD out ${SOME}`, "SINTERCARD 2 out a"],
  hash: ["HGETALL out", `HMGET out ${SOME}`, `HDEL out ${SOME}`],
  list: ["LPOP out 50", "RPUSH out z", "LSET out 70 y", "LRANGE out 0 -1"],
  zset: [
    `ZMSCORE out ${SOME}`,
    `ZREM out ${SOME}`,
    "ZADD out 0 new",
    "ZRANK out new",
    "ZRANGE out 0 -1 WITHSCORES",
  ],
};

async function expectSameResult(): Promise<void> {
  await expectSame("TYPE out", "PEXPIRETIME out", ...USES[String(await ask(redis, "TYPE out"))]!);
}

/** Sends `line` while another client sends `write` again and again. Returns the reply. */
async function whileWriting(line: string, write: (round: number) => string) {
  const other = await RawConnection.open(port);
  let isOver = false;
  await ask(other, write(0));
  const reply = ask(dkv, line).finally(() => {
    isOver = true;
  });
  for (let round = 1; !isOver; round++)
    expect(String(await ask(other, write(round)))).not.toStartWith("-");
  other.close();
  return await reply;
}

describe.skipIf(Bun.which("redis-server") === null)("commands on many elements", () => {
  beforeAll(async () => {
    options.directory = mkdtempSync(`${tmpdir()}/dkv-long-`);
    ({ store } = await openStore(options));
    server = new Server({
      ...options,
      store,
      config: Config.load({
        argv: ["--bind", "127.0.0.1", "--port", `${port}`, ...AS_REDIS_70],
        environment: {},
      }),
      logger: createLogger({ level: "nothing", file: "" }),
      host: new SystemHost(),
      processMemory: new SystemProcessMemory(),
      runId: "a".repeat(40),
      onShutdown: () => undefined,
    });
    server.listen();
    peer = await startServer(redisCommand);
    dkv = await RawConnection.open(port);
    redis = await RawConnection.open(peer.port);
    await fill("SADD a", COUNT, name);
    await fill("SADD b", COUNT, (index) => name(2 * index));
    await fill("ZADD z", COUNT, (index) => `${(index >> 2) - 1000.5} ${name(mixed(index))}`);
    await fill("HSET h", COUNT, (index) => `${name(index)} ${name(mixed(index))}`);
    await fill("RPUSH l", COUNT, (index) => `${mixed(index)}`);
    await fill("MSET", COUNT, (index) => `w:${index} ${mixed(index)}`);
    await expectSame("PEXPIREAT z 9000000000000", "ZADD z inf top -inf bottom");
  });

  afterAll(async () => {
    dkv.close();
    redis.close();
    await peer.stop();
    await server!.stop();
    await store.close();
    const { damage } = checkDirectory({ ...options, onProgress: () => undefined });
    rmSync(options.directory, { recursive: true });
    expect(damage).toEqual([]);
    expect(options.account.heldBytes).toBe(0);
  });

  test.each([
    "SUNION a b",
    "SINTER a b",
    "SDIFF a b none",
    "SINTERCARD 2 a b LIMIT 5000",
    "SUNION a l",
    "ZUNION 2 z b WEIGHTS 2 -1 WITHSCORES",
    "ZINTER 2 z b AGGREGATE MAX",
    "ZDIFF 2 z b WITHSCORES",
    "SORT l DESC LIMIT 10 9000",
    "SORT a ALPHA",
    "SORT a",
    "SORT l BY w:* ALPHA GET # GET w:*0",
    "SORT z BY nothing DESC LIMIT 5 9000",
    "EVAL return(redis.call('SORT','a','BY','nothing','LIMIT',0,20)) 0",
    "DUMP l",
    "DUMP z",
  ])("%s replies as Redis does", (line) => expectSame(line));

  test.each([
    "SUNIONSTORE out a b a b",
    "SINTERSTORE out a b",
    "SDIFFSTORE out a a",
    "ZUNIONSTORE out 3 z a b WEIGHTS 1 2 0",
    "ZINTERSTORE out 2 z b WEIGHTS 0 3",
    "ZRANGESTORE out z 5 -7 REV",
    "SORT b ALPHA DESC STORE out",
    "SORT l BY w:* GET w:*0 STORE out",
    "COPY a out REPLACE; SUNIONSTORE out out b",
    "COPY h tmp; RENAME tmp out",
    "DEL out; COPY z out DB 3; SELECT 3; ZREMRANGEBYRANK out 100 5000; MOVE out 0; SELECT 0",
    "COPY z out REPLACE; ZREMRANGEBYSCORE out -990 inf",
    "COPY z out REPLACE; ZREMRANGEBYSCORE out -inf inf",
    "COPY l out REPLACE; LTRIM out 3000 6000",
    "EVAL return{#redis.call('SUNION','a','b'),#redis.call('SORT','l'),redis.call('ZUNIONSTORE','out',2,'z','b')} 0",
    "COPY l out REPLACE; RPOP out 9000",
    "COPY l out REPLACE; LMPOP 2 none out LEFT COUNT 9000",
    "COPY z out REPLACE; ZPOPMAX out 4500; ZMPOP 2 none out MIN COUNT 4500",
    "SORT l GET # GET x GET x STORE out; LPOS out 11999; LINSERT out AFTER 11998 y; LREM out -1 1; LREM out -9000 ",
    "MULTI; ZUNIONSTORE out 2 z b; PEXPIREAT out 9000000000001; EXEC",
    "MULTI; RPUSH l -1; SORT l STORE out; RPOP l; EXEC",
  ])("%s stores what Redis stores", async (lines) => {
    await expectSame(...lines.split("; "));
    await expectSameResult();
  });

  /** What comes before a unit, and its commands. Their results exceed the limit of a unit. */
  const AFTER_WRITES = [
    ["COPY h tmp", "INCR version; RENAME tmp out"],
    ["COPY h tmp; COPY z out", "DEL out; RENAME tmp out; HSET out later 1"],
    ["COPY h tmp; COPY z out", "INCR version; RENAME out old; RENAME tmp out; ZRANGE old 0 -1"],
    [
      "COPY h tmp",
      "HSET tmp new 1 member:7 changed; HDEL tmp member:8; PEXPIREAT tmp 9000000000002; RENAME tmp out",
    ],
    ["COPY z tmp", "ZREMRANGEBYRANK tmp 5 40; RENAME tmp old; ZADD old 3 new; RENAME old out"],
    ["PING", "ZUNIONSTORE tmp 2 z b; ZADD tmp 1 new; RENAME tmp out"],
    ["PING", "ZUNIONSTORE tmp 2 z b; ZINCRBY tmp 5 member:2; ZINTERSTORE out 2 tmp a; DEL tmp"],
    ["COPY z out", "ZADD out 7 new; ZREM out member:5; ZUNIONSTORE out 2 out b"],
    ["COPY a tmp", "DEL tmp; ZUNIONSTORE out 2 tmp z"],
    ["PING", `SADD tmp ${SOME}; ZRANGESTORE old z 0 1100; ZDIFFSTORE out 3 z tmp old`],
    [
      "COPY l tmp",
      "SET w:5 changed; RPUSH tmp 5; SORT tmp GET w:* GET # GET # GET # GET # STORE out; SET w:5 3595",
    ],
    ["COPY z out", "ZADD out 7 new; ZREMRANGEBYRANK out 100 5000"],
    ["PING", `INCR version; ${"COPY z out REPLACE; ZADD out 1 new; ".repeat(6)}ZCARD out`],
  ];
  const UNITS: Record<string, (lines: string[]) => string[]> = {
    "a transaction": (lines) => ["MULTI", ...lines, "EXEC"],
    "a script": (lines) => [
      `EVAL return{${lines.map((line) => `redis.call('${line.replaceAll(" ", "','")}')`)}} 0`,
    ],
  };

  for (const [kind, unitOf] of Object.entries(UNITS))
    test.each(AFTER_WRITES.map(([before, lines]) => [lines!.slice(0, 70), before!, lines!]))(
      `${kind} stores a large result after its writes: %s`,
      async (_, before, lines) => {
        await expectSame("DEL tmp old out", ...before.split("; "), ...unitOf(lines.split("; ")));
        await ask(dkv, "COMPACT");
        await expectSameResult();
      },
    );

  test("a large result follows the writes of the script's last run", async () => {
    const script = `local n=redis.call('get','round') redis.call('zadd','tmp',n,'member:1')
      redis.call(unpack(ARGV)) return n`.replace(/\s+/g, "\t");
    for (const command of ["ZUNIONSTORE out 1 tmp", "COPY tmp out REPLACE"]) {
      await expectSame("COPY z tmp REPLACE", "SET round 5001");
      const other = await RawConnection.open(port);
      const prepare = store.prepare.bind(store);
      using _prepare = spyOn(store, "prepare").mockImplementation((start, ...rest) =>
        prepare(() => ask(other, "SET round 5002").then(start), ...rest),
      );
      expect(await ask(dkv, `EVAL ${script} 0 ${command}`)).toBe("5002");
      expect(await ask(dkv, "ZSCORE out member:1")).toBe("5002");
      other.close();
    }
  });

  test("other clients never see the writes before a large result without that result", async () => {
    await expectSame(
      "COPY z tmp REPLACE",
      "DEL out",
      "MULTI",
      "ZINCRBY tmp 0.25 member:1",
      "ZINTERSTORE out 2 tmp z",
    );
    const check =
      "assert((redis.call('zscore','tmp','member:1')%0.5==0)==(redis.call('exists','out')==0))";
    expect(await whileWriting("EXEC", () => `EVAL ${check} 0`)).toEqual(await ask(redis, "EXEC"));
  });

  test("a transaction renames a large key that it and another client write", async () => {
    await ask(dkv, "COPY z tmp REPLACE");
    for (const line of ["MULTI", "ZADD tmp 1 own", "ZSCORE tmp hot", "RENAME tmp out"])
      await ask(dkv, line);
    const [, hot] = (await whileWriting("EXEC", (round) => `ZADD tmp ${round} hot`)) as string[];
    expect(await ask(dkv, "ZMSCORE out own hot")).toEqual(["1", hot!]);
  });

  test("a transaction swaps two large keys in slow jobs while one of them is written", async () => {
    const lines =
      "COPY z out REPLACE; COPY z old REPLACE; MULTI; RENAME out tmp; RENAME old out; RENAME tmp old";
    for (const line of lines.split("; ")) await ask(dkv, line);
    const prepare = store.prepare.bind(store);
    using _prepare = spyOn(store, "prepare").mockImplementation((start, ...rest) =>
      prepare(() => Bun.sleep(300).then(start), ...rest),
    );
    expect(await whileWriting("EXEC", (round) => `ZADD out ${round} hot`)).toEqual([
      "OK",
      "OK",
      "OK",
    ]);
  });

  test("combinations of many keys have few of them open at once", async () => {
    await expectSame("DEL tmp old out", "SADD tmp member:1 member:2 x", "SADD old member:2 y");
    const keys = `${"tmp a ".repeat(200)}old`;
    using opened = spyOn(store.collections, "set");
    await expectSame(
      `SINTER ${keys}`,
      `ZINTER 401 ${keys} WITHSCORES`,
      `SDIFF old ${"none ".repeat(99)}tmp`,
    );
    expect(new Set(opened.mock.results.map(({ value }) => value)).size).toBeLessThan(400);
  });

  test.each(["a", "h", "l", "z"])("DUMP and RESTORE carry %s to Redis and from it", async (key) => {
    for (const [from, to] of [
      [dkv, redis],
      [redis, dkv],
    ] as const) {
      const payload = String(await ask(from, `DUMP ${key}`));
      expect(await askValue(to, "RESTORE", "out", "0", payload, "REPLACE")).toBe("OK");
    }
    await expectSame("OBJECT ENCODING out");
    await expectSameResult();
  });

  test("SPOP of very many members divides the set between the reply and the key", async () => {
    await ask(dkv, "COPY a out REPLACE");
    const popped = (await ask(dkv, "SPOP out 7000")) as string[];
    const rest = (await ask(dkv, "SMEMBERS out")) as string[];
    expect(popped).toHaveLength(7000);
    expect([...popped, ...rest].sort()).toEqual(
      ((await ask(redis, "SMEMBERS a")) as string[]).sort(),
    );
  });

  test("the length of the members decides whether a removal builds the rest again", async () => {
    await ask(dkv, "COPY z out REPLACE");
    for (let at = 0; at < 20; at++) await ask(dkv, `ZADD out 0 ${at}${"x".repeat(100 * KIB)}`);
    using _jobs = spyOn(store.jobs, "steps").mockImplementation(() => {
      throw new CommandError("ERR built again");
    });
    using _removals = spyOn(SortedSet.prototype, "remove").mockImplementation(() => {
      throw new CommandError("ERR in place");
    });
    Object.defineProperty(store, "unitBytesMax", { value: 4096 * KIB, configurable: true });
    const replies = [
      await ask(dkv, "ZREMRANGEBYRANK z 1 4100"),
      await ask(dkv, "ZREMRANGEBYRANK out 1 4100"),
    ];
    Reflect.deleteProperty(store, "unitBytesMax");
    expect(replies).toEqual(["-ERR in place", "-ERR built again"]);
  });

  test("long members are ranked by their ends if score and start are equal", async () => {
    const start = "s".repeat(8193);
    const members = [
      start.slice(1),
      start,
      ...Array.from({ length: 12 }, (_, at) => start + mixed(at)),
    ];
    for (const [at, member] of members.entries())
      await expectSame(`ZADD tied 1 ${member} ${at + 2} ${member}own 1 ${at}${member}`);
    await expectSame("ZUNIONSTORE out 1 tied", "ZRANGE out 0 -1 WITHSCORES", "DEL out tied");
  });

  test("a transaction changes strings in place, and one that is refused leaves them", async () => {
    const changes = Array.from({ length: 300 }, (_, at) => [
      `SETBIT chunked ${mixed(at) * 25} 1`,
      `SETBIT short ${mixed(at) * 10} 1`,
      `PFADD counted new${at}`,
    ]).flat();
    const reads = ["GET chunked", "GET short", "PFCOUNT counted", "PEXPIRETIME short"];
    const run = async (connection: RawConnection, lines: string[]) => {
      const all = ["MULTI", ...lines, "EXEC"];
      connection.send(Buffer.concat(all.map((line) => encodeRequest(line.split(" ")))));
      for (const _ of all.slice(1)) await nextValue(connection);
      return await nextValue(connection);
    };
    await fill("PFADD counted", 4000, name);
    await expectSame(
      "SETBIT chunked 300000 1",
      "SETBIT short 120000 1",
      "PEXPIREAT short 9000000000000",
    );
    expect(
      await run(dkv, [...changes, ...Array(20).fill(`SET out ${"x".repeat(30 * KIB)}`)]),
    ).toStartWith("-OOM");
    await expectSame(...reads);
    const lines = [...changes.slice(0, 30), ...reads, ...changes, ...reads];
    expect(await run(dkv, lines)).toEqual(await run(redis, lines));
    const appends = Array.from({ length: 400 }, (_, at) => `APPEND chunked ${`${at}`.repeat(30)}`);
    expect(await run(dkv, appends)).toEqual(await run(redis, appends));
    await expectSame("SETRANGE chunked 80000 end", "BITCOUNT chunked", "BITPOS chunked 1 -9000");
    await expectSame(...reads, "DEL chunked short counted");
  });

  test("a reply of a few long elements is refused if it exceeds the budget", async () => {
    for (let i = 0; i < 100; i++) await ask(dkv, `RPUSH long ${"x".repeat(100 * KIB)}`);
    expect(await ask(dkv, "LRANGE long 0 -1")).toStartWith("-OOM");
    await ask(dkv, "DEL long");
  });

  test("a result beyond the limit of a unit, after FLUSHDB in its transaction, is refused as a whole", async () => {
    for (const line of [
      "SET out old",
      "MULTI",
      "SET out new",
      "SELECT 9",
      "FLUSHDB",
      "SELECT 0",
      "COPY z out DB 9",
    ])
      await ask(dkv, line);
    expect(await ask(dkv, "EXEC")).toStartWith("-OOM the command, transaction or script writes");
    expect(await ask(dkv, "GET out")).toBe("old");
  });

  test("a result shows one moment of sources that are written all the time", async () => {
    await ask(dkv, "COPY z hot REPLACE");
    const write = (round: number) =>
      `ZADD hot ${-9000 - round} low:${round} ${9000 + round} high:${round}`;
    expect(await whileWriting("ZUNIONSTORE out 1 hot", write)).toBeGreaterThan(COUNT);
    expect(await ask(dkv, "ZCOUNT out -inf -9000")).toBe(await ask(dkv, "ZCOUNT out 9000 inf"));
    const all = (await whileWriting("ZRANGE hot 0 -1", (round) => write(round + 1e6))) as string[];
    expect(all[1]!.replace("low", "high")).toBe(all.at(-2)!);
  });

  test("SORT shows one moment of the keys that its patterns name", async () => {
    const write = (round: number) => `MSET v:0 ${round} v:${COUNT - 1} ${round}`;
    const values = (await whileWriting("SORT l GET v:*", write)) as string[];
    expect(values[0]).toBe(values[COUNT - 1]!);
  });

  test("a union of very many keys shows one moment of them", async () => {
    const write = (round: number) =>
      `EVAL redis.call('sadd','first',${round})redis.call('sadd','last',-1-${round}) 0`;
    const line = `SUNION none first a ${"none ".repeat(33_000)}last`;
    const members = ((await whileWriting(line, write)) as string[]).map(Number);
    const rounds = members.filter((each) => each < 0).map((each) => -1 - each);
    expect(rounds.sort()).toEqual(members.filter((each) => each >= 0).sort());
  });

  test("several clients that store to one key at once all succeed", async () => {
    const clients = await Promise.all(Array.from({ length: 6 }, () => RawConnection.open(port)));
    const replies = await Promise.all(clients.map((each) => ask(each, "COPY z out REPLACE")));
    for (const each of clients) each.close();
    expect(replies).toEqual(clients.map(() => 1));
    await ask(redis, "COPY z out REPLACE");
    await expectSameResult();
  });

  test("the pages of a pipeline's fields are loaded together", async () => {
    // The copy of z takes the place of the hash in the log's memory.
    for (const line of ["COPY h cold", "COPY z out REPLACE", "COPY z out REPLACE"])
      await ask(dkv, line);
    const { lsm, segments } = partsOf(store);
    await segments.flush();
    await lsm.waitIdle();
    const waits = spyOn(store.waits, "resolvePoints");
    const fields = Array.from({ length: 50 }, (_, index) => index + 1);
    dkv.send(Buffer.concat(fields.map((index) => encodeRequest(["HGET", "cold", name(index)]))));
    for (const index of fields) expect(await nextValue(dkv)).toBe(name(mixed(index)));
    expect(waits.mock.calls.length).toBeWithin(1, 6);
    waits.mockRestore();
  });

  // A collection of dkv 0.2.0 may be beyond that limit.
  test.each([
    ["z", "ZREMRANGEBYRANK KEY 0 10000"],
    ["z", "ZPOPMIN KEY 10000"],
    ["a", "SPOP KEY 10000"],
    ["same", "LREM KEY 0 a"],
    ["z", "COPY KEY OTHER"],
  ])("the limit for a long key sees no growth of %s in %s", async (source, line) => {
    const keyBytes = line.startsWith("COPY") ? longKeys.SHORT_KEY_BYTES_MAX + 1 : 8;
    const [key, other] = ["k".repeat(keyBytes), "o".repeat(keyBytes)];
    if (source === "same") await fill("RPUSH same", COUNT, (at) => (at % 2 ? "a" : "b".repeat(60)));
    await ask(dkv, `COPY ${source} ${key}`);
    const limit = spyOn(longKeys, "refuseMoreParts");
    await ask(dkv, line.replace("KEY", key).replace("OTHER", other));
    const calls = [...limit.mock.calls];
    limit.mockRestore();
    await ask(dkv, `DEL ${key} ${other}`);
    expect(calls.length).toBeGreaterThan(0);
    expect(calls.filter(([, before, after]) => after > before).length).toBe(0);
  });
});
