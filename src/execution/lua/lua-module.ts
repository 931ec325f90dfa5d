/**
 * Loads Lua 5.1 as WebAssembly, and changes the module in memory before it is compiled:
 *
 * - Errors are WebAssembly exceptions. No JavaScript lies between Lua's frames, so a script can be suspended anywhere.
 * - Instructions, pattern matching, sorting and copying use up fuel. Without fuel, the host's tick() decides how to go on.
 * - Tables can be read-only, compiled chunks are refused, and integers are cut as in a 64-bit build: all as in Redis.
 * - Small objects come from free lists, and the host converts numbers (`npm run bench -- scripts`).
 *
 * No import opens, reads or writes anything, or tells the time. An instance has all its memory from the start, so views of it
 * stay valid. Only pages that were touched are resident.
 */
import luaPath from "wasmoon-lua5.1/dist/liblua5.1.wasm" with { type: "file" };
import { assert } from "../../base/assert.ts";
import { readProgramFile } from "../../base/disk/program-file.ts";
import {
  CFunction as C,
  Cell,
  HostImport,
  IMPORT_COUNT,
  JUMP_BYTES,
  JUMP_STATUS,
  LUA_FILE_SHA256,
  LuaType,
  MARK_READ_ONLY,
  MATCH_END,
  OBJECT_MARKS,
  Signature,
  STATUS_NO_MEMORY,
  STRING_LENGTH,
  THREAD_BASE,
  THREAD_JUMP,
  THREAD_TOP,
  VALUE_TYPE,
} from "./lua-layout.ts";
import { WasmEditor } from "./wasm-editor.ts";

export const READ_ONLY_TABLE = "Attempt to modify a readonly table";

/** The answers of tick(). */
export const Tick = { GO_ON: 0, SUSPEND: 1, STOP: 2 } as const;

/**
 * The answers of call() besides a number of results. Any other negative number −n runs the C function n in its place.
 * AGAIN: tick, then call again. RAISE: the error is on top of the stack. BAD_ARGUMENT: the error is in the cells.
 */
export const HostResult = { AGAIN: -1, RAISE: -2, BAD_ARGUMENT: -3 } as const;

export interface LuaImports {
  /** Runs the host's function that `thread` calls. */
  call(thread: number): number;
  tick(): number;
  suspend(): Promise<void>;
  /** Called at the end of runAndFinish(), before its promise resolves, and before a LuaPanic. Returns `status`. */
  finish(status: number): number;
  /** As sprintf and luaO_str2d. Both return −1 to leave the work to the C library. */
  formatNumber(target: number, format: number, argument: number): number;
  parseNumber(text: number, target: number): number;
}

const EXPORTED = [
  "luaC_step",
  "luaD_throw",
  "luaH_get",
  "luaH_new",
  "luaH_set",
  "luaH_setnum",
  "luaO_str2d",
  "luaS_newlstr",
  "sprintf",
] as const;

type ExportName =
  | (typeof EXPORTED)[number]
  | `lua_${"checkstack" | "concat" | "getinfo" | "getstack" | "pcall" | "pushcclosure" | "setfenv" | "sethook" | "tolstring"}`
  | `luaL_${"loadbuffer" | "newstate" | "ref" | "unref" | "where"}`
  | `luaopen_${"base" | "math" | "string" | "table"}`
  | "__wasm_call_ctors"
  | "realloc"
  | "callHost"
  | "countHook"
  | "pcallThenHost"
  | "runAndFinish";

export type LuaExports = Readonly<Record<ExportName, (...args: number[]) => number>> & {
  readonly memory: WebAssembly.Memory;
  readonly __indirect_function_table: WebAssembly.Table;
};

/** WebAssembly's promise integration, for which TypeScript has no types yet. */
export const { promising, Suspending } = WebAssembly as unknown as {
  promising(run: (...args: number[]) => number): (...args: number[]) => Promise<number>;
  Suspending: new (wait: () => Promise<void>) => () => void;
};

/** Lua has called exit(), since it ran out of memory outside of a protected call. The instance is of no further use. */
export class LuaPanic extends Error {
  override readonly name = "LuaPanic";
}

const PAGE_BYTES = 65_536;
/** Objects up to this size come from free lists, one for each multiple of 16 bytes. */
const SMALL_BYTES_MAX = 512;
const SMALL_BLOCK_BYTES = 32_768;
/** More bytes than this are copied, or taken from the system, in steps. */
const STEP_BYTES = 1 << 20;

const load = (cell: number) => `i32.const 0 i32.load ${cell}`;
const store = (cell: number, value: string) => `i32.const 0 ${value} i32.store ${cell}`;

