/** Parses the arguments of FT.CREATE and FT.ALTER into the definition of an index. */

import { CommandError } from "../../base/reply-errors.ts";
import {
  FIELD_FLAGS,
  FIELDS_MAX,
  type FieldFlag,
  type FieldKind,
  type IndexDefinition,
  type IndexField,
  type VectorSettings,
  WEIGHT_MAX,
} from "../../search/index/catalog.ts";
import { parseFilter } from "../../search/index/document-filter.ts";
import { SearchArguments } from "../../search/plans/search-arguments.ts";
import { unsupported } from "../../search/text/query-text.ts";
import { folded } from "../../search/text/words.ts";
import { parsePath } from "../../store/types/json/path.ts";

const DIMENSIONS_MAX = 32_768;
const PREFIXES_MAX = 256;
/** These only save or reserve memory in Redis. */
const IGNORED_OPTIONS = ["MAXTEXTFIELDS", "NOHL", "NOOFFSETS"];
const IGNORED_VECTOR_OPTIONS = ["BLOCK_SIZE", "EPSILON", "INITIAL_CAP"];

type Draft<T> = { -readonly [Name in keyof T]: T[Name] };

/** `source` has the arguments after the name. */
export function parseDefinition(
  name: string,
  created: number,
  source: readonly string[],
): IndexDefinition {
  const words = new SearchArguments(source);
  const draft: Draft<IndexDefinition> = {
    name,
    created,
    isJson: false,
    prefixes: [],
    score: 1,
    skipsScan: false,
    fields: [],
    source,
  };
  while (!words.take("SCHEMA")) {
    if (!words.hasMore) throw new CommandError("No schema found");
    takeIndexOption(words, draft);
  }
  if (draft.language === "english") delete draft.language;
  if (draft.prefixes.length === 0) draft.prefixes = [""];
  if (draft.isJson) for (const { identifier } of draft.fields) parsePath(identifier);
  draft.fields = withFields(words, draft);
  if (draft.filter !== undefined) draft.filter = parseFilter(draft.filter.source, draft);
  return draft;
}

function scoreField(identifier: string): IndexField {
  return { type: "NUMERIC", number: 0, identifier, name: "", flags: ["NOINDEX"], isScore: true };
}

function takeIndexOption(words: SearchArguments, draft: Draft<IndexDefinition>): void {
  if (words.take("ON")) draft.isJson = words.oneOf(["HASH", "JSON"]) === "JSON";
  else if (words.take("PREFIX")) draft.prefixes = words.list(PREFIXES_MAX).rest;
  else if (words.take("SCORE")) draft.score = words.number(0, 1);
  else if (words.take("SCORE_FIELD")) draft.fields = [scoreField(words.text())];
  else if (words.take("FILTER")) draft.filter = { source: words.text(), properties: [] };
  else if (words.take("STOPWORDS")) draft.stopWords = words.list().rest.map(folded);
  else if (words.take("LANGUAGE")) draft.language = words.language();
  else if (words.take("SKIPINITIALSCAN")) draft.skipsScan = true;
  else if (!IGNORED_OPTIONS.some((option) => words.take(option))) throw words.unknown();
}

/** Takes the arguments of FT.ALTER after the name. */
export function parseExtension(
  definition: IndexDefinition,
  source: readonly string[],
): IndexDefinition {
  const words = new SearchArguments(source);
  const skipsScan = words.take("SKIPINITIALSCAN");
  if (!words.take("SCHEMA") || !words.take("ADD"))
    throw new CommandError("ALTER must be followed by SCHEMA ADD");
  return {
    ...definition,
    skipsScan,
    source: [...definition.source, ...words.rest],
    fields: withFields(words, definition),
  };
}

export class DuplicateField extends CommandError {}

