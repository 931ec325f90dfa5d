/**
 * Loads the blocks that units wait for.
 *
 *   unit misses a block → takes itself back → load() → runs again from its start → …
 *
 * Some of the blocks may have left the cache by then: other units read, too, and a unit may need more than the cache
 * holds. Every unit ends all the same, in a time that grows with its keys:
 *
 * - Each wait loads the block that was missed and those that the unit will need next.
 * - If a run gets no further than the one before, it may read synchronously for a while, and each time for twice as
 *   long. Most of these blocks are in the page cache, because they were loaded a moment ago.
 */

import { uint48At } from "../base/bytes/bytes.ts";
import { CorruptionError, DiskFullError } from "../base/errors.ts";
import { partNumberOf, partVersionOf } from "../base/record/part-groups.ts";
import { CHUNK_BYTES, RecordType, VERSION_BYTES } from "../base/record/record.ts";
import { spaceOfSlot } from "../base/slots/database.ts";
import { type KeyQuery, ownQuery, RecordView } from "../lsm/keys/order-key.ts";
import { partQuery } from "../lsm/keys/part-query.ts";
import type { Lsm } from "../lsm/lsm.ts";
import { POINT_WAITS_MAX } from "../lsm/table/read-pace.ts";
import type { ColdReadError } from "../lsm/table/table-iterator.ts";
import { isReadingOn, upcomingPages } from "./jobs/upcoming-pages.ts";
import { LookAhead } from "./look-ahead.ts";
import type { Records } from "./records/records.ts";
import { upcomingParts } from "./types/bloom/item-bits.ts";
import { PageContent } from "./types/collections/page.ts";
import { decodeRoot, hasSparseParts } from "./types/collections/root.ts";
import { SYNC_BYTES_MAX } from "./types/strings/values.ts";
import { COLD_READ, type UnitWork } from "./units/interrupt.ts";
import type { Rest } from "./units/rest.ts";

/** Runs without progress after which a unit may read synchronously, and for how long at first. */
const SETBACKS_MIN = 2;
const ALLOWANCE_MICROS = 500;
/** Chunks that one wait loads at most. */
const PARTS_MAX = 1024;

/** Returns true for damage, and for a lack of descriptors. Other errors of the disk end the process. */
const isOfOneBlock = (error: unknown): boolean =>
  error instanceof CorruptionError || error instanceof DiskFullError;

export class ColdReads {
  readonly #lsm: Lsm;
  readonly #records: Records;
  readonly #rest: Rest;
  readonly #ahead: LookAhead;
  readonly #view = new RecordView();
  /** Whether blocks are kept in the cache for a unit that waits. */
  hasPins = false;
  /** #reads at the start of the current run. */
  #startReads = 0;
  /** Number of the page that was missed last. */
  #lastPage = -1;

  constructor(lsm: Lsm, records: Records, rest: Rest) {
    this.#lsm = lsm;
    this.#records = records;
    this.#rest = rest;
    this.#ahead = new LookAhead(lsm, records);
  }

  /** Called before a unit runs again after a wait. */
  beginRun(work: UnitWork): void {
    this.#startReads = this.#reads;
    this.#lsm.pace.waitCount = work.coldWaits;
    if (work.setbacks >= SETBACKS_MIN)
      this.#lsm.pace.allowanceMicros = ALLOWANCE_MICROS * 2 ** work.setbacks;
  }

  endRun(): void {
    this.#lsm.pace.allowanceMicros = 0;
    this.#lsm.pace.waitCount = 0;
  }