/** Adds tick(canStop), and returns its index. A stop is an error of memory, for which Lua runs no handler. */
function addTick(editor: WasmEditor): number {
  return editor.add(
    Signature.ONE,
    `
    ${load(Cell.THREAD)} i32.eqz br_if 0
    loop
      i32.const 0 call ${HostImport.tick} local.tee 1 i32.const ${Tick.SUSPEND} i32.eq
      if call ${HostImport.suspend} br 1 end
    end
    local.get 1 i32.const ${Tick.STOP} i32.eq local.get 0 i32.and
    if ${load(Cell.THREAD)} i32.const ${STATUS_NO_MEMORY} call ${C.luaD_throw} end`,
    1,
  );
}

/** Code that uses `cost` fuel. `canStop`: Lua's state allows an error at this place. */
function burn(tick: number, cost: string, canStop: boolean): string {
  return `
    ${store(Cell.FUEL, `${load(Cell.FUEL)} ${cost} i32.sub`)}
    ${load(Cell.FUEL)} i32.const 0 i32.lt_s if i32.const ${Number(canStop)} call ${tick} end`;
}

function useExceptions(editor: WasmEditor, tick: number): void {
  editor.addTag(Signature.NONE);
  editor.replace(C.longjmp, "throw 0");
  // Parameters: thread, function, its argument. Locals: the jump buffer on the C stack, the outer buffer, the outer thread.
  editor.replace(
    C.luaD_rawrunprotected,
    `
    global.get 0 i32.const ${JUMP_BYTES} i32.sub local.tee 3 global.set 0
    local.get 3 i32.const 0 i32.store ${JUMP_STATUS}
    local.get 0 i32.load ${THREAD_JUMP} local.set 4
    local.get 0 local.get 3 i32.store ${THREAD_JUMP}
    ${load(Cell.THREAD)} local.set 5
    ${store(Cell.THREAD, "local.get 0")}
    block try_table 0 0
      ;; A new coroutine may end before its first hook, so each call pays in advance.
      ${burn(tick, "i32.const 100", true)}
      local.get 0 local.get 2 local.get 1 call_indirect ${Signature.TWO} 0
    end end
    ${store(Cell.THREAD, "local.get 5")}
    ${store(Cell.IS_IN_HOST, "i32.const 0")}
    local.get 0 local.get 4 i32.store ${THREAD_JUMP}
    local.get 3 i32.const ${JUMP_BYTES} i32.add global.set 0
    local.get 3 i32.load ${JUMP_STATUS}`,
    3,
  );
}

function meterWork(editor: WasmEditor, tick: number): void {
  const byLength = "local.get 2 i32.const 3 i32.shr_u i32.const 4 i32.add";
  editor.export("countHook", editor.add(Signature.TWO, `i32.const 1 call ${tick}`));
  for (const index of [C.luaS_newlstr, C.memchr]) editor.prepend(index, burn(tick, byLength, true));
  // One step of the matcher may read the rest of its subject, and one comparison a whole string.
  const byRest = `local.get 0 i32.load ${MATCH_END} local.get 1 i32.sub i32.const 9 i32.shr_u i32.const 4 i32.add`;
  editor.prepend(C.match, burn(tick, byRest, true));
  editor.prepend(
    C.luaV_lessthan,
    `
    local.get 1 i32.load ${VALUE_TYPE} i32.const ${LuaType.STRING} i32.eq
    if ${burn(tick, `local.get 1 i32.load 0 i32.load ${STRING_LENGTH}`, true)} end`,
  );
  for (const index of [C.matchbracketclass, C.lua_lessthan, C.lua_rawseti])
    editor.prepend(index, burn(tick, "i32.const 4", true));
  // Parameters: target, source, length.
  const copyInSteps = editor.add(
    Signature.THREE,
    `
    local.get 2 i32.const ${STEP_BYTES} i32.gt_u
    if loop
      local.get 2 i32.const ${STEP_BYTES} i32.sub local.tee 2 local.get 0 i32.add
      local.get 2 local.get 1 i32.add i32.const ${STEP_BYTES} memory.copy
      i32.const 0 call ${tick}
      local.get 2 i32.const ${STEP_BYTES} i32.gt_u br_if 0
    end end
    local.get 0 local.get 1 local.get 2 memory.copy`,
  );
  for (const index of [C.luaS_newlstr, C.luaV_concat, C.realloc])
    editor.substitute(index, "memory.copy", `call ${copyInSteps}`);
  // A table that grows, and the collector, may be suspended but not left half done.
  for (const index of [C.newkey, C.l_alloc])
    editor.prepend(index, burn(tick, "i32.const 4", false));
}

