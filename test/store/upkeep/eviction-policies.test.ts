/** Each eviction policy on a server whose `max-data` holds about 800 values. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { Redis } from "ioredis";
import { makeUntil } from "../../../scripts/start/waiting.ts";
import { DkvProcess } from "../../support/dkv-process.ts";

const LIMIT_BYTES = 4 << 20;
const VALUE = "v".repeat(4000);
const root = mkdtempSync(`${tmpdir()}/dkv-eviction-`);
let server: DkvProcess;
let client: Redis;

async function start(): Promise<void> {
  server = await DkvProcess.start({
    directory: `${root}/data`,
    arguments: [
      "--appendfsync",
      "no",
      "--maxmemory-policy",
      "allkeys-lru",
      "--engine-compression",
      "none",
    ],
  });
  client = new Redis(server.port, "127.0.0.1", { retryStrategy: () => null });
}

async function stop(): Promise<void> {
  client.disconnect();
  await server.kill();
}

const configure = (...words: string[]) => client.call("CONFIG", "SET", ...words);
const names = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, at) => `${prefix}:${at}`);
const field = async (name: string) =>
  Number(new RegExp(`\\b${name}:(\\d+)`).exec(await client.info("everything"))![1]);

const until = makeUntil(120_000, 10);

async function write(keys: readonly string[], ...options: string[]): Promise<void> {
  for (let at = 0; at < keys.length; at += 20)
    await Promise.all(
      keys.slice(at, at + 20).map((key) => client.call("SET", key, VALUE, ...options)),
    );
}

/** Sets the limit, and waits until the data is below the mark at which a round begins. */
async function shrink(): Promise<void> {
  await configure("max-data", `${LIMIT_BYTES}`);
  await until("the data has shrunk", async () => (await field("data_bytes")) < 0.86 * LIMIT_BYTES);
}

beforeAll(start);
beforeEach(async () => {
  await configure("max-data", "0", "maxmemory-policy", "noeviction");
  await client.pipeline().select(0).flushall().call("CONFIG", "RESETSTAT").exec();
});
afterAll(async () => {
  await stop();
  rmSync(root, { recursive: true });
});

test.each(["allkeys-lru", "volatile-lru", "allkeys-lfu", "volatile-lfu"])(
  "%s keeps the keys in use, whatever their database",
  async (policy) => {
    const [hot, cold] = [names("hot", 200), names("cold", 850)];
    await write(hot, "EX", "9000");
    await client.select(2);
    await write(cold, "EX", "9000");
    await configure("maxmemory-policy", policy);
    await client.select(0);
    await client.mget(hot);
    await shrink();
    expect(await client.exists(hot)).toBe(hot.length);
    await client.select(2);
    expect(await client.dbsize()).toBeWithin(375, 750);
  },
);

test.each(["allkeys-lrm", "volatile-lrm"])(
  "%s keeps written keys rather than read ones",
  async (policy) => {
    const [written, read] = [names("written", 200), names("read", 850)];
    await write(read, "EX", "9000");
    await configure("maxmemory-policy", policy);
    await write(written, "EX", "9000");
    await client.mget(read);
    await shrink();
    expect(await client.exists(written)).toBe(written.length);
    expect(await client.exists(read)).toBeWithin(375, 750);
  },
);

test("volatile-ttl evicts the keys that expire first", async () => {
  const kept = [names("late", 150), names("lasting", 150)];
  await write(kept[0]!, "EX", "9000");
  await write(kept[1]!);
  await write(names("soon", 750), "EX", "5000");
  await configure("maxmemory-policy", "volatile-ttl");
  await shrink();
  expect(await client.exists(kept.flat())).toBe(300);
});

test.each(["volatile-random", "noeviction"])(
  "%s refuses writes when no key may go, until keys are deleted",
  async (policy) => {
    const lasting = names("lasting", 1050);
    await write(lasting);
    await write(names("volatile", 100), "EX", "9000");
    await configure("maxmemory-policy", policy, "max-data", `${LIMIT_BYTES}`);
    const reply = () => client.set("lasting:0", "v").catch((error: Error) => error.message);
    await until("writes are refused", async () =>
      (await reply()).startsWith("OOM the data has reached max-data"),
    );
    expect(await client.dbsize()).toBe(policy === "noeviction" ? 1150 : 1050);
    expect(await client.del(lasting)).toBe(1050);
    await until("a write succeeds", async () => (await reply()) === "OK");
  },
);

test("an eviction breaks a watch, is announced, and frees the space of large values and collections", async () => {
  const keys = names("large", 40);
  for (const [index, key] of keys.entries())
    await (index % 2 === 0
      ? client.set(key, VALUE.repeat(38))
      : client.rpush(key, ...new Array(38).fill(VALUE)));
  const [listener, watcher] = [client.duplicate(), client.duplicate()];
  const announced: string[] = [];
  listener.on("message", (_, key) => announced.push(key));
  await listener.subscribe("__keyevent@0__:evicted");
  await watcher.watch(keys);
  await configure("maxmemory-policy", "allkeys-random", "notify-keyspace-events", "Ee");
  await shrink();
  await until(
    "each eviction is announced",
    async () => announced.length + (await client.dbsize()) === keys.length,
  );
  expect(announced.length).toBeLessThan(30);
  expect(await client.exists(announced)).toBe(0);
  expect(await watcher.multi().ping().exec()).toBeNull();
  listener.disconnect();
  watcher.disconnect();
});

test("OBJECT FREQ counts reads, writes and TOUCH, but no inspection and no read under NO-TOUCH", async () => {
  await configure("maxmemory-policy", "allkeys-lfu", "lfu-log-factor", "0", "lfu-decay-time", "0");
  await client.pipeline().set("k", "1").exists("k").type("k").ttl("k").exec();
  expect(await client.object("FREQ", "k")).toBe(5);
  await client.multi().get("k").incr("k").exec();
  await client
    .pipeline()
    .call("CLIENT", "NO-TOUCH", "ON")
    .get("k")
    .touch("k")
    .call("CLIENT", "NO-TOUCH", "OFF")
    .exec();
  expect(await client.object("FREQ", "k")).toBe(8);
  expect(await client.object("IDLETIME", "k").catch(String)).toContain("idle time not tracked");
  await configure("maxmemory-policy", "allkeys-lru");
  expect(await client.object("IDLETIME", "k")).toBeGreaterThan(0);
  const replies = await client.multi().get("k").object("IDLETIME", "k").exec();
  expect(replies![1]![1]).toBe(0);
});

test("a cache takes more writes than fit, and its evictions survive a kill", async () => {
  await configure("maxmemory-policy", "allkeys-random", "max-data", `${LIMIT_BYTES}`);
  await write(names("key", 1200));
  expect(await field("data_bytes")).toBeLessThan(LIMIT_BYTES);
  await configure("maxmemory-policy", "noeviction", "max-data", "0");
  const left = await client.dbsize();
  expect(left).toBe(1200 - (await field("evicted_keys")));
  await stop();
  await start();
  expect(await client.dbsize()).toBe(left);
});
