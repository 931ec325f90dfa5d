/** How late the event loop has run a timer: a histogram of all samples, and the stalls by cause. */

export const DELAY_BOUNDS_MS = [1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, Infinity] as const;

/** cpu: the thread ran. core: it waited for a core. blocked: it could not run. unknown: the system does not tell. */
export const STALL_CAUSES = ["cpu", "core", "blocked", "unknown"] as const;
export type StallCause = (typeof STALL_CAUSES)[number];

const RECENT_SECONDS = 5;

export class LoopDelays {
  /** For each bound, the samples that did not exceed it. */
  readonly counts = DELAY_BOUNDS_MS.map(() => 0);
  readonly stalledMs: Record<StallCause, number> = { cpu: 0, core: 0, blocked: 0, unknown: 0 };
  stallCount = 0;
  totalMs = 0;
  longestMs = 0;
  /** The longest delay of each of the last seconds, newest first. */
  #recentMs = [0];

  get recentLongestMs(): number {
    return Math.max(...this.#recentMs);
  }

  record(ms: number): void {
    for (let at = 0; at < this.counts.length; at++)
      if (ms <= DELAY_BOUNDS_MS[at]!) this.counts[at]!++;
    this.totalMs += ms;
    this.longestMs = Math.max(this.longestMs, ms);
    this.#recentMs[0] = Math.max(this.#recentMs[0]!, ms);
  }

  countStall(cause: StallCause, ms: number): void {
    this.stallCount++;
    this.stalledMs[cause] += ms;
  }

  /** Called once a second. */
  tick(): void {
    this.#recentMs = [0, ...this.#recentMs.slice(0, RECENT_SECONDS)];
  }
}
