/** math.random and math.randomseed on the generator lrand48 of POSIX, so that a seed gives the numbers that it gives in Redis. */
import { LuaFailure, type LuaState } from "../lua-state.ts";

const HALF = 2 ** 24;
const FACTOR_HIGH = 0x5de;
const FACTOR_LOW = 0xece66d;
const ADDEND = 0xb;
const RANDOM_MAX = 2 ** 31 - 1;

export class LuaRandom {
  /** 48 bits. Setting it back makes a script that runs again draw the same numbers. */
  state = 0x1234abcd330e;

  seed(lua: LuaState): number {
    this.state = (lua.checkInt(1) >>> 0) * 0x10000 + 0x330e;
    return 0;
  }

  draw(lua: LuaState): number {
    const share = (this.#next() % RANDOM_MAX) / RANDOM_MAX;
    if (lua.count === 0) return lua.pushNumber(share);
    if (lua.count > 2) throw new LuaFailure("wrong number of arguments");
    const low = lua.count === 2 ? lua.checkInt(1) : 1;
    const high = lua.checkInt(lua.count);
    if (low > high) throw new LuaFailure("interval is empty", lua.count);
    return lua.pushNumber(Math.floor(share * ((high - low + 1) | 0)) + low);
  }

  /** Multiplies in halves, whose products are exact. */
  #next(): number {
    const high = Math.floor(this.state / HALF);
    const low = this.state - high * HALF;
    const middle = (high * FACTOR_LOW + low * FACTOR_HIGH) % HALF;
    this.state = (middle * HALF + low * FACTOR_LOW + ADDEND) % (HALF * HALF);
    return Math.floor(this.state / 2 ** 17);
  }
}
