import { expect, spyOn, test } from "bun:test";
import { createClient } from "redis";
import { DoubtedSlots } from "../../../src/routing/pubsub/doubted-slots.ts";
import { until } from "../../cluster/transport/transport-support.ts";
import { type ClusterMember, slotOfKey } from "../../support/static-cluster.ts";
import { hideNode } from "./hidden-node.ts";
import { holdCommits, PubsubFixture, runAt } from "./pubsub-fixture.ts";

const lab = new PubsubFixture();

async function cache(node: ClusterMember, ...reads: string[]) {
  const client = await lab.connect(node);
  await client.ask("CLIENT TRACKING on", ...reads);
  return client;
}

test("an invalidation waits for the commit of its write", async () => {
  const reader = await cache(lab.writer, `GET ${lab.here}`);
  const commit = holdCommits(lab.writer);
  await runAt(lab.writer, await lab.connect(lab.writer), `SET ${lab.here} v`);
  expect(await reader.drain()).toEqual([]);
  commit();
  expect(await reader.pushes(1)).toEqual([`invalidate ${lab.here}`]);
});

test("a write with an unknown outcome invalidates", async () => {
  const reader = await cache(lab.writer, `GET ${lab.here}`);
  lab.writer.config.set([["cluster-quorum-timeout", "100"]]);
  const commit = holdCommits(lab.writer);
  expect(await (await lab.connect(lab.writer)).ask(`SET ${lab.here} v`)).toStartWith("-UNKNOWN");
  expect(await reader.drain()).toEqual([`invalidate ${lab.here}`]);
  commit();
});

test("a forwarded read is invalidated before the reply to a write arrives, and once", async () => {
  const read = `GET ${lab.there}`;
  const reader = await cache(lab.writer);
  const writer = await lab.connect(lab.writer);
  for (const reads of [[read], ["MULTI", read, "EXEC"], [read, read], []]) {
    await reader.ask(...reads);
    await writer.ask(`INCR ${lab.there}`);
    expect(await reader.drain()).toEqual(reads.length > 0 ? [`invalidate ${lab.there}`] : []);
  }
  await reader.ask("CLIENT TRACKING off");
  await until("the owner stops tracking", () => !lab.other.server.context.keyObserver.isOn);
});

test("a tracking client reads at the writer, even after READONLY", async () => {
  await (await lab.connect(lab.writer)).ask(`SET ${lab.here} new`);
  const reader = await cache(lab.replica, "READONLY");
  expect(await reader.ask(`GET ${lab.here}`)).toBe("new");
});

const moveThere = (unaware: ClusterMember) =>
  lab.cluster.move([slotOfKey(lab.there)], 0, [unaware]);

test.each<[string, () => unknown]>([
  ["its link to the owner ends", () => lab.relink(lab.other)],
  ["the owner begins a new epoch", () => lab.cluster.elect(1, 0, [lab.other])],
  ["only the owner knows of its new epoch", () => lab.cluster.elect(1, 0, [lab.writer])],
  ["only the owner knows that the slot has moved", () => moveThere(lab.writer)],
  ["the owner does not know that the slot has moved", () => moveThere(lab.other)],
  [
    "the owner leaves its store",
    async () => {
      await lab.other.server.suspend();
      lab.other.server.resume(lab.other.store);
    },
  ],
])("a node invalidates only the keys of the slots concerned when %s", async (_, happen) => {
  const reader = await cache(lab.writer, `GET ${lab.here}`, `GET ${lab.there}`);
  const broadcast = async (prefix: string) => {
    const client = await lab.connect(lab.writer);
    await client.ask(`CLIENT TRACKING on BCAST PREFIX ${prefix}`);
    return client;
  };
  const concerned = [await broadcast("k"), await broadcast(`a{${lab.there}}`)];
  const spared = await broadcast(`a{${lab.here}}`);
  await happen();
  expect(await reader.pushes(1)).toEqual([`invalidate ${lab.there}`]);
  for (const client of concerned) expect(await client.pushes(1)).toEqual(["invalidate null"]);
  await (await lab.connect(lab.writer)).ask(`SET ${lab.here} v`);
  expect([await reader.drain(), await spared.drain()]).toEqual([[`invalidate ${lab.here}`], []]);
});

test("a move leaves the other keys of its sets alone, and FLUSHALL at their owner does not", async () => {
  const stays = lab.cluster.keyOf(1, 1);
  const reader = await cache(
    lab.replica,
    ...[lab.here, lab.there, stays].map((key) => `GET ${key}`),
  );
  lab.cluster.move([slotOfKey(lab.there)], 0);
  expect(await reader.pushes(1)).toEqual([`invalidate ${lab.there}`]);
  await (await lab.connect(lab.other)).ask("FLUSHALL");
  expect(await reader.pushes(1)).toEqual(["invalidate null"]);
});

