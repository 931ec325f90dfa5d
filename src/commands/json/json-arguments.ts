/** The keys, paths and values of JSON commands, and the errors that they share. */

import {
  ARGUMENT_DEPTH_MAX,
  copyText,
  JsonKind,
  type JsonText,
  PATH_BYTES_MAX,
  TEXT_BYTES_MAX,
} from "../../base/json/json-text.ts";
import { KEY_BYTES_MAX } from "../../base/record/record.ts";
import { CommandError } from "../../base/reply-errors.ts";
import {
  integerArgument,
  KEY_TOO_LONG,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
} from "../../execution/arguments.ts";
import { endStep } from "../../execution/command-steps.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import { ELEMENT_BYTES } from "../../store/jobs/copy.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../store/jobs/jobs.ts";
import { isBoolean } from "../../store/types/json/comparison.ts";
import type { JsonDocument } from "../../store/types/json/document.ts";
import { EXACT_DIGITS, isInteger } from "../../store/types/json/numbers.ts";
import { type JsonPath, LONG_PATH, parsePath } from "../../store/types/json/path.ts";
import { type ParsedJson, parseJson } from "../../store/types/json/scanner.ts";
import type { JsonValue } from "../../store/types/json/stored-form.ts";
import { scanInSteps } from "../../store/types/json/whole-text.ts";
import { jobSteps } from "../shared/long-replies.ts";
import { countLookup } from "../shared/lookups.ts";

/** Work on so much text takes several turns. */
export const LONG_TEXT_BYTES = LONG_ELEMENTS * ELEMENT_BYTES;
export const NO_SUCH_KEY = new CommandError(
  "ERR could not perform this operation on a key that doesn't exist",
);
export const BAD_SYNTAX = new CommandError(SYNTAX_ERROR);
const ROOT_PATH = parsePath(".");
const SHOWN_PATH_BYTES = 256;

/** Returns the size of a job on so much text. */
export const jobSizeOf = (textBytes: number): number => Math.floor(textBytes / ELEMENT_BYTES);

export function selectDocument({ request, store }: CommandContext, index: number): JsonDocument {
  if (request.byteLength(index) > KEY_BYTES_MAX) throw new CommandError(KEY_TOO_LONG);
  store.select(request.bytes, request.starts[index]!, request.ends[index]!);
  return store.json;
}

export const openDocument = (context: CommandContext, index = 1): JsonDocument =>
  selectDocument(context, index).open();

/** Opens a document for a reader. Returns whether it exists. */
export function findDocument(context: CommandContext, index = 1): boolean {
  const exists = openDocument(context, index).value !== undefined;
  countLookup(context, exists);
  return exists;
}

/** Pipelines repeat their path, and comparing it costs less than making a string of it (`bench json`). */
let lastPath = ROOT_PATH;

function hasSource({ bytes, starts, ends }: Request, index: number, { source }: JsonPath): boolean {
  const start = starts[index]!;
  if (ends[index]! - start !== source.length) return false;
  for (let i = 0; i < source.length; i++)
    if (bytes[start + i] !== source.charCodeAt(i)) return false;
  return true;
}

/** Returns the legacy path of the root if the request ends before `index`. */
export function pathArgument({ request }: CommandContext, index: number): JsonPath {
  if (index >= request.count) return ROOT_PATH;
  if (request.byteLength(index) > PATH_BYTES_MAX) throw LONG_PATH;
  if (!hasSource(request, index, lastPath)) lastPath = parsePath(request.latin1(index));
  return lastPath;
}

export const wrongArity = (name: string): CommandError =>
  new CommandError(`ERR wrong number of arguments for '${name}' command`);

/** As pathArgument(), for a command that ends with it. Redis Stack ignores further arguments, and so does a feed. */
export function lastPathArgument(context: CommandContext, index = 2): JsonPath {
  if (context.request.count > index + 1 && !context.client.isFeed) throw BAD_SYNTAX;
  return pathArgument(context, index);
}

