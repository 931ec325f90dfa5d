/** Reads of a real file past the page cache. */
import { afterAll, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { SystemClock } from "../../../src/base/clock.ts";
import { DIRECT_READS_MAX } from "../../../src/base/disk/direct-reads.ts";
import { DiskFileSystem } from "../../../src/base/disk/file-system.ts";
import { Cached } from "../../../src/base/disk/page-cache.ts";

const onLinux = test.skipIf(process.platform !== "linux");
// The usual temporary directory may be in memory.
const directory = mkdtempSync("/var/tmp/dkv-direct-");
const fileSystem = new DiskFileSystem(new SystemClock());
const content = randomBytes(1_000_003);
const written = fileSystem.open(`${directory}/file`, "create");
written.write(content, 0);
written.sync();
written.close();
afterAll(() => rmSync(directory, { recursive: true }));

/** Reads all ranges at once, checks their bytes, and returns whether each was read. */
async function readAll(ranges) {
  const file = fileSystem.openDirect(written.path);
  const reads = ranges.map(async ([start, length]) => {
    const into = Buffer.alloc(length);
    if ((await file.readAsync(into, start)) === 0) return false;
    expect(into.equals(content.subarray(start, start + length))).toBe(true);
    return true;
  });
  return await Promise.all(reads).finally(() => file.close());
}

onLinux("direct reads take any range up to the end of the file", async () => {
  let ranges = Array.from({ length: 2 * DIRECT_READS_MAX }, (_, at) => [at * 3001, 1 + at * 100]);
  ranges.push([content.length - 700, 700]);
  // A busy disk refuses some.
  for (let round = 0; ranges.length > 0 && round < 200; round++) {
    const areRead = await readAll(ranges);
    ranges = ranges.filter((_, at) => !areRead[at]);
    await Bun.sleep(round);
  }
  expect(ranges).toEqual([]);
});

onLinux("a direct read fails if it is long, or ends after the file", async () => {
  const ranges = [
    [0, 100_000],
    [content.length - 700, 701],
  ];
  expect(await readAll(ranges)).toEqual([false, false]);
});

test("a probe of the page cache that gets only some of the bytes has not read them", () => {
  const file = fileSystem.open(written.path, "read");
  const into = new Uint8Array(new ArrayBuffer(701));
  file.read(into, content.length - 700);
  expect(file.readCached(into, content.length - 700)).not.toBe(Cached.READ);
  file.close();
});
