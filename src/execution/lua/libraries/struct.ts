/**
 * The library `struct`: values as C lays them out on x86-64
 * (https://redis.io/docs/latest/develop/programmability/lua-api/#struct-library).
 */

import { countWork } from "../../../base/progress.ts";
import { toLong, toUnsignedLong } from "../lua-numbers.ts";
import { LuaFailure, type LuaLibrary, type LuaState } from "../lua-state.ts";

interface Field {
  readonly letter: string;
  readonly size: number;
  readonly alignment: number;
  readonly isBigEndian: boolean;
}

const SIZES = new Map(
  Object.entries({
    b: 1,
    B: 1,
    h: 2,
    H: 2,
    l: 8,
    L: 8,
    T: 8,
    i: 4,
    I: 4,
    f: 4,
    d: 8,
    x: 1,
    c: 1,
    s: 0,
    "!": 8,
  }),
);
const INTEGER_BYTES_MAX = 32;
const TOO_SHORT = "data string too short";

function sizeOf(option: string): number {
  const size = option.length > 1 ? Number(option.slice(1)) : SIZES.get(option);
  if (size === undefined) throw new LuaFailure(`invalid format option '${option}'`, 1);
  if (size >= 2 ** 31) throw new LuaFailure("integral size overflow");
  if (/^i/i.test(option) && size > INTEGER_BYTES_MAX)
    throw new LuaFailure(`integral size ${size} is larger than limit of ${INTEGER_BYTES_MAX}`);
  if (option[0] === "!" && (size === 0 || (size & (size - 1)) !== 0))
    throw new LuaFailure(`alignment ${size} is not a power of 2`);
  return size;
}

/** The fields of a format one by one, so that the first mistake is the one that is reported. */
function* fieldsOf(format: string, beforeOption?: () => void): Generator<Field> {
  let isBigEndian = false;
  let alignmentMax = 1;
  for (const [option] of format.matchAll(/[iIc!]\d*|[^ ]/g)) {
    countWork(1);
    const letter = option[0]!;
    if (!/[iIc]/.test(letter)) beforeOption?.();
    if (letter === "<" || letter === ">") isBigEndian = letter === ">";
    else if (letter === "!") alignmentMax = sizeOf(option);
    else {
      const size = sizeOf(option);
      const alignment = size === 0 || letter === "c" ? 1 : Math.min(size, alignmentMax);
      yield { letter, size, alignment, isBigEndian };
    }
  }
}

function formatOf(lua: LuaState): string {
  return lua.textAt(lua.startOf(lua.checkString(1)));
}

function padding(offset: number, { alignment }: Field): number {
  return (alignment - (offset & (alignment - 1))) & (alignment - 1);
}

function packNumber(lua: LuaState, index: number, { letter, size, isBigEndian }: Field): void {
  const number = lua.checkNumber(index);
  const bytes = Buffer.alloc(INTEGER_BYTES_MAX);
  if (letter === "f") bytes.writeFloatLE(number);
  else if (letter === "d")
    lua.bytes.copy(bytes, 0, lua.argument(index), lua.argument(index) + size);
  else bytes.writeBigUInt64LE(toUnsignedLong(number));
  if (isBigEndian) bytes.subarray(0, size).reverse();
  lua.append(bytes, 0, size);
}

function packString(lua: LuaState, index: number, { letter, size }: Field): void {
  const value = lua.checkString(index);
  if (lua.lengthOf(value) < size) throw new LuaFailure("string too short", index + 1);
  const start = lua.startOf(value);
  lua.append(lua.bytes, start, start + (size || lua.lengthOf(value)));
  if (letter === "s") lua.appendByte(0);
}

