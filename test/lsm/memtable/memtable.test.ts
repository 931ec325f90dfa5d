import { expect, test } from "bun:test";
import { orderHash } from "../../../src/base/record/order-hash.ts";
import { recordBytes } from "../../../src/base/record/record.ts";
import { SLOT_COUNT, slotOf } from "../../../src/base/slots/slot.ts";
import { emptyQuery, type KeyQuery, prefixOf } from "../../../src/lsm/keys/order-key.ts";
import { MemorySegment } from "../../../src/lsm/memtable/memory-segment.ts";
import { Memtable } from "../../../src/lsm/memtable/memtable.ts";
import { IMAGE_PLACES, PLACE_BYTES, PLACE_COUNT } from "../../../src/lsm/memtable/region.ts";

const SEGMENT_BYTES = 1 << 26;
/** Positions are compared within half of their range: 16 GiB of log. */
const FAR = 2 ** 34 / SEGMENT_BYTES + 8;

function queryOf(key: string): KeyQuery {
  const query = emptyQuery();
  query.bytes = Buffer.from(key);
  query.keyEnd = query.bytes.length;
  query.hash = orderHash(query.bytes, 0, query.keyEnd, 1, 2);
  query.slot = slotOf(query.bytes, 0, query.keyEnd, "crc32");
  query.prefix = prefixOf(query.slot, query.hash);
  return query;
}

function segmentOf(number: number, arenaBytes = 1 << 16): MemorySegment {
  const memory = new MemorySegment(1 << 16, SLOT_COUNT);
  const shared = new SharedArrayBuffer(arenaBytes);
  const bytes = Buffer.from(shared);
  memory.attach({ number, shared, bytes, words: new Int32Array(shared) }, 1, number);
  return memory;
}

function insert(memtable: Memtable, key: string, offset: number): void {
  const query = queryOf(key);
  const { bytes } = memtable.active.arena!;
  bytes[offset] = 1;
  bytes.writeUInt16LE(query.slot, offset + 2);
  bytes.writeUInt32LE(query.hash, offset + 4);
  bytes.writeUInt16LE(key.length, offset + 12);
  bytes.write(key, offset + 16);
  memtable.insert(query, query.hash, offset);
}

function has(memtable: Memtable, key: string): boolean {
  const query = queryOf(key);
  return memtable.find(query, query.hash) !== 0;
}

const STEP = recordBytes(0, 8, 0, 0);
const FIRST = 64;

function opened(): { memtable: Memtable; first: MemorySegment } {
  const memtable = new Memtable(SEGMENT_BYTES, 1 << 16);
  const first = segmentOf(1);
  memtable.activate(first);
  return { memtable, first };
}

test("Memtable.hideSlotsBefore hides what these slots had, and can be taken back", () => {
  const { memtable } = opened();
  insert(memtable, "one", FIRST);
  insert(memtable, "two", FIRST + STEP);
  const slot = queryOf("one").slot;
  const unhide = memtable.hideSlotsBefore(
    slot,
    slot + 1,
    memtable.active.positionOf(FIRST + 2 * STEP),
  );
  expect([has(memtable, "one"), has(memtable, "two")]).toEqual([false, true]);
  unhide();
  expect(has(memtable, "one")).toBe(true);
  memtable.hideSlotsBefore(slot, slot + 1, memtable.active.positionOf(FIRST + 2 * STEP));
  insert(memtable, "one", FIRST + 3 * STEP);
  expect(has(memtable, "one")).toBe(true);
});

test("a deletion hides nothing that is written after its segment has left memory, however much later", () => {
  for (const hide of [
    (memtable: Memtable, position: number) => memtable.hideBefore(position),
    (memtable: Memtable, position: number) => memtable.hideSlotsBefore(0, SLOT_COUNT, position),
  ]) {
    const { memtable, first } = opened();
    insert(memtable, "one", FIRST);
    hide(memtable, memtable.active.positionOf(FIRST + STEP));
    expect(has(memtable, "one")).toBe(false);
    memtable.retire(first);
    memtable.activate(segmentOf(FAR));
    insert(memtable, "one", FIRST);
    expect(has(memtable, "one")).toBe(true);
  }
});

test("a wide segment takes several places, and none across the wrap of positions", () => {
  const segmentBytes = PLACE_BYTES;
  const placeCount = PLACE_COUNT - IMAGE_PLACES;
  for (let before = 1; before <= 5; before++) {
    const memtable = new Memtable(segmentBytes, 1 << 10);
    const segments = [1, 4, 1].map((size, at) =>
      segmentOf(placeCount - before + at, size * segmentBytes),
    );
    const keys: string[] = [];
    for (const [at, segment] of segments.entries()) {
      memtable.activate(segment);
      for (let offset = 0; offset < segment.arena!.bytes.length; offset += segmentBytes) {
        keys.push(`${at}:${offset}`);
        insert(memtable, keys.at(-1)!, Math.max(FIRST, offset));
      }
    }
    expect(keys.filter((key) => has(memtable, key))).toEqual(keys);
    const unhide = memtable.hideBefore(segments[1]!.positionOf(2 * segmentBytes));
    expect(keys.filter((key) => has(memtable, key))).toEqual(keys.slice(3));
    unhide();
    memtable.retire(segments[0]!);
    memtable.retire(segments[1]!);
    expect(keys.filter((key) => has(memtable, key))).toEqual(keys.slice(-1));
  }
});

test("Memtable.undo brings back the keys that a unit has deleted before it outgrew the index", () => {
  const memtable = new Memtable(SEGMENT_BYTES, 1 << 8);
  memtable.activate(segmentOf(1));
  const keys = Array.from({ length: 2000 }, (_, at) => `k${at}`);
  const kept = keys.slice(0, 100);
  for (const [at, key] of kept.entries()) insert(memtable, key, FIRST + at * STEP);
  const end = FIRST + kept.length * STEP;
  for (const hide of [
    (position: number) => memtable.hideBefore(position),
    (position: number) => memtable.hideSlotsBefore(0, SLOT_COUNT, position),
  ]) {
    memtable.begin();
    const unhide = hide(memtable.active.positionOf(end));
    for (const [at, key] of keys.entries()) insert(memtable, key, end + at * STEP);
    unhide();
    memtable.undo();
    expect(keys.filter((key) => has(memtable, key))).toEqual(kept);
  }
});

test("the images that a deletion drops are released over several calls", () => {
  const memtable = new Memtable(PLACE_BYTES, 1 << 16);
  memtable.activate(segmentOf(1));
  const { images } = memtable;
  images.resize(8 * PLACE_BYTES);
  while (images.slabBytes < images.capacityBytes) images.addClean(4096);
  memtable.hideBefore(memtable.active.positionOf(FIRST));
  let calls = 0;
  for (; images.isDue && calls < 100; calls++) images.trim();
  expect(calls).toBeWithin(10, 20);
});

test("MemorySegment.usedChains has the chains with a record, also after a cut and in the next use", () => {
  const { memtable, first } = opened();
  const expectUsed = (): void => {
    const chains = [...first.chains.keys()];
    expect(chains.filter((chain) => first.usedChains.has(chain))).toEqual(
      chains.filter((chain) => first.headOf(chain) !== 0),
    );
  };
  for (let at = 0; at < 200; at++) insert(memtable, `{${at % 2}}${at}`, FIRST + at * STEP);
  expectUsed();
  first.cutBack(60);
  expectUsed();
  first.attach(first.arena!, 1, 2);
  expectUsed();
});
