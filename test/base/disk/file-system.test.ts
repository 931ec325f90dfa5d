import { expect, test } from "bun:test";
import { freeBytesOf } from "../../../src/base/disk/file-system.ts";

test("free space counts in the file system's blocks, not in the size that it prefers for transfers", () => {
  expect(freeBytesOf({ bavail: 1000, bsize: 1_048_576, frsize: 4096 })).toBe(4_096_000);
  expect(freeBytesOf({ bavail: 1000, bsize: 4096, frsize: 0 })).toBe(4_096_000);
});

test("a file system without a size is not full", () => {
  expect(freeBytesOf({ blocks: 0, bavail: 0, bsize: 4096 })).toBe(2 ** 50);
  expect(freeBytesOf({ blocks: 1, bavail: 0, bsize: 4096 })).toBe(0);
});
