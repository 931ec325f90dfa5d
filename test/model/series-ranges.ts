/** Ranges and aggregations of docs/time-series.md on arrays, and random options for them. */
import type { SimRandom } from "../sim/random.ts";

export type Point = readonly [time: number, value: number, ...others: number[]];
export type Word = string | number;

export interface Grid {
  readonly name: string;
  readonly duration: number;
  readonly alignment: number;
}

export interface PlainRange {
  readonly words: Word[];
  readonly from: number;
  readonly to: number;
  readonly isReversed: boolean;
  wantsLatest?: boolean;
  count?: number;
  times?: number[];
  values?: [min: number, max: number];
  /** Its name may list several aggregations. */
  grid?: Grid;
  offset?: number;
  showsEmpty?: boolean;
}

const sum = (values: number[]) => values.reduce((all, value) => all + value, 0);
const min = (values: number[]) => values.reduce((one, other) => Math.min(one, other));
const max = (values: number[]) => values.reduce((one, other) => Math.max(one, other));

function variance(values: number[], lostDegrees: number): number {
  const mean = sum(values) / values.length;
  return sum(values.map((value) => (value - mean) ** 2)) / Math.max(1, values.length - lostDegrees);
}

export const REDUCERS: Record<string, (values: number[]) => number> = {
  sum,
  min,
  max,
  avg: (values) => sum(values) / values.length,
  range: (values) => max(values) - min(values),
  count: (values) => values.length,
  countnan: (values) => values.length,
  countall: (values) => values.length,
  "var.p": (values) => variance(values, 0),
  "var.s": (values) => variance(values, 1),
  "std.p": (values) => Math.sqrt(variance(values, 0)),
  "std.s": (values) => Math.sqrt(variance(values, 1)),
};

export const randomAggregation = (random: SimRandom): string =>
  random.chance(0.2) ? "twa" : random.pick([...Object.keys(REDUCERS), "first", "last"]);

/** Returns the points that an aggregation takes. */
export const takenBy = (name: string, points: readonly Point[]): Point[] =>
  points.filter(
    ([, value]) => name === "countall" || Number.isNaN(value) === (name === "countnan"),
  );

export const startOf = ({ duration, alignment }: Grid, time: number): number =>
  alignment + Math.floor((time - alignment) / duration) * duration;

/** Returns the number of points before `time`. */
export function rankOf(points: readonly Point[], time: number): number {
  let low = 0;
  for (let high = points.length; low < high;) {
    const middle = (low + high) >> 1;
    if (points[middle]![0] < time) low = middle + 1;
    else high = middle;
  }
  return low;
}

export const between = (points: readonly Point[], from: number, to: number): Point[] =>
  points.slice(rankOf(points, from), rankOf(points, to + 1));

/** The mean height of the line through `points`, as far as it is between two times. */
function meanHeight(points: readonly Point[], from: number, to: number): number {
  const pointAt = (time: number): Point => {
    const at = rankOf(points, time);
    const [x1, y1] = points[at]!;
    if (x1 === time) return [time, y1];
    const [x0, y0] = points[at - 1]!;
    return [time, y0 + ((y1 - y0) * (time - x0)) / (x1 - x0)];
  };
  const [start, end] = [Math.max(from, points[0]![0]), Math.min(to, points.at(-1)![0])];
  const line = [pointAt(start), ...between(points, start, end), pointAt(end)];
  const areas = line.slice(1).map(([x, y], at) => ((x - line[at]![0]) * (y + line[at]![1])) / 2);
  return start === end ? line[0]![1] : sum(areas) / (end - start);
}

/** Returns the result of one bucket. `points` are those that the aggregation takes, and may reach beyond it. */
export function bucketValue(
  points: readonly Point[],
  { name, duration }: Grid,
  start: number,
  { from = 0, to = Infinity, isReversed = false }: Partial<PlainRange> = {},
): number {
  const end = start + duration;
  if (name === "twa" && (rankOf(points, end) === 0 || rankOf(points, start) === points.length))
    return Number.NaN;
  if (name === "twa") return meanHeight(points, Math.max(start, from), Math.min(end, to));
  if (name === "last")
    return points[isReversed ? rankOf(points, start) : rankOf(points, end) - 1]?.[1] ?? Number.NaN;
  const values = between(points, start, end - 1).map(([, value]) => value);
  if (values.length === 0 && name !== "sum" && !name.startsWith("count")) return Number.NaN;
  return name === "first" ? values.at(isReversed ? -1 : 0)! : REDUCERS[name]!(values);
}

