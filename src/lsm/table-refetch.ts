/**
 * Refetch: a corrupt table is written again, with the records of its unreadable blocks from another member of the replica set.
 *
 *     find the holes ─► ask for each range ─► flush up to the answers ─► write the table again ─► one edit of the manifest
 *
 * Members have different tables, but the same order of keys, the same sequences and the same committed records. The new table
 * takes the place of the old one, T. In each hole it has the difference between the tables below T and the answer: the records
 * that these lack or have in an older version, and a tombstone for each that the answer lacks.
 *
 * Each change within T's span that was flushed after T had come is in a table above T. Two conditions then make every read right:
 *
 *   1. The member that answers has flushed all that this node had when T came. So it lacks no change that is in T or below.
 *   2. This node has flushed all that the answer reflects. So each later change is above T, or is replayed on its right base.
 *
 * One change is in no table: a flush leaves out a tombstone if no table's filter passes its key. So nothing is written at a position
 * that T's filter does not pass, and condition 1 includes a flush that had begun without T. If the question cannot carry the filter,
 * condition 1 includes all flushes so far, and later ones keep their tombstones until the refetch ends.
 *
 * Range deletions are no records of tables. Each one stays in force while T has a record that it hides, so nothing is written in
 * a slot in which T has no visible record. A written record's sequence is within T's, and never above the true one: the record
 * of a key hides the parts that were begun before its sequence (keys/chunk-filter.ts).
 *
 * No file changes before the edit, which is that of any merge. So a crash leaves the corrupt table or the refetched one.
 */
import { CorruptionError, DiskError } from "../base/errors.ts";
import type { Compactor } from "./compaction/compactor.ts";
import type { Corruption } from "./corruption.ts";
import {
  decodeAnswer,
  decodeQuestion,
  encodeAnswer,
  encodeQuestion,
  isEmptyRange,
  type RangeAnswer,
} from "./keys/record-range.ts";
import type { LsmOptions } from "./lsm-options.ts";
import { committedSequenceOf, type TableMeta } from "./manifest/version-edit.ts";
import type { TableStore } from "./versions/table-store.ts";
import type {
  RefetchedHole,
  StorageJob,
  StorageResult,
  TableDamage,
} from "./worker/storage-job.ts";

/** The records for one table are held in memory. A table that needs more is left to a copy. */
const FETCHED_BYTES_MAX = 16 * 1024 * 1024;
const FLUSH_PAUSES_MAX = 120;

/**
 * "intact": all records can be read, so a merge rebuilds the table. "unanswered": no member has given a range.
 * "too-large": see FETCHED_BYTES_MAX. "unflushed": this node has not met condition 2.
 * "failed": the new table had no room, a table below is damaged, or the store closes.
 */
export type RefetchOutcome =
  "refetched" | "intact" | "unanswered" | "too-large" | "unflushed" | "failed";

/** The other members. */
export interface RangeSource {
  /** Returns the first answer that `decode` takes; undefined if none comes. */
  ask<T>(
    question: Uint8Array,
    decode: (answer: Uint8Array) => T | undefined,
  ): Promise<T | undefined>;
  /** Waits a fraction of a second for a flush. Resolves with false if this node can make none. */
  pause(): Promise<boolean>;
}

export class TableRefetcher {
  readonly #options: LsmOptions;
  readonly #tables: TableStore;
  readonly #corruption: Corruption;
  readonly #compactor: Compactor;
  readonly #jobs = new Set<Promise<unknown>>();
  /** Refetched tables may reflect the changes before this sequence. No later answer may be older. */
  #refetchedSequence = 0;
  /** The flushed sequence that a refetch waits for, here or at another member. */
  #awaitedSequence = 0;
  #isClosed = false;
  /** True while flushes must write every tombstone. */
  needsTombstones = false;

  constructor(
    options: LsmOptions,
    tables: TableStore,
    corruption: Corruption,
    compactor: Compactor,
  ) {
    this.#options = options;
    this.#tables = tables;
    this.#corruption = corruption;
    this.#compactor = compactor;
  }

  /** The corrupt tables, the oldest data first: a refetch reads the tables below its own. */
  get corruptIds(): number[] {
    const ids = this.#corruption.corruptIds;
    if (ids.length === 0) return ids;
    const tables = this.#tables.state.levels.flat().filter(({ id }) => ids.includes(id));
    return tables.map(({ id }) => id).reverse();
  }

