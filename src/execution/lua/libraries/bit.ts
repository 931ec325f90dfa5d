/** The library `bit`: operations on 32-bit integers (https://bitop.luajit.org/api.html). */
import { Cell } from "../lua-layout.ts";
import type { HostFunction, LuaLibrary, LuaState } from "../lua-state.ts";

/** Adding this leaves the rounded integer in the low bits of a double. */
const ROUNDER = 2 ** 52 + 2 ** 51;

function bits(lua: LuaState, index: number): number {
  lua.setDouble(Cell.VALUE, lua.checkNumber(index) + ROUNDER);
  return lua.word(Cell.VALUE);
}

function unary(operate: (x: number) => number): HostFunction {
  return (lua) => lua.pushNumber(operate(bits(lua, 1)));
}

function shift(operate: (x: number, count: number) => number): HostFunction {
  return (lua) => lua.pushNumber(operate(bits(lua, 1), bits(lua, 2)) | 0);
}

function fold(operate: (x: number, y: number) => number): HostFunction {
  return (lua) => {
    let result = bits(lua, 1);
    for (let index = lua.count; index > 1; index--) result = operate(result, bits(lua, index));
    return lua.pushNumber(result);
  };
}

function tohex(lua: LuaState): number {
  const all = (bits(lua, 1) >>> 0).toString(16).padStart(8, "0");
  const count = lua.count < 2 ? 8 : bits(lua, 2);
  const digits = all.slice(8 - Math.min(8, Math.abs(count)));
  return lua.pushText(count < 0 ? digits.toUpperCase() : digits);
}

export const BIT: LuaLibrary = {
  tobit: unary((x) => x),
  bnot: unary((x) => ~x),
  band: fold((x, y) => x & y),
  bor: fold((x, y) => x | y),
  bxor: fold((x, y) => x ^ y),
  lshift: shift((x, count) => x << count),
  rshift: shift((x, count) => x >>> count),
  arshift: shift((x, count) => x >> count),
  rol: shift((x, count) => (x << count) | (x >>> -count)),
  ror: shift((x, count) => (x >>> count) | (x << -count)),
  bswap: unary((x) => (x >>> 24) | ((x >>> 8) & 0xff00) | ((x & 0xff00) << 8) | (x << 24)),
  tohex,
};
