/** What a script counts towards its limit if it changes many long records, or changes records often (docs/sizing.md#large-writes). */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { askText, askValue, RawConnection } from "../../support/raw-connection.ts";

const MIB = 1024 * 1024;
/** A page of so many fields has no free place in its columns. */
const FIELDS = Array.from({ length: 108 }, (_, at) => [`f${at}`, `${at}`.padEnd(55, "v")]).flat();
const MEMBERS = FIELDS.filter((_, at) => at % 2 === 1);

let server: ManagedDkv;
let client: RawConnection;

beforeAll(async () => {
  server = await ManagedDkv.start(["--maxmemory", "256mb", "--appendfsync", "no"]);
  client = await RawConnection.open(server.port);
});
afterAll(() => server.dispose());

const ask = (...words: string[]) => askValue(client, ...words);

/** Runs `body` for the keys `prefix:first` to `prefix:last`, in one script. */
const forKeys = (prefix: string, first: number, last: number, body: string) =>
  ask(
    "EVAL",
    `for i = ${first}, ${last} do local key = '${prefix}:' .. i ${body} end return 1`,
    "0",
  );

async function copies(prefix: string, count: number, step = 200): Promise<void> {
  for (let first = 1; first <= count; first += step) {
    const last = Math.min(count, first + step - 1);
    expect(await forKeys(prefix, first, last, `redis.call('COPY', '${prefix}', key)`)).toBe(1);
  }
}

async function loggedBytes(): Promise<number> {
  return Number(/^log_bytes_written:(\d+)/m.exec(await askText(client, "INFO", "everything"))![1]);
}

async function crash(): Promise<void> {
  await server.kill();
  await server.restart();
  client = await RawConnection.open(server.port);
}

test("a script changes more hashes of 7 KB than fit a unit within maxmemory, or none of them", async () => {
  // So many fit in neither the images nor the log, of which strings take three quarters.
  const count = 8400;
  const strings = (stringCount: number) =>
    `local x = ('x'):rep(3e4) for j = 1, ${stringCount} do redis.call('SET', j, x) end`;
  // Few long fields take less time to divide.
  const fields = Array.from({ length: 7 }, (_, at) => [`f${at}`, "v".repeat(1000)]).flat();
  await ask("CONFIG", "SET", "hash-max-listpack-value", "1000");
  await ask("HSET", "user", ...fields);
  await copies("user", count);
  // Few long hashes come before the strings, so few are divided in vain.
  const tooMuch = `redis.call('HSET', key, 'f2', 'lost') if i == 500 then ${strings(2300)} end`;
  expect(Bun.inspect(await forKeys("user", 1, 500, tooMuch))).toContain("OOM");
  const change = `if i == 1 then ${strings(1700)} end redis.call('HSET', key, 'f1', i)`;
  expect(await forKeys("user", 1, count, change)).toBe(1);
  const peakKib = /VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${server.pid}/status`, "latin1"))![1];
  expect(1024 * Number(peakKib)).toBeLessThan(256 * MIB);
  expect(await forKeys("user", 8201, count, "redis.call('HDEL', key, 'f0')")).toBe(1);
  await crash();
  const check = `assert(redis.call('HGET', key, 'f1') == tostring(i))
    assert(i > 500 or redis.call('HGET', key, 'f2') ~= 'lost')
    assert(redis.call('HLEN', key) == (i > 8200 and 6 or 7))`;
  expect(await forKeys("user", 1, count, check)).toBe(1);
  expect(await ask("OBJECT", "ENCODING", "user:5000")).toBe("hashtable");
  expect(await ask("HGETALL", `user:${count}`)).toEqual(["f1", `${count}`, ...fields.slice(4)]);
  expect(await ask("CONFIG", "GET", "hash-max-listpack-value")).toContain("64");
}, 240_000);

const LONG_VALUE = "('w'):rep(100)";
const MORE_FIELDS = "for j = 1, 22 do redis.call('HSET', key, 'g' .. j, ('w'):rep(60)) end";

test.each([
  ["a new field", "hash", "redis.call('HSET', key, 'new', 'x')"],
  ["a new field beside a change", "hash", "redis.call('HSET', key, 'new', 'x', 'f50', 'y')"],
  ["a longer value", "hash", "redis.call('HSET', key, 'f3', ('w'):rep(60))"],
  ["a value beyond a listpack", "hash", `redis.call('HSET', key, 'f3', ${LONG_VALUE})`],
  ["fields beyond 8 KB", "hash", MORE_FIELDS],
  ["HINCRBY", "hash", "redis.call('HINCRBY', key, 'visits', 1)"],
  ["HDEL", "hash", "redis.call('HDEL', key, 'f0')"],
  ["EXPIRE", "hash", "redis.call('PEXPIREAT', key, 4e12)"],
  ["SADD", "set", "redis.call('SADD', key, 'new')"],
  ["ZADD", "zset", "redis.call('ZADD', key, 0, 'new')"],
])("a long script logs little for %s in each page of 7 KB", async (name, type, change) => {
  const prefix = name.replaceAll(" ", "-");
  if (type === "hash") await ask("HSET", prefix, ...FIELDS);
  else {
    await ask("SADD", "members", ...MEMBERS);
    await ask(
      ...(type === "set" ? ["SUNIONSTORE", prefix] : ["ZUNIONSTORE", prefix, "1"]),
      "members",
    );
  }
  await copies(prefix, 300);
  const before = await loggedBytes();
  expect(await forKeys(prefix, 1, 300, change)).toBe(1);
  expect((await loggedBytes()) - before).toBeLessThan(300 * (change === MORE_FIELDS ? 5500 : 1200));
  // A short unit changes the original.
  await ask("EVAL", `local key = KEYS[1] ${change}`, "1", prefix);
  const show = async (key: string) => {
    const encoding = await ask("OBJECT", "ENCODING", key);
    const read = {
      hash: ["HGETALL", key],
      set: ["SMEMBERS", key],
      zset: ["ZRANGE", key, "0", "-1"],
    };
    const elements = (await ask(...read[type])) as string[];
    return [encoding, encoding === "hashtable" || type === "set" ? elements.sort() : elements];
  };
  expect(await show(`${prefix}:300`)).toEqual(await show(prefix));
  if (change.includes("'f50'")) await crash();
  // The next short unit finds all elements, also if it divides the page.
  for (const key of [prefix, `${prefix}:300`])
    await ask(
      ...{ hash: ["HSET", key, "z", "1"], set: ["SADD", key, "z"], zset: ["ZADD", key, "9", "z"] }[
        type
      ],
    );
  expect(await show(`${prefix}:300`)).toEqual(await show(prefix));
});

const SET_BIT = "redis.call('SETBIT', key, bit * 701, 1)";

test("the edits of a long key count no more than its value, and the next script edits again", async () => {
  const prefix = "k".repeat(1500);
  await ask("CONFIG", "SET", "maxmemory", "128mb");
  await ask("SET", prefix, "\0".repeat(4000));
  await copies(prefix, 1000);
  expect(await forKeys(prefix, 1, 1000, `for bit = 1, 25 do ${SET_BIT} end`)).toBe(1);
  const before = await loggedBytes();
  expect(await forKeys(prefix, 1, 1000, "redis.call('SETBIT', key, 0, 1)")).toBe(1);
  expect((await loggedBytes()) - before).toBeLessThan(1000 * 2000);
});
