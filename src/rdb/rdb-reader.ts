/**
 * The words of Redis's format, which payloads of DUMP and RDB files share. rdb-values.ts has the values, rdb-file.ts the files.
 *
 *     payload: type (1)  value  version of the format (2)  CRC-64 of all before (8)
 *
 * A count, or the length of a string, is
 *
 *     00nnnnnn            n                      80 n (4)   n, big-endian
 *     01nnnnnn nnnnnnnn   n                      81 n (8)   n, big-endian
 *
 * and a string may instead begin with c0, c1, c2 (an integer of 1, 2, 4 bytes, little-endian, stands for its text) or c3 (two
 * lengths, compressed and whole, and LZF).
 *
 * Redis counts its versions up from 1, and Valkey since its release 9 from 80. A later version only adds types, so a reader judges
 * by the type. The version decides only whose meaning a number has.
 */

import { copyFewBytes } from "../base/bytes/bytes.ts";
import { BAD_FORMAT, ByteReader, ensure } from "./byte-reader.ts";
import { type Crc64, checksumBytes, crc64 } from "./crc64.ts";
import { decompress, isPossibleLength, LzfStream } from "./lzf.ts";

/** The version of Redis 7.0. */
export const RDB_VERSION = 10;
export const VALKEY_VERSION = 80;
export const VERSION_MAX = 99;
export const VERSION_BYTES = 2;
export const CHECKSUM_BYTES = 8;
export const FOOTER_BYTES = VERSION_BYTES + CHECKSUM_BYTES;

export const RdbType = {
  STRING: 0,
  LIST: 1,
  SET: 2,
  SORTED_SET_TEXT: 3,
  HASH: 4,
  SORTED_SET: 5,
  MODULE: 7,
  HASH_ZIPMAP: 9,
  LIST_ZIPLIST: 10,
  SET_INTSET: 11,
  SORTED_SET_ZIPLIST: 12,
  HASH_ZIPLIST: 13,
  LIST_ZIPLISTS: 14,
  STREAM: 15,
  HASH_LISTPACK: 16,
  SORTED_SET_LISTPACK: 17,
  LIST_LISTPACKS: 18,
  STREAM_2: 19,
  SET_LISTPACK: 20,
  STREAM_3: 21,
  /** Redis and Valkey give this number different layouts. Valkey has none of the later ones. */
  HASH_EXPIRING: 22,
  HASH_LISTPACK_EXPIRING: 23,
  HASH_EXPIRING_2: 24,
  HASH_LISTPACK_EXPIRING_2: 25,
  STREAM_4: 26,
  STREAM_5: 27,
  ARRAY: 28,
} as const;

/** In the place of a type. */
export const RdbOpcode = {
  /** Two hints of Redis Enterprise. */
  FLASH_USE: 107,
  FLASH_SIZE: 121,
  /** Redis: data of modules beside the next key. Valkey: slots that the server was importing. */
  KEY_DATA_OR_SLOT_IMPORT: 243,
  SLOT_SIZES: 244,
  LIBRARY: 245,
  MODULE_DATA: 247,
  IDLE: 248,
  FREQUENCY: 249,
  AUX: 250,
  SIZES: 251,
  EXPIRY_MS: 252,
  EXPIRY_SECONDS: 253,
  DATABASE: 254,
  END: 255,
} as const;

export const StringKind = { INTEGER_8: 0, INTEGER_16: 1, INTEGER_32: 2, COMPRESSED: 3 } as const;
/** A part of a list in LIST_LISTPACKS. */
export const ListPart = { ELEMENT: 1, LISTPACK: 2 } as const;
const LENGTH_32 = 0x80;
export const LENGTH_64 = 0x81;
const ENCODED = 0xc0;
const INTEGER_TEXT_BYTES_MAX = 11;

export interface ScoredMember {
  readonly member: Buffer;
  readonly score: number;
}

/** Whether a payload's last FOOTER_BYTES name a possible version, and its checksum: `crc` is of all before that. */
export const isFooterRight = (footer: Buffer, crc: Crc64): boolean =>
  footer.readUInt16LE(0) <= VERSION_MAX &&
  checksumBytes(crc).equals(footer.subarray(VERSION_BYTES));

export const isPayloadIntact = (payload: Buffer): boolean =>
  payload.length >= FOOTER_BYTES &&
  isFooterRight(payload.subarray(-FOOTER_BYTES), crc64(payload.subarray(0, -CHECKSUM_BYTES)));

