/** RDB files and values as versions of Redis after 7.0 and Valkey write them, put together by hand. */

import type { File } from "../../../src/base/disk/file-system.ts";
import { checksumBytes, crc64 } from "../../../src/rdb/crc64.ts";
import { moduleIdOf } from "../../../src/rdb/foreign-values.ts";
import { ListpackWriter } from "../../../src/rdb/listpack.ts";
import { length, string } from "../../commands/dump/old-encodings.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";

/** A number is one byte. */
export type Piece = Buffer | number | readonly Piece[];

export const joined = (piece: Piece): Buffer => {
  if (typeof piece === "number") return Buffer.of(piece);
  return Buffer.isBuffer(piece) ? piece : Buffer.concat(piece.map(joined));
};

export function time(ms: number): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64LE(BigInt(ms));
  return bytes;
}

/** A length of 64 bits. */
export function long(value: number | bigint): Buffer {
  const bytes = Buffer.alloc(9, 0x81);
  bytes.writeBigUInt64BE(BigInt(value), 1);
  return bytes;
}

export function listpack(...elements: (string | number)[]): Buffer {
  const writer = new ListpackWriter();
  for (const element of elements) writer.add(Buffer.from(`${element}`, "latin1"));
  return string(writer.finish());
}

export function rdbOf(magic: string, ...items: Piece[]): Buffer {
  const body = joined([Buffer.from(magic), items, 255]);
  return Buffer.concat([body, checksumBytes(crc64(body))]);
}

export function fileOf(bytes: Uint8Array): File {
  const file = new MemoryFileSystem().open("/dump.rdb", "create");
  file.write(bytes, 0);
  return file;
}

export const keyOf = (type: number, key: string, ...value: Piece[]): Piece => [
  type,
  string(key),
  value,
];

export const expiring = (ms: number, key: Piece): Piece => [252, time(ms), key];

/** Name, value, and expiry or 0. */
export type Field = readonly [string, string, number];

const earliestOf = (fields: readonly Field[]): number =>
  fields.reduce((least, [, , ms]) => Math.min(least, ms || Infinity), Infinity);

/** The value of a hash whose fields expire, by its magic and type. */
export const EXPIRING_HASHES: readonly [string, number, (fields: readonly Field[]) => Piece][] = [
  [
    "REDIS0012",
    22,
    (fields) => [
      length(fields.length),
      fields.map(([name, value, ms]) => [long(ms), string(name), string(value)]),
    ],
  ],
  ["REDIS0012", 23, (fields) => listpack(...fields.flat())],
  [
    "REDIS0012",
    24,
    (fields) => {
      const earliest = earliestOf(fields);
      const each = ([name, value, ms]: Field) => [
        long(ms === 0 ? 0 : ms - earliest + 1),
        string(name),
        string(value),
      ];
      return [time(earliest), length(fields.length), fields.map(each)];
    },
  ],
  ["REDIS0014", 25, (fields) => [time(earliestOf(fields)), listpack(...fields.flat())]],
  [
    "VALKEY080",
    22,
    (fields) => [
      length(fields.length),
      fields.map(([name, value, ms]) => [string(name), string(value), time(ms || -1)]),
    ],
  ],
];

const rawId = (ms: number): Buffer => Buffer.concat([long(ms).subarray(1), Buffer.alloc(8)]);

/**
 * A stream of type 21, 26 or 27 with the entries 1-0 and 2-0. Consumer c of group g has the first one, was seen at 2000, and was
 * active at 1500. In type 27 the second one is released. From type 26 on a producer has two IDs.
 */
export function streamOf(type: number, statedCount = 2): Piece {
  const node = listpack(2, 0, 1, "f", 0, ...[2, 0, 0, "a", 4], ...[2, 1, 0, "b", 4]);
  const released = type === 27 ? [[rawId(2), time(0), 3]] : [];
  const pending = [1 + released.length, rawId(1), time(1500), 1, released];
  const consumer = [string("c"), time(2000), time(1500), 1, rawId(1)];
  const group = [string("g"), 2, 0, 2, pending, 1, consumer, type === 27 ? [1, rawId(2)] : []];
  const producers = [60, 60, 1, string("p"), 2, string("i"), 1, 0, string("j"), 2, 0, 2, 0];
  const state = [statedCount, [2, 0], [1, 0], [0, 0], 2];
  return [1, string(rawId(1)), node, state, 1, group, type >= 26 ? producers : []];
}

/** The ID of the type "ReJSON-RL", and items of each kind. */
const MODULE_BODY = [1, 5, 2, 5, 3, Buffer.alloc(4), 4, time(0), 5, string("text"), 0];
export const MODULE: Piece = [long(0x45e25238df912c00n), MODULE_BODY];
/** One class, "AAAB". */
export const KEY_DATA: Piece = [243, 1, [0, 1, 0, 0], MODULE_BODY];
export const ARRAY: Piece = [2, 1, 7, [0, 1, time(5)], [9, 0, string("text")]];

export const releaseField = (release: string): Piece => [250, string("redis-ver"), string(release)];

/** The value of a JSON document. `text` is a string of the RDB, with its length. */
export const documentValue = (version: number, text: Piece): Piece => [
  long(0x45e25238df912c00n + BigInt(version)),
  5,
  text,
  0,
];

/** An item of a module's data. A number with a dot is a double, and `~` a zero byte. */
export const moduleItem = (word: string): Piece => {
  if (/^-?\d+$/.test(word)) return [2, long(BigInt.asUintN(64, BigInt(word)))];
  if (/^\d+\.\d+$/.test(word)) return [4, Buffer.from(Float64Array.of(Number(word)).buffer)];
  return [5, string(word.replace("~", "\0"))];
};

/** The data of search indexes, from items with spaces between them. */
export function indexData(version: number, ...indexes: string[]): Piece {
  const items = [1, indexes.length, ...indexes].join(" ").split(/\s+/).map(moduleItem);
  return [long(moduleIdOf("ft_index0", version)), items, 0];
}

/** Two indexes as Redis Stack 7.4 has saved them, in version 23. */
export const JSON_INDEX = `docs~ 573531 3  name~ 1 $.name~ 1 2 -1 0 2.0  tag~ 1 $.tags[*]~ 8 0 -1 7 ~
  v~ 1 $.v~ 16 0 -1 8 2 1 0 0 2 2 0 1024 16 200 10  JSON~ 1 j:~ 0 0 0 0 1.0 0  1 und  -1000 0`;
export const HASH_INDEX = `i~ 524371 5  title~ 0 1 0 -1 0 1.0  kind~ 0 8 0 -1 6 ,  price~ 0 2 33 0  place~ 0 4 0 -1
  at~ 0 2 0 -1  HASH~ 1 p:~ 0 0 0 0 1.0 0  -1000 1 shop~`;
