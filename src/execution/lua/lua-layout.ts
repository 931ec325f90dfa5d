/**
 * Where things lie in `liblua5.1.wasm` of the package wasmoon-lua5.1: Lua 5.1, compiled for 32 bits. These numbers hold for the
 * one file with this hash. For another build, read them anew from the output of `wasm2wat`.
 */
export const LUA_FILE_SHA256 = "cba969b97e8a319eba8996b5df488aed5cdd22a56f2de53b42598e474014e610";

export const IMPORT_COUNT = 27;

/** Imports that only the libraries `os` and `io` or replaced functions would call. The host's functions take their places. */
export const HostImport = {
  tick: 5,
  parseNumber: 14,
  formatNumber: 15,
  call: 16,
  finish: 18,
  suspend: 22,
} as const;

/** Indexes of functions, by their names in C. */
export const CFunction = {
  lua_lessthan: 46,
  lua_tonumber: 47,
  lua_tointeger: 48,
  lua_rawseti: 77,
  lua_pcall: 81,
  lua_error: 89,
  luaL_argerror: 97,
  l_alloc: 132,
  luaB_pcall: 152,
  luaG_runerror: 228,
  luaD_throw: 231,
  luaD_rawrunprotected: 232,
  f_parser: 243,
  luaC_step: 253,
  luaO_str2d: 347,
  luaS_newlstr: 389,
  match: 402,
  matchbracketclass: 411,
  newkey: 414,
  luaH_get: 415,
  luaH_new: 416,
  luaH_set: 418,
  luaH_setnum: 419,
  luaV_lessthan: 444,
  memcpy: 460,
  memchr: 490,
  memcmp: 491,
  sprintf: 498,
  malloc: 535,
  free: 538,
  realloc: 539,
  longjmp: 548,
} as const;

/** Indexes of function types: the number of i32 parameters, and whether an i32 comes back. */
export const Signature = { ONE_TO_INT: 0, TWO: 3, TWO_TO_INT: 4, ONE: 6, NONE: 12 } as const;

/** Address of the word that holds the end of the C heap, which only grows. */
export const HEAP_END = 26556;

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
