/** A request of FT.AGGREGATE. A field of the schema is loaded as soon as a stage before the first GROUPBY names it. */

import { lowerCase } from "../../base/bytes/byte-text.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { numberOfText } from "../../base/text/double.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { parseExpression } from "../expressions/expressions.ts";
import { type RowValue, ShownValue, type ValueRow } from "../expressions/row-values.ts";
import { findField, type IndexDefinition, type IndexField } from "../index/catalog.ts";
import {
  LOADED_WORDS_MAX,
  type MatchSource,
  namedDistances,
  propertyOf,
  QueryOptions,
  type QueryPlan,
  replyRows,
  resolveLoads,
  type ShownRow,
  takeLoads,
  type WriteReply,
} from "../plans/query-plan.ts";
import type { SearchArguments } from "../plans/search-arguments.ts";
import type { ParsedQuery } from "../query/conditions.ts";
import { bytesOfValues, type QueryMemory } from "../query/query-memory.ts";
import { parseQuery } from "../query/query-parser.ts";
import {
  type CachedValue,
  cachedField,
  type LoadedField,
  type RowField,
} from "../query/row-fields.ts";
import type { FoundRow, RowSelection, TakeBatch } from "../query/selection.ts";
import { unsupported } from "../text/query-text.ts";
import { folded } from "../text/words.ts";
import { BatchGroups, type OpenGroups } from "./batch-groups.ts";
import {
  type CursorResult,
  CursorRows,
  type CursorSettings,
  takeCursorSettings,
} from "./cursor-rows.ts";
import { REDUCERS } from "./reducers.ts";
import {
  type Arrangement,
  applyStage,
  arrangeStage,
  filterStage,
  groupStage,
  type Reduction,
  type SortKey,
  type Stage,
  startStages,
} from "./stages.ts";

const KEY = "__key";
const SCORE = "__score";
const STAGES_MAX = 64;
/** Libraries ask for all rows with the greatest integer of their language. */
const COUNT_MAX = 2 ** 64;

function notLoaded(property: string): CommandError {
  return new CommandError(`Property \`${property}\` not loaded nor in pipeline`);
}

/** Returns true if Redis keeps the field of a hash in lower case for sorting. Stages get that copy unless LOAD names the field. */
function hasFoldedCopy({ type, flags }: IndexField): boolean {
  const keepsCase = flags.includes("UNF") || flags.includes("CASESENSITIVE");
  return (type === "TAG" || type === "TEXT") && flags.includes("SORTABLE") && !keepsCase;
}

export class AggregatePlan implements QueryPlan<WriteReply | CursorResult> {
  readonly selection: RowSelection;
  readonly timeoutMs: number;
  readonly #isJson: boolean;
  readonly #options = new QueryOptions();
  readonly #stages: Stage[] = [];
  readonly #loads: LoadedField[] = [];
  /** The loaded properties that are NUMERIC fields. */
  readonly #numeric: ReadonlySet<string>;
  /** The properties that stages have made so far, and those that they need of the documents. */
  #made = new Set<string>();
  readonly #needed = new Set<string>();
  /** The loaded properties that stages get in lower case. */
  readonly #folded = new Set<string>();
  /** By the place of their stage. */
  readonly #arrangements = new Map<number, Arrangement>();
  /** The last SORTBY since GROUPBY. */
  #lastSort: Arrangement | undefined = undefined;
  #cursor: CursorSettings | undefined = undefined;
  #isGrouped = false;
  #loadsAll = false;
  #hasScores = false;

