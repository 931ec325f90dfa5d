import { expect, test } from "bun:test";
import { DerivedMemory } from "../../../src/base/memory/derived-memory.ts";

/** It has room for 100 bytes, which "a" and "b" fill. */
function fullMemory() {
  const account = { limitBytes: 3200 };
  const memory = new DerivedMemory(account);
  const gone: string[] = [];
  const cacheOf = (name: string) => ({ usedMs: 0, discard: () => gone.push(name) });
  const first = cacheOf("a");
  for (const cache of [first, cacheOf("b")]) expect(memory.take(cache, 50)).toBe(true);
  return { account, memory, gone, first, late: cacheOf("c") };
}

test("a new cache replaces only one that is idle", () => {
  const { memory, gone, first, late } = fullMemory();
  expect(memory.take(late, 50)).toBe(false);
  memory.tick(60_000);
  first.usedMs = memory.nowMs;
  expect([memory.take(late, 50), gone, memory.usedBytes]).toEqual([true, ["b"], 100]);
});

test("caches in use give way to work, and get no memory until it is restored", () => {
  const { memory, gone, late } = fullMemory();
  expect([memory.shrink(10), gone, memory.take(late, 1)]).toEqual([50, ["a"], false]);
  memory.restore(1000);
  expect([memory.take(late, 51), memory.take(late, 50)]).toEqual([false, true]);
});

test("caches follow a lower limit", () => {
  const { account, memory } = fullMemory();
  account.limitBytes /= 2;
  memory.tick(1);
  expect(memory.usedBytes).toBe(50);
});
