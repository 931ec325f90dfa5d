/** Redis replies an intset in ascending order, however many bytes its members have as text. */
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