  /**
   * Loads the block that a lookup has missed, together with those of the keys that `guess` names. Copies no key and pins no block.
   * Returns undefined if loadSelected() has to do it. `isByName`: the command finds the pages of a collection by names.
   */
  loadPoints(
    work: UnitWork,
    isByName: boolean,
    guess: (ahead: LookAhead) => void,
  ): Promise<void> | undefined {
    const isPart = this.#records.query.subKeyEnd > 0;
    if (work.coldWaits >= POINT_WAITS_MAX || (isPart && !isByName)) return undefined;
    const loaded = this.#ahead.begin();
    if (loaded === undefined) return undefined;
    this.#noteMiss(work);
    try {
      guess(this.#ahead);
    } catch (error) {
      // A command meets the error itself if it needs that block.
      if (!isOfOneBlock(error)) throw error;
    }
    return this.#rest.during(loaded);
  }

  /**
   * Loads the blocks of the selection, which a run of the unit has missed, together with those of `keys`, and with the pages of
   * `names` in the selected collection.
   */
  loadSelected(
    keys: readonly Buffer[],
    work: UnitWork,
    names: Iterable<Uint8Array> = [],
  ): Promise<void> {
    this.#noteMiss(work);
    // The selection borrows memory that may be reused between units.
    return this.#rest.during(this.#loadFrom(ownQuery(this.#records.query), keys, work, names));
  }

  /** Loads the block that an iterator has missed in a run of the unit. */
  loadBlock(missed: ColdReadError, work: UnitWork): Promise<void> {
    this.#noteMiss(work);
    return this.#rest.during(this.#keeping(missed.load(), work));
  }

  load(keys: readonly Buffer[]): Promise<void> {
    const queries = keys.map((key) => this.#records.queryOf(key));
    return this.#rest.during(this.#keeping(this.#lsm.prefetch(queries)));
  }

  async #loadFrom(
    selected: KeyQuery,
    keys: readonly Buffer[],
    work: UnitWork,
    names: Iterable<Uint8Array>,
  ): Promise<void> {
    const isPart = selected.subKeyEnd > selected.subKeyStart;
    const space = spaceOfSlot(selected.slot);
    this.#records.space = space;
    const queries = [selected, ...keys.map((key) => this.#records.queryOf(key))];
    if (isPart) queries.push(...this.#pagesWith(selected, names));
    await this.#keeping(this.#lsm.prefetch(queries), work);
    // A command that has missed a second chunk reads whole values.
    if (!isPart || work.missedParts++ === 0) return;
    this.#records.space = space;
    const parts = this.#partsOf([selected.bytes, ...keys]);
    await this.#keeping(this.#lsm.prefetch(parts), work);
  }

  /** Keeps the loaded blocks in the cache until a unit has ended, as far as the cache can. */
  async #keeping(load: Promise<void>, work?: UnitWork): Promise<void> {
    try {
      await load;
    } catch (error) {
      if (!isOfOneBlock(error)) throw error;
      // The damaged block may belong to another key. The next run reads synchronously, and fails if it needs that block.
      if (work !== undefined) work.setbacks = Math.max(work.setbacks, SETBACKS_MIN);
    }
    this.hasPins = true;
  }

  #noteMiss(work: UnitWork): void {
    const reads = work.coldWaits === 0 ? 0 : this.#reads - this.#startReads;
    if (work.coldWaits === 0 || reads > work.furthestRead) work.furthestRead = reads;
    else work.setbacks++;
    work.coldWaits++;
  }

  /** Called after a unit has ended. */
  unpin(): void {
    this.hasPins = false;
    this.#lsm.unpin();
  }

  /** Number of blocks that have been asked for since the start. */
  get #reads(): number {
    const { hits, misses } = this.#lsm.cache;
    return hits + misses;
  }

  /** Queries for the pages that are likely to be read after the missed one. */
  #pagesWith(missed: KeyQuery, names: Iterable<Uint8Array>): KeyQuery[] {
    const found = this.#find(missed.bytes);
    if (found?.type !== RecordType.PAGED) return [];
    const root = decodeRoot(found.bytes, found.valueStart);
    if (partVersionOf(missed.subBytes, missed.subKeyStart) !== root.version) return [];
    const number = partNumberOf(missed.subBytes, missed.subKeyStart);
    const isFilter = root.content === PageContent.BLOOM;
    const value = found.bytes.subarray(found.valueStart, found.valueEnd);
    const ofItems = isFilter ? upcomingParts(value, number, names) : [];
    const isRepeated = isReadingOn(this.#lastPage, number);
    const pages =
      ofItems.length > 0
        ? ofItems
        : upcomingPages(root, number, hasSparseParts(root.content) ? [] : names, isRepeated);
    this.#lastPage = number;
    const key = this.#records.queryOf(Buffer.from(missed.bytes));
    return pages.map((page) => partQuery(key, root.version, page));
  }

  /** Queries for the chunks of the keys' values, except for values that are copied over several turns. */
  #partsOf(keys: readonly Uint8Array[]): KeyQuery[] {
    const parts: KeyQuery[] = [];
    for (const key of keys) {
      if (parts.length >= PARTS_MAX) break;
      const found = this.#find(key);
      if (found?.type !== RecordType.CHUNKED) continue;
      const length = uint48At(found.bytes, found.valueStart);
      const version = uint48At(found.bytes, found.valueStart + VERSION_BYTES);
      if (length > SYNC_BYTES_MAX) continue;
      const query = this.#records.queryOf(Buffer.from(key));
      for (let index = 0; index * CHUNK_BYTES < length; index++)
        parts.push(partQuery(query, version, index));
    }
    return parts;
  }

  /** Returns the record of the key; undefined if there is none, or if it could be read only after a wait. */
  #find(key: Uint8Array): RecordView | undefined {
    this.#records.select(key, 0, key.length);
    try {
      return this.#records.find(this.#view) ? this.#view : undefined;
    } catch (error) {
      // The unit meets the damage itself if it needs that block.
      if (error === COLD_READ || error instanceof CorruptionError) return undefined;
      throw error;
    }
  }
}
