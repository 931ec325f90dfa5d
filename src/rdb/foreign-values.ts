/**
 * Data that dkv cannot hold, and can pass and name: arrays, and that of modules apart from module-values.ts and search-indexes.ts.
 *
 *     module's value or data   ID, body
 *     ID                       a length of 64 bits: nine letters of 6 bits, and a version of 10
 *     body                     items until 0: 1 or 2 and a length, 3 and 4 bytes, 4 and 8 bytes, 5 and a string
 *     data beside a key        count, for each a class (4, little-endian: four letters of 6 bits, and 8 more bits) and a body
 *     array                    count, 0 or 1 and a cursor, for each element its index, a tag, and 8 bytes (tags 1, 2) or a string
 */

import { ensure } from "./byte-reader.ts";
import type { Obstacle } from "./obstacles.ts";
import { type RdbReader, RdbType, VALKEY_VERSION } from "./rdb-reader.ts";

const LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
export const ModuleItem = {
  END: 0,
  SIGNED: 1,
  UNSIGNED: 2,
  FLOAT: 3,
  DOUBLE: 4,
  STRING: 5,
} as const;
const NUMBER_TAGS = [1, 2];
/** Redis Stack writes its lists of dictionaries, search indexes and triggers also if they are empty. Each entry has a name. */
const NAMED_LISTS = ["scdtype00", "ft_index0", "GearsType"];

/** Returns the name of `length` letters in the lowest bits. */
function nameOf(bits: bigint, length: number): string {
  const letterAt = (index: number) => Number((bits >> BigInt(6 * (length - 1 - index))) & 63n);
  return Array.from({ length }, (_, index) => LETTERS[letterAt(index)]).join("");
}

export function moduleIdOf(name: string, version: number): bigint {
  const letters = [...name].reduce(
    (bits, each) => (bits << 6n) | BigInt(LETTERS.indexOf(each)),
    0n,
  );
  return (letters << 10n) | BigInt(version);
}

/** Returns true if the body has a string. */
function passBody(reader: RdbReader): boolean {
  let hasString = false;
  for (let item = reader.length(); item !== ModuleItem.END; item = reader.length()) {
    ensure(item <= ModuleItem.STRING);
    hasString ||= item === ModuleItem.STRING;
    if (item === ModuleItem.STRING) reader.passText();
    else if (item <= ModuleItem.UNSIGNED) reader.length();
    else reader.pass(item === ModuleItem.FLOAT ? 4 : 8);
  }
  return hasString;
}

export function passModule(reader: RdbReader): Obstacle {
  const id = reader.uint64();
  const type = nameOf(id >> 10n, 9);
  passBody(reader);
  return { kind: "modules", reason: `a value of the module ${type}, version ${id & 1023n}`, type };
}

function passArray(reader: RdbReader): void {
  const count = reader.length();
  const cursors = reader.length();
  ensure(cursors <= 1);
  reader.passEach(cursors, "n");
  for (let left = count; left > 0; left--) {
    reader.length();
    reader.passEach(1, NUMBER_TAGS.includes(reader.length()) ? "8" : "t");
  }
}

export const isForeign = (rdbType: number, version: number): boolean =>
  rdbType === RdbType.MODULE || (rdbType === RdbType.ARRAY && version < VALKEY_VERSION);

/** Returns undefined, and passes nothing, if the type is neither a module's nor an array. */
export function passForeignValue(
  reader: RdbReader,
  rdbType: number,
  version: number,
): Obstacle | undefined {
  if (!isForeign(rdbType, version)) return undefined;
  if (rdbType === RdbType.MODULE) return passModule(reader);
  passArray(reader);
  return { kind: "arrays", reason: "an array", type: "array" };
}

/** Passes what a module keeps apart from keys. Returns undefined if that is an empty list. */
export function passModuleData(reader: RdbReader): Obstacle | undefined {
  const id = reader.uint64();
  const name = nameOf(id >> 10n, 9);
  const isEmpty = !passBody(reader) && NAMED_LISTS.includes(name);
  if (isEmpty) return undefined;
  if (name === "ft_index0")
    return {
      kind: "indexes",
      reason: `search indexes of a format or size that dkv does not read (module ft_index0, version ${id & 1023n})`,
    };
  if (name === "scdtype00")
    return { kind: "indexes", reason: "dictionaries of FT.DICTADD (module scdtype00)" };
  return { kind: "modules", reason: `data of the module ${name}` };
}

export function passKeyData(reader: RdbReader): Obstacle {
  let name: string | undefined;
  for (let left = reader.length(); left > 0; left--) {
    const bits = reader.take(4).readUInt32LE() >>> 8;
    name ??= nameOf(BigInt(bits), 4);
    passBody(reader);
  }
  ensure(name !== undefined);
  return { kind: "modules", reason: `data of a module beside the key, of the class ${name}` };
}
