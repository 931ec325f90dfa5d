/** Redis replies an intset in ascending order and a listpack as it was written, however many bytes they have. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";

let server: ManagedDkv;
let client: RawConnection;

beforeAll(async () => {
  server = await ManagedDkv.start(["--set-max-intset-entries", "2000"]);
  client = await RawConnection.open(server.port);
});
afterAll(() => server.dispose());

const ask = (...words: string[]) => askValue(client, ...words);
const longIntegers = (count: number) =>
  Array.from({ length: count }, (_, at) => `${BigInt(at) - 2n ** 63n}`);

test.each([200, 1024])("SMEMBERS and SSCAN reply %d long integers in order", async (count) => {
  const key = `sorted:${count}`;
  const members = longIntegers(count);
  await ask("SADD", key, ...members.toReversed());
  expect(await ask("SMEMBERS", key)).toEqual(members);
  expect(await ask("SREM", key, members[0]!)).toBe(1);
  expect(await ask("SSCAN", key, "0")).toEqual(["0", members.slice(1)]);
});

test("SMEMBERS replies all of an intset that exceeds a page", async () => {
  const members = longIntegers(2000);
  await ask("SADD", "long", ...members);
  expect(((await ask("SMEMBERS", "long")) as string[]).sort()).toEqual(members.sort());
});

test("SMEMBERS replies all of a set of long texts", async () => {
  const members = longIntegers(100).map((text) => text.padEnd(500, "x"));
  await ask("SADD", "texts", ...members);
  expect(((await ask("SMEMBERS", "texts")) as string[]).sort()).toEqual(members.sort());
});

test("a transaction changes an intset of mixed signs and lengths after reading it", async () => {
  const members = [...longIntegers(300), "-5", "0", "9", "10", `${2n ** 63n - 1n}`];
  await ask("SADD", "mixed", ...members);
  for (const line of ["MULTI", "SMEMBERS mixed", "SREM mixed 0", "SMEMBERS mixed"])
    await ask(...line.split(" "));
  expect(await ask("EXEC")).toEqual([members, 1, members.filter((each) => each !== "0")]);
});

const fields = (count: number) =>
  Array.from({ length: count }, (_, at) => [`item${at}`, `${at}`.padStart(36, "x")]).flat();

test("a listpack of 7 KB keeps its order through changes, COPY and RESTORE", async () => {
  await ask("HSET", "cart", ...fields(150));
  await ask("HDEL", "cart", "item0");
  await ask("HSET", "cart", ...fields(1));
  await ask("COPY", "cart", "copy");
  await ask("EVAL", "redis.call('RESTORE', 'restored', 0, redis.call('DUMP', 'cart'))", "0");
  for (const key of ["cart", "copy", "restored"]) {
    expect(await ask("OBJECT", "ENCODING", key)).toBe("listpack");
    expect(await ask("HGETALL", key)).toEqual([...fields(150).slice(2), ...fields(1)]);
  }
});

test("a hash that is too long to keep its order is a hashtable", async () => {
  await ask("HSET", "wide", ...fields(300));
  await ask("EVAL", "redis.call('RESTORE', 'wide2', 0, redis.call('DUMP', 'wide'))", "0");
  for (const key of ["wide", "wide2"])
    expect(await ask("OBJECT", "ENCODING", key)).toBe("hashtable");
});

test("a stored union of integers is ascending, and finds its members in any order", async () => {
  const members = [
    ...longIntegers(50),
    ...Array.from({ length: 300 }, (_, at) => `${3 * at - 300}`),
  ];
  for (const half of [0, 1])
    await ask("SADD", `half${half}`, ...members.filter((_, at) => at % 2 === half));
  await ask("SUNIONSTORE", "whole", "half1", "half0");
  expect(await ask("SMEMBERS", "whole")).toEqual(members);
  const asked = [1, 997, 389].flatMap((step) =>
    Array.from({ length: 1000 }, (_, at) => `${((at * step) % 1000) - 350}`),
  );
  expect(await ask("SMISMEMBER", "whole", ...asked)).toEqual(
    asked.map((each) => Number(members.includes(each))),
  );
});

test("a union of many runs adds the scores of a member in the order of its inputs", async () => {
  const scores = [0.1, 0.2, 0.3];
  for (const [input, score] of scores.entries()) {
    // "m" is first in the first and the last input, and last in the second. So its later scores share a run.
    const others = Array.from({ length: 5000 }, (_, at) => [
      input === 1 ? "0" : "1",
      `${input}:${at}`,
    ]);
    await ask("ZADD", `z${input}`, `${score}`, "m", ...others.flat());
  }
  expect(await ask("ZUNIONSTORE", "sum", "3", "z0", "z1", "z2")).toBe(15_001);
  expect(Number(await ask("ZSCORE", "sum", "m"))).toBe(0.1 + 0.2 + 0.3);
});

test("one command writes and reads several long values", async () => {
  const values = [2000, 5000, 20_000, 9000, 32_768, 32_769].map((bytes, at) =>
    `${at}`.repeat(bytes),
  );
  await ask("HSET", "job", ...values.flatMap((value, at) => [`${at}`, value]));
  expect(await ask("HMGET", "job", ...Object.keys(values))).toEqual(values);
});
