/** Replies of any command stay within the budget for large values: 32 MB here, and twice that for one reply. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { OUT_OF_MEMORY } from "../../src/base/reply-errors.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import {
  askText,
  askValue,
  encodeRequest,
  nextValue,
  RawConnection,
} from "../support/raw-connection.ts";

const MIB = 1 << 20;
const TIMEOUT_MS = 120_000;
const OOM = `-${OUT_OF_MEMORY.reply}`;
const LONG = "v".repeat(500_000);
/** So many long elements are more than a reply may have. */
const COUNT = 150;
const NAMES = Array.from({ length: COUNT }, (_, index) => `${index + 1}`);

let dkv: ManagedDkv;
let client: RawConnection;

const ask = (...words: string[]) => askValue(client, ...words);
const times = (count: number, ...words: string[]): string[] =>
  Array.from({ length: count }, () => words).flat();
const startOf = async (...words: string[]) =>
  (await askText(client, ...words)).slice(0, 200).trimEnd();

beforeAll(async () => {
  dkv = await ManagedDkv.start(["--maxmemory", "256mb", "--appendfsync", "no"]);
  client = await RawConnection.open(dkv.port);
  await ask("SET", "string", LONG);
  await ask("SET", "inline", "v".repeat(10_000));
  await ask("SADD", "set", LONG);
  await ask("ZADD", "zset", "1", "v".repeat(8000));
  await ask("XADD", "short stream", "1", "field", LONG);
  await ask("RPUSH", "short list", ...times(5000, "v".repeat(150)));
  for (const name of NAMES) {
    await ask("HSET", "hash", name, LONG);
    await ask("RPUSH", "list", LONG);
  }
}, TIMEOUT_MS);

afterAll(async () => {
  client?.close();
  await dkv?.dispose();
});

test.each(
  [
    ["MGET", ...times(COUNT, "string")],
    ["MGET", ...times(10_000, "inline")],
    ["HMGET", "hash", ...NAMES],
    ["HGETEX", "hash", "EX", "100", "FIELDS", `${COUNT}`, ...NAMES],
    ["HGETDEL", "hash", "FIELDS", `${COUNT}`, ...NAMES],
    ["HRANDFIELD", "hash", `${COUNT}`, "WITHVALUES"],
    ["HRANDFIELD", "hash", "-100000000000"],
    ["SRANDMEMBER", "set", "-600"],
    ["SRANDMEMBER", "set", "-9223372036854775807"],
    ["ZRANDMEMBER", "zset", "-10000"],
    ["ZRANDMEMBER", "zset", "-5000000000"],
    ["LPOP", "list", `${COUNT}`],
    ["BLMPOP", "0", "1", "list", "RIGHT", "COUNT", `${COUNT}`],
    ["SORT", "set", "BY", "nosort", ...times(2000, "GET", "#")],
    ["XREAD", "COUNT", "1", "STREAMS", ...times(COUNT, "short stream"), ...times(COUNT, "0")],
    ["EVAL", "redis.call('DEL', 'hash') return #redis.pcall('SRANDMEMBER', 'set', -600)", "0"],
  ].map((words) => [words.slice(0, 3).join(" ").slice(0, 50), words] as const),
)(
  "%s with too long a reply is refused, and writes nothing",
  async (_, words) => {
    expect(await startOf(...words)).toBe(OOM);
    expect([await ask("HLEN", "hash"), await ask("LLEN", "list")]).toEqual([COUNT, COUNT]);
    expect(await ask("HTTL", "hash", "FIELDS", "1", "1")).toEqual([-1]);
  },
  TIMEOUT_MS,
);

test.each([
  ["HGET", ["hash", "1"]],
  ["LRANGE", ["short list", "0", "-1"]],
  ["EVAL", ["return redis.call('GET', 'string')", "0"]],
])(
  "EXEC of many %s is refused, and writes nothing",
  async (name, args) => {
    await ask("MULTI");
    await ask("DEL", "set");
    for (let i = 0; i < COUNT; i++) await ask(name, ...args);
    expect(await startOf("EXEC")).toBe(OOM);
    expect(await ask("EXISTS", "set")).toBe(1);
  },
  TIMEOUT_MS,
);

test(
  "HSCAN ends its pages by their bytes, and returns each field once",
  async () => {
    const fields: string[] = [];
    let cursor = "0";
    do {
      const [next, page] = (await ask("HSCAN", "hash", cursor, "COUNT", "1000")) as [
        string,
        string[],
      ];
      expect(page.length / 2).toBeLessThanOrEqual(3);
      fields.push(...page.filter((_, index) => index % 2 === 0));
      cursor = next;
    } while (cursor !== "0");
    expect(fields.sort()).toEqual(NAMES.toSorted());
  },
  TIMEOUT_MS,
);

