/**
 * cjson.decode: makes Lua values of JSON that lies in Lua's memory and ends with a zero.
 *
 * JSON.parse cannot do this: strings are bytes, numbers are those of strtod, and an error names the token that was found.
 */

import { countOffset, countWork } from "../../../base/progress.ts";
import { Cell, LuaType, TABLE_METATABLE } from "../lua-layout.ts";
import { readShortNumber } from "../lua-numbers.ts";
import { LuaFailure, type LuaState } from "../lua-state.ts";
import { ARRAY_MARK, JsonByte } from "./json-encoder.ts";

const PUNCTUATION = new Map([
  ["{", "T_OBJ_BEGIN"],
  ["}", "T_OBJ_END"],
  ["[", "T_ARR_BEGIN"],
  ["]", "T_ARR_END"],
  [":", "T_COLON"],
  [",", "T_COMMA"],
  ["\0", "T_END"],
]);
const CHARACTERS = Array.from({ length: 256 }, (_, byte) => String.fromCharCode(byte));
const TOKEN_OF = CHARACTERS.map((character) => PUNCTUATION.get(character));
const IS_SPACE = CHARACTERS.map((character) => " \t\r\n".includes(character));
const IS_OF_WORD = CHARACTERS.map((character) => /[\w.+-]/.test(character));
/** By the byte behind a backslash; NaN if it is no escape. */
const UNESCAPED = CHARACTERS.map((character) =>
  '"\\/\b\t\n\f\r'.charCodeAt('"\\/btnfr'.indexOf(character)),
);
const C_NUMBER =
  /^[-+]?(inf(inity)?|nan|0x([\da-f]+\.?[\da-f]*|\.[\da-f]+)(p[-+]?\d+)?|(\d+\.?\d*|\.\d+)(e[-+]?\d+)?)/i;
const NOT_OF_JSON = /^(\+|-?(0[\dx]|inf|nan))/i;
const UNICODE =
  /^\\u(?:([dD][89abAB][\da-fA-F]{2})\\u([dD][c-fC-F][\da-fA-F]{2})|((?![dD][89a-fA-F])[\da-fA-F]{4}))/;

export class JsonDecoder {
  readonly #lua: LuaState;
  readonly #start: number;
  readonly #depthMax: number;
  /** Whether NaN, infinity and hexadecimal numbers are accepted. */
  readonly #isLenient: boolean;
  readonly #marksArrays: boolean;
  #at: number;
  /** Where the last token begins, or its mistake. */
  #tokenAt = 0;

  constructor(
    lua: LuaState,
    start: number,
    depthMax: number,
    isLenient: boolean,
    marksArrays: boolean,
  ) {
    this.#lua = lua;
    this.#start = start;
    this.#at = start;
    this.#depthMax = depthMax;
    this.#isLenient = isLenient;
    this.#marksArrays = marksArrays;
  }

  decode(target: number): void {
    this.#value(this.#next(), target, 1);
    this.#expect(this.#next(), "T_END", "the end");
  }

