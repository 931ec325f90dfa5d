/**
 * Values as Redis 2.8 to 7.0 write them into payloads of DUMP, and into RDB files.
 *
 *     payload: type (1)  value  version of the format (2)  CRC-64 of all before (8)
 *
 *     0  string                       9  hash: zipmap             14  list: number of ziplists, each of them
 *     1  list: count, elements       10  list: ziplist            16  hash: listpack
 *     2  set: count, members         11  set: intset              17  sorted set: listpack
 *     3  sorted set, scores as text  12  sorted set: ziplist      18  list: number of parts, for each 1 and an element,
 *     4  hash: count, fields         13  hash: ziplist                or 2 and a listpack
 *     5  sorted set, scores as doubles                            15, 19  stream (commands/dump/stream-payload.ts)
 *
 * What is packed into one string is a string here, too. A count, or the length of a string, is
 *
 *     00nnnnnn            n                      80 n (4)   n, big-endian
 *     01nnnnnn nnnnnnnn   n                      81 n (8)   n, big-endian
 *
 * and a string may instead begin with c0, c1, c2 (an integer of 1, 2, 4 bytes, little-endian, stands for its text) or c3 (two
 * lengths, compressed and whole, and LZF).
 *
 * Elements are read one after the other, as they are asked for. So a payload takes no more memory than its longest string, whatever
 * counts it has, and BAD_FORMAT may come as late as with the last element.
 */
import { parseDouble } from "../base/double.ts";
import { BAD_FORMAT, ByteReader } from "./byte-reader.ts";
import { type Crc64, checksumBytes } from "./crc64.ts";
import { readIntset } from "./intset.ts";
import { readListpack } from "./listpack.ts";
import { decompress, isPossibleLength } from "./lzf.ts";
import { readZiplist, readZipmap } from "./ziplist.ts";

/** Of Redis 7.0. */
export const RDB_VERSION = 10;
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
} as const;

export const StringKind = { INTEGER_8: 0, INTEGER_16: 1, INTEGER_32: 2, COMPRESSED: 3 } as const;
/** A part of a list in LIST_LISTPACKS. */
export const ListPart = { ELEMENT: 1, LISTPACK: 2 } as const;
const LENGTH_32 = 0x80;
const LENGTH_64 = 0x81;

export interface ScoredMember {
  readonly member: Buffer;
  readonly score: number;
}

export type RdbValue =
  | { readonly type: "string"; readonly text: Buffer }
  | { readonly type: "list" | "set"; readonly elements: Iterable<Buffer> }
  /** Fields and values by turns. */
  | { readonly type: "hash"; readonly elements: Iterable<Buffer> }
  | { readonly type: "sorted set"; readonly elements: Iterable<ScoredMember> };

/** Whether a payload's last FOOTER_BYTES name a version that is known here, and its checksum: `crc` is of all before that. */
export const isFooterRight = (footer: Buffer, crc: Crc64): boolean =>
  footer.readUInt16LE(0) <= RDB_VERSION &&
  checksumBytes(crc).equals(footer.subarray(VERSION_BYTES));

export class RdbReader extends ByteReader {
  readonly #admit: (bytes: number) => void;

  constructor(bytes: Buffer, admit: (bytes: number) => void) {
    super(bytes);
    this.#admit = admit;
  }

  length(): number {
    return this.#lengthFrom(this.byte());
  }

