/** Types to define a series: its name, its labels, and a function that reads its samples at each scrape. */
import type { Scrape } from "./scrape.ts";

export interface MetricSample {
  readonly labels?: Readonly<Record<string, string>>;
  readonly value: number;
}

export type Register = (
  name: string,
  help: string,
  labelNames: readonly string[],
  read: (scrape: Scrape) => MetricSample[],
) => void;

export interface SeriesRegistrar {
  readonly gauge: Register;
  /** For values that only grow, until a restart or CONFIG RESETSTAT. */
  readonly counter: Register;
}