  #expect(token: string, wanted: string, description: string): void {
    if (token === wanted) return;
    throw new LuaFailure(
      `Expected ${description} but found ${token} at character ${this.#tokenAt - this.#start + 1}`,
    );
  }

  #value(token: string, target: number, depth: number): void {
    if (token === "T_OBJ_BEGIN" || token === "T_ARR_BEGIN") {
      if (depth > this.#depthMax)
        throw new LuaFailure(
          `Found too many nested data structures (${depth}) at character ${this.#at - this.#start}`,
        );
      if (token === "T_OBJ_BEGIN") this.#object(this.#lua.setTable(target), depth);
      else this.#array(this.#lua.setTable(target), depth);
      return;
    }
    if (token !== "T_STRING" && token !== "T_NUMBER" && token !== "T_BOOLEAN")
      this.#expect(token, "T_NULL", "value");
    this.#lua.copy(target, Cell.VALUE);
  }

  #object(table: number, depth: number): void {
    let token = this.#next();
    if (token === "T_OBJ_END") return;
    for (; ; token = this.#next()) {
      this.#expect(token, "T_STRING", "object key string");
      const target = this.#lua.place(table, Cell.VALUE);
      this.#expect(this.#next(), "T_COLON", "colon");
      this.#value(this.#next(), target, depth + 1);
      token = this.#next();
      if (token === "T_OBJ_END") return;
      this.#expect(token, "T_COMMA", "comma or object end");
    }
  }

  #markAsArray(table: number): void {
    const lua = this.#lua;
    const mark = lua.constant(ARRAY_MARK);
    const metatable = lua.setTable(Cell.VALUE, 0, 1);
    lua.setBoolean(lua.placeField(metatable, mark), true);
    lua.setReadOnly(metatable, true);
    lua.setWord(table + TABLE_METATABLE, metatable);
  }

  #array(table: number, depth: number): void {
    const lua = this.#lua;
    if (this.#marksArrays) this.#markAsArray(table);
    let token = this.#next();
    if (token === "T_ARR_END") return;
    for (let index = 1; ; index++, token = this.#next()) {
      this.#value(token, lua.c.luaH_setnum(lua.thread, table, index), depth + 1);
      token = this.#next();
      if (token === "T_ARR_END") return;
      this.#expect(token, "T_COMMA", "comma or array end");
    }
  }

  /** Returns the name of the next token, or of its mistake. Its value is in Cell.VALUE. */
  #next(): string {
    countWork(1);
    const { bytes } = this.#lua;
    while (IS_SPACE[bytes[this.#at]!]) countOffset(this.#at++);
    this.#tokenAt = this.#at;
    const byte = bytes[this.#at]!;
    if (byte === JsonByte.QUOTE) return this.#string();
    const token = TOKEN_OF[byte];
    if (token === undefined) return this.#word();
    this.#at++;
    return token;
  }

  #skip(word: string): boolean {
    for (let i = 0; i < word.length; i++)
      if (this.#lua.bytes[this.#at + i] !== word.charCodeAt(i)) return false;
    this.#at += word.length;
    return true;
  }

  #word(): string {
    const lua = this.#lua;
    const isTrue = this.#skip("true");
    if (isTrue || this.#skip("false")) {
      lua.setBoolean(Cell.VALUE, isTrue);
      return "T_BOOLEAN";
    }
    if (this.#skip("null")) {
      lua.set(Cell.VALUE, LuaType.LIGHT_USERDATA, 0);
      return "T_NULL";
    }
    lua.setNumber(Cell.VALUE, 0);
    const end = readShortNumber(lua, this.#at, Cell.VALUE);
    if (
      end < 0 ||
      !this.#isLenient ||
      IS_OF_WORD[lua.bytes[end]!] ||
      CHARACTERS[lua.bytes[this.#at]!] === "."
    )
      return this.#rareNumber();
    this.#at = end;
    return "T_NUMBER";
  }

  #rareNumber(): string {
    const lua = this.#lua;
    let end = this.#at;
    while (IS_OF_WORD[lua.bytes[end]!]) end++;
    const word = lua.bytes.toString("latin1", this.#at, end);
    const isForeign = NOT_OF_JSON.test(word);
    if (!/^[-\d]/.test(word) && !(isForeign && this.#isLenient)) return "invalid token";
    const number = C_NUMBER.exec(word)?.[0];
    if (number === undefined || (isForeign && !this.#isLenient)) return "invalid number";
    lua.scratchLength = 0;
    lua.appendText(`${number}\0`);
    lua.c.luaO_str2d(lua.scratch, Cell.VALUE);
    this.#at += number.length;
    return "T_NUMBER";
  }

  #string(): string {
    const lua = this.#lua;
    const { bytes } = lua;
    lua.scratchLength = 0;
    let start = this.#at + 1;
    let at = start;
    for (let byte = bytes[at]; byte !== JsonByte.QUOTE; byte = bytes[++at]) {
      countOffset(at);
      if (byte !== 0 && byte !== JsonByte.BACKSLASH) continue;
      lua.append(bytes, start, at);
      start = byte === 0 ? at : at + this.#unescape(at);
      if (start === at) return this.#badString(at);
      at = start - 1;
    }
    this.#at = at + 1;
    if (lua.scratchLength === 0) lua.setString(Cell.VALUE, start, at - start);
    else {
      lua.append(bytes, start, at);
      lua.setScratch(Cell.VALUE);
    }
    return "T_STRING";
  }

  #badString(at: number): string {
    const { bytes } = this.#lua;
    this.#tokenAt = at;
    if (bytes[at] === 0) return "unexpected end of string";
    return CHARACTERS[bytes[at + 1]!] === "u"
      ? "invalid unicode escape code"
      : "invalid escape code";
  }

  /** Appends what the escape at `at` stands for. Returns its length; 0 if it is invalid. */
  #unescape(at: number): number {
    countWork(1);
    const lua = this.#lua;
    const byte = UNESCAPED[lua.bytes[at + 1]!]!;
    if (!Number.isNaN(byte)) {
      lua.appendByte(byte);
      return 2;
    }
    const match = UNICODE.exec(lua.bytes.toString("latin1", at, at + 12));
    if (match === null) return 0;
    const units = match
      .slice(1)
      .filter(Boolean)
      .map((digits) => Number.parseInt(digits, 16));
    const encoded = Buffer.from(String.fromCharCode(...units));
    lua.append(encoded, 0, encoded.length);
    return match[0].length;
  }
}
