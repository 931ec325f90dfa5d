/** The rules of images and patches (docs/internals/images.md), one by one. */

import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { Refusal } from "../../../src/base/reply-errors.ts";
import { factsOf } from "../../../src/commands/dump/value-codecs.ts";
import { IMAGE_PLACES } from "../../../src/lsm/memtable/region.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { openIndexes } from "../../../src/search/index/indexes.ts";
import { openReadOnly } from "../../../src/store/open-read-only.ts";
import { areRecords, recordBytesOf } from "../../../src/store/slots/slot-records.ts";
import type { Store } from "../../../src/store/store.ts";
import type { StoreOptions } from "../../../src/store/store-options.ts";
import { slotOfKey } from "../../crash/store-session.ts";
import { PatchCounts } from "../../support/patch-counts.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { checkOf, Disk, inFrame, put, recordsOf } from "../door-support.ts";
import { memoryStoreOptions } from "../memory-store.ts";
import { settle } from "../replicated-nodes.ts";
import { MODELLED_TYPES, type TypeName } from "../types/collections/modelled-types.ts";

const KIB = 1024;
const TAKEN_BACK = new Refusal("ERR taken back");

let disk: Disk;
let store: Store;
let clock: SimulatedClock;
let counts: PatchCounts;
let damage: string[];

async function open(more: Partial<StoreOptions> = {}): Promise<void> {
  const executor = new InlineExecutor(disk);
  const onDamage = (error: Error) => damage.push(error.message);
  const options = { ...memoryStoreOptions(), fileSystem: disk, executor, clock, onDamage };
  store = (await openStore({ ...options, ...more })).store;
}

async function reopen(more: Partial<StoreOptions> = {}): Promise<void> {
  await store.close();
  await open(more);
}

beforeEach(() => {
  disk = new Disk();
  clock = new SimulatedClock(1_700_000_000_000, true);
  counts = new PatchCounts();
  damage = [];
  return open();
});

afterEach(() => {
  counts[Symbol.dispose]();
  return store.close();
});

function select(key: string): void {
  store.collections.release();
  store.select(Buffer.from(key), 0, key.length);
}

/** Puts the names [from, from + count) within the open unit. */
function addTo(key: string, from: number, count = 1, type: TypeName = "hash"): void {
  const changes = Array.from({ length: count }, (_, at) => ({ name: from + at, value: "12" }));
  select(key);
  MODELLED_TYPES[type].change(store, new Map(), changes);
}

const add = (...args: Parameters<typeof addTo>) => inFrame(store, () => addTo(...args));

async function read<T>(key: string, action: () => T): Promise<T> {
  let result: T | undefined;
  await store.runUnit(() => {
    select(key);
    result = action();
  });
  return result!;
}

const sizeOf = (key: string) => read(key, () => MODELLED_TYPES.hash.read(store).length);

const isInMemory = (key: string) => read(key, () => recordsOf(store).findPosition() !== 0);

/** Flushes all records, and starts again with none in memory. */
async function moveToTables(more: Partial<StoreOptions> = {}): Promise<void> {
  const { segments } = partsOf(store);
  segments.roll();
  // A start reads the newest file that has a frame.
  await put(store, "filler", "1");
  await segments.flush();
  await reopen(more);
}

async function rollOver(): Promise<void> {
  const { segments } = partsOf(store);
  segments.roll();
  await segments.flush();
}

test.each([
  ["hash", 3, 48],
  ["set", 3, 48],
  ["sortedSet", 3, 56],
  ["list", 3, 48],
  ["stream", 3, 100],
  ["hash", 2000, 100],
  ["set", 2000, 100],
  ["sortedSet", 2000, 120],
  ["list", 2000, 100],
  ["stream", 2000, 160],
] as const)("A %s of %i elements logs at most %i bytes for one more", async (type, size, most) => {
  await add("key", 0, size, type);
  const bytes: number[] = [];
  for (let i = 0; i < 9; i++)
    await inFrame(store, () => {
      addTo("key", 3004 + 12 * i, 1, type);
      bytes.push(store.unitBytes);
    });
  // A page may split.
  expect(bytes.sort((a, b) => a - b)[4]).toBeLessThanOrEqual(most);
});

test("A read of an image waits for the frame of its last patch, and no longer", async () => {
  const tagOfRead = () => read("key", () => store.findAny() && store.tag);
  await add("key", 0, 3);
  for (const name of [3, 4]) {
    expect(await tagOfRead()).toBe(0);
    await store.runUnit(() => addTo("key", name));
    expect(store.tag).toBe(partsOf(store).log.openIndex);
    expect(await tagOfRead()).toBe(partsOf(store).log.openIndex);
    store.pipeline.endTurn();
  }
  expect(counts.written).toBe(2);
});

