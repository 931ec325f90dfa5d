/**
 * Lua's standard libraries as Redis 7.0 has them: some functions are removed, some are replaced, and some get a check before them.
 * The checks give the results of a 64-bit build, and keep arguments from Lua's C code that would spoil its memory.
 */
import { Cell, LuaType, STATUS_NO_MEMORY, THREAD_GLOBALS } from "../lua-layout.ts";
import { READ_ONLY_TABLE } from "../lua-module.ts";
import { toLong } from "../lua-numbers.ts";
import { type HostFunction, LuaFailure, type LuaState, PlainFailure } from "../lua-state.ts";
import type { LuaRandom } from "./random.ts";
import { format } from "./string-format.ts";

/** Returns the number of results, or undefined to let Lua's own function run. */
type Check = (lua: LuaState) => number | undefined;

const REMOVED = ["dofile", "loadfile", "getfenv", "setfenv", "newproxy", "print"];
/** No string is as long, and sums of two such positions fit 32 bits. */
const POSITION_MAX = 2 ** 30 - 1;
/** The most values on the stack of a C function. */
const RESULTS_MAX = 8000;
const PATTERN_DEPTH_MAX = 2000;
const UNSIGNED_MAX = 2n ** 64n - 1n;

/** Keeps positions in a string, the arguments `first` to `last`, from wrapping around. */
function clampPositions(first: number, last: number): Check {
  return (lua) => {
    for (let index = first; index <= last; index++) {
      if (!lua.toNumber(index)) continue;
      const position = toLong(lua.numberOf(lua.argument(index)));
      if (Math.abs(position) > POSITION_MAX)
        lua.setNumber(lua.argument(index), Math.sign(position) * POSITION_MAX);
    }
    return undefined;
  };
}

/** The matcher recurses for each capture and repetition, and would overflow the stack. */
function checkPattern(lua: LuaState): undefined {
  if (lua.argumentType(2) !== LuaType.STRING || lua.lengthOf(lua.argument(2)) <= PATTERN_DEPTH_MAX)
    return;
  if (
    lua.textOf(lua.argument(2)).split(/[()?*+-]/, PATTERN_DEPTH_MAX + 1).length > PATTERN_DEPTH_MAX
  )
    throw new LuaFailure("pattern too complex");
}

const clampStart = clampPositions(3, 3);

function find(lua: LuaState): number | undefined {
  const isPlain =
    lua.has(4) && (lua.argumentType(4) !== LuaType.BOOLEAN || lua.word(lua.argument(4)) !== 0);
  if (!isPlain) checkPattern(lua);
  return clampStart(lua);
}

/** The number of results overflows in Lua's own function, which then writes beyond the stack. */
function unpack(lua: LuaState): undefined {
  if (lua.argumentType(1) !== LuaType.TABLE || !lua.has(2)) return;
  const first = lua.checkInt(2);
  const last = lua.has(3) ? lua.checkInt(3) : 0;
  if (last - first >= RESULTS_MAX) throw new LuaFailure("too many results to unpack");
}

function setmetatable(lua: LuaState): undefined {
  const isValid = lua.argumentType(2) === LuaType.NIL || lua.argumentType(2) === LuaType.TABLE;
  if (isValid && lua.argumentType(1) === LuaType.TABLE && lua.isReadOnly(lua.word(lua.argument(1))))
    throw new PlainFailure(READ_ONLY_TABLE);
}

/** Lua's parser does not anchor the name of its chunk, and the reader may run the collector. So the name stays on the stack. */
function load(lua: LuaState): undefined {
  lua.constant("=(load)");
  if (lua.toText(2)) lua.setText(lua.argument(2), lua.textAt(lua.startOf(lua.argument(2))));
}

/** A whole collection may take long, so the next tick comes at once. */
function collectgarbage(lua: LuaState): undefined {
  lua.setWord(Cell.FUEL, -1);
}