/** Returns a client that has cached so many keys that a sweep takes three turns. */
async function cacheMany() {
  const reader = await cache(lab.writer);
  const { tracking } = lab.writer.server.context;
  const id = Number(await reader.ask("CLIENT ID"));
  const keys = Array.from({ length: 25_000 }, (_, index) => `k${index}`);
  for (const key of keys) tracking.remember(id, key);
  return { reader, tracking, id, keys };
}

const onlySlot = (doubted: number) => new DoubtedSlots("crc32", (slot) => slot === doubted);

test("a failover invalidates each key of its set once, also in a table that takes several turns", async () => {
  const { reader, tracking, keys } = await cacheMany();
  const concerned = keys.filter((key) => lab.cluster.ownerOfSlot(slotOfKey(key)) === 1);
  lab.cluster.elect(1, 0);
  const pushes = await reader.pushes(3);
  expect(pushes.flatMap((push) => push.split(" ").slice(1))).toEqual(concerned);
  expect(tracking.table.size).toBe(keys.length - concerned.length);
});

test("slots that come into doubt during a sweep share the next one", async () => {
  const { reader, tracking, keys } = await cacheMany();
  const concerned = keys.filter((key) => slotOfKey(key) < 10);
  using hasKey = spyOn(DoubtedSlots.prototype, "hasKey");
  for (let slot = 0; slot < 10; slot++) tracking.flushScope(onlySlot(slot));
  expect(hasKey.mock.calls.length).toBe(10_000);
  const pushes = await reader.pushes(6);
  expect(pushes.flatMap((push) => push.split(" ").slice(1)).sort()).toEqual(concerned.sort());
});

test("a sweep that a flush of all keys has ended does not hold up the next one", async () => {
  const { reader, tracking, id } = await cacheMany();
  tracking.flushScope(onlySlot(-1));
  tracking.flush();
  tracking.remember(id, lab.there);
  tracking.flushScope(onlySlot(slotOfKey(lab.there)));
  expect(await reader.pushes(2)).toEqual(["invalidate null", `invalidate ${lab.there}`]);
});

test("a node names the cached keys also when all slots have other writers", async () => {
  const reader = await cache(lab.writer, `GET ${lab.here}`);
  lab.cluster.elect(0, 0, lab.cluster.members);
  lab.cluster.elect(1, 0);
  expect(await reader.pushes(1)).toEqual([`invalidate ${lab.here}`]);
});

/** The writer follows no key at the other node until the result is disposed of. */
async function unfollowOther(): Promise<Disposable> {
  const hidden = hideNode(lab.other.id);
  await lab.relink(lab.other);
  return hidden;
}

/** Makes a repeated invalidation take minutes. */
const delayRepetitions = () => scaleTime(0.0001);

function scaleTime(speed: number): Disposable {
  const { clock } = lab.cluster;
  clock.speed = speed;
  return {
    [Symbol.dispose]: () => {
      clock.speed = 1;
    },
  };
}

/** Returns a node-redis that has read `there` and has missed its invalidation. REQUIRES: unfollowOther(). */
async function missInvalidation() {
  const socket = { host: "127.0.0.1", port: lab.writer.port };
  const client = await createClient({ socket, RESP: 3, clientSideCache: {} }).connect();
  const read = client.get(lab.there);
  // The library does this when any connection of a cluster client ends.
  client.clientSideCache!.onError();
  expect(await read).toBeNull();
  return client;
}

test("node-redis drops a reply that came with its invalidation, though its cache was emptied during the read", async () => {
  using _hidden = await unfollowOther();
  const client = await missInvalidation();
  using _ = { [Symbol.dispose]: () => client.destroy() };
  await (await lab.connect(lab.other)).ask(`SET ${lab.there} new`);
  await until("the cache has dropped the key", () => client.clientSideCache!.size() === 0);
  expect(await client.get(lab.there)).toBe("new");
});

test.each(["forwarded", "local"])(
  "node-redis shows its own %s write before a missed invalidation is repeated",
  async (kind) => {
    lab.writer.config.set([["cluster-redirect", "forward"]]);
    using _hidden = await unfollowOther();
    using _delay = delayRepetitions();
    const client = await missInvalidation();
    using _ = { [Symbol.dispose]: () => client.destroy() };
    if (kind === "local") lab.cluster.move([slotOfKey(lab.there)], 0);
    await client.set(lab.there, "new");
    expect(await client.get(lab.there)).toBe("new");
  },
);

