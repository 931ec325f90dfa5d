/**
 * Decides for many keys in ascending order whether the tables hold them alive: filter first, then the table's
 * fingerprint column, newest table first; a data block is read only where a range deletion hides some of a
 * table's records and not others.
 *
 * If few keys pass the filter of a table, their blocks are read in place of its column. So the bytes that are read are bounded by the
 * number of keys, whatever the tables hold. A column is dropped when the keys have passed its table.
 *
 * Damage stops no count: blocks stand in for a column, and a column for a block. If neither can be read, older tables decide.
 * Such a guess is corrected later (../recount.ts).
 */
import { CorruptionError } from "../../base/errors.ts";
import {
  emptyQuery,
  fingerprintOf,
  isLiveType,
  positionOf,
  prefixOf,
  RecordView,
} from "../keys/order-key.ts";
import { level0Runs, type TableMeta } from "../manifest/version-edit.ts";
import type { FingerprintColumn } from "../table/fingerprint-column.ts";
import { KeyState } from "../table/fingerprint-column.ts";
import type { ReplacedBytes } from "../table/replaced-bytes.ts";
import { FindStatus, type TableReader } from "../table/table-reader.ts";
import type { TablePool } from "./table-pool.ts";

/** Of smaller tables records are read: a few keys that were made to share a fingerprint would be many there. */
const SMALL_TABLE_RECORDS = 256;
/** The read of a block costs about as much as these bytes of a column, which has so many records in them. */
const BLOCK_COST_BYTES = 5120;
const BLOCK_COST_RECORDS = 1024;
/** Writers wait for a flush, so it reckons with blocks that are not in the page cache. */
const COLD_BLOCK_COST_RECORDS = 8192;
/** Share of a column's cost that may go into blocks before the keys have advanced in the table. */
const BLOCKS_LEAD = 1 / 16;

interface HeldKey {
  readonly state: KeyState;
  /** Bytes of the file, with the key's parts. */
  readonly bytes: number;
}

const NOT_HELD: HeldKey = { state: KeyState.UNKNOWN, bytes: 0 };

export interface CountTables {
  readonly pool: TablePool;
  readonly directory: string;
  readonly levels: readonly (readonly TableMeta[])[];
  /** Per slot: records of lower sequences are hidden (range-deletions.ts). */
  readonly hidden: Float64Array;
  /** Whether a block counts as cheap as it is in the page cache. */
  readonly areBlocksCheap?: boolean;
}

export class CountResolver {
  readonly #pool: TablePool;
  readonly #directory: string;
  readonly #hidden: Float64Array;
  /** Runs of ordered tables that do not overlap, newest first. */
  readonly #runs: RunCursor[] = [];
  /** The runs that have a table for the positions up to #spanEnd. */
  #spanning: RunCursor[] = [];
  #spanEnd = -1;
  /** About how many bytes of columns and blocks have been read. */
  bytesRead = 0;
  /** The tables of which a part could not be read. */
  readonly damagedIds = new Set<number>();
  /** True if holdsLive() has lacked a block that it needed. */
  hasGuessed = false;
  readonly #blockCostRecords: number;
  readonly #query = emptyQuery();
  readonly #found = new RecordView();

  constructor(tables: CountTables) {
    this.#pool = tables.pool;
    this.#directory = tables.directory;
    this.#hidden = tables.hidden;
    this.#blockCostRecords = tables.areBlocksCheap ? BLOCK_COST_RECORDS : COLD_BLOCK_COST_RECORDS;
    for (const run of [...level0Runs(tables.levels[0]!), ...tables.levels.slice(1)]) {
      if (run.length > 0) this.#runs.push(new RunCursor(run));
    }
  }

  get runCount(): number {
    return this.#runs.length;
  }

  /** Whether a range deletion hides the record. */
  hides(record: RecordView): boolean {
    return record.sequence < this.#hidden[record.slot]!;
  }

  /** False: no table holds any record of the key. REQUIRES: ascending positions over all calls. */
  mayHold(record: RecordView): boolean {
    return this.#nextRun(record, 0) >= 0;
  }

  /** Returns the first index of #spanning from `from` on whose filter has the record's position, or −1. Hot. */
  #nextRun({ slot, hash }: RecordView, from: number): number {
    if (from === 0 && positionOf(slot, hash) > this.#spanEnd) this.#moveTo(positionOf(slot, hash));
    const runs = this.#spanning;
    for (let at = from; at < runs.length; at++) {
      const run = runs[at]!;
      const reader = run.reader ?? this.#reader(run, run.table);
      if (reader === undefined || reader.mayContain(slot, hash)) return at;
    }
    return -1;
  }