/** Returns `absent` if the request ends before `index`. */
export function indexArgument({ request }: CommandContext, index: number, absent = 0): number {
  const value = index < request.count ? integerArgument(request, index) : absent;
  if (Number.isNaN(value)) throw new CommandError(NOT_AN_INTEGER);
  return value;
}

/** Returns an argument in pieces that a job may keep. */
export function lastingPieces({ request }: CommandContext, index: number): readonly Uint8Array[] {
  const pieces = request.pieces(index);
  return request.isLarge(index) ? pieces : [Buffer.from(pieces[0]!)];
}

/** Returns undefined if the argument needs longJson(). */
export function shortJson(context: CommandContext, index: number): ParsedJson | undefined {
  const bytes = context.request.byteLength(index);
  // Counters need no scanner: Redis's integers are in normal form.
  if (bytes <= EXACT_DIGITS && integerArgument(context.request, index) > 0) {
    const { request } = context;
    return {
      text: copyText(request.bytes, request.starts[index]!, request.ends[index]!),
      depth: 0,
    };
  }
  if (bytes >= LONG_TEXT_BYTES) return undefined;
  if (bytes > TEXT_BYTES_MAX) endStep(context);
  return parseJson(
    context.request.pieces(index),
    ARGUMENT_DEPTH_MAX,
    undefined,
    context.client.isFeed,
  );
}

/** Runs a job, so it comes before the document is opened. */
export function* longJson(context: CommandContext, index: number): Steps<ParsedJson> {
  return (yield* jsonArguments(context, index, Infinity))[0]!;
}

/** Reads every `stride`th argument from `first` on. The long ones share a job, since the handler runs again after each. */
export function* jsonArguments(
  context: CommandContext,
  first: number,
  stride: number,
): Steps<ParsedJson[]> {
  const { request } = context;
  const { isFeed } = context.client;
  const values: ParsedJson[] = [];
  const inputs: (readonly Uint8Array[])[] = [];
  for (let index = first; index < request.count; index += stride)
    if (request.byteLength(index) >= LONG_TEXT_BYTES) inputs.push(lastingPieces(context, index));
  function* steps(job: Job): Steps<ParsedJson[]> {
    const scanned: ParsedJson[] = [];
    for (const pieces of inputs)
      scanned.push(yield* scanInSteps(job, pieces, ARGUMENT_DEPTH_MAX, isFeed));
    return scanned;
  }
  const long =
    inputs.length === 0
      ? []
      : yield* jobSteps(context, { sources: [], size: LONG_ELEMENTS, steps }, first);
  for (let index = first, taken = 0; index < request.count; index += stride) {
    if (index > first) yield;
    values.push(shortJson(context, index) ?? long[taken++]!);
  }
  return values;
}

export function typeNameOf(value: JsonValue): string {
  const { kind } = value;
  if (kind === JsonKind.OBJECT) return "object";
  if (kind === JsonKind.ARRAY) return "array";
  if (kind === JsonKind.STRING) return "string";
  if (kind === JsonKind.NULL) return "null";
  if (isBoolean(kind)) return "boolean";
  return isInteger(value as JsonText) ? "integer" : "number";
}

/** Returns the error for a legacy path without a match. Redis shows most of them as a JSONPath, and some as they are. */
export function noSuchPath(
  { source, isLegacy }: JsonPath,
  otherwise = "",
  isShownAsGiven = false,
): CommandError {
  let shown = source.slice(0, SHOWN_PATH_BYTES);
  if (isLegacy && !isShownAsGiven) shown = shown === "." ? "$" : shown.replace(/^\.?/, "$$.");
  return new CommandError(`ERR Path '${shown}' does not exist${otherwise && ` or ${otherwise}`}`);
}

export const wrongValue = (expected: string, found: JsonValue): CommandError =>
  new CommandError(
    `WRONGTYPE wrong type of path value - expected ${expected} but found ${typeNameOf(found)}`,
  );
