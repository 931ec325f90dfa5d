/** The reads of a time series. The node aggregates a period with many samples, so no reply grows with the series. */
import type { ConsoleReply } from "../../../api/answers.ts";
import { type BrowsedKey, pairsOf } from "../sources.ts";

export const POINTS_MAX = 500;
/** Opening a key makes the node read about this many samples at most, if a span is short enough. */
const OPENING_SAMPLES_MAX = 1_000_000;
const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const ROUND_BUCKETS_MS = [
  ...[2, 5, 10, 20, 50, 100, 200, 500],
  ...[1000, MINUTE_MS].flatMap((unit) => [1, 2, 5, 10, 15, 30].map((count) => count * unit)),
  ...[1, 2, 3, 6, 12].map((count) => count * HOUR_MS),
];

/** Lengths of time that end with the newest sample, ascending. */
export const SPANS = [
  { title: "Last minute", ms: MINUTE_MS },
  { title: "Last hour", ms: HOUR_MS },
  { title: "Last day", ms: DAY_MS },
  { title: "Last 7 days", ms: 7 * DAY_MS },
  { title: "Last 30 days", ms: 30 * DAY_MS },
  { title: "Last year", ms: 365 * DAY_MS },
  { title: "All samples", ms: Number.POSITIVE_INFINITY },
];

/** The fields of TS.INFO that the page shows. */
export interface SeriesInfo {
  readonly totalSamples: number;
  readonly firstTimestamp: number;
  readonly lastTimestamp: number;
  readonly retentionTime: number;
  readonly chunkType: string;
  readonly duplicatePolicy: string | null;
  readonly ignoreMaxTimeDiff: number;
  readonly ignoreMaxValDiff: string;
  readonly labels: readonly [name: string, value: string][];
  readonly sourceKey: string | null;
  readonly rules: readonly [
    key: string,
    bucketMs: number,
    aggregation: string,
    alignment: number,
  ][];
}

/** Includes both ends. */
export interface SeriesPeriod {
  readonly from: number;
  readonly to: number;
}

export interface SeriesPoints {
  readonly period: SeriesPeriod;
  readonly times: number[];
  readonly values: number[];
  /** Undefined if the points are the samples themselves. */
  readonly buckets: { readonly ms: number; readonly aggregation: string } | undefined;
}

export async function readSeriesInfo({ database, key }: BrowsedKey, signal?: AbortSignal) {
  const reply = await database.read(["TS.INFO", key], signal, { stringBytesMax: undefined });
  return Object.fromEntries(pairsOf(reply as ConsoleReply[])) as SeriesInfo;
}

/** Returns an index of SPANS. Assumes that the samples are evenly spread. */
export function openingSpan({ totalSamples, firstTimestamp, lastTimestamp }: SeriesInfo): number {
  const samplesIn = (ms: number) =>
    totalSamples * Math.min(1, ms / (lastTimestamp - firstTimestamp));
  const index = SPANS.findLastIndex(({ ms }) => samplesIn(ms) <= OPENING_SAMPLES_MAX);
  return Math.max(0, index);
}

/** Returns the period in whole milliseconds, moved and if need be shortened so that it is within the series. */
export function periodWithin(info: SeriesInfo, { from, to }: SeriesPeriod): SeriesPeriod {
  const { firstTimestamp: first, lastTimestamp: last } = info;
  const length = Math.min(Math.max(1, Math.round(to - from)), last - first);
  const start = Math.min(Math.max(first, Math.round(from)), last - length);
  return { from: start, to: start + length };
}

function bucketMsOf({ from, to }: SeriesPeriod): number {
  // Buckets start at round times, so the period may touch one more than it could hold.
  const least = (to - from) / (POINTS_MAX - 1);
  return ROUND_BUCKETS_MS.find((ms) => ms >= least) ?? Math.ceil(least / DAY_MS) * DAY_MS;
}

/** Returns up to POINTS_MAX points that cover the whole period. */
export async function readPoints(
  { database, key }: BrowsedKey,
  period: SeriesPeriod,
  aggregation: string,
  signal?: AbortSignal,
): Promise<SeriesPoints> {
  const read = async (...options: string[]) => {
    const command = ["TS.RANGE", key, `${period.from}`, `${period.to}`, ...options];
    return (await database.read(command, signal)) as [number, string][];
  };
  const samples = await read("COUNT", `${POINTS_MAX + 1}`);
  const buckets = samples.length > POINTS_MAX ? { ms: bucketMsOf(period), aggregation } : undefined;
  const points = buckets ? await read("AGGREGATION", aggregation, `${buckets.ms}`) : samples;
  return {
    period,
    times: points.map(([time]) => Number(time)),
    values: points.map(([, value]) => Number(value)),
    buckets,
  };
}
