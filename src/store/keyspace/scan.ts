/**
 * Keys in (slot, order hash) order, merged from memory and tables, one page at a time.
 *
 * A cursor is the position slot * 2^32 + hash at which the next page starts; 0 starts and ends a scan. It holds
 * no state anywhere, so it stays valid after a restart: a key that exists during the whole scan is returned at
 * least once, all keys of one position together. No page costs more than a bounded number of records.
 * Slots count from the first one of the key space.
 *
 * A pattern drops most other keys where they are stored, before they are merged, looked up or copied. The rest count as keys of the page.
 */

import { lowerBound } from "../../base/binary-search.ts";
import { countWork } from "../../base/progress.ts";
import type { HashSeed } from "../../base/record/order-hash.ts";
import {
  CHUNK_SUB_KEY_BYTES,
  hashAt,
  keyBytesAt,
  keyStartAt,
  RecordType,
  slotAt,
  typeAt,
} from "../../base/record/record.ts";
import { endSlotOf, firstSlotOf, STORED_SLOT_COUNT } from "../../base/slots/database.ts";
import { SLOT_COUNT, type SlotHash } from "../../base/slots/slot.ts";
import type { Glob } from "../../base/text/glob.ts";
import { BlockBuffers } from "../../lsm/keys/block-buffer.ts";
import type { RecordIterator } from "../../lsm/keys/iterator.ts";
import {
  emptyQuery,
  isLiveType,
  type KeyQuery,
  ownQuery,
  positionOf,
  prefixOf,
  RecordView,
  SLOT_POSITIONS,
  slotOfPosition,
} from "../../lsm/keys/order-key.ts";
import type { Lsm } from "../../lsm/lsm.ts";
import { isDead, OFFSET_COUNT_UNKNOWN } from "../../lsm/memtable/flush-source.ts";
import { CHAIN_COUNT, SLOT_CHAINS } from "../../lsm/memtable/memory-segment.ts";
import type { Memtable } from "../../lsm/memtable/memtable.ts";
import { ColdReadError } from "../../lsm/table/table-iterator.ts";
import { FindStatus } from "../../lsm/table/table-reader.ts";
import type { KeyCounts } from "../log/key-counts.ts";
import type { Resident } from "../log/resident.ts";
import type { Segments } from "../log/segments.ts";
import type { SlotMoves } from "../log/slot-moves.ts";
import { Postponed } from "../units/interrupt.ts";
import { KeyPattern } from "./key-pattern.ts";
import { ScannedKey } from "./scanned-key.ts";

/** Cursors are below. */
export const POSITIONS = SLOT_COUNT * SLOT_POSITIONS;
/** A page of a scan ends behind the key or element with which it reaches so many bytes. */
export const SCAN_BYTES_MAX = 512 * 1024;
/** With a double here, the compiler discards the code of a page again and again (`bench commands --only scan`). */
const CHAIN_POSITIONS = (SLOT_POSITIONS / SLOT_CHAINS) | 0;
/** Records of tables that one page looks at beyond what it returns: tombstones, chunks, overwritten ones. */
const EXAMINED_MAX = 4096;
/** Pages without a key after which the search for a random one goes on in another turn. */
const RANDOM_PAGES_MAX = 8;
/** Longer than any part's sub-key and made of the highest bytes. */
const BEHIND_ALL_PARTS = Buffer.alloc(CHUNK_SUB_KEY_BYTES + 1, 0xff);
/** Shorter chains are sorted anew for each page. */
const REMEMBERED_MIN = 256;
/** A candidate's place in its chain: hash below the chain's bits * ORDER_STEP + index; exact below 2^53. */
const ORDER_STEP = 2 ** 27;
const ORDER_INITIAL = 64;
/** Sorting so many candidates by insertion is faster than a view and a call of the runtime. */
const INSERTED_MAX = 12;

/** Cursors of a key space are below this. */
export const positionsOf = (space: number): number =>
  (endSlotOf(space) - firstSlotOf(space)) * SLOT_POSITIONS;

export interface ScanScope {
  /** The position at which the scan ends. */
  readonly limit?: number | undefined;
  readonly glob?: Glob | undefined;
  readonly accepts?: RecordTest | undefined;
}

