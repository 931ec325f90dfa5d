/** What FT.SEARCH and FT.AGGREGATE share: their common options, the form of a parsed request, and the frame of their replies. */

import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { parsePath } from "../../store/types/json/path.ts";
import { numberText, type RowValue, ShownValue, type ValueRow } from "../expressions/row-values.ts";
import { findField, type IndexDefinition } from "../index/catalog.ts";
import { NO_SORT_VALUE } from "../index/document-entry.ts";
import { decodeNumber } from "../index/terms.ts";
import type { ParsedQuery } from "../query/conditions.ts";
import { ANY_ORDER, slopOf } from "../query/nearness.ts";
import type { QueryMemory } from "../query/query-memory.ts";
import type { QuerySettings } from "../query/query-parser.ts";
import type { EncodedHash, LoadedField } from "../query/row-fields.ts";
import { DEFAULT_SCORER, SCORERS, type ScoreFormula, withTanhFactor } from "../query/scorers.ts";
import type { FoundRow, RowSelection, TakeBatch } from "../query/selection.ts";
import type { Language } from "../text/stems.ts";
import type { QueryTuning } from "./query-tuning.ts";
import type { SearchArguments } from "./search-arguments.ts";

export const LOADED_WORDS_MAX = 1024;

/** Passes the selected rows on, as selectRows() does. Returns the number of all matches. */
export type MatchSource = (take: (row: FoundRow) => void, takeBatch?: TakeBatch) => Steps<number>;
export type WriteReply = (reply: ReplyWriter) => void;

export interface QueryPlan<Answer = WriteReply> {
  readonly selection: RowSelection;
  readonly timeoutMs: number;
  /** Turns the rows into a reply. They may come from several replica sets. */
  answer(source: MatchSource, memory: QueryMemory): Steps<Answer>;
}

/** As QueryPlan, with a source for each of several selections. */
export interface CompoundPlan<Answer = WriteReply> {
  readonly selections: readonly RowSelection[];
  readonly timeoutMs: number;
  answer(
    sources: readonly MatchSource[],
    memory: QueryMemory,
    elapsedMs: () => number,
  ): Steps<Answer>;
}

export function compoundOf<Answer>(plan: QueryPlan<Answer>): CompoundPlan<Answer> {
  return {
    selections: [plan.selection],
    timeoutMs: plan.timeoutMs,
    answer: ([source], memory) => plan.answer(source!, memory),
  };
}

export class QueryOptions implements QuerySettings {
  dialect = 1;
  readonly parameters = new Map<string, string>();
  isVerbatim = false;
  inFields: readonly string[] | undefined = undefined;
  language: Language | undefined = undefined;
  scorer = DEFAULT_SCORER;
  order = ANY_ORDER;
  keepsStopWords = false;
  timeoutMs: number;
  readonly affixBytesMin: number;
  readonly #tanhFactor: number;

  constructor(tuning: QueryTuning) {
    this.timeoutMs = tuning.timeoutMs || Infinity;
    this.affixBytesMin = tuning.affixBytesMin;
    this.#tanhFactor = tuning.tanhFactor;
  }

  chooseScorer(formula: ScoreFormula): void {
    this.scorer = withTanhFactor(formula, this.#tanhFactor);
  }

  /** Takes the next option. Throws if it is not one of both commands. */
  take(words: SearchArguments): void {
    if (words.take("DIALECT")) this.dialect = words.integer(1, 4);
    else if (words.take("TIMEOUT"))
      this.timeoutMs = words.integer(0, Number.MAX_SAFE_INTEGER) || Infinity;
    else if (words.take("SCORER")) this.chooseScorer(SCORERS[words.oneOf(Object.keys(SCORERS))]!);
    else if (words.take("FORMAT")) words.oneOf(["STRING"]);
    else if (words.take("PARAMS"))
      for (const list = words.list(); list.hasMore;) this.parameters.set(list.text(), list.text());
    else if (!words.take("WITHCOUNT") && !words.take("WITHOUTCOUNT")) this.#takeOfWords(words);
  }

  #takeOfWords(words: SearchArguments): void {
    if (words.take("VERBATIM")) this.isVerbatim = true;
    else if (words.take("LANGUAGE")) this.language = words.language();
    else if (words.take("NOSTOPWORDS")) this.keepsStopWords = true;
    else if (words.take("INORDER")) this.order = { ...this.order, isInOrder: true };
    else if (words.take("SLOP"))
      this.order = { ...this.order, slop: slopOf(words.integer(-1, Number.MAX_SAFE_INTEGER)) };
    else throw words.unknown();
  }
}

