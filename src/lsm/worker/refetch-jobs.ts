/**
 * The three jobs of a refetch. lsm/table-refetch.ts says why the result is right.
 *
 *   holes     at the corrupt node: finds the ranges of a table that cannot be read
 *   range     at another member: reads the live records of such a range from all tables
 *   compact   at the corrupt node, with `refetch`: writes the table again, with those records in its holes
 */
import { equalBytes } from "../../base/bytes/bytes.ts";
import { CorruptionError } from "../../base/errors.ts";
import { RecordType } from "../../base/record/record.ts";
import { namedVersion } from "../keys/chunk-filter.ts";
import type { RecordIterator } from "../keys/iterator.ts";
import { MergingIterator } from "../keys/merging-iterator.ts";
import {
  compareRecords,
  positionOf,
  prefixOf,
  type RecordView,
  slotOfPosition,
} from "../keys/order-key.ts";
import {
  boundAfter,
  boundBefore,
  boundOfPosition,
  encodeRecord,
  joinBytes,
  type RangeFilter,
  type RecordRange,
  recordAt,
  recordsIn,
} from "../keys/record-range.ts";
import { hiddenBelow } from "../manifest/range-deletions.ts";
import { level0Runs, type TableMeta } from "../manifest/version-edit.ts";
import { Filter } from "../table/filter.ts";
import { TableFile } from "../table/open-files.ts";
import { checkSection, decodeFooter, FOOTER_BYTES } from "../table/table-format.ts";
import { readSection } from "../table/table-reader.ts";
import { type TableWriter, tablePath } from "../table/table-writer.ts";
import { RunIterator } from "../versions/run-iterator.ts";
import { ScanReaders } from "./scan-readers.ts";
import {
  type CompactionJob,
  EMPTY_RESULT,
  type HolesJob,
  type JobSteps,
  type RangeJob,
  type RefetchedHole,
  type TableHole,
  type TableRefetch,
} from "./storage-job.ts";
import type { TablePool } from "./table-pool.ts";

/** A read ahead could meet a bad sector in a block that is not needed. */
const ONE_BLOCK = { readAheadBytes: 0, useCache: false };
const STEP_BYTES = 256 * 1024;
const RECORD_OVERHEAD_BYTES = 16;
/** An answer ends once it has so many bytes, or once its job has read so many. */
const ANSWER_BYTES = 256 * 1024;
const SCANNED_BYTES_MAX = 32 * 1024 * 1024;
/** A table with a larger filter has so many blocks that each spans few keys. */
const FILTER_BYTES_MAX = 512 * 1024;
const NO_FILTER: RangeFilter = { bytes: new Uint8Array(0), probes: 0 };

export function* runHoles({ directory, table }: HolesJob, pool: TablePool): JobSteps {
  const reader = unlessDamaged(() => pool.open(directory, table));
  const blocks = reader && unlessDamaged(() => reader.iterator(ONE_BLOCK));
  const blockCount = blocks === undefined ? 0 : reader!.properties.blockCount;
  const holes: TableHole[] = [];
  let from = boundOfPosition(table.minPosition);
  let firstBlock = 0;
  try {
    for (let block = 0; block < blockCount; block++) {
      const range = unlessDamaged(() => rangeOfBlock((visit) => blocks!.eachInBlock(block, visit)));
      yield 0;
      if (range === undefined) continue;
      if (firstBlock < block) holes.push({ firstBlock, endBlock: block, from, to: range.from });
      from = range.to;
      firstBlock = block + 1;
    }
  } finally {
    reader?.close();
  }
  const to = boundOfPosition(table.maxPosition + 1);
  if (blocks === undefined || firstBlock < blockCount)
    holes.push({ firstBlock, endBlock: Number.POSITIVE_INFINITY, from, to });
  const filter = unlessDamaged(() => readFilter(pool, directory, table)) ?? NO_FILTER;
  return { ...EMPTY_RESULT, damage: { holes, filter, lacksFilter: filter === NO_FILTER } };
}

function rangeOfBlock(visitAll: (visit: (record: RecordView) => void) => void): RecordRange {
  let from: Uint8Array | undefined;
  let last: RecordView | undefined;
  visitAll((record) => {
    from ??= boundBefore(record);
    last = record;
  });
  return { from: from!, to: boundAfter(boundBefore(last!)) };
}

