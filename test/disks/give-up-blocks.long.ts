/** `repair --give-up-blocks` on a disk in memory: it deletes the keys that failed before, and changes no other. */
import { expect, test } from "bun:test";
import { giveUpBlocks, planBlocks } from "../../src/app/directory/give-up-blocks.ts";
import { tablePath } from "../../src/lsm/table/table-writer.ts";
import { Findings } from "../../src/store/check/findings.ts";
import { readTableParts } from "../../src/store/check/table-parts.ts";
import { readDirectory } from "../../src/store/repair/plan-cut.ts";
import type { Store } from "../../src/store/store.ts";
import { checkOf, DIRECTORY, Disk, openOn } from "../store/door-support.ts";
import { CrashStates } from "../support/crash-states.ts";
import { badSectorsOf, flipBitAt } from "../support/disk-damage.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";
import { partsOf } from "../support/store-parts.ts";
import type { DiskImage } from "../support/traced-file-system.ts";
import { KnownData, MARKERS } from "./known-data.ts";

const isKey = (name: string) => name !== "SCAN" && name !== "DBSIZE";
const clock = new SimulatedClock(1_700_000_000_000, true);

async function flushAll(store: Store): Promise<void> {
  const { segments, lsm, log } = partsOf(store);
  while (lsm.flushedSequence < log.nextSequence) {
    segments.flushAll();
    await store.nextTurn();
    await segments.flush();
  }
}

/** Each step but the last ends with a flush. */
async function directoryAfter(...steps: readonly ("fill" | "patch" | "touch")[]) {
  const [disk, data] = [new Disk(), new KnownData()];
  const store = await openOn(disk);
  for (const [at, step] of steps.entries()) {
    if (at > 0) await flushAll(store);
    await data[step](store);
  }
  await store.close();
  return { image: disk.image(), data };
}

/** Yields a place in each data block and name block. */
function* blocksOf(fileSystem: Disk): Generator<[path: string, offset: number]> {
  const directory = `${DIRECTORY}/tables`;
  const context = {
    fileSystem,
    directory,
    findings: new Findings(),
    seed: undefined,
    onRead: () => undefined,
  };
  for (const table of readDirectory(fileSystem, DIRECTORY).tables.levels.flat()) {
    const index = readTableParts(context, table)!.index!;
    for (let block = 0; block < index.storedBlockCount; block++)
      yield [tablePath(directory, table.id), index.offsetOf(block) + 9];
  }
}

/** Returns the place of a text in the newest table that has it. */
function placeOf(image: DiskImage, text: string): [path: string, offset: number] {
  const offsetIn = (path: string) => Buffer.from(image.get(path)!).indexOf(text);
  const path = [...image.keys()]
    .sort()
    .findLast((each) => each.endsWith(".table") && offsetIn(each) >= 0)!;
  return [path, offsetIn(path)];
}

function planOf(disk: Disk) {
  return planBlocks(readDirectory(disk, DIRECTORY), clock, "/scratch");
}

async function readCopy(disk: Disk, data: KnownData) {
  const store = await openOn(new Disk(disk.image()));
  const { wrong, failed } = await data.read(store);
  const { state } = store.housekeeping.health;
  await store.close();
  return { wrong, failed, state };
}

async function expectSoundWithout(disk: Disk, data: KnownData, keys: readonly string[]) {
  const rest = data.copy();
  rest.forget(keys);
  expect(checkOf(disk).damage).toEqual([]);
  expect(await readCopy(disk, rest)).toEqual({ wrong: [], failed: [], state: "sound" });
}

