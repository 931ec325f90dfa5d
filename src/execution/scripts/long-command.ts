/**
 * An EVAL, FCALL or EXEC whose script runs in slices (sliced-run.ts). A node has one at a time.
 *
 *     the command is postponed ─► slices, each taken back ─► the command runs again: it replays the script's writes, and answers
 *
 * So the script takes effect in that last unit, as a whole. All that it has read is still so then, since its keys are locked
 * (key-locks.ts) and the store removes none by itself. Time and random choices are the same in every replay.
 */

import { Refusal } from "../../base/reply-errors.ts";
import type { Request } from "../../resp/request.ts";
import type { EnginePool } from "../../scripting/engine-pool.ts";
import type { Invocation } from "../../scripting/script.ts";
import type { Store } from "../../store/store.ts";
import { Postponed } from "../../store/units/interrupt.ts";
import type { RunningClient } from "../handler.ts";
import { type CommandSpec, FLAG_ALLOW_BUSY } from "../table/command-table.ts";
import { servesSlot } from "./call-checks.ts";
import { KeyLocks } from "./key-locks.ts";
import { DATA_CHANGED, RecordedRun, type RecordingParts } from "./recorded-run.ts";
import { type RunParts, TAKES_LONG } from "./script-run.ts";
import { SlicedRun, type SliceUnit } from "./sliced-run.ts";

const KILLED = new Refusal("ERR Script killed by user with SCRIPT KILL...");

/** The place of the running command in the client's transaction; 0 without one. */
export function placeInTransaction(client: RunningClient): number {
  return client.transaction?.micros.length ?? 0;
}

export function busyError({ script }: Invocation): string {
  return `BUSY Redis is busy running a script. You can only call ${script.isFunction ? "FUNCTION" : "SCRIPT"} KILL or SHUTDOWN NOSAVE.`;
}

export class LongCommand implements SliceUnit {
  readonly client: RunningClient;
  readonly #parts: RecordingParts;
  readonly #engines: EnginePool;
  readonly #store: Store;
  readonly #role: string;
  readonly #nowMs: number;
  readonly #seed: number;
  readonly #startMs: number;
  /** The scripts that have ended, by their place in the transaction. */
  readonly #recorded = new Map<number, RecordedRun>();
  #running:
    | { readonly run: SlicedRun; readonly invocation: Invocation; readonly place: number }
    | undefined = undefined;
  /** The reason why the whole command has failed. */
  #failure: unknown = undefined;
  /** Whether the script has run for longer than busy-reply-threshold. */
  #isBusy = false;
  #changed = Promise.withResolvers<void>();
  /** Takes back the unit of a slice; undefined while none is open. */
  #takeBack: (() => void) | undefined = undefined;

  constructor(parts: RunParts, engines: EnginePool, client: RunningClient) {
    const { store, clock, statistics } = parts.server;
    this.client = client;
    this.#parts = { ...parts, locks: new KeyLocks(), slots: new Set() };
    this.#engines = engines;
    this.#store = store;
    this.#role = this.#currentRole;
    this.#nowMs = store.nowMs;
    this.#seed = statistics.commands | 0;
    this.#startMs = clock.monotonicMs();
    store.housekeeping.keepsKeys = true;
    client.work.hasLocks = true;
  }

  /** The script that runs in slices now. */
  get invocation(): Invocation | undefined {
    return this.#running?.invocation;
  }

  get elapsedMs(): number {
    return this.#parts.server.clock.monotonicMs() - this.#startMs;
  }

  /** Resolves when commands that wait should ask again. */
  get changed(): Promise<void> {
    return this.#changed.promise;
  }

  get isOpen(): boolean {
    return this.#takeBack !== undefined;
  }

  /** Called when the command has been answered, or never will be. */
  end(): void {
    this.#store.housekeeping.keepsKeys = false;
    this.client.work.hasLocks = false;
    this.#changed.resolve();
  }

  kill(): void {
    this.#running!.run.thrown = KILLED;
  }

