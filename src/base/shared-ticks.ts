/**
 * Lets periodic timers share their wake-ups. A node has some thirty, and a wake-up costs more than their work (`bench ordinary`).
 *
 *     steps     0    1    2    3    4    5    6    7    8    9    10
 *     50 ms     ●         ●         ●         ●         ●         ●
 *     100 ms    ●                   ●                   ●
 *     250 ms    ●                                                 ●
 *
 * A timer runs at steps that are multiples of 1, 2 or 4, as far as its interval allows. So its first run may be up to 100 ms late.
 * A shorter timer that rests runs only with those of 100 ms.
 */

const STEP_MS = 25;
/** A step is a little longer, since an action may check that its interval has passed. */
const REAL_STEP_MS = STEP_MS * 1.01;
const REST_STEPS = 4;
export const REST_MS = REST_STEPS * STEP_MS;
export const REAL_REST_MS = REST_STEPS * REAL_STEP_MS;
const ALIGNMENTS = [REST_STEPS, 2, 1];
/** Longer timers are too rare to matter. */
const INTERVAL_MS_MAX = 5000;

interface Cancellable {
  cancel(): void;
}

interface TickSource {
  monotonicMs(): number;
  after(delayMs: number, action: () => void): Cancellable;
}

/** With `willRest`, the next run may be REST_MS away. */
export type TickAction = (willRest?: boolean) => void;

interface Entry {
  readonly steps: number;
  readonly alignment: number;
  readonly action: TickAction;
  readonly mayRest: (() => boolean) | undefined;
  dueStep: number;
}

export function canShareTicks(intervalMs: number): boolean {
  return intervalMs > 0 && intervalMs <= INTERVAL_MS_MAX && intervalMs % STEP_MS === 0;
}

export class SharedTicks {
  readonly #source: TickSource;
  readonly #entries = new Set<Entry>();
  #timer: Cancellable | undefined = undefined;
  #timerStep = Number.POSITIVE_INFINITY;

  constructor(source: TickSource) {
    this.#source = source;
  }

  /** REQUIRES: canShareTicks(intervalMs). */
  every(intervalMs: number, action: TickAction, mayRest?: () => boolean): Cancellable {
    const steps = intervalMs / STEP_MS;
    const alignment = ALIGNMENTS.find((each) => steps % each === 0)!;
    const dueStep = Math.ceil(this.#nowStep / alignment) * alignment + steps;
    const entry = { steps, alignment, action, mayRest, dueStep };
    this.#entries.add(entry);
    if (dueStep < this.#timerStep) this.#setTimer();
    return {
      cancel: () => {
        this.#entries.delete(entry);
        // A timer would keep the process alive.
        if (this.#entries.size === 0) this.#setTimer();
      },
    };
  }

  get #nowStep(): number {
    return this.#source.monotonicMs() / REAL_STEP_MS;
  }

  #setTimer(): void {
    this.#timer?.cancel();
    let step = Number.POSITIVE_INFINITY;
    for (const { dueStep } of this.#entries) step = Math.min(step, dueStep);
    this.#timerStep = step;
    const delayMs = Math.max(0, Math.ceil((step - this.#nowStep) * REAL_STEP_MS));
    this.#timer = this.#entries.size === 0 ? undefined : this.#source.after(delayMs, this.#tick);
  }

  /** Runs that a stall has missed are not made up for. */
  readonly #tick = (): void => {
    const nowStep = Math.max(this.#timerStep, this.#nowStep);
    try {
      for (const entry of this.#entries) {
        if (entry.dueStep > nowStep) continue;
        const willRest = entry.mayRest?.();
        entry.dueStep = willRest
          ? Math.floor(nowStep / REST_STEPS) * REST_STEPS + REST_STEPS
          : Math.round(nowStep / entry.alignment) * entry.alignment + entry.steps;
        entry.action(willRest);
      }
    } finally {
      this.#setTimer();
    }
  };
}
