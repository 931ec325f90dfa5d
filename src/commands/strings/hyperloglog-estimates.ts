/**
 * The estimates of the HyperLogLogs that were counted last. Redis stores an estimate in its value, but PFCOUNT of dkv writes nothing.
 *
 * An entry has a copy of the value, and holds only for the same bytes. So no write, rollback or collision of hashes makes it wrong.
 */
import { DENSE_BYTES, type HyperLogLog } from "./hyperloglog-registers.ts";

/** The copies take up to 0.8 MB. */
const ENTRIES_MAX = 64;

interface Entry {
  readonly copy: Buffer;
  length: number;
  estimate: bigint | undefined;
}

export class RecentEstimates {
  /** By the hash of the key, oldest first. */
  readonly #entries = new Map<number, Entry>();

  /** Returns value.estimate(). */
  estimate(keyHash: number, value: HyperLogLog): bigint | undefined {
    const { bytes } = value;
    if (bytes.length > DENSE_BYTES) return value.estimate();
    const entry = this.#entries.get(keyHash) ?? this.#add(keyHash);
    if (bytes.compare(entry.copy, 0, entry.length) !== 0) {
      entry.estimate = value.estimate();
      entry.length = bytes.copy(entry.copy);
    }
    return entry.estimate;
  }

  #add(keyHash: number): Entry {
    const entry =
      this.#entries.size < ENTRIES_MAX
        ? { copy: Buffer.alloc(DENSE_BYTES), length: 0, estimate: undefined }
        : this.#takeOldest();
    this.#entries.set(keyHash, entry);
    return entry;
  }

  #takeOldest(): Entry {
    const [keyHash, entry] = this.#entries.entries().next().value!;
    this.#entries.delete(keyHash);
    return entry;
  }
}