function readFilter(pool: TablePool, directory: string, table: TableMeta): RangeFilter {
  const path = tablePath(directory, table.id);
  const file = new TableFile(pool.files, path);
  try {
    const footer = readSection(file, { offset: table.bytes - FOOTER_BYTES, bytes: FOOTER_BYTES });
    const { filter, filterProbes } = decodeFooter(footer, path, table.bytes);
    if (filter.bytes > FILTER_BYTES_MAX) return NO_FILTER;
    const bytes = readSection(file, filter);
    checkSection("filter", bytes, footer, { path, offset: filter.offset });
    return { bytes, probes: filterProbes };
  } finally {
    file.close();
  }
}

function unlessDamaged<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (error instanceof CorruptionError) return undefined;
    throw error;
  }
}

/** Damage ends the answer early. The job fails only if that is at its beginning. */
export function* runRange(job: RangeJob, pool: TablePool): JobSteps {
  const readers = new ScanReaders(pool, job.directory, ONE_BLOCK.readAheadBytes);
  const runs = [...level0Runs(job.levels[0]!), ...job.levels.slice(1)];
  const hidden = hiddenBelow(job.rangeDeletions);
  const filter = filterOf(job.question.filter);
  const records: Uint8Array[] = [];
  const steps = new Steps();
  let answerBytes = 0;
  let last: Uint8Array | undefined;
  let { to } = job.question;
  try {
    for (const record of recordsOf(mergedOf(runs, readers), job.question)) {
      if (answerBytes >= ANSWER_BYTES || steps.bytes >= SCANNED_BYTES_MAX) {
        to = boundBefore(record);
        break;
      }
      if (isLive(record, hidden) && filter.mayContain(record.slot, record.hash)) {
        last = encodeRecord(record);
        records.push(last);
        answerBytes += last.length;
      }
      if (steps.isDueAfter(record)) yield STEP_BYTES;
    }
  } catch (error) {
    if (!(error instanceof CorruptionError) || last === undefined) throw error;
    to = boundAfter(boundBefore(recordAt(last)));
  } finally {
    readers.close();
  }
  return { ...EMPTY_RESULT, range: { to, records: joinBytes(records) } };
}

/** Writes the job's one input with its holes filled. Returns the number of records. */
export function* writeRefetched(
  job: CompactionJob,
  pool: TablePool,
  writer: TableWriter,
): Generator<number, number, void> {
  const refetch = job.refetch!;
  const table = job.runs[0]![0]!;
  const { directory } = job.output;
  const hidden = hiddenBelow(job.rangeDeletions);
  const readers = new ScanReaders(pool, directory, ONE_BLOCK.readAheadBytes);
  const below = mergedOf(level0Runs(job.below), readers);
  const filler = new HoleFiller(table, refetch, hidden, job.output.level);
  let count = 0;
  const add = (record: RecordView): void => {
    if (record.sequence < hidden[record.slot]!) return;
    writer.add(record);
    count++;
  };
  const isOneHole = refetch.holes[0]!.firstBlock === 0 && refetch.holes[0]!.endBlock === Infinity;
  const reader = isOneHole ? undefined : pool.open(directory, table);
  try {
    const blocks = reader?.iterator(ONE_BLOCK);
    const blockCount = reader?.properties.blockCount ?? 1;
    for (let block = 0, next = 0; block < blockCount; yield job.output.blockBytes) {
      const hole = refetch.holes[next];
      if (hole?.firstBlock !== block) blocks!.eachInBlock(block++, add);
      else {
        yield* filler.fill(hole, recordsOf(below, hole), add);
        block = hole.endBlock;
        next++;
      }
    }
    return count;
  } finally {
    reader?.close();
    readers.close();
  }
}

/** Makes the records that turn what older tables show in a hole into what another member has there. */
class HoleFiller {
  readonly #table: TableMeta;
  readonly #refetch: TableRefetch;
  readonly #filter: Filter;
  readonly #hidden: Float64Array;
  /** The sequences of a table keep its place in level 0. */
  readonly #sequenceMin: number;

  constructor(table: TableMeta, refetch: TableRefetch, hidden: Float64Array, level: number) {
    this.#table = table;
    this.#refetch = refetch;
    this.#filter = filterOf(refetch.filter);
    this.#hidden = hidden;
    this.#sequenceMin = level === 0 ? table.minSequence : 0;
  }

