/** Bloom filters in the store, against filter-model.ts. DKV_MODEL_RUNS: the number of seeds. */
import { expect, spyOn, test } from "bun:test";
import { KEY_TARGET, PatchEntries } from "../../../../src/base/record/patch.ts";
import { RecordType } from "../../../../src/base/record/record.ts";
import { shapeOf } from "../../../../src/commands/bloom/bloom-arguments.ts";
import { InlineExecutor } from "../../../../src/lsm/worker/storage-executor.ts";
import { checkDirectory } from "../../../../src/store/check/check-directory.ts";
import { Records } from "../../../../src/store/records/records.ts";
import type { Store } from "../../../../src/store/store.ts";
import { filterRoot } from "../../../../src/store/types/bloom/bloom-record.ts";
import { ItemBits, upcomingParts } from "../../../../src/store/types/bloom/item-bits.ts";
import { decodeRoot } from "../../../../src/store/types/collections/root.ts";
import { modelRuns } from "../../../model/subject.ts";
import { SimRandom } from "../../../sim/random.ts";
import { CrashStates, seededRandom } from "../../../support/crash-states.ts";
import { openStore, partsOf } from "../../../support/store-parts.ts";
import { TracedFileSystem } from "../../../support/traced-file-system.ts";
import { memoryStoreOptions } from "../../memory-store.ts";
import { bitsOf, FilterModel } from "./filter-model.ts";

type Disk = TracedFileSystem<number>;

const FRAMES = 120;
const STATES = 25;
/** Capacity, error rate and expansion. */
const KINDS = {
  "stays small": [3, 0.1, 2],
  "outgrows its record": [2, 0.001, 45],
  "has more hashes than a patch takes": [10, 1e-30, 5],
  "is large from the start": [40_000, 0.01, 2],
  "fills up": [20, 0.01, 0],
} as const;
type Kind = keyof typeof KINDS;
const NAMES = Object.keys(KINDS) as Kind[];
const LARGE = "is large from the start";
const TAKEN_BACK = new Error("taken back");

async function open(fileSystem: Disk): Promise<Store> {
  const executor = new InlineExecutor(fileSystem);
  const options = { fileSystem, executor, tuning: { level0Trigger: 2 } };
  return (await openStore({ ...memoryStoreOptions(), ...options, syncPolicy: "always" })).store;
}

const damageOf = (fileSystem: Disk): string =>
  JSON.stringify(
    checkDirectory({ ...memoryStoreOptions(), fileSystem, onProgress: () => undefined }).damage,
  );

function filterOf(store: Store, name: Kind) {
  store.select(Buffer.from(name), 0, name.length);
  return store.filter.open();
}

function shapeFor(name: Kind) {
  const [capacity, errorRate, expansion] = KINDS[name];
  return shapeOf({ capacity, errorRate, expansion, isScaling: true });
}

function add(store: Store, name: Kind, items: readonly Buffer[]): string[] {
  const filter = filterOf(store, name);
  if (!filter.exists) filter.create(shapeFor(name));
  const additions = items.map((item) => filter.add(item));
  filter.save();
  return additions;
}

const summary = (filter?: { items: number; bits: Buffer }) =>
  filter && `${filter.items} ${Bun.hash.crc32(filter.bits)}`;

async function contentsOf(store: Store): Promise<string> {
  let text = "";
  const read = (name: Kind) => {
    const filter = filterOf(store, name);
    if (!filter.exists) return undefined;
    const bits = Buffer.alloc(filter.shape.bitBytes);
    filter.read(0, bits);
    return { items: filter.shape.items, bits };
  };
  await store.runUnit(() => {
    text = NAMES.map((name) => summary(read(name))).join();
  });
  return text;
}

async function commit(store: Store): Promise<void> {
  while (store.committed < store.log.newestIndex) await store.nextTurn();
}

async function change(store: Store, models: Map<Kind, FilterModel>, random: SimRandom) {
  const name = random.pick(NAMES);
  const item = () => Buffer.from(`é${random.below(50)}`.repeat(random.below(9)));
  const items = Array.from({ length: random.between(1, 8) }, item);
  if (random.chance(0.01)) {
    models.delete(name);
    await store.runUnit(() => filterOf(store, name).exists && store.remove());
  } else if (random.chance(0.15)) {
    const unit = store.runUnit(() => {
      add(store, name, items);
      throw TAKEN_BACK;
    });
    expect(await unit.catch((error) => error)).toBe(TAKEN_BACK);
  } else {
    const [capacity, rate, expansion] = KINDS[name];
    const model = models.get(name) ?? new FilterModel(capacity, rate, expansion);
    models.set(name, model);
    const expected = items.map((each) => model.add(each));
    await store.runUnit(() => expect(add(store, name, items)).toEqual(expected));
  }
}

