/**
 * The databases of a store: which key space each number means (base/database.ts), and operations on whole databases.
 *
 * SWAPDB writes one record: the key "databases" of the system database. Byte n of its value is the space of database n.
 */
import {
  DATABASE_COUNT_MAX,
  endSlotOf,
  firstSlotOf,
  SPACE_COUNT,
  SYSTEM_DATABASE,
} from "../../base/database.ts";
import { RecordType } from "../../base/record.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import { overlapsSlots } from "../../lsm/manifest/version-edit.ts";
import type { Records } from "../records/records.ts";
import type { StoreParts } from "../store-parts.ts";
import type { KeyGuards } from "../units/key-guards.ts";
import { estimateExpiring } from "./expiry-estimate.ts";

export const SPACES_KEY = Buffer.from("databases");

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
  /** The space of each database, and the database of each space. */
  readonly #spaces = Uint16Array.from({ length: SPACE_COUNT }, (_, index) => index);
  readonly #numbers = this.#spaces.slice();
  /** Frame index of the last swap. Every later reply depends on it. */
  #swapIndex = 0;

  constructor(parts: StoreParts, records: Records, guards: KeyGuards) {
    this.#parts = parts;
    this.#records = records;
    this.#guards = guards;
  }

  /** Reads the result of earlier swaps. REQUIRES: a unit is open. */
  load(): void {
    const view = new RecordView();
    this.#selectSpacesKey();
    if (this.#records.find(view)) {
      const spaces = view.bytes.subarray(view.valueStart, view.valueEnd);
      for (const [database, space] of spaces.entries()) this.#assign(database, space);
    }
    this.select(0);
  }

  get selected(): number {
    return this.#numbers[this.#records.space]!;
  }

  /** Hot. */
  select(database: number): void {
    this.#records.space = this.#spaces[database]!;
    this.#records.tagAtLeast(this.#swapIndex);
  }

  spaceOf(database: number): number {
    return this.#spaces[database]!;
  }

  numberOf(space: number): number {
    return this.#numbers[space]!;
  }

  /** Exchanges the keys of two databases, within the open unit. */
  swap(one: number, other: number): void {
    const { selected } = this;
    const [oneSpace, otherSpace] = [this.spaceOf(one), this.spaceOf(other)];
    const value = Buffer.from(this.#spaces.subarray(0, DATABASE_COUNT_MAX));
    value[one] = otherSpace;
    value[other] = oneSpace;
    this.#selectSpacesKey();
    this.#records.append(RecordType.VALUE, 0, value, 0, value.length, 0);
    const swapIndex = this.#swapIndex;
    this.#swapIndex = this.#parts.log.openIndex;
    this.#assign(one, otherSpace);
    this.#assign(other, oneSpace);
    this.#records.addUndo(() => {
      this.#swapIndex = swapIndex;
      this.#assign(one, oneSpace);
      this.#assign(other, otherSpace);
    });
    this.select(selected);
  }

  /** Deletes the keys of spaces `first` to `last`, within the open unit. REQUIRES: first > 0; slot-data.ts deletes space 0. */
  clearSpaces(first: number, last: number): void {
    const { lsm, memtable } = this.#parts;
    const [startSlot, endSlot] = [firstSlotOf(first), endSlotOf(last)];
    this.#guards.noteDeletion(startSlot, endSlot);
    // A directory that has never used these spaces stays in format 1.
    const isUsed =
      memtable.hasOtherSpaces ||
      lsm.tables.some((table) => overlapsSlots(table, startSlot, endSlot));
    if (isUsed) this.#records.appendDeletion(startSlot, endSlot);
  }

  /** Number of keys by database, without a wait. Each write that is not resolved yet counts as a new key. */
  approximateSizes(): number[] {
    const { counts, slotMoves } = this.#parts;
    const unresolved = counts.estimateUnresolved();
    return Array.from(this.#spaces.subarray(0, DATABASE_COUNT_MAX), (space) =>
      Math.max(0, counts.visible(space, slotMoves) + unresolved[space]!),
    );
  }

  /** Returns the numbers of the databases that have keys, by an exact count. */
  async inUse(): Promise<number[]> {
    const { counts, segments, slotMoves } = this.#parts;
    const keys = await segments.countKeys();
    return [...this.#spaces.subarray(0, DATABASE_COUNT_MAX).keys()].filter(
      (database) => counts.visible(this.spaceOf(database), slotMoves, keys) > 0,
    );
  }

  /** Returns estimates for the databases that have keys. */
  summarize(nowMs: number): DatabaseSummary[] {
    const expiring = estimateExpiring(this.#parts, nowMs);
    return this.approximateSizes().flatMap((keys, database) => {
      if (keys === 0) return [];
      const space = this.spaceOf(database);
      const count = expiring.keys[space]!;
      return {
        database,
        keys,
        expiringKeys: Math.min(count, keys),
        averageLeftMs: count === 0 ? 0 : Math.round(expiring.leftMs[space]! / count),
      };
    });
  }

  #assign(database: number, space: number): void {
    this.#spaces[database] = space;
    this.#numbers[space] = database;
  }

  #selectSpacesKey(): void {
    this.#records.space = SYSTEM_DATABASE;
    this.#records.select(SPACES_KEY, 0, SPACES_KEY.length);
  }
}