test("A unit that is taken back leaves an image as it was", async () => {
  await add("key", 0, 3);
  await add("key", 3);
  const unit = store.runUnit(() => {
    addTo("key", 4);
    addTo("key", 6, 20);
    throw TAKEN_BACK;
  });
  await expect(unit).rejects.toBe(TAKEN_BACK);
  expect(await sizeOf("key")).toBe(4);
  await moveToTables();
  expect(await sizeOf("key")).toBe(4);
});

test("Units that are taken back use up neither places nor memory of images", async () => {
  await add("key", 0, 3);
  const { memtable } = partsOf(store);
  const records = recordsOf(store);
  const arenas = new Set<unknown>();
  store.beginBatch();
  for (let i = 0; i <= IMAGE_PLACES; i++) {
    records.unit.begin();
    addTo("key", 3);
    arenas.add(memtable.active.images[0]);
    store.abortUnit();
    expect(arenas.size).toBe(1);
  }
  expect(counts.written).toBeGreaterThan(IMAGE_PLACES);
  await add("key", 4);
  expect(await sizeOf("key")).toBe(4);
});

test("A pool of small segments has no more of them than their images have places for", async () => {
  await reopen({ segmentBytes: 1024 * KIB, segmentPoolBytes: 4096 * 1024 * KIB });
  const arenasOfSegment = 1024 / 64;
  const segmentCount = partsOf(store).segments.arenas.freeCount + 1;
  expect(segmentCount * arenasOfSegment).toBeLessThan(IMAGE_PLACES / 2);
});

test.each([
  ["all keys", () => store.keyspace.removeAll()],
  ["a slot", () => recordsOf(store).deletions.append(slotOfKey("k"), slotOfKey("k") + 1)],
])("A deletion of %s hides clean and dirty images, also after it retires", async (_, remove) => {
  const keys = ["{k}clean", "{k}dirty"];
  for (const key of keys) await add(key, 0, 3);
  await moveToTables();
  expect(await sizeOf("{k}clean")).toBe(3);
  expect(await isInMemory("{k}clean")).toBe(true);
  await add("{k}dirty", 3);
  expect(counts.written).toBe(1);
  await inFrame(store, remove);
  await add("{k}later", 0, 3);
  await add("{k}later", 3);
  for (let segment = 0; segment < 6; segment++) {
    for (const key of keys) expect(await sizeOf(key)).toBe(0);
    expect(await sizeOf("{k}later")).toBe(4);
    await rollOver();
  }
});

test("A unit that has written makes no clean image, nor does a read beside it", async () => {
  await add("key", 0, 3);
  await moveToTables();
  await inFrame(store, () => {
    addTo("other", 0);
    select("key");
    store.findAny();
  });
  expect(await isInMemory("key")).toBe(false);
  await inFrame(store, () => {
    addTo("other", 1);
    const takeUp = store.held.setUnitAside();
    select("key");
    store.findAny();
    takeUp();
  });
  expect(await isInMemory("key")).toBe(false);
});

test("A start skips a patch whose base has gone with the table that a later deletion has freed", async () => {
  await add("key", 0, 3);
  await moveToTables();
  await add("key", 3);
  await inFrame(store, () => store.keyspace.removeAll());
  store.pipeline.sync();
  await settle();
  expect(partsOf(store).lsm.tables).toEqual([]);
  await store.close();
  expect(checkOf(disk).damage).toEqual([]);
  await open();
  expect([counts.replayed, await sizeOf("key"), damage]).toEqual([1, 0, []]);
});

test("A key is removed at its expiry without a read, though patches have followed its record", async () => {
  await add("key", 0, 3);
  await inFrame(store, () => {
    select("key");
    store.findAny();
    store.setExpiry(store.nowMs + 1000);
  });
  await add("key", 3);
  await add("key", 6, 12);
  expect(counts.written).toBe(2);
  clock.advance(1200);
  await settle();
  expect(store.expiredKeys).toBe(1);
});

