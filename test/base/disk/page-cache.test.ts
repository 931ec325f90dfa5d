/** Probes of the page cache where RWF_NOWAIT is refused. The kernel refuses an unknown flag in the same way, on any file system. */
import { afterEach, beforeEach, expect, mock, spyOn, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { SystemClock } from "../../../src/base/clock.ts";
import { DiskFileSystem } from "../../../src/base/disk/file-system.ts";
import { Cached, RWF_NOWAIT } from "../../../src/base/disk/page-cache.ts";
import { systemCalls } from "../../../src/base/ring/system-calls.ts";

const UNKNOWN_FLAG = 1 << 30;
const CACHED_BYTES = 64 * 1024;
const onLinux = test.skipIf(process.platform !== "linux");
let directory: string;
let path: string;

beforeEach(() => {
  directory = mkdtempSync("/var/tmp/dkv-page-cache-");
  path = `${directory}/file`;
  writeFileSync(path, Buffer.alloc(CACHED_BYTES, 1));
  // The page cache lacks the pages of a hole.
  truncateSync(path, 64 << 20);
});
afterEach(() => rmSync(directory, { recursive: true }));

function refuseNoWait() {
  const { syscall } = systemCalls();
  return spyOn(systemCalls(), "syscall").mockImplementation((...words) => {
    if (words[6] === RWF_NOWAIT) words[6] = UNKNOWN_FLAG;
    return syscall(...words);
  });
}

onLinux("a file without RWF_NOWAIT tells absent pages, and is refused only once", () => {
  using calls = refuseNoWait();
  const fileSystem = new DiskFileSystem();
  fileSystem.onNoWaitRefused = mock();
  const into = new Uint8Array(new ArrayBuffer(5000));
  for (const absentAt of [CACHED_BYTES - 4999, 32 << 20]) {
    const file = fileSystem.open(path, "read");
    expect(file.readCached(into, CACHED_BYTES - 5000)).toBe(Cached.UNKNOWN);
    expect(file.readCached(into, absentAt)).toBe(Cached.ABSENT);
    file.close();
  }
  expect(calls).toHaveBeenCalledTimes(2);
  expect(fileSystem.onNoWaitRefused).toHaveBeenCalledTimes(1);
  expect(readFileSync("/proc/self/maps", "utf8")).not.toContain(path);
});

onLinux("a file without RWF_NOWAIT is not opened for direct reads", () => {
  using _ = refuseNoWait();
  expect(() => new DiskFileSystem(new SystemClock()).openDirect(path)).toThrow(
    "no direct reads on this file system",
  );
});

test("readUncached returns what read does, at any offset and at the end of the file", () => {
  const bytes = Buffer.alloc(1_200_003, "a text of 19 bytes.");
  writeFileSync(path, bytes);
  const file = new DiskFileSystem().open(path, "read");
  for (const position of [0, 1, 4095, 4096, bytes.length - 100]) {
    for (const length of [1, 100, 4096, 1 << 20]) {
      const into = Buffer.alloc(length);
      const read = into.subarray(0, file.readUncached(into, position));
      expect(read.equals(bytes.subarray(position, position + length))).toBe(true);
    }
  }
  file.close();
});

onLinux("readUncached fills no page of the cache, and dropCached empties it", () => {
  using _ = refuseNoWait();
  const file = new DiskFileSystem().open(path, "read-write");
  const into = new Uint8Array(new ArrayBuffer(5000));
  file.sync();
  file.dropCached();
  expect([file.readUncached(into, 7), into[4999]]).toEqual([5000, 1]);
  expect(file.readCached(into, 7)).toBe(Cached.ABSENT);
  file.close();
});
