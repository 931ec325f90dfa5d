/**
 * The health of a node's disk. INFO and /readyz show it, and a cluster acts on it (cluster/leadership/sick-disk.ts). The first that holds:
 *
 *   stalled   a read, write or sync has run for STALLED_MS, and still runs
 *   corrupt   a table is damaged, a key is lost (lsm/corruption.ts), or a replica keeps failing to read the base of a patch
 *   full      writes are refused for lack of room
 *   sound
 *
 * A busy process notices the end of a call late. So only the time between two punctual looks counts against the disk.
 * A call that blocks the event loop is not seen here. It silences the node, and the other members replace it.
 */
import type { StoreParts } from "../store-parts.ts";

export type HealthState = "stalled" | "corrupt" | "full" | "sound";

/** Far longer than a sync of a disk that is merely loaded. */
export const STALLED_MS = 20_000;
/** The probes of about three seconds. */
const BASE_FAILURES_MAX = 5;
const PUNCTUAL_MS = 250;
/** The longest wait that has ended counts half after this time. */
const HALF_LIFE_MS = 300_000;
const SYNC_HALF_LIFE_MS = 15_000;

type HealthParts = Pick<StoreParts, "lsm" | "pipeline" | "options" | "replay" | "segments">;

/** One call of the disk. It is the same object as long as the call runs. */
export interface DiskWait {
  /** A sync of the log, a read for a command, or a call of a flush, a merge, the scrub or a copy. */
  readonly kind: "sync" | "read" | "background";
  ms: number;
}

export class DiskHealth {
  readonly #parts: HealthParts;
  readonly #isFull: () => boolean;
  /** The calls that ran at the last look, the oldest first. */
  readonly #waits = new Map<unknown, DiskWait>();
  #lookedMs = 0;
  /** The longest wait that has ended lately. It tells a loaded disk from one that has stopped. */
  usualWaitMs = 0;
  /** The longest wait for a sync of the log in the last seconds, the running one included. */
  recentSyncWaitMs = 0;

  constructor(parts: HealthParts, isFull: () => boolean) {
    this.#parts = parts;
    this.#isFull = isFull;
  }

  get state(): HealthState {
    if (this.waitMs >= STALLED_MS) return "stalled";
    if (this.isCorrupt) return "corrupt";
    return this.#isFull() ? "full" : "sound";
  }

  get isCorrupt(): boolean {
    const failureCount = this.#parts.replay.unreadBase?.failureCount ?? 0;
    return failureCount >= BASE_FAILURES_MAX || this.hasLostKeys || this.corruptTableCount > 0;
  }

  get hasLostKeys(): boolean {
    return this.#parts.lsm.corruption.hasLostKeys;
  }

  get corruptTableCount(): number {
    return this.#parts.lsm.corruption.tableCount;
  }

  /** The time for which the running sync of the log has kept this node waiting; 0 if none runs. */
  get syncWaitMs(): number {
    return this.#waits.get(this.#parts.pipeline.syncing)?.ms ?? 0;
  }

  /** The same for the oldest call of any kind. */
  get waitMs(): number {
    const others = this.waits.filter(({ kind }) => kind !== "sync");
    return Math.max(this.syncWaitMs, others[0]?.ms ?? 0);
  }

  get waits(): DiskWait[] {
    return [...this.#waits.values()];
  }

  /** True if writes wait for the running flush, or are about to. */
  get isFlushAwaited(): boolean {
    return this.#parts.segments.isShort;
  }

  /** Counts the time of a call in the background against the disk. Returns `call`. */
  watch<T>(call: Promise<T>): Promise<T> {
    return this.#parts.lsm.diskCalls.background.watch(call);
  }

  /** Has the table at `path` verified, since a reader has met damage in it. */
  suspect(path: string): void {
    this.#parts.lsm.corruption.suspect(path);
  }

  /** Called at least ten times a second. */
  look(): void {
    const { lsm, pipeline, options } = this.#parts;
    const nowMs = options.clock.monotonicMs();
    const passedMs = nowMs - this.#lookedMs;
    this.#lookedMs = nowMs;
    this.usualWaitMs *= 0.5 ** (passedMs / HALF_LIFE_MS);
    const read = lsm.diskCalls.reads.look();
    const ofThreads = options.executor.diskCalls?.() ?? [];
    const calls = [pipeline.syncing, read, lsm.diskCalls.background.look(), ...ofThreads];
    for (const [call, wait] of this.#waits) {
      if (!calls.includes(call)) {
        this.usualWaitMs = Math.max(this.usualWaitMs, wait.ms);
        this.#waits.delete(call);
      } else if (passedMs <= PUNCTUAL_MS) wait.ms += passedMs;
    }
    for (const call of calls) {
      if (call === undefined || this.#waits.has(call)) continue;
      const kind = call === pipeline.syncing ? "sync" : call === read ? "read" : "background";
      this.#waits.set(call, { kind, ms: 0 });
    }
    const fadedMs = this.recentSyncWaitMs * 0.5 ** (passedMs / SYNC_HALF_LIFE_MS);
    this.recentSyncWaitMs = Math.max(fadedMs, this.syncWaitMs);
  }
}
