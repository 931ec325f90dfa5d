/**
 * The estimates of the HyperLogLogs that were counted last. Redis stores an estimate in its value, but PFCOUNT of dkv writes nothing.
 *
 * An entry holds only for a value with the same checksum of 64 bits. So no write or rollback has to remove it.
 */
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