  /** Returns a promise if the client's command has to wait, the text of the error if it may not run, and else undefined. */
  hold(client: RunningClient, spec: CommandSpec): Promise<void> | string | undefined {
    // Nodes go on talking to each other.
    if (client === this.client || spec.isOfCluster) return undefined;
    const { locks, server } = this.#parts;
    if (this.#isBusy && !spec.has(FLAG_ALLOW_BUSY) && !server.blockedClients.isWaiting(client))
      return busyError(this.invocation!);
    const { specs, requests } =
      spec.name === "exec" && client.transaction
        ? client.transaction
        : { specs: [spec], requests: [client.request] };
    return requests.some((request, index) => locks.holdsUp(specs[index]!, request))
      ? this.changed
      : undefined;
  }

  /** ScriptRun.guard for the scripts of other clients. */
  readonly guard = (spec: CommandSpec, request: Request): void => {
    if (this.#parts.locks.holdsUp(spec, request)) throw new Postponed(this.changed);
  };

  /** Starts the client's current script in slices. Resolves when the command may run again. */
  async start(invocation: Invocation): Promise<void> {
    const run = new SlicedRun(this.#parts, this);
    const place = placeInTransaction(this.client);
    run.begin(this.client, invocation);
    this.#running = { run, invocation, place };
    await this.#store.nextTurn();
    try {
      await this.#engines.lend(async (engine) => {
        await engine.runInSlices(invocation, run);
        if (run.thrown === undefined) run.keepResult(engine);
        else if (run.thrown === KILLED) run.keepResult(engine, KILLED.reply);
        else this.#fail(run.thrown);
      });
    } catch (error) {
      this.#fail(error);
    }
    this.#recorded.set(place, run);
    this.#running = undefined;
    this.#isBusy = false;
    await this.#store.nextTurn();
  }

  /** Does not wait for the command's next run: a fault of the core has to end the process before other commands run. */
  #fail(error: unknown): void {
    this.#failure = this.#store.isInterrupt(error)
      ? error
      : this.#store.boundary.refusalOf(error, this.client.work.source);
  }

  /** Answers the client's current script from its recording. Returns false if it has to run as usual. */
  repeat(invocation: Invocation): boolean {
    if (this.#failure !== undefined) throw this.#failure;
    this.#checkOwner();
    const place = placeInTransaction(this.client);
    const recorded = this.#recorded.get(place);
    if (recorded !== undefined) this.frozen(() => recorded.replay());
    else if (this.isOpen) this.#recorded.set(place, this.#record(invocation));
    else return false;
    this.#recorded.get(place)!.answer();
    return true;
  }

  /** Runs `action` with the time and the random choices of the command's start. */
  frozen(action: () => void): void {
    const { store, scripts } = this.#parts.server;
    const { nowMs } = store;
    const { seed } = scripts;
    store.nowMs = this.#nowMs;
    scripts.seed = this.#seed;
    try {
      action();
    } finally {
      store.nowMs = nowMs;
      scripts.seed = seed;
    }
  }

  check(): void {
    if (this.client.isClosed) throw KILLED;
    this.#checkOwner();
    const { config, logger } = this.#parts.server;
    const thresholdMs = config.get("busy-reply-threshold");
    if (this.#isBusy || thresholdMs === 0 || this.elapsedMs < thresholdMs) return;
    this.#isBusy = true;
    logger.warn(
      { script: this.invocation!.script.name, thresholdMs },
      "a script is still running, and clients get BUSY: SCRIPT KILL or FUNCTION KILL ends it",
    );
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  open(): void {
    this.#checkOwner();
    const { client } = this;
    const { database, isWatchBroken, transaction } = client;
    const { server, executor, locks } = this.#parts;
    const store = this.#store;
    const start = client.reply.length;
    store.beginBatch();
    const { nowMs } = store;
    store.nowMs = this.#nowMs;
    store.database = database;
    client.work.replyStart = start;
    store.beginUnit(client.work);
    this.#takeBack = () => {
      store.abortUnit();
      store.nowMs = nowMs;
      server.broker.takeBack();
      client.reply.truncate(start);
      client.database = database;
      client.isWatchBroken = isWatchBroken;
    };
    if (transaction === undefined) return;
    const { place } = this.#running!;
    for (let i = 0; i < place; i++) locks.add(transaction.specs[i]!, transaction.requests[i]!);
    this.frozen(() => executor.runTransaction(client, place));
    executor.ran = undefined;
  }

  close(): void {
    this.#takeBack?.();
    this.#takeBack = undefined;
  }

  /** Runs a script that stands before the long one. It runs only once, since another run might write something else. */
  #record(invocation: Invocation): RecordedRun {
    const run = new RecordedRun(this.#parts);
    const engine = this.#engines.current;
    run.begin(this.client, invocation);
    engine.run(invocation, run);
    if (run.thrown !== undefined) throw run.thrown === TAKES_LONG ? DATA_CHANGED : run.thrown;
    run.keepResult(engine);
    return run;
  }

  get #currentRole(): string {
    const { cluster, store } = this.#parts.server;
    return `${store.replica === undefined} ${cluster?.topology.value.setOf(cluster.id)?.epoch}`;
  }

  /** Throws if another node may have written the script's keys. */
  #checkOwner(): void {
    const { cluster, store } = this.#parts.server;
    if (store !== this.#store || store.isSuspended || this.#role !== this.#currentRole)
      throw DATA_CHANGED;
    for (const slot of this.#parts.slots)
      if (!servesSlot(this.client.context, cluster!, slot)) throw DATA_CHANGED;
  }
}