test.each(["early", "late"])(
  "node-redis shows its own write of a key that changed %s while its read was held up by another reply",
  async (when) => {
    const socket = { host: "127.0.0.1", port: lab.writer.port };
    const client = await createClient({ socket, RESP: 3, clientSideCache: {} }).connect();
    using _ = { [Symbol.dispose]: () => client.destroy() };
    const [near, far] = [await lab.connect(lab.writer), await lab.connect(lab.other)];
    await far.ask("CLIENT PAUSE 60000 WRITE");
    const replies = Promise.all([client.set(lab.there, "v"), client.get(lab.here)]);
    const { tracking } = lab.writer.server.context;
    await until("the read has run", () => new Set(tracking.table.keys()).has(lab.here));
    client.clientSideCache!.onError();
    if (when === "early") await near.ask(`SET ${lab.here} other`);
    await Bun.sleep(1200);
    if (when === "late") await near.ask(`SET ${lab.here} other`);
    await far.ask("CLIENT UNPAUSE");
    expect(await replies).toEqual(["OK", null]);
    await client.set(lab.here, "own");
    expect(await client.get(lab.here)).toBe("own");
  },
);

test.each(["SET", "FLUSHALL"])(
  "node-redis drops a reply that it has read together with the invalidation of a %s",
  async (command) => {
    const socket = { host: "127.0.0.1", port: lab.writer.port };
    const client = await createClient({ socket, RESP: 3, clientSideCache: {} }).connect();
    using _ = { [Symbol.dispose]: () => client.destroy() };
    await client.set(lab.here, "old");
    // Commands that have waited for a new connection leave together, and each failed attempt has emptied the cache.
    const write = command === "SET" ? [command, lab.here, "new"] : [command];
    const replies = Promise.all([client.get(lab.here), client.sendCommand(write)]);
    client.clientSideCache!.onError();
    expect(await replies).toEqual(["old", "OK"]);
    await until("the cache has dropped the key", () => client.clientSideCache!.size() === 0);
  },
);

test("repetitions wait for a forwarded reply, though their timer is due before the invalidation has its place", async () => {
  const socket = { host: "127.0.0.1", port: lab.writer.port };
  const client = await createClient({ socket, RESP: 3, clientSideCache: {} }).connect();
  using _ = { [Symbol.dispose]: () => client.destroy() };
  const far = await lab.connect(lab.other);
  await far.ask("CLIENT PAUSE 60000 WRITE");
  const replies = Promise.all([client.set(lab.there, "old"), client.get(lab.there)]);
  const { tracking, broker } = lab.writer.server.context;
  await until("the read is forwarded", () => tracking.table.size > 0);
  client.clientSideCache!.onError();
  const { tracker } = [...lab.writer.server.clientSessions].findLast((each) => each.tracker)!;
  const endOfTurn = spyOn(broker.deliveries, "sendAll").mockImplementation(() => undefined);
  tracking.onChangeElsewhere(lab.there);
  await until("the repetition has begun", () => tracker!.repeating.size > 0);
  endOfTurn.mockRestore();
  broker.deliveries.sendAll();
  await Bun.sleep(1200);
  const isWaiting = tracker!.awaitsRepetition(lab.there);
  await far.ask("CLIENT UNPAUSE");
  expect(await replies).toEqual(["OK", "old"]);
  expect(isWaiting).toBe(true);
  await until("the cache has dropped the key", () => client.clientSideCache!.size() === 0);
});

test("a client that was silent through both repetitions gets a third one", async () => {
  using _hidden = await unfollowOther();
  const reader = await cache(lab.writer);
  using _ = scaleTime(20);
  await reader.ask(`GET ${lab.there}`);
  expect(await reader.pushes(4)).toEqual(Array(4).fill(`invalidate ${lab.there}`));
});

test("node-redis gets one invalidation for a key that it has read some time ago", async () => {
  const reader = await cache(lab.writer, "CLIENT SETINFO LIB-NAME node-redis", `GET ${lab.here}`);
  const { tracker } = [...lab.writer.server.clientSessions].findLast((each) => each.tracker)!;
  expect(tracker!.recentReads!.has(lab.here)).toBe(true);
  await until("the read is old", () => tracker!.recentReads === undefined);
  await reader.ask(`SET ${lab.here} v`);
  expect(await reader.drain()).toEqual([`invalidate ${lab.here}`]);
  expect(tracker!.isRepeating).toBe(false);
});

test("an invalidation is repeated twice, and a later write of the key brings no further one", async () => {
  using _hidden = await unfollowOther();
  const reader = await cache(lab.writer, `GET ${lab.there}`);
  expect(await reader.pushes(3)).toEqual(Array(3).fill(`invalidate ${lab.there}`));
  expect(await reader.ask(`SET ${lab.there} v`)).toBe("OK");
  expect(await reader.drain()).toEqual([]);
});

