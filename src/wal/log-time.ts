/**
 * Time as the writer of a log lives by it: the system's, and never less than the log has said.
 *
 * A log can be hours ahead, when the clock of some writer was. Were time to stand still until the clock has caught up, no key
 * would expire for as long. So it goes on, at half speed.
 */
import type { Clock } from "../base/clock.ts";

const SPEED = 0.5;

export class LogTime {
  readonly #clock: Clock;
  readonly #log: { readonly clockMs: number };
  /** Since when the system's time is behind, and what it was then. */
  #behind: { readonly sinceMs: number; readonly fromMs: number } | undefined = undefined;

  constructor(clock: Clock, log: { readonly clockMs: number }) {
    this.#clock = clock;
    this.#log = log;
  }

  /** What somebody has been shown as the time, before the log says it. */
  shownMs = 0;
  /** The time does not go back before this, although no frame says it. */
  #floorMs = 0;

  /** As nowMs(). No later call returns less, even if the system's clock is set back. */
  fixNowMs(): number {
    this.#floorMs = this.nowMs();
    return this.#floorMs;
  }

  /** No later call of nowMs() returns less than `timeMs`. */
  raiseTo(timeMs: number): void {
    this.#floorMs = Math.max(this.#floorMs, timeMs);
  }

  /** Milliseconds since the epoch. Hot. */
  nowMs(): number {
    const wallMs = this.#clock.wallMs();
    const clockMs = Math.max(this.#log.clockMs, this.shownMs, this.#floorMs);
    if (wallMs >= clockMs && this.#behind === undefined) return wallMs;
    const monotonicMs = this.#clock.monotonicMs();
    this.#behind ??= { sinceMs: monotonicMs, fromMs: clockMs };
    const { sinceMs, fromMs } = this.#behind;
    let slowMs = fromMs + Math.floor((monotonicMs - sinceMs) * SPEED);
    if (slowMs < clockMs) {
      // The log has taken another step, by another writer's clock.
      this.#behind = { sinceMs: monotonicMs, fromMs: clockMs };
      slowMs = clockMs;
    }
    if (wallMs < slowMs) return slowMs;
    this.#behind = undefined;
    return wallMs;
  }

  /** What this will be, or was, when the system's time is `systemMs`. `nowMs`: what it is. */
  fromSystem(systemMs: number, nowMs: number): number {
    const wallMs = this.#clock.wallMs();
    if (nowMs <= wallMs) return systemMs;
    return Math.max(systemMs, Math.ceil(nowMs + (systemMs - wallMs) * SPEED));
  }

  /** The other way round. */
  toSystem(timeMs: number, nowMs: number): number {
    const wallMs = this.#clock.wallMs();
    if (nowMs <= wallMs) return timeMs;
    return Math.min(timeMs, Math.floor(wallMs + (timeMs - nowMs) / SPEED));
  }
}
