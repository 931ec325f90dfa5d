/**
 * The sweep job: finds the keys of tables that have expired since the last sweep.
 *
 * The Worker keeps a timetable for each table: per group of blocks, the earliest expiry that it has not reported yet. The first
 * sweep reads the whole table; later ones read only the groups that are due. So a sweep costs a block per expired key, however
 * many keys expire later.
 *
 * A new timetable also reports the roots that may be unswept. Only their blocks are read for that.
 */

import { CorruptionError } from "../../base/errors.ts";
import { dueMsOf } from "../../base/record/record.ts";
import { mayBeUnswept } from "../../base/record/unswept-roots.ts";
import { KeyCollector } from "../keys/found-keys.ts";
import { isLiveType } from "../keys/order-key.ts";
import type { TableIterator } from "../table/table-iterator.ts";
import {
  EMPTY_RESULT,
  type JobSteps,
  type PlainError,
  type SweepJob,
  type SweptTable,
} from "./storage-job.ts";
import { plainError } from "./storage-message.ts";
import type { TablePool } from "./table-pool.ts";

/** Blocks that are read between two yields, and by one job. */
const SLICE_BLOCKS = 256;
const JOB_BLOCKS = 32_768;
const READ_AHEAD_BYTES = 64 * 1024;
const NEVER = Number.POSITIVE_INFINITY;
/** The entry of a group that has to be read at once: the earliest expiry that a record can have. */
const UNREAD = 1;

export function* runSweep(job: SweepJob, pool: TablePool): JobSteps {
  const sweep = new Sweep(job, pool);
  const dueMs: number[] = [];
  for (const table of job.tables) {
    if (sweep.isFull) break;
    try {
      dueMs.push(yield* sweep.readTable(table));
    } catch (error) {
      sweep.noteDamage(error);
      dueMs.push(NEVER);
    }
  }
  return {
    ...EMPTY_RESULT,
    swept: { keys: sweep.keys.finish(), dueMs, blocksRead: sweep.blocksRead, damage: sweep.damage },
  };
}

class Sweep {
  readonly #job: SweepJob;
  readonly #pool: TablePool;
  readonly keys: KeyCollector;
  blocksRead = 0;
  damage: PlainError | undefined = undefined;

  constructor(job: SweepJob, pool: TablePool) {
    this.#job = job;
    this.#pool = pool;
    this.keys = new KeyCollector(job.keysMax);
  }

  get isFull(): boolean {
    return this.keys.isFull || this.blocksRead >= JOB_BLOCKS;
  }

  /** Returns the time at which the table is due again. */
  *readTable({ table, isFirst }: SweptTable): Generator<number, number, void> {
    const { directory, clockMs } = this.#job;
    const { timetables } = this.#pool;
    const reader = this.#pool.reader(directory, table);
    const { blockCount, minExpiryMs, unsweptBlocks = [] } = reader.properties;
    const firstMs = minExpiryMs ?? (table.expiringCount > 0 ? UNREAD : NEVER);
    const isNew = isFirst || !timetables.has(table.id);
    if (isNew)
      timetables.set(
        table.id,
        new Float64Array(Math.ceil(blockCount / this.#job.groupBlocks)).fill(firstMs),
      );
    const timetable = timetables.get(table.id)!;
    const groupBlocks = Math.ceil(blockCount / timetable.length);
    if (isNew)
      for (const block of unsweptBlocks) timetable[Math.floor(block / groupBlocks)] = UNREAD;
    const readAheadBytes =
      firstMs <= clockMs && timetable.at(-1)! <= firstMs ? READ_AHEAD_BYTES : 0;
    const records = reader.iterator({ readAheadBytes, useCache: false });
    let dueMs = NEVER;
    for (let group = 0; group < timetable.length; group++) {
      const fromMs = timetable[group]!;
      if (fromMs <= clockMs && !this.isFull) {
        timetable[group] = NEVER;
        const end = Math.min(blockCount, (group + 1) * groupBlocks);
        for (let block = group * groupBlocks; block < end; block++) {
          timetable[group] = Math.min(timetable[group]!, this.#readBlock(records, block, fromMs));
          if (++this.blocksRead % SLICE_BLOCKS === 0) yield 0;
        }
      }
      dueMs = Math.min(dueMs, timetable[group]!);
    }
    return dueMs;
  }

  /** Collects the keys that have expired from `fromMs` on. Returns the next expiry of the block. */
  #readBlock(records: TableIterator, block: number, fromMs: number): number {
    let dueMs = NEVER;
    try {
      records.eachInBlock(block, (record) => {
        if (fromMs === UNREAD && mayBeUnswept(record.type, record.bytes, record.valueStart))
          this.keys.add(record);
        const expiry = dueMsOf(record.expiry, record.type, record.bytes, record.valueStart);
        if (expiry < fromMs || !isLiveType(record.type)) return;
        if (expiry <= this.#job.clockMs) this.keys.add(record);
        else dueMs = Math.min(dueMs, expiry);
      });
    } catch (error) {
      this.noteDamage(error);
    }
    return dueMs;
  }

  /** Rethrows all other errors. */
  noteDamage(error: unknown): void {
    if (!(error instanceof CorruptionError)) throw error;
    this.damage = plainError(error);
  }
}
