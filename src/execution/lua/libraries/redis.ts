/**
 * The library `redis`, a script's only way out (https://redis.io/docs/latest/develop/programmability/lua-api/#redis_object).
 *
 * Hot: #call. The arguments of the command stay where Lua has them.
 */
import { type RedisRelease, redisVersion } from "../../../base/redis-version.ts";
import { Request } from "../../../resp/request.ts";
import { LuaType, VALUE_BYTES } from "../lua-layout.ts";
import { HostResult } from "../lua-module.ts";
import { appendNumber, appendShortest, PRINTED_BYTES_MAX } from "../lua-numbers.ts";
import { ReplyReader, wrap } from "../lua-replies.ts";
import type { LuaLibrary, LuaState } from "../lua-state.ts";
import type { ScriptHost } from "../script.ts";

/** The longest text of a number: a sign, 17 digits and 7 zeros. */
const NUMBER_BYTES_MAX = 25;
/** A command may be slow, so a tick comes after eight of them at the latest. */
const COMMAND_FUEL = 2500;
const LEVEL_MAX = 3;
const LOGGED_BYTES_MAX = 1024;

const pushError = (lua: LuaState, text: string): number => {
  lua.setText(wrap(lua, lua.push(), lua.names.err), text);
  return 1;
};

/** Fails with a table `{err = …}`, as the functions of this library do. */
export const raise = (lua: LuaState, message: string): number => {
  pushError(lua, `ERR ${message}`);
  return HostResult.RAISE;
};

const hasOneString = (lua: LuaState): boolean =>
  lua.count === 1 && lua.argumentType(1) === LuaType.STRING;
const NOT_ONE_STRING = "ERR wrong number or type of arguments";

/** An argument that is no number counts as 0. */
const looseInteger = (lua: LuaState, index: number): number =>
  lua.toNumber(index) ? Math.trunc(lua.numberOf(lua.argument(index))) : 0;

const trimLineEnds = (text: string): string => {
  let end = text.length;
  while (end > 0 && "\r\n".includes(text[end - 1]!)) end--;
  return text.slice(0, end).replace(/^[\r\n]+/, "");
};

const errorReply = (lua: LuaState): number => {
  if (!hasOneString(lua)) return pushError(lua, NOT_ONE_STRING);
  const text = lua.textAt(lua.startOf(lua.top)).replace(/^-/, "");
  const space = text.indexOf(" ");
  return pushError(
    lua,
    `${space < 0 ? "ERR" : text.slice(0, space)} ${trimLineEnds(text.slice(space + 1))}`,
  );
};

const statusReply = (lua: LuaState): number => {
  if (!hasOneString(lua)) return pushError(lua, NOT_ONE_STRING);
  lua.copy(wrap(lua, lua.push(), lua.names.ok), lua.argument(1));
  return 1;
};

const sha1hex = (lua: LuaState): number => {
  if (lua.count !== 1) return raise(lua, "wrong number of arguments");
  const length = lua.toText(1) ? lua.lengthOf(lua.top) : 0;
  const start = length === 0 ? 0 : lua.startOf(lua.top);
  return lua.pushText(Bun.SHA1.hash(lua.bytes.subarray(start, start + length), "hex"));
};

