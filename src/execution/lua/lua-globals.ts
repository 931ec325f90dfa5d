/**
 * The global names that scripts and functions see. All their tables are read-only, so one run leaves nothing for the next.
 *
 * Scripts share one table of globals. Each library of functions has its own: it holds a small `redis` while the library is loaded,
 * and everything but KEYS and ARGV afterwards.
 */
import { BIT } from "./libraries/bit.ts";
import { pushCjson } from "./libraries/cjson.ts";
import { CMSGPACK } from "./libraries/cmsgpack.ts";
import type { LuaRandom } from "./libraries/random.ts";
import type { RedisLibrary } from "./libraries/redis.ts";
import { openStandardLibraries } from "./libraries/standard.ts";
import { STRUCT } from "./libraries/struct.ts";
import { LuaType, REGISTRY_INDEX, SHARED_STRING_METATABLE, TABLE_METATABLE } from "./lua-layout.ts";
import { type HostFunction, LuaFailure, type LuaLibrary, type LuaState } from "./lua-state.ts";

function missingGlobal(lua: LuaState): never {
  if (!lua.toText(2))
    throw new LuaFailure("Second argument to luaProtectedTableError must be a string or number");
  throw new LuaFailure(
    `Script attempted to access nonexistent global variable '${lua.textAt(lua.startOf(lua.argument(2)))}'`,
  );
}

interface GlobalParts {
  readonly redis: RedisLibrary;
  readonly random: LuaRandom;
  readonly register: HostFunction;
  /** Libraries that Redis 7.0 lacks, by name. */
  readonly further: Readonly<Record<string, LuaLibrary>>;
}

export class LuaGlobals {
  readonly #lua: LuaState;
  /** The globals of scripts, and the values of KEYS and ARGV in them. */
  readonly table: number;
  readonly keys: number;
  readonly arguments: number;
  /** The metatable that makes reading an unknown name an error. */
  readonly #strict: number;
  readonly #redisWhileLoading: number;
  readonly #redisInFunctions: number;

  constructor(lua: LuaState, { redis, random, register, further }: GlobalParts) {
    this.#lua = lua;
    const table = openStandardLibraries(lua, random);
    this.table = table;
    pushCjson(lua);
    lua.popInto(table, "cjson");
    const libraries = {
      struct: STRUCT,
      cmsgpack: CMSGPACK,
      bit: BIT,
      ...further,
      KEYS: {},
      ARGV: {},
    };
    for (const [name, members] of Object.entries(libraries)) {
      lua.pushLibrary(members);
      lua.popInto(table, name);
    }
    this.#setRedis(table, this.#keep(redis.inScripts));
    this.keys = lua.field(table, lua.constant("KEYS"));
    this.arguments = lua.field(table, lua.constant("ARGV"));
    this.#strict = this.#keep({ __index: missingGlobal });
    this.#redisInFunctions = this.#keep(redis.inFunctions);
    this.#redisWhileLoading = this.#keep({ ...redis.whileLoading, register_function: register });
    this.#seal(this.#redisWhileLoading);
    this.#seal(table);
    lua.setReadOnly(lua.word(lua.shared + SHARED_STRING_METATABLE), true);
    for (let at = lua.next(table, -1); at >= 0; at = lua.next(table, at)) {
      const value = lua.valueAt(table, at);
      if (lua.typeOf(value) === LuaType.TABLE) lua.setReadOnly(lua.word(value), true);
    }
  }

  /** Pushes the globals for a library that is about to be loaded, and returns them. */
  pushForLibrary(): number {
    const table = this.#lua.setTable(this.#lua.push());
    this.#setRedis(table, this.#redisWhileLoading);
    this.#seal(table);
    return table;
  }

  /** Completes the globals of a library that has been loaded. */
  complete(table: number): void {
    const lua = this.#lua;
    lua.setReadOnly(table, false);
    for (let at = lua.next(this.table, -1); at >= 0; at = lua.next(this.table, at)) {
      const value = lua.valueAt(this.table, at);
      if (value !== this.keys && value !== this.arguments)
        lua.copy(lua.place(table, lua.keyAt(this.table, at)), value);
    }
    this.#setRedis(table, this.#redisInFunctions);
    this.#setField(table, "_G", table);
    this.#seal(table);
  }

  /** Scripts for Valkey call it `server`. */
  #setRedis(table: number, library: number): void {
    this.#setField(table, "redis", library);
    this.#setField(table, "server", library);
  }

  #setField(table: number, name: string, inner: number): void {
    this.#lua.set(this.#lua.push(), LuaType.TABLE, inner);
    this.#lua.popInto(table, name);
  }

  #seal(table: number): void {
    this.#lua.setWord(table + TABLE_METATABLE, this.#strict);
    this.#lua.touch(table);
    this.#lua.setReadOnly(table, true);
  }

  /** Returns a read-only table that is never collected. */
  #keep(members: LuaLibrary): number {
    const lua = this.#lua;
    const table = lua.pushLibrary(members);
    lua.setReadOnly(table, true);
    lua.c.luaL_ref(lua.thread, REGISTRY_INDEX);
    return table;
  }
}
