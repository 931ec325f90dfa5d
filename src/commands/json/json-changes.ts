/**
 * The JSON commands that change numbers, booleans, strings and arrays. Each changes all matches of its type. A JSONPath gets an
 * array of results, with null for each other match. A legacy path gets the last result, or an error.
 */

import { isNumber, JsonKind, type JsonText, lastingText } from "../../base/json/json-text.ts";
import { CommandError } from "../../base/reply-errors.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { isBoolean } from "../../store/types/json/comparison.ts";
import { isLongText } from "../../store/types/json/editor.ts";
import { type Arithmetic, calculate, calculateWrapping } from "../../store/types/json/numbers.ts";
import type { JsonPath } from "../../store/types/json/path.ts";
import { JsonReader } from "../../store/types/json/reader.ts";
import { boundWithin } from "../../store/types/json/selection.ts";
import { countOf, JsonTree, type JsonValue } from "../../store/types/json/stored-form.ts";
import {
  BAD_SYNTAX,
  indexArgument,
  jsonArguments,
  longJson,
  NO_SUCH_KEY,
  noSuchPath,
  openDocument,
  pathArgument,
  shortJson,
  wrongValue,
} from "./json-arguments.ts";
import { replyInBrackets } from "./json-get.ts";
import { readInJob } from "./json-jobs.ts";
import { replyNumber } from "./json-reads.ts";
import { checkGrowth, routesOf, updateAll } from "./json-targets.ts";
import { sourcePop, wrapsIntegers } from "./source-meaning.ts";

const TRUE = lastingText("true");
const FALSE = lastingText("false");
const OUT_OF_BOUNDS = new CommandError("ERR index out of bounds");

interface Outcome<T> {
  /** The new value; undefined if it stays. */
  readonly value: JsonValue | undefined;
  readonly result: T;
}

/** One for each match; undefined for a match of the wrong type. */
type Results<T> = readonly (T | undefined)[];

/** `change` returns undefined for a value of the wrong type. It adds at most `bytes` and `depth` to a value. */
function* changeMatches<T>(
  context: CommandContext,
  path: JsonPath,
  change: (value: JsonValue) => Outcome<T> | undefined | Steps<Outcome<T> | undefined>,
  bytes = 0,
  depth = 0,
): Steps<Results<T>> {
  const document = openDocument(context);
  if (document.value === undefined) throw NO_SUCH_KEY;
  const routes = path.isStatic ? [path.route] : yield* routesOf(context, path);
  if (bytes > 0) checkGrowth(context, routes, bytes, depth);
  const results: (T | undefined)[] = path.isStatic ? [] : routes.map(() => undefined);
  yield* updateAll(document, routes, (value, index) => {
    const outcome = change(value);
    if (outcome !== undefined && "next" in outcome) return noteResult(outcome, results, index);
    results[index] = outcome?.result;
    return outcome?.value;
  });
  document.save();
  return results;
}

function* noteResult<T>(
  steps: Steps<Outcome<T> | undefined>,
  results: (T | undefined)[],
  index: number,
): Steps<JsonValue | undefined> {
  const outcome = yield* steps;
  results[index] = outcome?.result;
  return outcome?.value;
}

function lastResult<T>(results: Results<T>, path: JsonPath, problem: string): T {
  const last = results.findLast((result) => result !== undefined);
  if (last === undefined) throw noSuchPath(path, problem);
  return last;
}

function replyAll<T>(
  reply: ReplyWriter,
  results: Results<T>,
  write: (reply: ReplyWriter, result: T) => void,
): void {
  reply.array(results.length);
  for (const result of results) {
    if (result === undefined) reply.nullBulk();
    else write(reply, result);
  }
}

function replyCounts(
  { reply }: CommandContext,
  path: JsonPath,
  counts: Results<number>,
  problem = "not an array",
): void {
  if (path.isLegacy) reply.integer(lastResult(counts, path, problem));
  else replyAll(reply, counts, (_, count) => reply.integer(count));
}

function replyText(reply: ReplyWriter, text: JsonText | null): void {
  if (text === null) reply.nullBulk();
  else reply.bulk(text.bytes, text.start, text.end);
}

const calculating = (operation: Arithmetic) =>
  function* (context: CommandContext): Steps {
    const { reply } = context;
    const path = pathArgument(context, 2);
    const operand = (shortJson(context, 3) ?? (yield* longJson(context, 3))).text;
    const compute = wrapsIntegers(context) ? calculateWrapping : calculate;
    const results = yield* changeMatches(context, path, (old) => {
      if (!isNumber(old.kind)) return undefined;
      if (!isNumber(operand.kind)) throw new CommandError("ERR bad input number");
      const value = compute(operation, old as JsonText, operand);
      // A text would keep its shared buffer alive.
      return { value, result: path.isStatic ? value : lastingText(`${value}`) };
    });
    if (reply.protocol === 3) replyAll(reply, results, replyNumber);
    else if (path.isLegacy)
      replyText(reply, lastResult(results, path, "does not contains a number"));
    else if (results.length === 1 && results[0] !== undefined) replyInBrackets(reply, results[0]);
    else reply.bulkLatin1(`[${results.map((result) => result ?? "null").join(",")}]`);
  };

