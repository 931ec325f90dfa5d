/**
 * Lua's stack, and the functions that the host gives to Lua: their arguments, results and errors.
 *
 * A host's function never calls Lua. It fails by throwing a LuaFailure, which becomes Lua's error once JavaScript has left the
 * stack: the handler of an xpcall may run for long, and must be suspendable.
 *
 * Hot: dispatch runs for each call of such a function.
 */
import {
  Cell,
  CLOSURE_CODE,
  CLOSURE_HOST_ID,
  LuaType,
  THREAD_BASE,
  THREAD_TOP,
  VALUE_BYTES,
} from "./lua-layout.ts";
import { LuaMemory } from "./lua-memory.ts";
import { HostResult } from "./lua-module.ts";
import { toLong } from "./lua-numbers.ts";

/** Pushes its results and returns their number, or returns a HostResult. */
export type HostFunction = (lua: LuaState) => number;
export type LuaLibrary = Readonly<Record<string, HostFunction | number | string>>;

const TYPE_NAMES = [
  "nil",
  "boolean",
  "userdata",
  "number",
  "string",
  "table",
  "function",
  "userdata",
  "thread",
];

export const typeName = (type: number): string => TYPE_NAMES[type] ?? "no value";

export class LuaFailure extends Error {
  override readonly name = "LuaFailure";
  /** The number of the argument that is to blame, if one is. */
  readonly argument: number | undefined;

  constructor(message: string, argument?: number) {
    super(message);
    this.argument = argument;
  }
}

/** A failure whose message does not begin with script and line. */
export class PlainFailure extends LuaFailure {}

export class LuaState extends LuaMemory {
  readonly #functions: HostFunction[] = [];
  readonly #callHost = this.pointerTo(this.c.callHost);
  /** The number of arguments of the host's function that runs. */
  count = 0;
  /** The fields by which tables stand for replies. */
  readonly names = {
    err: this.constant("err"),
    ok: this.constant("ok"),
    double: this.constant("double"),
    map: this.constant("map"),
    set: this.constant("set"),
    bigNumber: this.constant("big_number"),
    verbatim: this.constant("verbatim_string"),
    format: this.constant("format"),
    string: this.constant("string"),
    isCounted: this.constant("ignore_error_stats_update"),
    /** The question to lua_getinfo. */
    sourceAndLine: this.constant("Sl"),
  };

  /** Returns a C pointer to an exported function. */
  pointerTo(exported: CallableFunction): number {
    return this.c.__indirect_function_table.grow(1, exported);
  }

  /** LuaImports.call. */
  dispatch(thread: number): number {
    this.thread = thread;
    this.collect();
    const base = this.word(thread + THREAD_BASE);
    this.count = (this.word(thread + THREAD_TOP) - base) >> 4;
    // Most functions take time by the length of their first argument.
    if (this.argumentType(1) === LuaType.STRING) this.burn(this.lengthOf(base) >> 6);
    try {
      return this.#functions[this.word(this.word(base - VALUE_BYTES) + CLOSURE_HOST_ID)]!(this);
    } catch (error) {
      if (error instanceof LuaFailure) return this.#raise(error);
      throw error;
    }
  }

