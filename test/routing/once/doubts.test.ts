/** Forwarded writes whose link breaks, between two servers with real stores and sockets. */

import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { UNKNOWN_REPLY } from "../../../src/routing/write-in-doubt.ts";
import { SEGMENT_FULL } from "../../../src/store/units/interrupt.ts";
import { until } from "../../support/dkv-cluster.ts";
import { RawConnection } from "../../support/raw-connection.ts";
import type { ClusterMember, StaticCluster } from "../../support/static-cluster.ts";
import { partsOf } from "../../support/store-parts.ts";
import { ask, bulk } from "../routing-fixture.ts";
import { BrokenLinks, startEpoch, startWithReceipts } from "./broken-links.ts";

const OK = "+OK\r\n";
const NIL = "$-1\r\n";
const links = new BrokenLinks({ timeoutMs: 3_600_000 });
let cluster: StaticCluster;
let writer: ClusterMember;
let direct: RawConnection;
let client: RawConnection;

const forwarder = () => cluster.nodesOf(0)[1]!;
const counts = () => forwarder().server.context.cluster!.router.counts;

beforeAll(async () => {
  cluster = await startWithReceipts(links);
  writer = cluster.writer(0);
  direct = await RawConnection.open(writer.port);
});
afterAll(async () => {
  direct.close();
  client.close();
  await cluster.stop();
});
beforeEach(async () => {
  client?.close();
  links.onLoss = undefined;
  await links.ready();
  client = await RawConnection.open(forwarder().port);
  // After some short replies, a client's pipeline travels in one message.
  await ask(client, "FLUSHALL", ...Array<string>(60).fill("GET none"));
});

const times = (count: number, text: string) => Array<string>(count).fill(text);
const SLOW = "local\tn=0\twhile\tn<4e6\tdo\tn=n+1\tend\treturn\tredis.call('incr','n')";

/** The requests, and their replies after a single run. `n` is 1 afterwards, unless a last number says otherwise. */
const CASES: Record<string, [string[], string[], number?]> = {
  "a write": [["INCR n"], [":1\r\n"]],
  "a pipeline": [times(100, "INCR n"), times(100, "").map((_, at) => `:${at + 1}\r\n`), 100],
  "equal replies": [
    [...times(600, "SET a 1"), "INCR n"],
    [...times(600, OK), ":1\r\n"],
  ],
  "reads, errors and writes without a change": [
    ["GET n", "SET n 5 XX", "INCR n", "LPOP n", "GET n", "DEL none", "INCR m", "GET m"],
    [
      ...[NIL, NIL, ":1\r\n"],
      "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n",
      ...[bulk("1"), ":0\r\n", ":1\r\n", bulk("1")],
    ],
  ],
  "a transaction": [
    ["MULTI", "INCR n", "PUBLISH c m", "EXEC"],
    [OK, "+QUEUED\r\n", "+QUEUED\r\n", "*2\r\n:1\r\n:0\r\n"],
  ],
  "a script": [["EVAL return(redis.call('incr','n')) 0"], [":1\r\n"]],
};