/** As strtoul with 64 bits. Returns undefined if the text is no number. */
function parseUnsigned(text: string, base: number): number | undefined {
  const [, sign, word] = /^[\t-\r ]*([-+]?)([\da-z]+)[\t-\r ]*$/i.exec(text) ?? [];
  if (word === undefined) return undefined;
  let integer = 0n;
  for (const character of base === 16 ? word.replace(/^0x(?=.)/i, "") : word) {
    const digit = Number.parseInt(character, base);
    if (Number.isNaN(digit)) return undefined;
    if (integer <= UNSIGNED_MAX) integer = integer * BigInt(base) + BigInt(digit);
  }
  if (integer > UNSIGNED_MAX) return Number(UNSIGNED_MAX);
  return Number(sign === "-" ? BigInt.asUintN(64, -integer) : integer);
}

function tonumber(lua: LuaState): number | undefined {
  if (lua.count === 1 && lua.toNumber(1)) return 1;
  const base = lua.has(2) ? lua.checkInt(2) : 10;
  if (base === 10 || base < 2 || base > 36) return undefined;
  const number = parseUnsigned(lua.textAt(lua.startOf(lua.checkString(1))), base);
  if (number !== undefined) return lua.pushNumber(number);
  lua.push();
  return 1;
}

/** Lua's own function would fill the memory before it fails, and count to two billion for an empty string. */
function rep(lua: LuaState): number | undefined {
  const length = lua.lengthOf(lua.checkString(1)) * lua.checkInt(2);
  if (length > lua.bytes.length) lua.c.luaD_throw(lua.thread, STATUS_NO_MEMORY);
  return length === 0 ? lua.pushText("") : undefined;
}

/** Redis's build reads the second argument first, and so blames it if both are wrong. */
function secondFirst(lua: LuaState): undefined {
  lua.checkNumber(2);
}

/** This C library leaves the exponent of infinity and NaN unset. */
function frexp(lua: LuaState): number | undefined {
  if (Number.isFinite(lua.checkNumber(1))) return undefined;
  lua.truncate(1);
  return 1 + lua.pushNumber(0);
}

/** Called with the results of a pcall that has failed. The error of redis.call, a table, becomes its text. */
function afterPcall(lua: LuaState): number {
  if (lua.count === 0) throw new LuaFailure("value expected", 1);
  if (lua.argumentType(2) !== LuaType.TABLE) return 2;
  const text = lua.field(lua.word(lua.top), lua.names.err);
  const isText = lua.typeOf(text) === LuaType.STRING || lua.typeOf(text) === LuaType.NUMBER;
  lua.copy(isText ? lua.top : lua.push(), text);
  return isText ? 2 : 3;
}

const CHECKS: Readonly<Record<string, Check>> = {
  collectgarbage,
  load,
  setmetatable,
  tonumber,
  unpack,
  "math.fmod": secondFirst,
  "math.frexp": frexp,
  "math.pow": secondFirst,
  "math.atan2": secondFirst,
  "math.ldexp": secondFirst,
  "string.byte": clampPositions(2, 3),
  "string.find": find,
  "string.gmatch": checkPattern,
  "string.gsub": checkPattern,
  "string.match": (lua) => checkPattern(lua) ?? clampStart(lua),
  "string.rep": rep,
  "string.sub": clampPositions(2, 3),
};

/** Opens the libraries, and returns the table of globals. */
export function openStandardLibraries(lua: LuaState, random: LuaRandom): number {
  const { c, thread } = lua;
  for (const open of [c.luaopen_base, c.luaopen_table, c.luaopen_string, c.luaopen_math]) {
    open(thread);
    lua.truncate(0);
  }
  const globals = lua.word(thread + THREAD_GLOBALS);
  const named = (path: string) =>
    path
      .split(".")
      .reduce((table, name) => lua.word(lua.field(table, lua.constant(name))), globals);
  for (const name of REMOVED) {
    lua.push();
    lua.popInto(globals, name);
  }
  for (const [path, check] of Object.entries(CHECKS)) {
    const checked: HostFunction = () => check(lua) ?? own;
    const own = lua.redirect(named(path), checked);
  }
  lua.redirect(named("pcall"), afterPcall, lua.pointerTo(c.pcallThenHost));
  lua.redirect(named("string.format"), format);
  lua.redirect(named("math.random"), () => random.draw(lua));
  lua.redirect(named("math.randomseed"), () => random.seed(lua));
  return globals;
}