export class RdbReader extends ByteReader {
  /** Is called before memory is allocated for a string of so many bytes. May throw. */
  admit: (bytes: number) => void;

  constructor(bytes: Buffer, admit: (bytes: number) => void) {
    super(bytes);
    this.admit = admit;
  }

  length(): number {
    return this.#lengthFrom(this.byte());
  }

  #lengthFrom(first: number): number {
    if (first < 0x40) return first;
    if (first < LENGTH_32) return ((first & 0x3f) << 8) | this.byte();
    if (first === LENGTH_32) return this.take(4).readUInt32BE();
    ensure(first === LENGTH_64);
    return Number(this.take(8).readBigUInt64BE());
  }

  /** As length(), with all 64 bits. */
  uint64(): bigint {
    const first = this.byte();
    return first === LENGTH_64 ? this.take(8).readBigUInt64BE() : BigInt(this.#lengthFrom(first));
  }

  text(): Buffer {
    return this.#textFrom(this.byte());
  }

  /** Yields the next string in pieces. It need not fit in memory. */
  *textPieces(bytesMax: number): Generator<Buffer> {
    const first = this.byte();
    if (first < ENCODED)
      for (let left = this.#lengthFrom(first); left > 0; left -= bytesMax)
        yield this.take(Math.min(left, bytesMax));
    else if (isCompressed(first)) {
      const compressedBytes = this.length();
      yield* new LzfStream(this, compressedBytes).pieces(this.length(), bytesMax);
    } else yield this.#textFrom(first);
  }

  #textFrom(first: number): Buffer {
    if (first < ENCODED) return this.take(this.#lengthFrom(first));
    if (!isCompressed(first)) return this.integerText(1 << (first - ENCODED));
    const compressedBytes = this.length();
    const length = this.length();
    ensure(isPossibleLength(compressedBytes, length));
    const from = this.skip(compressedBytes);
    this.admit(length);
    const text = Buffer.allocUnsafe(length);
    decompress(this.bytes, from, from + compressedBytes, text, 0, length);
    return text;
  }

  /** Writes the next string at target[at], and returns its end. Returns −1, from within the string, if it may not end by `limit`. */
  textInto(target: Buffer, at: number, limit: number): number {
    const first = this.byte();
    if (first < ENCODED) {
      const length = this.#lengthFrom(first);
      if (length > limit - at) return -1;
      const from = this.skip(length);
      copyFewBytes(this.bytes, from, from + length, target, at);
      return at + length;
    }
    if (!isCompressed(first)) {
      if (INTEGER_TEXT_BYTES_MAX > limit - at) return -1;
      return at + target.write(`${this.integer(1 << (first - ENCODED))}`, at, "latin1");
    }
    const compressedBytes = this.length();
    const length = this.length();
    ensure(isPossibleLength(compressedBytes, length));
    if (Math.max(length, compressedBytes) > limit - at) return -1;
    const from = this.skip(compressedBytes);
    decompress(this.bytes, from, from + compressedBytes, target, at, at + length);
    return at + length;
  }

  passText(): void {
    const first = this.byte();
    if (first < ENCODED) this.pass(this.#lengthFrom(first));
    else if (isCompressed(first)) {
      const compressedBytes = this.length();
      this.length();
      this.pass(compressedBytes);
    } else this.pass(1 << (first - ENCODED));
  }

  /**
   * Passes `count` times what `layout` names, a character for each: t a string, n a count or length, 8 eight bytes, s a score as
   * text.
   */
  passEach(count: number, layout: string): void {
    for (let left = count; left > 0; left--) for (const word of layout) this.#passWord(word);
  }

  #passWord(word: string): void {
    if (word === "t") this.passText();
    else if (word === "n") this.length();
    else if (word === "8") this.pass(8);
    else {
      const length = this.byte();
      if (length < NO_SCORE) this.pass(length);
    }
  }

  double(): number {
    const at = this.skip(8);
    const value = this.bytes.readDoubleLE(at);
    ensure(!Number.isNaN(value));
    return value;
  }
}

/** In the place of the length of a score's text: no number. The two bytes above it are +inf and −inf. */
export const NO_SCORE = 0xfd;

/** REQUIRES: `first` is at least ENCODED. */
function isCompressed(first: number): boolean {
  if (first > ENCODED + StringKind.COMPRESSED) throw BAD_FORMAT;
  return first === ENCODED + StringKind.COMPRESSED;
}
