import { expect, test } from "bun:test";
import { freeBuffer } from "../../../src/base/memory/slab-pool.ts";
import { ChunkPool } from "../../../src/base/ring/chunk-pool.ts";

const LENGTHS = [1, 50, 512, 513, 640, 1023, 1024, 8192, 65_536, 100_000, 512 * 1024];

test.each(LENGTHS)("ChunkPool uses the memory of %d bytes again only after giveBack", (length) => {
  const pool = new ChunkPool();
  const kept = pool.take(length).fill(1);
  const lent = pool.take(length).fill(2);
  pool.giveBack();
  pool.take(length).fill(3);
  expect(kept.equals(Buffer.alloc(length, 1))).toBe(true);
  expect(lent.equals(Buffer.alloc(length, 3))).toBe(true);
  expect(kept.buffer.byteLength).toBeLessThanOrEqual(1.25 * length);
});

test("ChunkPool gives every length, also after freeBuffer of an earlier chunk", () => {
  const pool = new ChunkPool();
  for (let length = 1; length <= 512 * 1024; length += length < 5000 ? 1 : 8) {
    const chunk = pool.take(length);
    if (chunk.length !== length) expect(chunk.length).toBe(length);
    freeBuffer(chunk);
    pool.giveBack();
  }
  expect(pool.take(512 * 1024).length).toBe(512 * 1024);
});