test("A field is removed at its expiry without a read, though an earlier expiry has gone", async () => {
  const putField = (name: string, inMs: number) =>
    inFrame(store, () => {
      select("key");
      const hash = store.collections.hash();
      hash.has(Buffer.from(name), 0, name.length);
      hash.put(Buffer.from(name), 0, 1, inMs === 0 ? 0 : store.nowMs + inMs);
      hash.save();
    });
  await add("key", 0, 500);
  await putField("early", 500);
  await putField("late", 1000);
  await moveToTables();
  await putField("early", 0);
  const { log } = partsOf(store);
  const { nextSequence } = log;
  clock.advance(1200);
  await settle();
  expect(log.nextSequence).toBeGreaterThan(nextSequence);
  expect(await read("key", () => store.collections.hash().expiredCount)).toBe(0);
});

test("A flush of a part of a group writes an image that a later segment has replaced", async () => {
  await reopen({ segmentPoolBytes: 2048 * KIB });
  const { segments } = partsOf(store);
  await add("key", 0, 3);
  await add("key", 3);
  segments.roll();
  await add("key", 4);
  expect(new Set(segments.residents.map(({ memory }) => memory.group)).size).toBe(1);
  await segments.flush();
  await reopen();
  expect([counts.basesInTables, await sizeOf("key"), damage]).toEqual([1, 5, []]);
});

test("A record in the open frame is not patched", async () => {
  await inFrame(store, () => {
    for (let name = 0; name < 40; name++) addTo("key", name);
  });
  expect(counts.written).toBe(0);
});

test("A small collection is written whole if its key has changed since its page was copied", async () => {
  await add("key", 0, 3);
  await inFrame(store, () => {
    select("key");
    const [stale, other] = [store.collections.hash(), store.collections.hash()];
    stale.keep();
    for (const [name, hash] of [other, stale].entries()) {
      hash.has(Buffer.from(`new ${name}`), 0, 5);
      hash.put(Buffer.alloc(1), 0, 1);
      hash.save();
    }
  });
  const lines = () => read("key", () => MODELLED_TYPES.hash.read(store));
  const written = await lines();
  await reopen();
  expect([counts.written, await lines()]).toEqual([1, written]);
});

/** Returns the last element of the list, by the second object of the pool. That keeps its pages for the next command. */
const lastByOtherObject = (key: string) =>
  read(key, () => {
    store.collections.list();
    const list = store.collections.list();
    list.show(list.count - 1);
    return `${Buffer.from(list.bytes.subarray(list.from, list.to))}`;
  });

const push = (key: string, values: string[]) =>
  inFrame(store, () => {
    select(key);
    const list = store.collections.list();
    for (const value of values) list.add(list.count, Buffer.from(value), 0, value.length);
    list.save();
  });

test("A page that is kept for the next command is read again after a patch", async () => {
  await push("key", Array(500).fill("old"));
  expect(await lastByOtherObject("key")).toBe("old");
  await push("key", ["new"]);
  expect([counts.written, await lastByOtherObject("key")]).toEqual([1, "new"]);
});

test("A page that is kept for the next command is read again after its image has gone", async () => {
  await push("key", Array(500).fill("old"));
  await put(store, "string", Buffer.alloc(4 * KIB, "s"));
  await moveToTables();
  expect(await lastByOtherObject("key")).toBe("old");
  partsOf(store).memtable.images.dropClean();
  await read("string", () => store.findAny());
  expect(await lastByOtherObject("key")).toBe("old");
});

test("A piece of a move may have no patch", async () => {
  const slots = [{ start: slotOfKey("key"), end: slotOfKey("key") }];
  const areTaken: boolean[] = [];
  for (const name of [0, 3])
    await inFrame(store, () => {
      addTo("key", name, 2);
      const { active, unitStart } = partsOf(store).log;
      areTaken.push(areRecords(recordBytesOf(active.bytes.subarray(unitStart, active.end)), slots));
    });
  expect(areTaken).toEqual([true, false]);
});

test("SCAN meets a patched key once if its base is in a table, also after a start", async () => {
  const scan = () => read("", () => store.keyspace.scan(0, 100).keys.map(({ key }) => `${key}`));
  await add("key", 0, 3);
  await moveToTables();
  await add("key", 3);
  await add("key", 4);
  expect((await scan()).sort()).toEqual(["filler", "key"]);
  await reopen();
  expect(counts.basesInTables).toBe(1);
  expect((await scan()).sort()).toEqual(["filler", "key"]);
});