test.each([
  ["no other version", ["fill", "touch"]],
  ["older pages and chunks", ["fill", "patch", "touch"]],
  ["older values, deleted keys and patches in the log", ["fill", "fill", "patch"]],
] as const)("each block can be given up, beside %s", async (_, steps) => {
  const { image, data } = await directoryAfter(...steps);
  const lost = new Set<string>();
  for (const place of blocksOf(new Disk(image))) {
    const disk = new Disk(image);
    flipBitAt(disk, ...place);
    const failed = (await readCopy(disk, data)).failed.filter(isKey);
    const before = disk.image();
    const plan = (await planOf(disk))!;
    expect(new Map([...disk.image()].filter(([path]) => path.startsWith(DIRECTORY)))).toEqual(
      new Map(before),
    );
    expect(plan.keys.toSorted(), `${place}`).toEqual(failed.sort());
    await giveUpBlocks(plan, clock);
    await expectSoundWithout(disk, data, failed);
    expect(await planOf(disk)).toBeUndefined();
    for (const key of failed) lost.add(key);
  }
  expect([...lost]).toContainValues(["plain-0", "hash", "page", "string", "chunk"]);
});

test("a bad sector under a patch, which refuses a start, can be given up", async () => {
  const { image, data } = await directoryAfter("fill", "patch");
  const disk = new Disk(image);
  badSectorsOf(disk).set(...placeOf(image, MARKERS.hash));
  await expect(openOn(disk)).rejects.toThrow("EIO");
  const plan = (await planOf(disk))!;
  await giveUpBlocks(plan, clock);
  await expectSoundWithout(disk, data, plan.keys);
});

test.each(["hash", "page", "chunk"] as const)(
  "a lost %s is deleted after its block reads well again",
  async (key) => {
    const { image, data } = await directoryAfter("fill", "patch");
    const disk = new Disk(image);
    flipBitAt(disk, ...placeOf(image, MARKERS[key]));
    const store = await openOn(disk);
    await flushAll(store);
    await store.close();
    flipBitAt(disk, ...placeOf(image, MARKERS[key]));
    expect(
      checkOf(disk)
        .damage.map(({ message }) => message)
        .join(),
    ).toContain(`"${key}"`);
    const plan = (await planOf(disk))!;
    await giveUpBlocks(plan, clock);
    await expectSoundWithout(disk, data, plan.keys);
  },
);

test("a loss of power at any step shows no older value, and the same repair finishes", async () => {
  const { image, data } = await directoryAfter("fill", "fill", "patch");
  const damaged = new Disk(image);
  for (const text of [MARKERS.plain, MARKERS.page]) flipBitAt(damaged, ...placeOf(image, text));
  const disk = new Disk(damaged.image());
  const plan = (await planOf(damaged))!;
  await giveUpBlocks({ ...plan, directory: readDirectory(disk, DIRECTORY) }, clock);
  const rest = data.copy();
  rest.forget(plan.keys);
  const states = new CrashStates(disk);
  const seen = new Set<string>();
  let draws = 0;
  for (const [at, { change }] of disk.trace.entries()) {
    states.add(change);
    const all = [...states.states(() => (++draws * 0.618) % 1)];
    const state = all[at % all.length]!;
    const print = [...state.image]
      .map(([path, bytes]) => `${path}${Bun.hash(bytes)}`)
      .sort()
      .join();
    if (seen.has(print)) continue;
    seen.add(print);
    const crashed = new Disk(state.image);
    expect((await readCopy(crashed, rest)).wrong.filter(isKey), state.name).toEqual([]);
    const again = await planOf(crashed);
    if (again !== undefined) await giveUpBlocks(again, clock);
    await expectSoundWithout(crashed, data, plan.keys);
  }
  expect(seen.size).toBeGreaterThan(10);
});

test("a node of a cluster is refused, and so is a table without its footer", async () => {
  const { image } = await directoryAfter("fill", "touch");
  const disk = new Disk(image);
  const [path] = placeOf(image, MARKERS.plain);
  flipBitAt(disk, path, image.get(path)!.length - 20);
  await expect(planOf(disk)).rejects.toThrow("Restore the backup");
  disk.open(`${DIRECTORY}/MEMBER`, "create").close();
  await expect(planOf(disk)).rejects.toThrow("takes a copy");
});
