/**
 * Runs jobs (job.ts) so that their commands stay atomic.
 *
 *     unit ─ interrupted ─► steps over several turns ─► the unit again: takes the result, if no key of the job was written
 *
 * The first attempt delays no other client, and a write of one of its keys voids it. Further attempts hold the keys: commands
 * that write them wait, all others go on. A replica cannot hold its writer back, so in the end it
 * forwards the command, or runs the job at once.
 *
 * A job stays within its unit if it is small, or if the unit has written. If the unit then is too large, it runs again, and its long
 * jobs with a target take turns after all. They see the unit's earlier writes as copies (earlier-writes.ts).
 */

import type { Timer } from "../../base/clock.ts";
import { SlabWriter } from "../../base/memory/slab-pool.ts";
import { showProgress } from "../../base/progress.ts";
import {
  CommandError,
  OUT_OF_MEMORY,
  Refusal,
  TooLarge,
  WritersRead,
} from "../../base/reply-errors.ts";
import type { SlotMoves } from "../log/slot-moves.ts";
import type { StagedString } from "../types/strings/strings.ts";
import { type ByteRange, SYNC_BYTES_MAX } from "../types/strings/values.ts";
import { FRAME_SHARED, Postponed, type UnitWork } from "../units/interrupt.ts";
import type { KeyGuard } from "../units/key-guards.ts";
import { EarlierWrites } from "./earlier-writes.ts";
import { atOnce, Job, type JobParts, type JobTarget, type Steps } from "./job.ts";
import { readString, stageString } from "./string-steps.ts";

/** A job of fewer elements runs at once. */
export const LONG_ELEMENTS = 4096;
const ATTEMPTS_MAX = 4;
const REPLICA_ATTEMPTS_MAX = 2;
const INPUT_CHANGES = new WritersRead("TRYAGAIN other clients keep changing this collection");
/** Bounds a turn whatever the clock says. */
const TURN_STEPS_MAX = 16;
/** Keys stay held for so long after the last step of their unit. The command may be waiting for a client that waits for the keys. */
const HOLD_MS = 250;
/** Each job in turns costs its unit another run. */
const STAGED_JOBS_MAX = 1024;

/** Returns the size of a job that reads so many bytes of strings. Beyond SYNC_BYTES_MAX it is long. */
export const sizeOfBytes = (bytes: number): number =>
  Math.floor((bytes * LONG_ELEMENTS) / (SYNC_BYTES_MAX + 1));

export interface JobPlan<T> extends JobTarget {
  /** The keys that the job reads. */
  readonly sources: readonly Buffer[];
  /** The amount of work, in elements. */
  readonly size: number;
  /** Set by a copy of the parts of `version`, which adds the unit's changes of them by itself. `shape` tells which parts there are. */
  readonly copied?: { readonly version: number; readonly shape: string };
  /** Set by a job that only stages a string from memory. Returns false if this run of the unit has another string. */
  isWanted?(staged: T): boolean;
  steps(job: Job): Steps<T>;
}

/** The command that a job works for. */
export interface JobCaller {
  /** Tells the command from others that another run of the unit may come to. */
  name(): string;
  isGone?(): boolean;
  /** Whether the writer can run the command instead of this replica. */
  canForward?(): boolean;
}

export interface JobsParts extends JobParts {
  readonly slotMoves: SlotMoves;
  /** The work of the open unit. */
  work(): UnitWork;
  readonly store: {
    nowMs: number;
    keepsExpired: boolean;
    readonly hasWaitedEnough: boolean;
    /** Undefined if this node is the writer. */
    readonly replica: unknown;
    readonly housekeeping: {
      readonly refusal: string | undefined;
      readonly changeRefusal: string | undefined;
      logRoom(bytes: number): Promise<void>;
    };
    prepare<T>(start: () => Promise<T>, kind: string, before: () => void): T;
    runUnit(action: () => void): Promise<void>;
    nextTurn(): Promise<void>;
  };
}

