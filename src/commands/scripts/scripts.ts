/**
 * EVAL, EVALSHA, FCALL, their read-only forms, and SCRIPT (https://redis.io/docs/latest/develop/programmability/eval-intro/).
 *
 * Hot: EVALSHA and FCALL.
 */

import { CommandError } from "../../base/reply-errors.ts";
import { integerArgument, isWord, NOT_AN_INTEGER } from "../../execution/arguments.ts";
import { monitorLine, sendToMonitors } from "../../execution/clients/monitor.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { FIRST_KEY, type Script, ScriptFlag } from "../../execution/lua/script.ts";
import { busyError } from "../../execution/scripts/long-command.ts";
import { noteSeveralSlots } from "../../execution/statistics/sharding-obstacles.ts";
import type { Request } from "../../resp/request.ts";
import { flagsOfScript } from "./shebang.ts";

const NO_SCRIPT = "NOSCRIPT No matching script. Please use EVAL.";
const SHA_BYTES = 40;

const keyCountOf = (request: Request, notInteger: string): number => {
  const count = integerArgument(request, FIRST_KEY - 1);
  if (Number.isNaN(count)) throw new CommandError(notInteger);
  if (count > request.count - FIRST_KEY)
    throw new CommandError("ERR Number of keys can't be greater than number of args");
  if (count < 0) throw new CommandError("ERR Number of keys can't be negative");
  return count | 0;
};

/** Returns the script of an EVAL or of a SCRIPT LOAD, and compiles it if it is new. */
const scriptOf = ({ server, request }: CommandContext, isLoad: boolean): Script => {
  const index = isLoad ? 2 : 1;
  if (request.isLarge(index))
    throw new CommandError("ERR the script is longer than 1 MiB: pass its data as arguments");
  const { cache, engines } = server.scripts;
  const text = request.bytes.subarray(request.starts[index], request.ends[index]);
  const name = Bun.SHA1.hash(text, "hex");
  const known = cache.get(name);
  if (known !== undefined) return known;
  const source = Buffer.from(text);
  const script = { name, flags: flagsOfScript(source), source, isFunction: false };
  const compiled = engines.current.compile(source, false);
  if (typeof compiled === "string") throw new CommandError(compiled);
  cache.add(script);
  if (!isLoad) server.cluster?.shared.shareScript(script);
  return script;
};

const run = (
  { server, store, client, request, reply }: CommandContext,
  script: Script,
  keyCount: number,
  isReadCommand: boolean,
): void => {
  const { flags } = script;
  const declaresWrites = (flags & (ScriptFlag.UNDECLARED | ScriptFlag.NO_WRITES)) === 0;
  const isReadOnly = isReadCommand || (flags & ScriptFlag.NO_WRITES) !== 0;
  const isNoCluster = (flags & ScriptFlag.NO_CLUSTER) !== 0;
  if (isNoCluster) noteSeveralSlots(client);
  if (isNoCluster && shardedCluster(server) !== undefined)
    reply.error("ERR Can not run script on cluster, 'no-cluster' flag is set.");
  else if (declaresWrites && store.replica !== undefined)
    reply.error("READONLY Can not run script with write flag on readonly replica");
  else if (declaresWrites && isReadCommand)
    reply.error("ERR Can not execute a script with write flag using *_ro command.");
  else server.scripts.run(client, { script, request, keyCount, isReadOnly });
};

const evaluate = (context: CommandContext, isReadCommand: boolean): void => {
  const keyCount = keyCountOf(context.request, NOT_AN_INTEGER);
  run(context, scriptOf(context, false), keyCount, isReadCommand);
};

/** A script shows itself to monitors when it runs. This one does not get so far. */
const refuseUnknown = ({ server, client, store, request, reply }: CommandContext): void => {
  reply.error(NO_SCRIPT);
  if (!server.clients.isMonitored) return;
  const line = monitorLine(client, request, store.pipeline.time.timestampAt(store.nowMs));
  server.broker.stage(() => sendToMonitors(server, line));
};

const evaluateSha = (context: CommandContext, isReadCommand: boolean): void => {
  const { server, request } = context;
  const keyCount = request.byteLength(1) === SHA_BYTES ? keyCountOf(request, NOT_AN_INTEGER) : 0;
  const script = server.scripts.cache.find(request.bytes, request.starts[1]!, request.ends[1]!);
  if (script === undefined) refuseUnknown(context);
  else run(context, script, keyCount, isReadCommand);
};

const callFunction = (context: CommandContext, isReadCommand: boolean): void => {
  const { server, store, request, reply } = context;
  const script = request.isLarge(1)
    ? undefined
    : server.scripts.functions.find(store, request.latin1(1));
  if (script === undefined) reply.error("ERR Function not found");
  else run(context, script, keyCountOf(request, "ERR Bad number of keys provided"), isReadCommand);
};

const load = (context: CommandContext): void => {
  const { server, client, reply } = context;
  const script = scriptOf(context, true);
  server.scripts.cache.keep(script);
  server.cluster?.shared.shareScript(script);
  server.broker.holdReplyIfPlain(client);
  reply.bulkString(script.name);
};

const exists = ({ server, request, reply }: CommandContext): void => {
  const { bytes, starts, ends, count } = request;
  reply.array(count - 2);
  for (let at = 2; at < count; at++)
    reply.integer(server.scripts.cache.find(bytes, starts[at]!, ends[at]!) === undefined ? 0 : 1);
};

/** Whether the arguments of a FLUSH are right. */
export const isFlush = (request: Request): boolean =>
  request.count === 2 ||
  (request.count === 3 && (isWord(request, 2, "sync") || isWord(request, 2, "async")));

const flush = ({ server, client, request, reply }: CommandContext): void => {
  if (!isFlush(request)) throw new CommandError("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
  server.scripts.cache.clear();
  server.scripts.engines.clear();
  server.cluster?.shared.shareFlush();
  server.broker.holdReplyIfPlain(client);
  reply.ok();
};

const kill = ({ server, store, client, reply }: CommandContext, isFunction: boolean): void => {
  const { long } = server.scripts;
  const keys = server.cluster?.keys;
  // A client that uses only this node cannot reach the node that runs its script.
  if (long?.invocation === undefined && keys?.isShownWhole(client) === true)
    reply.raw(store.prepare(() => keys.kill(client, isFunction ? "FUNCTION" : "SCRIPT"), "kill"));
  else if (long?.invocation === undefined)
    reply.error("NOTBUSY No scripts in execution right now.");
  else if (long.invocation.script.isFunction !== isFunction)
    reply.error(busyError(long.invocation));
  else {
    long.kill();
    reply.ok();
  }
};

const debug = ({ request, reply }: CommandContext): void => {
  if (isWord(request, 2, "no")) reply.ok();
  else if (isWord(request, 2, "yes") || isWord(request, 2, "sync"))
    reply.error("ERR dkv has no debugger for scripts: use redis.log or MONITOR");
  else reply.error("ERR Use SCRIPT DEBUG YES/SYNC/NO");
};

export const SCRIPT_HANDLERS: Handlers = {
  eval: (context) => evaluate(context, false),
  eval_ro: (context) => evaluate(context, true),
  evalsha: (context) => evaluateSha(context, false),
  evalsha_ro: (context) => evaluateSha(context, true),
  fcall: (context) => callFunction(context, false),
  fcall_ro: (context) => callFunction(context, true),
  "function|kill": (context) => kill(context, true),
  "script|debug": debug,
  "script|exists": exists,
  "script|flush": flush,
  "script|kill": (context) => kill(context, false),
  "script|load": load,
};
