/** Long commands in a plain cluster within this process: what happens beside a held unit, and that slices change nothing. */

import { afterAll, afterEach, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { Refusal } from "../../../src/base/reply-errors.ts";
import { WHOLE_READ_ARGUMENTS_MAX } from "../../../src/execution/command-parts.ts";
import { TAKES_LONG } from "../../../src/execution/command-steps.ts";
import { HeldUnit } from "../../../src/execution/held-unit.ts";
import { ReadWay } from "../../../src/lsm/table/read-pace.ts";
import { COLD_READ } from "../../../src/store/units/interrupt.ts";
import { SimRandom } from "../../sim/random.ts";
import { until } from "../../support/dkv-cluster.ts";
import {
  askText,
  askValue,
  encodeRequest,
  nextValue,
  RawConnection,
} from "../../support/raw-connection.ts";
import { StaticCluster } from "../../support/static-cluster.ts";
import { partsOf } from "../../support/store-parts.ts";
import { takeMemory } from "../../support/taken-memory.ts";
import { randomProgram } from "./random-programs.ts";

/** A script waits here until go() is called. */
const WAIT = "repeat until redis.call('pubsub','numsub','go')[2]>0";
/** More than a segment holds. */
const WRITE_WIDE = "for i=1,220 do redis.call('set','n',string.rep('x',20000)) end";
const MANY = 9000;

let cluster: StaticCluster;
let client: RawConnection;
const connections: RawConnection[] = [];
const ask = (...words: string[]) => askValue(client, ...words);
const writer = () => cluster.writer(0);
const context = () => writer().server.context;
const holds = (what: string, isSo: () => boolean) => until(what, () => Promise.resolve(isSo()));
const numbered = (count: number, item: (at: number) => string[]) =>
  Array.from({ length: count }, (_, at) => item(at)).flat();

async function connect(node = writer()): Promise<RawConnection> {
  connections.push(await RawConnection.open(node.port));
  return connections.at(-1)!;
}
const connectToReplica = () => connect(cluster.nodesOf(0).find((node) => node !== writer()));
const go = async () => askValue(await connect(), "SUBSCRIBE", "go");

/** Sends the requests at once. Returns the last reply. */
async function lastReply(connection: RawConnection, ...requests: string[][]): Promise<string> {
  connection.send(Buffer.concat(requests.map(encodeRequest)));
  let reply: Uint8Array | undefined;
  for (const _ of requests) reply = await connection.reply();
  return reply === undefined ? "(closed)" : Buffer.from(reply).toString("latin1").trimEnd();
}

const waiting = (before: string, after = "return 1") => ["EVAL", `${before} ${WAIT} ${after}`, "0"];

/** Sends requests of which one is waiting(). Resolves when that waits within a held unit. */
async function hold(connection: RawConnection, ...requests: string[][]) {
  using counts = spyOn(context().broker.topics, "countOf");
  const reply = lastReply(connection, ...requests);
  await holds("the store is held", () => writer().store.hold.isTaken);
  counts.mockClear();
  await holds("the script waits", () => counts.mock.calls.length > 0);
  return { reply };
}

/** No key expires until the mock is restored. */
const stopTime = () => spyOn(cluster.clock, "wallMs").mockReturnValue(Date.now());

const INCREMENT = waiting("local n=redis.call('incr','n')", "return n");

async function flush(): Promise<void> {
  const { segments } = partsOf(writer().store);
  segments.flushAll();
  await segments.flush();
}

beforeAll(async () => {
  cluster = await StaticCluster.start({ sets: [2], mode: "plain", unitBytesMax: 8 << 20 });
  client = await connect();
});
afterEach(async () => {
  for (const connection of connections.splice(0)) connection.close();
  await holds("all are gone", () => context().clients.count === 0);
  client = await connect();
  await ask("CONFIG", "SET", "busy-reply-threshold", "5000", "notify-keyspace-events", "");
  await ask("FLUSHALL");
});
afterAll(() => cluster.stop());

describe("while a script holds the store", () => {
  test("commands for any key wait, and PING and INFO are answered without its writes", async () => {
    const script = waiting("redis.call('set','n',1) redis.call('swapdb',1,2)");
    const { reply } = await hold(await connect(), script);
    let isAnswered = false;
    const other = askValue(await connect(), "MGET", "other", "n").finally(() => {
      isAnswered = true;
    });
    expect(await ask("PING")).toBe("PONG");
    expect(await ask("INFO", "keyspace")).not.toContain("db0");
    expect(isAnswered).toBe(false);
    await go();
    expect([await reply, await other]).toEqual([":1", [null, "1"]]);
    await ask("SWAPDB", "1", "2");
  });

  test("a write of the turn in which it began is answered", async () => {
    const { pipeline, log } = partsOf(writer().store);
    using turns = spyOn(pipeline, "schedule").mockReturnValue();
    const written = askValue(await connect(), "SET", "other", "1");
    await holds("the frame is open", () => log.hasOpenRecords);
    const { reply } = await hold(await connect(), INCREMENT);
    turns.mockRestore();
    const early = await Promise.race([written, Bun.sleep(20_000)]);
    await go();
    expect([early, await reply]).toEqual(["OK", ":1"]);
  });

  test("a blocked client is served at its end, before a command that has waited", async () => {
    const blocked = askValue(await connect(), "BLPOP", "q", "0");
    await holds("the client waits", () => context().blockedClients.count === 1);
    await hold(await connect(), waiting("redis.call('rpush','q','job')"));
    const late = askValue(await connect(), "LPOP", "q");
    await ask("PING");
    await go();
    expect([await blocked, await late]).toEqual([["q", "job"], null]);
  });

  test("a client that waits through a replica keeps its timeout, and takes nothing once it has gone", async () => {
    const { reply } = await hold(await connect(), waiting("redis.call('rpush','q','job')"));
    const gone = await connectToReplica();
    gone.send(encodeRequest(["BLPOP", "q", "0"]));
    const patient = askValue(await connectToReplica(), "BLPOP", "q", "0");
    await Bun.sleep(300);
    const { clients } = cluster.nodesOf(0).find((node) => node !== writer())!.server.context;
    await holds("the replica has both clients", () => clients.count === 2);
    gone.close();
    await holds("the replica has seen the close", () => clients.count === 1);
    await Bun.sleep(100);
    await go();
    expect([await reply, await patient]).toEqual([":1", ["q", "job"]]);
  });

  test("messages and invalidations leave at its end, and none if it is killed", async () => {
    const reader = await connect();
    await lastReply(reader, ["HELLO", "3"], ["CLIENT", "TRACKING", "on"], ["GET", "n"]);
    await askText(reader, "SUBSCRIBE", "news");
    const script = waiting("redis.call('set','n',1) redis.call('publish','news','script')");
    const killed = await hold(await connect(), script);
    await ask("SCRIPT", "KILL");
    expect(await killed.reply).toContain("Script killed");
    await hold(await connect(), script);
    await ask("PUBLISH", "news", "beside");
    await go();
    const pushes = [await lastReply(reader, []), await lastReply(reader, [])];
    expect(pushes[0]).toEndWith("beside");
    pushes.push(await lastReply(reader, []));
    expect(pushes.slice(1).join()).toMatch(/invalidate.*script/s);
    expect(await askText(reader, "PING")).toBe("+PONG");
  });

  test("its transaction's subscriptions change at its end, so no message overtakes the reply", async () => {
    const reader = await connect();
    await lastReply(reader, ["HELLO", "3"], ["SUBSCRIBE", "old"]);
    await lastReply(reader, ["MULTI"], ["SUBSCRIBE", "new"], ["UNSUBSCRIBE", "old"], INCREMENT);
    const { reply } = await hold(reader, ["EXEC"]);
    const publish = async (text: string) => [
      await ask("PUBLISH", "new", text),
      await ask("PUBLISH", "old", text),
    ];
    const early = await publish("early");
    await go();
    expect(early).toEqual([0, 1]);
    expect(await reply).toEndWith("old\r\n$5\r\nearly");
    expect(await lastReply(reader, [])).toEndWith(":1");
    expect(await publish("late")).toEqual([1, 0]);
    expect(await nextValue(reader)).toEqual(["message", "new", "late"]);
  });

  test("a client that is killed within its transaction leaves no subscription and no tracking", async () => {
    const reader = await connect();
    const id = await askValue(reader, "CLIENT", "ID");
    await lastReply(reader, ["HELLO", "3"], ["CLIENT", "TRACKING", "on"], ["SUBSCRIBE", "old"]);
    const ends = [["UNSUBSCRIBE"], ["CLIENT", "TRACKING", "off"]];
    await hold(reader, ["MULTI"], ...ends, ["SUBSCRIBE", "new"], INCREMENT, ["EXEC"]);
    await ask("CLIENT", "KILL", "ID", `${id}`);
    expect(await ask("GET", "n")).toBeNull();
    expect(await ask("PUBSUB", "CHANNELS")).toEqual([]);
    expect(await ask("INFO", "clients")).toContain("tracking_clients:0");
  });

  test("no key expires, and a key that it has hidden is swept after it is killed", async () => {
    using time = stopTime();
    await ask("SET", "brief", "value", "PX", "300");
    const script = waiting("redis.call('persist','brief')");
    const { reply } = await hold(await connect(), script);
    time.mockRestore();
    const { expiredKeys } = writer().store;
    await Bun.sleep(500);
    expect(writer().store.expiredKeys).toBe(expiredKeys);
    await ask("SCRIPT", "KILL");
    await reply;
    await holds("the key is swept", () => writer().store.expiredKeys > expiredKeys);
  });

  test("a flush waits, so that the counts are exact after its FLUSHALL is taken back", async () => {
    await ask("SET", "first", "1");
    await flush();
    await ask("MSET", ...numbered(500, (at) => [`k${at}`, "1"]));
    const { segments, lsm, pipeline } = partsOf(writer().store);
    const mayFlush = Promise.withResolvers<void>();
    const flushTables = lsm.flush.bind(lsm);
    using _ = spyOn(lsm, "flush").mockImplementation(async (...parts) => {
      const hadRoom = await flushTables(...parts);
      await mayFlush.promise;
      return hadRoom;
    });
    pipeline.endTurn();
    const flushed = flush();
    const { reply } = await hold(await connect(), waiting("redis.call('flushall')"));
    mayFlush.resolve();
    await Bun.sleep(20);
    expect(segments.roll()).toBe(false);
    await ask("SCRIPT", "KILL");
    await Promise.all([reply, flushed]);
    expect(await ask("DBSIZE")).toBe(501);
  });

  test("a command within MULTI gets BUSY, and EXEC is refused", async () => {
    await ask("CONFIG", "SET", "busy-reply-threshold", "1");
    const queueing = await connect();
    const reply = askText(await connect(), "EVAL", "while true do end", "0");
    await until("BUSY", async () => (await askText(client, "PING")).startsWith("-BUSY"));
    expect(await lastReply(queueing, ["MULTI"], ["INCR", "n"])).toStartWith("-BUSY");
    await ask("SCRIPT", "KILL");
    await reply;
    expect(await askText(queueing, "EXEC")).toStartWith("-EXECABORT");
  });

  test("its wait between two runs does not count towards BUSY", async () => {
    await ask("CONFIG", "SET", "busy-reply-threshold", "1000");
    const { server, store } = writer();
    const { reply } = await hold(await connect(), INCREMENT);
    await server.suspend();
    await Bun.sleep(1000);
    using counts = spyOn(context().broker.topics, "countOf");
    server.resume(store);
    await holds("the script waits again", () => counts.mock.calls.length > 0);
    const answer = await ask("PING");
    await ask("SCRIPT", "KILL");
    await reply;
    expect(answer).toBe("PONG");
  });

  test("a step-down takes it back at once, and it runs once at the next writer", async () => {
    const old = writer();
    const { reply } = await hold(await connect(), INCREMENT);
    await old.server.suspend();
    expect(partsOf(old.store).log.hasOpenRecords).toBe(false);
    cluster.elect(0, 1);
    old.server.resume(old.store);
    await go();
    expect(await reply).toBe(":1");
    expect(await askValue(await connect(), "GETDEL", "n")).toBe("1");
    cluster.elect(0, 0);
    expect(await ask("GET", "n")).toBeNull();
  });

  test("a handover keeps it from ending, and it runs once if the writer resumes", async () => {
    const { store, authority } = writer();
    const { reply } = await hold(await connect(), INCREMENT);
    const { writtenBytes } = store.log;
    authority.admission = "paused";
    await go();
    await holds("it is taken back", () => !store.hold.isTaken);
    expect(await ask("GET", "n")).toBeNull();
    expect(store.log.writtenBytes).toBe(writtenBytes);
    authority.admission = "accept";
    expect(await reply).toBe(":1");
  });

  test.each(["returns", "stays silent"])(
    "it stays open, and does not run again, while its quorum %s",
    async (fate) => {
      const { store, authority } = writer();
      const { reply } = await hold(await connect(), INCREMENT);
      using runs = spyOn(store.held, "take");
      authority.admission = "no-replicas";
      await go();
      await holds("it waits", () => context().scripts.long?.client.heldSinceMs !== 0);
      if (fate === "returns") authority.admission = "accept";
      else cluster.clock.shiftMs += 6000;
      expect(await reply).toStartWith(fate === "returns" ? ":1" : "-NOREPLICAS");
      authority.admission = "accept";
      expect(await ask("GET", "n")).toBe(fate === "returns" ? "1" : null);
      expect(runs).not.toHaveBeenCalled();
    },
  );

  test("a change of the mode ends its connection, without its writes", async () => {
    const { reply } = await hold(await connect(), INCREMENT);
    for (const mode of ["sharded", "plain"] as const)
      for (const { topology } of cluster.members) topology.setMode(mode);
    expect(await reply).toBe("(closed)");
    expect(await askValue(await connect(), "GET", "n")).toBeNull();
  });

  test("a forwarded script is killed through its replica, or else answered there", async () => {
    const forwarding = await connectToReplica();
    const killed = await hold(forwarding, INCREMENT);
    expect(await askValue(await connectToReplica(), "SCRIPT", "KILL")).toBe("OK");
    expect(await killed.reply).toContain("Script killed");
    const { reply } = await hold(forwarding, INCREMENT);
    await go();
    expect(await reply).toBe(":1");
  });
});

describe("a long script", () => {
  test("is answered only after its frame is committed", async () => {
    const { pipeline } = partsOf(writer().store);
    const { reply } = await hold(await connect(), INCREMENT);
    {
      using _ = spyOn(pipeline, "endTurn").mockReturnValue();
      await go();
      await holds("the script has ended", () => !writer().store.hold.isTaken);
      expect(await Promise.race([reply, Bun.sleep(50)])).toBeUndefined();
    }
    pipeline.endTurn();
    expect(await reply).toBe(":1");
  });

  test("breaks its own client's watch", async () => {
    const connection = await connect();
    const { reply } = await hold(connection, ["WATCH", "n"], INCREMENT);
    await go();
    await reply;
    expect(await lastReply(connection, ["MULTI"], ["EXEC"])).toBe("*-1");
  });

  test("runs its transaction although a watched key expires meanwhile", async () => {
    using time = stopTime();
    await ask("SET", "watched", "1", "PX", "400");
    const { reply } = await hold(client, ["WATCH", "watched"], ["MULTI"], INCREMENT, ["EXEC"]);
    time.mockRestore();
    await Bun.sleep(400);
    await go();
    expect(await reply).toBe("*1\r\n:1");
  });

  test("loses only its own writes when it is killed within a transaction", async () => {
    const add = ["INCRBY", "n", "10"];
    const { reply } = await hold(await connect(), ["MULTI"], add, INCREMENT, add, ["EXEC"]);
    await ask("SCRIPT", "KILL");
    expect(await reply).toMatch(/^\*3\r\n:10\r\n-ERR Script killed.*\r\n:20$/);
  });

  test("draws the same random numbers when it runs again in a wide segment", async () => {
    const seed = ["EVAL", "math.randomseed(7)", "0"];
    const drawn = await lastReply(client, seed, ["EVAL", "return math.random(1e9)", "0"]);
    const script = waiting("local n=math.random(1e9)", `${WRITE_WIDE} return n`);
    const { reply } = await hold(await connect(), seed, script);
    await go();
    expect(await reply).toBe(drawn);
  });

  test("is refused at its end if the disk has lost the room for its wide unit", async () => {
    const { log, options } = partsOf(writer().store);
    const { reply } = await hold(await connect(), waiting(WRITE_WIDE));
    await holds("the unit is wide", () => log.unitBytes > log.unitBytesMax);
    using _ = spyOn(options.fileSystem, "freeBytes").mockReturnValue(log.unitBytesMax / 2);
    await go();
    expect(await reply).toStartWith("-MISCONF The disk has no room for so large a write");
    expect(await ask("EXISTS", "n")).toBe(0);
  });

  test("waits for memory without the store", async () => {
    const { account } = context();
    await ask("SET", "large", "x".repeat(2_000_000));
    const script = waiting("", "return #redis.call('get','large')");
    const { reply } = await hold(await connect(), script);
    const giveBack = takeMemory(account);
    await go();
    expect(await ask("INCR", "n")).toBe(1);
    giveBack();
    expect(await reply).toBe(":2000000");
  });

  test("waits for cold blocks within its unit, and writes once", async () => {
    const { store } = writer();
    await ask("MSET", ...numbered(300, (at) => [`k${at}`, "1".padEnd(2000, "0")]));
    const { lsm, segments } = partsOf(store);
    // The segment's copy in memory lasts until its arena is needed.
    for (let i = 0; i < 8; i++) await flush();
    expect(segments.unflushedBytes).toBeLessThan(1000);
    const choose = lsm.pace.choose.bind(lsm.pace);
    // The page cache has every block.
    using _cold = spyOn(lsm.pace, "choose").mockImplementation((isLookup) =>
      choose(isLookup) === ReadWay.SYNC ? ReadWay.SYNC : ReadWay.LATER,
    );
    await hold(client, waiting("", "for i=0,299 do redis.call('append','k'..i,'!') end"));
    using loads = spyOn(store.waits, "resolveCold");
    using aborts = spyOn(store, "abortUnit");
    await go();
    const other = await connect();
    await askValue(other, "EXISTS", "none");
    expect(loads.mock.calls.length).toBeGreaterThan(20);
    expect(aborts.mock.calls.length).toBeLessThan(3);
    for (const key of ["k0", "k150", "k299"])
      expect(await askValue(other, "STRLEN", key)).toBe(2001);
  });
});

test("random programs with a slice after every call answer and write as their short runs do", async () => {
  const seed = Number(process.env["DKV_LUA_SEED"] ?? 1);
  const random = new SimRandom(seed);
  const contents =
    "return {redis.call('get','k'),redis.call('lrange','l',0,-1),redis.call('hgetall','h'),redis.call('zrange','z',0,-1,'withscores')}";
  const programs: string[] = [];
  while (programs.length < 400) {
    const program = randomProgram(random);
    if (/redis\.p?call/.test(program)) programs.push(program);
  }
  const runAll = async (): Promise<string[]> => {
    const replies: string[] = [];
    for (const program of programs) {
      replies.push(await lastReply(client, ["EVAL", program, "1", "key", "12"]));
      replies.push(await lastReply(client, ["EVAL", contents, "0"]));
    }
    return replies;
  };
  const short = await runAll();
  const { scripts } = context();
  const run = scripts.run.bind(scripts);
  let isFirstRun = false;
  using _runs = spyOn(scripts, "run").mockImplementation((...parts) => {
    isFirstRun = !isFirstRun;
    if (isFirstRun) throw TAKES_LONG;
    run(...parts);
  });
  using _due = spyOn(HeldUnit.prototype, "isDue").mockReturnValue(true);
  using pauses = spyOn(HeldUnit.prototype, "pause");
  expect(await runAll(), `seed ${seed}`).toEqual(short);
  expect(pauses.mock.calls.length).toBeGreaterThan(7 * programs.length);
});

test("a step that is refused for its length leaves no write, and ends no other command", async () => {
  const { store } = writer();
  using _put = spyOn(store, "remove").mockImplementation(() => {
    store.refuseStep(new Refusal("ERR too long"));
    return false;
  });
  const requests = [["MULTI"], ["INCR", "n"], ["DEL", "a"], ["GET", "b"], ["EXEC"]];
  expect(await lastReply(client, ...requests)).toBe("-ERR too long");
  expect(await ask("DEL", "a")).toBe(0);
  expect(await ask("GET", "n")).toBeNull();
});

test("jobs within a held unit pause, and keep the headers of their replies", async () => {
  await ask("RPUSH", "list", ...numbered(MANY, (at) => [`${at}`]));
  await ask("JSON.SET", "json", "$", JSON.stringify(numbered(2 * MANY, (at) => [`element ${at}`])));
  await ask("SETRANGE", "text", "2000000", "x");
  const lines = [
    ...[
      "DEL copy",
      "SET n 1",
      "LRANGE list 0 -1",
      "SORT list DESC",
      "COPY list copy",
      "LTRIM copy 9 99",
    ],
    ...[
      "LRANGE copy 0 -1",
      "LPOS list 8999",
      "BITCOUNT text",
      "KEYS li*",
      "DUMP text",
      "JSON.RESP json",
      "DEL copy",
    ],
  ].map((line) => line.split(" "));
  const script = `return {${lines.map((words) => `redis.call('${words.join("','")}')`)}}`;
  let expected = `*${lines.length}`;
  for (const words of lines) expected += `\r\n${await lastReply(client, words)}`;
  using _due = spyOn(HeldUnit.prototype, "isDue").mockReturnValue(true);
  const long = ["DEL", ...numbered(MANY, () => ["copy"])];
  const replies = [
    await lastReply(client, ["MULTI"], long, ...lines.slice(1), ["EXEC"]),
    await lastReply(client, ["MULTI"], long, ["EVAL", script, "0"], ["EXEC"]),
  ];
  expect(replies.map((reply) => reply.endsWith(expected))).toEqual([true, true]);
});

test("digests of a large value in a transaction hold its memory, and only once", async () => {
  const length = 3 << 20;
  await ask("SETRANGE", "big", `${length - 1}`, "x");
  const { jobs, account } = writer().store;
  const steps = jobs.steps.bind(jobs);
  const used: number[] = [];
  using _steps = spyOn(jobs, "steps").mockImplementation((plan, caller) => {
    used.push(account.heldBytes);
    return steps(plan, caller);
  });
  const digest = ["DIGEST", "big"];
  expect(await lastReply(client, ["MULTI"], digest, digest, digest, ["EXEC"])).toStartWith("*3");
  expect(new Set(used.map((bytes) => Math.floor(bytes / length)))).toEqual(new Set([1]));
});

describe("a command with very many arguments", () => {
  const names = numbered(MANY, (at) => [`m${at % 8000}`]);
  const pairs = numbered(MANY, (at) => [`${at % 8000}`, `${at}`]);

  test("runs in parts, and answers and announces as a whole one", async () => {
    const subscriber = await connect();
    await ask("CONFIG", "SET", "notify-keyspace-events", "Klshzg");
    await askValue(subscriber, "SUBSCRIBE", "__keyspace@0__:c");
    using held = spyOn(writer().store.held, "take");
    const steps: [string[], string | number, string[]][] = [
      [["SADD", "c", ...names], 8000, ["sadd"]],
      [["SREM", "c", ...names], 8000, ["srem", "del"]],
      [["HSET", "c", ...pairs], 8000, ["hset"]],
      [["HMSET", "c", ...pairs], "OK", ["hset"]],
      [["HDEL", "c", ...pairs], 8000, ["hdel", "del"]],
      [["ZADD", "c", "nx", "CH", ...pairs], MANY, ["zadd"]],
      [["ZREM", "c", ...pairs], MANY, ["zrem", "del"]],
      [["RPUSH", "c", ...names], MANY, ["rpush"]],
      [["LPUSHX", "c", ...names], 2 * MANY, ["lpush"]],
      [["MSETNX", ...pairs, "c", "taken"], 0, []],
      [["MSETNX", ...pairs.slice(0, 16_000)], 1, []],
      [["MSET", ...pairs], "OK", []],
      [["MSETEX", `${MANY}`, ...pairs, "XX", "KEEPTTL"], 1, []],
      [["DEL", ...pairs, "c"], 8001, ["del"]],
    ];
    for (const [words, reply, events] of steps) {
      held.mockClear();
      expect(await ask(...words), words[0]).toBe(reply);
      expect(held).toHaveBeenCalled();
      for (const event of events)
        expect(await nextValue(subscriber)).toEqual(["message", "__keyspace@0__:c", event]);
    }
  });

  test("MSETEX gives each part its options, and keeps its condition for all keys", async () => {
    const msetex = (...rest: string[]) => ask("MSETEX", `${MANY + 1}`, ...pairs, "z", "v", ...rest);
    const times = async () => [await ask("EXPIRETIME", "0"), await ask("EXPIRETIME", "z")];
    await ask("MSET", ...pairs);
    expect(await msetex("XX", "EX", "100")).toBe(0);
    expect(await msetex("EX", "0")).toBe("-ERR invalid expire time in 'msetex' command");
    expect(await times()).toEqual([-1, -2]);
    expect(await msetex("EXAT", "4102444800")).toBe(1);
    expect(await times()).toEqual([4102444800, 4102444800]);
    expect(await ask("GET", "0")).toBe("8000");
  });

  test("adds places, and acknowledges and deletes entries, in parts", async () => {
    const ids = numbered(MANY, (at) => [`${1 + (at % 8000)}-1`]);
    const places = numbered(3000, (at) => [`${at / 100}`, "1", `p${at % 2500}`]);
    await ask("EVAL", "for i=1,200 do redis.call('xadd','s',(i*40)..'-1','f','v') end", "0");
    await ask("XGROUP", "CREATE", "s", "g", "0");
    await ask("XREADGROUP", "GROUP", "g", "c", "COUNT", "150", "STREAMS", "s", ">");
    const steps: [string[], string][] = [
      [["GEOADD", "g", ...places, "200", "1", "far"], "-ERR invalid longitude"],
      [["GEOADD", "g", "CH", ...places], ":3000"],
      [["XACK", "s", "g", ...ids, "wrong"], "-ERR Invalid stream ID"],
      [
        ["XNACK", "s", "g", "FAIL", "RETRYCOUNT", "2", "IDS", `${MANY}`, ...ids.with(-1, "wrong")],
        "-ERR Invalid stream ID",
      ],
      [
        ["XACKDEL", "s", "g", "ACKED", "IDS", `${MANY}`, ...ids.with(-1, "wrong")],
        "-ERR Invalid stream ID",
      ],
      [["XDELEX", "s", "ACKED", "IDS", `${MANY}`, ...ids], `*${MANY}\r\n:-1`],
      [["XACK", "s", "g", ...ids], ":150"],
      [["XDEL", "s", ...ids, "wrong"], "-ERR Invalid stream ID"],
      [["XDEL", "s", ...ids], ":200"],
    ];
    using held = spyOn(writer().store.held, "take");
    for (const [words, reply] of steps) {
      held.mockClear();
      expect(await lastReply(client, words), words[0]).toStartWith(reply);
      expect(held).toHaveBeenCalled();
    }
    expect([await ask("ZCARD", "g"), await ask("XLEN", "s")]).toEqual([2500, 0]);
  });

  test("answers as short commands with the same items do, if it reads or has fields", async () => {
    const items = numbered(WHOLE_READ_ARGUMENTS_MAX, (at) => [`m${at % 9001}`]);
    const few = items.slice(0, MANY + 500);
    const filled = numbered(50, (at) => [`m${at * 170}`, `${at}`]);
    const fill = async (): Promise<void> => {
      await ask("FLUSHALL");
      await ask("MSET", ...filled, "m33", "v".repeat(20_000));
      await ask("HSET", "h", ...filled);
      await ask("SADD", "s", ...filled);
      await ask("ZADD", "z", ...filled.toReversed());
    };
    const counted = (...head: string[]) => ({
      all: few,
      of: (some: string[]) => [...head, "FIELDS", `${some.length}`, ...some],
    });
    const plain = (...head: string[]) => ({
      all: items,
      of: (some: string[]) => [...head, ...some],
    });
    using held = spyOn(writer().store.held, "take");
    for (const { all, of } of [
      plain("MGET"),
      plain("EXISTS"),
      plain("HMGET", "h"),
      plain("SMISMEMBER", "s"),
      plain("ZMSCORE", "z"),
      plain("GEOPOS", "z"),
      counted("HEXPIRE", "h", "1000", "NX"),
      counted("HGETEX", "h", "PXAT", "1"),
      counted("HGETDEL", "h"),
    ]) {
      const replies: unknown[] = [];
      await fill();
      for (let at = 0; at < all.length; at += 8000)
        replies.push(await ask(...of(all.slice(at, at + 8000))));
      const isSum = typeof replies[0] === "number";
      await fill();
      held.mockClear();
      expect(await ask(...of(all)), of([])[0]).toEqual(
        (isSum ? (replies as number[]).reduce((a, b) => a + b) : replies.flat()) as never,
      );
      expect(held).toHaveBeenCalled();
    }
  });

  test("keeps large values in their places, counts elements, and checks the number of fields", async () => {
    const large = "v".repeat(1_100_000);
    const absent = numbered(WHOLE_READ_ARGUMENTS_MAX / 2, () => ["none"]);
    const nils = absent.map(() => null);
    await ask("SET", "large", large);
    expect(await ask("MGET", "large", ...absent, "large", ...absent)).toEqual([
      large,
      ...nils,
      large,
      ...nils,
    ]);
    using held = spyOn(writer().store.held, "take");
    expect([
      await ask("PFADD", "p", ...names, ...names),
      await ask("PFADD", "p", ...names),
    ]).toEqual([1, 0]);
    const fields = ["FIELDS", `${MANY + 1}`, "large", large, ...pairs];
    expect([await ask("HSETEX", "h", "EX", "100", ...fields), await ask("HLEN", "h")]).toEqual([
      1, 8001,
    ]);
    expect(held.mock.calls.length).toBeGreaterThanOrEqual(3);
    expect(await ask("HGET", "h", "large")).toBe(large);
    const miscounted = ["HGETDEL", "h", "FIELDS", "32", ...pairs];
    expect(await lastReply(client, miscounted)).toStartWith("-ERR The `numfields` parameter");
  });

  test("does not take the first item of a part for options", async () => {
    const wrong = ["ZADD", "z", ...pairs.slice(0, 64), "nx", "ch", ...pairs];
    expect(await lastReply(client, wrong)).toBe("-ERR value is not a valid float");
  });

  test("lets no message overtake the reply of an EXEC that has subscribed", async () => {
    using _due = spyOn(HeldUnit.prototype, "isDue").mockReturnValue(true);
    const publisher = await connect();
    const commands = [["SUBSCRIBE", "news"], ["SADD", "s", ...names], ["EXEC"]];
    let isAnswered = false;
    const reply = lastReply(client, ["MULTI"], ...commands).finally(() => {
      isAnswered = true;
    });
    while (!isAnswered) await askValue(publisher, "PUBLISH", "news", "early");
    expect(await reply).toEndWith(":8000");
  });

  test("writes nothing if its last argument is wrong, also within a transaction", async () => {
    const wrong = ["ZADD", "z", ...pairs, "high", "member"];
    expect(await lastReply(client, wrong)).toBe("-ERR value is not a valid float");
    expect(
      await lastReply(client, ["MULTI"], ["INCR", "n"], wrong, ["EXISTS", "z"], ["EXEC"]),
    ).toBe("*3\r\n:1\r\n-ERR value is not a valid float\r\n:0");
  });
});

test("a transaction with a slice after every command has the reply of a short one, large values included", async () => {
  const large = "x".repeat(1_500_000);
  await ask("SET", "large", large);
  const commands = [
    ["GET", "large"],
    ["SELECT", "1"],
    ["SADD", "s", ...numbered(MANY, (at) => [`${at}`])],
    ["INCR", "s"],
    ["EVAL", "return redis.call('scard','s')", "0"],
    ["SELECT", "0"],
    ["GET", "large"],
  ];
  using _due = spyOn(HeldUnit.prototype, "isDue").mockReturnValue(true);
  const reply = await lastReply(client, ["MULTI"], ...commands, ["EXEC"]);
  expect(reply.replaceAll(large, "…").split("\r\n")).toEqual([
    ...["*7", "$1500000", "…", "+OK", `:${MANY}`],
    "-WRONGTYPE Operation against a key holding the wrong kind of value",
    ...[`:${MANY}`, "+OK", "$1500000", "…"],
  ]);
  await holds("the memory is given back", () => context().account.heldBytes === 0);
});

test("a replica forwards a transaction of many commands, short and long, in their order", async () => {
  const values = Array.from({ length: 600 }, (_, at) =>
    `${at}`.repeat(at % 100 === 99 ? 3000 : at),
  );
  const pushes = values.map((value) => ["RPUSH", "l", value]);
  const reply = await lastReply(await connectToReplica(), ["MULTI"], ...pushes, ["EXEC"]);
  expect(reply).toEndWith(":600");
  expect(await ask("LRANGE", "l", "0", "-1")).toEqual(values);
});

test("held transactions with long replies take turns for memory, and give all of it back", async () => {
  await ask("SET", "value", "x".repeat(500_000));
  const { account } = context();
  const gets = Array.from({ length: 40 }, () => ["GET", "value"]);
  const first = ["DEL", ...numbered(MANY, () => ["none"])];
  using _due = spyOn(HeldUnit.prototype, "isDue").mockReturnValue(true);
  const giveBack = takeMemory(account, 2_000_000);
  const replies = [await connect(), await connect(), await connect()].map((connection) =>
    lastReply(connection, ["MULTI"], first, ...gets, ["EXEC"]),
  );
  await holds("a transaction waits", () => account.awaitedBytes > 0);
  giveBack();
  for (const reply of replies) expect((await reply).length).toBeGreaterThan(20_000_000);
  await holds("the memory is given back", () => account.heldBytes === 0);
});

test("a held command that misses a block after prepared work leaves no result for the next one", async () => {
  await ask("SET", "bits", "a".repeat(3_000_000));
  const { store } = writer();
  const steps = store.jobs.steps.bind(store.jobs);
  let isCold = true;
  using _steps = spyOn(store.jobs, "steps").mockImplementation(function* (...parts) {
    const result = yield* steps(...parts);
    if (!isCold || !store.held.mayCommandWait) return result;
    isCold = false;
    throw COLD_READ;
  });
  const commands = [
    ["DEL", ...numbered(MANY, () => ["none"])],
    ["BITCOUNT", "bits"],
    ["BITCOUNT", "bits", "0", "1999999"],
  ];
  expect(await lastReply(client, ["MULTI"], ...commands, ["EXEC"])).toBe(
    "*3\r\n:0\r\n:9000000\r\n:6000000",
  );
});

test("a script returns nearly as much as its engine holds", async () => {
  const script = "local s=string.rep('x',1e6) local t={} for i=1,20 do t[i]=s end return t";
  expect((await lastReply(client, ["EVAL", script, "0"])).length).toBeGreaterThan(20_000_000);
});
