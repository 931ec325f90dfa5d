/**
 * Counts keys exactly: the Worker finds out for each marked record of unflushed segments whether it adds a key.
 *
 * With many tables this takes long, so flushes and writers do not wait for it. If the arena of a segment is needed
 * meanwhile, the pool gets an extra one (segments.ts). The result resolves the marks, unless a flush did so before.
 *
 * A large pool holds millions of marks, which would take seconds. So they are counted ahead, in batches, while they are written.
 * Such a count is paid for with records: the more it has read, the more records are written before the next one.
 */
import type { Clock } from "../../base/clock.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import { STORED_SLOT_COUNT } from "../../base/slots/database.ts";
import type { Lsm } from "../../lsm/lsm.ts";
import type { KeyCounts } from "./key-counts.ts";
import { type Resident, sourceOf } from "./resident.ts";

/** The fewest marks that are counted ahead, and the records between two looks at their number. */
export const AHEAD_MARKS = 65_536;
const LOOK_RECORDS = 8192;
/** A count ahead takes the newest segments, so it ends long before their arenas are needed. */
const AHEAD_SEGMENTS = 2;
/** With more records in tables, even one count ahead could hold up a flush for long. */
const AHEAD_TABLE_RECORDS_MAX = 2 ** 27;
/** The price of a count: a record for so many bytes that it reads, and so many records for each table in its message. */
const BYTES_PER_RECORD = 384;
const RECORDS_PER_TABLE = 256;
/** The event loop gets a turn after it has cleared the marks of so many records. */
const STEP_RECORDS = 262_144;

const hasMarks = ({ memory }: Resident): boolean => memory.unknownCounts > 0;

interface CountedSegments {
  /** Segments whose records are not in tables, oldest first. */
  readonly unflushed: readonly Resident[];
  readonly flushing: Promise<void> | undefined;
  readonly heldUnit: Promise<void> | undefined;
}

export class KeyCounting {
  readonly #counts: KeyCounts;
  readonly #clock: Clock;
  readonly #lsm: Lsm;
  readonly #segments: CountedSegments;
  readonly #onDone: (residents: readonly Resident[]) => void;
  #running: Promise<unknown> | undefined = undefined;
  #next: Promise<Float64Array> | undefined = undefined;
  #surveying: Promise<number> | undefined = undefined;
  /** The segments that the count reads, and those that the survey reads. */
  readonly #read = new Set<readonly Resident[]>();
  /** No count ahead begins before the log has reached this sequence. */
  #aheadSequence = 0;

  /** `onDone` is called with segments whose memory is no longer read. */
  constructor(
    parts: { readonly clock: Clock; readonly counts: KeyCounts; readonly lsm: Lsm },
    segments: CountedSegments,
    onDone: (residents: readonly Resident[]) => void,
  ) {
    this.#counts = parts.counts;
    this.#clock = parts.clock;
    this.#lsm = parts.lsm;
    this.#segments = segments;
    this.#onDone = onDone;
  }

  /** The count or survey that runs or is about to begin. */
  get running(): Promise<unknown> | undefined {
    return this.#running ?? this.#next ?? this.#surveying;
  }

  /** Whether the segment's memory, and its marks, must stay as they are. */
  reads(resident: Resident): boolean {
    return this.#read.values().some((residents) => residents.includes(resident));
  }

