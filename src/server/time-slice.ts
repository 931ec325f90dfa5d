/**
 * Shares the event loop between sessions. Commands run as soon as they arrive, for a time that shrinks with the number of
 * waiting sessions. A session with commands left waits in a queue, which gets a few milliseconds of each turn:
 *
 *   data ──► run ──► time is over ──► queue ──► run …
 *
 * So a client that sends a single command waits for one such turn, however many clients stream theirs.
 *
 * Hundreds of sessions may get input in one turn, each with work for milliseconds. Once they have used up the turn, the other
 * sessions begin in the queue. Otherwise a writer would send no heartbeats, and lose its role. To spare the clock, only a sample of
 * the runs is timed; whenever those add up to a millisecond, the rest of that turn is watched. If the queue is behind already, it
 * gets as much of such a turn as the others had: the clients that come early in each turn would otherwise have nearly all the time.
 * A session whose last runs were brief has a queue of its own, so a small GET does not wait for a round of long commands.
 */
import type { Clock } from "../base/clock.ts";
import { lookAtPassing } from "../base/memory/passing-buffer.ts";

/** Time of a session while no other one waits, and time of the queue in each turn. */
const SLICE_MS = 5;
/** Shortest time of a session from the queue. Changing to the next session costs some microseconds. */
const SLICE_MS_MIN = 0.25;
/** Time of a turn from the moment that it is watched. */
const TURN_MS = 50;
const BRIEF_MS = 1;
const BRIEF_SCORE_MIN = 3;
const BRIEF_SCORE_MAX = 8;
/** No timer runs within a turn, so the memory is looked at after runs of this time. */
const LOOK_MS = 5;
/** One in so many runs is timed. */
const SAMPLE_RUNS = 7;
const SAMPLED_MS_MAX = 1;
/** Within a batch, a session checks its time after every sixteenth command. Reading the clock costs a tenth of a short one. */
export const LOOK_MASK = 15;

export interface SliceUser {
  /** Grows with each run that was brief, and falls with the others. */
  briefScore: number;
}

interface Waiter {
  readonly user: SliceUser;
  goOn(): void;
}

export class TimeSlice {
  readonly #clock: Clock;
  readonly #briefQueue: Waiter[] = [];
  readonly #longQueue: Waiter[] = [];
  #isDue = false;
  #isServing = false;
  #beginMs = -1;
  #runsToSample = SAMPLE_RUNS;
  /** When the current run began; −1 if it is not timed. */
  #timedSinceMs = -1;
  #sampledMs = 0;
  #unwatchedMs = 0;
  /** −1 if this turn is not watched. */
  #watchedSinceMs = -1;
  #isTurnOver = false;
  /** Whether sessions were left in the queue after its last turn. */
  #isBehind = false;
  /** Time of the queue in its next turn. */
  #queueMs = SLICE_MS;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** True if a session has to wait() before it runs a command. */
  get isTurnOver(): boolean {
    return this.#isTurnOver && !this.#isServing;
  }

  /** Called before a session runs. */
  begin(): void {
    this.#beginMs = -1;
    if (this.#isServing || this.#isTurnOver) return;
    if (--this.#runsToSample === 0 || this.#watchedSinceMs >= 0) {
      this.#runsToSample = SAMPLE_RUNS;
      this.#timedSinceMs = this.#clock.monotonicMs();
    }
  }

  /** Called after a session has run, and has sent its long replies. */
  end(user: SliceUser): void {
    if (this.#timedSinceMs < 0) {
      // Nearly all runs of a calm turn are brief.
      const isCalm = !this.#isServing && !this.#isTurnOver;
      if (isCalm && user.briefScore < BRIEF_SCORE_MAX) user.briefScore++;
      return;
    }
    const nowMs = this.#clock.monotonicMs();
    this.#count(user, nowMs - this.#timedSinceMs);
    this.#sampledMs += nowMs - this.#timedSinceMs;
    if (this.#watchedSinceMs < 0 && this.#sampledMs >= SAMPLED_MS_MAX) {
      this.#watchedSinceMs = this.#timedSinceMs;
      this.#clock.immediate(this.#endWatch);
    }
    this.#timedSinceMs = -1;
    this.#isTurnOver = this.#watchedSinceMs >= 0 && nowMs - this.#watchedSinceMs >= TURN_MS;
    if (this.#isTurnOver && this.#isBehind) this.#queueMs = TURN_MS;
  }

  #count(user: SliceUser, ms: number): void {
    user.briefScore = Math.max(
      0,
      Math.min(BRIEF_SCORE_MAX, user.briefScore + (ms < BRIEF_MS ? 1 : -2)),
    );
    this.#unwatchedMs += ms;
    if (this.#unwatchedMs < LOOK_MS) return;
    this.#unwatchedMs = 0;
    lookAtPassing();
  }

  readonly #endWatch = (): void => {
    this.#watchedSinceMs = -1;
    this.#sampledMs = 0;
    this.#isTurnOver = false;
  };

  /**
   * Whether the running session has used up its share. Its time begins with the first call, so that a session with few
   * commands never reads the clock.
   */
  isOver(): boolean {
    const shareMs = SLICE_MS / (1 + this.#waitingCount);
    return this.#hasLasted(this.#isServing ? Math.max(SLICE_MS_MIN, shareMs) : shareMs);
  }

  /** Whether the session has run for a whole slice. Used within a batch, since keeping the rest of a batch is expensive. */
  isLong(): boolean {
    return this.#hasLasted(SLICE_MS);
  }

  #hasLasted(ms: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#beginMs < 0) this.#beginMs = nowMs;
    return nowMs - this.#beginMs >= ms;
  }

  /** Calls `goOn` in a later turn, after the sessions of its kind that already wait. */
  wait(user: SliceUser, goOn: () => void): void {
    (user.briefScore >= BRIEF_SCORE_MIN ? this.#briefQueue : this.#longQueue).push({ user, goOn });
    if (this.#isDue) return;
    this.#isDue = true;
    this.#clock.immediate(this.#serve);
  }

  get #waitingCount(): number {
    return this.#briefQueue.length + this.#longQueue.length;
  }

  /** Serves each waiting session once. One that waits again comes in the next turn. */
  readonly #serve = (): void => {
    const startMs = this.#clock.monotonicMs();
    const longCount = this.#longQueue.length;
    const endMs = startMs + this.#queueMs;
    this.#queueMs = SLICE_MS;
    this.#isServing = true;
    const briefEndMs = longCount === 0 ? endMs : (startMs + endMs) / 2;
    this.#serveFrom(this.#briefQueue, this.#briefQueue.length, briefEndMs);
    this.#serveFrom(this.#longQueue, longCount, endMs);
    this.#isServing = false;
    this.#isDue = this.#isBehind = this.#waitingCount > 0;
    if (this.#isDue) this.#clock.immediate(this.#serve);
  };

  #serveFrom(queue: Waiter[], count: number, endMs: number): void {
    for (let left = count; left > 0; left--) {
      const { user, goOn } = queue.shift()!;
      const startMs = this.#clock.monotonicMs();
      goOn();
      const nowMs = this.#clock.monotonicMs();
      this.#count(user, nowMs - startMs);
      if (nowMs >= endMs) break;
    }
  }
}
