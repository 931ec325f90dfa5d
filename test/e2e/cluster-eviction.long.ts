/** A cache of three nodes whose `max-data` holds about 800 values. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";

const MISSING = whyNoZookeeper();
if (MISSING !== "") console.warn(`skipped: eviction in a cluster: ${MISSING}`);

const LIMIT_BYTES = 4 << 20;
const SEGMENT_BYTES = 1 << 20;
const VALUE = "v".repeat(4000);
const BATCH = 25;

setDefaultTimeout(120_000);

async function field(node: ClusterProcess, name: string): Promise<number> {
  const text = `${await node.ask("INFO", "everything")}`;
  return Number(new RegExp(`\\b${name}:(\\d+)`).exec(text)![1]);
}

/** The keys of `names` that the node itself holds; undefined if it does not answer for all of them. */
async function heldBy(node: ClusterProcess, names: readonly string[]) {
  const [, ...found] = await node.pipeline([["READONLY"], ...names.map((key) => ["EXISTS", key])]);
  if (found.filter((reply) => typeof reply === "number").length < names.length) return undefined;
  return names.filter((_, index) => found[index] === 1);
}

describe.skipIf(MISSING !== "")("a cluster with an eviction policy", () => {
  let cluster: DkvCluster;
  const written: string[] = [];

  beforeAll(async () => {
    const flags = ["--maxmemory-policy", "allkeys-lru", "--max-data", `${LIMIT_BYTES}`];
    flags.push("--engine-segment-bytes", `${SEGMENT_BYTES}`, "--engine-compression", "none");
    cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2, flags });
  });
  afterAll(() => cluster?.stop());

  /** Writes new keys, again while there is no writer. No write may be refused for lack of space. */
  async function write(count: number): Promise<void> {
    for (let left = count; left > 0; left -= BATCH) {
      const keys = Array.from({ length: BATCH }, (_, at) => `key:${written.length + at}`);
      await until("a writer takes the keys", async () => {
        const writer = await cluster.writerOf("key");
        const replies = await writer.pipeline(keys.map((key) => ["SET", key, VALUE]));
        expect(replies.filter((reply) => /^-(OOM|MISCONF)/.test(`${reply}`))).toEqual([]);
        return replies.filter((reply) => reply === "OK").length === BATCH;
      });
      written.push(...keys);
    }
  }

  /** Waits until the writer is below the limit and all nodes hold the keys that it counts, and returns these. */
  async function agreedKeys(): Promise<string[]> {
    let held: (string[] | undefined)[] = [];
    await until("all nodes hold the same keys", async () => {
      const writer = await cluster.writerOf("key");
      if ((await field(writer, "data_bytes")) >= 0.86 * LIMIT_BYTES) return false;
      held = await Promise.all(cluster.nodes.map((node) => heldBy(node, written)));
      const counted = await writer.ask("DBSIZE");
      return held.every((keys) => keys?.length === counted && Bun.deepEquals(keys, held[0]));
    });
    return held[0]!;
  }

  const fieldOfAll = (name: string) => Promise.all(cluster.nodes.map((node) => field(node, name)));

  test("no write is refused, and all nodes lose the evicted keys and free their space", async () => {
    await write(2000);
    expect((await agreedKeys()).length).toBeWithin(400, 1000);
    await until("evicted_keys counts each key that is gone once", async () => {
      const evicted = (await fieldOfAll("evicted_keys")).reduce((sum, count) => sum + count);
      return evicted + (await agreedKeys()).length === written.length;
    });
    await until(
      "only a replica's newest segment is above the limit",
      async () => Math.max(...(await fieldOfAll("data_bytes"))) < LIMIT_BYTES + SEGMENT_BYTES,
    );
  });

  test("the next writer goes on evicting after a kill, and no evicted key comes back", async () => {
    await write(300);
    const before = new Set(await agreedKeys());
    const gone = written.filter((key) => !before.has(key));
    await write(100);
    const first = await cluster.writerOf("key");
    await first.kill();
    await write(700);
    first.launch();
    await cluster.untilServing();
    const kept = new Set(await agreedKeys());
    expect(kept.size).toBeWithin(400, 1000);
    expect(gone.length).toBeGreaterThan(1000);
    expect(gone.filter((key) => kept.has(key))).toEqual([]);
  });
});