/** Chooses keys by the type and the content of their records. The others cost no copy, and do not count as keys of the page. */
export type RecordTest = (view: RecordView) => boolean;

/** Takes copies of records. */
export interface RecordCopies {
  length: number;
  add(view: RecordView): void;
}

export interface ScanPage {
  /** Cursor of the next page; 0: this was the last one. */
  readonly next: number;
  readonly keys: ScannedKey[];
}

/**
 * Records of one chain of all unflushed segments: the first of each key in each segment, and older ones. A whole scan
 * passes tens of thousands of chains, nearly all with a record or two: their arrays are used again.
 */
class Candidates {
  chain = -1;
  count = 0;
  /** Whether sift() has left only keys that match. */
  hasOnlyMatches = false;
  /** Segment number and head of the chain, for each segment that has the chain. */
  heads: readonly number[] = [];
  readonly residents: Resident[] = [];
  readonly offsets: number[] = [];
  /** The first `count`, ascending: position within the chain * ORDER_STEP + index into the other two. */
  order = new Float64Array(ORDER_INITIAL);
  #resident: Resident | undefined = undefined;

  /** Empties the list, for another chain. */
  begin(chain: number): void {
    this.chain = chain;
    this.count = 0;
    this.hasOnlyMatches = false;
  }

  addAll(resident: Resident): void {
    this.#resident = resident;
    resident.memory.eachInChain(this.chain, this.#add);
  }

  /** Removes the candidates that the pattern drops. */
  sift(pattern: KeyPattern): void {
    let kept = 0;
    for (let index = 0; index < this.count; index++) {
      const { words, bytes } = this.residents[index]!.segment;
      const offset = this.offsets[index]!;
      const start = keyStartAt(words, offset);
      if (!pattern.drops(bytes, start, start + keyBytesAt(words, offset)))
        this.order[kept++] = this.order[index]!;
    }
    this.count = kept;
    this.hasOnlyMatches = !pattern.isOverdue;
  }

  sort(): void {
    const { order, count } = this;
    if (count > INSERTED_MAX) {
      order.subarray(0, count).sort();
      return;
    }
    for (let index = 1; index < count; index++) {
      const value = order[index]!;
      let at = index;
      for (; at > 0 && order[at - 1]! > value; at--) order[at] = order[at - 1]!;
      order[at] = value;
    }
  }

  readonly #add = (offset: number): void => {
    const index = this.count++;
    if (index === this.order.length) {
      const grown = new Float64Array(index * 2);
      grown.set(this.order);
      this.order = grown;
    }
    const resident = this.#resident!;
    const place = hashAt(resident.segment.words, offset) & (CHAIN_POSITIONS - 1);
    this.order[index] = place * ORDER_STEP + index;
    this.residents[index] = resident;
    this.offsets[index] = offset;
  };
}

export interface ScanParts {
  readonly lsm: Lsm;
  readonly memtable: Memtable;
  readonly counts: KeyCounts;
  readonly segments: Segments;
  readonly slotMoves: SlotMoves;
  readonly seed: HashSeed;
  readonly slotHash: SlotHash;
}

export class KeyScan {
  /** The latest expiry of all keys that were skipped because they had expired. */
  latestExpired = 0;
  readonly #parts: ScanParts;
  readonly #selection: { readonly space: number };
  readonly #query = emptyQuery();
  readonly #buffers = new BlockBuffers();
  readonly #view = new RecordView();
  /** Number of table records that the current page has read. */
  #examined = 0;
  /** Bytes of the keys of the current page. */
  #keyBytes = 0;
  #bytesMax = SCAN_BYTES_MAX;
  /** Undefined unless pageWithCopies() runs. */
  #copies: RecordCopies | undefined = undefined;
  /** Undefined if the current page wants all keys. */
  #pattern: KeyPattern | undefined = undefined;
  #accepts: RecordTest | undefined = undefined;
  /** Live keys of the current page that the pattern has not dropped, and does not match. */
  #missCount = 0;
  /** The time at which the current page decides what has expired. */
  #nowMs = 0;
  /** The position up to which addTableKeys() has added all keys. */
  #tablesEnd = 0;
  #candidates = new Candidates();
  /** The long chain that was sorted last. The keys of one hash tag form such a chain, and take many pages. */
  #remembered: Candidates | undefined = undefined;

