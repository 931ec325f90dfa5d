/**
 * The library `cjson` and its settings (https://www.kyne.au/~mark/software/lua-cjson-manual.html).
 *
 * cjson.new() makes a library with settings of its own. They lie in a table that is the upvalue of its functions.
 */
import { CLOSURE_UPVALUE, LuaType, TABLE_ARRAY, VALUE_BYTES } from "../lua-layout.ts";
import { type HostFunction, LuaFailure, type LuaState } from "../lua-state.ts";
import { JsonDecoder } from "./json-decoder.ts";
import { JsonEncoder } from "./json-encoder.ts";

interface Setting {
  readonly index: number;
  readonly initial: number;
  /** A setting is one of these words, or else an integer in a range. */
  readonly words?: readonly string[];
  readonly min?: number;
  readonly max?: number;
}

const SWITCH = ["off", "on"];
const SETTINGS = {
  convertsSparse: { index: 0, initial: 0, words: SWITCH },
  sparseRatio: { index: 1, initial: 2, min: 0 },
  sparseSafe: { index: 2, initial: 10, min: 0 },
  encodeDepth: { index: 3, initial: 1000 },
  decodeDepth: { index: 4, initial: 1000 },
  precision: { index: 5, initial: 14, max: 14 },
  keepsBuffer: { index: 6, initial: 1, words: SWITCH },
  encodesInvalid: { index: 7, initial: 0, words: [...SWITCH, "null"] },
  decodesInvalid: { index: 8, initial: 1, words: SWITCH },
  marksArrays: { index: 9, initial: 0, words: SWITCH },
} satisfies Record<string, Setting>;
/** Nesting ends here whatever the settings say, well before the stack of JavaScript does. */
const DEPTH_MAX = 2500;

function placeOf(lua: LuaState, { index }: Setting): number {
  const table = lua.word(lua.word(lua.argument(0)) + CLOSURE_UPVALUE);
  return lua.word(table + TABLE_ARRAY) + index * VALUE_BYTES;
}

function get(lua: LuaState, setting: Setting): number {
  return lua.numberOf(placeOf(lua, setting));
}

function readSetting(
  lua: LuaState,
  index: number,
  { words, min = 1, max = 2 ** 31 - 1 }: Setting,
): number {
  if (words === undefined) {
    const integer = lua.checkInt(index);
    if (integer < min || integer > max)
      throw new LuaFailure(`expected integer between ${min} and ${max}`, 1);
    return integer;
  }
  if (lua.argumentType(index) === LuaType.BOOLEAN) return lua.word(lua.argument(index));
  const word = lua.textAt(lua.startOf(lua.checkString(index)));
  if (!words.includes(word)) throw new LuaFailure(`invalid option '${word}'`, index);
  return words.indexOf(word);
}

/** A function that changes the settings for which it gets arguments, and returns all of them. */
function configure(...settings: Setting[]): HostFunction {
  return (lua) => {
    if (lua.count > settings.length)
      throw new LuaFailure("found too many arguments", settings.length + 1);
    for (const [at, setting] of settings.entries()) {
      const value = lua.has(at + 1) ? readSetting(lua, at + 1, setting) : get(lua, setting);
      lua.setNumber(placeOf(lua, setting), value);
      if (setting.words === undefined) lua.pushNumber(value);
      else if (value < SWITCH.length) lua.pushBoolean(value === 1);
      else lua.pushText(setting.words[value]!);
    }
    return settings.length;
  };
}

function encode(lua: LuaState): number {
  if (lua.count !== 1) throw new LuaFailure("expected 1 argument", 1);
  const encoder = new JsonEncoder(lua, {
    convertsSparse: get(lua, SETTINGS.convertsSparse) === 1,
    sparseRatio: get(lua, SETTINGS.sparseRatio),
    sparseSafe: get(lua, SETTINGS.sparseSafe),
    depthMax: Math.min(DEPTH_MAX, get(lua, SETTINGS.encodeDepth)),
    precision: get(lua, SETTINGS.precision) | 0,
    invalidNumbers: SETTINGS.encodesInvalid.words[get(lua, SETTINGS.encodesInvalid) | 0]!,
  });
  lua.scratchLength = 0;
  encoder.append(lua.argument(1), 0);
  lua.setScratch(lua.push());
  return 1;
}

function decode(lua: LuaState): number {
  if (lua.count !== 1) throw new LuaFailure("expected 1 argument", 1);
  const text = lua.checkString(1);
  const start = lua.startOf(text);
  if (lua.lengthOf(text) >= 2 && (lua.bytes[start] === 0 || lua.bytes[start + 1] === 0))
    throw new LuaFailure("JSON parser does not support UTF-16 or UTF-32");
  const depthMax = Math.min(DEPTH_MAX, get(lua, SETTINGS.decodeDepth));
  const isLenient = get(lua, SETTINGS.decodesInvalid) === 1;
  const marksArrays = get(lua, SETTINGS.marksArrays) === 1;
  new JsonDecoder(lua, start, depthMax, isLenient, marksArrays).decode(lua.push());
  return 1;
}

const FUNCTIONS: Readonly<Record<string, HostFunction>> = {
  encode,
  decode,
  encode_sparse_array: configure(
    SETTINGS.convertsSparse,
    SETTINGS.sparseRatio,
    SETTINGS.sparseSafe,
  ),
  encode_max_depth: configure(SETTINGS.encodeDepth),
  decode_max_depth: configure(SETTINGS.decodeDepth),
  encode_number_precision: configure(SETTINGS.precision),
  encode_keep_buffer: configure(SETTINGS.keepsBuffer),
  encode_invalid_numbers: configure(SETTINGS.encodesInvalid),
  decode_invalid_numbers: configure(SETTINGS.decodesInvalid),
  decode_array_with_array_mt: configure(SETTINGS.marksArrays),
  new: pushCjson,
};

/** Pushes a library with the initial settings. */
export function pushCjson(lua: LuaState): number {
  const library = lua.pushLibrary({ _NAME: "cjson", _VERSION: "2.1.0" });
  lua.set(lua.push(), LuaType.LIGHT_USERDATA, 0);
  lua.popInto(library, "null");
  const all = Object.values(SETTINGS);
  const first = lua.setArray(lua.push(), all.length);
  for (const { index, initial } of all) lua.setNumber(first + index * VALUE_BYTES, initial);
  const settings = lua.word(lua.top);
  for (const [name, run] of Object.entries(FUNCTIONS)) {
    lua.set(lua.push(), LuaType.TABLE, settings);
    lua.pushFunction(run, 1);
    lua.popInto(library, name);
  }
  lua.pop();
  return 1;
}
