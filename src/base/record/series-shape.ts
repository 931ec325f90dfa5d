/** All of a time series but its samples, and its limits. Texts have one character per byte. */

export const SAMPLE_TIME_MAX = Number.MAX_SAFE_INTEGER;
/** Bounds of CHUNK_SIZE, which is a multiple of 8. */
export const SERIES_CHUNK_BYTES = { min: 48, max: 1 << 20 };
const LABELS_MAX = 256;
export const RULES_MAX = 64;
const TEXT_BYTES_MAX = 24 * 1024;

/** The numbers are stored, also in Redis's files, as are those of DuplicatePolicy. 14 and 15 were not compared with Redis. */
export const Aggregation = {
  min: 1,
  max: 2,
  sum: 3,
  avg: 4,
  count: 5,
  first: 6,
  last: 7,
  range: 8,
  "std.p": 9,
  "std.s": 10,
  "var.p": 11,
  "var.s": 12,
  twa: 13,
  countnan: 14,
  countall: 15,
} as const;
export type Aggregation = (typeof Aggregation)[keyof typeof Aggregation];

export const DuplicatePolicy = { block: 1, last: 2, first: 3, min: 4, max: 5, sum: 6 } as const;
export type DuplicatePolicy = (typeof DuplicatePolicy)[keyof typeof DuplicatePolicy];

export const nameOfAggregation = (aggregation: Aggregation): string =>
  Object.keys(Aggregation)[aggregation - 1]!;

export const aggregationOf = (name: string): Aggregation | undefined =>
  Object.values(Aggregation)[Object.keys(Aggregation).indexOf(name.toLowerCase())];

/** All other aggregations leave NaN out. */
export const countsNan = ({ aggregation }: BucketGrid): boolean =>
  aggregation >= Aggregation.countnan;

export const nameOfPolicy = (policy: DuplicatePolicy): string =>
  Object.keys(DuplicatePolicy)[policy - 1]!;

export type SeriesLabel = readonly [name: string, value: string];

export interface BucketGrid {
  aggregation: Aggregation;
  duration: number;
  /** One bucket starts at this time. */
  alignment: number;
}

/**
 * The samples of one bucket so far.
 *
 *     aggregation             main           second
 *     min, max, range         least value    greatest value
 *     sum                     sum
 *     avg                     sum, or mean   1 if the sum has overflowed, so that `main` is the mean
 *     std.*, var.*            sum            sum of squares
 *     first, last             that value
 *     twa                     area           the time at which the area begins; it ends at the newest sample
 */
export interface BucketState extends BucketGrid {
  /** With an alignment, the first bucket may start before 0. */
  start: number;
  /** Counts the samples that the aggregation takes. With 0 the bucket has no result. */
  count: number;
  main: number;
  second: number;
}

export interface SeriesRule extends Readonly<BucketState> {
  readonly destination: string;
  /** For `twa`: the newest sample that is not NaN. */
  readonly lineEnd?: { readonly time: number; readonly value: number };
  /** For a new rule: its first bucket has taken no sample before this time, and has lost none that it has taken. */
  readonly since?: number;
  /** Passes the rule's part of a root's appendix on to the next shape (store/types/series/series-root.ts). */
  readonly prior?: Float64Array;
}

export interface SeriesShape {
  /** 0 keeps all samples. */
  readonly retention: number;
  /** Only TS.INFO and Redis's files use it. */
  readonly chunkBytes: number;
  readonly isCompressed: boolean;
  /** Undefined for the server's default. */
  readonly policy: DuplicatePolicy | undefined;
  /** With the policy `last`, a new sample that is so close to the newest one in time and value is left out. */
  readonly ignoredTime: number;
  readonly ignoredValue: number;
  readonly labels: readonly SeriesLabel[];
  /** A link holds only while the other key names this one, too. */
  readonly source: string | undefined;
  readonly rules: readonly SeriesRule[];
}

export const DEFAULT_SHAPE: SeriesShape = {
  retention: 0,
  chunkBytes: 4096,
  isCompressed: true,
  policy: undefined,
  ignoredTime: 0,
  ignoredValue: 0,
  labels: [],
  source: undefined,
  rules: [],
};

export function textsOf({ labels, rules, source }: SeriesShape): string[] {
  return [...labels.flat(), ...rules.map(({ destination }) => destination)].concat(source ?? []);
}

/** Returns the limit that a shape exceeds, as the text of an error; undefined if it fits. */
export function excessOf(shape: SeriesShape): string | undefined {
  if (shape.labels.length > LABELS_MAX) return `a series has at most ${LABELS_MAX} labels`;
  if (shape.rules.length > RULES_MAX) return `a series has at most ${RULES_MAX} rules`;
  if (textsOf(shape).reduce((sum, text) => sum + text.length, 0) <= TEXT_BYTES_MAX)
    return undefined;
  return `the labels of a series and the keys of its rules have at most ${TEXT_BYTES_MAX} bytes together`;
}
