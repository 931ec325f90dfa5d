/**
 * COMMAND with its subcommands, and the HELP of every container. The replies come from the command table.
 *
 * COMMAND INFO comes from commands.json, which is in memory anyway. Descriptions are kept as text, and parsed when a client asks
 * for them: command-docs.txt has one line a command (`name SPACE json`).
 *
 * Words of a request are read as latin1, so that keys come back unchanged, whatever their bytes.
 */

import { matchesGlob } from "../../base/text/glob.ts";
import { namesFit } from "../../execution/arguments.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import type { RequestWords } from "../../execution/table/command-keys.ts";
import { flagsOfKey, keyPlaces } from "../../execution/table/command-keys.ts";
import {
  COMMANDS,
  type CommandSpec,
  commandNamed,
  FLAG_NAMES,
  FLAG_NO_MANDATORY_KEYS,
  type KeySpec,
  TOP_LEVEL_COMMANDS,
} from "../../execution/table/command-table.ts";
import { withOwnDocs } from "../../execution/table/own-commands.ts";
import { ReplyWriter } from "../../resp/reply-writer.ts";
import { replyHelp } from "../shared/help.ts";
import { modulesOf } from "../shared/modules.ts";
import docsText from "./command-docs.txt" with { type: "text" };
import { allArguments, type DocsArgument } from "./command-options.ts";

/** The part of ReplyWriter that is needed here. */
export interface IntrospectionReply {
  readonly protocol: 2 | 3;
  raw(encoded: Buffer): void;
  simple(text: string): void;
  error(text: string): void;
  integer(value: number): void;
  bulkString(text: string): void;
  bulkBytes(bytes: Buffer): void;
  array(count: number): void;
  map(entries: number): void;
  set(count: number): void;
  nullBulk(): void;
}

/** Whether clients may learn of a command: not after `rename-command`. */
type IsShown = (spec: CommandSpec) => boolean;

const ALL: IsShown = () => true;

function shownNamed(name: string, isShown: IsShown): CommandSpec | undefined {
  const spec = commandNamed(name);
  return spec !== undefined && isShown(spec) ? spec : undefined;
}

type Json = string | number | readonly Json[] | JsonMap;
interface JsonMap {
  readonly [key: string]: Json;
}

function simpleSet(reply: IntrospectionReply, texts: readonly string[]): void {
  reply.set(texts.length);
  for (const text of texts) reply.simple(text);
}

function bulkSet(reply: IntrospectionReply, texts: readonly string[]): void {
  reply.set(texts.length);
  for (const text of texts) reply.bulkString(text);
}

function replyNumbers(reply: IntrospectionReply, numbers: Readonly<Record<string, number>>): void {
  const entries = Object.entries(numbers);
  reply.map(entries.length);
  for (const [name, value] of entries) {
    reply.bulkString(name);
    reply.integer(value);
  }
}

function replyKeySpec(reply: IntrospectionReply, spec: KeySpec): void {
  reply.map(spec.notes === undefined ? 3 : 4);
  if (spec.notes !== undefined) {
    reply.bulkString("notes");
    reply.bulkString(spec.notes);
  }
  reply.bulkString("flags");
  simpleSet(reply, spec.flags);
  reply.bulkString("begin_search");
  reply.map(2);
  replyBeginning(reply, spec);
  reply.bulkString("find_keys");
  reply.map(2);
  replyPlaces(reply, spec);
}

function replyType(reply: IntrospectionReply, type: string): void {
  reply.bulkString("type");
  reply.bulkString(type);
  reply.bulkString("spec");
}

function replyBeginning(reply: IntrospectionReply, { begin, keyword, from }: KeySpec): void {
  if (begin !== undefined) {
    replyType(reply, "index");
    replyNumbers(reply, { index: begin });
  } else if (keyword === undefined) {
    replyType(reply, "unknown");
    reply.map(0);
  } else {
    replyType(reply, "keyword");
    reply.map(2);
    reply.bulkString("keyword");
    reply.bulkString(keyword);
    reply.bulkString("startfrom");
    reply.integer(from!);
  }
}

function replyPlaces(reply: IntrospectionReply, spec: KeySpec): void {
  if (spec.keynum !== undefined) {
    const [keynumidx, firstkey] = spec.keynum;
    replyType(reply, "keynum");
    replyNumbers(reply, { keynumidx, firstkey, keystep: spec.step ?? 1 });
  } else if (spec.step === undefined) {
    replyType(reply, "unknown");
    reply.map(0);
  } else {
    replyType(reply, "range");
    replyNumbers(reply, { lastkey: spec.last!, keystep: spec.step, limit: spec.limit! });
  }
}

/** Encoded replies of COMMAND INFO, by protocol. They are kept because clients ask for all commands when they connect. */
const encodedInfos = { 2: new Map<CommandSpec, Buffer>(), 3: new Map<CommandSpec, Buffer>() };