/** Returns the fields of the index, and those in the remaining arguments. */
function withFields(words: SearchArguments, definition: IndexDefinition): IndexField[] {
  const fields = [...definition.fields];
  if (!words.hasMore) throw new CommandError("Fields arguments are missing");
  while (words.hasMore) {
    if (fields.length === FIELDS_MAX)
      throw new CommandError(`Schema is limited to ${FIELDS_MAX} fields`);
    const field = takeField(words, fields.length, definition.isJson);
    if (fields.some(({ name }) => name === field.name))
      throw new DuplicateField(`Duplicate field in schema - ${field.name}`);
    fields.push(field);
  }
  return fields;
}

function takeField(words: SearchArguments, number: number, isJson: boolean): IndexField {
  const identifier = words.text();
  const name = words.take("AS") ? words.text() : identifier;
  const path = isJson ? parsePath(identifier) : undefined;
  const kind = takeKind(words, name, isJson);
  if (kind.type === "VECTOR" && path?.isStatic === false)
    throw unsupported("A path to several vectors");
  const flags = new Set<FieldFlag>();
  for (;;) {
    const flag = FIELD_FLAGS.find((each) => words.take(each));
    if (flag !== undefined) flags.add(flag);
    else if (!takeSetting(words, kind)) break;
  }
  if (flags.has("SORTABLE") && kind.type === "NUMERIC") flags.add("UNF");
  return {
    ...kind,
    number,
    identifier,
    name,
    flags: FIELD_FLAGS.filter((flag) => flags.has(flag)),
  };
}

function takeKind(words: SearchArguments, name: string, isJson: boolean): Draft<FieldKind> {
  const type = words.hasMore ? words.option() : "";
  if (type === "TEXT") return { type, weight: 1 };
  if (type === "TAG") return { type, separator: isJson ? "" : "," };
  if (type === "VECTOR") return { type, vector: takeVector(words) };
  if (type === "NUMERIC" || type === "GEO") return { type };
  throw type === "GEOSHAPE"
    ? unsupported(type)
    : new CommandError(`Invalid field type for field \`${name}\``);
}

/** Returns false if no setting of the field follows. */
function takeSetting(words: SearchArguments, kind: Draft<FieldKind>): boolean {
  if (kind.type === "TEXT" && words.take("PHONETIC")) throw unsupported("PHONETIC");
  if (kind.type === "TEXT" && words.take("WEIGHT")) kind.weight = words.number(0, WEIGHT_MAX);
  else if (kind.type === "TAG" && words.take("SEPARATOR")) {
    kind.separator = words.text();
    if (kind.separator.length > 1) throw words.bad("expected one character");
  } else return false;
  return true;
}

function takeVector(words: SearchArguments): VectorSettings {
  const algorithm = words.oneOf(["FLAT", "HNSW"]);
  const given: Partial<Draft<VectorSettings>> = {};
  for (const list = words.list(); list.hasMore;) {
    if (list.take("TYPE")) given.type = list.oneOf(["FLOAT32", "FLOAT64", "FLOAT16", "BFLOAT16"]);
    else if (list.take("DIM")) given.dimensions = list.integer(1, DIMENSIONS_MAX);
    else if (list.take("DISTANCE_METRIC")) given.metric = list.oneOf(["L2", "IP", "COSINE"]);
    else if (list.take("M")) given.links = list.integer();
    else if (list.take("EF_CONSTRUCTION")) given.efConstruction = list.integer();
    else if (list.take("EF_RUNTIME")) given.efRuntime = list.integer();
    else if (IGNORED_VECTOR_OPTIONS.some((option) => list.take(option))) list.number(0, Infinity);
    else throw list.unknown();
  }
  const { type, dimensions, metric, links = 16, efConstruction = 200, efRuntime = 10 } = given;
  if (type === undefined || dimensions === undefined || metric === undefined)
    throw new CommandError(
      `Missing mandatory parameter: cannot create ${algorithm} index without specifying TYPE, DIM and DISTANCE_METRIC`,
    );
  return { algorithm, type, dimensions, metric, links, efConstruction, efRuntime };
}
