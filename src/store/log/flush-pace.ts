/**
 * Spreads the waits of writers when segments fill faster than they are flushed. Otherwise all writers would stop at once
 * until the flush ends. Each new segment begins a little late, so that the last free arena is full about when the flush
 * ends.
 *
 *   flush      ├───────────────────────────────┤ as long as the last ones took, by the segments in it
 *   segments   ├───────┤├───────┤├───────┤├────┤ free arenas, and how long each has to last
 */
import type { Clock, Timer } from "../../base/clock.ts";

export class FlushPace {
  readonly #clock: Clock;
  /** Milliseconds that each segment of the last two flushes took. */
  #lastMs = 0;
  #secondLastMs = 0;
  /** Number of segments in the current flush; 0 if none runs. */
  #segments = 0;
  #beganMs = 0;
  /** The next segment begins at this time or later. */
  #notBeforeMs = 0;
  #pause: Timer | undefined = undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Called when a flush of `segments` segments begins. */
  flushBegins(segments: number): void {
    this.#segments = segments;
    this.#beganMs = this.#clock.monotonicMs();
  }

  flushEnds(): void {
    this.#secondLastMs = this.#lastMs;
    this.#lastMs = (this.#clock.monotonicMs() - this.#beganMs) / this.#segments;
    this.#segments = 0;
  }

  /** Called when a segment begins, with `free` of `all` arenas left. Writers wait only if at most a third is free. */
  segmentBegins(free: number, all: number): void {
    const nowMs = this.#clock.monotonicMs();
    // One flush that was slow says little about the next.
    const segmentMs = Math.min(this.#lastMs, this.#secondLastMs);
    const leftMs = this.#beganMs + this.#segments * segmentMs - nowMs;
    this.#notBeforeMs = free * 3 > all ? 0 : nowMs + leftMs / (free + 1);
  }

  /** Whether writers must wait for the next segment. If so, calls `onEnd` after the wait, unless endPause() ends it. */
  holds(onEnd: () => void): boolean {
    const waitMs = Math.ceil(this.#notBeforeMs - this.#clock.monotonicMs());
    if (this.#segments === 0 || waitMs <= 0) return false;
    this.#pause ??= this.#clock.after(waitMs, onEnd);
    return true;
  }

  endPause(): void {
    this.#pause?.cancel();
    this.#pause = undefined;
  }
}
