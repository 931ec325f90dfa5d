/** Pages of the open frame are changed in place: what must hold of the units that do it, against a model. */
import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { Random } from "../../../../bench/load/random.ts";
import type { Store } from "../../../../src/store/store.ts";
import { UnitWork } from "../../../../src/store/units/interrupt.ts";
import { MemoryFileSystem } from "../../../support/memory-file-system.ts";
import { openStore, partsOf } from "../../../support/store-parts.ts";
import { memoryStoreOptions } from "../../memory-store.ts";
import { CollectionsFixture } from "./collections-fixture.ts";

const KEYS = ["one", "two", "three"];
const RUNS = 30;

type Model = Map<string, Map<string, string>>;

/** Gives a field of the hash `key` a value, or removes it. */
interface Change {
  readonly key: string;
  readonly field: number;
  /** Undefined: the field goes. */
  readonly value: string | undefined;
}

function select(store: Store, key: string): void {
  const bytes = Buffer.from(key);
  store.select(bytes, 0, bytes.length);
}

/** Runs a unit as often as interrupts demand, and takes it back if that is asked for. */
async function run(store: Store, action: () => void, isTakenBack = false): Promise<void> {
  for (;;) {
    store.beginBatch();
    store.beginUnit(new UnitWork());
    try {
      action();
      if (isTakenBack) store.abortUnit();
      else store.endUnit();
      return;
    } catch (error) {
      store.abortUnit();
      if (!store.isInterrupt(error)) throw error;
      await store.resolve(error);
    }
  }
}

function apply(store: Store, { key, field, value }: Change): void {
  select(store, key);
  const hash = store.collections.hash();
  const name = Buffer.from(`field:${field}`);
  const exists = hash.select(name, 0, name.length);
  if (value !== undefined) hash.put(Buffer.from(value), 0, value.length);
  else if (exists) hash.remove();
  else return;
  hash.save();
}

function applyToModel(model: Model, { key, field, value }: Change): void {
  const hash = model.get(key) ?? new Map<string, string>();
  if (value === undefined) hash.delete(`field:${field}`);
  else hash.set(`field:${field}`, value);
  if (hash.size === 0) model.delete(key);
  else model.set(key, hash);
}

type Contents = Record<string, Record<string, string>>;

async function contents(store: Store): Promise<Contents> {
  let all: Contents = {};
  await run(store, () => {
    all = read(store);
  });
  return all;
}

function read(store: Store): Contents {
  const all: Contents = {};
  for (const key of KEYS) {
    select(store, key);
    const hash = store.collections.hash();
    if (!hash.exists) continue;
    const fields: [string, string][] = [];
    for (let index = 0; index < hash.count; index++) {
      hash.show(index);
      const name = Buffer.from(hash.bytes.subarray(hash.from, hash.to)).toString();
      const value = hash.valueBytes.subarray(hash.valueFrom, hash.valueTo);
      fields.push([name, Buffer.from(value).toString()]);
    }
    all[key] = Object.fromEntries(fields.sort());
  }
  return all;
}

async function size(store: Store): Promise<number> {
  let keys = 0;
  await run(store, () => {
    keys = store.keyspace.size();
  });
  return keys;
}

const expected = (model: Model) =>
  Object.fromEntries([...model].map(([key, hash]) => [key, Object.fromEntries([...hash].sort())]));

test("collections hold what their units wrote, whatever is taken back, written and opened again", async () => {
  const change = fc.record({
    key: fc.constantFrom(...KEYS),
    field: fc.nat(200),
    value: fc.option(fc.nat(150), { nil: undefined, freq: 4 }),
  });
  const unit = fc.record({
    changes: fc.array(change, { minLength: 1, maxLength: 12 }),
    isTakenBack: fc.boolean(),
    endsTurn: fc.nat(9).map((chance) => chance === 0),
  });
  const units = fc.array(unit, { minLength: 20, maxLength: 120, size: "max" });
  const property = fc.property(units, async (steps) => {
    const fileSystem = new MemoryFileSystem();
    const { store } = await openStore(memoryStoreOptions(fileSystem));
    const model: Model = new Map();
    let written = 0;
    for (const { changes, isTakenBack, endsTurn } of steps) {
      const unit = changes.map(({ key, field, value }) => {
        return { key, field, value: value === undefined ? value : `${written++}`.padEnd(value) };
      });
      const write = () => {
        for (const each of unit) apply(store, each);
      };
      await run(store, write, isTakenBack);
      if (!isTakenBack) for (const each of unit) applyToModel(model, each);
      if (endsTurn) store.pipeline.endTurn();
      expect(await contents(store)).toEqual(expected(model));
      expect(await size(store)).toBe(model.size);
    }
    await store.close();
    const { store: again } = await openStore(memoryStoreOptions(fileSystem));
    expect(await contents(again)).toEqual(expected(model));
    expect(await size(again)).toBe(model.size);
    await again.close();
  });
  await fc.assert(property, { numRuns: RUNS, endOnFailure: true });
});

