/**
 * A Top-K by the HeavyKeeper algorithm, with the cells of Redis's. Rows are those of count-min.ts, and the fingerprint is
 * MurmurHash2 with seed 1919. Each unit of an item lowers a foreign counter with probability decay^counter, and takes the cell at zero.
 * An item enters the heap once its largest counter reaches the heap's minimum.
 *
 * It takes the room of the name that it expels. If that is too short, it gets at least twice as much at the end of the body.
 */
import {
  CELL_BYTES,
  COUNTER_MAX,
  HEAP_ENTRY_BYTES,
  heapStart,
  namesStart,
  TOP_K,
  TOP_NAME_BYTES_MAX,
  type TopKField,
} from "../../../base/record/sketch-shape.ts";
import { Refusal } from "../../../base/reply-errors.ts";
import type { Steps } from "../../jobs/job.ts";
import { cellOf } from "./count-min.ts";
import { DAMAGED_SKETCH, type Sketch } from "./sketch.ts";

export type TopK = Sketch<TopKField>;

export interface TopItem {
  readonly fingerprint: number;
  readonly count: number;
  /** Undefined for an unused entry. */
  readonly name: Buffer | undefined;
}

/** Offsets in an entry of the heap. A cell has the first two. */
const FINGERPRINT = 0;
const COUNT = 4;
const NAME_START = 8;
const NAME_LENGTH = 12;
const NAME_ROOM = 16;
const NAME_ROOM_MIN = 16;
const AT_LIMIT = new Refusal(`ERR ${TOP_K.limits}. Use shorter items`);

const fingerprintOf = (item: Uint8Array): number => Bun.hash.murmur32v2(item, 1919);
const entryAt = ({ shape }: TopK, index: number): number =>
  heapStart(shape) + index * HEAP_ENTRY_BYTES;
const countAt = (sketch: TopK, index: number): number =>
  sketch.word(entryAt(sketch, index) + COUNT);

function nameAt(sketch: TopK, index: number): Buffer | undefined {
  const at = entryAt(sketch, index);
  const room = sketch.word(at + NAME_ROOM);
  if (room === 0) return undefined;
  const start = sketch.word(at + NAME_START);
  const length = sketch.word(at + NAME_LENGTH);
  if (length > Math.min(room, TOP_NAME_BYTES_MAX) || start + room > sketch.shape.nameBytes)
    throw DAMAGED_SKETCH;
  return sketch.read(namesStart(sketch.shape) + start, length);
}

export function topItemAt(sketch: TopK, index: number): TopItem {
  return {
    fingerprint: sketch.word(entryAt(sketch, index) + FINGERPRINT),
    count: countAt(sketch, index),
    name: nameAt(sketch, index),
  };
}

/** Returns the item's index in the heap, or −1. */
export function* findTopItem(sketch: TopK, item: Uint8Array): Steps<number> {
  const fingerprint = fingerprintOf(item);
  for (let index = sketch.shape.k - 1; index >= 0; index--) {
    if (sketch.isStepOver) yield* sketch.pause();
    if (
      sketch.word(entryAt(sketch, index) + FINGERPRINT) === fingerprint &&
      nameAt(sketch, index)?.equals(item)
    )
      return index;
  }
  return -1;
}

/** Returns the items with a count, the most frequent first. */
export function* listTopItems(sketch: TopK): Steps<TopItem[]> {
  const items: TopItem[] = [];
  for (let index = 0, bytes = 0; index < sketch.shape.k; index++) {
    if (sketch.isStepOver) yield* sketch.pause();
    const item = topItemAt(sketch, index);
    if (item.name === undefined || item.count === 0) continue;
    bytes += item.name.length;
    if (bytes > sketch.shape.nameBytes) throw DAMAGED_SKETCH;
    items.push(item);
  }
  return items.sort((a, b) => b.count - a.count);
}