function addHostCalls(editor: WasmEditor, tick: number): void {
  const callHost = editor.add(
    Signature.ONE_TO_INT,
    `
    loop
      ${burn(tick, "i32.const 40", true)}
      ${store(Cell.IS_IN_HOST, "i32.const 1")}
      local.get 0 call ${HostImport.call} local.set 1
      ${store(Cell.IS_IN_HOST, "i32.const 0")}
      ${load(Cell.IS_TICK_DUE)} if i32.const 1 call ${tick} end
      local.get 1 i32.const 0 i32.ge_s if local.get 1 return end
      local.get 1 i32.const ${HostResult.AGAIN} i32.eq if i32.const 1 call ${tick} br 1 end
    end
    local.get 1 i32.const ${HostResult.RAISE} i32.eq if local.get 0 call ${C.lua_error} return end
    local.get 1 i32.const ${HostResult.BAD_ARGUMENT} i32.eq
    if local.get 0 ${load(Cell.BAD_ARGUMENT)} ${load(Cell.BAD_ARGUMENT_TEXT)} call ${C.luaL_argerror} return end
    local.get 0 i32.const 0 local.get 1 i32.sub call_indirect ${Signature.ONE_TO_INT} 0`,
    1,
  );
  editor.export("callHost", callHost);
  // Lua's pcall. The host is called after a failure, and if there is nothing to call.
  const pcallThenHost = `
    local.get 0 i32.load ${THREAD_TOP} local.get 0 i32.load ${THREAD_BASE} i32.gt_u
    if
      local.get 0 call ${C.luaB_pcall}
      local.get 0 i32.load ${THREAD_BASE} i32.load 0 br_if 1 drop
    end
    local.get 0 call ${callHost}`;
  editor.export("pcallThenHost", editor.add(Signature.ONE_TO_INT, pcallThenHost));
  // Parameters: thread, number of arguments. One result; the handler of errors is the first value of the stack.
  const run = `local.get 0 local.get 1 i32.const 1 i32.const 1 call ${C.lua_pcall} call ${HostImport.finish}`;
  editor.export("runAndFinish", editor.add(Signature.TWO_TO_INT, run));
}

function behaveAsInRedis(editor: WasmEditor): void {
  const refuseReadOnly = `
    local.get 1 i32.load8_u ${OBJECT_MARKS} i32.const ${MARK_READ_ONLY} i32.and
    if local.get 0 i32.const ${Cell.READ_ONLY_TEXT} i32.const 0 call ${C.luaG_runerror} end`;
  editor.prepend(C.luaH_set, refuseReadOnly);
  editor.prepend(C.luaH_setnum, refuseReadOnly);
  // Lua trusts a compiled chunk blindly. Its first byte now is a syntax error.
  editor.substitute(C.f_parser, "i32.const 27 i32.eq", "drop i32.const 0");
  // Every byte of a string below 64 KiB counts for its hash, which decides the order of `pairs`.
  editor.substitute(C.luaS_newlstr, "i32.const 5 i32.shr_u", "i32.const 16 i32.shr_u");
  const wide = `local.get 0 local.get 1 call ${C.lua_tonumber} i64.trunc_sat_f64_s`;
  editor.replace(
    C.lua_tointeger,
    `${wide} i32.wrap_i64 i32.const 0 ${wide} i64.const ${2n ** 63n - 1n} i64.lt_s select`,
  );
}

/** Adds touch(block, size), which returns the block. The system's work for 100 MB of new pages would be one step of 50 ms. */
function addTouch(editor: WasmEditor, tick: number): number {
  return editor.add(
    Signature.TWO_TO_INT,
    `
    local.get 0 i32.const 0 local.get 1 i32.const ${STEP_BYTES} i32.gt_u select
    if loop
      local.get 0 local.get 2 i32.add local.tee 3 local.get 3 i32.load 0 i32.store 0
      ${burn(tick, "i32.const 500", false)}
      local.get 2 i32.const 4096 i32.add local.tee 2 local.get 1 i32.lt_u br_if 0
    end end
    local.get 0`,
    2,
  );
}

