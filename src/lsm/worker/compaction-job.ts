/**
 * Compaction: merges runs of tables into tables of one level. What it leaves out:
 *
 *   1. every version but the newest of a (key, sub-key)                           (the merge itself)
 *   2. records that a committed range deletion hides
 *   3. chunks that the key's newest record hides                                  (chunk-filter.ts, far-parts.ts)
 *   4. tombstones, where no table below the output level could hold the key
 *
 * Where 4 would apply a kept record's sequence is written as 0: nothing older can ever be compared with it. Not
 * so where a range deletion is in force, which 0 would fall under.
 *
 * Tables can also be written anew without those above them taking part: newer records of these then hide what they
 * have replaced, and stay where they are. That needs room for what is left of the table, and for nothing else.
 *
 * An expired record stays (only a logged tombstone may remove a key, or counts would drift).
 * Hot: less than 0.5 µs a record for the merge; see bench/micro/flush.bench.ts.
 */

import { RecordType } from "../../base/record/record.ts";
import { ChunkFilter } from "../keys/chunk-filter.ts";
import { MergingIterator } from "../keys/merging-iterator.ts";
import { positionOf, type RecordView } from "../keys/order-key.ts";
import { hiddenBelow } from "../manifest/range-deletions.ts";
import { spanOf, type TableMeta } from "../manifest/version-edit.ts";
import { OwnerNames } from "../table/far-part-list.ts";
import { ReplacedBytes } from "../table/replaced-bytes.ts";
import { TableWriter } from "../table/table-writer.ts";
import { RunIterator } from "../versions/run-iterator.ts";
import { writeRefetched } from "./refetch-jobs.ts";
import { ScanReaders } from "./scan-readers.ts";
import { type CompactionJob, EMPTY_RESULT, type JobSteps } from "./storage-job.ts";
import type { TablePool } from "./table-pool.ts";

/** Bytes that are read between two yields: a flush that waits starts after a few milliseconds. */
const SLICE_BYTES = 256 * 1024;
/** What a record takes beside its key and value, roughly. */
const RECORD_OVERHEAD_BYTES = 16;

export function* runCompaction(job: CompactionJob, pool: TablePool): JobSteps {
  const inputs = job.runs.flat();
  const readers = new ScanReaders(pool, job.output.directory);
  const replaced = new ReplacedBytes(job.replaced);
  const writer = new TableWriter(pool.fileSystem, job.output, job.cleanSequence, replaced);
  let finished = false;
  try {
    const kept = yield* job.refetch
      ? writeRefetched(job, pool, writer)
      : merge(job, readers, writer);
    const tables = writer.finish();
    finished = true;
    job.progress?.fill(1);
    return {
      ...EMPTY_RESULT,
      tables,
      bytesRead: inputs.reduce((sum, table) => sum + table.bytes, 0),
      bytesWritten: tables.reduce((sum, table) => sum + table.bytes, 0),
      droppedCount: inputs.reduce((sum, table) => sum + table.recordCount, 0) - kept,
    };
  } finally {
    if (!finished) writer.abandon();
    readers.close();
  }
}

/** Returns the number of records kept. */
function* merge(
  job: CompactionJob,
  readers: ScanReaders,
  writer: TableWriter,
): Generator<number, number, void> {
  const runs = [...job.newer, ...job.runs];
  const merged = new MergingIterator(
    runs.map(
      (tables, run) => new RunIterator(tables, (table) => readers.scan(table, run, runs.length)),
    ),
  );
  const newerCount = job.newer.length;
  const { minPosition, maxPosition: end } = spanOf(job.runs.flat());
  const start = newerCount === 0 ? 0 : minPosition;
  const hidden = hiddenBelow(job.rangeDeletions);
  const chunks = new ChunkFilter();
  const below = new RangeCursor(job.below);
  const owners = new OwnerNames();
  const dead = new Set<string | undefined>(job.deadOwners);
  const isDropped = (record: RecordView): boolean =>
    record.sequence < hidden[record.slot]! ||
    !chunks.keeps(record) ||
    merged.child < newerCount ||
    (dead.size > 0 && dead.has(owners.of(record)));
  let kept = 0;
  let sliceBytes = 0;
  // Records that the merge passes over are not counted, so the progress may be too low until the end.
  const recordCount = runs.flat().reduce((sum, table) => sum + table.recordCount, 0);
  let seen = 0;
  for (merged.seek(start); merged.isValid(); merged.next()) {
    const record = merged.current;
    if (newerCount > 0 && positionOf(record.slot, record.hash) > end) break;
    sliceBytes += record.valueEnd - record.keyStart + RECORD_OVERHEAD_BYTES;
    seen++;
    if (sliceBytes >= SLICE_BYTES) {
      job.progress?.fill(seen / recordCount);
      yield sliceBytes;
      sliceBytes = 0;
    }
    if (isDropped(record)) continue;
    const isLowest = !below.covers(record);
    if (isLowest && record.type === RecordType.TOMBSTONE) continue;
    if (isLowest && job.keepSequences[record.slot] === 0) record.sequence = 0;
    writer.add(record);
    kept++;
  }
  return kept;
}

/** Answers for ascending records whether one of some tables could hold their key. */
class RangeCursor {
  readonly #starts: Float64Array;
  readonly #ends: Float64Array;
  #at = 0;

  constructor(tables: readonly TableMeta[]) {
    const sorted = [...tables].sort((a, b) => a.minPosition - b.minPosition);
    const starts: number[] = [];
    const ends: number[] = [];
    for (const table of sorted) {
      // Tables of several levels overlap: their union is what counts.
      if (ends.length > 0 && table.minPosition <= ends.at(-1)!) {
        ends[ends.length - 1] = Math.max(ends.at(-1)!, table.maxPosition);
      } else {
        starts.push(table.minPosition);
        ends.push(table.maxPosition);
      }
    }
    this.#starts = Float64Array.from(starts);
    this.#ends = Float64Array.from(ends);
  }

  covers(record: RecordView): boolean {
    if (this.#at >= this.#ends.length) return false;
    const position = positionOf(record.slot, record.hash);
    while (this.#ends[this.#at]! < position) {
      this.#at++;
      if (this.#at >= this.#ends.length) return false;
    }
    return this.#starts[this.#at]! <= position;
  }
}
