/** The commands of JSON documents. This file has those that set, merge and remove values of any type. */

import type { FloatWidth } from "../../base/json/floats.ts";
import {
  ARGUMENT_DEPTH_MAX,
  isContainer,
  isNumber,
  JsonKind,
  type JsonText,
  lastingText,
  withPassingTexts,
} from "../../base/json/json-text.ts";
import { CommandError, Refusal } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import { runSteps } from "../../execution/command-steps.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { isLongText, type JsonRoute } from "../../store/types/json/editor.ts";
import { narrowArrays } from "../../store/types/json/narrow-arrays.ts";
import { numberOf } from "../../store/types/json/numbers.ts";
import type { JsonPath } from "../../store/types/json/path.ts";
import type { ParsedJson } from "../../store/types/json/scanner.ts";
import { countOf, type JsonValue } from "../../store/types/json/stored-form.ts";
import { buildDocument } from "../../store/types/json/whole-text.ts";
import { takeLarge } from "../../store/units/large-hold.ts";
import { jobSteps, keyAt } from "../shared/long-replies.ts";
import {
  BAD_SYNTAX,
  jobSizeOf,
  jsonArguments,
  LONG_TEXT_BYTES,
  lastingPieces,
  lastPathArgument,
  longJson,
  NO_SUCH_KEY,
  openDocument,
  pathArgument,
  selectDocument,
  shortJson,
  wrongArity,
} from "./json-arguments.ts";
import { JSON_CHANGE_HANDLERS } from "./json-changes.ts";
import { JSON_GET_HANDLERS } from "./json-get.ts";
import { JSON_READ_HANDLERS } from "./json-reads.ts";
import { checkGrowth, outermost, routesOf, updateAll } from "./json-targets.ts";
import { deletesEmptied, sourceOptions } from "./source-meaning.ts";

const NOT_AT_ROOT = new CommandError("ERR new objects must be created at the root");
const NOT_STATIC = new CommandError(
  "ERR wrong static path: a new member needs a path of single names and indexes",
);
const NO_SUCH_INDEX = new CommandError("ERR array index out of range");
const CLEARED_NUMBER = lastingText("0");

type Mode = "set" | "nx" | "xx" | "merge";

/** A key, a path and a value. */
interface Assignment {
  readonly keyIndex: number;
  readonly path: JsonPath;
  readonly json: ParsedJson;
}

/** An assignment writes the whole document, a new member, nothing, or the values at some routes. */
type Target = "document" | "member" | "nothing" | readonly JsonRoute[];

const admitterOf =
  ({ store }: CommandContext) =>
  (bytes: number) =>
    takeLarge(store.account, store.work, bytes);
const isRoot = ({ segments }: JsonPath): boolean => segments.length === 0;
const isExcluded = (mode: Mode, exists: boolean): boolean => mode === (exists ? "nx" : "xx");

/** Opens the document, and writes nothing. Throws each CommandError of the assignment. */
function* targetOf(
  context: CommandContext,
  { keyIndex, path, json }: Assignment,
  mode: Mode,
): Steps<Target> {
  const document = openDocument(context, keyIndex);
  const exists = document.value !== undefined;
  if (!exists || (isRoot(path) && mode !== "merge")) {
    if (isExcluded(mode, exists)) return "nothing";
    if (!isRoot(path)) throw NOT_AT_ROOT;
    return "document";
  }
  const routes = yield* routesOf(context, path, keyIndex);
  const hasMatch = path.isStatic ? document.find(path.route) !== undefined : routes.length > 0;
  if (isExcluded(mode, hasMatch)) return "nothing";
  checkGrowth(context, routes, json.text.textBytes, json.depth);
  if (hasMatch) return routes;
  if (!path.isStatic) throw NOT_STATIC;
  if (typeof path.route.at(-1) === "number") throw NO_SUCH_INDEX;
  return document.find(path.route.slice(0, -1))?.kind === JsonKind.OBJECT ? "member" : "nothing";
}

