/**
 * The library `cmsgpack`: MessagePack without its binary and extension types (https://github.com/msgpack/msgpack/blob/master/spec.md).
 *
 * Hot: job queues pack their options with it.
 */

import { countWork } from "../../../base/progress.ts";
import { Cell, LuaType } from "../lua-layout.ts";
import { LuaFailure, type LuaLibrary, type LuaState, PlainFailure } from "../lua-state.ts";

/** Deeper tables are packed as nil, which also ends a table that contains itself. */
const PACK_DEPTH_MAX = 16;
const UNPACK_DEPTH_MAX = 2000;
const TOO_MANY = "too many return values at once; use unpack_one or unpack_limit instead.";

/** The first byte of each kind. Wider forms of a kind follow it. */
const Marker = {
  SHORT_MAP: 0x80,
  SHORT_ARRAY: 0x90,
  SHORT_STRING: 0xa0,
  NIL: 0xc0,
  FALSE: 0xc2,
  TRUE: 0xc3,
  FLOAT: 0xca,
  DOUBLE: 0xcb,
  UNSIGNED: 0xcc,
  SIGNED: 0xd0,
  EXTENSION: 0xd4,
  STRING: 0xd9,
  ARRAY: 0xdc,
  MAP: 0xde,
  NEGATIVE: 0xe0,
} as const;

const packWide = (lua: LuaState, marker: number, integer: number, size: number): void => {
  lua.appendByte(marker);
  const at = lua.extend(size);
  for (let i = size - 1, rest = integer; i >= 0; i--, rest = Math.floor(rest / 256))
    lua.bytes[at + i] = rest & 0xff;
};

/** Returns n such that 2^n bytes hold the unsigned integer. */
const widthOf = (integer: number): number =>
  Number(integer > 0xff) + Number(integer > 0xffff) + Number(integer > 0xffff_ffff);

const packNumber = (lua: LuaState, value: number): void => {
  const number = lua.numberOf(value);
  if (Number.isInteger(number) && number >= -(2 ** 63) && number < 2 ** 63) {
    const width = widthOf(number < 0 ? -2 * number - 1 : number);
    if (number >= -32 && number < 128) lua.appendByte(number);
    else packWide(lua, (number < 0 ? Marker.SIGNED : Marker.UNSIGNED) + width, number, 1 << width);
  } else if (Math.fround(number) === number) {
    lua.appendByte(Marker.FLOAT);
    lua.bytes.writeFloatBE(number, lua.extend(4));
  } else {
    lua.appendByte(Marker.DOUBLE);
    for (let i = 7; i >= 0; i--) lua.appendByte(lua.bytes[value + i]!);
  }
};

const packCount = (lua: LuaState, count: number, short: number, wide: number): void => {
  if (count < 16) lua.appendByte(short + count);
  else if (count <= 0xffff) packWide(lua, wide, count, 2);
  else packWide(lua, wide + 1, count, 4);
};

const packTable = (lua: LuaState, table: number, depth: number): void => {
  const count = lua.entryCount(table);
  if (lua.highestIndex(table) === count) {
    packCount(lua, count, Marker.SHORT_ARRAY, Marker.ARRAY);
    for (let index = 1; index <= count; index++) packValue(lua, lua.element(table, index), depth);
    return;
  }
  packCount(lua, count, Marker.SHORT_MAP, Marker.MAP);
  for (let at = lua.next(table, -1); at >= 0; at = lua.next(table, at)) {
    packValue(lua, lua.keyAt(table, at), depth);
    packValue(lua, lua.valueAt(table, at), depth);
  }
};

const packValue = (lua: LuaState, value: number, depth: number): void => {
  countWork(1);
  const type = lua.typeOf(value);
  if (type === LuaType.STRING) {
    const length = lua.lengthOf(value);
    if (length < 32) lua.appendByte(Marker.SHORT_STRING + length);
    else packWide(lua, Marker.STRING + widthOf(length), length, 1 << widthOf(length));
    lua.appendString(value);
  } else if (type === LuaType.NUMBER) packNumber(lua, value);
  else if (type === LuaType.BOOLEAN)
    lua.appendByte(lua.word(value) === 0 ? Marker.FALSE : Marker.TRUE);
  else if (type === LuaType.TABLE && depth < PACK_DEPTH_MAX)
    packTable(lua, lua.word(value), depth + 1);
  else lua.appendByte(Marker.NIL);
};

const pack = (lua: LuaState): number => {
  if (lua.count === 0) throw new LuaFailure("MessagePack pack needs input.", 0);
  lua.scratchLength = 0;
  for (let index = 1; index <= lua.count; index++) packValue(lua, lua.argument(index), 0);
  lua.setScratch(lua.push());
  return 1;
};

class Unpacker {
  readonly #lua: LuaState;
  readonly #end: number;
  at: number;

  constructor(lua: LuaState, start: number, end: number) {
    this.#lua = lua;
    this.at = start;
    this.#end = end;
  }

