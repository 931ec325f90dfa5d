/**
 * Replies as Lua values, and Lua values as replies
 * (https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion).
 *
 * Hot: once for each command that a script calls, and once for its result.
 */

import { unreachable } from "../../base/assert.ts";
import { countWork } from "../../base/progress.ts";
import { formatShortest } from "../../base/text/double.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import { Cell, LuaType, VALUE_BYTES } from "./lua-layout.ts";
import { numberText, toLong } from "./lua-numbers.ts";
import type { LuaState } from "./lua-state.ts";

const CR = 0x0d;
const ZERO = 0x30;
const MINUS = 0x2d;
const TRUE = 0x74;
const Marker = {
  BOOLEAN: 0x23,
  BULK: 0x24,
  MAP: 0x25,
  ARRAY: 0x2a,
  SIMPLE: 0x2b,
  DOUBLE: 0x2c,
  ERROR: 0x2d,
  INTEGER: 0x3a,
  VERBATIM: 0x3d,
  NULL: 0x5f,
  SET: 0x7e,
} as const;
const DEPTH_MAX = 2000;

/** Makes `target` a table with the one field `name`, and returns that field's value. */
export const wrap = (lua: LuaState, target: number, name: number): number =>
  lua.placeField(lua.setTable(target, 0, 1), name);

/** Reads the replies of handlers, which are well formed. */
export class ReplyReader {
  readonly #lua: LuaState;
  #at = 0;

  constructor(lua: LuaState) {
    this.#lua = lua;
  }

  /** Pushes the reply that begins at `start`. Returns false if it is an error. */
  push(bytes: Buffer, start: number): boolean {
    this.#at = start;
    this.#read(bytes, this.#lua.push());
    return bytes[start] !== Marker.ERROR;
  }

  #read(bytes: Buffer, target: number): void {
    countWork(1);
    const lua = this.#lua;
    const marker = bytes[this.#at]!;
    const start = this.#at + 1;
    const isNegative = bytes[start] === MINUS;
    let end = isNegative ? start + 1 : start;
    if (marker !== Marker.INTEGER && marker !== Marker.BULK && marker !== Marker.ARRAY) {
      this.#readRare(bytes, target, marker);
      return;
    }
    let size = 0;
    for (; bytes[end] !== CR; end++) size = size * 10 + (bytes[end]! - ZERO);
    this.#at = end + 2;
    if (marker === Marker.INTEGER) {
      if (size > Number.MAX_SAFE_INTEGER)
        lua.setNumber(target, Number(bytes.toString("latin1", start, end)));
      else lua.setNumber(target, isNegative ? -size : size);
    } else if (isNegative) lua.setBoolean(target, false);
    else if (marker === Marker.BULK) {
      const last = (end + 2 + size) | 0;
      lua.setBytes(target, bytes, end + 2, last);
      this.#at = last + 2;
    } else {
      const first = lua.setArray(target, size | 0);
      for (let i = 0; i < size; i++) this.#read(bytes, first + i * VALUE_BYTES);
    }
  }

  #readRare(bytes: Buffer, target: number, marker: number): void {
    const lua = this.#lua;
    const { names } = lua;
    const start = this.#at + 1;
    let end = start;
    while (bytes[end] !== CR) end++;
    this.#at = end + 2;
    if (marker === Marker.SIMPLE) lua.setBytes(wrap(lua, target, names.ok), bytes, start, end);
    else if (marker === Marker.ERROR) {
      lua.setBytes(wrap(lua, target, names.err), bytes, start, end);
      // Redis marks the errors of commands so, and scripts can see it.
      lua.setBoolean(lua.placeField(lua.word(target), names.isCounted), true);
    } else if (marker === Marker.NULL) lua.set(target, LuaType.NIL, 0);
    else if (marker === Marker.BOOLEAN) lua.setBoolean(target, bytes[start] === TRUE);
    else {
      const number = Number(bytes.toString("latin1", start, end).replace("inf", "Infinity"));
      if (marker === Marker.DOUBLE) lua.setNumber(wrap(lua, target, names.double), number);
      else if (marker === Marker.VERBATIM) this.#readVerbatim(bytes, target, number);
      else if (marker === Marker.MAP) this.#readEntries(bytes, target, number, names.map);
      else if (marker === Marker.SET) this.#readEntries(bytes, target, number, names.set);
      else unreachable("a reply of a kind that no handler writes");
    }
  }

  #readVerbatim(bytes: Buffer, target: number, length: number): void {
    const lua = this.#lua;
    const at = this.#at;
    const table = lua.setTable(wrap(lua, target, lua.names.verbatim));
    lua.setBytes(lua.placeField(table, lua.names.string), bytes, at + 4, at + length);
    lua.setBytes(lua.placeField(table, lua.names.format), bytes, at, at + 3);
    this.#at += length + 2;
  }

  #readEntries(bytes: Buffer, target: number, count: number, name: number): void {
    const lua = this.#lua;
    const table = lua.setTable(wrap(lua, target, name));
    const key = lua.setArray(Cell.VALUE, 1);
    for (let i = 0; i < count; i++) {
      this.#read(bytes, key);
      if (name === lua.names.set) lua.setBoolean(lua.place(table, key), true);
      else this.#read(bytes, lua.place(table, key));
    }
  }
}

const oneLine = (text: string): string => text.replace(/[\r\n]/g, " ");