interface Attempt<T> {
  readonly name: string;
  readonly job: Job;
  readonly guard: KeyGuard;
  /** All steps see this time, so nothing expires between two of them. */
  readonly nowMs: number;
  readonly findsExpired: boolean;
  /** Whether the server was full at the start, and let the command run nevertheless. */
  readonly beganFull: boolean;
  earlier: EarlierWrites | undefined;
  /** Undefined until the last step has run. */
  outcome: { readonly value: T } | CommandError | undefined;
  abandon(): void;
}

export class Jobs {
  readonly #parts: JobsParts;
  readonly #running = new Set<Attempt<unknown>>();
  /** The guards that hold keys for a unit, and the timer that ends that. */
  readonly #holds = new Map<UnitWork, { readonly guards: KeyGuard[]; timer?: Timer }>();

  constructor(parts: JobsParts) {
    this.#parts = parts;
  }

  /** Returns true if a long job of the open unit runs over several turns. */
  takesTurns(hasTarget: boolean): boolean {
    const { records, store } = this.#parts;
    if (!records.hasWrites && !store.hasWaitedEnough) return true;
    const work = this.#parts.work();
    // A deletion of all keys would hide the parts that were staged before it.
    if (!hasTarget || records.unit.hasDeleted || work.hasStrayed) return false;
    return this.mustStage();
  }

  /** Called by work that a job in turns would do with less log or memory. Returns true if an earlier run was too large. */
  mustStage(): boolean {
    const work = this.#parts.work();
    work.couldStage = true;
    return work.overflowSequence !== 0 && work.next < STAGED_JOBS_MAX;
  }

  /** Returns what to throw for `error` of the open unit: an interrupt, if the unit may fit once its jobs take turns, or its records count less. */
  reconsider(error: unknown): unknown {
    const { records, collections, store } = this.#parts;
    const work = this.#parts.work();
    if (!(error instanceof TooLarge)) return error;
    if (work.couldStage && work.overflowSequence === 0) {
      work.overflowSequence = records.nextSequence;
      return FRAME_SHARED;
    }
    if (work.widenWhole()) return FRAME_SHARED;
    if (error === OUT_OF_MEMORY) return error;
    const divided = collections.longHashes.divide(work, store.housekeeping);
    return divided === undefined ? error : new Postponed(divided);
  }

  /** Returns true while a job takes turns for `work`, or holds keys that it may be waiting for. */
  delays(work: UnitWork): boolean {
    return this.#running
      .values()
      .some((each) => each.job.work === work || each.guard.hold !== undefined);
  }

