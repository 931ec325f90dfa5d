import type { HyperLogLog } from "./hyperloglog-registers.ts";

/** They take about 0.5 MB. */
export const ESTIMATES_MAX = 4096;

export class RecentEstimates {
  /** By the hash of the key. */
  readonly #entries = new Map<number, { checksum: bigint; estimate: bigint | undefined }>();

  /** Returns value.estimate(). */
  estimate(keyHash: number, value: HyperLogLog): bigint | undefined {
    const checksum = Bun.hash.xxHash3(value.bytes);
    const known = this.#entries.get(keyHash);
    if (known?.checksum === checksum) return known.estimate;
    if (known === undefined && this.#entries.size === ESTIMATES_MAX) this.#entries.clear();
    const estimate = value.estimate();
    this.#entries.set(keyHash, { checksum, estimate });
    return estimate;
  }
}
