/**
 * Finds the flush that `--before-flush` undoes. A job that sends FLUSHALL tends to send it again, and the moment before the
 * second one is empty. So a flush is passed over if the log shows that it has removed nothing: since an earlier flush of its slots,
 * no key was written to them.
 */

import { RecordType, recordBytesAt, slotAt, typeAt } from "../../base/record/record.ts";
import { STORED_SLOT_COUNT } from "../../base/slots/database.ts";
import { isLiveType } from "../../lsm/keys/order-key.ts";
import { readFrameSteps } from "../../store/slots/frame-steps.ts";
import { deletedRange } from "../../store/slots/slot-records.ts";
import { type ArenaViews, FRAME_HEADER_BYTES, readFrame } from "../../wal/frame.ts";
import { flushesOf, type ListedFlush, type SetCatalog } from "../repository/catalog.ts";
import { eachArchivedFrame } from "../repository/frames.ts";
import type { LogEntry } from "../repository/names.ts";
import { ignoreDamage, type Repository } from "../repository/repository.ts";
import { mapSideBySide, SETS_AT_ONCE } from "../repository/side-by-side.ts";
import { lastFlushParts } from "./cluster-cuts.ts";

/** The search gives up after so many flushes of a set, and looks back from each through so many log objects. */
const FLUSHES_MAX = 4096;
const OBJECTS_MAX = 256;
/** Each set holds one log object while it is searched. */
const SEARCHES_AT_ONCE = 8;

export interface LastFlushes {
  /** The parts of the last flush that may have removed keys, one for each set; empty if there was no flush. */
  readonly undone: readonly ListedFlush[];
  /** The parts of such a flush before that one. */
  readonly earlier: readonly ListedFlush[];
  /** Counts the flushes after `undone`. */
  readonly emptyCount: number;
}

export async function findLastFlushes(
  repository: Repository,
  catalog: readonly SetCatalog[],
): Promise<LastFlushes> {
  const sets = new Map(catalog.map((set) => [set.set, new FlushWalk(repository, set)]));
  const walks = [...sets.values()];
  const takeNext = async () => {
    for (let emptyCount = 0; ; emptyCount++) {
      const heads = await mapSideBySide(walks, SETS_AT_ONCE, (walk) => walk.peek());
      const parts = lastFlushParts(heads.filter((flush) => flush !== undefined));
      const areEmpty = await mapSideBySide(parts, SEARCHES_AT_ONCE, ({ set }) =>
        sets.get(set)!.take(),
      );
      if (parts.length === 0 || areEmpty.includes(false)) return { parts, emptyCount };
    }
  };
  const { parts: undone, emptyCount } = await takeNext();
  return { undone, emptyCount, earlier: (await takeNext()).parts };
}

/** Goes through the flushes of one set, from the newest to the oldest. */
class FlushWalk {
  readonly #repository: Repository;
  readonly #catalog: SetCatalog;
  /** The newest flushes, oldest first. There are more if it has `#limit` of them. */
  #flushes: ListedFlush[] = [];
  #limit = 0;
  #takenCount = 0;
  /** The log objects of a line from the frame `first` on. */
  #log: { line: string; first: number; entries: LogEntry[] } | undefined = undefined;

  constructor(repository: Repository, catalog: SetCatalog) {
    this.#repository = repository;
    this.#catalog = catalog;
  }

  async peek(): Promise<ListedFlush | undefined> {
    const isShort = this.#flushes.length === this.#limit && this.#takenCount + 2 > this.#limit;
    if (isShort && this.#limit < FLUSHES_MAX) {
      // Flushes that are archived meanwhile would shift the others.
      const newest = this.#flushes.at(-1);
      this.#limit = Math.max(4, 4 * this.#limit);
      this.#flushes = await flushesOf(
        this.#repository,
        this.#catalog,
        this.#limit,
        newest?.clockMs,
      );
    }
    return this.#flushes.at(-1 - this.#takenCount);
  }

  /** Passes the flush that peek() has returned. Returns true if it is known to have removed nothing. */
  async take(): Promise<boolean> {
    const flush = this.#flushes.at(-++this.#takenCount)!;
    const oldest = this.#flushes.find(({ line }) => line === flush.line)!;
    if (oldest === flush) return false;
    if (this.#log?.line !== flush.line || this.#log.first > oldest.index) {
      const entries = await Array.fromAsync(this.#repository.logEntries(flush, oldest.index));
      this.#log = { line: flush.line, first: oldest.index, entries };
    }
    const entries = this.#log.entries.filter(({ first }) => first <= flush.index);
    const search = new BackwardSearch(flush.index);
    for (const entry of entries.slice(-OBJECTS_MAX).reverse()) {
      const frames = await this.#repository.readLog(entry).catch(ignoreDamage);
      const isEmpty = frames === undefined ? false : search.read(frames);
      if (isEmpty !== undefined) return isEmpty;
    }
    return false;
  }
}

/** Reads the log backwards from a flush, until it meets a key in the flushed slots, or has met a deletion of each. */
class BackwardSearch {
  /** The frame to read next. */
  #index: number;
  /** 1 for each flushed slot that may have had keys. Undefined until the flush is read. */
  #open: Uint8Array | undefined = undefined;

  constructor(index: number) {
    this.#index = index;
  }

  /** Returns true if the flush has removed nothing, and undefined if earlier frames have to tell. */
  read(frames: ArenaViews): boolean | undefined {
    const bounds: (readonly [number, number])[] = [];
    eachArchivedFrame(frames, (start, end) => bounds.push([start, end]));
    for (const [start, end] of bounds.reverse()) {
      const { index } = readFrame(frames, start);
      if (index > this.#index) continue;
      if (index < this.#index--) return false;
      if (this.#open === undefined) {
        // The restore ends before this frame, so its other records do not count.
        this.#open = new Uint8Array(STORED_SLOT_COUNT);
        for (const range of readFrameSteps(frames, start, end)?.flushed ?? [])
          this.#open.fill(1, range.start, range.end + 1);
        continue;
      }
      const isEmpty = readRecords(frames, start, end, this.#open);
      if (isEmpty !== undefined) return isEmpty;
    }
    return undefined;
  }
}

function readRecords(frames: ArenaViews, start: number, end: number, open: Uint8Array) {
  const { words } = frames;
  const offsets: number[] = [];
  for (let at = start + FRAME_HEADER_BYTES; at < end; at += recordBytesAt(words, at))
    offsets.push(at);
  for (const at of offsets.reverse()) {
    const type = typeAt(words, at);
    if (isLiveType(type) && open[slotAt(words, at)] === 1) return false;
    if (
      type === RecordType.RANGE_DELETION &&
      !open.fill(0, ...deletedRange(frames, at)).includes(1)
    )
      return true;
  }
  return undefined;
}
