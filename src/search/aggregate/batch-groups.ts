/** Gives batches of cached values to a GROUPBY that is the first stage. It makes no object for a row (`bench search`). */
import type { RowValue } from "../expressions/row-values.ts";
import { BATCH_ROWS, type CachedValue, type ValueBatch } from "../query/row-fields.ts";
import type { Accumulator, ReducedRow } from "./reducers.ts";

export interface BatchProperty {
  readonly name: string;
  /** Whether valueOf() returns each number as it is. */
  readonly keepsNumbers: boolean;
  valueOf(cached: CachedValue): RowValue;
}

export interface OpenGroups {
  readonly properties: readonly string[];
  accumulatorsOf(values: readonly RowValue[]): Accumulator[];
}

const NO_NUMBERS = new Float64Array(BATCH_ROWS).fill(Number.NaN);
const GROUP_OF_ROW = new Int32Array(BATCH_ROWS);

/** It stands for the current row of its batch, too. */
export class BatchGroups implements ReducedRow {
  readonly #properties: readonly BatchProperty[];
  readonly #names: readonly string[];
  readonly #groups: OpenGroups;
  #batch!: ValueBatch;
  #row = 0;
  /** The last property that was asked for, its column, and those of its values that are plain numbers. */
  #name: string | undefined = undefined;
  #column = 0;
  #numbers: Float64Array = NO_NUMBERS;

  /** REQUIRES: `properties` has one for each column of a batch, and all that the stage reads. */
  constructor(properties: readonly BatchProperty[], groups: OpenGroups) {
    this.#properties = properties;
    this.#names = properties.map(({ name }) => name);
    this.#groups = groups;
  }

  get(name: string): RowValue {
    if (name !== this.#name) this.#choose(name);
    const number = this.#numbers[this.#row]!;
    return Number.isNaN(number)
      ? this.#properties[this.#column]!.valueOf(this.#batch.valueAt(this.#column, this.#row))
      : number;
  }

  #choose(name: string): void {
    this.#name = name;
    this.#column = this.#names.indexOf(name);
    this.#numbers = this.#properties[this.#column]!.keepsNumbers
      ? this.#batch.numbers[this.#column]!
      : NO_NUMBERS;
  }

  take(batch: ValueBatch): void {
    const { properties } = this.#groups;
    this.#batch = batch;
    let firstRows = [0];
    GROUP_OF_ROW.fill(0);
    for (const name of properties)
      firstRows = splitGroups(batch, this.#names.indexOf(name), firstRows.length);
    const groups = firstRows.map((row) => {
      this.#row = row;
      return this.#groups.accumulatorsOf(properties.map((name) => this.get(name)));
    });
    for (const at of groups[0]!.keys())
      this.#reduce(groups.map((accumulators) => accumulators[at]!));
  }

  /** Takes one accumulator for each group. */
  #reduce(accumulators: readonly Accumulator[]): void {
    for (let row = 0, { count } = this.#batch; row < count; row++) {
      this.#row = row;
      accumulators[GROUP_OF_ROW[row]!]!.add(this);
    }
  }
}

/** Divides the groups of the rows by one more column. Returns the first row of each new group. */
function splitGroups(batch: ValueBatch, column: number, groupCount: number): number[] {
  const byValue = Array.from({ length: groupCount }, () => new Map<CachedValue, number>());
  const firstRows: number[] = [];
  for (let row = 0; row < batch.count; row++) {
    const known = byValue[GROUP_OF_ROW[row]!]!;
    const value = batch.valueAt(column, row);
    const group = known.get(value);
    GROUP_OF_ROW[row] = group ?? firstRows.length;
    if (group === undefined) known.set(value, firstRows.push(row) - 1);
  }
  return firstRows;
}