test("Once images take the place of others, a record gets one at its second read", async () => {
  const keys = Array.from({ length: 100 }, (_, number) => `key ${number}`);
  for (const key of keys) await put(store, key, Buffer.alloc(2 * KIB));
  await moveToTables();
  const touch = (key: string) => read(key, () => store.findAny());
  await touch(keys[0]!);
  expect(await isInMemory(keys[0]!)).toBe(true);
  for (const key of keys) await touch(key);
  const last = keys.at(-1)!;
  expect([await isInMemory(keys[0]!), await isInMemory(last)]).toEqual([false, false]);
  await touch(last);
  expect(await isInMemory(last)).toBe(true);
});

test("The place of dropped images is used again only when no bucket points to it", async () => {
  await add("key", 0, 3);
  await moveToTables();
  const { memtable } = partsOf(store);
  const positions: number[] = [];
  for (let i = 0; i < IMAGE_PLACES / 4; i++) {
    expect(await isInMemory("key")).toBe(false);
    positions.push(await read("key", () => +store.findAny() && recordsOf(store).foundPosition));
    memtable.images.dropClean();
  }
  const firstReuse = positions.findIndex((position, at) => positions.indexOf(position) < at);
  expect(firstReuse).toBeGreaterThan(IMAGE_PLACES / 32);
});

test("No patch is written for a slot that has to stay whole", async () => {
  await add("key", 0, 3);
  store.slots.keepWhole([{ start: slotOfKey("key"), end: slotOfKey("key") }]);
  await add("key", 4);
  expect(counts.written).toBe(0);
  store.slots.keepWhole([]);
  await add("key", 6);
  expect(counts.written).toBe(1);
});

test("A patch tells the watcher of its key", async () => {
  await add("small", 0, 3);
  await add("large", 0, 500);
  const told: string[] = [];
  store.hooks.watcher = (bytes, start, end) =>
    told.push(`${Buffer.from(bytes.subarray(start, end))}`);
  for (const key of ["small", "large"]) await add(key, 500);
  expect([counts.written, told]).toEqual([2, ["small", "large"]]);
});

/** The key fails, the others work, and it can be deleted. */
async function expectLost(cause: string): Promise<void> {
  expect(damage.filter((message) => message.includes(`"key" cannot be applied`))).toEqual([
    expect.stringContaining(cause),
  ]);
  await expect(sizeOf("key")).rejects.toThrow();
  await add("other", 0);
  expect(await sizeOf("other")).toBe(1);
}

test.each([3, 500])(
  "A start loses a hash of %i fields if a patch meets a wrong base",
  async (size) => {
    await add("key", 0, size);
    await add("key", 0);
    {
      // The image changes, and the log lacks that.
      using _ = spyOn(partsOf(store).memtable, "insertPatch").mockImplementation(() => undefined);
      const records = recordsOf(store);
      using __ = spyOn(records, "layPatch").mockReturnValue(partsOf(store).log.openFrameStart);
      await add("key", size, 1);
    }
    await add("key", size, 1);
    await store.close();
    expect(
      checkOf(disk)
        .damage.map(({ message }) => message)
        .join(),
    ).toContain("does not fit");
    await open();
    await expectLost("not what the log expects");
    await moveToTables();
    await expect(sizeOf("key")).rejects.toThrow();
    await inFrame(store, () => {
      select("key");
      store.remove();
    });
    expect(await read("", () => store.keyspace.size())).toBe(2);
  },
);

test("A store that is opened to be read reports a damaged base, and does not wait for it", async () => {
  await add("key", 0, 3);
  await moveToTables();
  await add("key", 3);
  const image = disk.image();
  for (const [path, bytes] of image) if (path.endsWith(".table")) bytes[20]! ^= 1;
  const fileSystem = new Disk(image);
  fileSystem.makeDirectory("/scratch");
  const place = { fileSystem, directory: "/data", scratch: "/scratch", marksFrom: 0 };
  const opened = await openReadOnly({ ...place, clock, openIndexes, onRecovering() {} });
  expect(() => opened.check()).toThrow('"key" cannot be applied');
  await opened.close();
});

test("A start loses a key if the base of its patch is in a damaged block", async () => {
  await add("key", 0, 3);
  await moveToTables();
  await add("key", 3);
  await store.close();
  const image = disk.image();
  for (const [path, bytes] of image) if (path.endsWith(".table")) bytes[20]! ^= 1;
  disk = new Disk(image);
  await open();
  await expectLost("its table is damaged");
  await expect(sizeOf("key")).rejects.toThrow("a change of this key was lost");
  await expect(read("key", () => store.stream.open())).rejects.toThrow("this key was lost");
  const describeForDump = () => factsOf(store, Buffer.from("key"));
  await expect(read("key", describeForDump)).rejects.toThrow("this key was lost");
});
