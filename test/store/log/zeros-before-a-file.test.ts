/** A log file that is not the newest and ends in zeros: a failed sync has lost its truncation. */
import { expect, test } from "bun:test";
import { CorruptionError } from "../../../src/base/errors.ts";
import { planCut, readDirectory } from "../../../src/store/repair/plan-cut.ts";
import { partsOf } from "../../support/store-parts.ts";
import { checkOf, DIRECTORY, Disk, has, openOn, put, putOverlongKey } from "../door-support.ts";

const FIRST = `${DIRECTORY}/wal/000000000001.log`;

/** Two files, the second of which calls the first durable. `losesFrame`: zeros also stand for the first file's last frame. */
async function zeroed({ losesFrame = false, isPoisoned = false }): Promise<Disk> {
  const disk = new Disk();
  const store = await openOn(disk);
  const { log, segments } = partsOf(store);
  await put(store, "a", "1");
  const lastStart = log.openFrameStart;
  await put(store, "b", "2");
  expect(segments.roll()).toBe(true);
  for (const key of ["c", "d"]) {
    await put(store, key, "3");
    log.syncNow();
  }
  if (isPoisoned) await putOverlongKey(store, "k".repeat(70_000));
  const image = disk.image();
  await store.close();
  const bytes = new Uint8Array(4096);
  bytes.set(image.get(FIRST)!.subarray(0, losesFrame ? lastStart : undefined));
  return new Disk(image.set(FIRST, bytes));
}

test("zeros before the file with the next frame are no damage, and a start loses nothing", async () => {
  const disk = await zeroed({});
  expect(checkOf(disk)).toMatchObject({ damage: [], notes: [], keys: { total: 4 } });
  const store = await openOn(disk);
  expect([await has(store, "b"), await has(store, "d")]).toEqual([true, true]);
  await store.close();
  expect(checkOf(disk)).toMatchObject({ damage: [], keys: { total: 4 } });
});

test("zeros in place of a synced frame are damage", async () => {
  const disk = await zeroed({ losesFrame: true });
  expect(checkOf(disk).damage[0]?.message).toBe("frame 2 is damaged, though it was synced");
  await expect(openOn(disk)).rejects.toBeInstanceOf(CorruptionError);
});

test("planCut finds a poisoned frame after such zeros", async () => {
  const directory = readDirectory(await zeroed({ isPoisoned: true }), DIRECTORY);
  expect(planCut(directory, undefined)?.poisonedIndex).toBe(5);
});