/** Replies one command as COMMAND INFO shows it. */
function replyInfo(reply: IntrospectionReply, spec: CommandSpec): void {
  const known = encodedInfos[reply.protocol];
  let encoded = known.get(spec);
  if (encoded === undefined) {
    const writer = new ReplyWriter();
    writer.protocol = reply.protocol;
    writeInfo(writer, spec);
    encoded = Buffer.from(writer.buffer.subarray(0, writer.length));
    writer.consume(writer.length);
    known.set(spec, encoded);
  }
  reply.raw(encoded);
}

function writeInfo(reply: IntrospectionReply, spec: CommandSpec): void {
  reply.array(10);
  reply.bulkString(spec.name);
  reply.integer(spec.arity);
  simpleSet(
    reply,
    FLAG_NAMES.filter((_name, bit) => spec.has(1 << bit)),
  );
  reply.integer(spec.firstKey);
  reply.integer(spec.lastKey);
  reply.integer(spec.keyStep);
  simpleSet(
    reply,
    spec.aclCategories.map((category) => `@${category}`),
  );
  bulkSet(reply, spec.tips);
  reply.set(spec.keySpecs.length);
  for (const each of spec.keySpecs) replyKeySpec(reply, each);
  // Redis sends subcommands as an array, but an empty set if there are none.
  if (spec.subcommands.length === 0) reply.set(0);
  else reply.array(spec.subcommands.length);
  for (const each of spec.subcommands) replyInfo(reply, each);
}

/** COMMAND */
export function replyCommand(reply: IntrospectionReply, isShown = ALL): void {
  const specs = TOP_LEVEL_COMMANDS.filter(isShown);
  reply.array(specs.length);
  for (const spec of specs) replyInfo(reply, spec);
}

/** COMMAND COUNT */
export function replyCommandCount(reply: IntrospectionReply, isShown = ALL): void {
  reply.integer((isShown === ALL ? TOP_LEVEL_COMMANDS : TOP_LEVEL_COMMANDS.filter(isShown)).length);
}

/** COMMAND INFO [name …] */
export function replyCommandInfo(
  request: RequestWords,
  reply: IntrospectionReply,
  isShown = ALL,
): void {
  if (request.count === 2) {
    replyCommand(reply, isShown);
    return;
  }
  reply.array(request.count - 2);
  for (let at = 2; at < request.count; at++) {
    const spec = shownNamed(request.latin1(at), isShown);
    if (spec === undefined) reply.nullBulk();
    else replyInfo(reply, spec);
  }
}

let docsLines: Map<string, string> | undefined;

/** Returns the description of a command without the options of command-options.ts. That of a subcommand is part of its container's. */
export function baseDocsOf(spec: CommandSpec): JsonMap {
  docsLines ??= new Map(
    docsText
      .trimEnd()
      .split("\n")
      .map((line) => {
        const space = line.indexOf(" ");
        return [line.slice(0, space), line.slice(space + 1)];
      }),
  );
  const container = spec.container?.name ?? spec.name;
  const docs = withOwnDocs(container, JSON.parse(docsLines.get(container) ?? "{}")) as JsonMap;
  if (spec.container === undefined) return docs;
  return (docs["subcommands"] as JsonMap)[spec.name] as JsonMap;
}

function withAllOptions(name: string, docs: JsonMap, isRedis8: boolean): JsonMap {
  const all = allArguments(name, docs["arguments"] as DocsArgument[] | undefined, isRedis8);
  const subcommands = Object.entries((docs["subcommands"] ?? {}) as Record<string, JsonMap>).map(
    ([each, own]) => [each, withAllOptions(each, own, isRedis8)],
  );
  return {
    ...docs,
    ...(all.length > 0 && { arguments: all }),
    ...(subcommands.length > 0 && { subcommands: Object.fromEntries(subcommands) }),
  };
}

function replyDocs(reply: IntrospectionReply, docs: JsonMap): void {
  const entries = Object.entries(docs);
  reply.map(entries.length);
  for (const [field, value] of entries) {
    reply.bulkString(field);
    replyDocsField(reply, field, value);
  }
}

function replyDocsField(reply: IntrospectionReply, field: string, value: Json): void {
  if (typeof value === "string") {
    reply.bulkString(value);
  } else if (typeof value === "number") {
    reply.integer(value);
  } else if (field === "flags" || field === "doc_flags") {
    simpleSet(reply, value as readonly string[]);
  } else if (field === "history") {
    const changes = value as readonly (readonly string[])[];
    reply.set(changes.length);
    for (const change of changes) {
      reply.array(change.length);
      for (const text of change) reply.bulkString(text);
    }
  } else if (field === "arguments") {
    const items = value as readonly JsonMap[];
    reply.array(items.length);
    for (const each of items) replyDocs(reply, each);
  } else {
    const subcommands = Object.entries(value as JsonMap);
    reply.map(subcommands.length);
    for (const [name, docs] of subcommands) {
      reply.bulkString(name);
      replyDocs(reply, docs as JsonMap);
    }
  }
}

