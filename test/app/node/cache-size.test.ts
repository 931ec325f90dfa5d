import { expect, test } from "bun:test";
import { CacheSize } from "../../../src/app/node/cache-size.ts";
import type { Clock } from "../../../src/base/clock.ts";
import { DerivedMemory } from "../../../src/base/memory/derived-memory.ts";
import type { ProcessMemory } from "../../../src/base/memory/process-memory.ts";
import { BlockCache } from "../../../src/lsm/table/block-cache.ts";

const MIB = 1024 * 1024;
const BUDGET = 1000 * MIB;
const OWN = 80 * MIB;
const NO_MEMORY = {
  read: () => ({ residentBytes: 0, allocatedBytes: 0, heapUsedBytes: 0 }),
  collectYoung: () => undefined,
  collect: () => undefined,
};

/** A cache that takes all that it may when `wanted` is more, in a process that takes `others` beside it. */
function setUp() {
  let look: () => void = () => undefined;
  const clock: Clock = {
    wallMs: () => 0,
    monotonicMs: () => 0,
    monotonicMicros: () => 0,
    after: () => ({ cancel: () => undefined }),
    every: (_intervalMs: number, action: () => void) => {
      look = action;
      return { cancel: () => undefined };
    },
    immediate: () => undefined,
  };
  const state = { others: 100 * MIB, wanted: Number.POSITIVE_INFINITY, imagesWanted: 0 };
  const cacheOf = (capacityBytes: number, wanted: () => number) => ({
    capacityBytes,
    get slabBytes() {
      return Math.min(wanted(), this.capacityBytes);
    },
    resize(bytes: number) {
      this.capacityBytes = bytes;
    },
  });
  const cache = cacheOf(OWN, () => state.wanted);
  const images = cacheOf(OWN / 4, () => state.imagesWanted);
  const memory = {
    ...NO_MEMORY,
    residentBytes: () => state.others + cache.slabBytes + images.slabBytes,
  };
  new CacheSize(
    { blocks: cache, images, derived: new DerivedMemory({ limitBytes: BUDGET }) },
    memory,
    BUDGET,
    clock,
  );
  const looks = (count: number) => {
    for (let i = 0; i < count; i++) look();
    return cache.capacityBytes / MIB;
  };
  return { state, looks, images };
}

test("a full cache grows by steps, to half of the budget at most", () => {
  const { state, looks } = setUp();
  state.others = 0;
  expect(looks(1)).toBe(90);
  expect(looks(1)).toBe(100);
  expect(looks(1000)).toBe(500);
});

test("a cache that is not full does not grow", () => {
  const { state, looks } = setUp();
  state.wanted = OWN - MIB;
  expect(looks(10)).toBe(80);
});

test("it grows no further than the process may, and stays there", () => {
  const { state, looks } = setUp();
  state.others = 400 * MIB;
  expect(looks(1000)).toBe(200);
  state.others = 490 * MIB;
  expect(looks(1000)).toBe(200);
});

test("it gives back what others need, down to its own share", () => {
  const { state, looks } = setUp();
  expect(looks(1000)).toBe(500);
  state.others = 300 * MIB;
  expect(looks(1)).toBe(440);
  expect(looks(1000)).toBe(380);
  state.others = 900 * MIB;
  expect(looks(1000)).toBe(80);
  state.others = 100 * MIB;
  expect(looks(1000)).toBe(500);
});

test("images take from the block cache as far as they need it, and give it back last", () => {
  const { state, looks, images } = setUp();
  const both = () => [looks(1000), images.capacityBytes / MIB];
  expect(looks(1000)).toBe(500);
  state.imagesWanted = 200 * MIB;
  expect(both()).toEqual([300, 220]);
  state.others = 400 * MIB;
  expect(both()).toEqual([60, 220]);
  state.others = 900 * MIB;
  expect(both()).toEqual([20, 80]);
});

test("images get all that the block cache loses, which has whole slabs", () => {
  for (const budget of [128 * MIB, 256 * MIB, 320 * MIB]) {
    let look: () => void = () => undefined;
    const every = (_intervalMs: number, action: () => void) => {
      look = action;
      return { cancel: () => undefined };
    };
    const blocks = new BlockCache(budget * 0.08);
    const images = {
      capacityBytes: 2 * MIB,
      slabBytes: 0,
      resize(bytes: number) {
        this.capacityBytes = this.slabBytes = bytes;
      },
    };
    images.resize(images.capacityBytes);
    const own = blocks.capacityBytes;
    const memory = { ...NO_MEMORY, residentBytes: () => budget * 0.65 };
    new CacheSize(
      { blocks, images, derived: new DerivedMemory({ limitBytes: budget }) },
      memory,
      budget,
      { every },
    );
    for (let i = 0; i < 100; i++) look();
    expect(blocks.capacityBytes + images.capacityBytes).toBe(own + 2 * MIB);
    expect(blocks.capacityBytes / MIB).toBe(Math.ceil(own / 4 / MIB));
  }
});

test("derived caches give way once the others have nothing left, and may grow again afterwards", () => {
  const empty = { capacityBytes: MIB, slabBytes: 0, resize: () => undefined };
  const derived = new DerivedMemory({ limitBytes: BUDGET });
  const take = () => derived.take({ usedMs: 0, discard: () => undefined }, 2 * MIB);
  const clock = { every: () => ({ cancel: () => undefined }) };
  const size = new CacheSize(
    { blocks: empty, images: empty, derived },
    {} as ProcessMemory,
    BUDGET,
    clock,
  );
  expect([take(), size.isEmpty, size.shrink(MIB), size.isEmpty, take()]).toEqual([
    true,
    false,
    2 * MIB,
    true,
    false,
  ]);
  size.restore();
  size.restore();
  expect(take()).toBe(true);
});
