/**
 * Slots that move between two real stores, piece by piece, while clients write at the source: what has arrived is what is
 * there, and the source shows nothing of it any more.
 */

import { expect, test } from "bun:test";
import { freeBuffer } from "../../../src/base/memory/slab-pool.ts";
import { SLOT_COUNT, slotOf } from "../../../src/base/slots/slot.ts";
import { recordBytesOf } from "../../../src/store/slots/slot-records.ts";
import type { Store } from "../../../src/store/store.ts";
import { UnitWork } from "../../../src/store/units/interrupt.ts";
import { seededRandom } from "../../support/crash-states.ts";
import { partsOf } from "../../support/store-parts.ts";
import { MOVE, Mover, PIECE_BYTES, tryUnit } from "../slot-mover.ts";
import { StoreFixture } from "../store-support.ts";

const TIMEOUT_MS = 600_000;
const LARGE = 100_000;

function keyIn(slot: number, index: number): Buffer {
  for (let i = 0; ; i++) {
    const tag = `${slot}.${i}`;
    if (slotOf(Buffer.from(tag), 0, tag.length, "crc32") === slot)
      return Buffer.from(`{${tag}}${index}`);
  }
}

function put(store: Store, key: Buffer, value: Uint8Array, expiry = 0): void {
  store.select(key, 0, key.length);
  store.strings.put(value, 0, value.length, expiry);
}

/** Every key that can be seen, with its value and expiry. */
async function contentsOf({ store }: StoreFixture): Promise<Map<string, string>> {
  const contents = new Map<string, string>();
  let cursor = 0;
  do {
    let keys: Buffer[] = [];
    await store.runUnit(() => {
      const page = store.keyspace.scan(cursor, 100);
      keys = page.keys.map(({ key }) => key);
      cursor = page.next;
    });
    for (const key of keys) {
      await store.runUnit(() => {
        store.select(key, 0, key.length);
        if (!store.find()) return;
        const { expiry } = store.found;
        contents.set(key.toString(), `${Bun.hash(store.strings.copy())} ${expiry}`);
      });
    }
  } while (cursor !== 0);
  return contents;
}

async function sizeOf({ store }: StoreFixture, slot?: number): Promise<number> {
  let size = 0;
  await store.runUnit(() => {
    size = store.keyspace.size(slot);
  });
  return size;
}

test("pieces of a slot's keys are no larger than asked for, but for their last key", async () => {
  const fixture = await StoreFixture.open();
  const value = Buffer.alloc(30_000, "v");
  await fixture.run((store) => {
    for (let index = 0; index < 20; index++) put(store, keyIn(7, index), value);
  });
  const snapshot = fixture.store.slots.snapshot([{ start: 7, end: 7 }], undefined);
  const sizes: number[] = [];
  let hasMore = true;
  while (hasMore) {
    const { records, next } = await snapshot.next(PIECE_BYTES);
    sizes.push(records.length);
    hasMore = next !== undefined;
  }
  expect(sizes.reduce((sum, size) => sum + size, 0)).toBeGreaterThan(20 * value.length);
  expect(Math.max(...sizes)).toBeLessThan(PIECE_BYTES + value.length + 100);
  await fixture.close();
});

/** Random writes of one slot's keys, large values among them. */
async function write(fixture: StoreFixture, slot: number, random: () => number): Promise<void> {
  const pick = (count: number) => Math.floor(random() * count);
  const key = keyIn(slot, pick(20));
  await fixture.run((store) => {
    store.select(key, 0, key.length);
    const kind = pick(20);
    if (kind === 0 && slot % 2 === 0) {
      store.keyspace.removeAll();
    } else if (kind < 8) {
      store.strings.put(Buffer.alloc(1 + pick(60), pick(256)), 0, pick(10) === 0 ? 0 : 1, 0);
    } else if (kind < 11) {
      const bytes = Buffer.alloc(LARGE + pick(LARGE), pick(256));
      store.strings.put(bytes, 0, bytes.length, 0);
    } else if (kind < 15) {
      const bytes = Buffer.alloc(1 + pick(100), pick(256));
      store.strings.patch(store.find(), pick(2 * LARGE), bytes, 0, bytes.length);
    } else if (kind < 17) {
      if (store.find()) store.setExpiry(pick(2) === 0 ? 0 : store.nowMs + 1_000_000 + pick(1000));
    } else if (kind < 19) {
      store.remove();
    }
  });
  if (pick(20) === 0) await fixture.flush();
}