  #raise(failure: LuaFailure): number {
    const { message, argument } = failure;
    this.truncate(0);
    this.c.luaL_where(this.thread, 1);
    this.pushText(message);
    if (argument === undefined) {
      if (!(failure instanceof PlainFailure)) this.c.lua_concat(this.thread, 2);
      return HostResult.RAISE;
    }
    this.setWord(Cell.BAD_ARGUMENT, argument);
    this.setWord(Cell.BAD_ARGUMENT_TEXT, this.startOf(this.top));
    return HostResult.BAD_ARGUMENT;
  }

  /** The value on top of the stack. */
  get top(): number {
    return this.word(this.thread + THREAD_TOP) - VALUE_BYTES;
  }

  /** Pushes nil, and returns that value. A function has room for 20. */
  push(): number {
    const value = this.word(this.thread + THREAD_TOP);
    this.set(value, LuaType.NIL, 0);
    this.setWord(this.thread + THREAD_TOP, value + VALUE_BYTES);
    return value;
  }

  /** As push(), for any number of results. This may move the stack. */
  pushMore(reason: string): number {
    if (this.c.lua_checkstack(this.thread, 2) === 0)
      throw new LuaFailure(`stack overflow (${reason})`);
    return this.push();
  }

  // These three return 1, the number of results.
  pushNumber(number: number): number {
    this.setNumber(this.push(), number);
    return 1;
  }

  pushBoolean(isTrue: boolean): number {
    this.setBoolean(this.push(), isTrue);
    return 1;
  }

  pushText(text: string): number {
    this.setText(this.push(), text);
    return 1;
  }

  pop(): void {
    this.setWord(this.thread + THREAD_TOP, this.top);
  }

  /** Leaves the first `count` values on the stack. */
  truncate(count: number): void {
    this.setWord(this.thread + THREAD_TOP, this.argument(count + 1));
  }

  /** The value at `index` of the stack, from 1 on. */
  argument(index: number): number {
    return this.word(this.thread + THREAD_BASE) + (index - 1) * VALUE_BYTES;
  }

  argumentType(index: number): number {
    return index > this.count ? LuaType.NONE : this.typeOf(this.argument(index));
  }

  /** Whether the argument is there and is not nil. */
  has(index: number): boolean {
    return this.argumentType(index) > LuaType.NIL;
  }

  /** Makes the argument a number if it is a string that spells one. Returns whether it is a number now. */
  toNumber(index: number): boolean {
    const type = this.argumentType(index);
    if (type !== LuaType.STRING) return type === LuaType.NUMBER;
    this.setNumber(Cell.VALUE, 0);
    if (this.c.luaO_str2d(this.startOf(this.argument(index)), Cell.VALUE) === 0) return false;
    this.copy(this.argument(index), Cell.VALUE);
    return true;
  }

  /** Makes the argument a string if it is a number, which may run the collector. Returns whether it is a string now. */
  toText(index: number): boolean {
    if (this.argumentType(index) === LuaType.NUMBER) this.c.lua_tolstring(this.thread, index, 0);
    return this.argumentType(index) === LuaType.STRING;
  }

  checkNumber(index: number): number {
    if (!this.toNumber(index)) throw this.#mismatch(index, "number");
    return this.numberOf(this.argument(index));
  }

  /** The argument as C's `int`. */
  checkInt(index: number): number {
    return toLong(this.checkNumber(index)) | 0;
  }

  /** Returns the argument's value, which is a string. */
  checkString(index: number): number {
    if (!this.toText(index)) throw this.#mismatch(index, "string");
    return this.argument(index);
  }

  #mismatch(index: number, expected: string): LuaFailure {
    return new LuaFailure(`${expected} expected, got ${typeName(this.argumentType(index))}`, index);
  }

  /** Makes the C function `closure` run `run`. Returns the HostResult that runs its former code. */
  redirect(closure: number, run: HostFunction, code = this.#callHost): number {
    const former = this.word(closure + CLOSURE_CODE);
    const known = this.#functions.indexOf(run);
    this.setWord(closure + CLOSURE_CODE, code);
    this.setWord(closure + CLOSURE_HOST_ID, known >= 0 ? known : this.#functions.push(run) - 1);
    return -former;
  }

  /** Pops `upvalues` values, and pushes a function that has them. This may run the collector. */
  pushFunction(run: HostFunction, upvalues = 0): void {
    this.c.lua_pushcclosure(this.thread, this.#callHost, upvalues);
    this.redirect(this.word(this.top), run);
  }

  /** Pops a value into table[name]. */
  popInto(table: number, name: string): void {
    this.copy(this.placeField(table, this.constant(name)), this.top);
    this.touch(table);
    this.pop();
  }

  /** Pushes a table with these members, and returns it. */
  pushLibrary(members: LuaLibrary): number {
    const table = this.setTable(this.push());
    for (const [name, member] of Object.entries(members)) {
      if (typeof member === "function") this.pushFunction(member);
      else if (typeof member === "number") this.pushNumber(member);
      else this.pushText(member);
      this.popInto(table, name);
    }
    return table;
  }
}
