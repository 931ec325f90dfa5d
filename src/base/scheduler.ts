/**
 * Shares the event loop between all work that takes more than a moment. Work asks shouldYield() between its steps, and then waits
 * in the queue of its group. Timers and sockets, and with them heartbeats and replication, are served between two rounds.
 *
 *     a turn:   timers, other nodes ─► sessions with new input ─► a round of the queues ─► the next turn
 *                                      at once, up to TURN_MS     one quota for all groups together
 *
 * A round takes its work from the group that has had the least time for its share. If the rest of the turn was long, the round is
 * longer, too: each group keeps its share against the sessions that never wait.
 *
 * Among the short sessions, one with little input passes those with much, as in weighted fair queueing.
 *
 * A session with few commands reads no clock. While no work waits, only a sample of the runs is timed. Whenever those add up
 * to a quota, the rest of that turn is watched.
 *
 * Hot: beginRun, endRun, shouldYield.
 */
import { lookAtPassing } from "./memory/passing-buffer.ts";

export const WorkGroup = {
  /** Work that holds the store, so that all commands wait for it: a replica's long frame, a long script. */
  URGENT: 0,
  /** Sessions whose last runs took less than a quota. */
  SHORT: 1,
  /** All other work for a client: long pipelines, jobs, queries, KEYS. */
  LONG: 2,
  /** Work that no client has asked for: expiry, eviction, the backfill of an index. */
  UPKEEP: 3,
} as const;
export type WorkGroup = (typeof WorkGroup)[keyof typeof WorkGroup];

/** By group. All that runs outside of the rounds has the share 1. */
const SHARES = [2, 1, 1, 0.25];
export const QUOTA_MS = 0.75;
/** The quota at places where yielding is expensive. */
const OVERDUE_MS = 4;
/** The longest round, and the time of all sessions with new input in one turn. */
const TURN_MS = 10;
/** No timer runs within a turn, so memory and heartbeats are looked after whenever work has taken this long. */
const LOOK_MS = 5;
/** Even the shortest step counts, so no group can keep the first place. */
const STEP_MS_MIN = 0.001;
/** Most promises that one round resolves. Each costs two immediates, whether or not time is left for it. */
const WAKES_MAX = 64;
const SAMPLE_RUNS = 7;
const BRIEF_SCORE_MIN = 3;
const BRIEF_SCORE_MAX = 8;
const BRIEF_BYTES_MAX = 4096;
/** The cost of a run besides its input. */
const RUN_BYTES = 64;
const NEVER = -1;

export interface SchedulerClock {
  monotonicMs(): number;
  immediate(action: () => void): void;
}

export interface ScheduledSession {
  /** Grows with each run that was brief, and falls with the others. */
  briefScore: number;
}

interface Waiter {
  /** The number of rounds that had begun. The waiter continues in a later one. */
  readonly round: number;
  /** Undefined if `resume` resolves a promise. The work then runs in microtasks, before the next immediate. */
  readonly session: ScheduledSession | undefined;
  readonly bytes: number;
  /** The queue's virtualBytes at which it is due. */
  readonly dueBytes: number;
  resume(): void;
}

interface Queue {
  readonly share: number;
  /** By dueBytes. */
  readonly waiters: Waiter[];
  /** The input that each waiter would have had served, if all ran at the same time. */
  virtualBytes: number;
  /** The time that the group has had, divided by its share. */
  virtualMs: number;
}

/** Returns the index of the first waiter that is due later. */
const placeOf = (waiters: readonly Waiter[], dueBytes: number): number => {
  let low = 0;
  for (let high = waiters.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (waiters[middle]!.dueBytes <= dueBytes) low = middle + 1;
    else high = middle;
  }
  return low;
};

