/**
 * The fingerprints of one table in memory: whether it knows a key, and whether the key lives there, without
 * reading data blocks. For counting half a million keys at once; 5 bytes per key while it is held.
 *
 * The 31-bit hash has no secret, so a client can make keys that share it. A fingerprint that a block has twice, or that
 * many keys of the table have, proves nothing.
 */
import { copyOf } from "../../base/bytes/bytes.ts";
import { CorruptionError } from "../../base/errors.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { FINGERPRINT_LIVE, type KeyQuery } from "../keys/order-key.ts";
import type { TableIndex } from "./table-index.ts";

/** What a table says about a key itself (not its sub-keys). UNSURE: only its record tells. */
export const KeyState = { UNKNOWN: 0, DEAD: 1, LIVE: 2, UNSURE: 3 } as const;
export type KeyState = (typeof KeyState)[keyof typeof KeyState];

/** Of more keys than this one in SAMPLE_STEP is counted. */
const COUNTED_MAX = 65_536;
const SAMPLE_STEP = 4;
/** So many alike are a crowd. By chance there is one in 10^5 tables. */
const CROWD_MIN = 10;

export class FingerprintColumn {
  readonly count: number;
  readonly memoryBytes: number;
  readonly #index: TableIndex;
  readonly #first: Uint32Array;
  readonly #fingerprints: Uint32Array;
  readonly #lowHashes: Uint8Array;
  readonly #section: Uint8Array;
  /** Counts of sampled fingerprints by their lowest bits; a power of two long. */
  #crowds: Uint8Array | undefined = undefined;

  /** Takes the section, which nothing else may change; throws CorruptionError when it contradicts itself. */
  constructor(
    section: Uint8Array,
    index: TableIndex,
    place: { readonly path: string; readonly offset: number },
  ) {
    const fail = (message: string): never => {
      throw new CorruptionError(message, place);
    };
    const firstBytes = 4 * (index.blockCount + 1);
    if (section.length < firstBytes) fail("table fingerprints are cut short");
    this.#section = section.byteOffset % 4 === 0 ? section : copyOf(section);
    const { buffer, byteOffset } = this.#section;
    const first = new Uint32Array(buffer, byteOffset, index.blockCount + 1);
    const count = first[index.blockCount]!;
    if (section.length !== firstBytes + 5 * count) fail("table fingerprints have the wrong length");
    for (let i = 0; i < index.blockCount; i++) {
      if (first[i]! > first[i + 1]!) fail("table fingerprints do not ascend by block");
    }
    this.count = count;
    this.#index = index;
    this.#first = first;
    this.#fingerprints = new Uint32Array(buffer, byteOffset + firstBytes, count);
    this.#lowHashes = this.#section.subarray(firstBytes + 4 * count);
    this.memoryBytes = section.length;
  }

  /** Gives its memory back now. Nothing may be done with it any more. */
  free(): void {
    freeBuffer(this.#section);
  }

  /**
   * State of the query's key; `fingerprint` is fingerprintOf its bytes (the live bit is ignored).
   * REQUIRES: the query has an empty sub-key.
   */
  find(query: KeyQuery, fingerprint: number): KeyState {
    const block = this.#index.locate(query);
    if (block < 0) return KeyState.UNKNOWN;
    const wanted = (fingerprint | FINGERPRINT_LIVE) >>> 0;
    const lowHash = query.hash & 0xff;
    const end = this.#first[block + 1]!;
    let state: KeyState = KeyState.UNKNOWN;
    let alike = 0;
    for (let i = this.#first[block]!; i < end; i++) {
      const entry = this.#fingerprints[i]!;
      if ((entry | FINGERPRINT_LIVE) >>> 0 !== wanted) continue;
      alike++;
      if (this.#lowHashes[i] !== lowHash) continue;
      state = entry & FINGERPRINT_LIVE ? KeyState.LIVE : KeyState.DEAD;
    }
    if (state === KeyState.UNKNOWN) return state;
    return alike > 1 || this.#isCrowded(wanted) ? KeyState.UNSURE : state;
  }

  /** Whether many keys of the table may have the fingerprint. */
  #isCrowded(fingerprint: number): boolean {
    this.#crowds ??= this.#countCrowds();
    return this.#crowds[(fingerprint >>> 1) & (this.#crowds.length - 1)]! >= CROWD_MIN;
  }

  #countCrowds(): Uint8Array {
    const step = this.count > COUNTED_MAX ? SAMPLE_STEP : 1;
    const crowds = new Uint8Array(2 ** Math.ceil(Math.log2((2 * this.count) / step)));
    const mask = crowds.length - 1;
    for (let i = 0; i < this.count; i += step) {
      const at = (this.#fingerprints[i]! >>> 1) & mask;
      if (crowds[at]! < CROWD_MIN) crowds[at]!++;
    }
    return crowds;
  }

  /**
   * About how many bytes of the file a key takes: its share of the block that its own record would be in, if that
   * `isThere`, and the blocks of its chunks behind it. REQUIRES: as find().
   */
  bytesOf(query: KeyQuery, isThere: boolean): number {
    const index = this.#index;
    const block = index.locate(query);
    const chunkBytes = index.partBytesAfter(block, query.prefix);
    if (!isThere) return chunkBytes;
    const keys = this.#first[block + 1]! - this.#first[block]!;
    return chunkBytes + index.storedBytesOf(block) / keys;
  }

  /** Fingerprint i in record order, live bit included. */
  at(i: number): number {
    return this.#fingerprints[i]!;
  }

  lowHashAt(i: number): number {
    return this.#lowHashes[i]!;
  }

  /** Index of the first fingerprint of `block`; of the block count: the number of fingerprints. */
  firstOf(block: number): number {
    return this.#first[block]!;
  }
}