export function propertyOf(word: string): string {
  return word.startsWith("@") ? word.slice(1) : word;
}

/** Takes the list of RETURN or LOAD. Its identifiers may be names of the schema. */
export function takeLoads(words: SearchArguments): LoadedField[] {
  const loads: LoadedField[] = [];
  for (const list = words.list(LOADED_WORDS_MAX); list.hasMore;) {
    const identifier = propertyOf(list.text());
    loads.push({ identifier, name: list.take("AS") ? list.text() : identifier });
  }
  return loads;
}

/** Returns the loads that a document can answer, with the identifiers that it has. */
export function resolveLoads(
  loads: readonly LoadedField[],
  definition: IndexDefinition,
): LoadedField[] {
  const resolved: LoadedField[] = [];
  for (const { identifier, name } of loads) {
    const field = findField(definition, identifier);
    if (field !== undefined || !definition.isJson)
      resolved.push({ identifier: field?.identifier ?? identifier, name });
    else if (identifier.startsWith("$"))
      resolved.push({ identifier: parsePath(identifier).source, name });
  }
  return resolved;
}

/** Returns the distances of a row that the query has named. */
export function namedDistances({ clauses }: ParsedQuery, { distances }: FoundRow): ValueRow {
  const values: ValueRow = new Map();
  for (const [at, { alias }] of clauses.entries())
    if (alias !== undefined && distances[at] !== NO_SORT_VALUE)
      values.set(alias, decodeNumber(distances[at]!.slice(1)));
  return values;
}

function replyValue(reply: ReplyWriter, value: RowValue): void {
  if (value === undefined) reply.nullBulk();
  else if (value instanceof ShownValue) reply.bulkLatin1(value.text);
  else if (typeof value !== "object")
    reply.bulkLatin1(typeof value === "number" ? numberText(value) : value);
  else {
    reply.array(value.length);
    for (const element of value) replyValue(reply, element);
  }
}

/** A row of a reply has the parts that are not undefined. */
export interface ShownRow {
  readonly key?: string;
  readonly score?: number | undefined;
  readonly values: ValueRow | undefined;
  /** Takes the place of the values. */
  readonly encoded?: EncodedHash | undefined;
}

function partCountOf({ key, score, values, encoded }: ShownRow): number {
  return (
    Number(key !== undefined) +
    Number(score !== undefined) +
    Number((values ?? encoded) !== undefined)
  );
}

function replyRow(reply: ReplyWriter, { key, score, values, encoded }: ShownRow): void {
  const hasLabels = reply.protocol === 3;
  if (key !== undefined) {
    if (hasLabels) reply.simple("id");
    reply.bulkLatin1(key);
  }
  if (score !== undefined) {
    if (hasLabels) reply.simple("score");
    reply.double(`${score}`);
  }
  if (encoded !== undefined) {
    if (hasLabels) reply.simple("extra_attributes");
    reply.map(encoded.count);
    reply.rawLatin1(encoded.bulks);
  }
  if (values === undefined) return;
  if (hasLabels) reply.simple("extra_attributes");
  replyValues(reply, values);
}

export function replyValues(reply: ReplyWriter, values: ValueRow): void {
  reply.map(values.size);
  for (const [name, value] of values) {
    reply.bulkLatin1(name);
    replyValue(reply, value);
  }
}

export function replyRows(reply: ReplyWriter, total: number, rows: readonly ShownRow[]): void {
  if (reply.protocol === 2) {
    reply.array(rows.reduce((sum, row) => sum + partCountOf(row), 1));
    reply.integer(total);
    for (const row of rows) replyRow(reply, row);
    return;
  }
  const emptyMember = (name: string): void => {
    reply.simple(name);
    reply.array(0);
  };
  reply.map(5);
  emptyMember("attributes");
  reply.simple("total_results");
  reply.integer(total);
  for (const word of ["format", "STRING", "results"]) reply.simple(word);
  reply.array(rows.length);
  for (const row of rows) {
    reply.map(partCountOf(row) + 1);
    replyRow(reply, row);
    emptyMember("values");
  }
  emptyMember("warning");
}
