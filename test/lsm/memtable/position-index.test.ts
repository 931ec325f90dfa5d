import { expect, test } from "bun:test";
import { emptyQuery, type KeyQuery } from "../../../src/lsm/keys/order-key.ts";
import { PositionIndex } from "../../../src/lsm/memtable/position-index.ts";

const VERSIONS = 2;
/** Records that one call may look at. */
const STEP_MAX = 2500;

function scatter(key: number): number {
  const mixed = Math.imul(key ^ (key >>> 7), 0x9e3779b1);
  const again = Math.imul(mixed ^ (mixed >>> 15), 0x85ebca6b);
  return again ^ (again >>> 13);
}

/** Keys are numbers from 1. A position is key × VERSIONS + version. */
class Keys {
  readonly index: PositionIndex;
  readonly #query = emptyQuery();
  hashOf = scatter;
  staleBelow = 0;
  looks = 0;

  constructor(bucketCountMax: number) {
    this.index = new PositionIndex(this, bucketCountMax);
  }

  matches(position: number, query: KeyQuery): boolean {
    return !this.isStale(position) && Math.floor(position / VERSIONS) === query.keyEnd;
  }

  isStale(position: number): boolean {
    this.looks++;
    return position < this.staleBelow * VERSIONS;
  }

  put(key: number, version = 0): number {
    this.#query.keyEnd = key;
    return this.index.put(this.#query, this.hashOf(key), key * VERSIONS + version);
  }

  find(key: number): number {
    this.#query.keyEnd = key;
    return this.index.find(this.#query, this.hashOf(key));
  }

  /** Counts the keys of [first, last] that have their first version. */
  count(first: number, last: number): number {
    let count = 0;
    for (let key = first; key <= last; key++) if (this.find(key) === key * VERSIONS) count++;
    return count;
  }

  /** Calls `step` with 1 to `count`. Returns the most records that one call has looked at. */
  longestOf(count: number, step: (key: number) => void): number {
    let longest = 0;
    for (let key = 1; key <= count; key++) {
      this.looks = 0;
      step(key);
      longest = Math.max(longest, this.looks);
    }
    return longest;
  }
}

test("PositionIndex grows in short steps, and only as far as its keys need", () => {
  const keys = new Keys(1 << 27);
  let missing = 0;
  const longest = keys.longestOf(1_200_000, (key) => {
    keys.put(key);
    if (keys.find((key + 1) >> 1) === 0) missing++;
  });
  expect(longest).toBeLessThan(STEP_MAX);
  expect(missing).toBe(0);
  expect(keys.count(1, 1_200_000)).toBe(1_200_000);
  expect(keys.index.memoryBytes).toBe(64 << 20);
});

test("PositionIndex drops stale entries at its largest size, and exceeds it only for live ones", () => {
  const keys = new Keys(1 << 16);
  const longest = keys.longestOf(400_000, (key) => {
    keys.staleBelow = key - 40_000;
    keys.put(key);
  });
  expect(longest).toBeLessThan(STEP_MAX);
  expect(keys.index.bucketCount).toBe(1 << 16);
  for (let key = 400_001; key < 440_000; key++) keys.put(key);
  expect(keys.index.bucketCount).toBe(1 << 17);
  expect(keys.count(1, 440_000)).toBe(80_000);
});

test("PositionIndex keeps a probe run that wraps around while the old table is released", () => {
  const keys = new Keys(1 << 20);
  keys.hashOf = (key) => (key <= 1500 ? -1 : scatter(key));
  for (let key = 1; key <= 80_000; key++) keys.put(key);
  expect(keys.count(1, 80_000)).toBe(80_000);
});

test.each([16_000, 16_500, 17_000, 17_400, 67_000])(
  "PositionIndex.restore takes back puts at any stage of a rehash: %d keys",
  (count) => {
    const keys = new Keys(1 << 20);
    for (let key = 1; key <= 10_000; key++) keys.put(key);
    const previous = Array.from({ length: count }, (_, at) => keys.put(at + 1, 1));
    for (let key = count; key > 0; key--)
      keys.index.restore(scatter(key), key * VERSIONS + 1, previous[key - 1]!);
    expect(previous.map((_, at) => keys.find(at + 1))).toEqual(previous);
    expect(keys.count(1, count)).toBe(10_000);
  },
);

test("PositionIndex spreads a deferred sweep over calls, and lags by half a pass at most", () => {
  const keys = new Keys(1 << 18);
  const { index } = keys;
  for (let key = 1; key <= 100_000; key++) keys.put(key);
  keys.staleBelow = 50_001;
  index.deferSweep(0.4);
  expect(keys.longestOf(200, () => index.sweep(0, 0))).toBeWithin(1, STEP_MAX);
  index.deferSweep(1.4);
  index.sweep(0, 0);
  keys.staleBelow = 0;
  expect([keys.count(1, 50_000), keys.count(50_001, 100_000)]).toEqual([0, 50_000]);
});

test("PositionIndex.guess finds positions during a rehash, and ends it", () => {
  const keys = new Keys(1 << 17);
  for (let key = 1; key <= 16_500; key++) keys.put(key);
  const expected = Int32Array.from({ length: 64 }, (_, at) => (at + 1) * VERSIONS);
  const hashes = expected.map((position) => scatter(position / VERSIONS) ^ 7);
  expect(keys.index.memoryBytes).toBeLessThan(1 << 20);
  for (let batch = 0; batch < 512; batch++) {
    const positions = new Int32Array(64);
    keys.index.guess(hashes, 64, 7, positions);
    expect(positions).toEqual(expected);
  }
  expect(keys.index.memoryBytes).toBe(1 << 20);
});

test("PositionIndex counts new entries that probe over stale ones which a rehash has dropped", () => {
  const keys = new Keys(4096);
  // The first 500 keys have their home in the first run of the rehash, and fill buckets of the second.
  keys.hashOf = (key) => (key <= 500 ? 1023 : key + 1100);
  let last = 0;
  while (!keys.index.isFull) keys.put(++last);
  const capacity = last;
  keys.staleBelow = 501;
  while (keys.index.isFull) keys.put(++last);
  keys.hashOf = () => 1024;
  while (!keys.index.isFull) keys.put(++last);
  expect(last - 500).toBe(capacity);
});

test.each([
  [5000, 1 << 15],
  [60_000, 1 << 17],
])(
  "PositionIndex.shrink with %d live entries ends at %d buckets, and loses none",
  (liveCount, expected) => {
    const keys = new Keys(1 << 19);
    let last = 0;
    while (last < 200_000) keys.put(++last);
    keys.staleBelow = last - liveCount;
    keys.looks = 0;
    for (const _ of keys.index.shrink(1 << 15)) {
      expect(keys.looks).toBeLessThan(70_000);
      for (let count = 0; count < 100; count++) keys.put(++last);
      expect(keys.count(keys.staleBelow, last)).toBe(last - keys.staleBelow + 1);
      keys.looks = 0;
    }
    expect([keys.index.bucketCount, keys.index.bucketCountMax]).toEqual([expected, expected]);
  },
);
