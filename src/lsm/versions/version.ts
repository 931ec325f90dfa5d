/**
 * A version: an immutable set of open tables by level, and the lookups over them.
 *
 * Versions share TableHandles. Work that outlives a turn retains the handles that it needs; a table that has
 * left the current version is closed and its file removed when the last user is done.
 *
 * Hot: find.
 */

import { assert } from "../../base/assert.ts";
import type { NameSearch } from "../keys/iterator.ts";
import { MergingIterator } from "../keys/merging-iterator.ts";
import { type KeyQuery, positionOf, type RecordView } from "../keys/order-key.ts";
import { level0Runs, type TableMeta, type VersionState } from "../manifest/version-edit.ts";
import { FindStatus, type TableReader } from "../table/table-reader.ts";
import { OpenLevel } from "./open-level.ts";
import { RunIterator } from "./run-iterator.ts";

/** One open table. Created with one user: the version. */
export class TableHandle {
  readonly reader: TableReader;
  /** TableStore.flushingSequence when the table came. Flushes of later changes have seen the table (lsm/table-refetch.ts). */
  flushingSequence = 0;
  readonly #onUnused: (handle: TableHandle) => void;
  #users = 1;

  constructor(reader: TableReader, onUnused: (handle: TableHandle) => void) {
    this.reader = reader;
    this.#onUnused = onUnused;
  }

  retain(): void {
    assert(this.#users > 0, "a table without users is closed");
    this.#users++;
  }

  release(): void {
    this.#users--;
    assert(this.#users >= 0, "a table is released once per use");
    if (this.#users === 0) this.#onUnused(this);
  }
}

export class Version {
  readonly state: VersionState;
  /** Sum of the sizes of the tables. */
  readonly bytes: number;
  /** The same before compression. */
  readonly plainBytes: number;
  readonly levels: readonly OpenLevel[];
  /** All versions share this map, which has the tables of the current one. */
  readonly handles: ReadonlyMap<number, TableHandle>;
  /** The table in which find() has last met a cold block. */
  coldReader: TableReader | undefined = undefined;
  /** Runs of tables in position order that do not overlap, newest first: flushes, then the levels below. */
  readonly #runs: OpenLevel[];
  /** The runs without tables that hold only parts. Made for the first scan. */
  #runsWithKeys: (readonly TableMeta[])[] | undefined = undefined;

  /** REQUIRES: a handle for every table of the state. */
  constructor(state: VersionState, handles: ReadonlyMap<number, TableHandle>, before?: Version) {
    this.state = state;
    this.handles = handles;
    const readerOf = (table: TableMeta) => this.reader(table);
    this.levels = state.levels.map((tables, level) => {
      const old = before?.levels[level];
      return old?.tables === tables ? old : new OpenLevel(tables, readerOf);
    });
    this.bytes = this.levels.reduce((sum, level) => sum + level.bytes, 0);
    this.plainBytes = this.levels.reduce((sum, level) => sum + level.plainBytes, 0);
    this.#runs = [
      ...level0Runs(state.levels[0]!).map((run) => new OpenLevel(run, readerOf)),
      ...this.levels.slice(1).filter(({ tables }) => tables.length > 0),
    ];
  }

  /** REQUIRES: the current version has the table. */
  reader(table: TableMeta): TableReader {
    return this.handles.get(table.id)!.reader;
  }

  /**
   * The newest record of the query's (key, sub-key), whether hidden or not. When FOUND, `into` points into the
   * block cache: valid until the next read.
   */
  find(query: KeyQuery, into: RecordView): FindStatus {
    const { slot, hash } = query;
    const position = positionOf(slot, hash);
    for (let run = 0; run < this.#runs.length; run++) {
      const reader = this.#runs[run]!.tableAt(position);
      if (reader === undefined || !reader.mayHold(query)) continue;
      const status = reader.find(query, into);
      if (status === FindStatus.COLD) this.coldReader = reader;
      if (status !== FindStatus.ABSENT) return status;
    }
    return FindStatus.ABSENT;
  }

  /** The tables that find() of this query may read. */
  candidates(query: KeyQuery): TableReader[] {
    const position = positionOf(query.slot, query.hash);
    const readers: TableReader[] = [];
    for (let run = 0; run < this.#runs.length; run++) {
      const reader = this.#runs[run]!.tableAt(position);
      if (reader !== undefined) readers.push(reader);
    }
    return readers.filter((reader) => reader.mayHold(query));
  }

  /**
   * The newest version of every (key, sub-key) of the tables that are not left out, in order. Valid while this version
   * is the current one.
   */
  iterator(isLeftOut?: (table: TableMeta) => boolean, names?: NameSearch): MergingIterator {
    this.#runsWithKeys ??= this.#runs.map((run) => run.withKeys);
    const all = names === undefined ? this.#runs.map(({ tables }) => tables) : this.#runsWithKeys;
    const runs =
      isLeftOut === undefined ? all : all.map((run) => run.filter((table) => !isLeftOut(table)));
    // SCAN reads through the cache, a block at a time.
    const options = { readAheadBytes: 0, useCache: true, names };
    return new MergingIterator(
      runs.map((run) => new RunIterator(run, (table) => this.reader(table).iterator(options))),
    );
  }
}
