/**
 * The records of frozen memtables in table order, without an object per record.
 *
 * Ranks: every record of all sources has a rank, 0 for the newest. A radix sort orders ranks by the u32 prefix
 * (three counting passes, 11 + 11 + 10 bits); being stable it keeps the newest first, so only runs of one
 * prefix are then compared in full: versions of one key, parts of one key, and 1 in 10^4 by chance.
 *
 * Dirty images are arenas after those of the sources. Their sequences are in their prefixes. PATCH records are left out.
 *
 *   order[i] → rank → arenaOf[rank], recordOf[rank] (offset | mark), sequence = newest of the arena − …
 *
 * Hot: 600k records must be sorted in tens of milliseconds; see bench/micro/flush.bench.ts.
 */

import { assert } from "../../base/assert.ts";
import { compareBytes } from "../../base/bytes/bytes.ts";
import { mergeSort } from "../../base/bytes/merge-sort.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { partNumberOf } from "../../base/record/part-groups.ts";
import {
  CHUNK_SUB_KEY_BYTES,
  expiryAt,
  flagsAt,
  hashAt,
  isOfLogOnly,
  keyBytesAt,
  keyStartAt,
  RecordType,
  slotAt,
  subKeyBytesAt,
  typeAt,
  valueBytesAt,
} from "../../base/record/record.ts";
import { SPACE_COUNT, spaceOfSlot } from "../../base/slots/database.ts";
import { prefixOf, type RecordView } from "../keys/order-key.ts";
import { covers } from "../manifest/range-deletions.ts";
import type { RangeDeletion } from "../manifest/version-edit.ts";
import {
  type FlushSource,
  type ImageSource,
  isDead,
  OFFSET_COUNT_UNKNOWN,
} from "../memtable/flush-source.ts";
import {
  IMAGE_DEAD,
  IMAGE_ORDINAL,
  IMAGE_PREFIX_BYTES,
  IMAGE_ROOM,
  IMAGE_ROOM_MASK,
} from "../memtable/region.ts";

const RADIX_BITS = 11;
const RADIX = 1 << RADIX_BITS;
const RADIX_MASK = RADIX - 1;
/** Runs up to this length are sorted by insertion, longer ones (parts of large values) by merging. */
const INSERTION_MAX = 12;
/** A number of 33 bits and a place in a run of this length fit one double. */
const NUMBERED_MAX = 2 ** 20;
/** Records whose memory is fetched at once. */
const BATCH = 32;
const LINE_WORDS = 16;
/** An arena is numbered in two bytes. */
const ARENAS_MAX = 1 << 16;
/** A sort of more records yields after each source, and after so many records of a pass. */
const STEP_RECORDS = 1 << 19;

export class SortedSources {
  /** Records in order, without RANGE_DELETION, PATCH and RECEIPT records. */
  count = 0;
  /** The RANGE_DELETION records that no newer one covers, ascending by sequence. */
  readonly rangeDeletions: RangeDeletion[] = [];
  /** Only keeps the reads of #touch alive. */
  touched = 0;
  readonly #arenas: Uint8Array[] = [];
  readonly #words: Int32Array[] = [];
  /** Per rank: which arena, and the entry of its offsets. */
  readonly #arenaOf: Uint16Array;
  readonly #entryOf: Uint32Array;
  /** Per arena: the sequence of the record with rank r is sequenceBase − r; that of an image sequenceBase + its ordinal. */
  readonly #sequenceBase: number[] = [];
  readonly #sourceCount: number;
  #prefixes: Uint32Array;
  #order: Uint32Array;
  /** Only until the sort: the key space by rank, all of them ORed, and the next rank. */
  readonly #spaces: Uint16Array;
  #allSpaces = 0;
  #rank = 0;

  /** Takes the sources oldest first. Borrows their memory. */
  static *inSteps(sources: readonly FlushSource[]): Generator<number, SortedSources, void> {
    const sorted = new SortedSources(sources);
    yield* sorted.#sort(sources);
    return sorted;
  }

