/** Long loads on tables that have only sizes (sized-store.ts). */
import { describe, expect, test } from "bun:test";
import { pick } from "../../../src/lsm/compaction/compaction-picker.ts";
import { totalBytes } from "../../../src/lsm/manifest/version-edit.ts";
import { BYTES_PER_SECOND_MIN } from "../../../src/store/upkeep/merge-pace.ts";
import { GIB, MIB, SizedStore } from "./sized-store.ts";

const TIB = 1024 * GIB;
const TERABYTE = [GIB, 10 * GIB, 100 * GIB, TIB];
const SMALL = { poolBytes: 80 * MIB, flushBytes: 32 * MIB };
const MEDIUM = { poolBytes: 640 * MIB, flushBytes: 250 * MIB };
const LARGE = { poolBytes: 2240 * MIB, flushBytes: 500 * MIB };

function expectSteady(store: SizedStore, depthMax: number): void {
  expect(store.lowestShare).toBeGreaterThan(1 / 3);
  expect(store.most.pressure).toBeGreaterThan(0);
  expect(store.most.depth).toBeLessThan(depthMax);
  expect(store.most.pendingBytes).toBeLessThan(
    Math.min(400 * GIB, 32 * GIB + totalBytes(store.levels.flat())),
  );
  // Writers are not slowed more than the Worker needs.
  expect(store.idleMs / 1000).toBeLessThan(store.rates.length / 100);
}

describe.each([
  ["maxmemory 512mb", SMALL, 160],
  ["maxmemory 512mb and no bursts", { ...SMALL, tuning: { burstBytes: 0 } }, 100],
  ["maxmemory 4gb", MEDIUM, 96],
  ["maxmemory 14gb", LARGE, 96],
])("with %s the rate is steady, and the debt is bounded", (_, memory, depthMax) => {
  test("for new keys", () => expectSteady(new SizedStore(memory).run(60 * GIB), depthMax));

  test("for overwrites", () => {
    expectSteady(new SizedStore({ ...memory, keyBytes: 10 * GIB }).run(40 * GIB), depthMax);
  });

  test("for a load that begins on a terabyte", () => {
    expectSteady(new SizedStore({ ...memory, levelBytes: TERABYTE }).run(20 * GIB), depthMax);
  });
});

describe("a whole terabyte is written steadily", () => {
  // Larger tables make fewer merges to compute.
  const options = { ...LARGE, tuning: { targetTableBytes: 512 * MIB } };

  test("as new keys", () => {
    const store = new SizedStore(options).run(TIB);
    expectSteady(store, 96);
    expect(totalBytes(store.levels[6]!)).toBeGreaterThan(0.75 * TIB);
  });

  test("over a terabyte of keys", () => {
    const store = new SizedStore({ ...options, levelBytes: TERABYTE, keyBytes: TIB }).run(TIB);
    expectSteady(store, 48);
    expect(totalBytes(store.levels.flat())).toBeLessThan(1.3 * TIB);
  });
});

test("merges do not slow a load of a few gigabytes", () => {
  for (const memory of [MEDIUM, LARGE])
    expect(new SizedStore(memory).run(4 * GIB).most.pressure).toBe(0);
  expect(new SizedStore(SMALL).run(GIB).most.pressure).toBe(0);
});

test("no merge has more than two gigabytes, even if flushes are not cut into partitions", () => {
  const store = new SizedStore({
    poolBytes: 16 * MIB,
    flushBytes: 3 * MIB,
    tuning: { partitions: 1, levelBaseBytes: TIB },
    levelBytes: [10 * GIB],
  });
  expect(store.run(GIB).most.mergeBytes).toBeWithin(1, 2 * GIB);
});

test.each([MEDIUM, LARGE])(
  "two cores take the last 10 of 40 GB at well over half of the first rate, with %p",
  (memory) => {
    const store = new SizedStore({ ...memory, workers: 2, cores: 2 });
    const [first, , third, fourth] = [1, 2, 3, 4].map(() => store.run(10e9).rates.length);
    expect(first! / (fourth! - third!)).toBeGreaterThan(0.6);
    expect(store.debt.mergedBytes).toBeLessThan(2 * 40e9);
    expect(store.most.mergeBytes).toBeLessThan(1.5 * GIB);
    expect(store.lowestShare).toBeGreaterThan(1 / 3);
  },
);

test("overwrites, which leave old values, keep level 0 flatter than new keys do", () => {
  expect(new SizedStore({ ...MEDIUM, keyBytes: 20 * GIB }).run(60 * GIB).most.depth).toBeLessThan(
    48,
  );
});

test("four Workers take overwrites more than twice as fast as one", () => {
  const seconds = (workers: number) =>
    new SizedStore({ ...MEDIUM, keyBytes: 10 * GIB, workers }).run(30 * GIB).rates.length;
  expect(seconds(4)).toBeLessThan(seconds(1) / 2);
});

test("the rate follows merges that become ten times slower, and the limit ends with the load", () => {
  const store = new SizedStore({ ...MEDIUM, keyBytes: 10 * GIB }).run(30 * GIB);
  const before = store.pace.bytesPerSecond;
  store.speeds.merge /= 10;
  expectSteady(store.run(10 * GIB), 48);
  expect(store.pace.bytesPerSecond).toBeLessThan(before / 5);
  store.speeds.write = 0;
  expect(store.run(1, 5000).pace.bytesPerSecond).toBe(Number.POSITIVE_INFINITY);
});

test("a store that opens with a large debt takes writes from the first second, and pays the debt", () => {
  const store = new SizedStore({ ...MEDIUM, levelBytes: [40 * GIB, 50 * GIB], flushCount: 100 });
  expect(store.debt.pressure).toBeGreaterThan(2);
  store.run(20 * GIB);
  expect(Math.min(...store.rates)).toBeGreaterThan(MIB / 2);
  expect(store.lowestShare).toBeGreaterThan(1 / 3);
  expect(store.debt.pressure).toBeLessThan(1);
});

test("a damaged table that blocks level 0 slows writers more and more, and does not stop them", () => {
  const store = new SizedStore({ ...MEDIUM, levelBytes: [GIB] });
  for (const table of store.levels[6]!) store.damaged.add(table);
  store.run(60 * GIB);
  expect(store.rates.at(-1)).toBeLessThan(2 * MIB);
  expect(Math.min(...store.rates)).toBeGreaterThanOrEqual(BYTES_PER_SECOND_MIN);
});

test("the picker and the debt look at each table of a terabyte only a few times", () => {
  const { levels, debt, pickerInput } = new SizedStore({
    ...LARGE,
    levelBytes: TERABYTE.with(2, 110 * GIB),
  });
  let reads = 0;
  const get = (table: object, name: string) => {
    reads++;
    return Reflect.get(table, name);
  };
  const counted = levels.map((tables) =>
    tables.map((table) => new Proxy<typeof table>(table, { get })),
  );
  const readsPerTable = (action: () => unknown): number => {
    reads = 0;
    action();
    return reads / counted.flat().length;
  };
  expect(readsPerTable(() => debt.update(counted))).toBeLessThan(1.1);
  expect(readsPerTable(() => debt.update(counted))).toBe(0);
  expect(readsPerTable(() => pick({ ...pickerInput, levels: counted }))).toBeLessThan(8);
  // No level is due, and every table is a candidate by its dead bytes.
  const tuning = { ...pickerInput.tuning, levelMultiplier: 2 };
  const input = { ...pickerInput, tuning, levels: counted, deadBytes: () => 9 * MIB };
  expect(readsPerTable(() => pick(input))).toBeLessThan(50);
});