  /** Returns true, once for each request, if a refetch waits for a flush. */
  takeFlushRequest(): boolean {
    const isAwaited = this.#awaitedSequence > this.#tables.state.flushedSequence;
    this.#awaitedSequence = 0;
    return isAwaited;
  }

  /** Answers another member's question. Returns undefined if this node cannot do that now. Reads `bytes` before it returns. */
  async answer(bytes: Uint8Array): Promise<Uint8Array | undefined> {
    const question = decodeQuestion(bytes);
    // A lost key is stored under a valid checksum.
    if (question === undefined || this.#isClosed || this.#corruption.hasLostKeys) return undefined;
    if (!this.#isFlushed(question.since)) return undefined;
    const { state } = this.#tables;
    const { levels, rangeDeletions } = state;
    const { directory } = this.#options;
    const job = { kind: "range", directory, levels, rangeDeletions, question } as const;
    const result = await this.#run(job, this.#tables.retainAll());
    return result && encodeAnswer({ asOf: committedSequenceOf(state), ...result.range! });
  }

  /** One call at a time. */
  async refetch(tableId: number, source: RangeSource): Promise<RefetchOutcome> {
    if (this.#isClosed) return "failed";
    const table = this.#tables.state.levels.flat().find(({ id }) => id === tableId);
    if (table === undefined) return "refetched";
    const { reader, flushingSequence } = this.#tables.version.handles.get(tableId)!;
    const { slotRecordCounts } = reader.properties;
    const damage = await this.#findDamage(table);
    if (damage === undefined) return "failed";
    if (damage.holes.length === 0) return "intact";
    const filteredSequence = damage.lacksFilter ? this.#tables.flushingSequence : flushingSequence;
    const since = Math.max(filteredSequence, this.#refetchedSequence);
    this.needsTombstones = damage.lacksFilter;
    try {
      const fetched = await fetchHoles(damage, since, source);
      if (typeof fetched === "string") return fetched;
      for (let pauses = 0; !this.#isFlushed(fetched.asOf); pauses++) {
        if (pauses === FLUSH_PAUSES_MAX || !(await source.pause())) return "unflushed";
        if (this.#isClosed) return "failed";
      }
      this.#refetchedSequence = fetched.asOf;
      await this.#compactor.refetch(tableId, { ...damage, holes: fetched.holes, slotRecordCounts });
      return this.#tables.version.handles.has(tableId) ? "failed" : "refetched";
    } finally {
      this.needsTombstones = false;
    }
  }

  /** Resolves when no job reads the tables any more. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#jobs);
  }

  /** Requests a flush if it returns false. */
  #isFlushed(sequence: number): boolean {
    this.#awaitedSequence = Math.max(this.#awaitedSequence, sequence);
    return this.#tables.state.flushedSequence >= sequence;
  }

  async #findDamage(table: TableMeta): Promise<TableDamage | undefined> {
    const job = { kind: "holes", directory: this.#options.directory, table } as const;
    return (await this.#run(job, this.#tables.retain([table])))?.damage;
  }

  /** Returns undefined if the disk has failed the job. */
  #run(job: StorageJob, release: () => void): Promise<StorageResult | undefined> {
    const running = this.#options.executor
      .run(job)
      .catch((error: Error) => {
        if (error instanceof CorruptionError) this.#corruption.suspect(error.path);
        else if (!(error instanceof DiskError)) this.#options.onError(error);
        return undefined;
      })
      .finally(() => {
        release();
        this.#jobs.delete(running);
      });
    this.#jobs.add(running);
    return running;
  }
}

/** Each piece may come from another member, and be of another time: the conditions hold for each record by itself. */
async function fetchHoles(
  damage: TableDamage,
  since: number,
  source: RangeSource,
): Promise<{ holes: RefetchedHole[]; asOf: number } | "unanswered" | "too-large"> {
  const holes: RefetchedHole[] = [];
  let asOf = since;
  let bytes = 0;
  for (const hole of damage.holes) {
    const pieces: Uint8Array[] = [];
    for (let { from } = hole; !isEmptyRange({ from, to: hole.to });) {
      const question = { since, from, to: hole.to, filter: damage.filter };
      const answer: RangeAnswer | undefined = await source.ask(encodeQuestion(question), (each) =>
        decodeAnswer(each, question),
      );
      if (answer === undefined) return "unanswered";
      bytes += answer.records.length;
      if (bytes > FETCHED_BYTES_MAX) return "too-large";
      pieces.push(answer.records);
      asOf = Math.max(asOf, answer.asOf);
      from = answer.to;
    }
    holes.push({ ...hole, pieces });
  }
  return { holes, asOf };
}