export class ResultWriter {
  readonly #isRedis74: boolean;
  readonly #lua: LuaState;
  /** A table may hold another one many times, so a reply can be far larger than the engine's memory. */
  readonly bytesMax: number;
  #end = 0;
  #hasBooleans = false;

  constructor(lua: LuaState, isRedis74: boolean) {
    this.#isRedis74 = isRedis74;
    this.#lua = lua;
    this.bytesMax = lua.bytes.length;
  }

  /** `protocol` is the one that the script has chosen. Returns false, and writes nothing, if the reply is too long. */
  write(reply: ReplyWriter, value: number, protocol: 2 | 3): boolean {
    const start = reply.length;
    this.#end = start + this.bytesMax;
    this.#hasBooleans = protocol === 3;
    this.#value(reply, value, 0);
    if (reply.length <= this.#end) return true;
    reply.truncate(start);
    return false;
  }

  #value(reply: ReplyWriter, value: number, depth: number): void {
    const lua = this.#lua;
    const type = lua.typeOf(value);
    if (type === LuaType.STRING)
      reply.bulk(lua.bytes, lua.startOf(value), lua.startOf(value) + lua.lengthOf(value));
    else if (type === LuaType.NUMBER) {
      const integer = toLong(lua.numberOf(value));
      if ((integer | 0) === integer) reply.integer(integer | 0);
      else reply.bigInteger(BigInt(integer));
    } else if (type === LuaType.TABLE) this.#table(reply, lua.word(value), depth + 1);
    else if (type === LuaType.BOOLEAN && this.#hasBooleans) reply.boolean(lua.word(value) !== 0);
    else if (type === LuaType.BOOLEAN && lua.word(value) !== 0) reply.integer(1);
    else reply.nullBulk();
  }

  #table(reply: ReplyWriter, table: number, depth: number): void {
    const lua = this.#lua;
    if (depth > DEPTH_MAX) reply.error("ERR reached lua stack limit");
    else if (
      !lua.mayHaveFields(table) ||
      !(
        this.#scalar(reply, table) ||
        this.#verbatim(reply, table) ||
        this.#entries(reply, table, depth)
      )
    ) {
      let count = 0;
      while (lua.typeOf(lua.element(table, count + 1)) !== LuaType.NIL) count++;
      reply.array(count);
      for (let index = 1; index <= count && reply.length <= this.#end; index++)
        this.#value(reply, lua.element(table, index), depth);
    }
  }

  /** Returns the value of table[name] if it has this type, and 0 otherwise. */
  #field(table: number, name: number, type: number): number {
    const value = this.#lua.field(table, name);
    return this.#lua.typeOf(value) === type ? value : 0;
  }

  // The next three return false if the table does not stand for such a reply.
  #scalar(reply: ReplyWriter, table: number): boolean {
    const lua = this.#lua;
    const error = this.#field(table, lua.names.err, LuaType.STRING);
    const status = this.#field(table, lua.names.ok, LuaType.STRING);
    const double = this.#field(table, lua.names.double, LuaType.NUMBER);
    const big = this.#field(table, lua.names.bigNumber, LuaType.STRING);
    if (error !== 0) reply.error(lua.textAt(lua.startOf(error)));
    else if (status !== 0) reply.simple(oneLine(lua.textAt(lua.startOf(status))));
    else if (double !== 0) reply.double(this.#doubleText(double));
    else if (big === 0) return false;
    else if (reply.protocol === 2) reply.bulkLatin1(oneLine(lua.textOf(big)));
    else reply.raw(Buffer.from(`(${oneLine(lua.textOf(big))}\r\n`, "latin1"));
    return true;
  }

  #doubleText(value: number): string {
    const number = this.#lua.numberOf(value);
    if (!this.#isRedis74) return numberText(this.#lua, value, 17);
    return Number.isNaN(number) ? "nan" : formatShortest(number);
  }

  #verbatim(reply: ReplyWriter, table: number): boolean {
    const lua = this.#lua;
    const inner = this.#field(table, lua.names.verbatim, LuaType.TABLE);
    const format = inner && this.#field(lua.word(inner), lua.names.format, LuaType.STRING);
    const string = format && this.#field(lua.word(inner), lua.names.string, LuaType.STRING);
    if (string === 0) return false;
    const text = lua.textOf(string);
    const kind = lua.textAt(lua.startOf(format)).slice(0, 3).padEnd(3);
    if (reply.protocol === 2) reply.bulkLatin1(text);
    else reply.raw(Buffer.from(`=${text.length + 4}\r\n${kind}:${text}\r\n`, "latin1"));
    return true;
  }

  #entries(reply: ReplyWriter, outer: number, depth: number): boolean {
    const lua = this.#lua;
    const map = this.#field(outer, lua.names.map, LuaType.TABLE);
    const inner = map || this.#field(outer, lua.names.set, LuaType.TABLE);
    if (inner === 0) return false;
    const table = lua.word(inner);
    if (map !== 0) reply.map(lua.entryCount(table));
    else reply.set(lua.entryCount(table));
    for (
      let at = lua.next(table, -1);
      at >= 0 && reply.length <= this.#end;
      at = lua.next(table, at)
    ) {
      this.#value(reply, lua.keyAt(table, at), depth);
      if (map !== 0) this.#value(reply, lua.valueAt(table, at), depth);
    }
    return true;
  }
}
