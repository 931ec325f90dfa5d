/** cjson.encode: appends a Lua value to the scratch memory as JSON. Bytes above 127 pass unchanged. */

import { countOffset, countWork } from "../../../base/progress.ts";
import { LuaType, TABLE_METATABLE } from "../lua-layout.ts";
import { appendNumber } from "../lua-numbers.ts";
import { LuaFailure, type LuaState, typeName } from "../lua-state.ts";

export interface JsonEncoding {
  /** An array is too sparse if its highest index exceeds both `sparseSafe` and `sparseRatio` times its elements. */
  readonly sparseRatio: number;
  readonly sparseSafe: number;
  /** Whether such an array becomes an object instead of an error. */
  readonly convertsSparse: boolean;
  readonly depthMax: number;
  readonly precision: number;
  /** For NaN and infinity: "off" is an error, "on" writes them, "null" writes null. */
  readonly invalidNumbers: string;
}

/** A table whose metatable has this field is an array, also if it is empty. */
export const ARRAY_MARK = "__is_cjson_array";

export const JsonByte = {
  QUOTE: 0x22,
  COMMA: 0x2c,
  COLON: 0x3a,
  ARRAY: 0x5b,
  BACKSLASH: 0x5c,
  ARRAY_END: 0x5d,
  OBJECT: 0x7b,
  OBJECT_END: 0x7d,
} as const;

/** By byte; undefined if it stands for itself. */
const ESCAPES = Array.from({ length: 256 }, (_, byte) => {
  const escaped = JSON.stringify(String.fromCharCode(byte))
    .slice(1, -1)
    .replace("/", "\\/")
    .replace("\x7f", "\\u007f");
  return escaped.length > 1 ? Buffer.from(escaped) : undefined;
});

function cannot(type: number, reason: string): LuaFailure {
  return new LuaFailure(`Cannot serialise ${typeName(type)}: ${reason}`);
}

export class JsonEncoder {
  readonly #lua: LuaState;
  readonly #options: JsonEncoding;

  constructor(lua: LuaState, options: JsonEncoding) {
    this.#lua = lua;
    this.#options = options;
  }

  append(value: number, depth: number): void {
    countWork(1);
    const lua = this.#lua;
    const type = lua.typeOf(value);
    if (type === LuaType.STRING) this.#string(value);
    else if (type === LuaType.NUMBER) this.#number(value);
    else if (type === LuaType.TABLE) this.#table(lua.word(value), depth + 1);
    else if (type === LuaType.BOOLEAN) lua.appendText(lua.word(value) === 0 ? "false" : "true");
    else if (type === LuaType.NIL || type === LuaType.LIGHT_USERDATA) lua.appendText("null");
    else throw cannot(type, "type not supported");
  }

  #string(value: number): void {
    const lua = this.#lua;
    const { bytes } = lua;
    let start = lua.startOf(value);
    const end = start + lua.lengthOf(value);
    lua.appendByte(JsonByte.QUOTE);
    for (let at = start; at < end; at++) {
      countOffset(at);
      const escaped = ESCAPES[bytes[at]!];
      if (escaped === undefined) continue;
      lua.append(bytes, start, at);
      lua.append(escaped, 0, escaped.length);
      start = at + 1;
    }
    lua.append(bytes, start, end);
    lua.appendByte(JsonByte.QUOTE);
  }

  #number(value: number): void {
    const lua = this.#lua;
    const { invalidNumbers, precision } = this.#options;
    const number = lua.numberOf(value);
    if (Number.isFinite(number)) appendNumber(lua, value, precision);
    else if (invalidNumbers === "off") throw cannot(LuaType.NUMBER, "must not be NaN or Inf");
    else if (invalidNumbers === "null") lua.appendText("null");
    else if (Number.isNaN(number)) lua.appendText("nan");
    else appendNumber(lua, value, precision);
  }

  /** Returns 0 or less if the table is written as an object. */
  #arrayLength(table: number): number {
    const { sparseRatio, sparseSafe, convertsSparse } = this.#options;
    const length = this.#lua.highestIndex(table);
    // Redis counts in 32 bits, so that a table by timestamps or large ids is an object.
    if (length >= 2 ** 31) return 0;
    if (
      sparseRatio === 0 ||
      length <= sparseSafe ||
      length <= this.#lua.entryCount(table) * sparseRatio
    )
      return length;
    if (!convertsSparse) throw cannot(LuaType.TABLE, "excessively sparse array");
    return 0;
  }

  /** Returns undefined if the table is not marked as an array. */
  #markedLength(table: number): number | undefined {
    const lua = this.#lua;
    const metatable = lua.word(table + TABLE_METATABLE);
    if (metatable === 0) return undefined;
    // Making a string to look it up would overwrite the scratch memory.
    const isMark = (key: number) =>
      lua.typeOf(key) === LuaType.STRING && lua.textOf(key) === ARRAY_MARK;
    let at = lua.next(metatable, -1);
    for (; at >= 0 && !isMark(lua.keyAt(metatable, at)); at = lua.next(metatable, at)) countWork(1);
    if (at < 0) return undefined;
    const mark = lua.valueAt(metatable, at);
    if (lua.typeOf(mark) === LuaType.BOOLEAN && lua.word(mark) === 0) return undefined;
    // Like Lua's `#`, this finds an element that nil follows.
    let length = 0;
    while (lua.typeOf(lua.element(table, length + 1)) !== LuaType.NIL) countOffset(length++);
    return length;
  }

  #table(table: number, depth: number): void {
    const lua = this.#lua;
    if (depth > this.#options.depthMax)
      throw new LuaFailure(`Cannot serialise, excessive nesting (${depth})`);
    const marked = this.#markedLength(table);
    const length = marked ?? this.#arrayLength(table);
    if (length <= 0) {
      if (marked === 0) lua.appendText("[]");
      else this.#object(table, depth);
      return;
    }
    for (let index = 1; index <= length; index++) {
      lua.appendByte(index === 1 ? JsonByte.ARRAY : JsonByte.COMMA);
      this.append(lua.element(table, index), depth);
    }
    lua.appendByte(JsonByte.ARRAY_END);
  }

  #object(table: number, depth: number): void {
    const lua = this.#lua;
    lua.appendByte(JsonByte.OBJECT);
    const first = lua.next(table, -1);
    for (let at = first; at >= 0; at = lua.next(table, at)) {
      if (at !== first) lua.appendByte(JsonByte.COMMA);
      const key = lua.keyAt(table, at);
      if (lua.typeOf(key) === LuaType.STRING) this.#string(key);
      else if (lua.typeOf(key) === LuaType.NUMBER) {
        lua.appendByte(JsonByte.QUOTE);
        this.#number(key);
        lua.appendByte(JsonByte.QUOTE);
      } else throw cannot(lua.typeOf(key), "table key must be a number or string");
      lua.appendByte(JsonByte.COLON);
      this.append(lua.valueAt(table, at), depth);
    }
    lua.appendByte(JsonByte.OBJECT_END);
  }
}
