/**
 * Keeps a backup of a store up to date: the log every few seconds, and a base now and then.
 *
 *     event loop   Archiver ─ Schedule ─┬─ LineWriter      decide; read positions of the store, and no data
 *                                       └─ BaseWriter
 *     Worker       Sender ─► Repository                    read the files, verify, compress, encrypt, send
 *
 * A process has one Archiver. Its `hold` makes each store keep the log, whatever the node's role. It archives from start() to
 * stop(), while the node is the writer. A repository that is away costs a gap once the log has to go, and never a write.
 */
import type { Timer } from "../../base/clock.ts";
import { StartupError } from "../../base/errors.ts";
import type { BackupHold } from "../../store/store-options.ts";
import type { BackupLayout } from "../repository/documents.ts";
import type { RepositoryTrial } from "./repository-opener.ts";
import { type AskProgress, RepositoryTrials, type TriedNode } from "./repository-trials.ts";
import { Schedule } from "./schedule.ts";
import { ArchiveFigures, type ArchiverOptions, type ArchiveSource, Term } from "./term.ts";

export interface ArchiverStatus extends Readonly<ArchiveFigures> {
  /** False between terms. The times are then those of the last one. */
  readonly isArchiving: boolean;
  /** Log that the repository lacks; 0 if that has no records. */
  readonly pendingBytes: number;
  readonly isTakingBase: boolean;
  /** Undefined once the work that has failed succeeds. */
  readonly lastError: string | undefined;
  /** Undefined between lines. */
  readonly line: string | undefined;
  /** True while the newest writes cannot be restored before the next base. */
  readonly lacksBase: boolean;
  /** True if a copy of the data has written to the same history (copy-watch.ts). */
  readonly isDisputed: boolean;
  readonly trial: RepositoryTrial;
}

/** A start waits this long for the repository. A wrong key that shows later is a failure like any other. */
const OPEN_MS = 3000;
/** Container runtimes kill a process 10 s after they have asked it to stop. */
const DRAIN_MS = 5000;

export class Archiver {
  /** For StoreOptions.backup. */
  readonly hold: BackupHold;
  readonly #options: ArchiverOptions;
  readonly #figures = new ArchiveFigures();
  readonly #trials: RepositoryTrials;
  #running: { readonly term: Term; readonly schedule: Schedule } | undefined = undefined;

  constructor(options: ArchiverOptions) {
    this.#options = options;
    const figures = this.#figures;
    const running = () => this.#running;
    this.#trials = new RepositoryTrials(options, () => figures.archivedIndex > 0);
    this.hold = {
      get firstIndex() {
        return running()?.term.keptIndex ?? figures.archivedIndex;
      },
      get logBytesMax() {
        return options.settings().logBytesMax;
      },
      logFilesMax: options.logFilesMax,
      get tables() {
        return running()?.schedule.base?.tables ?? [];
      },
      onShortOfRoom: () => running()?.schedule.onShortOfRoom(),
    };
  }

  get archivedIndex(): number {
    return this.#figures.archivedIndex;
  }

  get status(): ArchiverStatus {
    const running = this.#running;
    const isIdle = running === undefined || running.schedule.hasArchivedAll;
    return {
      ...this.#figures,
      isArchiving: running !== undefined,
      pendingBytes: isIdle ? 0 : running.term.store.bytesAfter(this.archivedIndex),
      isTakingBase: running?.schedule.base !== undefined,
      lastError: running?.schedule.lastError,
      line: running?.schedule.line,
      lacksBase: running?.schedule.lacksBase === true,
      isDisputed: running?.schedule.isDisputed === true,
      trial: this.#trials.result,
    };
  }

  /** Throws StartupError if the repository answers, and has another key or a later format. Any other failure is left for later. */
  async checkRepository(): Promise<void> {
    try {
      await this.#within(OPEN_MS, this.#options.sender.checkKey());
    } catch (cause) {
      const { name, message } = cause as Error;
      if (name === "RepositoryError") throw new StartupError(message, { cause });
    }
  }

  /** Tries the repository from now until close(). REQUIRES: the record can be read. */
  beginTrials(node: TriedNode): void {
    this.#trials.start(node);
  }

  /** Has each trial look for the frame that `ask` names. */
  compareWithWriter(ask: AskProgress): void {
    this.#trials.askProgress = ask;
  }

  /** Resolves when `status.trial` is newer than this call. Never rejects. */
  tryNow(): Promise<void> {
    return this.#trials.runNow();
  }

  /** Tells a replica how far its writer has archived. */
  noteArchived(index: number): void {
    if (this.#running === undefined) this.#figures.archivedIndex = index;
  }

  /** REQUIRES: the store is the writer's; no unit is open. */
  start(source: ArchiveSource): void {
    this.stop();
    const term = new Term(this.#options, source, this.#figures);
    this.#running = { term, schedule: new Schedule(term) };
  }

  /** Lets go of the store at once. Requests under way may still reach the repository. */
  stop(): void {
    this.#running?.schedule.stop();
    this.#running = undefined;
  }

  /** Has the next round store the sets and the users, unless they are unchanged. Ignored between terms. */
  keepLayout(layout: BackupLayout): void {
    this.#running?.schedule.keepLayout(layout);
  }

  /** Resolves when all writes so far can be restored, which may take a base. Rejects at the first failure, and at stop(). */
  archiveNow(): Promise<void> {
    return this.#request((schedule) => schedule.archiveNow(false));
  }

  /** As archiveNow(), with a base that is taken after this call. */
  takeBase(): Promise<void> {
    return this.#request((schedule) => schedule.archiveNow(true));
  }

  /** As archiveNow(), but into whatever repository the place has, or a new one. It ends a dispute in favour of this node's data. */
  async adopt(): Promise<void> {
    await this.#request((schedule) => schedule.adopt());
    await this.tryNow();
  }

  /** Archives the last frames before a shutdown or a handover. Gives up after `limitMs`, and never rejects. */
  async drain(limitMs = DRAIN_MS): Promise<void> {
    const schedule = this.#running?.schedule;
    if (schedule === undefined) return;
    schedule.isHurried = true;
    try {
      await this.#within(limitMs, schedule.archiveNow(false));
    } catch (error) {
      const reason = (error as Error).message;
      this.#options.logger.warn({}, `the backup lacks the last writes for now: ${reason}`);
    }
    schedule.isHurried = false;
  }

  async close(): Promise<void> {
    this.stop();
    this.#trials.stop();
    await this.#options.sender.close();
  }

  #request(work: (schedule: Schedule) => Promise<void>): Promise<void> {
    const schedule = this.#running?.schedule;
    if (schedule !== undefined) return work(schedule);
    return Promise.reject(new Error("this node does not archive: ask the primary of its set"));
  }

  #within(limitMs: number, work: Promise<void>): Promise<void> {
    let timer: Timer;
    const late = new Promise<void>((_, reject) => {
      const giveUp = () => reject(new Error(`the repository took more than ${limitMs} ms`));
      timer = this.#options.clock.after(limitMs, giveUp);
    });
    return Promise.race([work, late]).finally(() => timer.cancel());
  }
}
