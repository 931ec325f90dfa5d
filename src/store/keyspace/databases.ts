/** The databases of a store: the selected one, and operations on whole databases. */

import { RecordType } from "../../base/record/record.ts";
import type { Refusal } from "../../base/reply-errors.ts";
import {
  DATABASE_COUNT_MAX,
  endSlotOf,
  firstSlotOf,
  SYSTEM_DATABASE,
} from "../../base/slots/database.ts";
import { overlapsSlots } from "../../lsm/manifest/version-edit.ts";
import { type DatabaseSpaces, SPACES_KEY } from "../log/database-spaces.ts";
import type { Records } from "../records/records.ts";
import { WrittenKeys } from "../records/written-keys.ts";
import type { StoreParts } from "../store-parts.ts";
import type { KeyGuards } from "../units/key-guards.ts";
import { RecentExpiring } from "./expiry-estimate.ts";

/** Share of a portion of the account that the filter of whileFilling() may take. */
const FILTER_SHARE = 0.25;
const FILTER_BYTES_MIN = 4096;

/** Estimates for INFO. */
export interface DatabaseSummary {
  readonly database: number;
  readonly keys: number;
  readonly expiringKeys: number;
  readonly averageLeftMs: number;
}

export class Databases {
  readonly #parts: StoreParts;
  readonly #records: Records;
  readonly #guards: KeyGuards;
  readonly #spaces: DatabaseSpaces;
  readonly #expiring: RecentExpiring;

  constructor(parts: StoreParts, records: Records, guards: KeyGuards) {
    this.#parts = parts;
    this.#records = records;
    this.#guards = guards;
    this.#spaces = parts.spaces;
    this.#expiring = new RecentExpiring(parts);
  }

  get selected(): number {
    return this.#spaces.numberOf(this.#records.space);
  }

  /** Hot. */
  select(database: number): void {
    this.#records.space = this.#spaces.spaceOf(database);
    this.#records.tagAtLeast(this.#spaces.swapIndex);
  }

  spaceOf(database: number): number {
    return this.#spaces.spaceOf(database);
  }

  numberOf(space: number): number {
    return this.#spaces.numberOf(space);
  }

  /** From now on `refusal` is asked before a swap, and before a key is written outside of the first space. Deletions are always allowed. */
  guardOthers(refusal: () => Refusal | undefined): void {
    this.#records.refusalOfOtherSpaces = refusal;
  }

  /** Exchanges the keys of two databases, within the open unit. */
  swap(one: number, other: number): void {
    this.#records.checkOtherSpaces();
    const { selected } = this;
    const { value: before, swapIndex } = this.#spaces;
    const value = Buffer.from(before);
    value[one] = before[other]!;
    value[other] = before[one]!;
    this.#records.space = SYSTEM_DATABASE;
    this.#records.select(SPACES_KEY.bytes, 0, SPACES_KEY.bytes.length);
    this.#records.append(RecordType.VALUE, 0, value, 0, value.length, 0);
    this.#spaces.set(value, this.#parts.log.openIndex);
    this.#records.addUndo(() => this.#spaces.set(before, swapIndex));
    this.select(selected);
  }

  /** Deletes the keys of spaces `first` to `last`, within the open unit. REQUIRES: first > 0; slot-data.ts deletes space 0. */
  clearSpaces(first: number, last: number): void {
    const { lsm, memtable } = this.#parts;
    const [startSlot, endSlot] = [firstSlotOf(first), endSlotOf(last)];
    this.#guards.noteDeletion(startSlot, endSlot);
    const isUsed =
      memtable.hasOtherSpaces ||
      lsm.tables.some((table) => overlapsSlots(table, startSlot, endSlot));
    if (isUsed) this.#records.deletions.append(startSlot, endSlot);
  }

  /** Number of keys by database, without a wait. Each write that is not resolved yet counts as a new key. */
  approximateSizes(): number[] {
    const { counts, slotMoves } = this.#parts;
    const unresolved = counts.estimateUnresolved();
    const sizes: number[] = [];
    for (let database = 0; database < DATABASE_COUNT_MAX; database++) {
      const space = this.spaceOf(database);
      sizes.push(Math.max(0, counts.visible(space, slotMoves) + unresolved[space]!));
    }
    return sizes;
  }

  /** Counts the keys of each stored slot exactly. */
  countBySlot(): Promise<Float64Array> {
    return this.#parts.segments.countKeys();
  }

  /** Returns the numbers of the databases that have keys, by an exact count. */
  async inUse(): Promise<number[]> {
    const { counts, segments, slotMoves } = this.#parts;
    const keys = await segments.countKeys();
    return [...Array(DATABASE_COUNT_MAX).keys()].filter(
      (database) => counts.visible(this.spaceOf(database), slotMoves, keys) > 0,
    );
  }

  /**
   * Runs `fill`, which writes many new keys. If all databases are empty, a filter of up to `bytesMax` and later
   * merges make that cheaper.
   * REQUIRES: this node is the writer.
   */
  async whileFilling<T>(bytesMax: number, fill: () => Promise<T>): Promise<T> {
    const account = this.#parts.options.account;
    const bytes =
      2 ** Math.floor(Math.log2(Math.min(bytesMax, account.portionBytes * FILTER_SHARE)));
    if (bytes < FILTER_BYTES_MIN) return await fill();
    // The filter stays for minutes, and in the pool it would hold up the work that it serves.
    account.makeRoom(bytes);
    const written = new WrittenKeys(bytes);
    this.#records.writtenKeys = written;
    try {
      written.isComplete = (await this.inUse()).length === 0;
      this.#parts.lsm.isBulkLoading = written.isComplete;
      return await fill();
    } finally {
      this.#parts.lsm.isBulkLoading = false;
      this.#records.writtenKeys = undefined;
    }
  }

  /** Tells that `fill` reads what it has written, as the sort of a large collection does. Merges are no longer put off. */
  noteFillReads(): void {
    this.#parts.lsm.isBulkLoading = false;
  }

  /** Returns estimates for the databases that have keys. */
  summarize(nowMs: number): DatabaseSummary[] {
    const sizes = this.approximateSizes();
    const expiring = this.#expiring.at(nowMs, sizes);
    const summaries: DatabaseSummary[] = [];
    for (let database = 0; database < sizes.length; database++) {
      const keys = sizes[database]!;
      if (keys === 0) continue;
      const space = this.spaceOf(database);
      const count = expiring.keys[space]!;
      summaries.push({
        database,
        keys,
        expiringKeys: Math.min(count, keys),
        averageLeftMs: count === 0 ? 0 : Math.round(expiring.leftMs[space]! / count),
      });
    }
    return summaries;
  }
}
