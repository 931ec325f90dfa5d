/**
 * LOAD and the stages of FT.AGGREGATE and FT.HYBRID. A field of the schema is loaded as soon as a stage before the first GROUPBY
 * names it.
 */

import { lowerCase } from "../../base/bytes/byte-text.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { numberOfText } from "../../base/text/double.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { parseExpression } from "../expressions/expressions.ts";
import { type RowValue, ShownValue, type ValueRow } from "../expressions/row-values.ts";
import { findField, type IndexDefinition, type IndexField } from "../index/catalog.ts";
import { LOADED_WORDS_MAX, propertyOf, resolveLoads, takeLoads } from "../plans/query-plan.ts";
import type { SearchArguments } from "../plans/search-arguments.ts";
import type { QueryMemory } from "../query/query-memory.ts";
import {
  type CachedValue,
  cachedField,
  type LoadedField,
  type RowField,
  type RowLoads,
} from "../query/row-fields.ts";
import type { FoundRow, TakeBatch } from "../query/selection.ts";
import { unsupported } from "../text/query-text.ts";
import { folded } from "../text/words.ts";
import { BatchGroups, type OpenGroups } from "./batch-groups.ts";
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

export const KEY = "__key";
export const SCORE = "__score";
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

/** Passes rows to the first stage. Returns the number of all matches. */
type ValueSource = (
  take: (row: ValueRow) => void,
  takeBatch: TakeBatch | undefined,
) => Steps<number>;

/** Its calls come in this order: take() for each option, close(), run(). */
export class RowPipeline {
  readonly #definition: IndexDefinition;
  /** The greatest count of a LIMIT. */
  readonly #limitMax: number;
  #wanted!: RowLoads;
  readonly #stages: Stage[] = [];
  readonly #loads: LoadedField[] = [];
  /** The loaded properties that are NUMERIC fields. */
  #numeric!: ReadonlySet<string>;
  /** The properties that stages have made so far, and those that they need of the documents. */
  #made = new Set<string>();
  readonly #needed = new Set<string>();
  /** The loaded properties that stages get in lower case. */
  readonly #folded = new Set<string>();
  /** By the place of their stage. */
  readonly #arrangements = new Map<number, Arrangement>();
  /** The last SORTBY since GROUPBY. */
  #lastSort: Arrangement | undefined = undefined;
  #isGrouped = false;
  #loadsAll = false;
  #hasLoad = false;

  constructor(definition: IndexDefinition, limitMax = Infinity) {
    this.#limitMax = limitMax;
    this.#definition = definition;
  }

  get isGrouped(): boolean {
    return this.#isGrouped;
  }

  /** Whether the command has the option LOAD. */
  get hasLoad(): boolean {
    return this.#hasLoad;
  }

  /** Whether a LIMIT skips rows, and then takes none. */
  get hasVainOffset(): boolean {
    return this.#arrangements.values().some(({ offset, count }) => offset > 0 && count === 0);
  }

  /** Returns the names under which LOAD or a stage asks for a property. */
  namesOf(property: string): string[] {
    const names = this.#loads
      .filter(({ identifier }) => identifier === property)
      .map(({ name }) => name);
    return this.#needed.has(property) ? [...names, property] : names;
  }