  #moveTo(position: number): void {
    this.#spanning = this.#runs.filter((run) => run.at(position) !== undefined);
    this.#spanEnd = Math.min(...this.#runs.map((run) => run.unchangedUntil(position)));
  }

  /** Whether the tables hold the record's key alive and not hidden. REQUIRES: as mayHold. */
  holdsLive(record: RecordView): boolean {
    let fingerprint = 0;
    for (let at = this.#nextRun(record, 0); at >= 0; at = this.#nextRun(record, at + 1)) {
      const run = this.#spanning[at]!;
      const { table } = run;
      if (fingerprint === 0) {
        fingerprint = fingerprintOf(record.bytes, record.keyStart, record.keyEnd);
        this.#ask(record);
      }
      const hidden = this.#hidden[record.slot]!;
      // Tables below may hold newer records of other keys, so this one being hidden ends nothing.
      if (table.maxSequence < hidden) continue;
      const isPartlyHidden = hidden > table.cleanSequence && hidden >= table.minSequence;
      const isRead =
        isPartlyHidden ||
        table.recordCount < SMALL_TABLE_RECORDS ||
        this.#prefersBlock(run, record);
      const state = isRead ? KeyState.UNSURE : this.#stateOf(run, fingerprint, KeyState.UNSURE);
      if (state === KeyState.UNKNOWN) continue;
      if (state !== KeyState.UNSURE) return state === KeyState.LIVE;
      const isLive = this.#readsLive(run, table, fingerprint);
      if (isLive !== undefined) return isLive;
    }
    return false;
  }

  #stateOf(run: RunCursor, fingerprint: number, ifDamaged: KeyState): KeyState {
    return this.#column(run, run.table)?.find(this.#query, fingerprint) ?? ifDamaged;
  }

  /** Whether blocks cost less than the table's column, at the rate at which keys have needed them so far. */
  #prefersBlock(run: RunCursor, { slot, hash }: RecordView): boolean {
    if (run.column !== undefined) return false;
    const { minPosition, maxPosition, recordCount } = run.table;
    const passed = (positionOf(slot, hash) - minPosition) / (maxPosition - minPosition + 1);
    return (run.blocksRead + 1) * this.#blockCostRecords < recordCount * (passed + BLOCKS_LEAD);
  }

  /** What the table's record of the key says; undefined: there is none. */
  #readsLive(run: RunCursor, table: TableMeta, fingerprint: number): boolean | undefined {
    run.blocksRead++;
    this.bytesRead += BLOCK_COST_BYTES;
    try {
      const status = this.#reader(run, table)?.find(this.#query, this.#found);
      this.hasGuessed ||= status === undefined;
      if (status !== FindStatus.FOUND) return undefined;
      return isLiveType(this.#found.type) && !this.hides(this.#found);
    } catch (error) {
      this.#noteDamage(error, table);
      this.hasGuessed = true;
      // Writes go on where a block is damaged: the fingerprints are nearly always right.
      const state = this.#stateOf(run, fingerprint, KeyState.UNKNOWN);
      return state === KeyState.UNKNOWN ? undefined : state !== KeyState.DEAD;
    }
  }

  /**
   * Adds to `replaced` what the tables hold of a key whose newest record this is, `weight` times: an estimate by indexes
   * and fingerprints. `isOther`: asked for a record of a large value whether it replaces the one that is there, and not a
   * part of it. REQUIRES: as mayHold.
   */
  noteReplaced(
    record: RecordView,
    replaced: ReplacedBytes,
    weight: number,
    isOther?: (older: RecordView) => boolean,
  ): void {
    const fingerprint = fingerprintOf(record.bytes, record.keyStart, record.keyEnd);
    this.#ask(record);
    let isFound = false;
    for (let at = this.#nextRun(record, 0); at >= 0; at = this.#nextRun(record, at + 1)) {
      const run = this.#spanning[at]!;
      const { table } = run;
      const { state, bytes } = this.#weigh(run, record, fingerprint);
      if (state !== KeyState.UNKNOWN) {
        if (isFound || state === KeyState.DEAD) return;
        if (isOther !== undefined && !this.#holds(run, table, isOther)) return;
        isFound = true;
      }
      // Chunks never lie in newer tables than the record that names them, but maybe in older ones.
      if (isFound && bytes > 0) replaced.add(table.id, bytes * weight);
    }
  }

  /**
   * Adds to `replaced` the newest record that the tables hold of a part, `weight` times. Returns false if they hold none.
   * REQUIRES: as mayHold.
   */
  noteReplacedPart(record: RecordView, replaced: ReplacedBytes, weight: number): boolean {
    this.#ask(record);
    for (let at = this.#nextRun(record, 0); at >= 0; at = this.#nextRun(record, at + 1)) {
      const run = this.#spanning[at]!;
      const { table } = run;
      if (!this.#reader(run, table)?.mayHold(this.#query)) continue;
      if (!this.#holds(run, table, () => true)) continue;
      replaced.add(table.id, (this.#found.valueEnd - this.#found.keyStart) * weight);
      return true;
    }
    return false;
  }

  /** Returns what a table holds of the record's key. Records that a range deletion hides do not count: that frees them anyway. */
  #weigh(run: RunCursor, record: RecordView, fingerprint: number): HeldKey {
    const { table } = run;
    const hidden = this.#hidden[record.slot]!;
    if (hidden > table.cleanSequence && hidden >= table.minSequence) return NOT_HELD;
    if (this.#prefersBlock(run, record)) return this.#weighByBlock(run);
    const column = this.#column(run, table);
    if (column === undefined) return NOT_HELD;
    const state = column.find(this.#query, fingerprint);
    return { state, bytes: column.bytesOf(this.#query, state === KeyState.LIVE) };
  }

  #weighByBlock(run: RunCursor): HeldKey {
    run.blocksRead++;
    this.bytesRead += BLOCK_COST_BYTES;
    const isThere = this.#holds(run, run.table, () => true);
    if (run.reader === undefined) return NOT_HELD;
    const partBytes = run.reader.partBytesOf(this.#query);
    if (!isThere) return { state: KeyState.UNKNOWN, bytes: partBytes };
    const { type, keyStart, keyEnd, valueStart, valueEnd } = this.#found;
    const { dataBytes, keyBytes, valueBytes } = run.reader.properties;
    const share = (keyEnd - keyStart + valueEnd - valueStart) / (keyBytes + valueBytes);
    return {
      state: isLiveType(type) ? KeyState.LIVE : KeyState.DEAD,
      bytes: partBytes + share * dataBytes,
    };
  }

  /** Whether the table's record of the key that was asked for is such a one. */
  #holds(run: RunCursor, table: TableMeta, test: (record: RecordView) => boolean): boolean {
    try {
      const status = this.#reader(run, table)?.find(this.#query, this.#found);
      return status === FindStatus.FOUND && test(this.#found);
    } catch (error) {
      // It is an estimate only.
      this.#noteDamage(error, table);
      return false;
    }
  }

  #ask(record: RecordView): void {
    const query = this.#query;
    query.bytes = record.bytes;
    query.keyStart = record.keyStart;
    query.keyEnd = record.keyEnd;
    query.subBytes = record.bytes;
    query.subKeyStart = record.subKeyStart;
    query.subKeyEnd = record.subKeyEnd;
    query.slot = record.slot;
    query.hash = record.hash;
    query.prefix = prefixOf(record.slot, record.hash);
  }

  #column(run: RunCursor, table: TableMeta): FingerprintColumn | undefined {
    if (run.column !== undefined || run.withoutColumn === table) return run.column;
    try {
      run.column = this.#pool.fingerprints(this.#directory, table);
      this.bytesRead += run.column.memoryBytes;
    } catch (error) {
      this.#noteDamage(error, table);
      run.withoutColumn = table;
    }
    return run.column;
  }

  #reader(run: RunCursor, table: TableMeta): TableReader | undefined {
    if (run.withoutReader === table) return undefined;
    try {
      run.reader ??= this.#pool.reader(this.#directory, table);
    } catch (error) {
      this.#noteDamage(error, table);
      run.withoutReader = table;
    }
    return run.reader;
  }

  /** Throws any other error. */
  #noteDamage(error: unknown, table: TableMeta): void {
    if (!(error instanceof CorruptionError)) throw error;
    this.damagedIds.add(table.id);
  }
}

/** The table of a run that spans an ascending position, with what is open of it. */
class RunCursor {
  reader: TableReader | undefined = undefined;
  column: FingerprintColumn | undefined = undefined;
  /** The last table that could not be opened, and the last whose column could not be read. */
  withoutReader: TableMeta | undefined = undefined;
  withoutColumn: TableMeta | undefined = undefined;
  blocksRead = 0;
  readonly #tables: readonly TableMeta[];
  #index = 0;

  constructor(tables: readonly TableMeta[]) {
    this.#tables = tables;
  }

  at(position: number): TableMeta | undefined {
    const tables = this.#tables;
    while (this.#index < tables.length && tables[this.#index]!.maxPosition < position) {
      this.#index++;
      this.reader = undefined;
      this.blocksRead = 0;
      this.#freeColumn();
    }
    const table = tables[this.#index];
    return table !== undefined && table.minPosition <= position ? table : undefined;
  }

  /** REQUIRES: the last at() has returned it. */
  get table(): TableMeta {
    return this.#tables[this.#index]!;
  }

  /** Returns the last position for which at() answers as it just has for `position`. */
  unchangedUntil(position: number): number {
    const table = this.#tables[this.#index];
    if (table === undefined) return Number.POSITIVE_INFINITY;
    return table.minPosition <= position ? table.maxPosition : table.minPosition - 1;
  }

  /** Columns follow each other faster than the collector would find out: a flush may read those of all tables. */
  #freeColumn(): void {
    this.column?.free();
    this.column = undefined;
  }
}
