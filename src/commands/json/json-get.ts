/** JSON.GET and JSON.MGET. */
import { CommandError, OUT_OF_MEMORY } from "../../base/reply-errors.ts";
import { isWord, keysFit } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import type { JsonDocument } from "../../store/types/json/document.ts";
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
import { readerInJob, type TextSink, writeByte } from "../../store/types/json/reader.ts";
import { JsonSelection } from "../../store/types/json/selection.ts";
import { JsonTree, type JsonValue } from "../../store/types/json/stored-form.ts";
import { ownValue } from "../../store/types/json/value-trees.ts";
import { keyAt, runJob } from "../shared/long-replies.ts";
import { countLookup } from "../shared/lookups.ts";
import {
  findDocument,
  jobSizeOf,
  LONG_TEXT_BYTES,
  noSuchPath,
  pathArgument,
  selectDocument,
  wrongArity,
} from "./json-arguments.ts";
import { JsonReply, reachOf, readInJob } from "./json-jobs.ts";

const LAYOUT_OPTIONS = ["indent", "newline", "space"] as const;
const LAYOUT_BYTES_MAX = 128;
/** The memory of a key in the job of JSON.MGET, beside its text. */
const RESULT_BYTES = 256;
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
  if (isReachReplied && reach > context.store.account.holderBytesMax) throw OUT_OF_MEMORY;
  const { text, missing } = readInJob(context, keyIndex, reach, function* (selection, job) {
    if (isReachReplied) yield* job.reserve(reach, 1);
    const text = new JsonReply(job, 2);
    const sink = layout === undefined ? text.sink : laidOut(text.sink, layout);
    return { text, missing: yield* writePaths(selection, paths, sink) };
  });
  if (missing !== undefined) return missing;
  replyAsBulk(reply, text);
  return undefined;
}

function replyAsBulk(reply: ReplyWriter, text: JsonReply): void {
  reply.bulkHeader(text.pieces.reduce((sum, piece) => sum + piece.length, 0));
  text.appendTo(reply);
  reply.crlf();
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

interface KeyResult {
  readonly exists: boolean;
  /** Undefined if the reply is null. */
  readonly text?: JsonReply | Buffer;
}

function* readKey(job: Job, document: JsonDocument, key: Buffer, path: JsonPath): Steps<KeyResult> {
  let root: JsonValue | undefined;
  yield () => {
    job.select(key);
    document.tryOpen();
    root = document.value && ownValue(document.value);
  };
  job.use(RESULT_BYTES);
  if (root === undefined) return { exists: false };
  const selection = new JsonSelection(readerInJob(job, document, key), root);
  const text = new JsonReply(job, 2);
  if (!(yield* writeMatches(selection, path, path.isLegacy, text.sink))) return { exists: true };
  const { pieces, writer } = text;
  job.use(writer.length);
  if (pieces.length > 1) return { exists: true, text };
  // The writer's buffer may be far longer than its text.
  const copy = Buffer.from(pieces[0]!);
  writer.truncate(0);
  return { exists: true, text: copy };
}

/** Replies for the keys of JSON.MGET from `first` on. They share a job, since the handler runs again after each. */
function replyRestInJob(
  context: CommandContext,
  first: number,
  path: JsonPath,
  reach: number,
): void {
  const { request, reply, store } = context;
  const sources: Buffer[] = [];
  for (let index = first; index < request.count - 1; index++) sources.push(keyAt(context, index));
  function* steps(job: Job): Steps<KeyResult[]> {
    if (path.isStatic) yield* job.reserve(reach, 1);
    const results: KeyResult[] = [];
    for (const key of sources) results.push(yield* readKey(job, store.json, key, path));
    return results;
  }
  for (const { exists, text } of runJob(
    context,
    { sources, size: jobSizeOf(reach), steps },
    first,
  )) {
    countLookup(context, exists);
    if (text === undefined) reply.nullBulk();
    else if (text instanceof JsonReply) replyAsBulk(reply, text);
    else reply.bulkBytes(text);
  }
}

function getMany(context: CommandContext): void {
  const { request, reply } = context;
  const end = request.count - 1;
  const path = pathArgument(context, end);
  const paths = [path];
  if (!keysFit(context, 1, end, 1)) return;
  reply.array(end - 1);
  for (let index = 1, reach = 0; index < end; index++) {
    const document = selectDocument(context, index);
    const exists = document.tryOpen() && document.value !== undefined;
    if (!path.isStatic || document.value instanceof JsonTree) reach += reachOf(context, path);
    if (reach >= LONG_TEXT_BYTES) {
      replyRestInJob(context, index, path, reach);
      return;
    }
    countLookup(context, exists);
    if (!exists || replyText(context, index, paths) !== undefined) reply.nullBulk();
  }
}

export const JSON_GET_HANDLERS: Handlers = { "json.get": get, "json.mget": getMany };
