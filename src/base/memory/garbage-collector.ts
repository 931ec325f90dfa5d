/** The collections that dkv forces on this thread, counted and timed, and a view of those that the runtime starts itself. */
import { edenGC, gcAndSweep } from "bun:jsc";

export interface ForcedCollections {
  readonly youngCount: number;
  readonly fullCount: number;
  readonly codeDropCount: number;
  readonly totalMs: number;
}

const BETWEEN_PAUSES_MS = 10;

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
}

/**
 * Bun.shrink() is deprecated, but no other call drops code that is in use. A runtime without it gets only the collection.
 * garbage-collector.test.ts fails if a new runtime keeps the code.
 */
export function dropCompiled(): void {
  forced.codeDropCount++;
  (Bun as { shrink?(): void }).shrink?.();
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
