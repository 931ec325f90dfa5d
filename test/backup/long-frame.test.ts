import { expect, test } from "bun:test";
import { LongFrame } from "../../src/backup/archiver/long-frame.ts";
import { writeChecksum } from "../../src/base/bytes/checksum.ts";
import { newViews } from "../../src/wal/frame.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { xxhash } from "../support/xxhash.ts";

test.each([
  [64, 32],
  [72, 32],
  [88, 32],
  [4096 + 24, 1024],
  [1_200_000, 512 * 1024],
])("LongFrame checks the XXH64 of %d bytes through a buffer of %d", (covered, bufferBytes) => {
  const bytes = Buffer.alloc(16 + covered, "the records");
  writeChecksum(bytes.subarray(16), bytes, 8);
  const file = new MemoryFileSystem().open("/log", "create");
  file.write(bytes, 0);
  const frame = new LongFrame(file, { offset: 0, bytes: bytes.length }, newViews(bufferBytes));
  expect(frame.hasItsChecksum(xxhash)).toBe(true);
  file.write(Uint8Array.of(0), bytes.length - 1);
  expect(frame.hasItsChecksum(xxhash)).toBe(false);
});
