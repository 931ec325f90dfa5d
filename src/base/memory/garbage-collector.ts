/** The collections that dkv forces on this thread, counted and timed, and a view of those that the runtime starts itself. */
import { edenGC, gcAndSweep } from "bun:jsc";

export interface ForcedCollections {
  readonly youngCount: number;
  readonly fullCount: number;
  readonly codeDropCount: number;
  readonly totalMs: number;
}

const BETWEEN_PAUSES_MS = 10;
/** The allocator sweeps about 10 MiB a millisecond, and at most once in its interval. */
const TRIM_MS = 4;
const THOROUGH_TRIM_MS = 20;
const TRIM_INTERVAL_MS = 105;

const forced = { youngCount: 0, fullCount: 0, codeDropCount: 0, totalMs: 0 };
export const forcedCollections: ForcedCollections = forced;

function timed(collect: () => void): void {
  const startMs = performance.now();
  collect();
  forced.totalMs += performance.now() - startMs;
}

export function collectYoung(): void {
  forced.youngCount++;
  timed(edenGC);
}

export function collectAll(isPurging = false): void {
  forced.fullCount++;
  timed(isPurging ? () => Bun.gc(true) : gcAndSweep);
  if (isPurging) trimHeap(true);
}

let trimmedMs = Number.NEGATIVE_INFINITY;

/**
 * The allocator returns the free parts of its pages only while their thread sleeps in the runtime. A busy server never does, and
 * no collection has that effect. garbage-collector.test.ts fails if a new runtime ignores this sleep. Returns false if it is too early.
 */
export function trimHeap(isThorough: boolean): boolean {
  if (performance.now() - trimmedMs < TRIM_INTERVAL_MS) return false;
  timed(() => Bun.sleepSync(isThorough ? THOROUGH_TRIM_MS : TRIM_MS));
  trimmedMs = performance.now();
  return true;
}

/**
 * Bun.shrink() is deprecated, but no other call drops code that is in use.
 * garbage-collector.test.ts fails if a new runtime keeps the code.
 */
export function dropCompiled(): void {
  forced.codeDropCount++;
  Bun.shrink();
  // Half of the memory is free only after another collection. Heartbeats leave between the two pauses.
  const collectSoon = () => setTimeout(() => collectAll(true), BETWEEN_PAUSES_MS).unref();
  setTimeout(collectSoon, 0).unref();
}

/**
 * Records all collections until the result is called, which returns the milliseconds of the longest. That includes the time in
 * which it ran beside the program. The first call loads 2 MiB of code.
 */
export function recordCollections(): () => number {
  const profiler = new (process.getBuiltinModule("node:v8").GCProfiler)();
  profiler.start();
  return () => profiler.stop().statistics.reduce((ms, { cost }) => Math.max(ms, cost / 1000), 0);
}