/** Checks its argument and changes nothing: the log is the data, so every write is replicated. */
const setReplication = (lua: LuaState): number => {
  if (lua.count !== 1) return raise(lua, "redis.set_repl() requires two arguments.");
  const flags = looseInteger(lua, 1);
  return flags >= 0 && flags <= 3
    ? 0
    : raise(lua, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
};

export class RedisLibrary {
  readonly #lua: LuaState;
  readonly #reader: ReplyReader;
  readonly #request = new Request();
  /** The host of the script that runs; undefined while none does. */
  host: ScriptHost | undefined = undefined;
  /** The protocol of the replies that the script gets. */
  protocol: 2 | 3 = 2;

  readonly #isRedis74: boolean;
  /** The members that a library of functions has while it is loaded. */
  readonly whileLoading: LuaLibrary;
  readonly inFunctions: LuaLibrary;
  readonly inScripts: LuaLibrary;

  constructor(lua: LuaState, release: RedisRelease) {
    this.#lua = lua;
    this.#reader = new ReplyReader(lua);
    this.#request.bytes = lua.bytes;
    this.#isRedis74 = release.isRedis74;
    const version = redisVersion(release);
    this.whileLoading = {
      log: () => this.#log(),
      LOG_DEBUG: 0,
      LOG_VERBOSE: 1,
      LOG_NOTICE: 2,
      LOG_WARNING: 3,
      REDIS_VERSION: version,
      REDIS_VERSION_NUM: version.split(".").reduce((sum, part) => sum * 256 + Number(part), 0),
    };

    this.inFunctions = {
      call: () => this.#call(HostResult.RAISE),
      pcall: () => this.#call(1),
      ...this.whileLoading,
      setresp: () => this.#setProtocol(),
      sha1hex,
      error_reply: errorReply,
      status_reply: statusReply,
      set_repl: setReplication,
      REPL_NONE: 0,
      REPL_AOF: 1,
      REPL_SLAVE: 2,
      REPL_REPLICA: 2,
      REPL_ALL: 3,
      acl_check_cmd: () => this.#checkRights(),
    };

    // `breakpoint` and `debug` answer as they do in Redis without a debugger.
    this.inScripts = {
      ...this.inFunctions,
      breakpoint: (lua) => lua.pushBoolean(false),
      debug: () => 0,
      replicate_commands: (lua) => lua.pushBoolean(true),
    };
  }

  /** `onError` is returned with an error on the stack. */
  #call(onError: number): number {
    if (!this.#readRequest()) return onError;
    this.#lua.burn(COMMAND_FUEL);
    const host = this.host!;
    const bytes = host.call(this.#request, this.protocol);
    if (bytes === undefined) return HostResult.AGAIN;
    return this.#reader.push(bytes, host.replyStart) ? 1 : onError;
  }

  /** Returns false, with an error on the stack, if the arguments are no command. */
  #readRequest(): boolean {
    const lua = this.#lua;
    const request = this.#request;
    const { count } = lua;
    request.reserve(count);
    request.count = count;
    const { starts, ends } = request;
    lua.scratchLength = 0;
    lua.reserve(count * NUMBER_BYTES_MAX + PRINTED_BYTES_MAX);
    for (let i = 0, value = lua.argument(1); i < count; i++, value += VALUE_BYTES) {
      const type = lua.typeOf(value);
      if (type === LuaType.STRING) {
        starts[i] = lua.startOf(value);
        ends[i] = starts[i]! + lua.lengthOf(value);
      } else if (type === LuaType.NUMBER) {
        starts[i] = lua.scratch + lua.scratchLength;
        if (this.#isRedis74) appendShortest(lua, value);
        else appendNumber(lua, value, 17);
        ends[i] = lua.scratch + lua.scratchLength;
      } else {
        pushError(lua, "ERR Lua redis lib command arguments must be strings or integers");
        return false;
      }
    }
    if (count === 0)
      pushError(lua, "ERR Please specify at least one argument for this redis lib call");
    return count > 0;
  }

  #checkRights(): number {
    if (!this.#readRequest()) return HostResult.RAISE;
    const isPermitted = this.host!.permits(this.#request);
    if (isPermitted === undefined)
      return raise(this.#lua, "Invalid command passed to redis.acl_check_cmd()");
    return this.#lua.pushBoolean(isPermitted);
  }

  #setProtocol(): number {
    const lua = this.#lua;
    if (lua.count !== 1) return raise(lua, "redis.setresp() requires one argument.");
    const protocol = looseInteger(lua, 1);
    if (protocol !== 2 && protocol !== 3) return raise(lua, "RESP version must be 2 or 3.");
    this.protocol = protocol === 2 ? 2 : 3;
    return 0;
  }

  #log(): number {
    const lua = this.#lua;
    if (lua.count < 2) return raise(lua, "redis.log() requires two arguments or more.");
    if (!lua.toNumber(1)) return raise(lua, "First argument must be a number (log level).");
    const level = looseInteger(lua, 1);
    if (!(level >= 0 && level <= LEVEL_MAX)) return raise(lua, "Invalid debug level.");
    let text = "";
    for (let index = 2; index <= lua.count && text.length < LOGGED_BYTES_MAX; index++) {
      if (!lua.toText(index)) continue;
      const start = lua.startOf(lua.argument(index));
      const length = Math.min(lua.lengthOf(lua.argument(index)), LOGGED_BYTES_MAX);
      text += ` ${lua.bytes.toString("utf8", start, start + length)}`;
    }
    this.host?.log(level, text.slice(1));
    return 0;
  }
}
