/** Operations on all keys of a database, within the open unit: count, scan, pick one, delete all. */

import { EXPIRY_UNDECLARED } from "../../base/reply-errors.ts";
import { DATABASE_COUNT_MAX, endSlotOf, firstSlotOf } from "../../base/slots/database.ts";
import type { Glob } from "../../base/text/glob.ts";
import { atOnce, inUnit, type Steps } from "../jobs/job.ts";
import { type Jobs, LONG_ELEMENTS } from "../jobs/jobs.ts";
import type { Records } from "../records/records.ts";
import type { StoreParts } from "../store-parts.ts";
import type { IndexHook } from "../units/index-hook.ts";
import { SEGMENT_FULL } from "../units/interrupt.ts";
import type { Databases } from "./databases.ts";
import type { KeyScan, RecordTest, ScanPage } from "./scan.ts";

/** Most marks that DBSIZE resolves at once; the Worker resolves more of them. */
const INLINE_MARKS_MAX = 256;
/** RANDOMKEY searches within its unit after so many searches in turns have found a key that was then deleted. */
const SEARCHES_MAX = 8;

/** What the keyspace needs of the store. */
interface KeyspaceHost {
  readonly nowMs: number;
  readonly work: { readonly isOfFeed: boolean };
  readonly hasWaitedEnough: boolean;
  /** Undefined if this node is the writer. */
  readonly replica: { readonly clockMs: number } | undefined;
  readonly databases: Databases;
  readonly indexes: Pick<IndexHook, "dropAll" | "noteDeletion">;
  readonly slots: { decided(): Promise<void>; removeVisible(): void };
  readonly housekeeping: { readonly deletionRefusal: string | undefined };
  findAny(): boolean;
  prepare<T>(start: () => Promise<T>, kind: string): T;
  readonly jobs: Jobs;
}

export class Keyspace {
  readonly #store: KeyspaceHost;
  readonly #parts: StoreParts;
  readonly #records: Records;
  readonly #scan: KeyScan;

  constructor(store: KeyspaceHost, parts: StoreParts, records: Records, scan: KeyScan) {
    this.#store = store;
    this.#parts = parts;
    this.#records = records;
    this.#scan = scan;
  }

  /** Interrupts a unit that does not begin its frame: `--before-flush` restores whole frames, and has to keep every earlier write. */
  beginFlush(): void {
    this.#records.unit.requireFrameStart();
  }

  /** Deletes the keys of all databases, and all search indexes. */
  removeAll(): void {
    this.beginFlush();
    this.#removeFirstSpace();
    this.#removeSpaces(1, DATABASE_COUNT_MAX - 1);
    this.#store.indexes.dropAll();
  }

  /** Deletes the keys of the selected database. Search indexes go with those of database 0. */
  removeDatabase(): void {
    this.beginFlush();
    if (this.#records.space === 0) this.#removeFirstSpace();
    else this.#removeSpaces(this.#records.space, this.#records.space);
    if (this.#store.databases.selected === 0) this.#store.indexes.dropAll();
  }

  #removeSpaces(first: number, last: number): void {
    this.#records.isFreeing = true;
    this.#store.databases.clearSpaces(first, last);
    this.#store.indexes.noteDeletion(firstSlotOf(first), endSlotOf(last));
    this.#records.isFreeing = false;
  }

  /** Keeps the keys of slots that are being imported: the node that still serves a slot deletes its keys. */
  #removeFirstSpace(): void {
    const decide = () => this.#store.prepare(() => this.#store.slots.decided(), "decision");
    if (this.#parts.slotMoves.areSomeMoving) decide();
    while (this.#parts.slotMoves.awaitsDecision) decide();
    this.#records.isFreeing = true;
    this.#store.slots.removeVisible();
    this.#records.isFreeing = false;
  }

  /**
   * Returns the exact number of keys in one slot, or in the database. Expired keys count until they are removed.
   *
   * The number may be from any moment since the unit first ran. With `isOfNow`, for a unit of several commands, it is
   * from now.
   */
  size(slot?: number, isOfNow = false): number {
    const { counts, segments, slotMoves } = this.#parts;
    this.#records.tagNewest();
    if (counts.unresolved > INLINE_MARKS_MAX && !this.#store.hasWaitedEnough) {
      const keys = this.#store.prepare(() => segments.countKeys(), `count ${this.#records.space}`);
      if (!isOfNow)
        return slot === undefined
          ? counts.visible(this.#records.space, slotMoves, keys)
          : keys[slot]!;
    }
    const unsettled = this.#scan.unresolvedKeys(!this.#records.hasWrites, slot);
    return (
      (slot === undefined ? counts.visible(this.#records.space, slotMoves) : counts.known(slot)) +
      unsettled
    );
  }

  /** Number of keys in all databases, without a wait. Each record that is not resolved yet counts as a new key. */
  get approximateSize(): number {
    return this.#store.databases.approximateSizes().reduce((sum, keys) => sum + keys);
  }

  /** Returns about `count` keys from `cursor` on, or fewer that match `glob`. The scan ends at `limit`. REQUIRES: a unit is open. */
  scan(cursor: number, count: number, limit?: number, glob?: Glob, accepts?: RecordTest): ScanPage {
    this.#records.tagNewest();
    const expiryMs = this.#store.work.isOfFeed ? 0 : this.#store.nowMs;
    const page = this.#scan.page(cursor, count, expiryMs, !this.#records.hasWrites, {
      limit,
      glob,
      accepts,
    });
    this.noteExpired();
    return page;
  }

  /** Writes the time to the log if expired keys or fields were skipped: they stay expired if the system clock is set back. */
  noteExpired(latest = this.#scan.latestExpired): void {
    const { log, pipeline } = this.#parts;
    const { replica, nowMs } = this.#store;
    if (replica !== undefined && Math.min(latest, nowMs) > replica.clockMs) throw EXPIRY_UNDECLARED;
    if (replica !== undefined || latest <= log.clockMs) return;
    if (this.#store.housekeeping.deletionRefusal !== undefined || log.room.isLacking) return;
    if (!log.hasRoomForFrame) throw SEGMENT_FULL;
    pipeline.noteShown(this.#store.nowMs);
    this.#records.tagAtLeast(log.openIndex);
  }

  /** Returns a random key; undefined if there is none. `random` is uniform in [0, 1). */
  randomKey(random: number): Buffer | undefined {
    this.#records.tagNewest();
    const { key, next } = this.#scan.randomKey(random, this.#store.nowMs, !this.#records.hasWrites);
    this.noteExpired();
    if (key !== undefined || next === 0) return key;
    // Rare: tables still hold thousands of deleted or expired keys in a row.
    const plan = { sources: [], size: LONG_ELEMENTS, steps: () => this.#firstKeyFrom(next) };
    for (let count = 0; count < SEARCHES_MAX; count++) {
      const later = this.#store.jobs.run(plan, { name: () => "randomkey" });
      if (later === undefined) return undefined;
      this.#records.select(later, 0, later.length);
      if (this.#store.findAny()) return later;
    }
    return atOnce(plan.steps());
  }

  /** The first key from `cursor` on, or else the first key of all. */
  *#firstKeyFrom(cursor: number): Steps<Buffer | undefined> {
    for (const from of [cursor, 0]) {
      let page: ScanPage = { next: from, keys: [] };
      do {
        page = yield* inUnit(() => this.scan(page.next, 1));
        if (page.keys.length > 0) return page.keys[0]!.key;
      } while (page.next !== 0);
    }
    return undefined;
  }
}
