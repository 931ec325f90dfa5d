/**
 * Two replica sets of real processes, left idle until the links between them rest. Moves, caches and forwarded commands then
 * have to work as on links in use.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { slotOfName } from "../../src/base/slots/slot.ts";
import { PushClient } from "../routing/pubsub/push-client.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";

/** Longer than a resting link may be silent. */
const IDLE_MS = 28_000;
/** Enough for a link to begin its rest. */
const SETTLE_MS = 4000;
const slotOf = (key: string) => slotOfName(key, "crc32");
const KEYS = Array.from({ length: 40 }, (_, index) => `k${index}`);
const LOW = KEYS.find((key) => slotOf(key) < 512)!;
const [HIGH, MOVED] = KEYS.filter((key) => slotOf(key) >= 512) as [string, string];

let cluster: DkvCluster;
beforeAll(async () => {
  // With a long session, only the links can show that a node is gone.
  const flags = ["--cluster-zookeeper-session-timeout", "40000"];
  cluster = await DkvCluster.start({ sets: 2, nodesPerSet: 3, writeQuorum: 2, flags });
}, 240_000);
afterAll(() => cluster.stop());

/** Returns the times at which the node's links began. */
async function linksOf(node: ClusterProcess): Promise<string[]> {
  const links = (await node.ask("CLUSTER", "LINKS")) as unknown[][];
  return links.map((link) => `${link[1]} ${link[3]} ${link[5]}`).sort();
}

test("idle links last: four purposes within a set, one between sets", async () => {
  const all = () => Promise.all(cluster.nodes.map(linksOf));
  await until("all links are up", async () => (await all()).every(({ length }) => length >= 22));
  await Bun.sleep(SETTLE_MS);
  const before = await all();
  await Bun.sleep(IDLE_MS);
  expect(await all()).toEqual(before);
  expect(before.map(({ length }) => length)).toEqual(before.map(() => 2 * (2 * 4 + 3)));
}, 240_000);

test("a move and a failover invalidate their own keys, and leave the others cached", async () => {
  const near = await cluster.writerOf(LOW);
  const reader = await PushClient.open(near.port);
  await reader.ask("CLIENT SETINFO LIB-NAME tester", "CLIENT TRACKING on");
  await reader.ask(...[LOW, HIGH, MOVED].map((key) => `GET ${key}`));
  const setId = /cluster_set_id:(\w+)/.exec(`${await near.ask("INFO", "everything")}`)![1]!;
  await near.ask("CLUSTER", "MOVE", `${slotOf(MOVED)}`, "TO", setId);
  expect(await reader.pushes(1)).toEqual([`invalidate ${MOVED}`]);
  await (await cluster.writerOf(HIGH)).kill();
  expect(await reader.pushes(1)).toEqual([`invalidate ${HIGH}`]);
  await until("the set has a writer", async () => (await reader.ask(`GET ${HIGH}`)) === "null");
  await reader.ask(`SET ${LOW} v`);
  expect((await reader.drain()).filter((push) => push !== `invalidate ${HIGH}`)).toEqual([
    `invalidate ${LOW}`,
  ]);
  reader.connection.close();
}, 240_000);

test("a write for a set that has fallen silent is in doubt long before the rest would end, and then runs once", async () => {
  const near = await cluster.writerOf(LOW);
  const client = await PushClient.open(near.port);
  await client.ask("CLIENT SETINFO LIB-NAME tester");
  await Bun.sleep(SETTLE_MS);
  const others = cluster.nodes.filter((node) => node !== near && node.isRunning);
  for (const node of others) node.signal("SIGSTOP");
  const startMs = performance.now();
  const { length } = await linksOf(near);
  const reply = client.ask(`INCR ${HIGH}`);
  // The 16 links within the own set do not rest. Of the others, only the one with the write ends as soon.
  await until("the write's link ends", async () => (await linksOf(near)).length < length - 16);
  const waitedMs = performance.now() - startMs;
  for (const node of others) node.signal("SIGCONT");
  expect(await reply).toMatch(/^(:?1$|-?TRYAGAIN)/);
  client.connection.close();
  expect(waitedMs).toBeLessThan(15_000);
}, 240_000);
