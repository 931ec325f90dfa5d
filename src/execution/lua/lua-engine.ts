/**
 * One instance of Lua. It compiles scripts and libraries when they are first needed, and runs one script at a time.
 *
 *     run() or runInSlices() ─► reply(), or nothing if the host has stopped the script
 *
 * The first value of the main stack is the handler of errors; the second is the result of the last run. An engine holds nothing
 * that cannot be made again, so one that has failed or grown is simply replaced.
 *
 * Hot: run and reply.
 */
import type { Clock } from "../../base/clock.ts";
import { showProgress } from "../../base/progress.ts";
import type { RedisRelease } from "../../base/redis-version.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import type { LuaRandom } from "./libraries/random.ts";
import { RedisLibrary } from "./libraries/redis.ts";
import {
  type CompiledFunction,
  keepFunction,
  registerFunction,
  textOfValue,
} from "./libraries/register-function.ts";
import { LuaGlobals } from "./lua-globals.ts";
import {
  Cell,
  DEBUG_LINE,
  DEBUG_SOURCE,
  DEBUG_WHAT,
  LuaType,
  REGISTRY_INDEX,
  SHARED_PAUSE,
  SHARED_STEP,
  SHARED_THRESHOLD,
  STRING_BYTES,
  THREAD_HOOK_COUNT,
  THREAD_HOOK_PERIOD,
  VALUE_BYTES,
} from "./lua-layout.ts";
import { instantiateLua, type LuaImports, LuaPanic, promising, Tick } from "./lua-module.ts";
import { formatNumber, parseNumber } from "./lua-numbers.ts";
import { ResultWriter } from "./lua-replies.ts";
import { LuaState, typeName } from "./lua-state.ts";
import {
  FIRST_KEY,
  type FunctionDescription,
  type Invocation,
  type Script,
  type ScriptHost,
  type SuspendingHost,
} from "./script.ts";

const HOOK_BY_COUNT = 8;
const TICK_INSTRUCTIONS = 1000;
const TICK_FUEL = 20_000;
/** One instruction may compare or copy a string as long as the heap. Ticks come so often that so many bytes lie between two. */
const TICK_BYTES = 2 ** 30;
/** Redis's limit for the code of a library outside of its functions. */
const LOAD_MS_MAX = 500;
/** Lua's own pause and step of the collector, in percent. */
const COLLECTOR_PERCENT = 200;

/** By name. A script is one function without a name. */
type Compiled = Map<string, CompiledFunction>;

export interface LuaEngineOptions {
  readonly clock: Clock;
  readonly random: LuaRandom;
  readonly memoryBytes: number;
  /** Read once, when the engine is made. */
  readonly release: RedisRelease;
}

export class LuaEngine {
  readonly #clock: Clock;
  readonly #lua: LuaState;
  readonly #main: number;
  readonly #redis: RedisLibrary;
  readonly #globals: LuaGlobals;
  readonly #results: ResultWriter;
  readonly #compiled = new Map<Buffer, Compiled>();
  /** The script that ran last, and its closure. */
  #script: Script | undefined = undefined;
  #closure = 0;
  #loading: { readonly functions: Compiled; readonly endMs: number } | undefined = undefined;
  #slices: SuspendingHost | undefined = undefined;
  /** The error of the last run, and the source and line at which it failed or was stopped. */
  #error: string | undefined = undefined;
  #place: string | undefined = undefined;
  #isBroken = false;