function useFreeLists(editor: WasmEditor, tick: number): void {
  const touch = addTouch(editor, tick);
  const isLarge = (local: number) => `local.get ${local} i32.const ${SMALL_BYTES_MAX} i32.gt_u`;
  const rounded = (local: number) =>
    `local.get ${local} i32.const 15 i32.add i32.const -16 i32.and`;
  const listOf = (local: number) => `${rounded(local)} i32.const 2 i32.shr_u`;
  // Parameter: size. Locals: list, object.
  const allocate = editor.add(
    Signature.ONE_TO_INT,
    `
    ${isLarge(0)} if local.get 0 call ${C.malloc} local.get 0 call ${touch} return end
    ${listOf(0)} local.tee 1 i32.load ${Cell.FREE_LISTS} local.tee 2
    if local.get 1 local.get 2 i32.load 0 i32.store ${Cell.FREE_LISTS} local.get 2 return end
    ${load(Cell.SMALL_NEXT)} local.tee 2 ${rounded(0)} i32.add ${load(Cell.SMALL_END)} i32.gt_u
    if
      i32.const ${SMALL_BLOCK_BYTES} call ${C.malloc} local.tee 2 i32.eqz if i32.const 0 return end
      ${store(Cell.SMALL_END, `local.get 2 i32.const ${SMALL_BLOCK_BYTES} i32.add`)}
    end
    ${store(Cell.SMALL_NEXT, `local.get 2 ${rounded(0)} i32.add`)}
    local.get 2`,
    2,
  );
  // Parameters: unused, old object, old size, new size. Local: new object.
  editor.replace(
    C.l_alloc,
    `
    ${isLarge(2)} ${isLarge(3)} i32.and if local.get 1 local.get 3 call ${C.realloc} local.get 3 call ${touch} return end
    local.get 3
    if
      local.get 3 call ${allocate} local.tee 4 i32.eqz if i32.const 0 return end
      local.get 2 i32.eqz if local.get 4 return end
      local.get 4 local.get 1 local.get 2 local.get 3 local.get 2 local.get 3 i32.lt_u select memory.copy
    end
    ${isLarge(2)} if local.get 1 call ${C.free} local.get 4 return end
    local.get 2
    if
      local.get 1 ${listOf(2)} i32.load ${Cell.FREE_LISTS} i32.store 0
      ${listOf(2)} local.get 1 i32.store ${Cell.FREE_LISTS}
    end
    local.get 4`,
    1,
  );
}

function shortenCLibrary(editor: WasmEditor): void {
  const three = "local.get 0 local.get 1 local.get 2";
  editor.prepend(
    C.sprintf,
    `${three} call ${HostImport.formatNumber} i32.const 0 i32.ge_s br_if 0`,
  );
  editor.prepend(
    C.memcmp,
    `
    block loop
      local.get 2 i32.const 8 i32.lt_u br_if 1
      local.get 0 i64.load 0 local.get 1 i64.load 0 i64.ne br_if 1
      local.get 0 i32.const 8 i32.add local.set 0
      local.get 1 i32.const 8 i32.add local.set 1
      local.get 2 i32.const 8 i32.sub local.set 2
      br 0
    end end`,
  );
  // Local 2 is the function's own, and must be 0 again.
  editor.prepend(
    C.luaO_str2d,
    `
    local.get 0 local.get 1 call ${HostImport.parseNumber} local.tee 2
    local.get 2 i32.const 0 i32.ge_s br_if 0
    drop i32.const 0 local.set 2`,
  );
}

function compileLua(): WebAssembly.Module {
  const file = readProgramFile(luaPath);
  assert(
    Bun.SHA256.hash(file, "hex") === LUA_FILE_SHA256,
    "wasmoon-lua5.1 is not the version that package.json names: run npm ci",
  );
  const editor = new WasmEditor(file, IMPORT_COUNT);
  const tick = addTick(editor);
  useExceptions(editor, tick);
  behaveAsInRedis(editor);
  useFreeLists(editor, tick);
  shortenCLibrary(editor);
  meterWork(editor, tick);
  addHostCalls(editor, tick);
  for (const name of EXPORTED) editor.export(name, C[name]);
  return new WebAssembly.Module(new Uint8Array(editor.encode()));
}

let compiled: WebAssembly.Module | undefined;

/** Makes an instance whose memory ends at `memoryBytes`. REQUIRES: at least 21 MiB. */
export function instantiateLua(host: LuaImports, memoryBytes: number): LuaExports {
  compiled ??= compileLua();
  const panic = (): never => {
    host.finish(STATUS_NO_MEMORY);
    throw new LuaPanic("not enough memory");
  };
  const wanted = WebAssembly.Module.imports(compiled);
  const functions: Record<string, CallableFunction> = Object.fromEntries(
    wanted.map(({ name }) => [name, panic]),
  );
  // There is no environment, and no more memory.
  functions["environ_sizes_get"] = () => 1;
  functions["emscripten_resize_heap"] = () => 0;
  const own = { ...host, suspend: new Suspending(host.suspend) };
  for (const [name, index] of Object.entries(HostImport))
    functions[wanted[index]!.name] = own[name as keyof LuaImports];
  const instance = new WebAssembly.Instance(compiled, {
    env: functions,
    wasi_snapshot_preview1: functions,
  });
  const exports = instance.exports as LuaExports;
  const { memory } = exports;
  memory.grow(Math.floor((memoryBytes - memory.buffer.byteLength) / PAGE_BYTES));
  Buffer.from(memory.buffer).write(READ_ONLY_TABLE, Cell.READ_ONLY_TEXT);
  // No tick comes before the host is ready for it.
  new Int32Array(memory.buffer)[Cell.FUEL >> 2] = 2 ** 30;
  exports.__wasm_call_ctors();
  return exports;
}