/** What was not written is lost, so the source goes on from what is there. */
async function killed(target: StoreFixture, mover: Mover): Promise<void> {
  await target.kill();
  mover.forget();
}

async function moveOnce(seed: number): Promise<void> {
  const random = seededRandom(seed);
  const source = await StoreFixture.open();
  const target = await StoreFixture.open();
  const slot = Math.floor(random() * 1000);
  const other = keyIn((slot + 1) % SLOT_COUNT, 0);
  try {
    for (let i = 0; i < 60; i++) await write(source, slot, random);
    for (let i = 0; i < 10; i++) await write(target, (slot + 2) % SLOT_COUNT, random);
    await source.run((store) => put(store, other, Buffer.from("stays")));
    // Left over by nobody, but what arrives must not meet it.
    await target.run((store) => put(store, keyIn(slot, 1), Buffer.alloc(LARGE, 1)));
    const mover = new Mover(source, target, slot);
    await target.store.slots.begin(MOVE, mover.slots);
    await target.run(() => undefined);
    const seen = await contentsOf(target);
    for (;;) {
      if (random() < 0.6) await write(source, slot, random);
      if (random() < 0.2) mover.forget();
      if (random() < 0.1) await killed(target, mover);
      const isMore = await mover.step();
      expect(await contentsOf(target)).toEqual(seen);
      expect(await sizeOf(target)).toBe(seen.size);
      if (!isMore && random() < 0.3) break;
    }
    await source.store.slots.freeze(MOVE, mover.slots);
    await source.run(() => undefined);
    const moved = await contentsOf(source);
    if (random() < 0.3) await source.kill();
    expect(source.store.slots.moves.isHeld(slot)).toBe(true);
    const clockMs = source.store.log.clockMs + 5_000;
    while (await mover.step(clockMs)) if (random() < 0.3) await killed(target, mover);
    await target.run(() => undefined);
    expect(await contentsOf(target)).toEqual(seen);
    await target.store.slots.end(MOVE, false);
    expect(target.store.log.clockMs).toBeGreaterThanOrEqual(clockMs);
    await source.store.slots.end(MOVE, true);
    for (const fixture of [source, target]) {
      await fixture.run(() => undefined);
      if (random() < 0.5) await fixture.flush();
      if (random() < 0.5) await fixture.kill();
    }
    const inSlot = (key: string) => slotOf(Buffer.from(key), 0, key.length, "crc32") === slot;
    const kept = new Map([...moved].filter(([key]) => !inSlot(key)));
    const came = new Map([...moved].filter(([key]) => inSlot(key)));
    expect(await contentsOf(source)).toEqual(kept);
    expect(await sizeOf(source)).toBe(kept.size);
    expect(await contentsOf(target)).toEqual(new Map([...seen, ...came]));
    expect(await sizeOf(target, slot)).toBe(came.size);
    expect(target.store.slots.moves.isIdle).toBe(true);
    expect(source.store.slots.moves.all).toEqual([
      { kind: "left", id: "left", slots: mover.slots },
    ]);
  } finally {
    await source.close();
    await target.close();
  }
}

