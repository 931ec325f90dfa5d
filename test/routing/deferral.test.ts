/** Back-pressure for forwarded commands: the credit of reply bytes, and crowded links. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { connect, type Socket } from "node:net";
import { makeUntil } from "../../scripts/start/waiting.ts";
import type { Clock } from "../../src/base/clock.ts";
import { Scheduler } from "../../src/base/scheduler.ts";
import { ReplySplitter } from "../../src/resp/reply-splitter.ts";
import { Deferral } from "../../src/routing/backpressure/deferral.ts";
import type { RoutedClient } from "../../src/routing/client-routing.ts";
import type { ForwardUnit } from "../../src/routing/forward-unit.ts";
import { Lane, type LaneUnit } from "../../src/routing/lane.ts";
import type { PeerLink } from "../../src/server/peers/peer-link.ts";
import { SimRandom } from "../sim/random.ts";
import { askText, encodeRequest } from "../support/raw-connection.ts";
import { SocketLinks } from "../support/socket-links.ts";
import { StaticCluster, slotOfKey } from "../support/static-cluster.ts";
import { ask, bulk, RoutingFixture } from "./routing-fixture.ts";

const SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);
const TIMEOUT_MS = 60_000;
const MIB = 1 << 20;
const LONG = "v".repeat(MIB / 2);
const NAMING = "CLIENT SETINFO LIB-NAME tester";

/** A client's number and the requests of one unit. */
type ClientUnit = [number, ...string[]];

const until = makeUntil(20_000, 2);

const encode = (requests: readonly string[]) =>
  Buffer.concat(requests.map((each) => encodeRequest(each.split(" "))));

/** Opens a connection that has had short replies, so that its node expects no long ones. It reads nothing more. */
async function slowReader(port: number, key: string): Promise<Socket> {
  const socket = connect(port, "127.0.0.1");
  socket.write(encode([NAMING, ...Array.from({ length: 100 }, () => `EXISTS ${key}`)]));
  await read(socket, 101);
  return socket;
}

/** Returns the first bytes of the next replies. */
function read(socket: Socket, count: number): Promise<string[]> {
  return new Promise((resolve, reject) => {
    const replies: string[] = [];
    const splitter = new ReplySplitter((reply) => {
      if (replies.push(reply.toString("latin1", 0, 12)) < count) return;
      socket.pause().removeAllListeners("data");
      resolve(replies);
    });
    socket.once("error", reject);
    socket.on("data", (chunk: Buffer) => splitter.push(chunk)).resume();
  });
}