function pack(lua: LuaState): number {
  const format = formatOf(lua);
  // Redis reports the first missing value as nil.
  lua.push();
  lua.count++;
  lua.scratchLength = 0;
  let index = 2;
  for (const field of fieldsOf(format)) {
    for (let count = padding(lua.scratchLength, field); count > 0; count--) lua.appendByte(0);
    if (field.letter === "x") lua.appendByte(0);
    else if ("cs".includes(field.letter)) packString(lua, index++, field);
    else packNumber(lua, index++, field);
  }
  lua.setScratch(lua.push());
  return 1;
}

function unpackNumber(
  lua: LuaState,
  target: number,
  at: number,
  { letter, size, isBigEndian }: Field,
): void {
  const bytes = Buffer.alloc(INTEGER_BYTES_MAX);
  lua.bytes.copy(bytes, 0, at, at + size);
  if (isBigEndian) bytes.subarray(0, size).reverse();
  const unsigned = bytes.readBigUInt64LE();
  const isSigned = letter === letter.toLowerCase();
  if (letter === "f") lua.setNumber(target, bytes.readFloatLE());
  else if (letter === "d") lua.setNumber(target, bytes.readDoubleLE());
  else
    lua.setNumber(
      target,
      Number(isSigned ? BigInt.asIntN(Math.min(64, size * 8), unsigned) : unsigned),
    );
}

/** Pops the last result, which is the length of a field `c0`. */
function popLength(lua: LuaState, argumentCount: number): number {
  if (lua.count === argumentCount || !lua.toNumber(lua.count))
    throw new LuaFailure("format 'c0' needs a previous size");
  const length = Number(toUnsignedLong(lua.numberOf(lua.top)));
  lua.pop();
  lua.count--;
  return length;
}

/** Pushes the value of a field that begins at `at`, and returns its length. */
function unpackField(lua: LuaState, field: Field, at: number, end: number): number {
  if (at + field.size > end) throw new LuaFailure(TOO_SHORT, 2);
  if (field.letter === "x") return field.size;
  const target = lua.pushMore("too many results");
  lua.count++;
  if (field.letter === "s") {
    const zero = lua.bytes.indexOf(0, at);
    if (zero >= end) throw new LuaFailure("unfinished string in data");
    lua.setString(target, at, zero - at);
    return zero - at + 1;
  }
  if (field.letter === "c") lua.setString(target, at, field.size);
  else unpackNumber(lua, target, at, field);
  return field.size;
}

function unpack(lua: LuaState): number {
  const format = formatOf(lua);
  const data = lua.checkString(2);
  const start = lua.startOf(data);
  const end = start + lua.lengthOf(data);
  const position = lua.has(3) ? toLong(lua.checkNumber(3)) : 1;
  if (position === 0) throw new LuaFailure("offset must be 1 or greater", 3);
  if (position < 0) throw new LuaFailure(TOO_SHORT, 2);
  const argumentCount = lua.count;
  let offset = position - 1;
  const checkOffset = () => {
    if (start + offset > end) throw new LuaFailure(TOO_SHORT, 2);
  };
  for (const field of fieldsOf(format, checkOffset)) {
    offset += padding(offset, field);
    checkOffset();
    const size =
      field.letter === "c" && field.size === 0 ? popLength(lua, argumentCount) : field.size;
    offset += unpackField(lua, { ...field, size }, start + offset, end);
  }
  return lua.count - argumentCount + lua.pushNumber(offset + 1);
}

function size(lua: LuaState): number {
  let offset = 0;
  // Redis skips unknown letters here.
  for (const field of fieldsOf(
    formatOf(lua).replace(/[a-z]/gi, (letter) => (SIZES.has(letter) ? letter : " ")),
  )) {
    if (field.letter === "s") throw new LuaFailure("option 's' has no fixed size", 1);
    if (field.letter === "c" && field.size === 0)
      throw new LuaFailure("option 'c0' has no fixed size", 1);
    offset += padding(offset, field) + field.size;
  }
  return lua.pushNumber(offset);
}

export const STRUCT: LuaLibrary = { pack, unpack, size };