test(
  "a slot arrives as it was frozen, whoever dies on the way, and is not seen before",
  async () => {
    const seeds = Number(process.env["DKV_MOVE_SEEDS"] ?? 12);
    const first = Number(process.env["DKV_MOVE_SEED"] ?? 1);
    for (let seed = first; seed < first + seeds; seed++) {
      try {
        await moveOnce(seed);
      } catch (error) {
        throw new Error(`seed ${seed}`, { cause: error });
      }
    }
  },
  TIMEOUT_MS,
);

test("a value of which some has been staged before its slot begins to move arrives whole", async () => {
  const source = await StoreFixture.open();
  const target = await StoreFixture.open();
  const slot = 7;
  const key = keyIn(slot, 0);
  const value = Buffer.alloc(700_000, "v");
  const mover = new Mover(source, target, slot);
  await target.store.slots.begin(MOVE, mover.slots);
  const work = new UnitWork();
  const isWritten = () => tryUnit(source.store, work, (store) => put(store, key, value));
  expect(await isWritten()).toBe(false);
  await source.run(() => undefined);
  await mover.step();
  while (!(await isWritten()));
  await source.store.slots.freeze(MOVE, mover.slots);
  await source.run(() => undefined);
  while (await mover.step(source.store.log.clockMs));
  await target.store.slots.end(MOVE, false);
  await target.run((store) => {
    store.select(key, 0, key.length);
    expect(store.find()).toBe(true);
    expect(store.strings.copy().equals(value)).toBe(true);
  });
  await source.close();
  await target.close();
});

test("a value is staged no further once its slot is frozen, and none of it shows at the destination", async () => {
  const source = await StoreFixture.open();
  const target = await StoreFixture.open();
  const key = keyIn(7, 0);
  const mover = new Mover(source, target, 7);
  await source.run((store) => put(store, key, Buffer.from("old")));
  await target.store.slots.begin(MOVE, mover.slots);
  const { log } = partsOf(source.store);
  const before = log.nextSequence;
  const work = new UnitWork();
  const staging = tryUnit(source.store, work, (store) => put(store, key, Buffer.alloc(8 << 20)));
  await source.run(() => undefined);
  expect(log.nextSequence).toBeGreaterThan(before);
  await source.store.slots.freeze(MOVE, mover.slots);
  const frozen = log.nextSequence;
  expect(await staging).toBe(false);
  work.abandon();
  await source.run(() => undefined);
  expect(log.nextSequence).toBe(frozen);
  while (await mover.step(source.store.log.clockMs));
  await target.store.slots.end(MOVE, false);
  expect((await contentsOf(target)).get(key.toString())).toBe(`${Bun.hash("old")} 0`);
  await source.close();
  await target.close();
});

test("long members that come and go during a move arrive in order", async () => {
  const source = await StoreFixture.open();
  const target = await StoreFixture.open();
  const slot = 7;
  const key = keyIn(slot, 0);
  const memberOf = (index: number) => Buffer.from(`${100 + index}`.padStart(40_000));
  const open = (store: Store) => {
    store.select(key, 0, key.length);
    return store.collections.sortedSet();
  };
  const add = (index: number) =>
    source.run((store) => {
      const set = open(store);
      if (set.count === 30) set.remove(0, 1);
      set.select(memberOf(index), 0, 40_000);
      set.put(0);
      set.save();
    });
  const mover = new Mover(source, target, slot);
  await target.store.slots.begin(MOVE, mover.slots);
  for (let index = 0; index < 40; index++) {
    await add(index);
    if (index >= 30) await mover.step();
  }
  await source.store.slots.freeze(MOVE, mover.slots);
  await source.run(() => undefined);
  while (await mover.step(source.store.log.clockMs));
  await target.store.slots.end(MOVE, false);
  await target.kill();
  await target.run((store) => {
    const set = open(store);
    expect(set.count).toBe(30);
    for (let rank = 0; rank < 30; rank++)
      expect([set.select(memberOf(10 + rank), 0, 40_000), set.rank]).toEqual([true, rank]);
  });
  await source.close();
  await target.close();
});