  #lengthFrom(first: number): number {
    if (first < 0x40) return first;
    if (first < LENGTH_32) return ((first & 0x3f) << 8) | this.byte();
    if (first === LENGTH_32) return this.bytes.readUInt32BE(this.skip(4));
    if (first === LENGTH_64) return Number(this.bytes.readBigUInt64BE(this.skip(8)));
    throw BAD_FORMAT;
  }

  text(): Buffer {
    const first = this.byte();
    if (first < 0xc0) return this.take(this.#lengthFrom(first));
    const kind = first & 0x3f;
    if (kind < StringKind.COMPRESSED) return this.integerText(2 ** kind);
    if (kind !== StringKind.COMPRESSED) throw BAD_FORMAT;
    const compressedBytes = this.length();
    const length = this.length();
    const compressed = this.take(compressedBytes);
    if (!isPossibleLength(compressedBytes, length)) throw BAD_FORMAT;
    this.#admit(length);
    return decompress(compressed, length);
  }

  *texts(count: number): Generator<Buffer> {
    for (let i = 0; i < count; i++) yield this.text();
  }

  *scored(count: number, readScore: () => number): Generator<ScoredMember> {
    for (let i = 0; i < count; i++) yield { member: this.text(), score: readScore() };
  }

  double(): number {
    const value = this.bytes.readDoubleLE(this.skip(8));
    if (Number.isNaN(value)) throw BAD_FORMAT;
    return value;
  }

  /** A score of old versions: its length and text, or a byte that stands for what is no number. */
  scoreText(): number {
    const length = this.byte();
    if (length === 0xfd) throw BAD_FORMAT;
    if (length > 0xfd) return length === 0xfe ? Infinity : -Infinity;
    return scoreOf(this.take(length));
  }

  *ziplists(count: number): Generator<Buffer> {
    for (let i = 0; i < count; i++) yield* readZiplist(this.text());
  }

  *listParts(count: number): Generator<Buffer> {
    for (let i = 0; i < count; i++) {
      const part = this.length();
      if (part === ListPart.ELEMENT) yield this.text();
      else if (part === ListPart.LISTPACK) yield* readListpack(this.text());
      else throw BAD_FORMAT;
    }
  }
}

const scoreOf = (text: Buffer): number => {
  const score = parseDouble(text.toString("latin1"));
  if (score === undefined) throw BAD_FORMAT;
  return score;
};

/** Members and scores that come by turns. */
function* pairs(elements: Iterable<Buffer>): Generator<ScoredMember> {
  let member: Buffer | undefined;
  for (const element of elements) {
    if (member === undefined) {
      member = element;
      continue;
    }
    yield { member, score: scoreOf(element) };
    member = undefined;
  }
  if (member !== undefined) throw BAD_FORMAT;
}

/** The value of a payload without its footer. `admit` is called before a string is decompressed to so many bytes, and may throw. */
export const readValue = (payload: Buffer, admit: (bytes: number) => void): RdbValue => {
  const reader = new RdbReader(payload, admit);
  switch (reader.byte()) {
    case RdbType.STRING:
      return { type: "string", text: reader.text() };
    case RdbType.LIST:
      return { type: "list", elements: reader.texts(reader.length()) };
    case RdbType.LIST_ZIPLIST:
      return { type: "list", elements: readZiplist(reader.text()) };
    case RdbType.LIST_ZIPLISTS:
      return { type: "list", elements: reader.ziplists(reader.length()) };
    case RdbType.LIST_LISTPACKS:
      return { type: "list", elements: reader.listParts(reader.length()) };
    case RdbType.SET:
      return { type: "set", elements: reader.texts(reader.length()) };
    case RdbType.SET_INTSET:
      return { type: "set", elements: readIntset(reader.text()) };
    case RdbType.HASH:
      return { type: "hash", elements: reader.texts(2 * reader.length()) };
    case RdbType.HASH_ZIPMAP:
      return { type: "hash", elements: readZipmap(reader.text()) };
    case RdbType.HASH_ZIPLIST:
      return { type: "hash", elements: readZiplist(reader.text()) };
    case RdbType.HASH_LISTPACK:
      return { type: "hash", elements: readListpack(reader.text()) };
    case RdbType.SORTED_SET_TEXT:
      return sortedSet(reader.scored(reader.length(), () => reader.scoreText()));
    case RdbType.SORTED_SET:
      return sortedSet(reader.scored(reader.length(), () => reader.double()));
    case RdbType.SORTED_SET_ZIPLIST:
      return sortedSet(pairs(readZiplist(reader.text())));
    case RdbType.SORTED_SET_LISTPACK:
      return sortedSet(pairs(readListpack(reader.text())));
    default:
      throw BAD_FORMAT;
  }
};

const sortedSet = (elements: Iterable<ScoredMember>): RdbValue => ({
  type: "sorted set",
  elements,
});
