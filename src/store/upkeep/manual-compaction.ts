/** COMPACT: flushes what has been written so far, has all tables rewritten (lsm/compaction/full-compaction.ts), and reports on it. */
import type { FullOutcome } from "../../lsm/compaction/full-compaction.ts";
import type { CompactReport } from "../store-options.ts";
import type { StoreParts } from "../store-parts.ts";

/** The flush may lack a quorum or room. After so many seconds the tables are compacted without it. */
const FLUSH_SECONDS_MAX = 30;
const REPORT_SECONDS = 60;

type CompactedParts = Pick<StoreParts, "log" | "lsm" | "options" | "pipeline" | "segments">;

export class ManualCompaction {
  lastOutcome: FullOutcome | "none" = "none";
  readonly #parts: CompactedParts;
  #phase: "idle" | "flushing" | "merging" = "idle";
  /** The next record's sequence at the start. */
  #sequence = 0;
  #seconds = 0;

  constructor(parts: CompactedParts) {
    this.#parts = parts;
  }

  get isRunning(): boolean {
    return this.#phase !== "idle";
  }

  /** 0 while none runs. */
  get percent(): number {
    return Math.floor(100 * this.#parts.lsm.fullCompactionProgress);
  }

  /** Does nothing while one runs. The work begins with the next tick(), outside of the caller's unit. */
  start(): void {
    if (this.isRunning) return;
    this.#phase = "flushing";
    this.#sequence = this.#parts.log.nextSequence;
    this.#seconds = 0;
    this.#report("started");
  }

  /** Called once a second. Only a store that may write can end its active segment. */
  tick(mayWrite: boolean): void {
    const { log, lsm, pipeline, segments } = this.#parts;
    if (!this.isRunning || segments.isClosing) return;
    if (++this.#seconds % REPORT_SECONDS === 0) this.#report("running");
    if (this.#phase === "merging") return;
    // The unit with the command may have been taken back.
    const isFlushed = lsm.flushedSequence >= Math.min(this.#sequence, log.nextSequence);
    if (mayWrite && !isFlushed && this.#seconds <= FLUSH_SECONDS_MAX) {
      if (!pipeline.hold.isTaken) segments.flushAll();
      return;
    }
    this.#phase = "merging";
    segments.report(this.#merge());
  }

  async #merge(): Promise<void> {
    this.lastOutcome = await this.#parts.lsm.compactFully();
    this.#phase = "idle";
    this.#report(this.lastOutcome);
  }

  #report(state: CompactReport["state"]): void {
    const { lsm, options } = this.#parts;
    options.onCompact?.({
      state,
      percent: state === "running" ? this.percent : undefined,
      seconds: this.#seconds,
      tableBytes: lsm.bytes,
    });
  }
}