  /** The number of keys by slot, as of some time within the call. */
  run(): Promise<Float64Array> {
    // A count that runs already may have begun before the last write of the caller.
    this.#next ??= Promise.resolve(this.#running).then(() => {
      this.#next = undefined;
      return this.#begin(this.#count(() => this.#segments.unflushed.filter(hasMarks)));
    });
    return this.#next;
  }

  /** Called after each commit. Returns the count that it has begun, if one is due and the Worker has time for it. */
  countAhead(sequence: number): Promise<void> | undefined {
    if (sequence < this.#aheadSequence || (this.#running ?? this.#next) !== undefined)
      return undefined;
    this.#aheadSequence = sequence + LOOK_RECORDS;
    const marks = this.#newest().reduce((sum, { memory }) => sum + memory.unknownCounts, 0);
    if (marks < AHEAD_MARKS || this.#lsm.writePressure > 0) return undefined;
    return this.#begin(this.#countNewest());
  }

  #newest(): Resident[] {
    const newest = this.#segments.unflushed.slice(-AHEAD_SEGMENTS);
    return newest.filter((resident) => resident.phase !== "flushing" && hasMarks(resident));
  }

  async #countNewest(): Promise<void> {
    // A unit may be open during a commit, and may still be taken back.
    await undefined;
    const { tables, countBytesRead } = this.#lsm;
    const tableRecords = tables.reduce((sum, { recordCount }) => sum + recordCount, 0);
    if (tableRecords <= AHEAD_TABLE_RECORDS_MAX) await this.#count(() => this.#newest());
    const bytes = this.#lsm.countBytesRead - countBytesRead;
    this.#aheadSequence += Math.ceil(bytes / BYTES_PER_RECORD) + tables.length * RECORDS_PER_TABLE;
  }

  /** About how many bytes of tables could go if everything were flushed. Counts do not wait for this survey. */
  async replacedBytes(): Promise<number> {
    while (this.running !== undefined || this.#segments.heldUnit !== undefined)
      await (this.running ?? this.#segments.heldUnit);
    const residents = this.#segments.unflushed;
    this.#read.add(residents);
    this.#surveying = this.#lsm.replacedBytes(residents.map(sourceOf)).finally(() => {
      this.#surveying = undefined;
      this.#end(residents);
    });
    return await this.#surveying;
  }

  #begin<T>(work: Promise<T>): Promise<T> {
    const running = work.finally(() => {
      this.#running = undefined;
    });
    this.#running = running;
    return running;
  }

  #end(residents: readonly Resident[]): void {
    this.#read.delete(residents);
    this.#onDone(residents.filter((resident) => !this.reads(resident)));
  }

  /** Returns the known counts, with the marks of the chosen segments. */
  async #count(choose: () => Resident[]): Promise<Float64Array> {
    const counts = this.#counts;
    while (this.#obstacle !== undefined) await this.#obstacle;
    const residents = choose();
    const sources = residents.map((resident) => {
      return { ...sourceOf(resident), firstRecord: resident.memory.resolvedRecords };
    });
    const keys = counts.bySlot;
    const { generation } = counts;
    this.#read.add(residents);
    try {
      const resolved = await this.#lsm.resolveCounts(sources);
      for (const [index, deltas] of resolved.entries()) {
        const { firstRecord, recordCount } = sources[index]!;
        if (recordCount - firstRecord > STEP_RECORDS)
          await this.#clock.scheduler.nextTurn(WorkGroup.LONG);
        while (this.#segments.heldUnit !== undefined) await this.#segments.heldUnit;
        for (let slot = 0; slot < STORED_SLOT_COUNT; slot++) keys[slot]! += deltas[slot]!;
        const { phase, memory } = residents[index]!;
        const isFlushed = phase === "flushing" || phase === "flushed";
        if (isFlushed || counts.generation !== generation) continue;
        counts.resolve(memory, recordCount, deltas);
      }
      return keys;
    } finally {
      this.#end(residents);
    }
  }

  /** Resolves when a count may be able to begin; undefined if it can now. */
  get #obstacle(): Promise<void> | undefined {
    const { heldUnit, flushing } = this.#segments;
    return heldUnit ?? (this.#isSettling() ? flushing : undefined);
  }

  /** For a moment tables hold the marked records of a flush that has not told the counts yet. */
  #isSettling(): boolean {
    const { flushedSequence } = this.#lsm;
    return this.#segments.unflushed.some(
      ({ memory }) => memory.unknownCounts > 0 && memory.firstSequence < flushedSequence,
    );
  }
}
