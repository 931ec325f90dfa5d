/**
 * Computes the order hashes of keys. The hashes of a batch are computed once, to warm the memtable, and kept for its lookups.
 *
 * Hot: allocates nothing.
 */
import { type HashSeed, orderHash } from "../../base/record/order-hash.ts";
import { hashInSpace } from "../../base/slots/database.ts";
import type { Warmer } from "../../lsm/memtable/warmer.ts";
import { WARMED_MAX } from "../../lsm/memtable/warmer.ts";
import type { KeyBatch } from "./key-batch.ts";

export class KeyHashes {
  readonly #warmer: Warmer;
  readonly #seedLow: number;
  readonly #seedHigh: number;
  /** The keys of the last warmBatch(), their hashes, and the first one that hashOf() has not met. */
  #warmBytes: Uint8Array = Buffer.alloc(0);
  readonly #warmStarts = new Int32Array(WARMED_MAX);
  readonly #hashes = new Int32Array(WARMED_MAX);
  readonly #passingHashes = new Int32Array(WARMED_MAX);
  #warmNext = 0;
  #warmCount = 0;

  constructor(seed: HashSeed, warmer: Warmer) {
    this.#warmer = warmer;
    this.#seedLow = seed.low;
    this.#seedHigh = seed.high;
  }

  /** Called when the buffer of the last warmBatch() may hold other keys. */
  forget(): void {
    this.#warmCount = 0;
  }

  /** The order hash, from warmBatch() when it has just been worked out there. */
  hashOf(bytes: Uint8Array, start: number, end: number): number {
    const count = bytes === this.#warmBytes ? this.#warmCount : 0;
    // They ascend.
    for (let i = this.#warmNext; i < count && this.#warmStarts[i]! <= start; i++) {
      if (this.#warmStarts[i] !== start) continue;
      this.#warmNext = i + 1;
      return this.#hashes[i]! >>> 0;
    }
    return this.compute(bytes, start, end);
  }

  compute(bytes: Uint8Array, start: number, end: number): number {
    return orderHash(bytes, start, end, this.#seedLow, this.#seedHigh);
  }

  /** Brings what lookups of the keys will need into the processor's cache. Returns true if one may be a large collection. */
  warm(
    { bytes, starts, ends, count }: KeyBatch,
    space: number,
    hashes = this.#passingHashes,
  ): boolean {
    for (let i = 0; i < count; i++)
      hashes[i] = orderHash(bytes, starts[i]!, ends[i]!, this.#seedLow, this.#seedHigh);
    return this.#warmer.warm(hashes, count, hashInSpace(space, 0) | 0);
  }

  /** As warm(), and keeps the hashes for hashOf(). REQUIRES: the keys ascend, and their bytes stay until forget(). */
  warmBatch(keys: KeyBatch, space: number): boolean {
    this.#warmBytes = keys.bytes;
    this.#warmNext = 0;
    this.#warmCount = keys.count;
    for (let i = 0; i < keys.count; i++) this.#warmStarts[i] = keys.starts[i]!;
    return this.warm(keys, space, this.#hashes);
  }
}
