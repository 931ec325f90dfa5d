/** JSON.GET and JSON.MGET. */
import { CommandError, OUT_OF_MEMORY } from "../../base/reply-errors.ts";
import { isWord, keysFit } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Steps } from "../../store/jobs/job.ts";
import {
  BACKSLASH,
  COLON,
  COMMA,
  isCloser,
  isContainer,
  JsonKind,
  type JsonText,
  QUOTE,
  TO_CLOSER,
} from "../../store/types/json/json-text.ts";
import { type JsonPath, LONG_PATH, PATH_BYTES_MAX } from "../../store/types/json/path.ts";
import { type TextSink, writeByte } from "../../store/types/json/reader.ts";
import type { JsonSelection } from "../../store/types/json/selection.ts";
import { JsonTree } from "../../store/types/json/stored-form.ts";
import { keyAt } from "../shared/long-replies.ts";
import { countLookup } from "../shared/lookups.ts";
import {
  findDocument,
  noSuchPath,
  pathArgument,
  selectDocument,
  wrongArity,
} from "./json-arguments.ts";
import { JsonReply, reachOf, readInJob } from "./json-jobs.ts";

const LAYOUT_OPTIONS = ["indent", "newline", "space"] as const;
const LAYOUT_BYTES_MAX = 128;
const LONG_LAYOUT = new CommandError(
  `ERR INDENT, NEWLINE and SPACE have at most ${LAYOUT_BYTES_MAX} bytes`,
);

type Layout = Partial<Record<(typeof LAYOUT_OPTIONS)[number], Buffer>>;

/** Returns a sink that adds white space to the text. */
function laidOut(sink: TextSink, { indent, newline, space }: Layout): TextSink {
  let depth = 0;
  let isInString = false;
  let isEscaped = false;
  /** The last byte outside of strings. */
  let last = 0;
  const put = (text: Buffer | undefined) => text && sink(text, 0, text.length);
  const putSpace = (breaksLine: boolean): void => {
    put(breaksLine ? newline : space);
    for (let level = breaksLine && indent?.length ? depth : 0; level > 0; level--) put(indent);
  };
  return (bytes, start, end) => {
    let written = start;
    for (let at = start; at < end; at++) {
      const byte = bytes[at]!;
      if (isInString) {
        isInString = byte !== QUOTE || isEscaped;
        isEscaped = byte === BACKSLASH && !isEscaped;
        continue;
      }
      depth += Number(isContainer(last)) - Number(isCloser(byte));
      if (last === COLON || last === COMMA || isContainer(last) !== isCloser(byte)) {
        sink(bytes, written, at);
        written = at;
        putSpace(last !== COLON);
      }
      isInString = byte === QUOTE;
      last = byte;
    }
    sink(bytes, written, end);
  };
}

/** Writes the first match, or an array of all. Returns false if it has written nothing. */
function* writeMatches(
  selection: JsonSelection,
  path: JsonPath,
  isLegacy: boolean,
  sink: TextSink,
): Steps<boolean> {
  let count = 0;
  if (!isLegacy) writeByte(sink, JsonKind.ARRAY);
  yield* selection.visit(path, function* ({ value }) {
    if (count++ > 0) writeByte(sink, COMMA);
    selection.spend(value.textBytes);
    yield* selection.reader.write(value, sink);
    return isLegacy;
  });
  if (!isLegacy) writeByte(sink, JsonKind.ARRAY + TO_CLOSER);
  return count > 0 || !isLegacy;
}

/** Several paths give an object. Returns a legacy path that has no match. */
function* writePaths(
  selection: JsonSelection,
  paths: readonly JsonPath[],
  sink: TextSink,
): Steps<JsonPath | undefined> {
  const isLegacy = paths.every((path) => path.isLegacy);
  const written = new Set<string>();
  for (const path of paths) {
    if (written.has(path.source)) continue;
    if (paths.length > 1) {
      const name = Buffer.from(
        `${written.size === 0 ? "{" : ","}${JSON.stringify(path.source)}:`,
        "latin1",
      );
      sink(name, 0, name.length);
      written.add(path.source);
    }
    if (!(yield* writeMatches(selection, path, isLegacy, sink))) return path;
  }
  if (paths.length > 1) writeByte(sink, JsonKind.OBJECT + TO_CLOSER);
  return undefined;
}