function* toggle(context: CommandContext): Steps {
  const path = pathArgument(context, 2);
  const results = yield* changeMatches(context, path, ({ kind }) => {
    if (!isBoolean(kind)) return undefined;
    return kind === JsonKind.TRUE ? { value: FALSE, result: 0 } : { value: TRUE, result: 1 };
  });
  if (!path.isLegacy) replyCounts(context, path, results);
  else replyText(context.reply, lastResult(results, path, "not a bool") === 1 ? TRUE : FALSE);
}

function* appendToStrings(context: CommandContext): Steps {
  const { request, client } = context;
  if (request.count > 4 && !client.isFeed) throw BAD_SYNTAX;
  const count = Math.min(request.count, 4);
  const path = pathArgument(context, count === 4 ? 2 : count);
  const { text } = shortJson(context, count - 1) ?? (yield* longJson(context, count - 1));
  const append = function* (old: JsonValue) {
    if (old.kind !== JsonKind.STRING) return undefined;
    if (text.kind !== JsonKind.STRING) throw wrongValue("string", text);
    const value = yield* context.store.json.editor.concatenate(old, text);
    return { value, result: countOf(value) };
  };
  replyCounts(
    context,
    path,
    yield* changeMatches(context, path, append, text.textBytes),
    "not a string",
  );
}

/** Inserts the arguments from `first` on at `position`, or at the end. */
function* insertIntoArrays(context: CommandContext, first: number, position?: number): Steps {
  const path = pathArgument(context, 2);
  const { editor } = context.store.json;
  const texts: JsonText[] = [];
  let bytes = 0;
  let depthMax = 0;
  for (const { text, depth } of yield* jsonArguments(context, first, 1)) {
    texts.push(text);
    bytes += text.textBytes;
    depthMax = Math.max(depthMax, depth);
  }
  const insert = function* (array: JsonValue) {
    if (array.kind !== JsonKind.ARRAY) return undefined;
    const count = countOf(array);
    if (Math.abs(position ?? 0) > count) throw OUT_OF_BOUNDS;
    let index = boundWithin(position ?? count, count);
    let value = array;
    for (const text of texts) {
      value = editor.insert(value, index++, isLongText(text) ? yield* editor.build(text) : text);
      if (texts.length > 1) yield;
    }
    return { value, result: count + texts.length };
  };
  replyCounts(context, path, yield* changeMatches(context, path, insert, bytes, 1 + depthMax));
}

function* popFromArrays(context: CommandContext): Steps {
  const { reply, request, store } = context;
  const fed = context.client.isFeed ? sourcePop(context) : undefined;
  if (request.count > 4 && fed === undefined) throw BAD_SYNTAX;
  const { editor, trees } = store.json;
  const path = pathArgument(context, fed?.pathIndex ?? 2);
  const position = fed?.position ?? indexArgument(context, 3, -1);
  let bytes = 0;
  const results = yield* changeMatches<JsonText | null>(context, path, function* (array) {
    if (array.kind !== JsonKind.ARRAY) return undefined;
    const count = countOf(array);
    if (count === 0) return { value: undefined, result: null };
    const index = Math.min(boundWithin(position, count), count - 1);
    const element = editor.child(array, index)!;
    bytes += element.textBytes;
    reply.expect(bytes);
    const result =
      element instanceof JsonTree
        ? yield* new JsonReader(trees).load(element)
        : lastingText(`${element}`);
    return { value: editor.remove(array, index), result };
  });
  if (path.isLegacy) replyText(reply, lastResult(results, path, "not an array"));
  else replyAll(reply, results, replyText);
}

function* trimArrays(context: CommandContext): Steps {
  const { editor, trees } = context.store.json;
  const path = pathArgument(context, 2);
  const start = indexArgument(context, 3);
  const stop = indexArgument(context, 4);
  const keptOf = (count: number) => {
    const from = boundWithin(start, count);
    return { from, to: Math.max(from, Math.min(boundWithin(stop, count) + 1, count)) };
  };
  const only = path.isStatic ? openDocument(context).find(path.route) : undefined;
  let keptBytes: number | undefined;
  if (only instanceof JsonTree && only.kind === JsonKind.ARRAY) {
    const { from, to } = keptOf(only.count);
    const share = (to - from) / only.count;
    const bytes = only.textBytes * Math.min(share, 1 - share);
    keptBytes = yield* readInJob(context, 1, bytes, ({ reader }) => reader.measure(only, from, to));
  }
  const counts = yield* changeMatches(context, path, function* (array) {
    if (array.kind !== JsonKind.ARRAY) return undefined;
    const count = countOf(array);
    const { from, to } = keptOf(count);
    if (to - from === count) return { value: undefined, result: count };
    const bytes =
      array instanceof JsonTree
        ? (keptBytes ?? (yield* new JsonReader(trees).measure(array, from, to)))
        : 0;
    return { value: editor.trim(array, from, to, bytes), result: to - from };
  });
  replyCounts(context, path, counts);
}

export const JSON_CHANGE_HANDLERS: Handlers = {
  "json.numincrby": calculating("add"),
  "json.nummultby": calculating("multiply"),
  "json.numpowby": calculating("power"),
  "json.toggle": toggle,
  "json.strappend": appendToStrings,
  "json.arrappend": (context) => insertIntoArrays(context, 3),
  "json.arrinsert": (context) => insertIntoArrays(context, 4, indexArgument(context, 3)),
  "json.arrpop": popFromArrays,
  "json.arrtrim": trimArrays,
};
