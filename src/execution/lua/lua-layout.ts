/**
 * Where things lie in `liblua5.1.wasm` of the package wasmoon-lua5.1: Lua 5.1, compiled for 32 bits. These numbers hold for the
 * one file with this hash. For another build, read them again from the output of `wasm2wat`.
 */
export const LUA_FILE_SHA256 = "8293dd63b447c3f55ea5a5d0497ae84eb1eb9182fe7b2250ae02a1442c8d2c7b";

export const IMPORT_COUNT = 26;

/** Imports that only the libraries `os` and `io` or replaced functions would call. The host's functions take their places. */
export const HostImport = {
  /** Takes an argument that it ignores: no import has its type. */
  tick: 9,
  parseNumber: 12,
  formatNumber: 18,
  call: 19,
  finish: 21,
  suspend: 25,
} as const;

/** Indexes of functions, by their names in C. */
export const CFunction = {
  lua_lessthan: 45,
  lua_tonumber: 46,
  lua_tointeger: 47,
  lua_rawseti: 76,
  lua_pcall: 80,
  lua_error: 88,
  luaL_argerror: 96,
  l_alloc: 131,
  luaB_pcall: 151,
  luaG_runerror: 227,
  luaD_throw: 230,
  luaD_rawrunprotected: 231,
  f_parser: 242,
  luaC_step: 252,
  luaO_str2d: 346,
  luaS_newlstr: 388,
  match: 401,
  matchbracketclass: 410,
  newkey: 413,
  luaH_get: 414,
  luaH_new: 415,
  luaH_set: 417,
  luaH_setnum: 418,
  luaV_lessthan: 443,
  luaV_concat: 446,
  memchr: 485,
  memcmp: 486,
  sprintf: 493,
  malloc: 538,
  free: 541,
  realloc: 542,
  longjmp: 550,
} as const;

/** Indexes of function types: the number of i32 parameters, and whether an i32 comes back. */
export const Signature = {
  ONE_TO_INT: 0,
  TWO: 2,
  TWO_TO_INT: 3,
  THREE: 5,
  ONE: 6,
  NONE: 12,
} as const;

/** Address of the word that holds the end of the C heap, which only grows. */
export const HEAP_END = 28280;

export const LuaType = {
  NONE: -1,
  NIL: 0,
  BOOLEAN: 1,
  LIGHT_USERDATA: 2,
  NUMBER: 3,
  STRING: 4,
  TABLE: 5,
  FUNCTION: 6,
} as const;

export const REGISTRY_INDEX = -10000;
export const STATUS_NO_MEMORY = 4;

// Offsets of fields in bytes. A value begins with its number or pointer; a node of a table begins with its value.
export const VALUE_TYPE = 8;
export const VALUE_BYTES = 16;
export const NODE_KEY = 16;
export const NODE_NEXT = 28;
export const NODE_BYTES = 32;
export const OBJECT_MARKS = 5;
export const STRING_HASH = 8;
export const STRING_LENGTH = 12;
export const STRING_BYTES = 16;
export const TABLE_NODE_BITS = 7;
export const TABLE_METATABLE = 8;
export const TABLE_ARRAY = 12;
export const TABLE_NODES = 16;
export const TABLE_NEXT_GRAY = 24;
export const TABLE_ARRAY_SIZE = 28;
export const CLOSURE_CODE = 16;
/** Padding in a C closure. It holds the number of the host's function. */
export const CLOSURE_HOST_ID = 20;
export const CLOSURE_UPVALUE = 24;
export const THREAD_TOP = 8;
export const THREAD_BASE = 12;
export const THREAD_SHARED = 16;
export const THREAD_HOOK_PERIOD = 60;
export const THREAD_HOOK_COUNT = 64;
export const THREAD_GLOBALS = 72;
export const THREAD_JUMP = 112;
export const JUMP_STATUS = 160;
export const JUMP_BYTES = 176;
export const SHARED_GRAY_AGAIN = 40;
export const SHARED_THRESHOLD = 64;
export const SHARED_USED_BYTES = 68;
export const SHARED_PAUSE = 80;
export const SHARED_STEP = 84;
export const SHARED_STRING_METATABLE = 168;
export const MATCH_END = 4;
export const DEBUG_WHAT = 12;
export const DEBUG_SOURCE = 16;
export const DEBUG_LINE = 20;

/** Bits of an object's marks. Lua does not use the last one. */
export const MARK_BLACK = 4;
export const MARK_FIXED = 32;
export const MARK_READ_ONLY = 128;

/** Addresses below 1,024, which the C code leaves alone. The host and the added functions share them. */
export const Cell = {
  /** Work that is left until the next tick, in about the time of one instruction. */
  FUEL: 16,
  /** The thread of the innermost protected call; 0 outside of any. */
  THREAD: 20,
  /** Not 0 while JavaScript is on the stack above Lua: the script cannot be suspended. */
  IS_IN_HOST: 24,
  /** The number of a bad argument and the address of its message. */
  BAD_ARGUMENT: 28,
  BAD_ARGUMENT_TEXT: 32,
  /** The unused part of the block from which small objects are cut. */
  SMALL_NEXT: 36,
  SMALL_END: 40,
  /** Not 0 if a tick came while the script could not be suspended. It is repeated when the host returns. */
  IS_TICK_DUE: 44,
  /** Three values for the host: a key, a value, and one that is always nil. */
  KEY: 48,
  VALUE: 64,
  NIL: 80,
  /** The argument of sprintf, and its format. */
  PRINTED: 96,
  FORMAT: 112,
  READ_ONLY_TEXT: 144,
  /** A lua_Debug. */
  DEBUG: 192,
  /** The first free object of each size. */
  FREE_LISTS: 320,
} as const;
