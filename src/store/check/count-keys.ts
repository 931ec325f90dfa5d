/**
 * The exact number of keys, from content alone: the tables' records and the log's, merged in order and side by
 * side, so that one pass tells what the tables hold as of the last flush and what both hold together.
 */
import { firstSlotOf, STORED_SLOT_COUNT, SYSTEM_DATABASE } from "../../base/slots/database.ts";
import type { RecordIterator } from "../../lsm/keys/iterator.ts";
import { MergingIterator } from "../../lsm/keys/merging-iterator.ts";
import { compareRecords, isLiveType, type RecordView } from "../../lsm/keys/order-key.ts";
import { hiddenBelow } from "../../lsm/manifest/range-deletions.ts";
import type { RangeDeletion } from "../../lsm/manifest/version-edit.ts";
import type { FlushSource } from "../../lsm/memtable/flush-source.ts";
import { SortedRun } from "./sorted-run.ts";

export interface KeyCountInputs {
  /** Runs of tables, newest first. */
  readonly tables: readonly RecordIterator[];
  /** What the manifest says is deleted. */
  readonly rangeDeletions: readonly RangeDeletion[];
  /** Records that are not in tables, oldest first. */
  readonly log: readonly FlushSource[];
  /** Called with the newest record of each key and part, unless its slot was deleted since. */
  visit?(record: RecordView): void;
}

export interface CountedKeys {
  /** Per slot: live keys of the tables alone. */
  readonly tables: Float64Array;
  /** Live keys of tables and log together. */
  readonly total: number;
  /** Per slot: range deletions of tables and log hide the sequences below this. */
  readonly hidden: Float64Array;
}

/** Sources sorted at once: what a sort needs beside them stays small. */
const SOURCES_PER_RUN = 8;

/** Passes over all records, also when nobody needs the count: that is what checks the tables. */
export function countKeys(inputs: KeyCountInputs): CountedKeys {
  const runs: SortedRun[] = [];
  for (let start = 0; start < inputs.log.length; start += SOURCES_PER_RUN) {
    runs.unshift(new SortedRun(inputs.log.slice(start, start + SOURCES_PER_RUN)));
  }
  const hidden = hiddenBelow(inputs.rangeDeletions);
  const deletions = runs.flatMap((run) => run.rangeDeletions);
  const hiddenNow = hiddenBelow([...inputs.rangeDeletions, ...deletions]);
  const tables = new MergingIterator(inputs.tables);
  const log = new MergingIterator(runs);
  const counts = new Float64Array(STORED_SLOT_COUNT);
  const together = new Float64Array(STORED_SLOT_COUNT);
  tables.seek(0);
  log.seek(0);
  while (tables.isValid() || log.isValid()) {
    const order = compareHeads(tables, log);
    if (order <= 0 && isLive(tables.current, hidden)) counts[tables.current.slot]!++;
    const newest = order < 0 ? tables.current : log.current;
    if (isLive(newest, hiddenNow)) together[newest.slot]!++;
    if (newest.sequence >= hiddenNow[newest.slot]!) inputs.visit?.(newest);
    if (order >= 0) log.next();
    if (order <= 0) tables.next();
  }
  return { tables: counts, total: clientKeys(together), hidden: hiddenNow };
}

/** Sums counts by slot, without the server's own keys. */
export function clientKeys(counts: Float64Array): number {
  return counts.subarray(0, firstSlotOf(SYSTEM_DATABASE)).reduce((sum, count) => sum + count);
}

/** Negative: the tables' record comes first; 0: both have one of the same key. */
function compareHeads(tables: RecordIterator, log: RecordIterator): number {
  if (!log.isValid()) return -1;
  if (!tables.isValid()) return 1;
  return compareRecords(tables.current, log.current);
}

function isLive(record: RecordView, hidden: Float64Array): boolean {
  return (
    record.subKeyStart === record.subKeyEnd &&
    isLiveType(record.type) &&
    record.sequence >= hidden[record.slot]!
  );
}