describe.each(["request", "reply"] as const)("the link loses the %s", (loss) => {
  test.each(Object.entries(CASES))("of %s", async (_, [requests, replies, count = 1]) => {
    const before = counts();
    links.losses.push(loss);
    expect(await ask(client, ...requests)).toEqual(replies);
    expect(await ask(direct, "GET n")).toEqual([bulk(`${count}`)]);
    expect(counts().settledWrites).toBeGreaterThan(before.settledWrites);
    expect(counts().unknownWrites).toBe(before.unknownWrites);
  });

  test("of a blocking pop", async () => {
    await ask(direct, "RPUSH jobs a b");
    links.losses.push(loss);
    expect(await ask(client, "BLPOP jobs 0")).toEqual([`*2\r\n${bulk("jobs")}${bulk("a")}`]);
    expect(await ask(direct, "LLEN jobs")).toEqual([":1\r\n"]);
  });

  test("of a transaction under WATCH, which answers nil if it has not run", async () => {
    await ask(client, "WATCH n", "MULTI", "INCR n");
    links.losses.push(loss);
    const hasRun = loss === "reply";
    expect(await ask(client, "EXEC")).toEqual([hasRun ? "*1\r\n:1\r\n" : "*-1\r\n"]);
    expect(await ask(direct, "GET n")).toEqual([hasRun ? bulk("1") : NIL]);
  });

  test("of a transaction that only publishes, which delivers once", async () => {
    const listener = await RawConnection.open(writer.port);
    await ask(listener, "SUBSCRIBE c");
    links.losses.push(loss);
    const replies = await ask(client, "MULTI", "GET n", "PUBLISH c first", "EXEC");
    expect(replies[3]).toBe(`*2\r\n${NIL}:1\r\n`);
    await ask(direct, "PUBLISH c last");
    for (const text of ["first", "last"])
      expect(Buffer.from((await listener.reply())!).toString()).toEndWith(bulk(text));
    listener.close();
  });
});

test.each(Object.entries(CASES))(
  "%s runs again from its start if the segment has no room for its receipt",
  async (_, [requests, replies, count = 1]) => {
    const { receipts } = writer.store;
    const { append } = receipts;
    receipts.append = () => {
      receipts.append = append;
      throw SEGMENT_FULL;
    };
    links.losses.push("reply");
    expect(await ask(client, ...requests)).toEqual(replies);
    expect(await ask(direct, "GET n")).toEqual([bulk(`${count}`)]);
  },
);

test("a long script's receipt has its reply", async () => {
  links.losses.push("link");
  const breakLinks = links.breakLinks;
  // The link breaks only when the script has written.
  links.breakLinks = () => undefined;
  writer.store.hooks.observer = {
    onWrite: () => breakLinks.call(links, writer.id),
    onEvent: () => undefined,
    onOwnUnit: () => undefined,
  };
  const replies = await ask(client, `EVAL ${SLOW} 0`);
  links.breakLinks = breakLinks;
  writer.store.hooks.observer = undefined;
  expect([...replies, ...(await ask(direct, "GET n"))]).toEqual([":1\r\n", bulk("1")]);
});

test("replies beyond one answer come with further questions", async () => {
  const jobs = Array.from({ length: 8 }, (_, at) => `${at}`.repeat(150_000));
  await ask(direct, ...jobs.map((job) => `RPUSH jobs ${job}`));
  const { questionCount } = links;
  const others = await Promise.all(jobs.map(() => RawConnection.open(forwarder().port)));
  const { authority, server } = writer;
  const { statistics } = server.context;
  const { commands } = statistics;
  // All replies wait for a round, until the link has broken.
  authority.isLeaseValid = false;
  const asked = Promise.all(others.map((other) => ask(other, "LPOP jobs")));
  await until("all have run", async () => statistics.commands === commands + jobs.length);
  authority.isLeaseValid = true;
  links.breakLinks(writer.id);
  const replies = await asked;
  for (const confirm of authority.rounds.splice(0)) confirm(true);
  for (const other of others) other.close();
  expect(replies.flat().sort()).toEqual(jobs.map(bulk));
  expect(links.questionCount).toBeGreaterThan(questionCount + 1);
});

test("a reply that is too long for the log becomes an error which says that the command has run", async () => {
  await ask(direct, `SET long ${"x".repeat(200_000)}`);
  links.losses.push("reply");
  const [reply] = await ask(client, "GETDEL long");
  expect(reply).toStartWith("-ERR the command has run, but its reply was lost");
  expect(await ask(direct, "EXISTS long")).toEqual([":0\r\n"]);
});

test("a write after a read that is too long for its receipt waits for that reply", async () => {
  const long = "x".repeat(100_000);
  await ask(direct, `SET long ${long}`);
  links.losses.push("reply");
  expect(await ask(client, "GET long", "DEL long")).toEqual([bulk(long), ":1\r\n"]);
});