/** Returns the item's largest counter. For an item of the heap, Redis ignores those below the heap's minimum. */
export function* estimateCount(sketch: TopK, item: Uint8Array): Steps<number> {
  const fingerprint = fingerprintOf(item);
  let largest = 0;
  for (let row = 0; row < sketch.shape.depth; row++) {
    if (sketch.isStepOver) yield* sketch.pause();
    const at = cellOf(sketch, item, row) * CELL_BYTES;
    if (sketch.word(at + FINGERPRINT) === fingerprint)
      largest = Math.max(largest, sketch.word(at + COUNT));
  }
  return largest > 0 && largest < countAt(sketch, 0) && (yield* findTopItem(sketch, item)) >= 0
    ? 0
    : largest;
}

/** Spends `units` on the cell at `at`. Returns the item's counter there. */
function contend(
  sketch: TopK,
  at: number,
  fingerprint: number,
  units: number,
  random: () => number,
): number {
  let counter = sketch.word(at + COUNT);
  let left = units;
  if (counter > 0 && sketch.word(at + FINGERPRINT) !== fingerprint) {
    for (; counter > 0; counter--, sketch.work += 8) {
      // The number of units up to the next success has a geometric distribution.
      const spent =
        1 + Math.floor(Math.log1p(-random()) / Math.log1p(-(sketch.shape.decay ** counter)));
      if (!(spent <= left)) {
        if (left < units) sketch.setWord(at + COUNT, counter);
        return 0;
      }
      left -= spent;
    }
    // The unit that has emptied the cell counts, too.
    left++;
  }
  counter = Math.min(COUNTER_MAX, counter + left);
  sketch.setWord(at + FINGERPRINT, fingerprint);
  sketch.setWord(at + COUNT, counter);
  return counter;
}

/** As in Redis, an entry passes an equal child only in its first move. That decides which of equal items is expelled. */
function sink(sketch: TopK, first: number): void {
  const { k } = sketch.shape;
  const count = countAt(sketch, first);
  for (let index = first, child = 2 * index + 1; child < k; index = child, child = 2 * index + 1) {
    if (child + 1 < k && countAt(sketch, child + 1) < countAt(sketch, child)) child++;
    const lead = count - countAt(sketch, child);
    if (lead < 0 || (lead === 0 && index !== first)) return;
    const upper = sketch.read(entryAt(sketch, index), HEAP_ENTRY_BYTES);
    sketch.write(entryAt(sketch, index), sketch.read(entryAt(sketch, child), HEAP_ENTRY_BYTES));
    sketch.write(entryAt(sketch, child), upper);
  }
}

/** Gives the heap's first entry to `item`. Returns the name that it had. */
function replaceLeast(sketch: TopK, item: Uint8Array): Buffer | undefined {
  const expelled = nameAt(sketch, 0);
  const at = entryAt(sketch, 0);
  const room = sketch.word(at + NAME_ROOM);
  if (room === 0 || room < item.length) {
    const { nameBytes } = sketch.shape;
    const larger = Math.max(NAME_ROOM_MIN, 2 * room, item.length);
    if (!sketch.grow({ nameBytes: nameBytes + larger })) throw AT_LIMIT;
    sketch.setWord(at + NAME_START, nameBytes);
    sketch.setWord(at + NAME_ROOM, larger);
  }
  sketch.setWord(at + FINGERPRINT, fingerprintOf(item));
  sketch.setWord(at + NAME_LENGTH, item.length);
  sketch.write(namesStart(sketch.shape) + sketch.word(at + NAME_START), item);
  return expelled;
}

/** Returns the name that the item has expelled from the heap, if any. */
export function* addUnits(
  sketch: TopK,
  item: Uint8Array,
  units: number,
  random: () => number,
): Steps<Buffer | undefined> {
  if (item.length > TOP_NAME_BYTES_MAX) throw AT_LIMIT;
  const fingerprint = fingerprintOf(item);
  let largest = 0;
  for (let row = 0; row < sketch.shape.depth; row++) {
    if (sketch.isStepOver) yield* sketch.pause();
    const at = cellOf(sketch, item, row) * CELL_BYTES;
    largest = Math.max(largest, contend(sketch, at, fingerprint, units, random));
  }
  if (largest < countAt(sketch, 0)) return undefined;
  const found = yield* findTopItem(sketch, item);
  const expelled = found < 0 ? replaceLeast(sketch, item) : undefined;
  const index = Math.max(0, found);
  sketch.setWord(entryAt(sketch, index) + COUNT, largest);
  sink(sketch, index);
  return expelled;
}
