/**
 * FUNCTION (https://redis.io/docs/latest/develop/programmability/functions-intro/), and CLUSTER FUNCTIONS, by which replica sets
 * exchange their libraries.
 *
 * The payload of FUNCTION DUMP is the byte f5 and the code as an RDB string for each library, and then the footer of DUMP.
 */

import { z } from "zod";
import { CommandError } from "../../base/reply-errors.ts";
import { matchesGlob } from "../../base/text/glob.ts";
import { isWord } from "../../execution/arguments.ts";
import { echoed, subcommandError } from "../../execution/dispatch/error-text.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { SCRIPT_FLAG_NAMES } from "../../execution/lua/script.ts";
import {
  LIBRARIES_BYTES_MAX,
  type LibraryVersion,
  TOO_MANY_LIBRARIES,
} from "../../execution/scripts/function-libraries.ts";
import { crc64 } from "../../rdb/crc64.ts";
import { FOOTER_BYTES, isPayloadIntact, RdbOpcode, RdbReader } from "../../rdb/rdb-reader.ts";
import { footerOf, RdbWriter } from "../../rdb/rdb-writer.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import { changeLibraries, mergeLibraries } from "./library-change.ts";
import { isFlush } from "./scripts.ts";
import { nameOfLibrary } from "./shebang.ts";

const VERSIONS = z.array(
  z.object({
    name: z.string().regex(/^\w*$/),
    stamp: z
      .int()
      .min(0)
      .max(2 ** 52),
    code: z.string().nullable(),
    functions: z.array(
      z.object({
        name: z.string(),
        description: z.string().nullable(),
        flags: z.int().min(0).max(31),
      }),
    ),
  }),
);

function librariesOf({ server, store }: CommandContext): LibraryVersion[] {
  return server.scripts.functions.read(store).filter(({ code }) => code !== null);
}

function wrongCount(request: Request): CommandError {
  return new CommandError(subcommandError(request, "FUNCTION"));
}

function load(context: CommandContext): void {
  const { request, reply } = context;
  for (let at = 2; at < request.count - 1; at++)
    if (!isWord(request, at, "replace"))
      throw new CommandError(`ERR Unknown option given: ${echoed(request, at)}`);
  const source = Buffer.concat(request.pieces(request.count - 1));
  const exists =
    request.count > 3 ? undefined : (name: string) => `ERR Library '${name}' already exists`;
  changeLibraries(context, (change) => change.load(source, exists));
  reply.bulkString(nameOfLibrary(source));
}

function remove(context: CommandContext): void {
  const name = context.request.latin1(2);
  changeLibraries(context, (change) => change.delete(name));
  context.reply.ok();
}

function flush(context: CommandContext): void {
  if (context.request.count > 3) throw wrongCount(context.request);
  if (!isFlush(context.request))
    throw new CommandError("ERR FUNCTION FLUSH only supports SYNC|ASYNC option");
  changeLibraries(context, (change) => change.flush());
  context.reply.ok();
}

function replyTexts(reply: ReplyWriter, ...texts: (string | null)[]): void {
  for (const text of texts) {
    if (text === null) reply.nullBulk();
    else reply.bulkLatin1(text);
  }
}

function replyLibrary(reply: ReplyWriter, library: LibraryVersion, hasCode: boolean): void {
  reply.map(hasCode ? 4 : 3);
  replyTexts(reply, "library_name", library.name, "engine", "LUA", "functions");
  reply.array(library.functions.length);
  for (const { name, description, flags } of library.functions) {
    const names = SCRIPT_FLAG_NAMES.filter((_, bit) => (flags & (1 << bit)) !== 0);
    reply.map(3);
    replyTexts(reply, "name", name, "description", description, "flags");
    reply.set(names.length);
    for (const flag of names) reply.simple(flag);
  }
  if (hasCode) replyTexts(reply, "library_code", library.code);
}

function list(context: CommandContext): void {
  const { request, reply } = context;
  let hasCode = false;
  let pattern: string | undefined;
  for (let at = 2; at < request.count; at++) {
    if (!hasCode && isWord(request, at, "withcode")) hasCode = true;
    else if (pattern !== undefined || !isWord(request, at, "libraryname"))
      throw new CommandError(`ERR Unknown argument ${echoed(request, at)}`);
    else if (++at === request.count)
      throw new CommandError("ERR library name argument was not given");
    else pattern = request.latin1(at).toLowerCase();
  }
  const libraries = librariesOf(context).filter(({ name }) =>
    matchesGlob(pattern ?? "*", name.toLowerCase()),
  );
  reply.array(libraries.length);
  for (const library of libraries) replyLibrary(reply, library, hasCode);
}