  /** As inSteps(), at once. */
  static of(sources: readonly FlushSource[]): SortedSources {
    const sorted = new SortedSources(sources);
    for (const _ of sorted.#sort(sources));
    return sorted;
  }

  private constructor(sources: readonly FlushSource[]) {
    let total = 0;
    for (const source of sources) {
      this.#addArena(source.bytes);
      total += source.recordCount - source.firstRecord;
      for (const { count } of source.images ?? []) total += count;
    }
    this.#sourceCount = sources.length;
    this.#arenaOf = new Uint16Array(total);
    this.#entryOf = new Uint32Array(total);
    this.#prefixes = new Uint32Array(total);
    this.#order = new Uint32Array(total);
    this.#spaces = new Uint16Array(total);
  }

  *#sort(sources: readonly FlushSource[]): Generator<number, void, void> {
    for (let s = sources.length - 1; s >= 0; s--) {
      for (const images of sources[s]!.images ?? []) this.#addImages(sources[s]!, images);
      this.#addRecords(sources[s]!, s, this.rangeDeletions);
      if (this.#rank > STEP_RECORDS) yield 0;
    }
    this.rangeDeletions.reverse();
    const byPrefix = yield* radixSort(this.#prefixes, this.#order, this.count);
    const sorted =
      this.#allSpaces === 0 ? byPrefix : sortBySpace(byPrefix, this.#spaces, this.count);
    freeBuffer(this.#spaces);
    this.#prefixes = sorted.keys;
    this.#order = sorted.values;
    for (let at = this.#sortRuns(0); at < this.count; at = this.#sortRuns(at)) yield 0;
  }

  #addArena(bytes: SharedArrayBuffer): number {
    assert(this.#arenas.length < ARENAS_MAX, "more arenas than two bytes can number");
    this.#words.push(new Int32Array(bytes));
    return this.#arenas.push(new Uint8Array(bytes)) - 1;
  }

  #addRecords(source: FlushSource, arena: number, deletions: RangeDeletion[]): void {
    const words = this.#words[arena]!;
    const entries = new Uint32Array(source.offsets);
    const dead = source.dead === undefined ? undefined : new Uint8Array(source.dead);
    let rank = this.#rank;
    this.#sequenceBase[arena] = source.firstSequence + source.recordCount - 1 + rank;
    for (let ordinal = source.recordCount - 1; ordinal >= source.firstRecord; ordinal--, rank++) {
      const entry = entries[ordinal]!;
      const offset = entry & ~OFFSET_COUNT_UNKNOWN;
      if (dead !== undefined && entry === offset && isDead(dead, offset)) continue;
      const type = typeAt(words, offset);
      if (type === RecordType.RANGE_DELETION) {
        const older = readRangeDeletion(words, offset, source.firstSequence + ordinal);
        if (!deletions.some((newer) => covers(newer, older))) deletions.push(older);
      } else if (!isOfLogOnly(type)) this.#add(rank, arena, words, entry);
    }
    this.#rank = rank;
  }

  #addImages(source: FlushSource, { bytes, end }: ImageSource): void {
    const arena = this.#addArena(bytes);
    const words = this.#words[arena]!;
    const skipped = source.dead === undefined ? 0 : IMAGE_DEAD;
    this.#sequenceBase[arena] = source.firstSequence;
    for (let offset = IMAGE_PREFIX_BYTES; offset < end;) {
      const room = words[(offset >>> 2) + IMAGE_ROOM]!;
      if ((room & skipped) === 0) this.#add(this.#rank++, arena, words, offset);
      offset += (room & IMAGE_ROOM_MASK) + IMAGE_PREFIX_BYTES;
    }
  }

  #add(rank: number, arena: number, words: Int32Array, entry: number): void {
    const offset = entry & ~OFFSET_COUNT_UNKNOWN;
    const slot = slotAt(words, offset);
    const space = spaceOfSlot(slot);
    this.#arenaOf[rank] = arena;
    this.#entryOf[rank] = entry;
    this.#spaces[rank] = space;
    this.#allSpaces |= space;
    this.#prefixes[this.count] = prefixOf(slot, hashAt(words, offset));
    this.#order[this.count++] = rank;
  }

  /** Gives its memory back now: some megabytes, several times a second. Nothing may be done with it any more. */
  free(): void {
    for (const view of [this.#arenaOf, this.#entryOf, this.#prefixes, this.#order])
      freeBuffer(view);
  }

  /** Prefix of the i-th record. */
  prefix(i: number): number {
    return this.#prefixes[i]!;
  }

  /** Which source the i-th record is from. REQUIRES: it is no image. */
  sourceOf(i: number): number {
    return this.#arenaOf[this.#order[i]!]!;
  }

  sequence(i: number): number {
    return this.#sequenceOf(this.#order[i]!);
  }

  #sequenceOf(rank: number): number {
    const arena = this.#arenaOf[rank]!;
    const base = this.#sequenceBase[arena]!;
    if (arena < this.#sourceCount) return base - rank;
    return base + this.#words[arena]![(this.#entryOf[rank]! >>> 2) + IMAGE_ORDINAL]!;
  }

  isMarked(i: number): boolean {
    return (this.#entryOf[this.#order[i]!]! & OFFSET_COUNT_UNKNOWN) !== 0;
  }

  /** Fills `view` with the i-th record, but for its fingerprint. Fast when called for ascending i. */
  read(i: number, view: RecordView): void {
    if (i % BATCH === 0) this.#touch(i);
    const rank = this.#order[i]!;
    const arena = this.#arenaOf[rank]!;
    const words = this.#words[arena]!;
    const offset = this.#entryOf[rank]! & ~OFFSET_COUNT_UNKNOWN;
    const bytes = this.#arenas[arena]!;
    view.bytes = bytes;
    view.type = typeAt(words, offset);
    view.flags = flagsAt(words, offset);
    view.slot = slotAt(words, offset);
    view.hash = hashAt(words, offset);
    view.expiry = expiryAt(words, offset);
    view.sequence = this.#sequenceOf(rank);
    const keyStart = keyStartAt(words, offset);
    const keyEnd = keyStart + keyBytesAt(words, offset);
    const subKeyBytes = subKeyBytesAt(words, offset);
    view.keyStart = keyStart;
    view.keyEnd = keyEnd;
    view.subKeyStart = keyEnd;
    view.subKeyEnd = keyEnd + subKeyBytes;
    view.valueStart = keyEnd + subKeyBytes;
    view.valueEnd = keyEnd + subKeyBytes + valueBytesAt(words, offset);
    view.fingerprint = 0;
  }

  /** Whether records i and i + 1 have the same key and sub-key. */
  sameAsNext(i: number): boolean {
    if (i + 1 >= this.count || this.#prefixes[i] !== this.#prefixes[i + 1]) return false;
    return this.#compare(this.#order[i]!, this.#order[i + 1]!) === 0;
  }

  /**
   * Reads one word of each cache line of the records from i on. In table order every record is a cache miss;
   * here the processor overlaps them, while a record that is being written out keeps it busy.
   */
  #touch(i: number): void {
    const end = Math.min(i + BATCH, this.count);
    let sum = 0;
    for (let next = i; next < end; next++) {
      const rank = this.#order[next]!;
      const words = this.#words[this.#arenaOf[rank]!]!;
      const word = this.#entryOf[rank]! >>> 2;
      sum ^= words[word]! ^ words[word + LINE_WORDS]! ^ words[word + 2 * LINE_WORDS]!;
    }
    this.touched = sum;
  }

  /** Sorts the runs of one step. Returns the start of the next run. */
  #sortRuns(first: number): number {
    const prefixes = this.#prefixes;
    const count = this.count;
    const stepEnd = Math.min(count, first + STEP_RECORDS);
    let start = first;
    while (start < stepEnd) {
      const prefix = prefixes[start]!;
      let end = start + 1;
      while (end < count && prefixes[end] === prefix) end++;
      if (end - start > 1) this.#sortRun(start, end);
      start = end;
    }
    return start;
  }

  #sortRun(start: number, end: number): void {
    const order = this.#order;
    let sorted = true;
    for (let i = start + 1; i < end && sorted; i++) {
      sorted = this.#compareVersions(order[i - 1]!, order[i]!) <= 0;
    }
    if (sorted) return;
    if (end - start > INSERTION_MAX) {
      this.#mergeSort(start, end);
      return;
    }
    for (let i = start + 1; i < end; i++) {
      const rank = order[i]!;
      let at = i;
      while (at > start && this.#compareVersions(order[at - 1]!, rank) > 0) {
        order[at] = order[at - 1]!;
        at--;
      }
      order[at] = rank;
    }
  }

  /**
   * A long run is the parts of one version of one key as a rule. Sorted by their numbers first, they need one comparison of keys
   * each. Both sorts are stable.
   */
  #mergeSort(start: number, end: number): void {
    const run = this.#order.subarray(start, end);
    if (run.length <= NUMBERED_MAX) {
      const ranks = run.slice();
      const places = new Float64Array(run.length);
      for (let i = 0; i < run.length; i++) places[i] = this.#numberOf(ranks[i]!) * NUMBERED_MAX + i;
      places.sort();
      for (let i = 0; i < run.length; i++) run[i] = ranks[places[i]! % NUMBERED_MAX]!;
    }
    mergeSort(run, (a, b) => this.#compareVersions(a, b));
  }

  /** The number of a part plus 1; 0 for any other record. */
  #numberOf(rank: number): number {
    const arena = this.#arenaOf[rank]!;
    const words = this.#words[arena]!;
    const offset = this.#entryOf[rank]! & ~OFFSET_COUNT_UNKNOWN;
    if (subKeyBytesAt(words, offset) !== CHUNK_SUB_KEY_BYTES) return 0;
    return (
      partNumberOf(this.#arenas[arena]!, keyStartAt(words, offset) + keyBytesAt(words, offset)) + 1
    );
  }

  /** As compare(), and the newer of two versions first. Ranks do not tell that of images. */
  #compareVersions(a: number, b: number): number {
    return this.#compare(a, b) || this.#sequenceOf(b) - this.#sequenceOf(a);
  }

  /** Order of two records of one prefix, without their sequences. */
  #compare(a: number, b: number): number {
    const aArena = this.#arenaOf[a]!;
    const bArena = this.#arenaOf[b]!;
    const aWords = this.#words[aArena]!;
    const bWords = this.#words[bArena]!;
    const aOffset = this.#entryOf[a]! & ~OFFSET_COUNT_UNKNOWN;
    const bOffset = this.#entryOf[b]! & ~OFFSET_COUNT_UNKNOWN;
    const slotOrder = slotAt(aWords, aOffset) - slotAt(bWords, bOffset);
    if (slotOrder !== 0) return slotOrder;
    const hashOrder = hashAt(aWords, aOffset) - hashAt(bWords, bOffset);
    if (hashOrder !== 0) return hashOrder;
    const aBytes = this.#arenas[aArena]!;
    const bBytes = this.#arenas[bArena]!;
    const aKey = keyStartAt(aWords, aOffset);
    const bKey = keyStartAt(bWords, bOffset);
    const aLength = keyBytesAt(aWords, aOffset);
    const bLength = keyBytesAt(bWords, bOffset);
    const order = compareBytes(aBytes, aKey, bBytes, bKey, Math.min(aLength, bLength));
    if (order !== 0) return order;
    if (aLength !== bLength) return aLength - bLength;
    const aSubLength = subKeyBytesAt(aWords, aOffset);
    const bSubLength = subKeyBytesAt(bWords, bOffset);
    const common = Math.min(aSubLength, bSubLength);
    const subOrder = compareBytes(aBytes, aKey + aLength, bBytes, bKey + bLength, common);
    return subOrder !== 0 ? subOrder : aSubLength - bSubLength;
  }
}

