/**
 * Keeps writers to a rate by many short waits. They write first, and then wait until time has paid for their bytes.
 *
 * The bytes of one large write are paid in parts, after the writes that follow it. A wait is longer than WAIT_MS only if writers
 * keep sending more at once than the rate allows in that time.
 */
import { type Clock, sleep } from "../../base/clock.ts";

const WAIT_MS = 25;
const WAIT_MS_MAX = 1000;
/** A wait asks for the rate this often. */
const STEP_MS = 5;
/** Timers are no more exact, so shorter waits are gathered. */
const WAIT_MS_MIN = 1;
/** Unused time that writers may make up for. */
const CREDIT_MS = 10;
/** Bytes that would take longer to pay are forgiven. */
const OWED_MS_MAX = 10_000;
/** While bytes are owed, a wait pays for so many times a usual write. */
const REPAYMENT = 1.25;
/** Weight of the newest write in the size of a usual one. */
const NEWEST_WEIGHT = 1 / 4;
/** A write counts towards the usual size with at most so many times that size. */
const OUTLIER = 4;

export interface WriteLimit {
  /** Infinity if there is no limit. */
  bytesPerMs(): number;
  /** Whether every byte must be paid before the next write, however long that takes. */
  isStrict(): boolean;
}

export class WriteGate {
  /** Writers wait for this; undefined if they need not wait. */
  wait: Promise<void> | undefined = undefined;
  /** Sum of all waits. */
  waitedMs = 0;
  readonly #clock: Clock;
  readonly #limit: WriteLimit;
  /** Negative if writers have credit. */
  #owedBytes = 0;
  #paidAtMs = 0;
  /** Bytes since the last wait ended, and the mean of that at the ends of recent waits. */
  #roundBytes = 0;
  #usualBytes = 0;

  constructor(clock: Clock, limit: WriteLimit) {
    this.#clock = clock;
    this.#limit = limit;
  }

  /** Called after `bytes` were written. Returns true if a wait begins. */
  charge(bytes: number): boolean {
    const rate = this.#pay(0);
    if (rate === Number.POSITIVE_INFINITY) return false;
    this.#owedBytes += bytes;
    this.#roundBytes += bytes;
    if (this.wait !== undefined || this.#owedBytes <= rate * WAIT_MS_MIN) return false;
    this.wait = this.#hold(rate);
    return true;
  }

  /** Takes the time since the last call off the debt, and at least `sleptMs`. Returns the rate. */
  #pay(sleptMs: number): number {
    const rate = this.#limit.bytesPerMs();
    if (rate === Number.POSITIVE_INFINITY) {
      this.#owedBytes = this.#roundBytes = this.#usualBytes = 0;
      return rate;
    }
    const nowMs = this.#clock.monotonicMs();
    const paidBytes = rate * Math.max(sleptMs, nowMs - this.#paidAtMs);
    this.#owedBytes = Math.max(-rate * CREDIT_MS, this.#owedBytes - paidBytes);
    this.#paidAtMs = nowMs;
    return rate;
  }

  async #hold(firstRate: number): Promise<void> {
    const beganMs = this.#paidAtMs;
    let rate = firstRate;
    let heldMs = 0;
    do {
      const stepMs = Math.min(STEP_MS, Math.floor(this.#owedBytes / rate));
      await sleep(this.#clock, stepMs);
      rate = this.#pay(stepMs);
      this.waitedMs += stepMs;
      heldMs = Math.max(heldMs + stepMs, this.#paidAtMs - beganMs);
    } while (this.#owedBytes > rate * WAIT_MS_MIN && !this.#isLongEnough(heldMs, rate));
    const bytesMax = OUTLIER * Math.max(this.#usualBytes, rate * WAIT_MS);
    this.#usualBytes += (Math.min(this.#roundBytes, bytesMax) - this.#usualBytes) * NEWEST_WEIGHT;
    this.#roundBytes = 0;
    this.#owedBytes = Math.min(this.#owedBytes, rate * OWED_MS_MAX);
    this.wait = undefined;
  }

  #isLongEnough(heldMs: number, rate: number): boolean {
    if (heldMs < WAIT_MS || this.#limit.isStrict()) return false;
    return heldMs >= WAIT_MS_MAX || heldMs * rate >= REPAYMENT * this.#usualBytes;
  }
}