  readonly #hasLeft = (slot: number): boolean => this.#parts.slotMoves.hasLeft(slot);

  /** All methods work on the key space that `selection` names when they are called. */
  constructor(parts: ScanParts, selection: { readonly space: number }) {
    this.#selection = selection;
    this.#parts = parts;
  }

  /**
   * Returns live keys from position `cursor` on: at least `count`, unless the keys or the work allowed for a page end first.
   *
   * `isSettled` means that no open unit has written, so the result may be remembered.
   */
  page(
    cursor: number,
    count: number,
    nowMs: number,
    isSettled: boolean,
    { limit = POSITIONS, glob, accepts }: ScanScope = {},
  ): ScanPage {
    const { space } = this.#selection;
    const { seed, slotHash } = this.#parts;
    this.#accepts = accepts;
    this.#pattern =
      glob === undefined || glob.isEverything ? undefined : new KeyPattern(glob, count);
    const [from, to] = this.#pattern?.placeIn(space, seed, slotHash) ?? [
      0,
      Number.POSITIVE_INFINITY,
    ];
    const base = positionOf(firstSlotOf(space), 0);
    const end = Math.min(base + limit, base + positionsOf(space), to);
    const { next, keys } = this.#page(Math.max(base + cursor, from), count, nowMs, isSettled, end);
    if (base > 0) for (const key of keys) key.position -= base;
    return { next: next === 0 ? 0 : next - base, keys };
  }

  /**
   * As page() in the first key space, with expired keys. Copies the records of plain strings, which saves a lookup of each.
   * The copies count for `bytesMax`. REQUIRES: no open unit has written.
   */
  pageWithCopies(
    cursor: number,
    bounds: { readonly count: number; readonly bytesMax: number; readonly limit: number },
    copies: RecordCopies,
  ): ScanPage {
    copies.length = 0;
    this.#pattern = this.#accepts = undefined;
    this.#copies = copies;
    this.#bytesMax = bounds.bytesMax;
    try {
      return this.#page(cursor, bounds.count, 0, true, bounds.limit);
    } finally {
      this.#copies = undefined;
      this.#bytesMax = SCAN_BYTES_MAX;
    }
  }

  /** As page(), with positions that count from the first slot of all. */
  #page(cursor: number, count: number, nowMs: number, isSettled: boolean, limit: number): ScanPage {
    const keys: ScannedKey[] = [];
    if (cursor >= limit) return { next: 0, keys };
    const tables = this.#tablesFrom(cursor);
    const unflushed = this.#parts.segments.unflushed;
    this.#examined = this.#keyBytes = this.#missCount = 0;
    this.#candidates.residents.length = 0;
    this.#nowMs = nowMs;
    let position = cursor;
    while (position < limit) {
      countWork(1);
      const chain = this.#nextChain(unflushed, position, limit, tables);
      if (chain * CHAIN_POSITIONS >= limit) return { next: 0, keys };
      const start = Math.max(position, chain * CHAIN_POSITIONS);
      const room = count - keys.length - this.#missCount;
      const candidates = this.#candidatesOf(unflushed, chain, isSettled);
      // The chains of a slot that only tables have are read in one run.
      const endChain =
        candidates.count === 0
          ? firstUsedChain(unflushed, chain + 1, (chain | (SLOT_CHAINS - 1)) + 1)
          : chain + 1;
      const end = Math.min(endChain * CHAIN_POSITIONS, limit);
      if (candidates.count === 0) {
        this.#keyBytes = this.#addTableKeys(keys, tables, end, room);
        position = this.#tablesEnd;
      } else {
        const fromTables: ScannedKey[] = [];
        this.#addTableKeys(fromTables, tables, end, room);
        position = this.#merge(keys, fromTables, candidates, start, room);
      }
      if (position < end || keys.length + this.#missCount >= count || this.#isSpent(this.#keyBytes))
        break;
    }
    return { next: position < limit ? position : 0, keys };
  }

  /** Whether a page with keys of `keyBytes` has done all the work that it may. */
  #isSpent(keyBytes: number): boolean {
    return (
      this.#examined > EXAMINED_MAX || keyBytes >= this.#bytesMax || this.#pattern?.isSpent === true
    );
  }

  /**
   * Returns a live key near a random position. If the work allowed for a call ends first, returns no key, and in `next` the
   * cursor to go on from. A slot is chosen by its number of keys, so that keys with a hash tag are as likely as others.
   */
  randomKey(random: number, nowMs: number, isSettled: boolean): { key?: Buffer; next: number } {
    const start = this.#randomPosition(random);
    const slotStart = positionOf(slotOfPosition(start), 0);
    let pages = RANDOM_PAGES_MAX;
    for (const from of [start, slotStart, 0]) {
      let cursor = from;
      do {
        const page = this.page(cursor, 1, nowMs, isSettled);
        const found = page.keys[0];
        // If no key follows in this slot, one before the position will do.
        const isFar =
          from === start && from !== 0 && isBehind(found?.position ?? page.next, slotStart);
        if (isFar) break;
        if (found !== undefined) return { key: found.key, next: 0 };
        cursor = page.next;
        if (--pages === 0) return { next: cursor };
      } while (cursor !== 0);
    }
    return { next: 0 };
  }

  #randomPosition(random: number): number {
    const { counts, slotMoves } = this.#parts;
    const { space } = this.#selection;
    const first = firstSlotOf(space);
    const slotCount = endSlotOf(space) - first;
    const total = sumKnownKeys(counts, slotMoves, first, slotCount);
    // No key is known to exist, but there may be some among the unresolved records.
    if (total === 0) return Math.floor(random * positionsOf(space));
    const rank = random * total;
    const slot = lowerBound(keysBefore, slotCount, Math.floor(rank) + 1) - 1;
    const share = (rank - keysBefore[slot]!) / (keysBefore[slot + 1]! - keysBefore[slot]!);
    return positionOf(slot, Math.floor(share * SLOT_POSITIONS));
  }

  /**
   * Counts the keys that unresolved records add, in one slot or in all. `settles` keeps the result in the counts; it must be
   * false while a unit is open that has written and could still be taken back.
   */
  unresolvedKeys(settles: boolean, slot?: number): number {
    let total = 0;
    const cold: KeyQuery[] = [];
    for (const resident of this.#parts.segments.unflushed) {
      const { memory } = resident;
      if (memory.unknownCounts === 0) continue;
      // Tables hold the marked records themselves, and the flush has not told the counts yet.
      if (memory.firstSequence < this.#parts.lsm.flushedSequence) {
        throw new Postponed(this.#parts.segments.flush());
      }
      const deltas = new Float64Array(STORED_SLOT_COUNT);
      for (let at = memory.resolvedRecords; at < memory.recordCount; at++) {
        const entry = memory.offsets[at]!;
        if ((entry & OFFSET_COUNT_UNKNOWN) === 0) continue;
        const offset = entry & ~OFFSET_COUNT_UNKNOWN;
        const delta = this.#markDelta(resident, offset, cold);
        deltas[slotAt(resident.segment.words, offset)]! += delta;
      }
      if (cold.length > 0) continue;
      if (settles && this.#parts.segments.maySettle(resident)) {
        this.#parts.counts.resolve(memory, memory.recordCount, deltas);
      } else {
        total += slot === undefined ? this.#sumVisible(deltas) : deltas[slot]!;
      }
    }
    if (cold.length > 0) throw new ColdReadError(() => this.#parts.lsm.prefetch(cold));
    return total;
  }

  #sumVisible(deltas: Float64Array): number {
    const { counts, slotMoves } = this.#parts;
    return counts.visible(this.#selection.space, slotMoves, deltas);
  }

  /** What the record at `offset` adds to the number of keys; one that tables must be read for goes to `cold`. */
  #markDelta(resident: Resident, offset: number, cold: KeyQuery[]): number {
    countWork(1);
    const { memtable } = this.#parts;
    // The keys of its slot were deleted after it was written.
    if (!memtable.isVisible(resident.memory.positionOf(offset))) return 0;
    const live = isLiveType(typeAt(resident.segment.words, offset)) ? 1 : 0;
    this.#queryAt(resident, offset);
    const status = this.#parts.lsm.find(this.#query, this.#view);
    if (status === FindStatus.COLD) cold.push(ownQuery(this.#query));
    return live - (status === FindStatus.FOUND && isLiveType(this.#view.type) ? 1 : 0);
  }

  #tablesFrom(cursor: number): RecordIterator {
    this.#buffers.reclaim();
    const names =
      this.#copies === undefined ? { sieve: this.#pattern, buffers: this.#buffers } : undefined;
    const iterator = this.#parts.lsm.iterator(this.#hasLeft, names);
    iterator.seek(cursor);
    return iterator;
  }

  /** The first chain at or after `position` in which memory or tables have anything; none before `limit`: its chain. */
  #nextChain(
    unflushed: readonly Resident[],
    position: number,
    limit: number,
    tables: RecordIterator,
  ): number {
    const limitChain = Math.ceil(limit / CHAIN_POSITIONS);
    const view = tables.isValid() ? tables.current : undefined;
    const tableChain =
      view === undefined
        ? CHAIN_COUNT
        : Math.floor(positionOf(view.slot, view.hash) / CHAIN_POSITIONS);
    const start = (position / CHAIN_POSITIONS) | 0;
    const chain = firstUsedChain(unflushed, start, Math.min(tableChain, limitChain) | 0);
    countWork(Math.max(0, chain - start) >>> 5);
    return chain;
  }

  /** Records of one chain of the unflushed segments, sorted by position; valid until the next call. */
  #candidatesOf(unflushed: readonly Resident[], chain: number, isSettled: boolean): Candidates {
    const candidates = this.#candidates;
    const remembered = this.#remembered;
    if (remembered?.chain === chain && isSameList(remembered.heads, headsOf(unflushed, chain)))
      return remembered;
    candidates.begin(chain);
    for (const resident of unflushed) {
      if (!resident.memory.usedChains.has(chain)) continue;
      const first = candidates.count;
      candidates.addAll(resident);
      if (isSettled && this.#areAllGone(candidates, first)) {
        resident.memory.usedChains.delete(chain);
        this.#examined += candidates.count - first;
        candidates.count = first;
      }
    }
    // A long chain is kept for other patterns, too.
    if (this.#pattern !== undefined && candidates.count <= REMEMBERED_MIN)
      candidates.sift(this.#pattern);
    candidates.sort();
    // Records are only ever added to a chain, and the newest one is its head: the same heads, the same records.
    if (isSettled && candidates.count > REMEMBERED_MIN) {
      candidates.heads = headsOf(unflushed, chain);
      this.#remembered = candidates;
      this.#candidates = new Candidates();
    }
    return candidates;
  }

  /** Returns true if the keys of the candidates from `first` on are few, and all deleted. A queue or FLUSHDB leaves many such chains. */
  #areAllGone({ residents, offsets, count }: Candidates, first: number): boolean {
    const { memtable } = this.#parts;
    if (count - first > EXAMINED_MAX) return false;
    for (let index = first; index < count; index++) {
      const resident = residents[index]!;
      const offset = offsets[index]!;
      const { memory } = resident;
      const isLive =
        isLiveType(typeAt(resident.segment.words, offset)) && !isDead(memory.dead, offset);
      if (isLive && memtable.isVisible(memory.positionOf(offset))) return false;
      countWork(1);
      this.#queryAt(resident, offset);
      const newest = memtable.find(this.#query, this.#query.hash);
      if (newest !== 0 && isLiveType(memtable.typeAt(newest))) return false;
    }
    return true;
  }

  /**
   * Appends up to `room` keys, all of one position or none, of memory and tables; returns where the next ones start.
   */
  #merge(
    keys: ScannedKey[],
    fromTables: readonly ScannedKey[],
    candidates: Candidates,
    start: number,
    room: number,
  ): number {
    const { order, count } = candidates;
    const base = candidates.chain * CHAIN_POSITIONS;
    const full = keys.length + room;
    let at = lowerBound(order, count, (start - base) * ORDER_STEP);
    let table = 0;
    let looked = 0;
    let previous = -1;
    let next = this.#tablesEnd;
    for (;;) {
      const inMemory =
        at < count ? base + Math.floor(order[at]! / ORDER_STEP) : Number.POSITIVE_INFINITY;
      const inTables =
        table < fromTables.length ? fromTables[table]!.position : Number.POSITIVE_INFINITY;
      const position = Math.min(inMemory, inTables);
      if (position >= this.#tablesEnd) break;
      const isFull =
        keys.length >= full || looked > EXAMINED_MAX || this.#keyBytes >= this.#bytesMax;
      const isOverdue = looked > 0 && this.#pattern?.isOverdue === true;
      if ((isFull || isOverdue) && position !== previous) {
        next = position;
        break;
      }
      previous = position;
      if (inTables === position) {
        this.#keyBytes += fromTables[table]!.pageBytes;
        keys.push(fromTables[table++]!);
      } else {
        looked++;
        this.#addIfNewest(keys, candidates, order[at++]! & (ORDER_STEP - 1));
      }
    }
    this.#examined += looked;
    return next;
  }

  /** Appends the key of a candidate if that is live, and its newest record lies in the candidate's segment. */
  #addIfNewest(keys: ScannedKey[], candidates: Candidates, index: number): void {
    const { memtable } = this.#parts;
    const resident = candidates.residents[index]!;
    const offset = candidates.offsets[index]!;
    this.#queryAt(resident, offset);
    if (!candidates.hasOnlyMatches && !this.#matches(this.#query)) return;
    const newest = memtable.find(this.#query, this.#query.hash);
    // The key is in the chain of each segment that it was written to; the newest one speaks for it.
    if (newest === 0 || memtable.segmentAt(newest) !== resident.memory) return;
    const view = this.#view;
    memtable.view(newest, view);
    if (!this.#isCandidate(view)) return;
    if (this.#parts.slotMoves.isImporting(view.slot)) return;
    const position = positionOf(view.slot, view.hash);
    const scanned = new ScannedKey(view, position);
    // A deletion of all keys can leave a key twice in a chain.
    for (let i = keys.length - 1; i >= 0 && keys[i]!.position === position; i--) {
      if (keys[i]!.key.equals(scanned.key)) return;
    }
    this.#copy(view, scanned);
    this.#keyBytes += scanned.pageBytes;
    keys.push(scanned);
  }

  #matches({ bytes, keyStart, keyEnd }: KeyQuery | RecordView): boolean {
    return this.#pattern === undefined || this.#pattern.matches(bytes, keyStart, keyEnd);
  }

  /** Copies the record, if the current page takes copies of its kind. */
  #copy(view: RecordView, scanned: ScannedKey): void {
    const copies = this.#copies;
    if (copies === undefined || view.type !== RecordType.VALUE) return;
    scanned.copyStart = copies.length;
    copies.add(view);
    scanned.copyEnd = copies.length;
  }

  /** Appends about `room` live keys of tables before position `end`: all up to #tablesEnd. Returns the page's bytes with them. */
  #addTableKeys(keys: ScannedKey[], tables: RecordIterator, end: number, room: number): number {
    this.#tablesEnd = end;
    let previous = -1;
    let keyBytes = this.#keyBytes;
    const full = keys.length + this.#missCount + room;
    for (; tables.isValid(); tables.next()) {
      const view = tables.current;
      const position = positionOf(view.slot, view.hash);
      if (position >= end) break;
      const isFull = keys.length + this.#missCount >= full || this.#isSpent(keyBytes);
      if (isFull && previous >= 0 && position !== previous) {
        this.#tablesEnd = position;
        break;
      }
      previous = position;
      countWork(1);
      this.#examined++;
      if (view.subKeyStart !== view.subKeyEnd) {
        this.#skipParts(tables);
        continue;
      }
      if (!this.#isListed(view)) continue;
      const scanned = new ScannedKey(view, position);
      this.#copy(view, scanned);
      keyBytes += scanned.pageBytes;
      keys.push(scanned);
    }
    return keyBytes;
  }

  /** Returns true if the page lists the key of this record of tables. */
  #isListed(view: RecordView): boolean {
    if (!this.#isCandidate(view)) return false;
    if (this.#parts.slotMoves.isImporting(view.slot) || this.#isNewerInMemory(view)) return false;
    if (this.#matches(view)) return true;
    this.#missCount++;
    return false;
  }

  /** The parts of a large value are thousands of blocks: the current record is the last one of them that is read. */
  #skipParts(tables: RecordIterator): void {
    const { bytes, keyStart, keyEnd, slot, hash } = tables.current;
    const query = this.#query;
    query.bytes = Buffer.from(bytes.subarray(keyStart, keyEnd));
    query.keyStart = 0;
    query.keyEnd = query.bytes.length;
    query.subBytes = BEHIND_ALL_PARTS;
    query.subKeyStart = 0;
    query.subKeyEnd = BEHIND_ALL_PARTS.length;
    query.slot = slot;
    query.hash = hash;
    query.prefix = prefixOf(slot, hash);
    tables.skipTowards?.(query);
  }

  #isCandidate(view: RecordView): boolean {
    return isLiveType(view.type) && !this.#hasExpired(view) && this.#accepts?.(view) !== false;
  }

  #hasExpired({ expiry }: RecordView): boolean {
    if (expiry === 0 || expiry > this.#nowMs) return false;
    this.latestExpired = Math.max(this.latestExpired, expiry);
    return true;
  }

  #isNewerInMemory(view: RecordView): boolean {
    const { memtable, segments } = this.#parts;
    if (!mayAnyHave(segments.residents, view)) return false;
    const query = this.#query;
    query.bytes = view.bytes;
    query.keyStart = view.keyStart;
    query.keyEnd = view.keyEnd;
    query.subKeyStart = 0;
    query.subKeyEnd = 0;
    query.slot = view.slot;
    query.hash = view.hash;
    const newest = memtable.find(query, view.hash);
    const segment = newest === 0 ? undefined : memtable.segmentAt(newest);
    return segment !== undefined && !segments.isFlushed(segment);
  }

  #queryAt(resident: Resident, offset: number): void {
    const { words, bytes } = resident.segment;
    const query = this.#query;
    query.bytes = bytes;
    query.keyStart = keyStartAt(words, offset);
    query.keyEnd = query.keyStart + keyBytesAt(words, offset);
    query.subKeyStart = 0;
    query.subKeyEnd = 0;
    query.slot = slotAt(words, offset);
    query.hash = hashAt(words, offset);
    query.prefix = prefixOf(query.slot, query.hash);
  }
}

/** For each slot of a key space, and for its end: the known keys of all slots before. */
const keysBefore = new Float64Array(SLOT_COUNT + 1);

/** Fills keysBefore for `count` slots from `first` on. Returns the sum of all. */
function sumKnownKeys(counts: KeyCounts, moves: SlotMoves, first: number, count: number): number {
  const { isIdle } = moves;
  let total = 0;
  for (let index = 0; index < count; index++) {
    const known = counts.known(first + index);
    // The known count can be negative: a deletion may be counted before the write of the key is resolved.
    if (known > 0 && (isIdle || !moves.isImporting(first + index))) total += known;
    keysBefore[index + 1] = total;
  }
  return total;
}

/** Whether a position, or the end of a scan, lies behind the slot that starts at `slotStart`. */
function isBehind(position: number, slotStart: number): boolean {
  return position === 0 || position >= slotStart + SLOT_POSITIONS;
}

/** Returns `end` if no segment uses a chain from `start` up to it. */
function firstUsedChain(unflushed: readonly Resident[], start: number, end: number): number {
  let first = end;
  for (let index = unflushed.length - 1; index >= 0; index--)
    first = unflushed[index]!.memory.usedChains.firstIn(start, first);
  return first;
}

/** Returns false if no unflushed segment has written the key. `usedChains` cannot tell: it leaves out chains of deleted keys. */
function mayAnyHave(residents: readonly Resident[], { slot, hash }: RecordView): boolean {
  const chain = slot * SLOT_CHAINS + ((hash / CHAIN_POSITIONS) | 0);
  for (let index = residents.length - 1; index >= 0; index--) {
    const { phase, memory } = residents[index]!;
    if (phase !== "flushed" && memory.headOf(chain) !== 0) return true;
  }
  return false;
}

function headsOf(unflushed: readonly Resident[], chain: number): number[] {
  return unflushed.flatMap(({ segment, memory }) =>
    memory.usedChains.has(chain) ? [segment.number, memory.headOf(chain)] : [],
  );
}

function isSameList(one: readonly number[], other: readonly number[]): boolean {
  return one.length === other.length && one.every((value, index) => value === other[index]);
}