  /** Takes the arguments after the name of the index. */
  constructor(words: SearchArguments, definition: IndexDefinition) {
    this.#isJson = definition.isJson;
    const source = words.text();
    while (words.hasMore) {
      this.#takeOption(words);
      if (this.#stages.length > STAGES_MAX)
        throw words.bad(`there are at most ${STAGES_MAX} stages`);
    }
    const query = parseQuery(source, definition, this.#options);
    for (const property of this.#needed) this.#provide(property, query, definition);
    const loads = resolveLoads(this.#loads, definition);
    const numeric = new Set(
      definition.fields
        .filter(({ type, isScore }) => type === "NUMERIC" && !isScore)
        .map(({ identifier }) => identifier),
    );
    this.#numeric = new Set(
      loads.filter(({ identifier }) => numeric.has(identifier)).map(({ name }) => name),
    );
    this.timeoutMs = this.#options.timeoutMs;
    this.selection = {
      query,
      order: query.nearest && { by: query.nearest, isDescending: false },
      offset: 0,
      count: this.#rowsMax,
      needsScores: this.#hasScores,
      scorer: this.#options.scorer,
      loads,
      loadsAll: this.#loadsAll,
      loadsArrays: this.#options.dialect >= 3,
    };
  }

  /** The number of documents after which no row passes a LIMIT that comes first. */
  get #rowsMax(): number {
    const first = this.#arrangements.get(0);
    return first === undefined || first.keys !== undefined ? Infinity : first.offset + first.count!;
  }

  readonly #need = (property: string): string => {
    if (this.#made.has(property)) return property;
    if (this.#isGrouped) throw notLoaded(property);
    this.#needed.add(property);
    return property;
  };

  #provide(property: string, { clauses }: ParsedQuery, definition: IndexDefinition): void {
    if (
      this.#loads.some(({ name }) => name === property) ||
      clauses.some(({ alias }) => alias === property)
    )
      return;
    const field = findField(definition, property);
    if (field !== undefined && hasFoldedCopy(field) && !definition.isJson && !this.#loadsAll)
      this.#folded.add(property);
    if (property === KEY || field !== undefined)
      this.#loads.push({ identifier: property, name: property });
    else if (!this.#loadsAll && !(property === SCORE && this.#hasScores)) throw notLoaded(property);
  }

  #takeOption(words: SearchArguments): void {
    if (words.take("LOAD")) this.#takeLoad(words);
    else if (words.take("ADDSCORES")) this.#hasScores = true;
    else if (words.take("APPLY")) this.#takeApply(words);
    else if (words.take("FILTER"))
      this.#stages.push(filterStage(parseExpression(words.text(), this.#need)));
    else if (words.take("GROUPBY")) this.#takeGroup(words);
    else if (words.take("SORTBY")) this.#takeSort(words);
    else if (words.take("LIMIT")) this.#takeLimit(words);
    else if (words.take("WITHCURSOR")) this.#cursor = takeCursorSettings(words);
    else this.#options.take(words);
  }

  #takeLoad(words: SearchArguments): void {
    if (this.#isGrouped) throw words.bad("it cannot follow GROUPBY");
    if (words.take("*")) this.#loadsAll = true;
    else if (this.#loads.push(...takeLoads(words)) > LOADED_WORDS_MAX)
      throw words.bad(`there are at most ${LOADED_WORDS_MAX} fields`);
  }

  #takeApply(words: SearchArguments): void {
    const source = words.text();
    const name = words.take("AS") ? words.text() : source;
    this.#stages.push(applyStage(parseExpression(source, this.#need), name));
    this.#made.add(name);
  }

  #takeGroup(words: SearchArguments): void {
    const properties = [...new Set(words.list(STAGES_MAX).rest.map(propertyOf))].map(this.#need);
    const reductions: Reduction[] = [];
    while (words.take("REDUCE")) reductions.push(this.#takeReduction(words));
    this.#stages.push(groupStage(properties, reductions));
    this.#made = new Set([...properties, ...reductions.map(({ name }) => name)]);
    this.#isGrouped = true;
    this.#lastSort = undefined;
  }

  #takeReduction(words: SearchArguments): Reduction {
    const kind = words.option();
    const parse = REDUCERS.get(kind);
    if (parse === undefined) throw unsupported(`The reducer ${kind}`);
    const list = words.list();
    const alias = lowerCase(`__generated_alias${kind}${list.rest.map(propertyOf).join()}`);
    const reducer = parse(() => this.#need(propertyOf(list.text())), list);
    if (list.hasMore) throw words.bad("wrong number of properties");
    return { reducer, name: words.take("AS") ? words.text() : alias };
  }

  #takeSort(words: SearchArguments): void {
    const keys: SortKey[] = [];
    for (const list = words.list(STAGES_MAX); list.hasMore; )
      keys.push({
        property: this.#need(propertyOf(list.text())),
        isDescending: !list.take("ASC") && list.take("DESC"),
      });
    const count = words.take("MAX") ? words.integer(0, COUNT_MAX) : 0;
    const last = this.#arrangements.get(this.#stages.length - 1);
    const arrangement =
      last === undefined || last.keys !== undefined ? this.#addArrangement() : last;
    arrangement.keys = keys;
    if (count > 0) arrangement.count = count;
    this.#lastSort = arrangement;
  }

  #takeLimit(words: SearchArguments): void {
    const arrangement = this.#arrangements.get(this.#stages.length - 1) ?? this.#addArrangement();
    arrangement.offset = words.integer(0, COUNT_MAX);
    arrangement.count = words.integer(0, COUNT_MAX);
    // A stage in between may drop any number of the sorted rows.
    if (this.#lastSort !== undefined) this.#lastSort.count ??= Infinity;
  }

  #addArrangement(): Arrangement {
    const arrangement = { keys: undefined, offset: 0, count: undefined };
    this.#arrangements.set(this.#stages.length, arrangement);
    this.#stages.push(arrangeStage(arrangement));
    return arrangement;
  }

  *answer(source: MatchSource, memory: QueryMemory): Steps<WriteReply | CursorResult> {
    const cursor = this.#cursor && { ...this.#cursor, rows: new CursorRows() };
    const rows: ShownRow[] = [];
    const keep = (values: ValueRow): void => {
      memory.use(cursor?.rows.add(values) ?? bytesOfValues(values));
      if (cursor === undefined) rows.push({ values });
    };
    const stages = startStages(this.#stages, keep, memory);
    const total = yield* source(
      (row) => stages[0]!.take(this.#valuesOf(row)),
      this.#batchesFor(stages[0]!.groups),
    );
    for (const { end } of stages) if (end !== undefined) yield* end();
    if (cursor !== undefined)
      return { ...cursor, total: this.#isGrouped ? cursor.rows.addedCount : total };
    return (reply) => replyRows(reply, this.#isGrouped ? rows.length : total, rows);
  }

  /** Returns undefined unless each property of a row is one loaded value. */
  #batchesFor(groups: OpenGroups | undefined): TakeBatch | undefined {
    const { loads, loadsArrays, query } = this.selection;
    const names = new Set(loads.map(({ name }) => name));
    if (groups === undefined || this.#hasScores || query.clauses.length > 0) return undefined;
    if (
      names.size < this.#loads.length ||
      names.size > STAGES_MAX ||
      loads.some(({ identifier }) => identifier === KEY)
    )
      return undefined;
    const properties = [...names].map((name) => ({
      name,
      keepsNumbers: this.#numeric.has(name) && !loadsArrays,
      valueOf: (cached: CachedValue) => {
        const field = cachedField(name, cached, this.#isJson, loadsArrays);
        return field && this.#valueOf(field);
      },
    }));
    const batches = new BatchGroups(properties, groups);
    return (batch) => batches.take(batch);
  }

  #valuesOf(row: FoundRow): ValueRow {
    const values = namedDistances(this.selection.query, row);
    if (this.#hasScores) values.set(SCORE, row.score);
    for (const field of row.fields)
      if (!values.has(field[0])) values.set(field[0], this.#valueOf(field));
    for (const { identifier, name } of this.#loads)
      if (identifier === KEY) values.set(name, row.key);
    return values;
  }

  #valueOf([name, text, value]: RowField): RowValue {
    if (value !== undefined && this.selection.loadsArrays)
      return new ShownValue(value ?? undefined, text);
    if (value === null) return undefined;
    if (this.#numeric.has(name)) return numberOfText(text) ?? text;
    if (value !== undefined)
      return Number.isSafeInteger(value) ? value : new ShownValue(value, text);
    return this.#folded.has(name) ? folded(text) : text;
  }
}