test("a client's write between the two repetitions invalidates the key", async () => {
  using _hidden = await unfollowOther();
  const reader = await cache(lab.writer, `GET ${lab.there}`);
  await reader.pushes(2);
  using _ = delayRepetitions();
  expect(await reader.ask(`SET ${lab.there} v`)).toBe("OK");
  expect(await reader.drain()).toContain(`invalidate ${lab.there}`);
});

test("a read at a node that is not followed yet is invalidated right behind its reply", async () => {
  using _hidden = await unfollowOther();
  using _ = delayRepetitions();
  const reader = await cache(lab.writer);
  reader.send(`GET ${lab.there}`);
  expect(String(await reader.connection.reply())).toBe("_\r\n");
  expect(await reader.drain()).toEqual([`invalidate ${lab.there}`]);
});

test("tracking-table-max-keys invalidates the oldest keys", async () => {
  lab.writer.config.set([["tracking-table-max-keys", "2"]]);
  const keys = [0, 1, 2, 3, 4].map((index) => lab.cluster.keyOf(0, index));
  const reader = await cache(lab.writer, ...keys.map((key) => `GET ${key}`));
  expect(await reader.drain()).toEqual(keys.slice(0, 3).map((key) => `invalidate ${key}`));
  expect(await reader.ask("INFO stats")).toContain(
    "tracking_total_keys:2\r\ntracking_total_items:2",
  );
});

test("a lower tracking-table-max-keys invalidates the surplus without a further read", async () => {
  const tag = `{${lab.here}}`;
  const keys = Array.from({ length: 5000 }, (_, index) => `${tag}${index}`);
  const reader = await cache(lab.writer, ...keys.map((key) => `GET ${key}`));
  await (await lab.connect(lab.writer)).ask("CONFIG SET tracking-table-max-keys 1");
  expect(await reader.pushes(4999)).toEqual(keys.slice(0, -1).map((key) => `invalidate ${key}`));
  expect(await reader.ask("INFO stats")).toContain("tracking_total_keys:1\r\n");
});

test.each([
  ["FLUSHALL", false],
  ["FLUSHDB", false],
  ["SET KEY changed", false],
  ["PING", true],
])("after %s with tracking off, a key from before is still tracked: %p", async (line, isKept) => {
  const reader = await cache(lab.writer, `GET ${lab.here}`, "CLIENT TRACKING off");
  await reader.ask(line.replace("KEY", lab.here));
  expect(lab.writer.server.context.keyObserver.isOn).toBe(isKept);
  await reader.ask("CLIENT TRACKING on");
  await (await lab.connect(lab.writer)).ask(`SET ${lab.here} v`);
  expect(await reader.drain()).toEqual(isKept ? [`invalidate ${lab.here}`] : []);
});

test.each(["PING", "CLIENT TRACKING off"])(
  "the table is freed and writes are not followed once the last reader has gone after %s",
  async (line) => {
    const { tracking, keyObserver } = lab.writer.server.context;
    const reader = await cache(lab.writer, `GET ${lab.here}`, line);
    expect(tracking.table.size).toBe(1);
    reader.connection.close();
    await until("the node stops tracking", () => !keyObserver.isOn);
    expect(tracking.table.size).toBe(0);
  },
);

test("REDIRECT sends invalidations to a subscriber in RESP2, and reports when it has gone", async () => {
  const target = await lab.connect(lab.writer);
  const id = await target.ask("CLIENT ID");
  await target.ask("HELLO 2", "SUBSCRIBE __redis__:invalidate");
  const change = [`GET ${lab.here}`, `INCR ${lab.here}`];
  const reader = await cache(lab.writer, `CLIENT TRACKING on REDIRECT ${id}`, ...change);
  expect(await target.reply()).toBe(`message __redis__:invalidate ${lab.here}`);
  target.connection.close();
  await until("the end", () => lab.writer.server.context.clients.get(Number(id)) === undefined);
  await reader.ask(...change);
  expect(await reader.drain()).toEqual([`tracking-redir-broken ${id}`]);
  expect(await reader.ask("CLIENT INFO")).toMatch(new RegExp(`flags=tR .* redir=${id} `));
});

test("the cache of node-redis follows the writes at another node", async () => {
  lab.writer.config.set([["cluster-redirect", "forward"]]);
  const url = `redis://127.0.0.1:${lab.writer.port}`;
  const client = await createClient({ url, RESP: 3, clientSideCache: {} }).connect();
  const writer = await lab.connect(lab.writer);
  using _ = delayRepetitions();
  for (const value of ["1", "2", "3"]) {
    await writer.ask(`SET ${lab.there} ${value}`);
    await client.ping();
    expect([await client.get(lab.there), await client.get(lab.there)]).toEqual([value, value]);
  }
  expect(client.clientSideCache!.stats().hitCount).toBe(3);
  client.destroy();
});