function stats(context: CommandContext): void {
  const { server, reply } = context;
  const { long } = server.scripts;
  // Beside a held unit the counts are those of the last read.
  if (!context.store.held.isByOther) librariesOf(context);
  const { libraries, functions } = server.scripts.functions.counts;
  reply.map(2);
  replyTexts(reply, "running_script");
  if (long?.invocation?.script.isFunction) {
    const { script, request } = long.invocation;
    reply.map(3);
    replyTexts(reply, "name", script.name, "command");
    reply.array(request.count);
    for (let at = 0; at < request.count; at++)
      reply.bulkLatin1(
        request.isLarge(at) ? `... (${request.byteLength(at)} bytes)` : request.latin1(at),
      );
    replyTexts(reply, "duration_ms");
    reply.integer(Math.floor(long.elapsedMs));
  } else reply.nullBulk();
  replyTexts(reply, "engines");
  reply.map(1);
  replyTexts(reply, "LUA");
  reply.map(2);
  replyTexts(reply, "libraries_count");
  reply.integer(libraries);
  replyTexts(reply, "functions_count");
  reply.integer(functions);
}

function dump(context: CommandContext): void {
  const parts = librariesOf(context).map(({ code }) => {
    const writer = new RdbWriter(RdbOpcode.LIBRARY, LIBRARIES_BYTES_MAX);
    writer.text(Buffer.from(code!, "latin1"));
    return writer.bytes;
  });
  const body = Buffer.concat(parts);
  context.reply.bulkBytes(Buffer.concat([body, footerOf(crc64(body))]));
}

function sourcesOf(payload: Buffer): Buffer[] {
  if (!isPayloadIntact(payload))
    throw new CommandError("ERR DUMP payload version or checksum are wrong");
  let unpackedBytes = 0;
  const reader = new RdbReader(payload.subarray(0, -FOOTER_BYTES), (bytes) => {
    unpackedBytes += bytes;
    if (unpackedBytes > LIBRARIES_BYTES_MAX) throw TOO_MANY_LIBRARIES;
  });
  const sources: Buffer[] = [];
  while (reader.at < reader.bytes.length) {
    if (reader.byte() !== RdbOpcode.LIBRARY)
      throw new CommandError("ERR given type is not a function");
    sources.push(reader.text());
  }
  return sources;
}

function restore(context: CommandContext): void {
  const { request, reply } = context;
  if (request.count > 4) throw wrongCount(request);
  const policy =
    request.count === 3
      ? "append"
      : ["append", "replace", "flush"].find((word) => isWord(request, 3, word));
  if (policy === undefined)
    throw new CommandError(
      "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
    );
  if (request.byteLength(2) > LIBRARIES_BYTES_MAX) throw TOO_MANY_LIBRARIES;
  const sources = sourcesOf(Buffer.concat(request.pieces(2)));
  const exists =
    policy === "replace" ? undefined : (name: string) => `ERR Library ${name} already exists`;
  changeLibraries(context, (change) => {
    if (policy === "flush") change.flush();
    for (const source of sources) change.load(source, exists);
  });
  reply.ok();
}

/** The argument is the JSON of another set's versions. */
function takeFromOtherSet(context: CommandContext): void {
  const { client, request, reply } = context;
  // A transaction is a client's, whichever node has sent it.
  if (client.routing?.isPeer !== true || client.transaction !== undefined)
    throw new CommandError(
      "ERR only nodes send this command: use FUNCTION LOAD or FUNCTION RESTORE",
    );
  let versions: LibraryVersion[];
  try {
    versions = VERSIONS.parse(JSON.parse(request.text(2)));
  } catch {
    reply.error(
      "ERR the libraries are malformed: check that all nodes run the same version of dkv",
    );
    return;
  }
  mergeLibraries(context, versions);
  reply.ok();
}

export const FUNCTION_HANDLERS: Handlers = {
  "cluster|functions": takeFromOtherSet,
  "function|delete": remove,
  "function|dump": dump,
  "function|flush": flush,
  "function|list": list,
  "function|load": load,
  "function|restore": restore,
  "function|stats": stats,
};
