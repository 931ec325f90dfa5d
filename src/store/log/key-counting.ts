/**
 * Counts keys exactly: the Worker finds out for each marked record of unflushed segments whether it adds a key.
 *
 * With many tables this takes long, so flushes and writers do not wait for it. If the arena of a segment is needed
 * meanwhile, the pool gets an extra one (segments.ts). The result resolves the marks, unless a flush did so before.
 */
import { STORED_SLOT_COUNT } from "../../base/slots/database.ts";
import type { Lsm } from "../../lsm/lsm.ts";
import type { KeyCounts } from "./key-counts.ts";
import { type Resident, sourceOf } from "./resident.ts";

interface CountedSegments {
  /** Segments whose records are not in tables, oldest first. */
  readonly unflushed: readonly Resident[];
  readonly flushing: Promise<void> | undefined;
  readonly heldUnit: Promise<void> | undefined;
}

export class KeyCounting {
  readonly #counts: KeyCounts;
  readonly #lsm: Lsm;
  readonly #segments: CountedSegments;
  readonly #onDone: (residents: readonly Resident[]) => void;
  #running: Promise<unknown> | undefined = undefined;
  #next: Promise<Float64Array> | undefined = undefined;
  #read: readonly Resident[] = [];

  /** `onDone` is called with segments whose memory is no longer read. */
  constructor(
    parts: { readonly counts: KeyCounts; readonly lsm: Lsm },
    segments: CountedSegments,
    onDone: (residents: readonly Resident[]) => void,
  ) {
    this.#counts = parts.counts;
    this.#lsm = parts.lsm;
    this.#segments = segments;
    this.#onDone = onDone;
  }

  /** The count that runs or is about to begin. */
  get running(): Promise<unknown> | undefined {
    return this.#running ?? this.#next;
  }

  /** Whether the segment's memory, and its marks, must stay as they are. */
  reads(resident: Resident): boolean {
    return this.#read.includes(resident);
  }

  /** The number of keys by slot, as of some time within the call. */
  run(): Promise<Float64Array> {
    // A count that runs already may have begun before the last write of the caller.
    this.#next ??= Promise.resolve(this.#running).then(() => {
      this.#next = undefined;
      return this.#begin(this.#count());
    });
    return this.#next;
  }

  /** About how many bytes of tables could go if everything were flushed. */
  async replacedBytes(): Promise<number> {
    while (this.running !== undefined || this.#segments.heldUnit !== undefined)
      await (this.running ?? this.#segments.heldUnit);
    const residents = this.#segments.unflushed;
    this.#read = residents;
    const survey = this.#lsm.replacedBytes(residents.map(sourceOf));
    return await this.#begin(survey.finally(() => this.#end(residents)));
  }

  #begin<T>(work: Promise<T>): Promise<T> {
    const running = work.finally(() => {
      this.#running = undefined;
    });
    this.#running = running;
    return running;
  }

  #end(residents: readonly Resident[]): void {
    this.#read = [];
    this.#onDone(residents);
  }

  async #count(): Promise<Float64Array> {
    const counts = this.#counts;
    while (this.#obstacle !== undefined) await this.#obstacle;
    const residents = this.#segments.unflushed.filter(({ memory }) => memory.unknownCounts > 0);
    const sources = residents.map((resident) => {
      return { ...sourceOf(resident), firstRecord: resident.memory.resolvedRecords };
    });
    const keys = counts.bySlot;
    const { generation } = counts;
    this.#read = residents;
    try {
      const resolved = await this.#lsm.resolveCounts(sources);
      while (this.#segments.heldUnit !== undefined) await this.#segments.heldUnit;
      for (const [index, deltas] of resolved.entries()) {
        for (let slot = 0; slot < STORED_SLOT_COUNT; slot++) keys[slot]! += deltas[slot]!;
        const { phase, memory } = residents[index]!;
        const isFlushed = phase === "flushing" || phase === "flushed";
        if (isFlushed || counts.generation !== generation) continue;
        counts.resolve(memory, sources[index]!.recordCount, deltas);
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
