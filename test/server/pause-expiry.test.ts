/** CLIENT PAUSE holds back the removal of expired keys, as in Redis: replicas and copies stay as they are. */
import { afterEach, expect, test } from "bun:test";
import { Redis } from "ioredis";
import { ManagedDkv } from "../support/managed-dkv.ts";

let dkv: ManagedDkv;
let client: Redis;
afterEach(async () => {
  client.disconnect();
  await dkv.dispose();
});

const expiredKeys = async () => Number(/expired_keys:(\d+)/.exec(await client.info("stats"))![1]);

test("keys that expire during CLIENT PAUSE are hidden, and removed once it has ended", async () => {
  dkv = await ManagedDkv.start();
  client = new Redis(dkv.port);
  await client.client("PAUSE", 60_000, "WRITE");
  await client.client("UNPAUSE");
  // In one transaction, so that no key expires before the pause.
  const transaction = client.multi();
  for (let i = 0; i < 20; i++) transaction.set(`k${i}`, "v", "PX", 1000);
  await transaction.client("PAUSE", 60_000, "WRITE").exec();
  await Bun.sleep(1500);
  expect(await client.get("k0")).toBeNull();
  expect(await client.dbsize()).toBe(20);
  expect(await expiredKeys()).toBe(0);

  await client.client("UNPAUSE");
  for (let i = 0; (await client.dbsize()) > 0 && i < 500; i++) await Bun.sleep(20);
  expect(await expiredKeys()).toBe(20);
}, 120_000);

test("CLIENT LIST shows what a client takes", async () => {
  dkv = await ManagedDkv.start();
  client = new Redis(dkv.port);
  const line = String(await client.client("LIST"));
  // *2 $6 client $4 LIST
  expect(line).toContain(" qbuf=26 ");
  expect(line).toContain(" argv-mem=10 ");
  expect(Number(/ tot-mem=(\d+)/.exec(line)![1])).toBeGreaterThan(1000);
}, 120_000);
