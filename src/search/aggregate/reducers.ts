/** The reducers of GROUPBY. Those of numbers pass over other values. */
import type { Steps } from "../../store/jobs/job.ts";
import {
  bareIdentityOf,
  compareForSort,
  elementsOf,
  plainOf,
  type RowValue,
  toNumber,
  type ValueRow,
} from "../expressions/row-values.ts";
import type { SearchArguments } from "../plans/search-arguments.ts";
import { BestRows, compareValues, type RowOrder } from "../query/best-rows.ts";
import { bytesOfValue, type QueryMemory } from "../query/query-memory.ts";

/** An array of numbers may have as much room again. */
const ASCENDING: RowOrder<number> = {
  compare: compareValues,
  bytesOf: () => 2 * Float64Array.BYTES_PER_ELEMENT,
};

export type ReducedRow = Pick<ValueRow, "get">;

/** Reduces the rows of one group. */
export interface Accumulator {
  add(row: ReducedRow): void;
  /** Runs after the last row. */
  end?(): Steps;
  /** Called once. */
  result(): RowValue;
}

export type Reducer = (memory: QueryMemory) => Accumulator;

/** `takeProperty` takes the next of the reducer's arguments as a property. */
type ReducerParser = (takeProperty: () => string, words: SearchArguments) => Reducer;

/** COUNT has no property. A batch adds its plain numbers to the fields itself (batch-groups.ts). */
export class RunningSum implements Accumulator {
  readonly property: string | undefined;
  sum = 0;
  count = 0;
  readonly #isMean: boolean;

  constructor(property: string | undefined, isMean: boolean) {
    this.property = property;
    this.#isMean = isMean;
  }

  add(row: ReducedRow): void {
    const number = this.property === undefined ? 1 : toNumber(row.get(this.property));
    if (Number.isNaN(number)) return;
    this.sum += number;
    this.count++;
  }

  result(): number {
    return this.#isMean && this.count > 0 ? this.sum / this.count : this.sum;
  }
}

function summing(property?: string, isMean = false): Reducer {
  return () => new RunningSum(property, isMean);
}

function onNumbers(property: string, add: (number: number) => void): Accumulator["add"] {
  return (row) => {
    const number = toNumber(row.get(property));
    if (!Number.isNaN(number)) add(number);
  };
}

/** Without any number the result is 0. */
function combining(property: string, combine: (one: number, other: number) => number): Reducer {
  return () => {
    let combined = 0;
    let count = 0;
    return {
      add: onNumbers(property, (number) => {
        combined = count++ === 0 ? number : combine(combined, number);
      }),
      result: () => combined,
    };
  };
}

/** The standard deviation of a sample, by Welford's method. It counts from the first number: the mean of large ones would be rounded. */
function deviation(property: string): Reducer {
  return () => {
    let count = 0;
    let first = 0;
    let mean = 0;
    let squares = 0;
    return {
      add: onNumbers(property, (number) => {
        if (count === 0) first = number;
        const difference = number - first - mean;
        mean += difference / ++count;
        squares += difference * (number - first - mean);
      }),
      result: () => (count > 1 ? Math.sqrt(squares / (count - 1)) : 0),
    };
  };
}

/** Keeps all numbers, so the result is exact. */
function quantile(property: string, share: number): Reducer {
  return (memory) => {
    const numbers = new BestRows(Infinity, ASCENDING, memory);
    let sorted: number[] = [];
    return {
      add: onNumbers(property, (number) => numbers.add(number)),
      *end() {
        sorted = yield* numbers.sorted();
      },
      result: () => sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)] ?? Number.NaN,
    };
  };
}

/** Gives the number of different values, or a list of them. A list takes the elements of lists. */
function distinct(property: string, isList: boolean): Reducer {
  return (memory) => {
    const values = new Map<string, RowValue>();
    let heldBytes = 0;
    const addValue = (value: RowValue): void => {
      const identity = bareIdentityOf(value);
      if (plainOf(value) === undefined || values.has(identity)) return;
      const kept = isList ? value : undefined;
      const bytes = (kept === identity ? 0 : identity.length) + bytesOfValue(kept);
      memory.use(bytes);
      heldBytes += bytes;
      values.set(identity, kept);
    };
    return {
      add(row) {
        const value = row.get(property);
        for (const each of isList ? elementsOf(value) : [value]) addValue(each);
      },
      result() {
        const result = isList ? [...values.values()] : values.size;
        values.clear();
        memory.use(-heldBytes);
        return result;
      },
    };
  };
}

const firstValue: ReducerParser = (takeProperty, words) => {
  const property = takeProperty();
  const by = words.take("BY") ? takeProperty() : undefined;
  const isDescending = by !== undefined && !words.take("ASC") && words.take("DESC");
  const order: RowOrder<{ value: RowValue; rank: RowValue }> = {
    compare: (one, other) => compareForSort(one.rank, other.rank, isDescending),
    bytesOf: ({ value, rank }) => bytesOfValue(value) + bytesOfValue(rank),
  };
  return (memory) => {
    const best = new BestRows(1, order, memory);
    return {
      add: (row) => best.add({ value: row.get(property), rank: by && row.get(by) }),
      result: () => best.last?.value,
    };
  };
};

export const REDUCERS = new Map<string, ReducerParser>([
  ["COUNT", () => summing()],
  ["COUNT_DISTINCT", (take) => distinct(take(), false)],
  ["COUNT_DISTINCTISH", (take) => distinct(take(), false)],
  ["TOLIST", (take) => distinct(take(), true)],
  ["SUM", (take) => summing(take())],
  ["AVG", (take) => summing(take(), true)],
  ["MIN", (take) => combining(take(), Math.min)],
  ["MAX", (take) => combining(take(), Math.max)],
  ["STDDEV", (take) => deviation(take())],
  ["QUANTILE", (take, words) => quantile(take(), words.number(0, 1))],
  ["FIRST_VALUE", firstValue],
]);
