/**
 * Tells chunks that their key's newest record hides (base/record/record.ts): of an older version than a CHUNKED record
 * names, or begun before any other record that does not name them. Shown every record that a merge keeps, in order.
 * Far parts do not follow their key: far-parts.ts judges them.
 */

import { copyBytes, equalBytes, uint48At } from "../../base/bytes/bytes.ts";
import { partVersionOf } from "../../base/record/part-groups.ts";
import { CHUNK_SUB_KEY_BYTES, CHUNKED_VALUE_BYTES, RecordType } from "../../base/record/record.ts";
import { isInParts, type RecordView } from "./order-key.ts";

const KEY_BYTES_INITIAL = 256;
const CHUNKED_VERSION_OFFSET = 6;

export class ChunkFilter {
  /** The last record of a key itself. */
  #slot = -1;
  #hash = -1;
  #key = new Uint8Array(KEY_BYTES_INITIAL);
  #keyBytes = 0;
  /** Chunks of that key with a lower version are hidden, except those that the record names. */
  #hidesBelow = 0;
  #named = 0;

  /** Whether the record must be kept as far as chunks are concerned. */
  keeps(record: RecordView): boolean {
    if (record.subKeyEnd === record.subKeyStart) {
      this.#remember(record);
      return true;
    }
    if (record.type !== RecordType.CHUNK) return true;
    if (record.hash !== this.#hash || record.slot !== this.#slot) return true;
    if (record.subKeyEnd - record.subKeyStart !== CHUNK_SUB_KEY_BYTES) return true;
    if (record.keyEnd - record.keyStart !== this.#keyBytes) return true;
    if (!equalBytes(record.bytes, record.keyStart, this.#key, 0, this.#keyBytes)) return true;
    const version = partVersionOf(record.bytes, record.subKeyStart);
    return version === this.#named || version >= this.#hidesBelow;
  }

  #remember(record: RecordView): void {
    const keyBytes = record.keyEnd - record.keyStart;
    if (keyBytes > this.#key.length) this.#key = new Uint8Array(2 * keyBytes);
    copyBytes(record.bytes, record.keyStart, record.keyEnd, this.#key, 0);
    this.#keyBytes = keyBytes;
    this.#slot = record.slot;
    this.#hash = record.hash;
    this.#named = namedVersion(record);
    this.#hidesBelow = hiddenVersionsBelow(record);
  }
}

/** Returns the version of the parts that the record of a key names; −1 if it names none. */
export function namedVersion({ type, bytes, valueStart, valueEnd }: RecordView): number {
  const hasVersion = isInParts(type) && valueEnd - valueStart >= CHUNKED_VALUE_BYTES;
  return hasVersion ? uint48At(bytes, valueStart + CHUNKED_VERSION_OFFSET) : -1;
}

/** The record of a key hides the parts of lower versions than this, except those that it names. */
export function hiddenVersionsBelow(record: RecordView): number {
  const named = namedVersion(record);
  // In the last level a sequence is 0.
  return record.type === RecordType.CHUNKED && named >= 0
    ? named
    : Math.max(named, record.sequence);
}
