/** The percentiles of a round's waits, and their medians over rounds. */

import { median } from "../harness.ts";

export const PERCENTILES = [50, 75, 90, 95, 98, 99, 99.5, 99.8, 99.9, 99.95, 99.99, 100] as const;
export type Percentile = (typeof PERCENTILES)[number];

/** Milliseconds by percentile; NaN if there was no request. */
export type Waits = Readonly<Record<Percentile, number>>;

function waitsBy(valueAt: (percentile: Percentile) => number): Waits {
  return Object.fromEntries(PERCENTILES.map((each) => [each, valueAt(each)])) as Waits;
}

export function summarizeWaits(waitsMs: Float32Array): Waits {
  const sorted = waitsMs.toSorted();
  return waitsBy((each) => sorted[Math.ceil((sorted.length * each) / 100) - 1] ?? Number.NaN);
}

export function medianWaits(rounds: readonly Waits[]): Waits {
  return waitsBy((each) => median(rounds.map((waits) => waits[each])));
}

export function percentileName(percentile: Percentile): string {
  return percentile === 100 ? "longest" : `p${percentile}`;
}