  /** Returns a job that only reads, for a caller that runs the steps itself on a store that nothing changes. */
  detached(): Job {
    return new Job(this.#parts, this.#parts.work(), {});
  }

  /** Returns the result of the job. Collections that the command has opened are not valid afterwards. */
  run<T>(plan: JobPlan<T>, caller: JobCaller): T {
    return atOnce(this.steps(plan, caller));
  }

  /** Returns a copy of a range of a string, in slabs. REQUIRES: the unit holds their memory. */
  copyString(key: Buffer, range: ByteRange): readonly Buffer[] {
    function* steps(job: Job): Steps<readonly Buffer[]> {
      const writer = new SlabWriter(job.parts.account.slabs, job.slabs);
      yield* readString(job, key, range, (bytes) => writer.write(bytes, 0, bytes.length));
      return writer.pieces;
    }
    const { canForward } = this.#parts.work();
    const name = () => `${range.from} ${range.to} ${key.toString("latin1")}`;
    return this.run({ sources: [key], size: LONG_ELEMENTS, steps }, { name, canForward });
  }

  /** Stages a string for a key. That reads nothing, so it takes turns after writes, too. */
  stageString(
    target: Buffer,
    pieces: readonly Uint8Array[],
    isWanted: (staged: StagedString) => boolean,
  ): StagedString {
    const steps = (job: Job) => stageString(job, pieces);
    return atOnce(
      this.#attempt({ sources: [], target, size: 0, isWanted, steps }, { name: () => "" }),
    );
  }

  /** As run(). A job that runs within the open unit yields after each of its steps, so a held unit can pause there. */
  steps<T>(plan: JobPlan<T>, caller: JobCaller): Steps<T> {
    const { size, target, copied } = plan;
    const isOfUnit =
      copied !== undefined && copied.version >= this.#parts.records.unit.firstSequence;
    const isInUnit = size < LONG_ELEMENTS || isOfUnit || !this.takesTurns(target !== undefined);
    return isInUnit ? this.#runInUnit(plan, 0) : this.#attempt(plan, caller);
  }

  *#attempt<T>(plan: JobPlan<T>, caller: JobCaller): Steps<T> {
    const { records, store, values } = this.#parts;
    const { copied, isWanted } = plan;
    const seesWrites = records.hasWrites && isWanted === undefined;
    if (seesWrites) records.unit.requireFrameStart();
    const earlier = seesWrites && !copied ? new EarlierWrites(records, plan) : undefined;
    const kind = `${isWanted ? "stage" : "job"} ${plan.target?.toString("latin1")}`;
    const basis = copied
      ? `${copied.version} ${copied.shape}`
      : `${plan.size} ${earlier?.digest ?? 0}`;
    const name = `${records.space} ${plan.targetSpace} ${basis} ${caller.name()}`;
    const attemptsMax = store.replica === undefined ? ATTEMPTS_MAX : REPLICA_ATTEMPTS_MAX;
    let last: Attempt<T> | undefined;
    for (let count = 0; count < attemptsMax; count++) {
      let next: Attempt<T>;
      // The attempt begins now: the plan rests on what this run of the unit has seen.
      const begin = (): void => {
        next = this.#begin(plan, name, last);
        next.earlier = earlier;
        next.job.use(earlier?.bytes ?? 0);
      };
      last = store.prepare(() => this.#runInTurns(next, plan, caller), kind, begin);
      const outcome = last.outcome!;
      const isValid = !last.guard.isBroken && last.name === name;
      if (!isValid || ("value" in outcome && isWanted?.(outcome.value) === false)) {
        last.abandon();
        continue;
      }
      values.guards.use(last.guard);
      records.tagNewest();
      this.#parts.work().own(last.job.slabs.splice(0), true);
      if (outcome instanceof CommandError) throw outcome;
      return outcome.value;
    }
    if (caller.canForward?.() === true) throw INPUT_CHANGES;
    return yield* this.#runInUnit(plan, last!.job.reservedBytes);
  }

  *#runInUnit<T>(plan: JobPlan<T>, reservedBytes: number): Steps<T> {
    const work = this.#parts.work();
    const job = new Job(this.#parts, work, plan);
    job.reservedBytes = reservedBytes;
    this.#parts.records.replacesStrings = false;
    const steps = plan.steps(job);
    try {
      for (;;) {
        const { done, value } = steps.next();
        job.settleMemory();
        if (done) return value;
        this.#parts.collections.release();
        if (typeof value === "function") value();
        yield;
      }
    } catch (error) {
      // Only a Refusal takes the pages back.
      const hasWritten = error instanceof CommandError && job.stagedVersion !== 0;
      throw hasWritten ? new Refusal(error.reply) : error;
    } finally {
      work.own(job.slabs, false);
    }
  }

  #begin<T>(plan: JobPlan<T>, name: string, last: Attempt<T> | undefined): Attempt<T> {
    const { values, records, store, account } = this.#parts;
    const guard = values.beginGuard(plan.sources, records.space, plan);
    const work = this.#parts.work();
    const held = this.#holds.get(work)?.guards.filter(({ hold }) => hold !== undefined) ?? [];
    const isHolding = (last !== undefined || held.length > 0) && store.replica === undefined;
    if (isHolding) {
      values.guards.hold(guard, work);
      this.#holds.get(work)?.timer?.cancel();
      this.#holds.set(work, { guards: [...held, guard] });
    }
    const job = new Job(this.#parts, work, plan);
    job.isInTurns = true;
    // A command that waits for the keys may have the memory.
    job.canWait = !isHolding;
    job.reservedBytes = last?.job.reservedBytes ?? 0;
    guard.onEnd = () => {
      const { stagedVersion: version, stagedChunks: count } = job;
      if (version !== 0)
        void values.hideStaged({ space: job.targetSpace, key: job.target!, version, count });
    };
    const abandon = (): void => {
      values.guards.break(guard);
      account.slabs.giveAll(job.slabs);
    };
    const beganFull = store.housekeeping.refusal !== undefined;
    const time = { nowMs: store.nowMs, findsExpired: work.findsExpired };
    return {
      name,
      job,
      guard,
      ...time,
      beganFull,
      earlier: undefined,
      outcome: undefined,
      abandon,
    };
  }

  async #runInTurns<T>(attempt: Attempt<T>, plan: JobPlan<T>, caller: JobCaller) {
    const { job, guard } = attempt;
    this.#running.add(attempt);
    try {
      const steps = plan.steps(job);
      while (attempt.outcome === undefined && !guard.isBroken) {
        await this.#runTurn(attempt, steps);
        if (caller.isGone?.() === true) attempt.abandon();
      }
    } catch (error) {
      if (!(error instanceof CommandError)) {
        attempt.abandon();
        throw error;
      }
      attempt.outcome = error;
    } finally {
      job.returnDeposit();
      this.#running.delete(attempt);
      this.#letGoLater(job.work);
      attempt.earlier = undefined;
    }
    return attempt;
  }

