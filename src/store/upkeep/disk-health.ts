/**
 * The health of a node's disk. INFO and /readyz show it, and a cluster acts on it (cluster/node/sick-disk.ts). The first that holds:
 *
 *   stalled   a sync of the log has run for STALLED_MS, and still runs
 *   corrupt   a table is damaged, or a key is lost (lsm/corruption.ts)
 *   full      writes are refused for lack of room
 *   sound
 *
 * A busy process notices the end of a sync late. So only the time between two punctual looks counts against the disk.
 */
import type { StoreParts } from "../store-parts.ts";

export type HealthState = "stalled" | "corrupt" | "full" | "sound";

/** Far longer than a sync of a disk that is merely loaded. */
export const STALLED_MS = 20_000;
const PUNCTUAL_MS = 250;

export class DiskHealth {
  readonly #parts: Pick<StoreParts, "lsm" | "pipeline" | "options">;
  readonly #isFull: () => boolean;
  /** The sync that ran at the last look. */
  #sync: Promise<void> | undefined = undefined;
  #lookedMs = 0;
  #waitedMs = 0;

  constructor(parts: Pick<StoreParts, "lsm" | "pipeline" | "options">, isFull: () => boolean) {
    this.#parts = parts;
    this.#isFull = isFull;
  }

  get state(): HealthState {
    if (this.syncWaitMs >= STALLED_MS) return "stalled";
    if (this.isCorrupt) return "corrupt";
    return this.#isFull() ? "full" : "sound";
  }

  get isCorrupt(): boolean {
    return this.hasLostKeys || this.corruptTableCount > 0;
  }

  get hasLostKeys(): boolean {
    return this.#parts.lsm.corruption.hasLostKeys;
  }

  get corruptTableCount(): number {
    return this.#parts.lsm.corruption.tableCount;
  }

  /** The time for which the running sync of the log has kept this node waiting; 0 if none runs. */
  get syncWaitMs(): number {
    return this.#parts.pipeline.syncing === this.#sync ? this.#waitedMs : 0;
  }

  /** Has the table at `path` verified, since a reader has met damage in it. */
  suspect(path: string): void {
    this.#parts.lsm.corruption.suspect(path);
  }

  /** Called at least ten times a second. */
  look(): void {
    const { pipeline, options } = this.#parts;
    const nowMs = options.clock.monotonicMs();
    const passedMs = nowMs - this.#lookedMs;
    if (pipeline.syncing === undefined || pipeline.syncing !== this.#sync) this.#waitedMs = 0;
    else if (passedMs <= PUNCTUAL_MS) this.#waitedMs += passedMs;
    this.#sync = pipeline.syncing;
    this.#lookedMs = nowMs;
  }
}
