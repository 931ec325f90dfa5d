/** The stages of FT.AGGREGATE. Rows pass through them one by one, so only groups, sorted rows and the result take memory. */
import type { Steps } from "../../store/jobs/job.ts";
import { BestRows } from "../../store/queries/best-rows.ts";
import { OBJECT_BYTES, type QueryMemory } from "../../store/queries/query-memory.ts";
import type { Expression } from "./expressions.ts";
import {
  bytesOfValue,
  bytesOfValues,
  compareRowValues,
  identityOf,
  plainOf,
  type RowValue,
  toNumber,
  type ValueRow,
} from "./row-values.ts";

/** As in Redis, SORTBY keeps so many rows unless it has MAX or a LIMIT. */
const SORTED_ROWS = 10;

type TakeRow = (row: ValueRow) => void;

interface RunningStage {
  readonly take: TakeRow;
  /** Passes on the rows that the stage has held back. */
  end?(): Steps;
}

export type Stage = (pass: TakeRow, memory: QueryMemory) => RunningStage;

/** Reduces the values of one group. */
interface Accumulator {
  add(value: RowValue): void;
  result(): RowValue;
}

type Reducer = (memory: QueryMemory) => Accumulator;

export interface Reduction {
  readonly reducer: Reducer;
  readonly property: string;
  readonly name: string;
}

export interface SortKey {
  readonly property: string;
  readonly isDescending: boolean;
}

/** SORTBY, MAX and LIMIT next to each other. In any order they mean one page of the sorted rows. */
export interface Arrangement {
  keys: readonly SortKey[] | undefined;
  offset: number;
  count: number | undefined;
}

function counting(): Accumulator {
  let count = 0;
  return { add: () => count++, result: () => count };
}

/** Values that are no numbers do not count. Without any number the result is 0. */
function ofNumbers(combine: (one: number, other: number) => number, isMean = false): Reducer {
  return () => {
    let combined = 0;
    let count = 0;
    return {
      add(value) {
        const number = toNumber(value);
        if (!Number.isNaN(number)) combined = count++ === 0 ? number : combine(combined, number);
      },
      result: () => (isMean && count > 0 ? combined / count : combined),
    };
  };
}

function ofDistinct(finish: (values: Map<string, RowValue>) => RowValue): Reducer {
  return (memory) => {
    const values = new Map<string, RowValue>();
    return {
      add(value) {
        const identity = identityOf(value);
        if (plainOf(value) === undefined || values.has(identity)) return;
        memory.use(identity.length + bytesOfValue(value));
        values.set(identity, value);
      },
      result: () => finish(values),
    };
  };
}

const plus = (one: number, other: number): number => one + other;

export const REDUCERS: ReadonlyMap<string, Reducer> = new Map([
  ["COUNT", counting],
  ["COUNT_DISTINCT", ofDistinct(({ size }) => size)],
  ["TOLIST", ofDistinct((values) => [...values.values()])],
  ["SUM", ofNumbers(plus)],
  ["AVG", ofNumbers(plus, true)],
  ["MIN", ofNumbers(Math.min)],
  ["MAX", ofNumbers(Math.max)],
]);

export function applyStage(expression: Expression, name: string): Stage {
  return (pass) => ({ take: (row) => pass(row.set(name, expression(row))) });
}

export function filterStage(expression: Expression): Stage {
  return (pass) => ({
    take(row) {
      if (expression(row)) pass(row);
    },
  });
}

function limitStage(offset: number, count: number): Stage {
  return (pass) => {
    let seen = 0;
    return {
      take(row) {
        if (++seen > offset && seen <= offset + count) pass(row);
      },
    };
  };
}

/** Missing values come last. */
function sortStage(keys: readonly SortKey[], count: number): Stage {
  const compare = (one: ValueRow, other: ValueRow): number => {
    for (const { property, isDescending } of keys) {
      const left = plainOf(one.get(property));
      const right = plainOf(other.get(property));
      const order = compareRowValues(left, right);
      if (order !== 0)
        return isDescending || left === undefined || right === undefined ? -order : order;
    }
    return 0;
  };
  return (pass, memory) => {
    // Ties keep their order, so that pages with different limits fit together.
    const best = new BestRows<{ row: ValueRow; place: number }>(
      count,
      {
        compare: (one, other) => compare(one.row, other.row) || one.place - other.place,
        bytesOf: ({ row }) => bytesOfValues(row),
      },
      memory,
    );
    let seen = 0;
    return {
      take: (row) => best.add({ row, place: seen++ }),
      *end() {
        for (const { row } of yield* best.sorted()) {
          pass(row);
          yield;
        }
      },
    };
  };
}

/** The arrangement may change until the stage starts. */
export function arrangeStage(arrangement: Arrangement): Stage {
  return (pass, memory) => {
    const { keys, offset, count = SORTED_ROWS } = arrangement;
    const limit = limitStage(offset, count)(pass, memory);
    return keys === undefined ? limit : sortStage(keys, offset + count)(limit.take, memory);
  };
}

export function groupStage(properties: readonly string[], reductions: readonly Reduction[]): Stage {
  return (pass, memory) => {
    const groups = new Map<string, { row: ValueRow; accumulators: Accumulator[] }>();
    const accumulatorsOf = (member: ValueRow): Accumulator[] => {
      const identity = properties.map((property) => identityOf(member.get(property))).join();
      if (!groups.has(identity)) {
        const row = new Map(properties.map((property) => [property, member.get(property)]));
        memory.use(identity.length + bytesOfValues(row) + 2 * OBJECT_BYTES * reductions.length);
        groups.set(identity, {
          row,
          accumulators: reductions.map(({ reducer }) => reducer(memory)),
        });
      }
      return groups.get(identity)!.accumulators;
    };
    return {
      take(row) {
        for (const [at, accumulator] of accumulatorsOf(row).entries())
          accumulator.add(row.get(reductions[at]!.property));
      },
      *end() {
        for (const { row, accumulators } of groups.values()) {
          for (const [at, { name }] of reductions.entries())
            row.set(name, accumulators[at]!.result());
          pass(row);
          yield;
        }
      },
    };
  };
}

/** Starts the stages. Returns them in order: the caller gives rows to the first one, and then ends each. */
export function startStages(
  stages: readonly Stage[],
  take: TakeRow,
  memory: QueryMemory,
): RunningStage[] {
  const running: RunningStage[] = [{ take }];
  for (const stage of stages.toReversed()) running.unshift(stage(running[0]!.take, memory));
  return running;
}