test("an import forgets the values whose staging was given up, and keeps one that is still staged", async () => {
  const source = await StoreFixture.open();
  const target = await StoreFixture.open();
  const value = Buffer.alloc(700_000, "v");
  const mover = new Mover(source, target, 7);
  await target.store.slots.begin(MOVE, mover.slots);
  await mover.step();
  const stage = (index: number, work: UnitWork) =>
    tryUnit(source.store, work, (store) => put(store, keyIn(7, index), value));
  const kept = new UnitWork();
  expect(await stage(0, kept)).toBe(false);
  for (let index = 1; index <= 5; index++) {
    const work = new UnitWork();
    expect(await stage(index, work)).toBe(false);
    await source.run((store) => put(store, keyIn(7, index), Buffer.from("short")));
    work.abandon();
    while (await mover.step());
  }
  expect(target.store.slots.moves.importing(MOVE)!.versions.length).toBe(1);
  while (!(await stage(0, kept)));
  await source.store.slots.freeze(MOVE, mover.slots);
  const expected = `${Bun.hash(value)} 0`;
  await source.run(() => undefined);
  while (await mover.step(source.store.log.clockMs));
  await target.store.slots.end(MOVE, false);
  expect((await contentsOf(target)).get(keyIn(7, 0).toString())).toBe(expected);
  await source.close();
  await target.close();
});

test("a deletion of all keys waits for slots that may open any moment", async () => {
  const fixture = await StoreFixture.open();
  const { store } = fixture;
  await store.slots.begin(MOVE, [{ start: 7, end: 7 }]);
  const work = new UnitWork();
  const deletes = () => tryUnit(store, work, () => store.keyspace.removeAll());
  const isDone = deletes();
  let hasWaited = false;
  void isDone.then(() => {
    hasWaited = true;
  });
  const { chain } = store.slots.moves.importing(MOVE)!;
  await store.slots.importPiece(MOVE, {
    ...{ number: 0, before: chain, records: recordBytesOf(Buffer.alloc(0)), sourceClockMs: 1 },
    resume: { phase: "log", index: 1, skip: 0 },
  });
  await store.nextTurn();
  expect(hasWaited).toBe(false);
  await store.slots.end(MOVE, false);
  expect(await isDone).toBe(false);
  expect(await deletes()).toBe(true);
  await fixture.close();
});

test("a deletion of all keys waits again for a slot that was frozen after its first wait", async () => {
  const fixture = await StoreFixture.open();
  const { store } = fixture;
  const slots = [{ start: 7, end: 7 }];
  const work = new UnitWork();
  const deletes = () => tryUnit(store, work, () => store.keyspace.removeAll());
  await store.slots.freeze(MOVE, slots);
  const first = deletes();
  await store.slots.end(MOVE, false);
  expect(await first).toBe(false);
  await store.slots.freeze(MOVE, slots);
  const second = deletes();
  await store.slots.end(MOVE, false);
  expect(await second).toBe(false);
  expect(await deletes()).toBe(true);
  await fixture.close();
});

test("a deletion of all keys does not wait for a slot whose keys go on coming", async () => {
  const fixture = await StoreFixture.open();
  const { store } = fixture;
  await store.slots.begin(MOVE, [{ start: 7, end: 7 }]);
  const looks = setInterval(() => store.slots.moves.letGo(), 50);
  const work = new UnitWork();
  while (!(await tryUnit(store, work, () => store.keyspace.removeAll())));
  clearInterval(looks);
  expect(store.slots.moves.importing(MOVE)).toBeDefined();
  await fixture.close();
});

test("keys are read ahead when the memory of the last request is gone", async () => {
  const fixture = await StoreFixture.open();
  const request = Buffer.allocUnsafeSlow(64 * 1024);
  await fixture.run((store) => put(store, request.subarray(0, 100), Buffer.from("value")));
  freeBuffer(request);
  await fixture.store.prefetch([Buffer.from("other")]);
  await fixture.close();
});
