import { expect, test } from "bun:test";
import { SystemClock, type Timer } from "../../../src/base/clock.ts";
import { FlushPace } from "../../../src/store/log/flush-pace.ts";

const ARENAS = 10;
const GROUP = 5;
const FLUSH_SEGMENT_MS = 40;
const RUN_MS = 60_000;

/** Its time passes when somebody waits. */
class ModelClock extends SystemClock {
  nowMs = 0;
  /** When the pause ends that was asked for. */
  dueMs = Number.POSITIVE_INFINITY;

  override monotonicMs(): number {
    return this.nowMs;
  }

  override after(delayMs: number): Timer {
    this.dueMs = this.nowMs + delayMs;
    return {
      cancel: () => {
        this.dueMs = Number.POSITIVE_INFINITY;
      },
    };
  }
}

/** A store whose segments are flushed in groups, and whose writers never stop. */
class Model {
  readonly clock = new ModelClock();
  readonly #pace: FlushPace | undefined;
  #free = ARENAS - 1;
  #frozen = 0;
  #flushEndMs = Number.POSITIVE_INFINITY;
  /** How long the next flushes take by segment, the last one first. */
  readonly slowMs: number[] = [];

  constructor(isPaced: boolean) {
    this.#pace = isPaced ? new FlushPace(this.clock) : undefined;
  }

  /** Time passes until `untilMs`, or a flush ends before. */
  #pass(untilMs: number): void {
    const { clock } = this;
    clock.nowMs = Math.min(untilMs, this.#flushEndMs);
    if (clock.nowMs === this.#flushEndMs) {
      this.#flushEndMs = Number.POSITIVE_INFINITY;
      this.#free += GROUP;
      this.#pace?.flushEnds();
      this.#pace?.endPause();
    }
    if (this.#flushEndMs !== Number.POSITIVE_INFINITY || this.#frozen < GROUP) return;
    this.#frozen -= GROUP;
    this.#flushEndMs = clock.nowMs + GROUP * (this.slowMs.pop() ?? FLUSH_SEGMENT_MS);
    this.#pace?.flushBegins(GROUP);
  }

  /** Fills a segment in `fillMs` and returns how long the next one had to be waited for. */
  fill(fillMs: number): number {
    const { clock } = this;
    const fullMs = clock.nowMs + fillMs;
    while (clock.nowMs < fullMs) this.#pass(fullMs);
    while (this.#pace?.holds(() => undefined)) {
      this.#pass(clock.dueMs);
      this.#pace.endPause();
    }
    while (this.#free === 0) this.#pass(this.#flushEndMs);
    this.#frozen++;
    this.#free--;
    this.#pass(clock.nowMs);
    this.#pace?.segmentBegins(this.#free, ARENAS);
    return clock.nowMs - fullMs;
  }

  run(fillMs: number): { longestMs: number; segments: number } {
    const waits: number[] = [];
    while (this.clock.nowMs < RUN_MS) waits.push(this.fill(fillMs));
    return { longestMs: Math.max(...waits.slice(ARENAS * 3)), segments: waits.length };
  }
}

test("writers that are faster than flushes wait little and often instead of long, and come as far", () => {
  const atOnce = new Model(false).run(20);
  const paced = new Model(true).run(20);
  expect(atOnce.longestMs).toBe(100);
  expect(paced.longestMs).toBeLessThan(40);
  expect(paced.segments).toBeGreaterThan(atOnce.segments * 0.99);
});

test("writers that flushes keep up with do not wait, nor do they in a short burst", () => {
  const model = new Model(true);
  expect(model.run(FLUSH_SEGMENT_MS + 1).longestMs).toBe(0);
  for (let burst = 0; burst < 10; burst++) {
    model.fill(1000);
    expect(model.fill(10)).toBe(0);
  }
});

test("one slow flush does not slow writers during the next", () => {
  const model = new Model(true);
  const fillMs = FLUSH_SEGMENT_MS * 2;
  model.run(fillMs);
  model.slowMs.push(2000);
  while (model.fill(fillMs) < 1000);
  for (let i = 0; i < ARENAS * 2; i++) expect(model.fill(fillMs)).toBe(0);
});
