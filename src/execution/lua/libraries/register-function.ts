/** redis.register_function, by which a library declares its functions while it is loaded. */
import { LuaType, REGISTRY_INDEX } from "../lua-layout.ts";
import { numberText } from "../lua-numbers.ts";
import type { LuaState } from "../lua-state.ts";
import { type FunctionDescription, SCRIPT_FLAG_NAMES } from "../script.ts";
import { raise } from "./redis.ts";

export interface CompiledFunction extends FunctionDescription {
  readonly closure: number;
  /** The place in Lua's registry that keeps the closure from being collected. */
  readonly reference: number;
}

type Draft = { -readonly [Name in keyof CompiledFunction]?: CompiledFunction[Name] | undefined };

export const VALID_NAME = /^\w+$/;
export const INVALID_NAME =
  "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long";
const GIVEN = "given to redis.register_function";
const FUNCTIONS_MAX = 4096;
const TEXT_BYTES_MAX = 4096;

/** Returns undefined for a value that is neither a string nor a number. */
export function textOfValue(lua: LuaState, value: number): string | undefined {
  if (lua.typeOf(value) === LuaType.NUMBER) return numberText(lua, value, 14);
  return lua.typeOf(value) === LuaType.STRING ? lua.textOf(value) : undefined;
}

/** Pops a function into Lua's registry. */
export function keepFunction(lua: LuaState, described: FunctionDescription): CompiledFunction {
  return {
    ...described,
    closure: lua.word(lua.top),
    reference: lua.c.luaL_ref(lua.thread, REGISTRY_INDEX),
  };
}

// The functions that fill a draft return the text of a mistake, if there is one.
function readFlags(lua: LuaState, value: number, draft: Draft): string | undefined {
  if (lua.typeOf(value) !== LuaType.TABLE)
    return "flags argument to redis.register_function must be a table representing function flags";
  draft.flags = 0;
  for (let index = 1; ; index++) {
    const flag = lua.element(lua.word(value), index);
    if (lua.typeOf(flag) === LuaType.NIL) return undefined;
    const bit = SCRIPT_FLAG_NAMES.indexOf(textOfValue(lua, flag)?.toLowerCase() ?? "");
    if (bit < 0) return "unknown flag given";
    draft.flags |= 1 << bit;
  }
}

function readField(
  lua: LuaState,
  key: string | undefined,
  value: number,
  draft: Draft,
): string | undefined {
  if (key === undefined) return `named argument key ${GIVEN} is not a string`;
  if (key === "flags") return readFlags(lua, value, draft);
  if (key === "callback") {
    draft.closure = lua.word(value);
    return lua.typeOf(value) === LuaType.FUNCTION
      ? undefined
      : `callback argument ${GIVEN} must be a function`;
  }
  if (key !== "function_name" && key !== "description") return `unknown argument ${GIVEN}`;
  const text = textOfValue(lua, value);
  draft[key === "description" ? key : "name"] = text;
  return text === undefined ? `${key} argument ${GIVEN} must be a string` : undefined;
}

function readNamed(lua: LuaState, draft: Draft): string | undefined {
  if (lua.argumentType(1) !== LuaType.TABLE)
    return "calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).";
  const table = lua.word(lua.argument(1));
  for (let at = lua.next(table, -1); at >= 0; at = lua.next(table, at)) {
    const key = textOfValue(lua, lua.keyAt(table, at))?.toLowerCase();
    const mistake = readField(lua, key, lua.valueAt(table, at), draft);
    if (mistake !== undefined) return mistake;
  }
  if (draft.name === undefined) return "redis.register_function must get a function name argument";
  return draft.closure === undefined
    ? "redis.register_function must get a callback argument"
    : undefined;
}

function readPositional(lua: LuaState, draft: Draft): string | undefined {
  if (lua.count !== 2) return "wrong number of arguments to redis.register_function";
  draft.name = textOfValue(lua, lua.argument(1));
  draft.closure = lua.word(lua.argument(2));
  if (draft.name === undefined) return "first argument to redis.register_function must be a string";
  return lua.argumentType(2) === LuaType.FUNCTION
    ? undefined
    : "second argument to redis.register_function must be a function";
}

/** `registered` has the functions of the library that is being loaded, by name. */
export function registerFunction(
  lua: LuaState,
  registered: Map<string, CompiledFunction> | undefined,
): number {
  if (registered === undefined)
    return raise(lua, "redis.register_function can only be called on FUNCTION LOAD command");
  const draft: Draft = {};
  const mistake = lua.count === 1 ? readNamed(lua, draft) : readPositional(lua, draft);
  if (mistake !== undefined) return raise(lua, mistake);
  const { name = "", description = null, flags = 0, closure } = draft;
  if (
    name.length + (description?.length ?? 0) > TEXT_BYTES_MAX ||
    registered.size === FUNCTIONS_MAX
  )
    return raise(
      lua,
      `a library has at most ${FUNCTIONS_MAX} functions, each with ${TEXT_BYTES_MAX} bytes of name and description`,
    );
  if (!VALID_NAME.test(name)) return raise(lua, INVALID_NAME);
  if (registered.has(name)) return raise(lua, "Function already exists in the library");
  lua.set(lua.push(), LuaType.FUNCTION, closure!);
  registered.set(name, keepFunction(lua, { name, description, flags }));
  return 0;
}