test("a new collection has one record in its frame, later changes have a patch each, and each is told", async () => {
  const { store } = await openStore(memoryStoreOptions());
  const { log, pipeline } = partsOf(store);
  const told: string[] = [];
  store.hooks.watcher = (bytes, start, end) => {
    told.push(Buffer.from(bytes.subarray(start, end)).toString());
  };
  const write = async (value: string): Promise<number> => {
    const before = log.nextSequence;
    await run(store, () => apply(store, { key: "one", field: 1, value }));
    expect(store.tag).toBe(log.openIndex);
    return log.nextSequence - before;
  };
  expect([await write("first"), await write("other"), await write("third")]).toEqual([1, 0, 0]);
  pipeline.endTurn();
  expect([await write("again"), await write("final")]).toEqual([1, 1]);
  expect(told).toEqual(["one", "one", "one", "one", "one"]);
  expect(await contents(store)).toEqual({ one: { "field:1": "final" } });
  await store.close();
});

test("pages that are nearly full get no more room than a page may have", async () => {
  const { store } = await openStore({ ...memoryStoreOptions(), segmentBytes: 1024 * 1024 });
  const names = Array.from({ length: 40 }, (_, i) => Buffer.alloc(5000, `name ${i} `));
  const value = Buffer.alloc(1000, "v");
  for (let round = 0; round < 4; round++) {
    for (const name of names) {
      await run(store, () => {
        select(store, "one");
        const hash = store.collections.hash();
        expect(hash.select(name, 0, name.length)).toBe(round > 0);
        hash.put(value, 0, value.length);
        hash.save();
      });
    }
  }
  await store.close();
});

test("pages at hand and counts of nodes follow other objects, errors and units that are taken back", async () => {
  const fixture = await CollectionsFixture.open();
  const { store } = fixture;
  const random = new Random(1);
  const scores = new Set<number>();
  for (let step = 0; step < 4000; step++) {
    const score = random.below(2000);
    const member = Buffer.from(`member:${score}`);
    const fate = ["other object", "not saved", "taken back", "ends turn"][random.below(12)];
    const toggle = () => {
      select(store, "z");
      if (fate === "other object") store.collections.sortedSet();
      const set = store.collections.sortedSet();
      expect(set.countBelow(score, false)).toBe([...scores].filter((each) => each < score).length);
      if (set.select(member, 0, member.length)) set.remove(set.rank, 1);
      else set.put(score);
      if (fate !== "not saved") set.save();
    };
    await run(store, toggle, fate === "taken back");
    if (fate === "ends turn") store.pipeline.endTurn();
    if (fate !== "not saved" && fate !== "taken back" && !scores.delete(score)) scores.add(score);
  }
  expect(await fixture.closeAndCheck()).toEqual([]);
});

test("hot roots and pages of the open frame follow long units that are taken back", async () => {
  const fixture = await CollectionsFixture.open();
  const random = new Random(2);
  const model: Model = new Map();
  const elements: string[] = [];
  const openList = () => {
    select(fixture.store, "list");
    return fixture.store.collections.list();
  };
  for (let step = 0; step < 300; step++) {
    const isTakenBack = step > 0 && random.below(3) === 0;
    // The long units save more words than there is room for.
    const changes = Array.from({ length: step % 20 === 0 ? 400 : 2 }, () => ({
      key: "one",
      field: random.below(600),
      value: random.below(3) === 0 ? undefined : `${step}`.padEnd(random.below(40), "."),
    }));
    const write = () => {
      for (const change of changes) {
        apply(fixture.store, change);
        const list = openList();
        const { value } = change;
        if (value !== undefined) list.add(list.count, Buffer.from(value), 0, value.length);
        else if (list.count > 1) list.remove(0, 1);
        else continue;
        list.save();
      }
    };
    await run(fixture.store, write, isTakenBack);
    for (const change of isTakenBack ? [] : changes) {
      applyToModel(model, change);
      if (change.value !== undefined) elements.push(change.value);
      else if (elements.length > 1) elements.shift();
    }
    await run(fixture.store, () => expect(openList().count).toBe(elements.length));
    if (step % 50 === 25) fixture.store.pipeline.endTurn();
  }
  await fixture.reopen();
  expect(await contents(fixture.store)).toEqual(expected(model));
  await run(fixture.store, () => {
    const list = openList();
    for (const [index, element] of elements.entries()) {
      list.show(index);
      expect(`${Buffer.from(list.bytes.subarray(list.from, list.to))}`).toBe(element);
    }
  });
  expect(await fixture.closeAndCheck()).toEqual([]);
});

test("a root is not changed in place once its unit has no room to save more words", async () => {
  const fixture = await CollectionsFixture.open();
  const { store } = fixture;
  await run(store, () => {
    for (const key of KEYS)
      for (let field = 0; field < 200; field++) apply(store, { key, field, value: "a value" });
  });
  const before = await contents(store);
  const write = () => {
    for (let step = 0; step < 2100; step++)
      apply(store, { key: "one", field: 0, value: step % 2 === 0 ? undefined : "a value" });
    apply(store, { key: "two", field: 0, value: undefined });
  };
  await run(store, write, true);
  expect(await contents(store)).toEqual(before);
  expect(await fixture.closeAndCheck()).toEqual([]);
});