const readRangeDeletion = (words: Int32Array, offset: number, sequence: number): RangeDeletion => {
  const bytes = new DataView(words.buffer);
  const value =
    keyStartAt(words, offset) + keyBytesAt(words, offset) + subKeyBytesAt(words, offset);
  const startSlot = bytes.getUint16(value, true);
  return { sequence, startSlot, endSlot: bytes.getUint16(value + 2, true) };
};

interface Pairs {
  readonly keys: Uint32Array;
  readonly values: Uint32Array;
}

/** Sorts pairs by `spaces[value]`, stably. Frees the pairs that it is given. */
const sortBySpace = ({ keys, values }: Pairs, spaces: Uint16Array, count: number): Pairs => {
  const starts = new Uint32Array(SPACE_COUNT + 1);
  for (let i = 0; i < count; i++) starts[spaces[values[i]!]! + 1]!++;
  for (let space = 1; space < SPACE_COUNT; space++) starts[space]! += starts[space - 1]!;
  const sorted = { keys: new Uint32Array(count), values: new Uint32Array(count) };
  for (let i = 0; i < count; i++) {
    const at = starts[spaces[values[i]!]!]!++;
    sorted.keys[at] = keys[i]!;
    sorted.values[at] = values[i]!;
  }
  freeBuffer(keys);
  freeBuffer(values);
  return sorted;
};