test(
  "SCAN ends its pages by their bytes, and returns each key once",
  async () => {
    await ask("SELECT", "1");
    for (const name of NAMES)
      await ask("SET", `${name}:`.padEnd(60_000, Number(name) % 2 ? "k" : "{tag}"), "");
    const names: string[] = [];
    let cursor = "0";
    do {
      const [next, page] = (await ask("SCAN", cursor, "COUNT", "1000")) as [string, string[]];
      expect(page.length).toBeLessThanOrEqual(10);
      names.push(...page.map((key) => key.split(":")[0]!));
      cursor = next;
    } while (cursor !== "0");
    await ask("SELECT", "0");
    expect(names.sort()).toEqual(NAMES.toSorted());
  },
  TIMEOUT_MS,
);

test(
  "replies that fit the budget only one by one take turns, and each pop takes effect once",
  async () => {
    const others = await Promise.all(NAMES.slice(0, 6).map(() => RawConnection.open(dkv.port)));
    for (const other of others) other.send(encodeRequest(["LPOP", "list", "24"]));
    const lengths = await Promise.all(
      others.map(async (other) => ((await nextValue(other)) as string[]).length),
    );
    for (const other of others) other.close();
    expect(lengths).toEqual(others.map(() => 24));
    expect(await ask("LLEN", "list")).toBe(COUNT - 6 * 24);
  },
  TIMEOUT_MS,
);

test(
  "a reply of 300 MB takes no more than its budget and little garbage before it is refused",
  async () => {
    const before = await dkv.residentBytes();
    writeFileSync(`/proc/${dkv.pid}/clear_refs`, "5");
    expect(await startOf("SRANDMEMBER", "set", "-600")).toBe(OOM);
    const status = readFileSync(`/proc/${dkv.pid}/status`, "latin1");
    expect(Number(/VmHWM:\s*(\d+)/.exec(status)![1]) * 1024 - before).toBeLessThan(120 * MIB);
  },
  TIMEOUT_MS,
);

test(
  "HRANDFIELD reads no values unless it replies them",
  async () => {
    expect(await ask("HRANDFIELD", "hash", "-1000000")).toHaveLength(1_000_000);
  },
  TIMEOUT_MS,
);

test(
  "GEOSEARCH finds the nearest of many places, and stores places in their own key",
  async () => {
    const places = Array.from({ length: 10_000 }, (_, index) => [
      `${index / 1000}`,
      "0",
      `${index}`,
    ]);
    await ask("GEOADD", "places", ...places.flat());
    const around = ["FROMLONLAT", "10", "0", "BYRADIUS", "2000", "km", "COUNT", "2"];
    expect(await ask("GEOSEARCH", "places", ...around)).toEqual(["9999", "9998"]);
    expect(await ask("GEOSEARCHSTORE", "places", "places", ...around, "DESC")).toBe(2);
    expect(await ask("ZRANGE", "places", "0", "-1")).toEqual(["0", "1"]);
  },
  TIMEOUT_MS,
);

test(
  "PUBLISH sends its message once, also if the publisher's own copies are long and others hold the budget",
  async () => {
    const [publisher, listener, ...holders] = await Promise.all(
      NAMES.slice(0, 4).map(() => RawConnection.open(dkv.port)),
    );
    const channel = "c".repeat(100);
    const patterns = Array.from(channel, (_, length) => `${channel.slice(0, length)}*`);
    await askText(publisher!, "HELLO", "3");
    for (const pattern of patterns) await askText(publisher!, "PSUBSCRIBE", pattern);
    await askText(listener!, "SUBSCRIBE", channel);
    for (const holder of holders)
      holder.send(
        Buffer.from(`*3\r\n$3\r\nSET\r\n$4\r\nheld\r\n$${20 * MIB}\r\n${"v".repeat(100_000)}`),
      );
    await ask("PING");
    const message = "m".repeat(30_000);
    publisher!.send(encodeRequest(["PUBLISH", channel, message]));
    expect(await nextValue(listener!)).toEqual(["message", channel, message]);
    for (const holder of holders) holder.close();
    publisher!.send(encodeRequest(["PUBLISH", channel, "last"]));
    expect(((await nextValue(listener!)) as string[])[2]!.slice(0, 10)).toBe("last");
    publisher!.close();
    listener!.close();
  },
  TIMEOUT_MS,
);