export function replyInBrackets(reply: ReplyWriter, text: JsonText | undefined): void {
  const length = (text?.textBytes ?? 0) + 2;
  reply.bulkHeader(length);
  reply.ensure(length);
  reply.buffer[reply.length] = JsonKind.ARRAY;
  text?.copyTo(reply.buffer, reply.length + 1);
  reply.length += length;
  reply.buffer[reply.length - 1] = JsonKind.ARRAY + TO_CLOSER;
  reply.crlf();
}

/** Replies text of the open document. If a legacy path has no match, returns that path instead. */
function replyText(
  context: CommandContext,
  keyIndex: number,
  paths: readonly JsonPath[],
  layout?: Layout,
): JsonPath | undefined {
  const { reply, store } = context;
  const path = paths[0]!;
  if (paths.length > 1 || layout !== undefined || !path.isStatic)
    return replyInJob(context, keyIndex, paths, layout);
  const value = store.json.find(path.route);
  if (value instanceof JsonTree) return replyInJob(context, keyIndex, paths, layout);
  if (!path.isLegacy) replyInBrackets(reply, value);
  else if (value === undefined) return path;
  else reply.bulk(value.bytes, value.start, value.end);
  return undefined;
}

function replyInJob(
  context: CommandContext,
  keyIndex: number,
  paths: readonly JsonPath[],
  layout?: Layout,
): JsonPath | undefined {
  const { reply } = context;
  const reach = paths.reduce((sum, path) => sum + reachOf(context, path), 0);
  const isReachReplied = paths.length === 1 && paths[0]!.isStatic;
  if (isReachReplied && reach > context.store.largeBytes.forcedMax) throw OUT_OF_MEMORY;
  const { text, missing } = readInJob(context, keyIndex, reach, function* (selection, job) {
    if (isReachReplied) yield* job.reserve(reach, 1);
    const text = new JsonReply(job, 2);
    const sink = layout === undefined ? text.sink : laidOut(text.sink, layout);
    return { text, missing: yield* writePaths(selection, paths, sink) };
  });
  if (missing !== undefined) return missing;
  reply.bulkHeader(text.pieces.reduce((sum, piece) => sum + piece.length, 0));
  text.appendTo(reply);
  reply.crlf();
  return undefined;
}

function get(context: CommandContext): void {
  const { request, reply } = context;
  const paths: JsonPath[] = [];
  let layout: Layout | undefined;
  for (let index = 2, pathBytes = 0; index < request.count; index++) {
    const option = LAYOUT_OPTIONS.find((word) => isWord(request, index, word));
    if (option !== undefined) {
      if (++index === request.count) throw wrongArity("json.get");
      if (request.byteLength(index) > LAYOUT_BYTES_MAX) throw LONG_LAYOUT;
      layout = { ...layout, [option]: keyAt(context, index) };
    } else if (!isWord(request, index, "noescape")) {
      pathBytes += request.byteLength(index);
      if (pathBytes > PATH_BYTES_MAX) throw LONG_PATH;
      paths.push(pathArgument(context, index));
    }
  }
  if (paths.length === 0) paths.push(pathArgument(context, request.count));
  if (!findDocument(context)) {
    reply.nullBulk();
    return;
  }
  const missing = replyText(context, 1, paths, layout);
  if (missing !== undefined) throw noSuchPath(missing, "", paths.length > 1);
}

function getMany(context: CommandContext): void {
  const { request, reply } = context;
  const end = request.count - 1;
  const paths = [pathArgument(context, end)];
  if (!keysFit(context, 1, end, 1)) return;
  reply.array(end - 1);
  for (let index = 1; index < end; index++) {
    const document = selectDocument(context, index);
    const exists = document.tryOpen() && document.value !== undefined;
    countLookup(context, exists);
    if (!exists || replyText(context, index, paths) !== undefined) reply.nullBulk();
  }
}

export const JSON_GET_HANDLERS: Handlers = { "json.get": get, "json.mget": getMany };
