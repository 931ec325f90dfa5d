/**
 * Time as the writer of a log lives by it: the system's, and never less than the log has said.
 *
 * A log can be hours ahead, when the clock of some writer was. Were time to stand still until the clock has caught up, no key
 * would expire for as long. So it goes on, at half speed.
 *
 * Clients are shielded from a lead of a second or more: durations and times are converted to and from that speed. New IDs and
 * timestamps are the system's from a minute on. A shorter lead is usual after a failover. It ends soon, and they keep their order.
 */
import type { Clock } from "../base/clock.ts";

const SPEED = 0.5;
const LEAD_MS_MIN = 1000;
const LONG_LEAD_MS = 60_000;
/** The two clocks may drift apart by so much before the anchor is set again. */
const DRIFT_MS_MAX = 20;

export class LogTime {
  readonly #clock: Clock;
  readonly #log: { readonly clockMs: number };
  /** Since when the system's time is behind, and what it was then. */
  #behind: { readonly sinceMs: number; readonly fromMs: number } | undefined = undefined;
  /** The lead at the last call of nowMs(); 0 below LEAD_MS_MIN. */
  #leadMs = 0;
  /** A moment of the lead on both clocks. It stays the same, so that two dumps of a value are equal. */
  #anchor = { logMs: 0, wallMs: 0 };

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
    this.#leadMs = slowMs - wallMs >= LEAD_MS_MIN ? slowMs - wallMs : 0;
    const driftMs = (slowMs - this.#anchor.logMs) / SPEED - (wallMs - this.#anchor.wallMs);
    if (Math.abs(driftMs) > DRIFT_MS_MAX) this.#anchor = { logMs: slowMs, wallMs };
    if (wallMs < slowMs) return slowMs;
    this.#behind = undefined;
    return wallMs;
  }

  /** Returns by how much the log's time advances within a client's duration. Hot. */
  fromDuration(durationMs: number): number {
    if (this.#leadMs === 0) return durationMs;
    return Math.max(durationMs - this.#leadMs, Math.ceil(durationMs * SPEED));
  }

  /** Returns the duration in which the log's time advances by `spanMs`. */
  toDuration(spanMs: number): number {
    return this.#leadMs === 0 ? spanMs : Math.min(spanMs + this.#leadMs, spanMs / SPEED);
  }

  /** Returns the time for a new ID or sample, when the log's is `nowMs`. Hot. */
  timestampAt(nowMs: number): number {
    return this.#leadMs < LONG_LEAD_MS ? nowMs : this.#clock.wallMs();
  }

  /** Returns a stored time, past or future, on the system's clock. 0 and −1, which stand for none, stay. */
  exported(timeMs: number): number {
    if (this.#leadMs === 0 || timeMs <= 0) return timeMs;
    const { logMs, wallMs } = this.#anchor;
    // Before the lead began, the log's time ran at full speed.
    const earliestMs = Math.max(1, timeMs - (logMs - wallMs) / SPEED);
    return Math.min(timeMs, Math.max(earliestMs, wallMs + (timeMs - logMs) / SPEED));
  }

  /** The other way round. */
  imported(systemMs: number): number {
    if (this.#leadMs === 0 || systemMs <= 0) return systemMs;
    const { logMs, wallMs } = this.#anchor;
    const latestMs = systemMs + (logMs - wallMs) / SPEED;
    return Math.max(systemMs, Math.min(latestMs, logMs + Math.ceil((systemMs - wallMs) * SPEED)));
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
