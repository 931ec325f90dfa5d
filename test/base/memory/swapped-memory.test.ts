import { expect, test } from "bun:test";
import { randomFillSync } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SwappedMemory } from "../../../src/base/memory/swapped-memory.ts";

const filled = () => randomFillSync(Buffer.from(new SharedArrayBuffer(2_000_000)));

/** Returns undefined if no file of `directory` is mapped. */
function residentKibOf(directory: string): number | undefined {
  const mapping = readFileSync("/proc/self/smaps", "utf8").split(directory)[1];
  return mapping === undefined ? undefined : Number(/Rss: +(\d+)/.exec(mapping)![1]);
}

test("SwappedMemory gives up its pages, keeps its content and its neighbours, and leaves no file", () => {
  const directory = mkdtempSync(join(tmpdir(), "dkv-swap-"));
  const bytes = filled();
  const expected = Buffer.from(bytes);
  const swap = SwappedMemory.begin(bytes.subarray(1001, -1001), directory)!;
  expect(readdirSync(directory)).toEqual([]);
  for (const each of [bytes, expected]) each.fill(7, 500_000, 1_500_000);
  expect(residentKibOf(directory)).toBeGreaterThan(900);
  swap.evict();
  expect(residentKibOf(directory)).toBe(0);
  expect(bytes.equals(expected)).toBe(true);
  swap.end();
  expect(residentKibOf(directory)).toBeUndefined();
  expect(bytes.subarray(0, 1001)).toEqual(expected.subarray(0, 1001));
  expect(bytes.subarray(-1001)).toEqual(expected.subarray(-1001));
  rmSync(directory, { recursive: true });
});

test("SwappedMemory leaves the memory as it is if it gets no file", () => {
  const bytes = filled();
  const expected = Buffer.from(bytes);
  expect(SwappedMemory.begin(bytes, join(import.meta.path, "no-directory"))).toBeUndefined();
  expect(bytes.equals(expected)).toBe(true);
});