export class Scheduler {
  readonly #clock: SchedulerClock;
  readonly #queues: Queue[] = SHARES.map((share) => ({
    share,
    waiters: [],
    virtualBytes: 0,
    virtualMs: 0,
  }));
  #waitingCount = 0;
  /** The virtual time of the group that ran last. A group that had no work begins there, so it saves up no time. */
  #virtualMs = 0;
  #round = 0;
  /** Wakes that are requested for the next round, and the immediates that are left of this one. */
  #nextWakes = 0;
  #ticksLeft = 0;
  #roundLeftMs = 0;
  /** When the last round ended; NEVER if it left no waiter. */
  #behindSinceMs = NEVER;
  /** The queue whose waiter runs, and since when. */
  #running: Queue | undefined = undefined;
  #runningSinceMs = 0;
  #isServingSession = false;
  /** When the quota of the running work began. */
  #quotaSinceMs = NEVER;
  #lookedMs = 0;
  #unlookedMs = 0;
  #runsToSample = SAMPLE_RUNS;
  #sampledMs = 0;
  /** When the running session began, if it is timed, and when the watch of this turn began. */
  #timedSinceMs = NEVER;
  #watchedSinceMs = NEVER;
  #isTurnOver = false;

  constructor(clock: SchedulerClock) {
    this.#clock = clock;
  }

  get hasWaiters(): boolean {
    return this.#waitingCount > 0;
  }

  /** Returns true if the running work has used up its quota. Outside of a round, the quota begins with the first call. */
  shouldYield(): boolean {
    return this.#usedMs() >= QUOTA_MS;
  }

  /** As shouldYield(), for a place where yielding is expensive. */
  mustYield(): boolean {
    return this.#usedMs() >= OVERDUE_MS;
  }

  /** Resolves in a later turn, after the earlier waiters of the group. */
  nextTurn(group: WorkGroup): Promise<void> {
    return new Promise((resolve) => this.#enqueue(group, undefined, resolve, BRIEF_BYTES_MAX));
  }

  /** Calls `resume` in a later turn. `bytes`: the input that the session has. */
  queueSession(session: ScheduledSession, resume: () => void, bytes = 0): void {
    // The steps of a crowd are brief, too.
    if (bytes > BRIEF_BYTES_MAX) session.briefScore = 0;
    const isBrief = session.briefScore >= BRIEF_SCORE_MIN;
    if (isBrief) this.#enqueue(WorkGroup.SHORT, session, resume, RUN_BYTES + bytes);
    else this.#enqueue(WorkGroup.LONG, session, resume, BRIEF_BYTES_MAX);
  }

  /** True if a session has to queue before it runs a command. */
  get isTurnOver(): boolean {
    return this.#isTurnOver && !this.#isServingSession;
  }

  /** Called before a session runs. */
  beginRun(): void {
    if (this.#isServingSession) return;
    this.#quotaSinceMs = NEVER;
    if (this.#isTurnOver) return;
    if (--this.#runsToSample === 0 || this.#watchedSinceMs !== NEVER || this.hasWaiters) {
      this.#runsToSample = SAMPLE_RUNS;
      this.#timedSinceMs = this.#clock.monotonicMs();
    }
  }

  /** Called after a session has run, and has sent its long replies. */
  endRun(session: ScheduledSession): void {
    if (this.#isServingSession || this.#isTurnOver) return;
    const sinceMs = this.#timedSinceMs === NEVER ? this.#quotaSinceMs : this.#timedSinceMs;
    if (sinceMs !== NEVER) this.#endTimedRun(session, sinceMs);
    else if (session.briefScore < BRIEF_SCORE_MAX) session.briefScore++;
  }

  #endTimedRun(session: ScheduledSession, sinceMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    this.#timedSinceMs = NEVER;
    this.#endWork(session, nowMs - sinceMs);
    this.#sampledMs += nowMs - sinceMs;
    if (this.#sampledMs < QUOTA_MS) return;
    if (this.#watchedSinceMs === NEVER) {
      this.#watchedSinceMs = sinceMs;
      this.#clock.immediate(this.#endWatch);
    }
    this.#isTurnOver = nowMs - this.#watchedSinceMs >= TURN_MS;
  }

  readonly #endWatch = (): void => {
    this.#watchedSinceMs = NEVER;
    this.#sampledMs = 0;
    this.#isTurnOver = false;
  };

  #usedMs(): number {
    const nowMs = this.#clock.monotonicMs();
    if (this.#quotaSinceMs === NEVER) this.#quotaSinceMs = nowMs;
    const usedMs = nowMs - this.#quotaSinceMs;
    if (usedMs >= LOOK_MS && nowMs - this.#lookedMs >= LOOK_MS) {
      this.#lookedMs = nowMs;
      lookAtPassing();
    }
    return usedMs;
  }

  #endWork(session: ScheduledSession | undefined, ms: number): void {
    this.#quotaSinceMs = NEVER;
    if (session !== undefined) {
      const score = session.briefScore + (ms < QUOTA_MS ? 1 : -2);
      session.briefScore = Math.max(0, Math.min(BRIEF_SCORE_MAX, score));
    }
    this.#unlookedMs += ms;
    if (this.#unlookedMs < LOOK_MS) return;
    this.#unlookedMs = 0;
    lookAtPassing();
  }

  #enqueue(
    group: WorkGroup,
    session: ScheduledSession | undefined,
    resume: () => void,
    bytes: number,
  ): void {
    const queue = this.#queues[group]!;
    if (queue.waiters.length === 0) queue.virtualMs = Math.max(queue.virtualMs, this.#virtualMs);
    const dueBytes = queue.virtualBytes + bytes;
    const at = placeOf(queue.waiters, dueBytes);
    queue.waiters.splice(at, 0, { round: this.#round, session, bytes, dueBytes, resume });
    this.#waitingCount++;
    if (this.#ticksLeft === 0) this.#requestWakes();
  }

  #requestWakes(): void {
    for (; this.#nextWakes < Math.min(WAKES_MAX, this.#waitingCount); this.#nextWakes++) {
      this.#clock.immediate(this.#tick);
      this.#clock.immediate(this.#tick);
    }
  }

  /** The first tick of a pair resumes work. The second one comes after that work's microtasks, and takes their time. */
  readonly #tick = (): void => {
    if (this.#ticksLeft === 0) this.#beginRound();
    if (this.#ticksLeft % 2 === 0) this.#wake();
    else if (this.#running !== undefined) this.#charge(undefined);
    if (--this.#ticksLeft > 0) return;
    this.#behindSinceMs = this.hasWaiters ? this.#clock.monotonicMs() : NEVER;
    this.#requestWakes();
  };

  #beginRound(): void {
    this.#round++;
    this.#ticksLeft = 2 * this.#nextWakes;
    this.#nextWakes = 0;
    const isBehind = this.#behindSinceMs !== NEVER;
    const othersMs = isBehind ? this.#clock.monotonicMs() - this.#behindSinceMs : 0;
    let shares = 0;
    for (const { share, waiters } of this.#queues) if (waiters.length > 0) shares += share;
    this.#roundLeftMs = Math.max(QUOTA_MS, Math.min(TURN_MS, othersMs * shares));
  }

  /** Resumes waiters up to the first promise. */
  #wake(): void {
    while (this.#roundLeftMs > 0) {
      const queue = this.#nextQueue();
      if (queue === undefined) return;
      const { session, resume, bytes } = queue.waiters.shift()!;
      queue.virtualBytes += bytes / (1 + queue.waiters.length);
      this.#waitingCount--;
      this.#virtualMs = queue.virtualMs;
      this.#running = queue;
      this.#runningSinceMs = this.#clock.monotonicMs();
      // A waiter runs once a round, so few waiters need longer quotas to use a long round.
      const spareMs = this.#roundLeftMs / (1 + this.#waitingCount) - QUOTA_MS;
      this.#quotaSinceMs = this.#runningSinceMs + Math.max(0, spareMs);
      this.#isServingSession = session !== undefined;
      resume();
      this.#isServingSession = false;
      if (session === undefined) return;
      this.#charge(session);
    }
  }

  #nextQueue(): Queue | undefined {
    let next: Queue | undefined;
    for (const queue of this.#queues) {
      const isReady = queue.waiters.length > 0 && queue.waiters[0]!.round < this.#round;
      if (isReady && (next === undefined || queue.virtualMs < next.virtualMs)) next = queue;
    }
    return next;
  }

  #charge(session: ScheduledSession | undefined): void {
    const queue = this.#running!;
    const ms = this.#clock.monotonicMs() - this.#runningSinceMs;
    this.#running = undefined;
    this.#roundLeftMs -= ms;
    // A group does not pay for seconds if the process has stood still during its step.
    queue.virtualMs += Math.max(STEP_MS_MIN, Math.min(TURN_MS, ms)) / queue.share;
    this.#endWork(session, ms);
  }
}
