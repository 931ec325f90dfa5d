/** Gives batches of cached values to a GROUPBY that is the first stage. It makes no object for a row (`bench search`). */
import type { RowValue } from "../expressions/row-values.ts";
import { BATCH_ROWS, type CachedValue, type ValueBatch } from "../query/row-fields.ts";
import { type Accumulator, type ReducedRow, RunningSum } from "./reducers.ts";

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
const ONES = new Float64Array(BATCH_ROWS).fill(1);
/** For each code of a text: the group of its last row, before and after the split. */
const OLD_GROUP_OF_CODE = new Int32Array(BATCH_ROWS);
const NEW_GROUP_OF_CODE = new Int32Array(BATCH_ROWS);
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

  #summedBy(accumulator: Accumulator): Float64Array {
    if (!(accumulator instanceof RunningSum)) return NO_NUMBERS;
    if (accumulator.property === undefined) return ONES;
    this.#choose(accumulator.property);
    return this.#numbers;
  }

  /** Takes one accumulator for each group. */
  #reduce(accumulators: readonly Accumulator[]): void {
    const numbers = this.#summedBy(accumulators[0]!);
    for (let row = 0, { count } = this.#batch; row < count; row++) {
      row = addNumbers(accumulators as RunningSum[], numbers, row, count);
      if (row === count) return;
      this.#row = row;
      accumulators[GROUP_OF_ROW[row]!]!.add(this);
    }
  }
}

/** Adds the rows [from, to) to their groups. Returns the first one without a number, or `to`. */
function addNumbers(
  sums: readonly RunningSum[],
  numbers: Float64Array,
  from: number,
  to: number,
): number {
  let row = from;
  for (; row < to && !Number.isNaN(numbers[row]); row++) {
    const running = sums[GROUP_OF_ROW[row]!]!;
    running.sum += numbers[row]!;
    running.count++;
  }
  return row;
}

/** Divides the groups of the rows by one more column. Returns the first row of each new group. */
function splitGroups(batch: ValueBatch, column: number, groupCount: number): number[] {
  const byValue = Array.from({ length: groupCount }, () => new Map<CachedValue, number>());
  const firstRows: number[] = [];
  const numbers = batch.numbers[column]!;
  const { codes } = batch.coded[column]!;
  OLD_GROUP_OF_CODE.fill(-1);
  for (let row = 0, { count } = batch; row < count; row++) {
    const old = GROUP_OF_ROW[row]!;
    const code = codes[row]!;
    const isText = Number.isNaN(numbers[row]);
    if (isText && OLD_GROUP_OF_CODE[code] === old) {
      GROUP_OF_ROW[row] = NEW_GROUP_OF_CODE[code]!;
      continue;
    }
    const value = batch.valueAt(column, row);
    const group = byValue[old]!.get(value) ?? firstRows.length;
    if (group === firstRows.length) byValue[old]!.set(value, firstRows.push(row) - 1);
    GROUP_OF_ROW[row] = group;
    if (!isText) continue;
    OLD_GROUP_OF_CODE[code] = old;
    NEW_GROUP_OF_CODE[code] = group;
  }
  return firstRows;
}
