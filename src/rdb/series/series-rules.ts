/**
 * A rule of a time series in Redis's format (rdb-series.ts), after its destination. Brackets have the versions that have an item.
 *
 *     rule              duration, alignment [6…], aggregation, start of the open bucket (−1: none), whether that has samples [9…], state
 *
 *     min, max, range   greatest, least, a string whose byte is 1 without samples […5]
 *     sum, counts, last value, 1 without samples [3…6]
 *     first             value, 1 without samples [3…]
 *     avg               sum, count as a double, 1 if the mean stands for a sum that has overflowed [4…]
 *     std.*, var.*      sum, sum of squares, count
 *     twa               area, last time and value, both edges, both ends of the area, 1 without an earlier sample, count, 0
 */
import {
  Aggregation,
  type BucketState,
  SAMPLE_TIME_MAX,
  type SeriesRule,
} from "../../base/record/series-shape.ts";
import { ensure } from "../byte-reader.ts";
import { ModuleItem } from "../foreign-values.ts";
import { anyDouble, tagged, unsigned, writeDouble, writeUnsigned } from "../module-values.ts";
import { UnheldValue } from "../obstacles.ts";
import type { RdbReader } from "../rdb-reader.ts";
import type { RdbWriter } from "../rdb-writer.ts";

export const NO_BUCKET = { start: 0, count: 0, main: 0, second: 0 };

export interface NewestSample {
  readonly time: number;
  readonly value: number;
}

/** If an aggregation needs no count, 1 stands for any. */
type Sums = Pick<SeriesRule, "count" | "main" | "second" | "lineEnd">;

interface StateForm {
  read(reader: RdbReader, version: number): Sums;
  write(writer: RdbWriter, state: BucketState, last: NewestSample): void;
}

export function unheldSeries(what: string): UnheldValue {
  return new UnheldValue({ kind: "modules", reason: `a time series ${what}` });
}

export const LATE_SAMPLE = unheldSeries(`with a timestamp beyond ${SAMPLE_TIME_MAX}`);
export const UNKNOWN_AGGREGATION = unheldSeries("with a rule whose aggregation dkv lacks");

export function readFlag(reader: RdbReader): boolean {
  const flag = unsigned(reader);
  ensure(flag <= 1);
  return flag === 1;
}

function readSingle(reader: RdbReader, hasFlag: boolean): Sums {
  const main = anyDouble(reader);
  return { count: hasFlag && readFlag(reader) ? 0 : 1, main, second: 0 };
}

const EXTREMES: StateForm = {
  read(reader, version) {
    const second = anyDouble(reader);
    const main = anyDouble(reader);
    const isEmpty = version <= 5 && tagged(reader, ModuleItem.STRING).text()[0] === 1;
    return { count: isEmpty ? 0 : 1, main, second };
  },
  write(writer, { count, main, second }) {
    writeDouble(writer, count === 0 ? -Number.MAX_VALUE : second);
    writeDouble(writer, count === 0 ? Number.MAX_VALUE : main);
  },
};

const SINGLE: StateForm = {
  read: (reader, version) => readSingle(reader, version >= 3 && version <= 6),
  write: (writer, { main }) => writeDouble(writer, main),
};

const COUNT: StateForm = {
  read: (reader, version) => ({ count: SINGLE.read(reader, version).main, main: 0, second: 0 }),
  write: (writer, { count }) => writeDouble(writer, count),
};

const SQUARES: StateForm = {
  read: (reader) => ({
    main: anyDouble(reader),
    second: anyDouble(reader),
    count: unsigned(reader),
  }),
  write(writer, { count, main, second }) {
    writeDouble(writer, main);
    writeDouble(writer, second);
    writeUnsigned(writer, count);
  },
};