/** Returns false if there was nothing to write. */
function* assign(context: CommandContext, assignment: Assignment, mode: Mode): Steps<boolean> {
  const target = yield* targetOf(context, assignment, mode);
  const document = context.store.json;
  const { editor } = document;
  const { text } = assignment.json;
  const { route } = assignment.path;
  if (target === "nothing") return false;
  if (target === "document") {
    document.replace(text);
    if (isLongText(text)) yield* document.build();
  } else if (target === "member")
    yield* document.update(route.slice(0, -1), function* (object) {
      return editor.put(object, route.at(-1)!, yield* editor.build(text));
    });
  else {
    const change = (old: JsonValue) =>
      mode === "merge" ? editor.merge(old, text, admitterOf(context)) : editor.replace(old, text);
    yield* updateAll(document, target, change);
  }
  document.save();
  return true;
}

/** Writes a long text as a whole document over several turns. Returns false, and does nothing, for any other assignment. */
function* assignInJob(context: CommandContext, mode: Mode): Steps<boolean> {
  const bytes = context.request.byteLength(3);
  if (!isRoot(pathArgument(context, 2))) return false;
  const document = openDocument(context);
  const { expiry } = document;
  const exists = document.value !== undefined;
  if (isExcluded(mode, exists) || (exists && mode === "merge")) return false;
  const pieces = lastingPieces(context, 3);
  const { isFeed } = context.client;
  const steps = (job: Job) => buildDocument(job, document, pieces, ARGUMENT_DEPTH_MAX, isFeed);
  const plan = { sources: [], target: keyAt(context, 1), size: jobSizeOf(bytes), steps };
  (yield* jobSteps(context, plan)).save(expiry);
  return true;
}

function* assignOne(context: CommandContext, mode: Mode, width?: FloatWidth): Steps {
  const { request, reply } = context;
  const isLong = request.byteLength(3) >= LONG_TEXT_BYTES;
  if (isLong && width === undefined && (yield* assignInJob(context, mode))) return reply.ok();
  const path = pathArgument(context, 2);
  let json = shortJson(context, 3) ?? (yield* longJson(context, 3));
  if (width !== undefined)
    json = { text: yield* narrowArrays(json.text, width, admitterOf(context)), depth: json.depth };
  if (yield* assign(context, { keyIndex: 1, path, json }, mode)) reply.ok();
  else reply.nullBulk();
}

function set(context: CommandContext): Steps {
  const { request, client } = context;
  if (request.count === 4) return assignOne(context, "set");
  if (request.count === 5 && isWord(request, 4, "nx")) return assignOne(context, "nx");
  if (request.count === 5 && isWord(request, 4, "xx")) return assignOne(context, "xx");
  if (!client.isFeed) throw BAD_SYNTAX;
  const { condition = "set", width } = sourceOptions(context);
  return assignOne(context, condition, width);
}

function merge(context: CommandContext): Steps {
  if (context.client.isFeed) return assignOne(context, "merge", sourceOptions(context).width);
  if (context.request.count > 4) throw BAD_SYNTAX;
  return assignOne(context, "merge");
}

/** Returns the target with indexes that count from the start. A new member has the route to its object. REQUIRES: the document is open. */
function fixedRoutes(
  { store }: CommandContext,
  path: JsonPath,
  target: Target,
): readonly JsonRoute[] {
  if (target === "nothing" || target === "document") return [];
  if (target !== "member" && !path.isStatic) return target;
  const route = target === "member" ? path.route.slice(0, -1) : path.route;
  const fixed = route.map((step, depth) =>
    typeof step === "number" && step < 0
      ? step + countOf(store.json.find(route.slice(0, depth))!)
      : step,
  );
  return [fixed];
}

/** JSON.MSET of a feed. Redis finds all places before its first write, and leaves out those that are gone or taken afterwards. */
function* assignAsSource(context: CommandContext, assignments: Iterable<Assignment>): Steps {
  const plans: { assignment: Assignment; target: Target; routes: readonly JsonRoute[] }[] = [];
  for (const assignment of assignments) {
    const target = yield* targetOf(context, assignment, "set");
    plans.push({ assignment, target, routes: fixedRoutes(context, assignment.path, target) });
    yield;
  }
  for (const { assignment, target, routes } of plans) {
    if (target === "document") yield* assign(context, assignment, "set");
    else yield* assignAt(context, assignment, routes, target === "member");
    yield;
  }
}