/** COMMAND DOCS [name …]: a map, so it has each command once. Unknown names are left out. */
export function replyCommandDocs(
  request: RequestWords,
  reply: IntrospectionReply,
  isShown = ALL,
  docsOf = baseDocsOf,
): void {
  const specs = new Set<CommandSpec>(request.count === 2 ? TOP_LEVEL_COMMANDS.filter(isShown) : []);
  for (let at = 2; at < request.count; at++) {
    const spec = shownNamed(request.latin1(at), isShown);
    if (spec !== undefined) specs.add(spec);
  }
  reply.map(specs.size);
  for (const spec of specs) {
    reply.bulkString(spec.name);
    replyDocs(reply, docsOf(spec));
  }
}

/** COMMAND LIST [FILTERBY MODULE name | ACLCAT category | PATTERN pattern] */
export function replyCommandList(
  request: RequestWords,
  reply: IntrospectionReply,
  isShown = ALL,
  isRedis8 = false,
): void {
  let specs = COMMANDS.filter(isShown);
  if (request.count !== 2) {
    const isFilter = request.count === 5 && request.latin1(2).toLowerCase() === "filterby";
    const kind = isFilter ? request.latin1(3).toLowerCase() : "";
    const wanted = isFilter ? request.latin1(4).toLowerCase() : "";
    const named = modulesOf(isRedis8).find(({ name }) => name.toLowerCase() === wanted);
    if (kind === "module") specs = specs.filter((each) => named?.has(each));
    else if (kind === "aclcat") specs = specs.filter((each) => each.aclCategories.includes(wanted));
    else if (kind === "pattern") specs = specs.filter((each) => matchesGlob(wanted, each.name));
    else {
      reply.error("ERR syntax error");
      return;
    }
  }
  reply.array(specs.length);
  for (const spec of specs) reply.bulkString(spec.name);
}

function commandAt(request: RequestWords, index: number): CommandSpec | undefined {
  const spec = commandNamed(request.latin1(index));
  if (spec === undefined || spec.subcommands.length === 0 || index + 1 === request.count) {
    return spec?.container === undefined ? spec : undefined;
  }
  return commandNamed(`${spec.name}|${request.latin1(index + 1)}`);
}

/** COMMAND GETKEYS | GETKEYSANDFLAGS command [argument …] */
export function replyCommandKeys(
  request: RequestWords,
  reply: IntrospectionReply,
  withFlags: boolean,
  isShown = ALL,
): void {
  const spec = commandAt(request, 2);
  const argCount = request.count - 2;
  if (spec === undefined || !isShown(spec)) {
    reply.error("ERR Invalid command specified");
    return;
  }
  if (spec.keySpecs.every((key) => key.flags.includes("not_key"))) {
    reply.error("ERR The command has no key arguments");
    return;
  }
  if (!spec.acceptsArity(argCount)) {
    reply.error("ERR Invalid number of arguments specified for command");
    return;
  }
  const found: { at: number; flags: readonly string[] }[] = [];
  for (const key of spec.keySpecs) {
    const flags = flagsOfKey(spec, key, request, 2);
    for (const at of keyPlaces(key, request, 2)) found.push({ at, flags });
  }
  if (found.length === 0 && !spec.has(FLAG_NO_MANDATORY_KEYS)) {
    reply.error("ERR Invalid arguments specified for command");
    return;
  }
  reply.array(found.length);
  for (const { at, flags } of found) {
    if (withFlags) reply.array(2);
    reply.bulkBytes(Buffer.from(request.latin1(at), "latin1"));
    if (withFlags) simpleSet(reply, flags);
  }
}

/** CLUSTER HELP is not here: outside a cluster it is an error (cluster.ts). */
const helps = COMMANDS.filter((spec) => spec.name.endsWith("|help") && !spec.isOfCluster).map(
  (spec): [string, Handler] => [spec.name, ({ reply }) => replyHelp(spec.container!, reply)],
);

const shownBy = ({ server: { commandNames } }: CommandContext): IsShown =>
  commandNames.areChanged ? (spec) => commandNames.hasOwnName(spec) : ALL;

function info(context: CommandContext): void {
  if (namesFit(context, 2)) replyCommandInfo(context.request, context.reply, shownBy(context));
}

function list(context: CommandContext): void {
  if (namesFit(context, 2))
    replyCommandList(
      context.request,
      context.reply,
      shownBy(context),
      context.server.config.isRedis8,
    );
}

function describe(context: CommandContext): void {
  const { request, reply, server } = context;
  replyCommandDocs(request, reply, shownBy(context), (spec) =>
    withAllOptions(spec.name, baseDocsOf(spec), server.config.isRedis8),
  );
}

export const COMMAND_INTROSPECTION_HANDLERS: Handlers = {
  ...Object.fromEntries(helps),
  command: (context) => replyCommand(context.reply, shownBy(context)),
  "command|count": (context) => replyCommandCount(context.reply, shownBy(context)),
  "command|docs": describe,
  "command|getkeys": (context) =>
    replyCommandKeys(context.request, context.reply, false, shownBy(context)),
  "command|getkeysandflags": (context) =>
    replyCommandKeys(context.request, context.reply, true, shownBy(context)),
  "command|info": info,
  "command|list": list,
};
