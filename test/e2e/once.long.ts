/** Stock ioredis at a replica of real processes, while the primary is killed or falls silent. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { Redis } from "ioredis";
import { field } from "../support/cluster-view.ts";
import { until } from "../support/dkv-cluster.ts";
import { PlainCluster } from "../support/plain-cluster.ts";

setDefaultTimeout(400_000);

const CONNECTIONS = 20;
const CALLS_BEFORE = 200;
const JOBS = 100_000;

let cluster: PlainCluster;
beforeAll(async () => {
  cluster = await PlainCluster.start();
});
afterAll(() => cluster?.stop());

/** Repeats `call` on many connections while the primary is killed. Returns the replies. */
async function throughCrash<T>(call: (redis: Redis) => Promise<T>): Promise<T[]> {
  const { replica, writer } = cluster;
  const countOf = async (name: string) => Number(await field(replica, "dkv", name));
  const settled = await countOf("cluster_forwards_settled");
  const replies: T[] = [];
  const troubles: string[] = [];
  let isRunning = true;
  const clients = Array.from({ length: CONNECTIONS }, async () => {
    const redis = new Redis(replica.port, "127.0.0.1");
    redis.on("error", () => undefined);
    redis.on("close", () => isRunning && troubles.push("closed"));
    while (isRunning)
      await call(redis).then(
        (reply) => replies.push(reply),
        (error: Error) => troubles.push(error.message),
      );
    redis.disconnect();
  });
  await until("the clients run", async () => replies.length > CALLS_BEFORE);
  // Stopped first, so that it dies with commands of all connections.
  writer.signal("SIGSTOP");
  await replica.ask("PING");
  await cluster.failOver();
  const { length } = replies;
  await until("the clients go on", async () => replies.length > length + CALLS_BEFORE);
  isRunning = false;
  await Promise.all(clients);
  expect(troubles).toEqual([]);
  expect(await countOf("cluster_forwards_settled")).toBeGreaterThan(settled);
  expect(await countOf("cluster_forwards_unknown")).toBe(0);
  return replies;
}

test("each INCR adds one and gets its own number, also if the primary dies under it", async () => {
  const replies = await throughCrash((redis) => redis.incr("sold"));
  expect(replies.toSorted((a, b) => a - b)).toEqual(replies.map((_, at) => at + 1));
  expect(await cluster.writer.ask("GET", "sold")).toBe(`${replies.length}`);
});

test("each job is in the list or has reached one worker, also if the primary dies under a BRPOP", async () => {
  const jobs = Array.from({ length: JOBS }, (_, at) => `${at}`);
  await cluster.writer.ask("LPUSH", "jobs", ...jobs);
  const replies = await throughCrash((redis) => redis.brpop("jobs", 1));
  const taken = replies.flatMap((reply) => (reply === null ? [] : [Number(reply[1])]));
  expect(taken.toSorted((a, b) => a - b)).toEqual(taken.map((_, at) => at));
  expect(await cluster.writer.ask("LLEN", "jobs")).toBe(JOBS - taken.length);
});