function* assignAt(
  context: CommandContext,
  { keyIndex, path, json }: Assignment,
  routes: readonly JsonRoute[],
  isNewMember: boolean,
): Steps {
  const document = openDocument(context, keyIndex);
  const { editor } = document;
  const name = path.route.at(-1)!;
  function* add(object: JsonValue): Steps<JsonValue | undefined> {
    if (object.kind !== JsonKind.OBJECT || editor.child(object, name) !== undefined)
      return undefined;
    return editor.put(object, name, yield* editor.build(json.text));
  }
  for (const route of yield* outermost(routes)) {
    yield* document.update(route, isNewMember ? add : (old) => editor.replace(old, json.text));
    yield;
  }
  document.save();
}

function* setMany(context: CommandContext): Steps {
  const { request, reply } = context;
  if (request.count % 3 !== 1) throw wrongArity("json.mset");
  const values = yield* jsonArguments(context, 3, 3);
  const assignmentOf = (index: number): Assignment => ({
    keyIndex: 1 + 3 * index,
    path: pathArgument(context, 2 + 3 * index),
    json: values[index]!,
  });
  if (context.client.isFeed) {
    yield* assignAsSource(context, values.keys().map(assignmentOf));
    return reply.ok();
  }
  for (const index of values.keys()) {
    yield* targetOf(context, assignmentOf(index), "set");
    yield;
  }
  try {
    for (const index of values.keys()) {
      yield* assign(context, assignmentOf(index), "set");
      yield;
    }
  } catch (error) {
    // One assignment has made a later one to the same key wrong. Only a Refusal takes it back.
    throw error instanceof CommandError ? new Refusal(error.reply) : error;
  }
  reply.ok();
}

function* remove(context: CommandContext): Steps {
  const path = lastPathArgument(context);
  const document = openDocument(context);
  let count = 0;
  for (const route of document.value === undefined
    ? []
    : yield* outermost(yield* routesOf(context, path))) {
    const isRemoved =
      route.length === 0
        ? context.store.remove()
        : yield* document.update(route.slice(0, -1), (parent) =>
            document.editor.remove(parent, route.at(-1)!),
          );
    if (isRemoved) count++;
    yield;
  }
  const isEmptied = count > 0 && !isRoot(path) && document.value!.textBytes === "{}".length;
  document.save();
  if (isEmptied && deletesEmptied(context)) {
    selectDocument(context, 1);
    context.store.remove();
  }
  context.reply.integer(count);
}

function* clear(context: CommandContext): Steps {
  const path = lastPathArgument(context);
  const document = openDocument(context);
  if (document.value === undefined) throw NO_SUCH_KEY;
  const cleared = (value: JsonValue): JsonValue | undefined => {
    if (isContainer(value.kind))
      return countOf(value) > 0 ? document.editor.clear(value) : undefined;
    return isNumber(value.kind) && numberOf(value as JsonText) !== 0 ? CLEARED_NUMBER : undefined;
  };
  let count = 0;
  for (const route of yield* outermost(yield* routesOf(context, path))) {
    if (yield* document.update(route, cleared)) count++;
    yield;
  }
  document.save();
  context.reply.integer(count);
}

const HANDLERS: Handlers = {
  ...JSON_GET_HANDLERS,
  ...JSON_READ_HANDLERS,
  ...JSON_CHANGE_HANDLERS,
  "json.set": set,
  "json.mset": setMany,
  "json.merge": merge,
  "json.del": remove,
  "json.forget": remove,
  "json.clear": clear,
};

/** Only a run that starts a job or pauses leaves texts behind, and that run ends with an interrupt. */
export const JSON_HANDLERS: Handlers = Object.fromEntries(
  Object.entries(HANDLERS).map(([name, handler]) => {
    const run = (context: CommandContext): void => {
      const start = context.reply.length;
      const steps = handler(context);
      if (steps !== undefined) runSteps(context, steps, start);
    };
    return [name, (context: CommandContext) => withPassingTexts(run, context)];
  }),
);
