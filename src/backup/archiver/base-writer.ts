/**
 * Takes one base:
 *
 *     flush ─► checkpoint ─► link its tables, release it ─► send the pieces ─► wait for the log ─► the base's own object
 *
 * A checkpoint has only what was flushed, and its tables may lack keys that have expired since. So a base restores no moment
 * before the one at which it was taken, and its object is written when the line has the log up to that moment.
 */
import { sleep } from "../../base/clock.ts";
import type { ChainLink } from "../../store/directory/archive-access.ts";
import type { Checkpoint, CheckpointFile } from "../../store/directory/checkpoint.ts";
import type { NewBase } from "../repository/base-upload.ts";
import type { BaseEntry, LineRef } from "../repository/names.ts";
import { Superseded, type Term } from "./term.ts";

/** A checkpoint begins with its manifest and its segment. */
const SMALL_FILES = 2;
const CAPTURE_ATTEMPTS_MAX = 50;
/** The first attempts follow each other at once: each has waited for a flush. */
const QUICK_ATTEMPTS = 3;
const CAPTURE_PAUSE_MS = 100;
const RETRY_MS_MAX = 10_000;
/** The longest wait before backup-rate is read again. */
const RATE_STEP_MS = 250;

export interface BaseEffects {
  /** Resolves when the line has all frames that are written now. */
  archiveLog(): Promise<void>;
  /** Called after a request has failed that is repeated later. */
  onSetback(error: Error): void;
  /** True while backup-rate does not apply. */
  isHurried(): boolean;
}

export class BaseWriter {
  /** The tables that are still to be sent. */
  tables: readonly { readonly id: number; readonly bytes: number }[] = [];
  /** The newest frame when the checkpoint was taken. */
  readyLink: ChainLink | undefined = undefined;
  readonly #term: Term;
  readonly #id: number;
  #checkpoint: Checkpoint | undefined = undefined;
  #files: readonly CheckpointFile[] = [];
  #facts!: Omit<NewBase, "tables">;
  #reason: Error | undefined = undefined;

  /** No two bases of a process have the same `id`. */
  constructor(term: Term, id: number) {
    this.#term = term;
    this.#id = id;
  }

  /** Takes a checkpoint whose frame is not before `firstIndex`. Returns that frame, once it is settled. */
  async capture(firstIndex: number): Promise<ChainLink> {
    const term = this.#term;
    for (let attempt = 1; attempt <= CAPTURE_ATTEMPTS_MAX; attempt++) {
      if (attempt > QUICK_ATTEMPTS) await sleep(term.options.clock, CAPTURE_PAUSE_MS);
      term.store.endSegment();
      await term.settle(term.store.lastIndex);
      await term.store.flush();
      this.#check();
      this.#checkpoint = await term.store.checkpoint();
      this.#check();
      const checkpoint = this.#checkpoint;
      const link = checkpoint && term.store.linkAt(checkpoint.last);
      if (link !== undefined && link.index >= firstIndex) {
        await this.#describe(checkpoint!);
        return link;
      }
      this.#release();
    }
    throw new Error("the store has made no checkpoint for a base: check that its disk has room");
  }

  /** REQUIRES: capture() has resolved. */
  async send(line: LineRef, effects: BaseEffects): Promise<BaseEntry> {
    const term = this.#term;
    this.#check();
    if (await term.sender.beginBase(this.#id, line, this.#files)) this.#release();
    while (this.tables.length > 0) {
      const startMs = term.options.clock.monotonicMs();
      const step = () => term.sender.continueBase(this.#id);
      const { tableCount, sentBytes } = await this.#persist(step, effects);
      term.figures.sentBytes += sentBytes;
      this.tables = this.tables.slice(tableCount - (this.#files.length - this.tables.length));
      await this.#pace(startMs, sentBytes, effects);
    }
    this.#release();
    await this.#persist(() => effects.archiveLog(), effects);
    return await this.#persist(() => term.sender.commitBase(this.#id, this.#facts), effects);
  }

  /** Lets the tables go at once. Calls under way then fail with `reason`. */
  end(reason: Error = new Superseded("the base was given up")): void {
    this.#reason ??= reason;
    this.#release();
    this.tables = [];
    // If this fails, the next base or the next start removes the links.
    this.#term.options.sender.endBase(this.#id).catch(() => undefined);
  }

  async #describe(checkpoint: Checkpoint): Promise<void> {
    const term = this.#term;
    const { store } = term;
    store.endTurn();
    this.readyLink = store.linkAt(store.lastIndex);
    const facts = {
      readyIndex: store.lastIndex,
      takenMs: Math.floor(store.nowMs()),
      wallMs: Math.floor(term.options.clock.wallMs()),
      slots: term.source.slots?.(),
      format: store.facts.format,
      segmentBytes: store.facts.segmentBytes,
      runs: checkpoint.runs,
    };
    const [manifest, segment] = checkpoint.files
      .slice(0, SMALL_FILES)
      .map(({ bytes }) => new Uint8Array(bytes)) as [Uint8Array, Uint8Array];
    await Promise.all([checkpoint.read(0, 0, manifest), checkpoint.read(1, 0, segment)]);
    this.#check();
    this.#facts = { ...facts, manifest, segment };
    this.#files = checkpoint.files.slice(SMALL_FILES);
    this.tables = this.#files.map(({ name, bytes }) => ({ id: Number.parseInt(name, 10), bytes }));
    await term.settle(facts.readyIndex);
  }

  /** Repeats a request while the repository is away. A new checkpoint would have other tables, and all would be sent again. */
  async #persist<T>(request: () => Promise<T>, effects: BaseEffects): Promise<T> {
    const { options } = this.#term;
    for (;;) {
      this.#check();
      try {
        const result = await request();
        this.#check();
        return result;
      } catch (error) {
        this.#check();
        if ((error as Error).name !== "ObjectStoreError") throw error;
        effects.onSetback(error as Error);
      }
      await sleep(options.clock, Math.min(RETRY_MS_MAX, options.settings().intervalMs));
    }
  }

  async #pace(startMs: number, bytes: number, effects: BaseEffects): Promise<void> {
    const { options } = this.#term;
    for (;;) {
      this.#check();
      const { bytesPerSecond } = options.settings();
      if (bytesPerSecond === 0 || effects.isHurried()) return;
      const waitMs = startMs + (bytes * 1000) / bytesPerSecond - options.clock.monotonicMs();
      if (waitMs < 1) return;
      await sleep(options.clock, Math.min(RATE_STEP_MS, waitMs));
    }
  }

  #release(): void {
    this.#checkpoint?.release();
    this.#checkpoint = undefined;
  }

  #check(): void {
    if (this.#reason === undefined) return;
    this.#release();
    throw this.#reason;
  }
}