  #letGoLater(work: UnitWork): void {
    const holds = this.#holds.get(work);
    if (holds === undefined) return;
    holds.timer ??= this.#parts.clock.after(HOLD_MS, () => {
      this.#holds.delete(work);
      for (const guard of holds.guards) this.#parts.values.guards.letGo(guard);
    });
  }

  async #runTurn<T>(attempt: Attempt<T>, steps: Steps<T>): Promise<void> {
    const { clock, store } = this.#parts;
    let writtenBytes = 0;
    for (let count = 0; count < TURN_STEPS_MAX && !attempt.guard.isBroken; count++) {
      showProgress();
      const { done, value } = steps.next();
      if (typeof value === "function" && !done) {
        await store.runUnit(() => {
          writtenBytes += this.#runStep(attempt, value as () => void);
        });
      } else if (!done) await value;
      const memory = attempt.job.awaitMemory();
      if (memory !== undefined) await memory;
      if (done) {
        attempt.outcome = { value };
        return;
      }
      if (clock.scheduler.shouldYield()) break;
    }
    await (writtenBytes === 0 ? store.nextTurn() : store.housekeeping.logRoom(writtenBytes));
  }

  /** Runs a step within the open unit, unless the attempt is void. Returns the bytes that it has written. */
  #runStep(attempt: Attempt<unknown>, step: () => void): number {
    const { job, guard, nowMs, beganFull } = attempt;
    const { records, slotMoves, store, values } = this.#parts;
    if (job.target !== undefined) {
      job.selectTarget();
      const { slot } = records;
      if (slotMoves.isMoving(slot) || slotMoves.hasLeft(slot)) values.guards.break(guard);
      const { refusal, changeRefusal } = store.housekeeping;
      if (changeRefusal !== undefined) throw new Refusal(changeRefusal);
      // The command runs again, and is refused then if it adds data.
      if (refusal !== undefined && !beganFull) values.guards.break(guard);
    }
    if (guard.isBroken) return 0;
    const { keepsExpired, nowMs: batchMs } = store;
    records.space = job.space;
    store.nowMs = nowMs;
    this.#parts.work().findsExpired = attempt.findsExpired;
    // The removal of an expired key would void the attempt.
    store.keepsExpired = true;
    records.setOverlay(attempt.earlier);
    try {
      step();
    } finally {
      records.setOverlay(undefined);
      store.nowMs = batchMs;
      store.keepsExpired = keepsExpired;
    }
    return records.unitBytes;
  }
}
