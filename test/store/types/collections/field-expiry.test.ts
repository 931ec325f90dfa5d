/** Fields that expire, against a map, on a clock that the test moves. */
import { expect, test } from "bun:test";
import { Random } from "../../../../bench/load/random.ts";
import type { Hash } from "../../../../src/store/types/collections/hash.ts";
import { CollectionsFixture } from "./collections-fixture.ts";

const text = (bytes: Uint8Array, from: number, to: number) =>
  Buffer.from(bytes.subarray(from, to)).toString();

function put(hash: Hash, name: string, value: string, expiry: number): void {
  hash.has(Buffer.from(name), 0, name.length);
  hash.put(Buffer.from(value), 0, value.length, expiry);
}

type Model = Map<string, readonly [value: string, expiry: number]>;

function expectFields(hash: Hash, model: Model): void {
  const shown: Model = new Map();
  const name = () => text(hash.bytes, hash.from, hash.to);
  for (let index = 0; index < hash.count; index++) {
    hash.show(index);
    shown.set(name(), [text(hash.valueBytes, hash.valueFrom, hash.valueTo), hash.expiry]);
  }
  expect(shown).toEqual(model);
  const scanned: string[] = [];
  let cursor = 0;
  do cursor = hash.scan(cursor, () => scanned.push(name()));
  while (cursor !== 0);
  expect(scanned.sort()).toEqual([...model.keys()].sort());
}

test.each([4, 300])(
  "a hash of up to %d fields shows those that have not expired",
  async (fields) => {
    const random = new Random(fields);
    const fixture = await CollectionsFixture.open();
    const model: Model = new Map();
    for (let step = 1; step <= 2000; step++) {
      const number = random.below(fields);
      const name = `field ${number}`.padEnd(number % 50 === 3 ? 700 : 0);
      const value = `${step}`.padEnd(random.below(30) === 0 ? 2000 : random.below(30));
      const expiry = random.below(4) === 0 ? 0 : fixture.nowMs + 1 + random.below(fields * 4);
      const kind = model.has(name) ? random.below(3) : 0;
      await fixture.run("h", (collections) => {
        const hash = collections.hash();
        if (step % 100 === 0) expectFields(hash, model);
        expect([step, hash.count, hash.has(Buffer.from(name), 0, name.length)]).toEqual([
          step,
          model.size,
          model.has(name),
        ]);

        [() => put(hash, name, value, expiry), () => hash.setExpiry(expiry), () => hash.remove()][
          kind
        ]!();
        hash.save();
      });
      if (kind === 2) model.delete(name);
      else model.set(name, [kind === 0 ? value : model.get(name)![0], expiry]);
      await fixture.advance(random.below(4));
      for (const [each, [, time]] of model)
        if (time !== 0 && time <= fixture.nowMs) model.delete(each);
    }
    expect(await fixture.closeAndCheck()).toEqual([]);
  },
);

test("a field is swept in time whose hash has got a later expiry in the same frame", async () => {
  const fixture = await CollectionsFixture.open();
  await fixture.run("h", (collections) => {
    const hash = collections.hash();
    for (const ms of [3_600_000, 1000]) {
      put(hash, `in ${ms} ms`, "value", fixture.nowMs + ms);
      hash.save();
    }
  });
  for (let step = 0; step < 20; step++) {
    await fixture.advance(100);
    await fixture.settle();
  }
  const hash = await fixture.run("h", (collections) => collections.hash());
  expect([hash.count, hash.expiredCount]).toEqual([1, 0]);
  expect(await fixture.closeAndCheck()).toEqual([]);
});

test("the expired fields of a hash with the longest key are removed", async () => {
  const fixture = await CollectionsFixture.open();
  const key = "k".repeat(65_535);
  for (let i = 0; i < 12; i++)
    await fixture.run(key, (collections) => {
      const hash = collections.hash();
      put(hash, `${i}`.padStart(500), "value", i === 0 ? 0 : fixture.nowMs + 50);
      hash.save();
    });
  await fixture.advance(100);
  const stored = () => fixture.run(key, (collections) => collections.hash().expiredCount);
  for (let turn = 0; turn < 2000 && (await stored()) > 0; turn++) await fixture.advance(1);
  expect(await stored()).toBe(0);
  expect(await fixture.closeAndCheck()).toEqual([]);
});

test.each(["memory", "the log", "a table"])(
  "expired fields in %s are removed without a read",
  async (place) => {
    const fixture = await CollectionsFixture.open();
    const expiry = fixture.nowMs + 60_000;
    for (const key of ["some", "all"])
      await fixture.run(key, (collections) => {
        const hash = collections.hash();
        if (key === "some") put(hash, "stays", "value", 0);
        for (let i = 0; i < 1500; i++) put(hash, `field ${i}`, "value", expiry + (i % 2) * 5000);
        hash.save();
      });
    if (place === "a table") await fixture.flush();
    if (place !== "memory") await fixture.reopen();
    const stored = (key: string) =>
      fixture.run(key, (collections) => {
        const hash = collections.hash();
        return hash.count + hash.expiredCount;
      });
    // Opening a hash removes nothing.
    const expectStoredSoon = async (counts: number[]) => {
      const both = async () => [await stored("some"), await stored("all")];
      for (let ms = 0; ms < 4000 && !Bun.deepEquals(await both(), counts); ms++) {
        if (ms % 1000 === 0) fixture.store.housekeeping.maintain();
        await fixture.advance(1);
      }
      expect(await both()).toEqual(counts);
    };
    await fixture.advance(expiry - fixture.nowMs);
    await expectStoredSoon([751, 750]);
    await fixture.advance(5000);
    await expectStoredSoon([1, 0]);
    expect(await fixture.closeAndCheck()).toEqual([]);
  },
);
