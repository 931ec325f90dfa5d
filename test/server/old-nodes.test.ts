/** A cluster that is upgraded node by node: old nodes would take records of collections for deletions. */
import { afterEach, expect, test } from "bun:test";
import { Redis } from "ioredis";
import { StaticCluster } from "../support/static-cluster.ts";

let cluster: StaticCluster;
let client: Redis;
afterEach(async () => {
  client.disconnect();
  await cluster.stop();
});

test("no log gets its first collection while a node would not understand it; a log that has one goes on", async () => {
  cluster = await StaticCluster.start({ sets: [2, 1] });
  client = new Redis(cluster.writer(0).port);
  const key = cluster.keyOf(0);
  const other = `{${key}}other`;
  const old = cluster.writer(1);
  cluster.oldNodes.add(old.id);
  cluster.tellAll();
  const refusal = `ERR a node of the cluster runs dkv 0.1.0, which has no hashes, lists and sets: upgrade it first (node ${old.id} at 127.0.0.1:${old.port})`;
  const many = Array.from({ length: 30_000 }, (_, at) => `member ${at}`);
  for (const [name, ...rest] of [
    ["RPUSH", key, "a"],
    ["SADD", key, ...many],
    ["XADD", key, "*", "f", "v"],
    ["EVAL", "return redis.call('HSET', KEYS[1], 'f', 'v')", "1", key],
  ])
    await expect(client.call(name!, rest)).rejects.toThrow(refusal);
  await expect(client.multi().set(other, "text").hset(key, "f", "v").exec()).rejects.toThrow();
  expect(await client.exists(key, other)).toBe(0);
  expect(await client.set(other, "text")).toBe("OK");

  cluster.oldNodes.clear();
  cluster.tellAll();
  expect(await client.rpush(key, "a", "b")).toBe(2);

  cluster.oldNodes.add(old.id);
  cluster.tellAll();
  expect(await client.hset(cluster.keyOf(0, 2), "f", "v")).toBe(1);
  expect(await client.lrange(key, 0, -1)).toEqual(["a", "b"]);
});