test.each(Array.from({ length: modelRuns(2) }, (_, seed) => seed + 1))(
  "filters have the model's bits through growth, undo, flushes and power failures, seed %d",
  async (seed) => {
    const random = new SimRandom(seed);
    let committed = 0;
    const disk = new TracedFileSystem(new Map(), () => committed);
    const store = await open(disk);
    const models = new Map<Kind, FilterModel>();
    const history = [await contentsOf(store)];
    for (let frame = 0; frame < FRAMES; frame++) {
      for (let units = random.between(1, 4); units > 0; units--) {
        await change(store, models, random);
        history.push(NAMES.map((name) => summary(models.get(name))).join());
      }
      await commit(store);
      committed = history.length - 1;
      if (random.chance(0.2)) expect(await contentsOf(store)).toBe(history.at(-1)!);
      if (random.chance(0.05)) partsOf(store).segments.flushAll();
    }
    await store.close();
    expect(damageOf(disk)).toBe("[]");
    const states = new CrashStates(disk);
    const chance = seededRandom(seed);
    for (const { change: next, stamp } of disk.trace) {
      if (random.chance(STATES / disk.trace.length)) {
        const recovered = await open(new TracedFileSystem(states.choose(chance).image, () => 0));
        expect(history.slice(stamp, stamp + 5)).toContain(await contentsOf(recovered));
        await recovered.close();
      }
      states.add(next);
    }
  },
  60_000,
);

test("ItemBits is exact up to the largest layer and the most hashes", () => {
  const item = new ItemBits();
  for (const bits of [1, 64, 2 ** 31 + 64, 2 ** 32, 2 ** 35 - 64, 2 ** 35])
    for (const text of ["", "a", "12345678", "ÿ".repeat(50)]) {
      item.hash(Buffer.from(text));
      const found = Array.from({ length: 1100 }, (_, index) => item.at(index, bits));
      expect(found).toEqual(bitsOf(Buffer.from(text), 1100, bits));
    }
});

test("a missed part is loaded with the other parts of its item and of later ones", () => {
  const shape = shapeFor(LARGE);
  const items = ["a", "b", "c"].map((text) => Buffer.from(text));
  const [, b, c] = items.map((item) => bitsOf(item, 8, shape.bitsOf(0)).map((bit) => bit >> 11));
  const root = filterRoot(shape, { count: 0, version: 1, origin: 0 });
  expect(upcomingParts(root, b![2]!, items)).toEqual([...new Set([...b!, ...c!])]);
});

/** Returns a store with one large filter, all of whose parts have a record. */
async function filled() {
  const disk = new TracedFileSystem(new Map(), () => 0);
  const store = await open(disk);
  const items = Array.from({ length: 400 }, (_, at) => Buffer.from(`${at}`));
  await store.runUnit(() => add(store, LARGE, items));
  await commit(store);
  return { disk, store };
}

test("an item of a large filter logs one short patch, and a known item nothing", async () => {
  const { store } = await filled();
  for (const bytesMax of [160, 0])
    await store.runUnit(() => {
      add(store, LARGE, [Buffer.from("new")]);
      expect(store.unitBytes).toBeLessThanOrEqual(bytesMax);
    });
  await store.close();
});

test.each([
  ["215 pages instead of 216", RecordType.TOMBSTONE, 0],
  ["a part of a wrong length", RecordType.CHUNK, 8],
])("a damaged part is not read as zeros, and the check finds %s", async (problem, type, length) => {
  const { disk, store } = await filled();
  await store.runUnit(() => {
    filterOf(store, LARGE);
    const records = new Records(partsOf(store));
    records.select(Buffer.from(LARGE), 0, LARGE.length);
    records.parts.select(decodeRoot(store.found.bytes, store.found.valueStart).version, 7);
    records.append(type, 0, Buffer.alloc(length), 0, length, 0);
    records.unit.end();
  });
  await expect(contentsOf(store)).rejects.toThrow("a part of this filter is damaged");
  await store.close();
  expect(damageOf(disk)).toContain(problem);
});

test("a lost part of a sparse filter stays lost through a flush", async () => {
  const disk = new TracedFileSystem(new Map(), () => 0);
  let store = await open(disk);
  for (const from of [0, 10]) {
    const items = Array.from({ length: 10 }, (_, at) => Buffer.from(`${from + at}`));
    await store.runUnit(() => add(store, LARGE, items));
    await commit(store);
  }
  await store.close();
  {
    const { next } = PatchEntries.prototype;
    // No patch of a part fits its base.
    using _ = spyOn(PatchEntries.prototype, "next").mockImplementation(function (
      this: PatchEntries,
    ) {
      const hasEntry = next.call(this);
      if (this.target !== KEY_TARGET) this.guard ^= 1;
      return hasEntry;
    });
    store = await open(disk);
  }
  const { segments, lsm } = partsOf(store);
  const { nextSequence } = store.log;
  segments.flushAll();
  while (lsm.flushedSequence < nextSequence) await store.nextTurn();
  await store.close();
  store = await open(disk);
  await expect(contentsOf(store)).rejects.toThrow("a part of this filter is damaged");
  await store.close();
  expect(damageOf(disk)).toContain("pages instead of");
});