test("a parked write does not run after its sender was told that it is absent", async () => {
  cluster.heldSlots.add(0);
  links.losses.push("link");
  const { settledWrites } = counts();
  const replies = ask(client, "INCR n");
  await until("it is sent again", async () => counts().settledWrites > settledWrites);
  cluster.heldSlots.clear();
  expect(await replies).toEqual([":1\r\n"]);
  await Bun.sleep(20);
  expect(await ask(direct, "GET n")).toEqual([bulk("1")]);
});

test("a parked write does not run in a later epoch of its writer, and is sent again", async () => {
  cluster.heldSlots.add(0);
  const { refusals } = counts();
  const isHeld = cluster.heldSlots.has.bind(cluster.heldSlots);
  const parked = Promise.withResolvers<void>();
  cluster.heldSlots.has = (slot) => {
    parked.resolve();
    return isHeld(slot);
  };
  const replies = ask(client, "INCR n");
  await parked.promise;
  cluster.elect(0, 0);
  startEpoch(writer);
  cluster.heldSlots.clear();
  expect(await replies).toEqual([":1\r\n"]);
  expect(counts().refusals).toBeGreaterThan(refusals);
});

test("the writer of a later epoch finds the receipts of an earlier one", async () => {
  links.losses.push("reply");
  links.onLoss = () => {
    cluster.elect(0, 0);
    startEpoch(writer);
  };
  expect(await ask(client, "INCR n", "INCR n")).toEqual([":1\r\n", ":2\r\n"]);
  expect(await ask(direct, "GET n")).toEqual([bulk("2")]);
});

test("a write at a silent writer is recalled once a later epoch shows", async () => {
  links.losses.push("silence");
  links.onLoss = () => {
    cluster.elect(0, 0);
    startEpoch(writer);
  };
  expect(await ask(client, "INCR n")).toEqual([":1\r\n"]);
});

test("a write for an epoch of which no frame has survived is sent again", async () => {
  links.losses.push("request");
  cluster.elect(0, 0);
  links.onLoss = () => {
    cluster.elect(0, 0);
    startEpoch(writer);
  };
  expect(await ask(client, "INCR n")).toEqual([":1\r\n"]);
});

test("a repeated write keeps its database and its protocol", async () => {
  await ask(client, "HELLO 3");
  links.losses.push("request", "reply");
  const replies = await ask(client, "SELECT 3", "ZINCRBY z 1 a", "SELECT 5", "ZINCRBY z 2 a");
  expect(replies).toEqual([OK, ",1\r\n", OK, ",2\r\n"]);
  const scores = [3, 5, 0].flatMap((database) => [`SELECT ${database}`, "ZSCORE z a"]);
  expect(await ask(direct, ...scores)).toEqual([OK, bulk("1"), OK, bulk("2"), OK, NIL]);
});

test("a write is not sent to a third writer", async () => {
  links.losses.push("request", "request");
  links.onLoss = () => {
    cluster.elect(0, 0);
    startEpoch(writer);
  };
  expect((await ask(client, "INCR n"))[0]).toStartWith("-ERR two primaries were lost");
  expect(await ask(direct, "GET n")).toEqual([NIL]);
});

test("a transaction that acts beyond its unit is not repeated", async () => {
  const { unknownWrites } = counts();
  links.losses.push("request");
  const replies = await ask(client, "MULTI", "INCR n", "CONFIG RESETSTAT", "EXEC");
  expect(replies[3]).toStartWith("-UNKNOWN ");
  expect(counts().unknownWrites).toBe(unknownWrites + 1);
});

test("a write whose frames are deleted stays in doubt, and is counted", async () => {
  const { log } = partsOf(writer.store);
  const { unknownWrites } = counts();
  const { readFrames } = log;
  log.readFrames = () => undefined;
  links.losses.push("reply");
  const replies = await ask(client, "INCR n");
  log.readFrames = readFrames;
  expect(replies).toEqual([`${UNKNOWN_REPLY}`]);
  expect(counts().unknownWrites).toBe(unknownWrites + 1);
  expect(await ask(direct, "GET n")).toEqual([bulk("1")]);
});
