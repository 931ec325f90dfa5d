/** The commands of JSON documents. This file has those that set, merge and remove values of any type. */
import { CommandError, Refusal } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Job } from "../../store/jobs/job.ts";
import type { JsonRoute } from "../../store/types/json/editor.ts";
import {
  isContainer,
  isNumber,
  JsonKind,
  type JsonText,
  lastingText,
  withPassingTexts,
} from "../../store/types/json/json-text.ts";
import { numberOf } from "../../store/types/json/numbers.ts";
import type { JsonPath } from "../../store/types/json/path.ts";
import type { ParsedJson } from "../../store/types/json/scanner.ts";
import { countOf, type JsonValue } from "../../store/types/json/stored-form.ts";
import { buildDocument } from "../../store/types/json/whole-text.ts";
import { keyAt, runJob } from "../shared/long-replies.ts";
import {
  ARGUMENT_DEPTH_MAX,
  BAD_SYNTAX,
  jobSizeOf,
  jsonArgument,
  jsonArguments,
  LONG_TEXT_BYTES,
  lastingPieces,
  lastPathArgument,
  NO_SUCH_KEY,
  openDocument,
  pathArgument,
  wrongArity,
} from "./json-arguments.ts";
import { JSON_CHANGE_HANDLERS } from "./json-changes.ts";
import { JSON_GET_HANDLERS } from "./json-get.ts";
import { JSON_READ_HANDLERS } from "./json-reads.ts";
import { checkGrowth, outermost, routesOf, updateAll } from "./json-targets.ts";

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

const isRoot = ({ segments }: JsonPath): boolean => segments.length === 0;
const isExcluded = (mode: Mode, exists: boolean): boolean => mode === (exists ? "nx" : "xx");

const assignmentAt = (
  context: CommandContext,
  keyIndex: number,
  json?: ParsedJson,
): Assignment => ({
  keyIndex,
  path: pathArgument(context, keyIndex + 1),
  json: json ?? jsonArgument(context, keyIndex + 2),
});

/** Opens the document, and writes nothing. Throws each CommandError of the assignment. */
function targetOf(
  context: CommandContext,
  { keyIndex, path, json }: Assignment,
  mode: Mode,
): Target {
  const document = openDocument(context, keyIndex);
  const exists = document.value !== undefined;
  if (!exists || (isRoot(path) && mode !== "merge")) {
    if (isExcluded(mode, exists)) return "nothing";
    if (!isRoot(path)) throw NOT_AT_ROOT;
    return "document";
  }
  const routes = routesOf(context, path, keyIndex);
  const hasMatch = path.isStatic ? document.find(path.route) !== undefined : routes.length > 0;
  if (isExcluded(mode, hasMatch)) return "nothing";
  checkGrowth(context, routes, json.text.textBytes, json.depth);
  if (hasMatch) return routes;
  if (!path.isStatic) throw NOT_STATIC;
  if (typeof path.route.at(-1) === "number") throw NO_SUCH_INDEX;
  return document.find(path.route.slice(0, -1))?.kind === JsonKind.OBJECT ? "member" : "nothing";
}

/** Returns false if there was nothing to write. */
function assign(context: CommandContext, assignment: Assignment, mode: Mode): boolean {
  const target = targetOf(context, assignment, mode);
  const document = context.store.json;
  const { editor } = document;
  const { text } = assignment.json;
  const { route } = assignment.path;
  if (target === "nothing") return false;
  if (target === "document") document.replace(text);
  else if (target === "member")
    document.update(route.slice(0, -1), (object) => editor.put(object, route.at(-1)!, text));
  else {
    const change = (old: JsonValue) =>
      mode === "merge" ? editor.merge(old, text) : editor.replace(old, text);
    updateAll(document, target, change);
  }
  document.save();
  return true;
}

/** Writes a long text as a whole document over several turns. Returns false, and does nothing, for any other assignment. */
function assignInJob(context: CommandContext, mode: Mode): boolean {
  const bytes = context.request.byteLength(3);
  if (bytes < LONG_TEXT_BYTES || !isRoot(pathArgument(context, 2))) return false;
  const document = openDocument(context);
  const { expiry } = document;
  const exists = document.value !== undefined;
  if (isExcluded(mode, exists) || (exists && mode === "merge")) return false;
  const pieces = lastingPieces(context, 3);
  const steps = (job: Job) => buildDocument(job, document, pieces, ARGUMENT_DEPTH_MAX);
  runJob(context, { sources: [], target: keyAt(context, 1), size: jobSizeOf(bytes), steps }).save(
    expiry,
  );
  return true;
}

function assignOne(context: CommandContext, mode: Mode): void {
  const { request, reply } = context;
  if (request.count > (mode === "nx" || mode === "xx" ? 5 : 4)) throw BAD_SYNTAX;
  if (assignInJob(context, mode) || assign(context, assignmentAt(context, 1), mode)) reply.ok();
  else reply.nullBulk();
}

function set(context: CommandContext): void {
  const { request } = context;
  if (request.count === 4) assignOne(context, "set");
  else if (isWord(request, 4, "nx")) assignOne(context, "nx");
  else if (isWord(request, 4, "xx")) assignOne(context, "xx");
  else throw BAD_SYNTAX;
}

function setMany(context: CommandContext): void {
  const { request, reply } = context;
  if (request.count % 3 !== 1) throw wrongArity("json.mset");
  const assignments = jsonArguments(context, 3, 3).map((json, index) =>
    assignmentAt(context, 1 + 3 * index, json),
  );
  for (const assignment of assignments) targetOf(context, assignment, "set");
  try {
    for (const assignment of assignments) assign(context, assignment, "set");
  } catch (error) {
    // One assignment has made a later one to the same key wrong. Only a Refusal takes it back.
    throw error instanceof CommandError ? new Refusal(error.reply) : error;
  }
  reply.ok();
}

function remove(context: CommandContext): void {
  const path = lastPathArgument(context);
  const document = openDocument(context);
  let count = 0;
  for (const route of document.value === undefined ? [] : outermost(routesOf(context, path))) {
    const isRemoved =
      route.length === 0
        ? context.store.remove()
        : document.update(route.slice(0, -1), (parent) =>
            document.editor.remove(parent, route.at(-1)!),
          );
    if (isRemoved) count++;
  }
  document.save();
  context.reply.integer(count);
}

function clear(context: CommandContext): void {
  const path = lastPathArgument(context);
  const document = openDocument(context);
  if (document.value === undefined) throw NO_SUCH_KEY;
  const cleared = (value: JsonValue): JsonValue | undefined => {
    if (isContainer(value.kind))
      return countOf(value) > 0 ? document.editor.clear(value) : undefined;
    return isNumber(value.kind) && numberOf(value as JsonText) !== 0 ? CLEARED_NUMBER : undefined;
  };
  let count = 0;
  for (const route of outermost(routesOf(context, path)))
    if (document.update(route, cleared)) count++;
  document.save();
  context.reply.integer(count);
}

const HANDLERS: Handlers = {
  ...JSON_GET_HANDLERS,
  ...JSON_READ_HANDLERS,
  ...JSON_CHANGE_HANDLERS,
  "json.set": set,
  "json.mset": setMany,
  "json.merge": (context) => assignOne(context, "merge"),
  "json.del": remove,
  "json.forget": remove,
  "json.clear": clear,
};

/** Only a run that starts a job leaves texts behind, and that run ends with an interrupt. */
export const JSON_HANDLERS: Handlers = Object.fromEntries(
  Object.entries(HANDLERS).map(([name, handler]) => [
    name,
    (context: CommandContext) => withPassingTexts(handler, context),
  ]),
);