  /** Ends with a LIMIT of `count`, unless there is a LIMIT or a SORTBY. */
  limitByDefault(count: number): void {
    if (this.#arrangements.size === 0) this.#addArrangement().count = count;
  }

  /** Returns the values that rows need of their documents. The caller adds the `given` properties. */
  close(given: readonly (string | undefined)[], dialect: number): RowLoads {
    const definition = this.#definition;
    for (const property of this.#needed) if (!given.includes(property)) this.#provide(property);
    const loads = resolveLoads(this.#loads, definition);
    const numeric = new Set(
      definition.fields
        .filter(({ type, isScore }) => type === "NUMERIC" && !isScore)
        .map(({ identifier }) => identifier),
    );
    this.#numeric = new Set(
      loads.filter(({ identifier }) => numeric.has(identifier)).map(({ name }) => name),
    );
    this.#wanted = { loads, loadsAll: this.#loadsAll, loadsArrays: dialect >= 3 };
    return this.#wanted;
  }

  /** The number of documents after which no row passes a LIMIT that comes first. */
  get rowsMax(): number {
    const first = this.#arrangements.get(0);
    return first === undefined || first.keys !== undefined ? Infinity : first.offset + first.count!;
  }

  readonly #need = (property: string): string => {
    if (this.#made.has(property)) return property;
    if (this.#isGrouped) throw notLoaded(property);
    this.#needed.add(property);
    return property;
  };

  #provide(property: string): void {
    if (this.#loads.some(({ name }) => name === property)) return;
    const definition = this.#definition;
    const field = findField(definition, property);
    if (field !== undefined && hasFoldedCopy(field) && !definition.isJson && !this.#loadsAll)
      this.#folded.add(property);
    if (property === KEY || field !== undefined)
      this.#loads.push({ identifier: property, name: property });
    else if (!this.#loadsAll) throw notLoaded(property);
  }

  /** Returns false if the next option is neither LOAD nor a stage. */
  take(words: SearchArguments): boolean {
    if (words.take("LOAD")) this.#takeLoad(words);
    else if (words.take("APPLY")) this.#takeApply(words);
    else if (words.take("FILTER"))
      this.#stages.push(filterStage(parseExpression(words.text(), this.#need)));
    else if (words.take("GROUPBY")) this.#takeGroup(words);
    else if (words.take("SORTBY")) this.#takeSort(words);
    else if (words.take("LIMIT")) this.#takeLimit(words);
    else return false;
    if (this.#stages.length > STAGES_MAX) throw words.bad(`there are at most ${STAGES_MAX} stages`);
    return true;
  }

  #takeLoad(words: SearchArguments): void {
    if (this.#isGrouped) throw words.bad("it cannot follow GROUPBY");
    this.#hasLoad = true;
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
    for (const list = words.list(STAGES_MAX); list.hasMore;)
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
    if (arrangement.count > this.#limitMax)
      throw new CommandError(`LIMIT exceeds maximum of ${this.#limitMax}`);
    // A stage in between may drop any number of the sorted rows.
    if (this.#lastSort !== undefined) this.#lastSort.count ??= Infinity;
  }

  #addArrangement(): Arrangement {
    const arrangement = { keys: undefined, offset: 0, count: undefined };
    this.#arrangements.set(this.#stages.length, arrangement);
    this.#stages.push(arrangeStage(arrangement));
    return arrangement;
  }

  /** Passes the rows of the last stage to `keep`. Returns the result of the source. */
  *run(source: ValueSource, keep: (row: ValueRow) => void, memory: QueryMemory): Steps<number> {
    const stages = startStages(this.#stages, keep, memory);
    const total = yield* source(stages[0]!.take, this.#batchesFor(stages[0]!.groups));
    for (const { end } of stages) if (end !== undefined) yield* end();
    return total;
  }

  /** Returns undefined unless each property of a row is one loaded value. */
  #batchesFor(groups: OpenGroups | undefined): TakeBatch | undefined {
    const { loads, loadsArrays } = this.#wanted;
    const names = new Set(loads.map(({ name }) => name));
    if (groups === undefined) return undefined;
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
        const field = cachedField(name, cached, this.#definition.isJson, loadsArrays);
        return field && this.#valueOf(field);
      },
    }));
    const batches = new BatchGroups(properties, groups);
    return (batch) => batches.take(batch);
  }

  /** Adds the loaded values of a row to the given ones. */
  valuesOf(row: FoundRow, values: ValueRow): ValueRow {
    for (const field of row.fields)
      if (!values.has(field[0])) values.set(field[0], this.#valueOf(field));
    for (const { identifier, name } of this.#loads)
      if (identifier === KEY) values.set(name, row.key);
    return values;
  }

  #valueOf([name, text, value]: RowField): RowValue {
    if (value !== undefined && this.#wanted.loadsArrays)
      return new ShownValue(value ?? undefined, text);
    if (value === null) return undefined;
    if (this.#numeric.has(name)) return numberOfText(text) ?? text;
    if (value !== undefined)
      return Number.isSafeInteger(value) ? value : new ShownValue(value, text);
    return this.#folded.has(name) ? folded(text) : text;
  }
}
