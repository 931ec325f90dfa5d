/**
 * Shows operators what has kept clients waiting. Delays of the event loop go to the statistics and to LATENCY, and long ones to the
 * server log. Waits for a sync, for memory and for a flush go to LATENCY.
 */
import type { ProcessMemory } from "../base/memory/process-memory.ts";
import type { ThreadTimes } from "../base/process/thread-times.ts";
import type { ServerContext } from "../execution/handler.ts";
import { STALL_ADVICE } from "../execution/statistics/latency-advice.ts";
import type { StallCause } from "../execution/statistics/loop-delays.ts";
import type { Store } from "../store/store.ts";

const STALL_MS_MIN = 100;
const LOGGED_MS_MIN = 500;
/** For this long after a line, only a stall of twice the length gets another. */
const QUIET_MS = 60_000;

export type StallWatchParts = Pick<
  ServerContext,
  "account" | "clock" | "host" | "latency" | "logger" | "slowLog" | "statistics"
>;

/** Totals at the time of a sample. */
interface Reading {
  readonly times: ThreadTimes | undefined;
  readonly collectingMs: number;
  readonly nextSlowId: number;
}

/** Divides a delay of `ms` by what the thread did between two readings, and names the largest part. */
function explain(ms: number, { times: before }: Reading, { times }: Reading) {
  if (before === undefined || times === undefined) return { cause: "unknown" } as const;
  const cpuMs = Math.round(times.runningMs - before.runningMs);
  const coreMs = Math.round(times.queuedMs - before.queuedMs);
  const blockedMs = Math.max(0, Math.round(ms) - cpuMs - coreMs);
  let cause: StallCause = cpuMs >= coreMs ? "cpu" : "core";
  if (blockedMs > Math.max(cpuMs, coreMs)) cause = "blocked";
  return { cause, cpuMs, coreMs, blockedMs };
}

export class StallWatch {
  readonly #parts: StallWatchParts;
  readonly #memory: Pick<ProcessMemory, "forcedCollections" | "recordCollections">;
  #last: Reading | undefined = undefined;
  #quietUntilMs = Number.NEGATIVE_INFINITY;
  #loggedMs = 0;
  #unloggedCount = 0;
  /** The longest delay since the last tick. */
  #longestMs = 0;
  /** Undefined while the latency monitor is off. */
  #endRecording: (() => number) | undefined = undefined;

  constructor(parts: StallWatchParts, memory: ProcessMemory) {
    this.#parts = parts;
    this.#memory = memory;
    parts.account.onWaited = (ms) => parts.latency.note("memory-wait", ms);
  }

  /** Called for each new store. */
  adopt({ pipeline, caches }: Pick<Store, "pipeline" | "caches">): void {
    const { latency } = this.#parts;
    pipeline.onSynced = (ms) => latency.note("log-fsync", ms);
    caches.segments.onStall = (wait) => latency.time("write-throttle", wait);
  }

  /** Called at each run of a frequent timer, which is `ms` late. */
  sample(ms: number): void {
    const { host, latency, slowLog, statistics } = this.#parts;
    const before = this.#last;
    const now = {
      times: host.threadTimes?.(),
      collectingMs: this.#memory.forcedCollections?.totalMs ?? 0,
      nextSlowId: slowLog.nextId,
    };
    this.#last = now;
    // The first delay is the start of the server.
    if (before === undefined) return;
    statistics.loop.record(ms);
    this.#longestMs = Math.max(this.#longestMs, ms);
    latency.note("event-loop", ms);
    latency.note("garbage-collection", now.collectingMs - before.collectingMs);
    if (ms >= STALL_MS_MIN) this.#onStall(ms, before, now);
  }

  /** Called once a second. The runtime's own collections run partly beside the loop, so they count only up to its delay. */
  tick(): void {
    const { latency } = this.#parts;
    latency.note("garbage-collection", Math.min(this.#endRecording?.() ?? 0, this.#longestMs));
    this.#longestMs = 0;
    this.#endRecording = latency.thresholdMs > 0 ? this.#memory.recordCollections?.() : undefined;
  }

  stop(): void {
    this.#endRecording?.();
  }

  #onStall(ms: number, before: Reading, now: Reading): void {
    const { clock, logger, slowLog, statistics } = this.#parts;
    const explanation = explain(ms, before, now);
    statistics.loop.countStall(explanation.cause, ms);
    const nowMs = clock.monotonicMs();
    if (ms < (nowMs < this.#quietUntilMs ? 2 * this.#loggedMs : LOGGED_MS_MIN)) {
      this.#unloggedCount++;
      return;
    }
    const slowest = slowLog.slowestSince(before.nextSlowId);
    const fields = {
      ms: Math.round(ms),
      ...explanation,
      forcedGcMs: Math.round(now.collectingMs - before.collectingMs),
      ...(slowest && { slowlogId: slowest.id, commandMs: Math.round(slowest.micros / 1000) }),
      unloggedStalls: this.#unloggedCount,
    };
    logger.warn(fields, `the event loop stalled: ${STALL_ADVICE[explanation.cause]}`);
    this.#quietUntilMs = nowMs + QUIET_MS;
    this.#loggedMs = ms;
    this.#unloggedCount = 0;
  }
}
