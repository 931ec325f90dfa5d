/**
 * Work on the parts of large collections and streams that is too much for the unit of a command. It runs in the background, in steps.
 *
 * A step learns from the stored key what is left to do. So a sweep may end at any time, for example when the node stops being the
 * writer: the next one finds the key by its root (base/record/unswept-roots.ts).
 */
import type { Records } from "../../records/records.ts";

/** Steps that one turn runs at most, each for another key. */
const TURN_STEPS_MAX = 8;
/** Memory for the keys that wait, and what each needs beside its bytes. */
const WAITING_BYTES_MAX = 4 << 20;
const SWEEP_BYTES = 200;

/** Selects the key and runs `action` in a later turn, as a unit of its own, if this node may write the key then. Otherwise `retry` is called later. */
export type RunAside = (
  space: number,
  key: Buffer,
  action: () => void,
  retry?: () => void,
) => Promise<void>;

interface Sweep {
  readonly space: number;
  readonly key: Buffer;
  readonly version: number;
}

export class KeySweeps {
  readonly #records: Records;
  readonly #runAside: RunAside;
  readonly #step: (version: number) => boolean;
  /** Versions of the keys that wait or are being swept. */
  readonly #versions = new Set<number>();
  readonly #waiting: Sweep[] = [];
  #bytes = 0;
  #runningCount = 0;

  /** `step` works on the selected key, if that still has the version. It returns true if there may be more to do. */
  constructor(records: Records, runAside: RunAside, step: (version: number) => boolean) {
    this.#records = records;
    this.#runAside = runAside;
    this.#step = step;
  }

  /** Sweeps the selected key, whose parts have this version. */
  start(version: number): void {
    if (this.#versions.has(version)) return;
    this.#add({ space: this.#records.space, key: this.#records.copySelectedKey(), version });
  }

  #add(sweep: Sweep): void {
    const { key, version } = sweep;
    if (this.#versions.has(version) || this.#bytes >= WAITING_BYTES_MAX) return;
    this.#versions.add(version);
    this.#bytes += key.length + SWEEP_BYTES;
    this.#waiting.push(sweep);
    if (this.#runningCount < TURN_STEPS_MAX) void this.#run();
  }

  async #run(): Promise<void> {
    this.#runningCount++;
    while (this.#waiting.length > 0) {
      const sweep = this.#waiting.shift()!;
      let hasMore = false;
      const step = (): void => {
        hasMore = this.#step(sweep.version);
      };
      await this.#runAside(sweep.space, sweep.key, step, () => this.#add(sweep));
      if (hasMore) this.#waiting.push(sweep);
      else {
        this.#versions.delete(sweep.version);
        this.#bytes -= sweep.key.length + SWEEP_BYTES;
      }
    }
    this.#runningCount--;
  }
}
