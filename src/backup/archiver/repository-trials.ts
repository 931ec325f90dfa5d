/**
 * Tries now and then whether this node could write the backup after a failover or a restart, whatever its role is now.
 *
 * Each trial finds the node's own repository, and opens it with the key file. A trial also writes if it is the first, if it was asked
 * for, if the last one has failed, and once an hour: a versioned bucket keeps each write. One trial runs at a time.
 *
 * A replica also asks its writer how far that has archived, and then looks for that frame.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { OwnRepository, RepositoryTrial, WriterProgress } from "./repository-opener.ts";
import type { ArchiverOptions } from "./term.ts";

const PAUSE_MS = 30_000;
/** The pause after any other outcome than "ok". An operator who fixes a fault sees the effect soon. */
const SHORT_PAUSE_MS = 5000;
const WRITE_PAUSE_MS = 3_600_000;
/** The repository counts as unreachable after this time, until it answers. */
const LIMIT_MS = 30_000;
/** Less than half of the time that the command TRIAL allows. */
const ASKED_LIMIT_MS = 7000;
/** For the answers of the record and of the writer. */
const QUESTION_LIMIT_MS = 2000;

export interface TriedNode {
  /** Names the object that a trial writes. */
  readonly nodeId: string;
  /** The history of this node's server or cluster. */
  readonly history: string;
}

/** Resolves with undefined unless another node archives this node's set, and has a base. Never rejects. */
export type AskProgress = (history: string) => Promise<WriterProgress | undefined>;

export class RepositoryTrials {
  askProgress: AskProgress | undefined = undefined;
  result: RepositoryTrial = { outcome: "untried", id: "", error: "" };
  readonly #options: ArchiverOptions;
  readonly #hasArchived: () => boolean;
  /** Undefined before start(), and after stop(). */
  #node: TriedNode | undefined = undefined;
  #timer: Timer | undefined = undefined;
  #running: Promise<void> | undefined = undefined;
  /** The last answer of the record. */
  #own: OwnRepository = {};
  /** The last answer of the writer. */
  #told: WriterProgress | undefined = undefined;
  /** On the monotonic clock. */
  #writeAtMs = 0;

  /** `hasArchived` returns true if some repository is known to have frames of this node's set. */
  constructor(options: ArchiverOptions, hasArchived: () => boolean) {
    this.#options = options;
    this.#hasArchived = hasArchived;
  }

  start(node: TriedNode): void {
    this.#node = node;
    void this.#run();
  }

  stop(): void {
    this.#node = undefined;
    this.#timer?.cancel();
  }

  /** Resolves when `result` is that of a trial with a write that began after this call, or says that the repository is silent. */
  async runNow(): Promise<void> {
    let isWanted = true;
    const fresh = async () => {
      await this.#running;
      this.#writeAtMs = 0;
      if (isWanted) await this.#run();
      return true;
    };
    const isInTime = await resultWithin(this.#options.clock, ASKED_LIMIT_MS, fresh());
    isWanted = false;
    if (!isInTime) this.#noteSilence(ASKED_LIMIT_MS);
  }

  #run(): Promise<void> {
    const { clock } = this.#options;
    const node = this.#node;
    if (node === undefined || this.#running !== undefined)
      return this.#running ?? Promise.resolve();
    this.#timer?.cancel();
    this.#timer = clock.after(LIMIT_MS, () => this.#noteSilence(LIMIT_MS));
    this.#running = this.#try(node).then((result) => {
      this.#running = undefined;
      this.#timer?.cancel();
      if (this.#node === undefined) return;
      this.#note(result);
      const pauseMs = result.outcome === "ok" ? PAUSE_MS : SHORT_PAUSE_MS;
      this.#timer = clock.after(pauseMs, () => void this.#run());
    });
    return this.#running;
  }

  async #try({ nodeId, history }: TriedNode): Promise<RepositoryTrial> {
    const { record, sender, clock } = this.#options;
    const isWriting = clock.monotonicMs() >= this.#writeAtMs;
    if (isWriting) this.#writeAtMs = clock.monotonicMs() + WRITE_PAUSE_MS;
    const reading = record?.read(this.#hasArchived() ? history : undefined);
    const answers = [
      // The lack of a coordinator has its own reports.
      reading?.then((own) => (this.#own = own)).catch(() => undefined),
      this.askProgress?.(history).then((told) => (this.#told = told)),
    ];
    await resultWithin(clock, QUESTION_LIMIT_MS, Promise.all(answers));
    const result = await sender
      .try(this.#own, isWriting ? nodeId : undefined, this.#told)
      .catch(({ message }: Error): RepositoryTrial => unreachable(message));
    if (result.outcome !== "ok") this.#writeAtMs = 0;
    return result;
  }

  #noteSilence(limitMs: number): void {
    if (this.#node === undefined || this.result.outcome === "unreachable") return;
    const advice = "check the mount and its server, or the S3 server";
    this.#note(unreachable(`the repository has not answered in ${limitMs / 1000} s: ${advice}`));
  }

  #note(result: RepositoryTrial): void {
    const { logger } = this.#options;
    const before = this.result;
    this.result = result;
    if (result.outcome === before.outcome) return;
    if (result.error !== "") logger.warn({}, `a trial of the repository fails: ${result.error}`);
    else if (before.error !== "") logger.info({}, "a trial of the repository succeeds again");
  }
}

/** Resolves with undefined after `limitMs`. */
function resultWithin<T>(clock: Clock, limitMs: number, work: Promise<T>) {
  const late = Promise.withResolvers<undefined>();
  const timer = clock.after(limitMs, () => late.resolve(undefined));
  return Promise.race([work, late.promise]).finally(() => timer.cancel());
}

function unreachable(error: string): RepositoryTrial {
  return { outcome: "unreachable", id: "", error };
}