  *fill(
    hole: RefetchedHole,
    below: Generator<RecordView, void>,
    add: (record: RecordView) => void,
  ): Generator<number, void> {
    const steps = new Steps();
    for (const [wanted, older] of pairsOf(hole.pieces.values().flatMap(recordsIn), below)) {
      const record = (wanted ?? older)!;
      const shown = older !== undefined && isLive(older, this.#hidden) ? older : undefined;
      const change = this.#mayHave(record) ? changeOf(shown, wanted) : undefined;
      if (change !== undefined) add(this.#withSequence(change, shown));
      if (steps.isDueAfter(record)) yield STEP_BYTES;
    }
  }

  /** Returns false if the table had no visible record at that position. */
  #mayHave({ slot, hash }: RecordView): boolean {
    const { minPosition, maxSequence } = this.#table;
    if (!this.#refetch.slotRecordCounts[slot - slotOfPosition(minPosition)]) return false;
    return maxSequence >= this.#hidden[slot]! && this.#filter.mayContain(slot, hash);
  }

  #withSequence(record: RecordView, shown: RecordView | undefined): RecordView {
    const least = Math.max(this.#sequenceMin, this.#hidden[record.slot]!, shown?.sequence ?? 0);
    record.sequence = Math.min(this.#table.maxSequence, Math.max(least, record.sequence));
    return record;
  }
}

/** Pairs the records of two ascending lists by key and sub-key. A record that only one has is paired with undefined. */
function* pairsOf(
  left: Iterator<RecordView, unknown>,
  right: Iterator<RecordView, unknown>,
): Generator<[RecordView | undefined, RecordView | undefined]> {
  let [a, b] = [left.next(), right.next()];
  while (!a.done && !b.done) {
    const order = compareRecords(a.value, b.value);
    yield [order <= 0 ? a.value : undefined, order >= 0 ? b.value : undefined];
    if (order <= 0) a = left.next();
    if (order >= 0) b = right.next();
  }
  for (; !a.done; a = left.next()) yield [a.value, undefined];
  for (; !b.done; b = right.next()) yield [undefined, b.value];
}

/** Returns the record that has to be above `shown` so that a read finds `wanted`; undefined if it needs none. */
function changeOf(
  shown: RecordView | undefined,
  wanted: RecordView | undefined,
): RecordView | undefined {
  if (shown === undefined) return wanted;
  if (wanted !== undefined) return isSame(shown, wanted) ? undefined : wanted;
  const tombstone = recordAt(boundBefore(shown));
  tombstone.type = RecordType.TOMBSTONE;
  tombstone.flags = tombstone.expiry = 0;
  // It has to hide the parts of `shown`, whose own sequence may be 0.
  tombstone.sequence = Math.max(shown.sequence, namedVersion(shown) + 1);
  return tombstone;
}

function isSame(a: RecordView, b: RecordView): boolean {
  const length = a.valueEnd - a.valueStart;
  if (a.type !== b.type || a.flags !== b.flags || a.expiry !== b.expiry) return false;
  if (length !== b.valueEnd - b.valueStart) return false;
  return equalBytes(a.bytes, a.valueStart, b.bytes, b.valueStart, length);
}

function isLive({ type, slot, sequence }: RecordView, hidden: Float64Array): boolean {
  return type !== RecordType.TOMBSTONE && sequence >= hidden[slot]!;
}

function filterOf({ bytes, probes }: RangeFilter): Filter {
  return new Filter(new Uint32Array(bytes.buffer, bytes.byteOffset, bytes.length / 4), probes);
}

function mergedOf(runs: readonly (readonly TableMeta[])[], readers: ScanReaders): RecordIterator {
  return new MergingIterator(
    runs.map(
      (tables, run) => new RunIterator(tables, (table) => readers.scan(table, run, runs.length)),
    ),
  );
}

function* recordsOf(all: RecordIterator, range: RecordRange): Generator<RecordView, void> {
  const [from, to] = [recordAt(range.from), recordAt(range.to)];
  all.seek(positionOf(from.slot, from.hash));
  // The parts of one key may fill many blocks.
  all.skipTowards!({ ...from, subBytes: from.bytes, prefix: prefixOf(from.slot, from.hash) });
  for (; all.isValid() && compareRecords(all.current, to) < 0; all.next())
    if (compareRecords(all.current, from) >= 0) yield all.current;
}

/** Counts the bytes of records, and tells when a job should yield. */
class Steps {
  bytes = 0;
  #endBytes = STEP_BYTES;

  isDueAfter({ keyStart, valueEnd }: RecordView): boolean {
    this.bytes += valueEnd - keyStart + RECORD_OVERHEAD_BYTES;
    if (this.bytes < this.#endBytes) return false;
    this.#endBytes = this.bytes + STEP_BYTES;
    return true;
  }
}
