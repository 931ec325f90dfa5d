/**
 * Makes the numbers of keys exact again after a count has had to guess, because a table could not be read (worker/count-resolver.ts).
 *
 *     guess ─► its records are flushed, no table is corrupt ─► some slots a second are counted ─► flushes add the corrections
 *
 * A correction is the difference between the tables and the manifest of one version. It holds for later versions, too, unless
 * a range deletion empties the slot: that makes its count exact anyway.
 *
 * The empty file RECOUNT makes a start begin again. The flush that stores a guess syncs the directory, and so that name.
 */
import { CorruptionError, DiskError, DiskFullError } from "../base/errors.ts";
import { STORED_SLOT_COUNT } from "../base/slots/database.ts";
import type { Corruption } from "./corruption.ts";
import type { LsmOptions } from "./lsm-options.ts";
import { hiddenBelow } from "./manifest/range-deletions.ts";
import { countsOf } from "./manifest/version-edit.ts";
import type { TableStore } from "./versions/table-store.ts";
import type { StorageResult } from "./worker/storage-job.ts";

export const RECOUNT_MARK = "RECOUNT";
/** The pause after a job that could not read a table. */
const RETRY_SECONDS = 60;

class Round {
  /** The round begins when the records before this sequence are in tables. */
  readonly sequence: number;
  /** By slot; those that no flush has taken yet. */
  readonly corrections = new Float64Array(STORED_SLOT_COUNT);
  /** 1 for each slot whose deletion was flushed since the last job began. */
  readonly deleted = new Uint8Array(STORED_SLOT_COUNT);
  readonly cancelled = new Uint8Array(new SharedArrayBuffer(1));
  nextSlot = 0;
  pauseSeconds = 0;

  constructor(sequence: number) {
    this.sequence = sequence;
  }
}

export class Recount {
  readonly #options: LsmOptions;
  readonly #tables: TableStore;
  readonly #corruption: Corruption;
  readonly #path: string;
  /** Undefined while the counts are exact. */
  #round: Round | undefined;
  /** Undefined unless a job runs. Never rejects. */
  running: Promise<void> | undefined = undefined;

  constructor(options: LsmOptions, tables: TableStore, corruption: Corruption) {
    this.#options = options;
    this.#tables = tables;
    this.#corruption = corruption;
    this.#path = `${options.directory}/${RECOUNT_MARK}`;
    const isDue = tables.hasGuessedCounts || options.fileSystem.exists(this.#path);
    this.#round = isDue ? new Round(0) : undefined;
  }

  /** True while the manifest's counts may be wrong. */
  get isDue(): boolean {
    return this.#round !== undefined;
  }

  /** True if only a flush lets the recount continue. */
  get awaitsFlush(): boolean {
    if (this.#round === undefined || this.#corruption.tableCount > 0) return false;
    const { sequence, nextSlot, corrections } = this.#round;
    if (sequence > this.#tables.state.flushedSequence) return true;
    return nextSlot === STORED_SLOT_COUNT && corrections.some((each) => each !== 0);
  }

  /** Called before a guess about records before `sequence` is used. */
  noteGuess(sequence: number): void {
    this.#round?.cancelled.fill(1);
    this.#round = new Round(Math.max(sequence, this.#round?.sequence ?? 0));
    this.mark();
  }

  /** Tells the next start of a recount that is due. Called before the manifest of a copy is replaced, too. */
  mark(): void {
    if (!this.isDue || this.#options.fileSystem.exists(this.#path)) return;
    try {
      this.#options.fileSystem.open(this.#path, "create").close();
    } catch (error) {
      // Only a restart needs the mark.
      if (!(error instanceof DiskFullError)) throw error;
    }
  }

  /** Moves the corrections into the deltas of a flush. */
  correct({ deltas, rangeDeletions }: StorageResult): void {
    if (this.#round === undefined) return;
    const { corrections, deleted } = this.#round;
    for (const { startSlot, endSlot } of rangeDeletions) {
      corrections.fill(0, startSlot, endSlot);
      deleted.fill(1, startSlot, endSlot);
    }
    for (const [slot, correction] of corrections.entries()) deltas[slot]! += correction;
    corrections.fill(0);
  }

  /** Called once a second. Counts about `bytes` of records. REQUIRES: no flush runs. */
  maintain(bytes: number): void {
    const round = this.#round;
    if (round === undefined || this.running !== undefined || this.awaitsFlush) return;
    if (this.#corruption.tableCount > 0 || round.pauseSeconds-- > 0) return;
    this.running = this.#step(round, bytes)
      .catch((error: Error) => {
        round.pauseSeconds = RETRY_SECONDS;
        if (error instanceof CorruptionError) this.#corruption.suspect(error.path);
        else if (!(error instanceof DiskError)) this.#options.onError(error);
      })
      .finally(() => {
        this.running = undefined;
      });
  }

  /** Returns a promise if a job still runs. */
  close(): Promise<void> | undefined {
    this.#round?.cancelled.fill(1);
    this.#round = undefined;
    return this.running;
  }

  async #step(round: Round, bytes: number): Promise<void> {
    const { executor, directory, fileSystem } = this.#options;
    const { nextSlot: firstSlot, cancelled, deleted, corrections } = round;
    if (firstSlot === STORED_SLOT_COUNT) {
      if (fileSystem.exists(this.#path)) fileSystem.remove(this.#path);
      this.#round = undefined;
      return;
    }
    const { state } = this.#tables;
    const { levels, rangeDeletions, flushedSequence } = state;
    const release = this.#tables.retainAll();
    deleted.fill(0);
    const { counts = [] } = await executor
      .run({ kind: "recount", directory, levels, rangeDeletions, firstSlot, bytes, cancelled })
      .finally(release);
    const stored = countsOf(state);
    // The manifest still counts the keys of a deletion that is not flushed.
    const ahead = hiddenBelow(rangeDeletions.filter(({ sequence }) => sequence >= flushedSequence));
    for (const count of counts) {
      const slot = round.nextSlot++;
      if (deleted[slot] === 0 && ahead[slot] === 0) corrections[slot] = count - stored[slot]!;
    }
  }
}