/** Returns for each pass and digit where its keys begin. */
const digitStarts = (keys: Uint32Array, count: number): Uint32Array => {
  const starts = new Uint32Array(3 * RADIX);
  for (let i = 0; i < count; i++) {
    const key = keys[i]!;
    starts[key & RADIX_MASK]!++;
    starts[RADIX + ((key >>> RADIX_BITS) & RADIX_MASK)]!++;
    starts[2 * RADIX + (key >>> (2 * RADIX_BITS))]!++;
  }
  for (let pass = 0; pass < 3; pass++) {
    let sum = 0;
    for (let i = pass * RADIX; i < (pass + 1) * RADIX; i++) {
      const size = starts[i]!;
      starts[i] = sum;
      sum += size;
    }
  }
  return starts;
};

/** Moves the pairs of one step to the places of their digits. */
const distribute = (
  from: Pairs,
  to: Pairs,
  starts: Uint32Array,
  pass: number,
  first: number,
): void => {
  const { keys, values } = from;
  const { keys: toKeys, values: toValues } = to;
  const shift = pass * RADIX_BITS;
  const base = pass * RADIX;
  const end = Math.min(first + STEP_RECORDS, keys.length, toKeys.length);
  for (let i = first; i < end; i++) {
    const key = keys[i]!;
    const at = starts[base + ((key >>> shift) & RADIX_MASK)]!++;
    toKeys[at] = key;
    toValues[at] = values[i]!;
  }
};

/** Sorts `count` pairs by key, stably. Uses the arrays it is given as scratch. */
function* radixSort(
  keys: Uint32Array,
  values: Uint32Array,
  count: number,
): Generator<number, Pairs, void> {
  const starts = digitStarts(keys, count);
  let from: Pairs = { keys, values };
  let to: Pairs = { keys: new Uint32Array(count), values: new Uint32Array(count) };
  for (let pass = 0; pass < 3; pass++) {
    for (let first = 0; first < count; first += STEP_RECORDS) {
      if (count > STEP_RECORDS) yield 0;
      distribute(from, to, starts, pass, first);
    }
    [from, to] = [to, from];
  }
  freeBuffer(to.keys);
  freeBuffer(to.values);
  return from;
}
