/** The fixed interval of a series. It tells the times of the samples that the retention has dropped. */
import { DuplicatePolicy, SAMPLE_TIME_MAX } from "../../../base/record/series-shape.ts";
import { Samples } from "./runs.ts";
import type { Series } from "./series.ts";

const PROBED_SAMPLES = 64;
/** Late samples and outages make some gaps differ. */
const EQUAL_SHARE_MIN = 0.75;
const found = new Samples();

export class Cadence {
  readonly #origin: number;
  readonly #interval: number;

  private constructor(origin: number, interval: number) {
    this.#origin = origin;
    this.#interval = interval;
  }

  /** Returns undefined unless most of the gaps after the lost samples are equal, and at least two. */
  static afterLoss({ root, samples, retention }: Series): Cadence | undefined {
    // A sample at a lost time would add to the lost one, so it cannot stand for it.
    if (root.policy === DuplicatePolicy.sum) return undefined;
    found.count = 0;
    samples.readStored(retention.lostEnd, SAMPLE_TIME_MAX, PROBED_SAMPLES, found);
    const { times, count } = found;
    const gaps = Array.from({ length: count - 1 }, (_, at) => times[at + 1]! - times[at]!);
    const median = gaps.toSorted((one, other) => one - other)[gaps.length >>> 1]!;
    const equalCount = gaps.filter((gap) => gap === median).length;
    if (equalCount < 2 || equalCount < gaps.length * EQUAL_SHARE_MIN) return undefined;
    return new Cadence(times[gaps.indexOf(median)]!, median);
  }

  includes(time: number): boolean {
    return (time - this.#origin) % this.#interval === 0;
  }

  /** Returns the number of its times in [from, end). */
  countBetween(from: number, end: number): number {
    const rankOf = (time: number) => Math.ceil((time - this.#origin) / this.#interval);
    return rankOf(end) - rankOf(from);
  }
}
