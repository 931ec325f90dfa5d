/**
 * Decides where the kept time of a set begins. No single clock may delete history, so a moment is old only if it is so by two:
 *
 *     the log's      the times in the names of the set's objects
 *     the store's    the times at which those objects were stored
 *
 * On a local disk both may be one clock. So age is not a difference of two readings. It is counted back from object to object, and a
 * step counts for two hours at most: a server that runs stores an object each hour (archiver/line-writer.ts), and a longer step is an
 * outage or a jump. A clock that jumps by a month then shortens the kept time by two hours, however often prune runs.
 */

const STEP_MS_MAX = 2 * 3_600_000;

export interface KeptTime {
  /** The system's time. */
  readonly nowMs: number;
  /** With Infinity nothing is deleted. */
  readonly keepMs: number;
  /** The writer's backup-interval, which may be longer than a step. */
  readonly intervalMs?: number;
  /** For how long the writer has stored nothing, by its monotonic clock. That counts in full, or a full repository would stay so. */
  readonly silentMs?: number;
}

export interface Cutoff {
  /** The kept time begins at this moment of the log. */
  readonly logMs: number;
  /** The same on the store's clock, and the present time there. */
  readonly storedMs: number;
  readonly storeNowMs: number;
}

/** Keeps everything. */
export const NO_CUTOFF: Cutoff = { logMs: -Infinity, storedMs: -Infinity, storeNowMs: -Infinity };

/** The times of one set's log objects, bases and `seen`. */
export class ObjectTimes {
  readonly #firstTimes: number[] = [];
  readonly #lastTimes: number[] = [];
  readonly #storedTimes: number[] = [];

  /** -Infinity without any object. */
  get newestStoredMs(): number {
    return this.#storedTimes.reduce((most, ms) => Math.max(most, ms), -Infinity);
  }

  /** Notes an object with the moments from `firstMs` to `lastMs`. */
  add(firstMs: number, lastMs: number, storedMs: number): void {
    this.#firstTimes.push(firstMs);
    this.#lastTimes.push(lastMs);
    this.#storedTimes.push(storedMs);
  }

  cutoff({ nowMs, keepMs, intervalMs = 0, silentMs }: KeptTime): Cutoff {
    if (this.#storedTimes.length === 0) return NO_CUTOFF;
    const { newestStoredMs } = this;
    const stepMsMax = Math.max(STEP_MS_MAX, 2 * intervalMs);
    const sinceMs = Math.max(0, Math.min(nowMs - newestStoredMs, silentMs ?? stepMsMax));
    const storedMs = countBack(this.#storedTimes, keepMs - sinceMs, stepMsMax);
    let logMs = countBack([...this.#firstTimes, ...this.#lastTimes], keepMs - sinceMs, stepMsMax);
    for (const [at, firstMs] of this.#firstTimes.entries())
      if (this.#storedTimes[at]! > storedMs) logMs = Math.min(logMs, firstMs - 1);
    return { logMs, storedMs, storeNowMs: newestStoredMs + sinceMs };
  }
}

/** Returns the time that is `ageMs` before the newest of `times`. REQUIRES: there is one. */
function countBack(times: readonly number[], ageMs: number, stepMsMax: number): number {
  const sorted = Float64Array.from(times).sort().reverse();
  let atMs = sorted[0]!;
  let leftMs = ageMs;
  for (const earlierMs of sorted) {
    const stepMs = Math.min(atMs - earlierMs, stepMsMax);
    if (stepMs >= leftMs) break;
    leftMs -= stepMs;
    atMs = earlierMs;
  }
  return atMs - leftMs;
}
