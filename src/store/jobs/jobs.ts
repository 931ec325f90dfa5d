/**
 * Runs jobs (job.ts) so that their commands stay atomic.
 *
 *     unit ─ interrupted ─► steps over several turns ─► the unit again: takes the result, if no key of the job was written
 *
 * The first attempt delays no other client, and a write of one of its keys voids it. Further attempts hold the keys: commands
 * that write them wait, all others go on. A replica cannot hold its writer back, so in the end it
 * forwards the command, or runs the job at once.
 *
 * A job also runs at once if it is small, or if its unit has written: no other unit could see these writes.
 */
import { CommandError, Refusal, WritersRead } from "../../base/reply-errors.ts";
import type { SlotMoves } from "../log/slot-moves.ts";
import type { Values } from "../types/strings/values.ts";
import type { UnitWork } from "../units/interrupt.ts";
import type { KeyGuard } from "../units/key-guards.ts";
import { atOnce, Job, type JobParts, type JobTarget, type Steps } from "./job.ts";

/** A job of fewer elements runs at once. */
export const LONG_ELEMENTS = 4096;
const ATTEMPTS_MAX = 4;
const REPLICA_ATTEMPTS_MAX = 2;
const INPUT_CHANGES = new WritersRead("TRYAGAIN other clients keep changing this collection");
/** Bounds a turn whatever the clock says. */
const TURN_STEPS_MAX = 16;
/** Keys stay held for so long after the last step. The command may be waiting for a client that waits for the keys. */
const HOLD_MS = 250;
const KIND = "job";

export interface JobPlan<T> extends JobTarget {
  /** The keys that the job reads. */
  readonly sources: readonly Buffer[];
  /** The amount of work, in elements. */
  readonly size: number;
  steps(job: Job): Steps<T>;
}

/** The command that a job works for. */
export interface JobCaller {
  /** Tells the command from others that another run of the unit may come to. */
  name(): string;
  isGone(): boolean;
  /** Whether the writer can run the command instead of this replica. */
  canForward?(): boolean;
}

export interface JobsParts extends JobParts {
  readonly values: Values;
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
  /** Undefined until the last step has run. */
  outcome: { readonly value: T } | CommandError | undefined;
  abandon(): void;
}

export class Jobs {
  readonly #parts: JobsParts;

  constructor(parts: JobsParts) {
    this.#parts = parts;
  }

  /** Whether a job of the open unit can run over several turns. */
  get canTakeTurns(): boolean {
    return !this.#parts.records.hasWrites && !this.#parts.store.hasWaitedEnough;
  }

  /** Returns a job that only reads, for a caller that runs the steps itself on a store that nothing changes. */
  detached(): Job {
    return new Job(this.#parts, this.#parts.work(), {});
  }

  /** Returns the result of the job. Collections that the command has opened are not valid afterwards. */
  run<T>(plan: JobPlan<T>, caller: JobCaller): T {
    return atOnce(this.steps(plan, caller));
  }

  /** As run(). A job that runs within the open unit yields after each of its steps, so a held unit can pause there. */
  steps<T>(plan: JobPlan<T>, caller: JobCaller): Steps<T> {
    const isInUnit = plan.size < LONG_ELEMENTS || !this.canTakeTurns;
    return isInUnit ? this.#runInUnit(plan, 0) : this.#attempt(plan, caller);
  }

  *#attempt<T>(plan: JobPlan<T>, caller: JobCaller): Steps<T> {
    const { records, store, values } = this.#parts;
    const name = `${records.space} ${plan.targetSpace} ${plan.size} ${caller.name()}`;
    const attemptsMax = store.replica === undefined ? ATTEMPTS_MAX : REPLICA_ATTEMPTS_MAX;
    let last: Attempt<T> | undefined;
    for (let count = 0; count < attemptsMax; count++) {
      let next: Attempt<T>;
      // The attempt begins now: the plan rests on what this run of the unit has seen.
      const begin = (): void => {
        next = this.#begin(plan, name, last);
      };
      last = store.prepare(() => this.#runInTurns(next, plan, caller), KIND, begin);
      if (last.guard.isBroken || last.name !== name) {
        last.abandon();
        continue;
      }
      values.guards.use(last.guard);
      records.tagNewest();
      this.#parts.work().own(last.job.slabs.splice(0), true);
      if (last.outcome instanceof CommandError) throw last.outcome;
      return last.outcome!.value;
    }
    if (store.replica !== undefined && caller.canForward?.() === true) throw INPUT_CHANGES;
    return yield* this.#runInUnit(plan, last!.job.reservedBytes);
  }

  *#runInUnit<T>(plan: JobPlan<T>, reservedBytes: number): Steps<T> {
    const work = this.#parts.work();
    const job = new Job(this.#parts, work, plan);
    job.reservedBytes = reservedBytes;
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
    const isHolding = last !== undefined && store.replica === undefined;
    if (isHolding) values.guards.hold(guard);
    const job = new Job(this.#parts, this.#parts.work(), plan);
    job.isInTurns = true;
    // A command that waits for the keys may have the memory.
    job.canWait = !isHolding;
    job.reservedBytes = last?.job.reservedBytes ?? 0;
    guard.onEnd = () => {
      const version = job.stagedVersion;
      if (version !== 0)
        void values.hideStaged({ space: job.targetSpace, key: plan.target!, version, count: 0 });
    };
    const abandon = (): void => {
      values.guards.break(guard);
      account.slabs.giveAll(job.slabs);
    };
    const beganFull = store.housekeeping.refusal !== undefined;
    const time = { nowMs: store.nowMs, findsExpired: this.#parts.work().findsExpired };
    return { name, job, guard, ...time, beganFull, outcome: undefined, abandon };
  }

  async #runInTurns<T>(attempt: Attempt<T>, plan: JobPlan<T>, caller: JobCaller) {
    const { clock, values } = this.#parts;
    const { job, guard } = attempt;
    try {
      const steps = plan.steps(job);
      while (attempt.outcome === undefined && !guard.isBroken) {
        await this.#runTurn(attempt, steps);
        if (caller.isGone()) attempt.abandon();
      }
    } catch (error) {
      if (!(error instanceof CommandError)) {
        attempt.abandon();
        throw error;
      }
      attempt.outcome = error;
    } finally {
      job.returnDeposit();
    }
    if (guard.hold !== undefined) clock.after(HOLD_MS, () => values.guards.letGo(guard));
    return attempt;
  }

  async #runTurn<T>(attempt: Attempt<T>, steps: Steps<T>): Promise<void> {
    const { clock, store } = this.#parts;
    let writtenBytes = 0;
    for (let count = 0; count < TURN_STEPS_MAX && !attempt.guard.isBroken; count++) {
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
    try {
      step();
    } finally {
      store.nowMs = batchMs;
      store.keepsExpired = keepsExpired;
    }
    return records.unitBytes;
  }
}