function bucketsOf(
  stored: readonly Point[],
  chosen: Point[],
  range: PlainRange,
  grid: Grid,
): Point[] {
  const { from, to, offset = 0, showsEmpty } = range;
  const names = grid.name.split(",");
  const outer = names.includes("twa") ? takenBy("twa", stored) : [];
  const line = [outer[rankOf(outer, from) - 1], ...chosen, outer[rankOf(outer, to + 1)]].filter(
    (point) => point !== undefined,
  );
  const inputs = names.map((name) => takenBy(name, name === "twa" ? line : chosen));
  const taken = names.flatMap((name) => takenBy(name, chosen));
  let starts = [...new Set(taken.map(([time]) => startOf(grid, time)))].sort((a, b) => a - b);
  if (showsEmpty && line.length + chosen.length > 1 && from <= to) {
    const first = startOf(grid, Math.max(from, line[0]![0]));
    const length = (startOf(grid, Math.min(to, line.at(-1)![0])) - first) / grid.duration + 1;
    starts = Array.from({ length }, (_, at) => first + at * grid.duration);
  }
  return starts.map((start) => [
    Math.max(0, start) + offset,
    ...(names.map((name, at) => bucketValue(inputs[at]!, { ...grid, name }, start, range)) as [
      number,
    ]),
  ]);
}

const inOrder = (points: Point[], { isReversed, count }: PlainRange): Point[] =>
  (isReversed ? points.toReversed() : points).slice(0, count);

export function rangeOf(stored: readonly Point[], range: PlainRange): Point[] {
  const { from, to, times, values, grid } = range;
  const chosen = between(stored, from, to).filter(
    ([time, value]) =>
      (times?.includes(time) ?? true) && (!values || (value >= values[0] && value <= values[1])),
  );
  return inOrder(grid === undefined ? chosen : bucketsOf(stored, chosen, range, grid), range);
}

/** GROUPBY: `points` are the results of all series of a group. */
export function reduced(points: Point[], reducer: string, range: PlainRange): Point[] {
  const results = [...Map.groupBy(points, ([time]) => time)].map(([time, same]): Point => {
    const values = takenBy(reducer, same).map(([, value]) => value);
    return [
      time,
      values.length > 0 || reducer.startsWith("count") ? REDUCERS[reducer]!(values) : Number.NaN,
    ];
  });
  return inOrder(
    results.sort(([one], [other]) => one - other),
    range,
  );
}

function addBuckets(random: SimRandom, range: PlainRange, span: number): void {
  const { words, from, to } = range;
  const name = Array.from({ length: random.pick([1, 1, 1, 2, 4]) }, () =>
    randomAggregation(random),
  ).join();
  const duration = Math.ceil(span / random.magnitude(1, 200));
  const time = random.below(5000);
  const ends: [Word, number][] = [
    ["-", from],
    ["+", to],
  ];
  const [word, alignment] = random.pick<[Word, number]>([
    [0, 0],
    [time, time],
    ...ends.filter(([end]) => !words.includes(end)),
  ]);
  const half = random.below(3);
  range.grid = { name, duration, alignment };
  range.offset = Math.floor((duration * half) / 2);
  range.showsEmpty = random.chance(0.5);
  if (word !== 0) words.push("ALIGN", word);
  words.push("AGGREGATION", name, duration, "BUCKETTIMESTAMP", "-~+"[half]!);
  if (range.showsEmpty) words.push("EMPTY");
}

/** No sample is later than `horizon`. */
export function randomRange(
  random: SimRandom,
  someTime: () => number,
  horizon: number,
): PlainRange {
  const from = random.chance(0.3) ? 0 : someTime();
  const to = random.pick([Infinity, someTime(), from + random.magnitude(1, 3000) - 1]);
  const words = [from || "-", to === Infinity ? "+" : to];
  const range: PlainRange = { words, from, to, isReversed: random.chance(0.5) };
  if (random.chance(0.5)) {
    range.wantsLatest = true;
    words.push("LATEST");
  }
  if (random.chance(0.15)) {
    range.times = Array.from({ length: random.magnitude(1, 100) }, someTime);
    words.push("FILTER_BY_TS", ...range.times);
  }
  if (random.chance(0.2)) {
    // No rounded result is near these.
    range.values = [random.between(-100, 20) + 0.1234, random.below(100) + 0.1234];
    words.push("FILTER_BY_VALUE", ...range.values);
  }
  const hasBuckets = random.chance(0.7);
  if (random.chance(hasBuckets ? 0.2 : 0.9)) {
    range.count = random.magnitude(1, 1500);
    words.push("COUNT", range.count);
  }
  if (hasBuckets) addBuckets(random, range, Math.max(1, Math.min(to, horizon) - from));
  return range;
}
