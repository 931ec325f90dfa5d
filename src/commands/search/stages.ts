/** The stages of FT.AGGREGATE. Rows pass through them one by one, so only groups, sorted rows and the result take memory. */
import type { Steps } from "../../store/jobs/job.ts";
import { BestRows } from "../../store/queries/best-rows.ts";
import { OBJECT_BYTES, type QueryMemory } from "../../store/queries/query-memory.ts";
import {
  compareRowValues,
  type Expression,
  type RowValue,
  toNumber,
  type ValueRow,
} from "./expressions.ts";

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

function bytesOfValue(value: RowValue): number {
  return OBJECT_BYTES + (typeof value === "string" ? value.length : 0);
}

export function bytesOfValues(row: ValueRow): number {
  return row.values().reduce((sum: number, value) => sum + bytesOfValue(value), 2 * OBJECT_BYTES);
}

/** Returns a text that only equal values have. */
function identityOf(value: RowValue): string {
  return typeof value === "number" ? `${value}` : (JSON.stringify(value) ?? "");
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

function ofDistinct(finish: (values: Set<RowValue>) => RowValue): Reducer {
  return (memory) => {
    const values = new Set<RowValue>();
    return {
      add(value) {
        if (value === undefined || values.has(value)) return;
        memory.use(bytesOfValue(value));
        values.add(value);
      },
      result: () => finish(values),
    };
  };
}

const plus = (one: number, other: number): number => one + other;

export const REDUCERS: ReadonlyMap<string, Reducer> = new Map([
  ["COUNT", counting],
  ["COUNT_DISTINCT", ofDistinct(({ size }) => size)],
  ["TOLIST", ofDistinct((values) => [...values])],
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

export function limitStage(offset: number, count: number): Stage {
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
export function sortStage(keys: readonly SortKey[], count: number): Stage {
  const compare = (one: ValueRow, other: ValueRow): number => {
    for (const { property, isDescending } of keys) {
      const left = one.get(property);
      const right = other.get(property);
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