  constructor({ clock, random, memoryBytes, release }: LuaEngineOptions) {
    const { isRedis74 } = release;
    this.#clock = clock;
    const imports: LuaImports = {
      call: (thread) => lua.dispatch(thread),
      tick: () => this.#tick(),
      suspend: () => this.#slices!.suspend(),
      finish: (status) => {
        this.#slices?.finish();
        return status;
      },
      formatNumber: (target, format, argument) => formatNumber(lua, target, format, argument),
      parseNumber: (text, target) => parseNumber(lua, text, target),
    };
    const lua: LuaState = new LuaState(instantiateLua(imports, memoryBytes));
    this.#lua = lua;
    this.#main = lua.thread;
    this.#redis = new RedisLibrary(lua, release);
    this.#results = new ResultWriter(lua, isRedis74);
    const os = { clock: () => lua.pushNumber(clock.monotonicMs() / 1000) };
    this.#globals = new LuaGlobals(lua, {
      redis: this.#redis,
      random,
      register: () => registerFunction(lua, this.#loading?.functions),
      further: isRedis74 ? { os } : {},
    });
    lua.pushFunction(() => {
      this.#place = this.#placeOf(lua.thread, 1);
      return 1;
    });
    lua.c.lua_sethook(lua.thread, lua.pointerTo(lua.c.countHook), HOOK_BY_COUNT, TICK_INSTRUCTIONS);
  }

  get usedBytes(): number {
    return this.#lua.usedBytes;
  }

  /** Whether the engine should be replaced. WebAssembly gives no memory back in any other way. */
  get isWorn(): boolean {
    return this.#isBroken || this.#lua.peakBytes > this.#lua.bytes.length >> 1;
  }

  /** Compiles a script, or loads a library. Returns its functions, or the text of the error. */
  compile(source: Buffer, isLibrary: boolean): FunctionDescription[] | string {
    try {
      const compiled = this.#compiled.get(source) ?? this.#compile(source, isLibrary);
      if (typeof compiled === "string") return compiled;
      return [...compiled.values()].map(({ name, description, flags }) => ({
        name,
        description,
        flags,
      }));
    } catch (error) {
      return this.#break(error);
    }
  }

  /** Drops what was compiled from `source`. */
  forget(source: Buffer): void {
    if (!this.#isBroken) this.#release(this.#compiled.get(source));
    this.#compiled.delete(source);
    this.#script = undefined;
  }

  run(invocation: Invocation, host: ScriptHost): void {
    try {
      const count = this.#begin(invocation, host);
      if (count >= 0) this.#end(this.#lua.c.lua_pcall(this.#main, count, 1, 1));
    } catch (error) {
      this.#error = this.#break(error);
    }
  }

  /** As run(), but the host may suspend the script. */
  async runInSlices(invocation: Invocation, host: SuspendingHost): Promise<void> {
    this.#slices = host;
    try {
      const count = this.#begin(invocation, host);
      if (count >= 0) this.#end(await promising(this.#lua.c.runAndFinish)(this.#main, count));
    } catch (error) {
      host.finish();
      this.#error = this.#break(error);
    }
    this.#slices = undefined;
  }

  /** Writes the result of the last run, or its error. For a script that was stopped, the caller gives the `error`. */
  reply(writer: ReplyWriter, { name }: Script, error = this.#error): void {
    if (error !== undefined)
      writer.error(
        this.#place === undefined ? error : `${error} script: ${name}, on ${this.#place}.`,
      );
    else if (!this.#results.write(writer, this.#lua.top, this.#redis.protocol))
      writer.error(
        `ERR the result of the script is longer than ${this.#results.bytesMax} bytes: return it in parts`,
      );
  }

  /** Pushes the function and its arguments. Returns their number; −1 if the script cannot be compiled. */
  #begin({ script, request, keyCount }: Invocation, host: ScriptHost): number {
    const lua = this.#lua;
    this.#place = undefined;
    this.#error = script === this.#script ? undefined : this.#select(script);
    if (this.#error !== undefined) return -1;
    this.#reset();
    lua.set(lua.push(), LuaType.FUNCTION, this.#closure);
    const { isFunction } = script;
    this.#copyArguments(
      isFunction ? lua.push() : this.#globals.keys,
      request,
      FIRST_KEY,
      FIRST_KEY + keyCount,
    );
    this.#copyArguments(
      isFunction ? lua.push() : this.#globals.arguments,
      request,
      FIRST_KEY + keyCount,
      request.count,
    );
    lua.touch(this.#globals.table);
    this.#redis.host = host;
    this.#redis.protocol = 2;
    return isFunction ? 2 : 0;
  }

  /** Finds the script's closure. Returns the text of the error if there is none. */
  #select(script: Script): string | undefined {
    const { source, isFunction, name } = script;
    const compiled = this.#compiled.get(source) ?? this.#compile(source, isFunction);
    if (typeof compiled === "string") return compiled;
    const found = compiled.get(isFunction ? name : "");
    if (found === undefined) return "ERR Function not found";
    this.#script = script;
    this.#closure = found.closure;
    return undefined;
  }

  /** Undoes what the last run has left: its result, and its settings of the collector. */
  #reset(): void {
    const lua = this.#lua;
    lua.truncate(1);
    lua.setWord(lua.shared + SHARED_PAUSE, COLLECTOR_PERCENT);
    lua.setWord(lua.shared + SHARED_STEP, COLLECTOR_PERCENT);
    if (lua.word(lua.shared + SHARED_THRESHOLD) >>> 0 > 4 * lua.usedBytes)
      lua.setWord(lua.shared + SHARED_THRESHOLD, lua.usedBytes);
    lua.collect();
    this.#refuel(this.#main, TICK_INSTRUCTIONS, TICK_FUEL);
  }

  #refuel(thread: number, instructions: number, fuel: number): void {
    this.#lua.setWord(Cell.FUEL, fuel);
    this.#lua.setWord(thread + THREAD_HOOK_PERIOD, instructions);
    this.#lua.setWord(thread + THREAD_HOOK_COUNT, instructions);
  }

  #copyArguments(target: number, request: Request, from: number, to: number): void {
    const lua = this.#lua;
    const { bytes, starts, ends } = request;
    const first = lua.setArray(target, to - from);
    if (from === to) return;
    lua.scratchLength = 0;
    if (request.large.length === 0) {
      // The arguments lie one behind the other, so one copy takes them all.
      lua.append(bytes, starts[from]!, ends[to - 1]!);
      const shift = lua.scratch - starts[from]!;
      for (let index = from, value = first; index < to; index++, value += VALUE_BYTES)
        lua.setString(value, shift + starts[index]!, ends[index]! - starts[index]!);
      return;
    }
    for (let index = from, value = first; index < to; index++, value += VALUE_BYTES) {
      lua.scratchLength = 0;
      request.copyTo(index, lua.bytes, lua.extend(request.byteLength(index)));
      lua.setScratch(value);
    }
  }

  #end(status: number): void {
    this.#lua.thread = this.#main;
    this.#redis.host = undefined;
    if (status !== 0) this.#error = this.#errorText();
  }

  /** The error on top of the stack, as a reply. */
  #errorText(): string {
    const lua = this.#lua;
    const type = lua.typeOf(lua.top);
    if (type === LuaType.BOOLEAN) return `ERR ${lua.word(lua.top) !== 0}`;
    const text =
      type === LuaType.TABLE
        ? (textOfValue(lua, lua.field(lua.word(lua.top), lua.names.err)) ?? "ERR unknown error")
        : `ERR ${textOfValue(lua, lua.top) ?? typeName(type)}`;
    return text.split("\0", 1)[0]!;
  }

  /** Returns the error for a fault that has left Lua in an unknown state. */
  #break(error: unknown): string {
    if (
      !(
        error instanceof LuaPanic ||
        error instanceof RangeError ||
        error instanceof WebAssembly.RuntimeError
      )
    )
      throw error;
    this.#isBroken = true;
    return error instanceof LuaPanic
      ? "ERR not enough memory"
      : `ERR the script has broken Lua, which starts anew: ${error.message}`;
  }

  /** Source and line of the function at `level` of the stack, or of its caller if it is not written in Lua. */
  #placeOf(thread: number, level: number): string | undefined {
    const lua = this.#lua;
    for (const each of [level, level + 1]) {
      if (lua.c.lua_getstack(thread, each, Cell.DEBUG) === 0) return undefined;
      lua.c.lua_getinfo(thread, lua.names.sourceAndLine + STRING_BYTES, Cell.DEBUG);
      if (lua.textAt(lua.word(Cell.DEBUG + DEBUG_WHAT)) !== "C") break;
    }
    return `${lua.textAt(lua.word(Cell.DEBUG + DEBUG_SOURCE))}:${lua.word(Cell.DEBUG + DEBUG_LINE)}`;
  }

  #tick(): number {
    showProgress();
    const lua = this.#lua;
    const thread = lua.word(Cell.THREAD);
    lua.setWord(Cell.IS_TICK_DUE, lua.word(Cell.IS_IN_HOST));
    const isLate = this.#loading !== undefined && this.#clock.monotonicMs() > this.#loading.endMs;
    const answer = isLate
      ? Tick.STOP
      : (this.#redis.host?.tick(lua.word(Cell.IS_IN_HOST) === 0) ?? Tick.GO_ON);
    if (answer === Tick.STOP) {
      if (this.#slices !== undefined) this.#place ??= this.#placeOf(thread, 0);
      // Every further step ticks and fails again, so no pcall holds the script.
      this.#refuel(thread, 1, -1);
    } else this.#refuel(thread, Math.min(TICK_INSTRUCTIONS, TICK_BYTES / lua.usedBytes), TICK_FUEL);
    return answer;
  }

  #compile(source: Buffer, isLibrary: boolean): Compiled | string {
    const lua = this.#lua;
    this.#reset();
    const globals = isLibrary ? this.#globals.pushForLibrary() : 0;
    const name = lua.constant(isLibrary ? "@user_function" : "@user_script") + STRING_BYTES;
    // The end of a first line `#!` stays, and with it the numbers of the lines.
    lua.scratchLength = 0;
    lua.append(
      source,
      source.toString("latin1", 0, 2) === "#!" ? Math.max(0, source.indexOf("\n")) : 0,
      source.length,
    );
    if (lua.c.luaL_loadbuffer(this.#main, lua.scratch, lua.scratchLength, name) !== 0)
      return `ERR Error compiling ${isLibrary ? "function" : "script (new function)"}: ${lua.textAt(lua.startOf(lua.top))}`;
    const compiled = isLibrary
      ? this.#load(globals)
      : new Map([["", keepFunction(lua, { name: "", description: null, flags: 0 })]]);
    if (typeof compiled !== "string") this.#compiled.set(source, compiled);
    return compiled;
  }

  /** Runs the library on top of the stack, which registers its functions. */
  #load(globals: number): Compiled | string {
    const lua = this.#lua;
    const functions: Compiled = new Map();
    const endMs = this.#clock.monotonicMs() + LOAD_MS_MAX;
    lua.set(lua.push(), LuaType.TABLE, globals);
    lua.c.lua_setfenv(this.#main, -2);
    this.#loading = { functions, endMs };
    const status = lua.c.lua_pcall(this.#main, 0, 0, 0);
    this.#loading = undefined;
    if (status === 0) {
      this.#globals.complete(globals);
      return functions;
    }
    this.#release(functions);
    return `ERR Error registering functions: ${this.#clock.monotonicMs() > endMs ? "ERR FUNCTION LOAD timeout" : this.#errorText()}`;
  }

  #release(compiled: Compiled | undefined): void {
    for (const { reference } of compiled?.values() ?? [])
      this.#lua.c.luaL_unref(this.#main, REGISTRY_INDEX, reference);
  }
}