describe.each(["sharded", "plain"] as const)("in a %s cluster", (mode) => {
  let cluster: StaticCluster;
  let fixture: Pick<RoutingFixture, "connect" | "named" | "renew">;
  let serial = 0;
  /** The node that forwards, and the owner. */
  const near = mode === "plain" ? ([0, 1] as const) : ([0, 0] as const);
  const far = mode === "plain" ? ([0, 0] as const) : ([1, 0] as const);
  const entry = () => cluster.nodesOf(near[0])[near[1]]!;
  const newKey = () => cluster.keyOf(far[0], serial % 20, `k${serial++}:`);

  beforeAll(async () => {
    const links = new SocketLinks({ crowdedBytes: 64 * 1024 });
    const sets = mode === "plain" ? [3] : [1, 1];
    cluster = await StaticCluster.start({ sets, links, mode });
    fixture = new RoutingFixture(cluster);
  }, TIMEOUT_MS);
  afterAll(() => cluster.stop(), TIMEOUT_MS);
  beforeEach(() => fixture.renew());

  async function callsOf(name: string): Promise<number> {
    const text = await askText(await fixture.connect(...far), "INFO", "commandstats");
    return Number(new RegExp(`cmdstat_${name}:calls=(\\d+)`).exec(text)?.[1] ?? 0);
  }

  /** Returns the calls of GET at the owner once they no longer grow. */
  async function settledGets(): Promise<number> {
    let calls = -1;
    await until("the owner rests", async () => {
      const before = calls;
      await Bun.sleep(100);
      calls = await callsOf("get");
      return calls === before;
    });
    return calls;
  }

  test("the owner makes no more replies than the client reads, and runs each command once", async () => {
    const [long, counter] = [newKey(), newKey()];
    const owner = await fixture.connect(...far);
    await ask(owner, `SET ${long} ${LONG}`, "CONFIG RESETSTAT");
    const socket = await slowReader(entry().port, long);
    const { counts } = entry().server.context.cluster!.router;
    const pairs = Array.from({ length: 150 }, () => [`GET ${long}`, `INCR ${counter}`]);
    socket.write(encode(pairs.flat()));
    // The system's buffers take some megabytes.
    expect(await settledGets()).toBeLessThan(50);
    expect(await read(socket, 300)).toEqual(
      pairs.flatMap((_, i) => [`$${LONG.length}\r\nvvv`, `:${i + 1}\r\n`]),
    );
    socket.destroy();
    expect([await callsOf("get"), await callsOf("incr")]).toEqual([150, 150]);
    expect(await askText(owner, "INFO", "errorstats")).not.toContain("errorstat_");
    const after = entry().server.context.cluster!.router.counts;
    expect(after.refusals).toBe(counts.refusals);
    expect(after.forwards - counts.forwards).toBe(300);
  });

  test("a client that writes everything before it reads gets all replies", async () => {
    const [long, other] = [newKey(), newKey()];
    await ask(await fixture.connect(...far), `SET ${long} ${LONG}`);
    const socket = await slowReader(entry().port, long);
    socket.write(encode(Array.from({ length: 60 }, () => `GET ${long}`)));
    await settledGets();
    // The first of these waits for the deferred ones of its slot.
    const writes = Array.from({ length: 24 }, () => `SET ${other} ${LONG}`);
    await new Promise((written) => socket.write(encode([`EXISTS ${long}`, ...writes]), written));
    expect((await read(socket, 85)).slice(60)).toEqual([":1\r\n", ...writes.map(() => "+OK\r\n")]);
    socket.destroy();
  });

  test("reads that follow a WATCH at once have a credit, too", async () => {
    const long = newKey();
    await ask(await fixture.connect(...far), `SET ${long} ${LONG}`, "CONFIG RESETSTAT");
    const socket = await slowReader(entry().port, long);
    const reads = Array.from({ length: 100 }, () => `GET ${long}`);
    socket.write(encode([`WATCH ${long}`, ...reads, "MULTI", `DEL ${long}`, "EXEC"]));
    expect(await settledGets()).toBeLessThan(50);
    expect((await read(socket, 104)).at(-1)).toBe("*1\r\n:1\r\n");
    socket.destroy();
  });

  test("a further WATCH after long replies does not break the watch", async () => {
    const long = newKey();
    await ask(await fixture.connect(...far), `SET ${long} ${LONG}${LONG}x`);
    const client = await fixture.named(...near);
    await ask(client, `WATCH ${long}`, ...Array.from({ length: 20 }, () => `EXISTS ${long}`));
    await ask(client, `GET ${long}`, `WATCH ${long}`);
    expect((await ask(client, "MULTI", `DEL ${long}`, "EXEC")).at(-1)).toBe("*1\r\n:1\r\n");
  });

  test("the deferred commands of a client that has gone still run", async () => {
    const [long, other] = [newKey(), newKey()];
    const owner = await fixture.connect(...far);
    await ask(owner, `SET ${long} ${LONG}`);
    const socket = await slowReader(entry().port, long);
    socket.write(encode([...Array.from({ length: 100 }, () => `GET ${long}`), `SET ${other} 1`]));
    await settledGets();
    socket.resetAndDestroy();
    await until("the SET", async () => (await ask(owner, `EXISTS ${other}`))[0] === ":1\r\n");
  });

  test("replies of any length, transactions and scripts keep their order", async () => {
    const random = new SimRandom(SEED);
    const keys = [newKey(), newKey(), newKey(), cluster.keyOf(0, 0, `k${serial++}:`)];
    const lengths = new Map(keys.map((key) => [key, 0]));
    const append = (key: string, count: number) => lengths.set(key, lengths.get(key)! + count);
    const requests: string[] = [];
    const expected: string[] = [];
    for (let step = 0; step < 300; step++) {
      const key = keys[random.below(keys.length)]!;
      const count = 1 + random.below(random.below(8) === 0 ? 60_000 : 20);
      const kind = lengths.get(key) === 0 ? 0 : random.below(12);
      if (kind < 5) append(key, kind === 4 ? 1 : count);
      const length = lengths.get(key)!;
      const value = bulk("x".repeat(length));
      if (kind < 3) {
        requests.push(`APPEND ${key} ${"x".repeat(count)}`);
        expected.push(`:${length}\r\n`);
      } else if (kind === 3) {
        requests.push("MULTI", `APPEND ${key} ${"x".repeat(count)}`, `GET ${key}`, "EXEC");
        expected.push("+OK\r\n", "+QUEUED\r\n", "+QUEUED\r\n", `*2\r\n:${length}\r\n${value}`);
      } else if (kind === 4) {
        requests.push(`EVAL return(redis.call('APPEND',KEYS[1],'x')) 1 ${key}`);
        expected.push(`:${length}\r\n`);
      } else {
        requests.push(`GET ${key}`);
        expected.push(value);
      }
    }
    const replies = await ask(await fixture.named(...near), ...requests);
    const wrong = replies.findIndex((reply, at) => reply !== expected[at]);
    expect({ seed: SEED, wrong }).toEqual({ seed: SEED, wrong: -1 });
  });

  /** Runs one message for the slot of `key`. Returns the outcomes of its units. */
  function execute(link: PeerLink, key: string, units: ClientUnit[], isCrowded = false) {
    const place = mode === "plain" ? { slot: 0, database: 0 } : { slot: slotOfKey(key) };
    const outcomes = units.map(() => Promise.withResolvers<string>());
    link.execute(
      units.map(([client, ...requests], at) => ({
        ...{ ...place, client, epoch: 0, protocol: 2, isWatched: false, watch: undefined },
        kind: requests.length > 1 ? "transaction" : "command",
        requests: requests.length,
        mayDefer: true,
        bytes: [encode(requests)],
        settle: ({ kind }) => outcomes[at]!.resolve(kind),
      })),
      isCrowded,
    );
    return Promise.all(outcomes.map(({ promise }) => promise));
  }

  function outcomesWithoutCredit(key: string, ...units: ClientUnit[]): Promise<string[]> {
    const link = cluster.writer(far[0]).server.peerLink();
    link.creditBytes = 1;
    return execute(link, key, units).finally(() => link.close());
  }

  test("a transaction that a crowded link defers does not queue the unit after it", async () => {
    const key = newKey();
    const { server } = cluster.writer(far[0]);
    const link = server.peerLink();
    server.context.clients.pause(cluster.clock, TIMEOUT_MS, false);
    const transaction: ClientUnit = [1, "MULTI", `INCR ${key}`, "EXEC"];
    const outcomes = await execute(link, key, [transaction, [1, `GET ${key}`]], true);
    server.context.clients.unpause();
    link.close();
    expect(outcomes).toEqual(["deferred", "deferred"]);
  });

  test("a crowded link defers a unit that would wait, also if it comes late in a turn", async () => {
    const key = newKey();
    const { server } = cluster.writer(far[0]);
    const link = server.peerLink();
    server.context.clients.pause(cluster.clock, 2000, false);
    const { prototype } = Scheduler;
    const isTurnOver = Object.getOwnPropertyDescriptor(prototype, "isTurnOver")!;
    Object.defineProperty(prototype, "isTurnOver", { get: () => true });
    const settled = execute(link, key, [[1, `INCR ${key}`]], true);
    Object.defineProperty(prototype, "isTurnOver", isTurnOver);
    const outcomes = await settled;
    server.context.clients.unpause();
    link.close();
    expect(outcomes).toEqual(["deferred"]);
  });

  test("an owner that is short of memory makes no more replies while the link takes none", async () => {
    const key = newKey();
    const { server } = cluster.writer(far[0]);
    const { account } = server.context;
    await ask(
      await fixture.connect(...far),
      `SET ${key} ${"v".repeat(10_000)}`,
      "CONFIG RESETSTAT",
    );
    const link = server.peerLink();
    link.hasRoom = () => false;
    const otherBytes = account.poolBytes - 100_000;
    account.count(otherBytes);
    const units = Array.from({ length: 100 }, (_, at): ClientUnit => [at + 1, `GET ${key}`]);
    const settled = execute(link, key, units);
    const calls = await settledGets();
    link.hasRoom = () => true;
    link.onRoom();
    const outcomes = await settled;
    account.count(-otherBytes);
    link.close();
    expect(calls).toBeWithin(1, 12);
    expect([outcomes, await callsOf("get")]).toEqual([units.map(() => "reply"), units.length]);
  });

  test("a unit does not pass a deferred one, even if its session is idle between them", async () => {
    const outcomes = await outcomesWithoutCredit(
      newKey(),
      [1, "PING"],
      [1, "PING"],
      [2, "PING"],
      [1, "PING"],
    );
    expect(outcomes).toEqual(["reply", "deferred", "reply", "deferred"]);
  });

  test("a transaction that has begun runs to its end, and the next one is deferred whole", async () => {
    const key = newKey();
    const unit: ClientUnit = [1, "MULTI", `INCR ${key}`, "EXEC"];
    expect(await outcomesWithoutCredit(key, unit, unit)).toEqual(["reply", "deferred"]);
    expect(await ask(await fixture.connect(...far), `GET ${key}`)).toEqual([bulk("1")]);
  });

  test("a client's units stay deferred until their message ends, unless their sender cannot take that", async () => {
    const key = newKey();
    await ask(await fixture.connect(...far), `SET ${key} ${LONG}${LONG}x`);
    const link = cluster.writer(far[0]).server.peerLink();
    const place = mode === "plain" ? { slot: 0, database: 0 } : { slot: slotOfKey(key) };
    const outcomesOf = (mayDefer: boolean) => {
      const units: ForwardUnit[] = [];
      const outcomes = [1, 1, 2, 1].map(
        (client, at) =>
          new Promise<string>((resolve) => {
            units.push({
              ...{ ...place, client, epoch: 0, kind: "command", protocol: 2, requests: 1 },
              ...{ isWatched: false, watch: undefined, mayDefer },
              bytes: [encode([`${at === 0 ? "GET" : "EXISTS"} ${key}`])],
              settle: ({ kind }) => resolve(kind),
            });
          }),
      );
      link.execute(units);
      return Promise.all(outcomes);
    };
    expect(await outcomesOf(true)).toEqual(["reply", "deferred", "reply", "deferred"]);
    expect(await outcomesOf(false)).toEqual(["reply", "reply", "reply", "reply"]);
    link.close();
  });

  test("writes that wait at their owner hold up no read, and run once and in order", async () => {
    const keys = Array.from({ length: 12 }, newKey);
    const writers = await Promise.all(keys.map(() => fixture.named(...near)));
    const many = (request: string) => Array.from({ length: 80 }, () => request);
    for (const [at, writer] of writers.entries()) await ask(writer, ...many(`GET ${keys[at]}`));
    // Only the owner pauses. If all writes waited there, they would stop the link.
    const { clients } = cluster.writer(far[0]).server.context;
    clients.pause(cluster.clock, TIMEOUT_MS, false);
    const counts = many("").map((_, i) => `:${i + 1}\r\n`);
    const asked: Promise<string[]>[] = [];
    for (const [at, writer] of writers.entries()) {
      const write = `INCR ${keys[at]}`;
      asked.push(ask(writer, ...(at === 11 ? ["MULTI", write, "EXEC"] : many(write))));
      await Bun.sleep(5);
    }
    expect(await ask(await fixture.named(...near), `GET ${keys[0]}`)).toEqual(["$-1\r\n"]);
    clients.unpause();
    const replies = await Promise.all(asked);
    expect(replies.pop()).toEqual(["+OK\r\n", "+QUEUED\r\n", "*1\r\n:1\r\n"]);
    expect(replies).toEqual(replies.map(() => counts));
  });
});

test("Deferral sends only the oldest unit while many replies wait behind its hole", () => {
  const outbox = { isBlocked: false, isGated: false, hasRoom: false };
  const client = { outbox, routing: { lanes: { size: 2 } } } as RoutedClient;
  const sent: number[][] = [];
  const deferral = new Deferral(client, {
    clock: { immediate: (_) => undefined } as Clock,
    send: (units) => void sent.push(units.map(({ place }) => place)),
    giveUp: () => undefined,
  });
  const lanes = [new Lane(), new Lane()];
  for (const place of [1, 2, 3, 4]) {
    const lane = lanes[place % 2]!;
    lane.addReturned({ lane, place } as LaneUnit);
  }
  for (const lane of lanes) deferral.add(lane);
  deferral.onSent();
  deferral.noteReply();
  deferral.add(lanes[1]!);
  outbox.hasRoom = true;
  deferral.onSent();
  expect(sent).toEqual([[1], [2, 3, 4]]);
});