  /** Reads one value into `target`. */
  read(target: number, depth: number): void {
    countWork(1);
    const lua = this.#lua;
    if (depth > UNPACK_DEPTH_MAX) throw new LuaFailure(`stack overflow (${TOO_MANY})`);
    const marker = lua.bytes[this.#take(1)]!;
    if (marker < Marker.SHORT_MAP) lua.setNumber(target, marker);
    else if (marker < Marker.SHORT_ARRAY) this.#map(target, marker - Marker.SHORT_MAP, depth);
    else if (marker < Marker.SHORT_STRING) this.#array(target, marker - Marker.SHORT_ARRAY, depth);
    else if (marker < Marker.NIL) this.#string(target, marker - Marker.SHORT_STRING);
    else if (marker >= Marker.NEGATIVE) lua.setNumber(target, marker - 256);
    else if (marker >= Marker.MAP)
      this.#map(target, this.#unsigned(2 << (marker - Marker.MAP)), depth);
    else if (marker >= Marker.ARRAY)
      this.#array(target, this.#unsigned(2 << (marker - Marker.ARRAY)), depth);
    else if (marker >= Marker.STRING)
      this.#string(target, this.#unsigned(1 << (marker - Marker.STRING)));
    else if (marker === Marker.NIL) lua.set(target, LuaType.NIL, 0);
    else if (marker === Marker.FALSE || marker === Marker.TRUE)
      lua.setBoolean(target, marker === Marker.TRUE);
    else lua.setNumber(target, this.#number(marker));
  }

  #take(count: number): number {
    if (count > this.#end - this.at) throw new LuaFailure("Missing bytes in input.");
    this.at += count;
    return this.at - count;
  }

  #unsigned(size: number): number {
    let integer = 0;
    for (let at = this.#take(size); at < this.at; at++)
      integer = integer * 256 + this.#lua.bytes[at]!;
    return integer;
  }

  #number(marker: number): number {
    const { bytes } = this.#lua;
    if (marker < Marker.FLOAT || marker >= Marker.EXTENSION)
      throw new LuaFailure("Bad data format in input.");
    if (marker === Marker.FLOAT) return bytes.readFloatBE(this.#take(4));
    if (marker === Marker.DOUBLE) return bytes.readDoubleBE(this.#take(8));
    const size = 1 << (marker & 3);
    // Redis reads 64 bits as signed, whatever the marker says.
    if (size === 8) return (this.#unsigned(4) | 0) * 2 ** 32 + this.#unsigned(4);
    return marker < Marker.SIGNED ? this.#unsigned(size) : bytes.readIntBE(this.#take(size), size);
  }

  #string(target: number, length: number): void {
    this.#lua.setString(target, this.#take(length), length);
  }

  /** The table grows element by element: with nil among them, its length depends on that. */
  #array(target: number, count: number, depth: number): void {
    const lua = this.#lua;
    const table = lua.setTable(target);
    for (let index = 1; index <= count; index++)
      this.read(lua.c.luaH_setnum(lua.thread, table, index), depth + 1);
    lua.set(target, LuaType.TABLE, table);
  }

  #map(target: number, count: number, depth: number): void {
    const lua = this.#lua;
    const table = lua.setTable(target);
    for (let index = 0; index < count; index++) {
      this.read(Cell.KEY, depth + 1);
      const type = lua.typeOf(Cell.KEY);
      if (
        type === LuaType.NIL ||
        (type === LuaType.NUMBER && Number.isNaN(lua.numberOf(Cell.KEY)))
      ) {
        this.read(Cell.KEY, depth + 1);
        throw new PlainFailure(`table index is ${type === LuaType.NIL ? "nil" : "NaN"}`);
      }
      this.read(lua.place(table, Cell.KEY), depth + 1);
    }
    // The target may be the cell that the keys have used.
    lua.set(target, LuaType.TABLE, table);
  }
}

/** Pushes the next offset and up to `limit` values. Without limit and offset, pushes all values and nothing else. */
const unpackFrom = (lua: LuaState, limit: number, offset: number): number => {
  const input = lua.checkString(1);
  const start = lua.startOf(input);
  const length = lua.lengthOf(input);
  if (offset < 0 || limit < 0)
    throw new LuaFailure(
      `Invalid request to unpack with offset of ${offset} and limit of ${length}.`,
    );
  if (offset > length)
    throw new LuaFailure(`Start offset ${offset} greater than input length ${length}.`);
  const isAll = limit === 0 && offset === 0;
  const end = start + length;
  const unpacker = new Unpacker(lua, start + offset, end);
  lua.truncate(1);
  let count = 0;
  for (; unpacker.at < end && (isAll || count < limit); count++)
    unpacker.read(count === 0 ? lua.push() : lua.pushMore(TOO_MANY), 0);
  if (isAll) return count;
  lua.setNumber(lua.argument(1), unpacker.at === end ? -1 : unpacker.at - start);
  return count + 1;
};

export const CMSGPACK: LuaLibrary = {
  pack,
  unpack: (lua) => unpackFrom(lua, 0, 0),
  unpack_one: (lua) => unpackFrom(lua, 1, lua.has(2) ? lua.checkInt(2) : 0),
  unpack_limit: (lua) => unpackFrom(lua, lua.checkInt(2), lua.has(3) ? lua.checkInt(3) : 0),
  _NAME: "cmsgpack",
  _VERSION: "lua-cmsgpack 0.4.0",
};
