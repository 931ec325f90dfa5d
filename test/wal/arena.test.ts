import { expect, test } from "bun:test";
import { pagesOf, touchPages } from "../../src/base/memory/memory-pages.ts";
import { Arena } from "../../src/wal/segment.ts";

const MIB = 1024 * 1024;

test("Arena.touchAhead asks for each page once, before its use, and not for a few writes", () => {
  let touchedEnd = MIB;
  const arena = new Arena(16 * MIB, (bytes) => {
    expect(bytes.byteOffset).toBe(touchedEnd);
    touchedEnd += bytes.length;
  });
  arena.touchAhead(1000);
  for (let use = 0; use < 2; use++) {
    for (let used = MIB; used < 16 * MIB; used += MIB / 2) {
      arena.touchAhead(used);
      expect(touchedEnd).toBeGreaterThan(used);
    }
  }
  expect(touchedEnd).toBe(16 * MIB);
});

test("touchPages leaves the content as it is", () => {
  const { bytes } = new Arena(MIB);
  bytes.fill("content", 0, MIB / 2);
  touchPages(pagesOf(bytes));
  expect(bytes.equals(Buffer.alloc(MIB).fill("content", 0, MIB / 2))).toBe(true);
});
