/**
 * Time as the writer of a log lives by it: the system's, and never less than the log has said.
 *
 * A log can be hours ahead, when the clock of some writer was. Were time to stand still until the clock has caught up, no key
 * would expire for as long. So it goes on, at half speed.
 *
 * A long lead takes hours or years to end, so clients are shielded from it: times to live are converted to and from that speed, and
 * new IDs and timestamps are the system's. A short lead is usual after a failover. It ends soon, and timestamps keep their order.
 */
import type { Clock } from "../base/clock.ts";

const SPEED = 0.5;
const LONG_LEAD_MS = 10 * 60_000;

export class LogTime {
  readonly #clock: Clock;
  readonly #log: { readonly clockMs: number };
  /** Since when the system's time is behind, and what it was then. */
  #behind: { readonly sinceMs: number; readonly fromMs: number } | undefined = undefined;
  /** The lead at the last call of nowMs(); 0 unless it was a long one. */
  #longLeadMs = 0;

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
    this.#longLeadMs = slowMs - wallMs >= LONG_LEAD_MS ? slowMs - wallMs : 0;
    if (wallMs < slowMs) return slowMs;
    this.#behind = undefined;
    return wallMs;
  }

  /** Returns by how much the log's time advances within a client's duration. Hot. */
  fromDuration(durationMs: number): number {
    if (this.#longLeadMs === 0) return durationMs;
    return Math.max(durationMs - this.#longLeadMs, Math.ceil(durationMs * SPEED));
  }

  /** Returns the duration in which the log's time advances by `spanMs`. */
  toDuration(spanMs: number): number {
    return this.#longLeadMs === 0 ? spanMs : Math.min(spanMs + this.#longLeadMs, spanMs / SPEED);
  }

  /** Returns the time for a new ID or sample, when the log's is `nowMs`. Hot. */
  timestampAt(nowMs: number): number {
    return this.#longLeadMs === 0 ? nowMs : this.#clock.wallMs();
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
