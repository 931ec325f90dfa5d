/** The stages of FT.AGGREGATE. Rows pass through them one by one, so only groups, sorted rows and the result take memory. */

import { CommandError } from "../../base/reply-errors.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { Expression } from "../expressions/expressions.ts";
import {
  compareForSort,
  elementsOf,
  identityOf,
  type RowValue,
  type ValueRow,
} from "../expressions/row-values.ts";
import { BestRows } from "../query/best-rows.ts";
import {
  bytesOfValue,
  bytesOfValues,
  OBJECT_BYTES,
  type QueryMemory,
} from "../query/query-memory.ts";
import type { OpenGroups } from "./batch-groups.ts";
import type { Accumulator, Reducer } from "./reducers.ts";

/** As in Redis, SORTBY keeps so many rows unless it has MAX or a LIMIT. */
const SORTED_ROWS = 10;
/** A row joins all its groups in one step. */
const GROUPS_OF_ROW_MAX = 4096;
const BATCH_REDUCTIONS_MAX = 16;
const COPIED_BYTES_MAX = 16 << 20;
const TOO_MANY_GROUPS = new CommandError(
  `ERR a row belongs to at most ${GROUPS_OF_ROW_MAX} groups, with ${COPIED_BYTES_MAX} bytes of values: group by fewer or shorter lists`,
);

type TakeRow = (row: ValueRow) => void;

interface RunningStage {
  readonly take: TakeRow;
  /** Set by a GROUPBY that can take many rows in one step. */
  readonly groups?: OpenGroups | undefined;
  /** Passes on the rows that the stage has held back. */
  end?(): Steps;
}

export type Stage = (pass: TakeRow, memory: QueryMemory) => RunningStage;

export interface Reduction {
  readonly reducer: Reducer;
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
      const order = compareForSort(one.get(property), other.get(property), isDescending);
      if (order !== 0) return order;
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

/** Returns the values of each group that a row belongs to. A list puts it into the group of each element. */
function groupsOf(values: RowValue[]): RowValue[][] {
  if (!values.some(Array.isArray)) return [values];
  let groups: RowValue[][] = [[]];
  for (const elements of values.map(elementsOf)) {
    if (groups.length * elements.length > GROUPS_OF_ROW_MAX) throw TOO_MANY_GROUPS;
    groups = groups.flatMap((group) => elements.map((element) => [...group, element]));
  }
  if (bytesOfValue(groups) > COPIED_BYTES_MAX) throw TOO_MANY_GROUPS;
  return groups;
}

export function groupStage(properties: readonly string[], reductions: readonly Reduction[]): Stage {
  return (pass, memory) => {
    const groups = new Map<string, { row: ValueRow; accumulators: Accumulator[] }>();
    const accumulatorsOf = (values: readonly RowValue[]): Accumulator[] => {
      const identity = values.length === 1 ? identityOf(values[0]) : values.map(identityOf).join();
      let group = groups.get(identity);
      if (group === undefined) {
        const row = new Map(properties.map((property, at) => [property, values[at]]));
        memory.use(identity.length + bytesOfValues(row) + 2 * OBJECT_BYTES * reductions.length);
        group = { row, accumulators: reductions.map(({ reducer }) => reducer(memory)) };
        groups.set(identity, group);
      }
      return group.accumulators;
    };
    return {
      groups:
        reductions.length <= BATCH_REDUCTIONS_MAX ? { properties, accumulatorsOf } : undefined,
      take(row) {
        for (const values of groupsOf(properties.map((property) => row.get(property))))
          for (const accumulator of accumulatorsOf(values)) accumulator.add(row);
      },
      *end() {
        for (const [identity, { row, accumulators }] of groups) {
          groups.delete(identity);
          for (const { end } of accumulators) if (end !== undefined) yield* end();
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
