/** Replies with very many elements of one collection, which are made over several turns. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { decodeReply, encodeRequest, RawConnection } from "../../support/raw-connection.ts";

const COUNT = 30_000;
const BATCH = 1000;
const READS = 12;

let dkv: ManagedDkv;
let client: RawConnection;

const ask = async (connection: RawConnection, ...words: string[]): Promise<unknown> => {
  connection.send(encodeRequest(words));
  const reply = await connection.reply();
  return decodeReply(reply!, 0)[0];
};

beforeAll(async () => {
  dkv = await ManagedDkv.start(["--maxmemory", "512mb", "--appendfsync", "no"]);
  client = await RawConnection.open(dkv.port);
  for (let first = 0; first < COUNT; first += BATCH) {
    const numbers = Array.from({ length: BATCH }, (_, i) => String(first + i));
    await ask(client, "HSET", "hash", ...numbers.flatMap((i) => [`field:${i}`, `value:${i}`]));
    await ask(client, "RPUSH", "list", ...numbers);
    await ask(client, "SADD", "set", ...numbers);
    await ask(client, "ZADD", "zset", ...numbers.flatMap((i) => [i, `m${i}`]));
  }
}, 120_000);

afterAll(async () => {
  client?.close();
  await dkv?.dispose();
});

test("each element is there once, in the order that all commands have", async () => {
  const numbers = Array.from({ length: COUNT }, (_, i) => String(i));
  expect(await ask(client, "LRANGE", "list", "0", "-1")).toEqual(numbers);
  expect(await ask(client, "LRANGE", "list", "5", "-7")).toEqual(numbers.slice(5, -6));
  const ranks = (await ask(client, "ZRANGE", "zset", "0", "-1", "REV", "WITHSCORES")) as string[];
  expect(ranks).toEqual(numbers.toReversed().flatMap((i) => [`m${i}`, i]));
  const members = (await ask(client, "SMEMBERS", "set")) as string[];
  expect(members.sort((a, b) => Number(a) - Number(b))).toEqual(numbers);
  const all = (await ask(client, "HGETALL", "hash")) as string[];
  const fields = (await ask(client, "HKEYS", "hash")) as string[];
  const values = (await ask(client, "HVALS", "hash")) as string[];
  expect(fields.flatMap((field, i) => [field, values[i]!])).toEqual(all);
  expect(values).toEqual(fields.map((field) => field.replace("field", "value")));
  expect(new Set(fields).size).toBe(COUNT);
});

test("a reply shows one moment while others write", async () => {
  const writer = await RawConnection.open(dkv.port);
  let isOver = false;
  const write = async () => {
    for (let i = 0; !isOver; i++) {
      await ask(writer, "HSET", "hash", "field:1", `${i}`, "field:29999", `${i}`);
      // Some reads find a pause that is long enough, others do not.
      await Bun.sleep((i % 5) * 40);
    }
  };
  const writing = write();
  for (let i = 0; i < READS; i++) {
    const all = (await ask(client, "HGETALL", "hash")) as string[];
    expect(all.length).toBe(2 * COUNT);
    expect(all[all.indexOf("field:1") + 1]).toBe(all[all.indexOf("field:29999") + 1]!);
  }
  isOver = true;
  await writing;
  writer.close();
});

test("a key that is deleted or replaced meanwhile is seen as it is then", async () => {
  const writer = await RawConnection.open(dkv.port);
  const reading = ask(client, "SMEMBERS", "set");
  await ask(writer, "SET", "set", "a string");
  const found = await reading;
  expect(Array.isArray(found) ? found.length : String(found).slice(0, 10)).toBeOneOf([
    COUNT,
    "-WRONGTYPE",
  ]);
  writer.close();
});
