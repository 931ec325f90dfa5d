/** string.format with integers of 64 bits. Lua's own has 32 in WebAssembly, too few for a time in milliseconds. */

import { countOffset } from "../../../base/progress.ts";
import { Cell } from "../lua-layout.ts";
import { appendNumber, appendPrinted, toLong, toUnsignedLong } from "../lua-numbers.ts";
import { LuaFailure, type LuaState } from "../lua-state.ts";

const PERCENT = 0x25;
const MODIFIERS = /^([-+ #0]*)\d{0,2}(?:\.\d{0,2})?/;
const MODIFIERS_BYTES_MAX = 12;
const FLAGS_MAX = 5;
/** A string from this length on is copied whole, zeros included, unless it has a precision. */
const LONG_STRING_BYTES = 100;
const QUOTED = new Map([
  ["\r", "\\r"],
  ["\0", "\\000"],
]);

/** Returns the flags, the width and the precision that begin at `at`. */
function modifiersAt(lua: LuaState, at: number): string {
  if (lua.bytes[at]! > 0x40) return "";
  const text = lua.bytes.toString("latin1", at, at + MODIFIERS_BYTES_MAX);
  const [modifiers, flags] = MODIFIERS.exec(text)!;
  if (flags!.length > FLAGS_MAX) throw new LuaFailure("invalid format (repeated flags)");
  if (/\d/.test(text[modifiers.length]!))
    throw new LuaFailure("invalid format (width or precision too long)");
  return modifiers;
}

function appendInteger(lua: LuaState, integer: number, modifiers: string): void {
  if (modifiers === "" && Number.isSafeInteger(integer)) {
    lua.setDouble(Cell.PRINTED, integer);
    appendNumber(lua, Cell.PRINTED, 17);
    return;
  }
  lua.bytes.writeBigInt64LE(BigInt(integer), Cell.PRINTED);
  appendPrinted(lua, `%${modifiers}lld`, Cell.PRINTED);
}

function appendString(lua: LuaState, value: number, modifiers: string): void {
  const start = lua.startOf(value);
  if (lua.lengthOf(value) >= LONG_STRING_BYTES && !modifiers.includes(".")) lua.appendString(value);
  else if (modifiers === "") lua.append(lua.bytes, start, lua.bytes.indexOf(0, start));
  else {
    lua.setWord(Cell.PRINTED, start);
    appendPrinted(lua, `%${modifiers}s`, Cell.PRINTED);
  }
}

function appendArgument(lua: LuaState, index: number, modifiers: string, letter: string): void {
  if (letter === "d" || letter === "i")
    appendInteger(lua, toLong(lua.checkNumber(index)), modifiers);
  else if (letter === "s") appendString(lua, lua.checkString(index), modifiers);
  else if ("eEfgG".includes(letter)) {
    lua.checkNumber(index);
    appendPrinted(lua, `%${modifiers}${letter}`, lua.argument(index));
  } else if ("ouxX".includes(letter)) {
    lua.bytes.writeBigUInt64LE(toUnsignedLong(lua.checkNumber(index)), Cell.PRINTED);
    appendPrinted(lua, `%${modifiers}ll${letter}`, Cell.PRINTED);
  } else if (letter === "c") {
    const code = lua.checkNumber(index);
    lua.setWord(Cell.PRINTED, Math.abs(code) < 2 ** 31 ? code : 0);
    appendPrinted(lua, `%${modifiers}c`, Cell.PRINTED);
  } else if (letter === "q") {
    const text = lua.textOf(lua.checkString(index));
    lua.appendText(`"${text.replace(/["\\\n\r\0]/g, (each) => QUOTED.get(each) ?? `\\${each}`)}"`);
  } else throw new LuaFailure(`invalid option '%${letter.replace("\0", "")}' to 'format'`);
}

export function format(lua: LuaState): number {
  const { bytes } = lua;
  const text = lua.checkString(1);
  let at = lua.startOf(text);
  const end = at + lua.lengthOf(text);
  lua.scratchLength = 0;
  for (let index = 1; at < end; at++) {
    countOffset(at);
    if (bytes[at] !== PERCENT || bytes[++at] === PERCENT) {
      lua.appendByte(bytes[at]!);
      continue;
    }
    if (++index > lua.count) throw new LuaFailure("no value", index);
    const modifiers = modifiersAt(lua, at);
    at += modifiers.length;
    appendArgument(lua, index, modifiers, String.fromCharCode(bytes[at]!));
  }
  lua.setScratch(lua.push());
  return 1;
}