const FORMS: Readonly<Record<Aggregation, StateForm>> = {
  [Aggregation.min]: EXTREMES,
  [Aggregation.max]: EXTREMES,
  [Aggregation.range]: EXTREMES,
  [Aggregation.sum]: SINGLE,
  [Aggregation.last]: SINGLE,
  [Aggregation["std.p"]]: SQUARES,
  [Aggregation["std.s"]]: SQUARES,
  [Aggregation["var.p"]]: SQUARES,
  [Aggregation["var.s"]]: SQUARES,
  [Aggregation.count]: COUNT,
  [Aggregation.countnan]: COUNT,
  [Aggregation.countall]: COUNT,
  [Aggregation.first]: {
    read: (reader, version) => readSingle(reader, version >= 3),
    write(writer, { count, main }) {
      writeDouble(writer, main);
      writeUnsigned(writer, Number(count === 0));
    },
  },
  [Aggregation.avg]: {
    read(reader, version) {
      const main = anyDouble(reader);
      const count = anyDouble(reader);
      return { count, main, second: Number(version >= 4 && readFlag(reader)) };
    },
    write(writer, { count, main, second }) {
      writeDouble(writer, main);
      writeDouble(writer, count);
      writeUnsigned(writer, Number(second !== 0));
    },
  },
  [Aggregation.twa]: {
    read(reader) {
      const main = anyDouble(reader);
      const lineEnd = { time: unsigned(reader), value: anyDouble(reader) };
      const [, , second, , , count] = Array.from({ length: 7 }, () => unsigned(reader));
      return { count: count!, main, second: second!, lineEnd };
    },
    write(writer, { start, duration, count, main, second }, { time, value }) {
      writeDouble(writer, main);
      writeUnsigned(writer, time);
      writeDouble(writer, value);
      writeUnsigned(writer, Math.max(0, start), BigInt(start) + BigInt(duration), second, time);
      writeUnsigned(writer, Number(count === 0 || second > start), count, 0);
    },
  },
};

/** The result needs settleRule(). */
export function readRule(reader: RdbReader, version: number): BucketState {
  const duration = Math.min(unsigned(reader), SAMPLE_TIME_MAX);
  const alignment = version >= 6 ? unsigned(reader) : 0;
  const aggregation = unsigned(reader) as Aggregation;
  const start = unsigned(reader);
  const hasSamples = version < 9 || readFlag(reader);
  ensure(duration > 0);
  if (alignment > SAMPLE_TIME_MAX) throw LATE_SAMPLE;
  if (FORMS[aggregation] === undefined) throw UNKNOWN_AGGREGATION;
  const sums = FORMS[aggregation].read(reader, version);
  ensure(Number.isSafeInteger(sums.count) && sums.count >= 0);
  return { aggregation, duration, alignment, start, ...(hasSamples ? sums : NO_BUCKET) };
}

/** Checks that an open bucket is that of the newest sample. A later bucket has no samples, and so is not open. */
export function settleRule<Rule extends BucketState>(rule: Rule, lastTime: number): Rule {
  if (rule.count === 0 || rule.start > lastTime) return { ...rule, ...NO_BUCKET };
  const offset = (lastTime - rule.alignment) % rule.duration;
  const start = lastTime - (offset < 0 ? offset + rule.duration : offset);
  ensure(rule.start === Math.max(0, start));
  if (rule.aggregation === Aggregation.twa) ensure(rule.second >= start && rule.second <= lastTime);
  return { ...rule, start };
}

export function writeRule(
  writer: RdbWriter,
  rule: SeriesRule,
  last: NewestSample,
  version: number,
): void {
  const { duration, alignment, aggregation, start, count } = rule;
  writeUnsigned(writer, duration, alignment, aggregation, count === 0 ? -1 : Math.max(0, start));
  if (version >= 9) writeUnsigned(writer, Number(count > 0));
  if (count === 0) FORMS[aggregation].write(writer, { ...rule, ...NO_BUCKET }, last);
  else FORMS[aggregation].write(writer, rule, rule.lineEnd ?? last);
}
