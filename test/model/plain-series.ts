/**
 * A time series of docs/time-series.md as a sorted array. An error is a pattern for its reply.
 *
 * It keeps the samples that the retention hides. The server may have dropped some, so a write that needs them is not certain.
 */
import {
  between,
  bucketValue,
  type Grid,
  type Point,
  rankOf,
  startOf,
  takenBy,
} from "./series-ranges.ts";

export interface PlainSettings {
  retention: number;
  chunkBytes: number;
  encoding: string;
  policy: string | null;
  ignored: readonly [time: number, value: number];
  labels: readonly (readonly [name: string, value: string])[];
}

interface PlainRule extends Grid {
  readonly destination: PlainSeries;
  /** The samples of the open bucket, after the one before it. */
  seen: Point[];
  /** Whether a new value of the newest sample only changes `seen`. */
  isComplete?: boolean;
}

export const POLICIES: Record<string, ((old: number, value: number) => number) | undefined> = {
  block: undefined,
  first: (old) => old,
  last: (_, value) => value,
  min: Math.min,
  max: Math.max,
  sum: (old, value) => old + value,
};

const REVOCABLE_SAMPLES = 64;

/** Returns the last number of the nearest bucket before `start`, if that has one. */
function numberBefore(points: readonly Point[], grid: Grid, start: number): Point[] {
  const [time] = points[rankOf(points, start) - 1] ?? [-1];
  return takenBy("twa", between(points, startOf(grid, time), time)).slice(-1);
}

/** Returns no result for an empty bucket. */
function resultsOf(points: readonly Point[], grid: Grid, start: number): Point[] {
  const end = rankOf(points, start + grid.duration);
  const own = takenBy(grid.name, points.slice(rankOf(points, start), end));
  const line = [
    ...numberBefore(points, grid, start),
    ...own,
    ...takenBy("twa", points.slice(end, end + 1)),
  ];
  return own.length === 0 ? [] : [[Math.max(0, start), bucketValue(line, grid, start)]];
}

export class PlainSeries {
  key: string;
  settings: PlainSettings = {
    retention: 0,
    chunkBytes: 4096,
    encoding: "compressed",
    policy: null,
    ignored: [0, 0],
    labels: [],
  };
  stored: Point[] = [];
  /** The server has to keep the samples from this time on. */
  certainFrom = 0;
  readonly #lateTimes: number[] = [];
  rules: PlainRule[] = [];
  source: PlainSeries | undefined = undefined;
  expiry = -1;

  constructor(key: string) {
    this.key = key;
  }

  get points(): Point[] {
    return between(this.stored, this.#keptFrom, Infinity);
  }

  get lastTime(): number {
    return this.stored.at(-1)?.[0] ?? -1;
  }

  get #keptFrom(): number {
    return this.settings.retention === 0 ? 0 : Math.max(0, this.lastTime - this.settings.retention);
  }

  label(name: string): string | undefined {
    return new Map(this.settings.labels).get(name);
  }

  shown(wantsLatest: boolean | undefined): Point[] {
    const rule = this.source?.rules.find(({ destination }) => destination === this);
    if (!wantsLatest || rule === undefined || rule.seen.length === 0) return this.points;
    const [open] = resultsOf(rule.seen, rule, startOf(rule, rule.seen.at(-1)![0]));
    return open && open[0] > this.lastTime ? [...this.points, open] : this.points;
  }

  alter(settings: Partial<PlainSettings>): void {
    const before = this.#keptFrom;
    this.settings = { ...this.settings, ...settings };
    if (this.#keptFrom > before) this.#release(this.lastTime);
    if (this.#keptFrom < before && this.stored.splice(0, rankOf(this.stored, before)).length > 0)
      this.certainFrom = Math.max(this.certainFrom, before);
  }

  /** Lets the server drop the samples that the time `newest` hides, except for those of the rules. */
  #release(newest: number): void {
    const { retention } = this.settings;
    const grids = this.rules.filter(({ duration }) => duration <= 1000 * retention);
    const from = Math.min(
      newest - retention,
      ...grids.map((grid) => startOf(grid, newest - retention)),
    );
    const rank = rankOf(this.stored, from);
    if (retention > 0 && rank > 0)
      this.certainFrom = Math.max(
        this.certainFrom,
        this.rules.length > 0 ? this.stored[rank - 1]![0] : from,
      );
  }

  #timeBefore(time: number): number {
    return this.stored[rankOf(this.stored, time) - 1]?.[0] ?? 0;
  }

  #showsCertainWithout(from: number, to: number): boolean {
    const { retention } = this.settings;
    return (
      to < this.lastTime ||
      from === 0 ||
      retention === 0 ||
      Math.max(0, this.#timeBefore(from) - retention) >= this.certainFrom
    );
  }

  /** Returns true if the manual tells what the rules make of a change from `from` to `to`. */
  isChangeCertain(from: number, to = from): boolean {
    return this.rules.every((rule) => {
      const start = Math.max(0, startOf(rule, from));
      const first =
        rule.name === "twa" ? (numberBefore(this.stored, rule, start)[0]?.[0] ?? 0) : start;
      return first >= this.certainFrom && rule.destination.#showsCertainWithout(start, to);
    });
  }

  isRemovalCertain(from: number, to: number): boolean {
    const first = to < this.lastTime ? from : this.#timeBefore(from);
    return (
      this.#isBeyondRetention(from) ||
      (this.#showsCertainWithout(from, to) && this.isChangeCertain(first, to))
    );
  }

  /** Ends the rule that writes to this series. */
  leaveSource(): void {
    const { source } = this;
    if (source) source.rules = source.rules.filter(({ destination }) => destination !== this);
    this.source = undefined;
  }

  #replace(from: number, to: number, others: readonly Point[]): void {
    const { stored: points } = this;
    const kept = between(others, this.#keptFrom, Infinity);
    points.splice(rankOf(points, from), between(points, from, to).length, ...kept);
    this.#release(points.at(-1 - REVOCABLE_SAMPLES)?.[0] ?? 0);
  }

  #isIgnored(time: number, value: number): boolean {
    const [step, difference] = this.settings.ignored;
    const last = this.stored.at(-1);
    if (last === undefined || this.source !== undefined || time < last[0]) return false;
    return time - last[0] <= step && Math.abs(value - last[1]) <= difference;
  }

  /** The command ends with repair(). */
  add(time: number, value: number, policy = this.settings.policy ?? "block"): number | RegExp {
    const { lastTime } = this;
    if (policy === "last" && this.#isIgnored(time, value)) return lastTime;
    if (time < this.#keptFrom) return /older than retention/;
    const [old] = between(this.stored, time, time);
    const merged = old === undefined ? value : POLICIES[policy]?.(old[1], value);
    if (merged === undefined) return /BLOCK mode/;
    if (old && /min|max|sum/.test(policy) && Number.isNaN(old[1]) !== Number.isNaN(value))
      return /value is NaN/;
    this.#replace(time, time, [[time, merged]]);
    for (const rule of this.rules)
      if (time > lastTime) this.#pass(rule, [time, value]);
      else this.#passLate(rule, [time, merged]);
    return time;
  }

  #passLate(rule: PlainRule, point: Point): void {
    const { seen, isComplete } = rule;
    const isNewest = point[0] === seen.at(-1)?.[0];
    if (isNewest) seen.splice(-1, 1, point);
    else if (rule.name === "twa") rule.isComplete = false;
    if (!(isNewest && isComplete)) this.#lateTimes.push(point[0]);
  }

  repair(): void {
    const times = this.#lateTimes.splice(0).sort((one, other) => one - other);
    for (const rule of this.rules) this.#computeAgain(rule, times);
  }

  #pass(rule: PlainRule, point: Point): void {
    const start = startOf(rule, (rule.seen.at(-1) ?? point)[0]);
    rule.seen.push(point);
    if (start === startOf(rule, point[0])) return;
    for (const result of resultsOf(rule.seen, rule, start))
      rule.destination.#replace(result[0], result[0], [result]);
    rule.seen = [...numberBefore(rule.seen, rule, point[0]), point];
  }

  #isBeyondRetention(time: number): boolean {
    return this.rules.some((rule) => Math.max(0, startOf(rule, time)) < this.#keptFrom);
  }

  remove(from: number, to: number): number | RegExp {
    const { lastTime } = this;
    if (this.#isBeyondRetention(from)) return /beyond the series retention/;
    const { length } = between(this.points, from, to);
    if (length === 0) return 0;
    this.#replace(from, to, []);
    for (const rule of this.rules) if (rule.name === "twa") rule.isComplete = false;
    for (const rule of this.rules)
      if (to >= lastTime) this.#reopen(rule, from, lastTime);
      else {
        this.#computeAgain(rule, [from, to]);
        rule.destination.#replace(from, startOf(rule, to + 1) - 1, []);
      }
    return length;
  }

  /** Called after the samples from `from` to the newest one have gone. */
  #reopen(rule: PlainRule, from: number, to: number): void {
    const timeOf = (time: number) => (time < 0 ? -1 : Math.max(0, startOf(rule, time)));
    const open = timeOf(this.lastTime);
    if (open < 0) Object.assign(rule, { seen: [], isComplete: false });
    else this.#computeAgain(rule, [this.lastTime]);
    if (open === timeOf(to)) return;
    rule.destination.#replace(timeOf(from), timeOf(to), []);
    rule.destination.#replace(open, open, []);
  }

  #computeAgain(rule: PlainRule, times: readonly number[]): void {
    const { stored, lastTime } = this;
    for (const start of new Set(times.map((time) => startOf(rule, time))))
      if (start < startOf(rule, lastTime))
        rule.destination.#replace(
          Math.max(0, start),
          Math.max(0, start),
          resultsOf(stored, rule, start),
        );
      else {
        rule.isComplete ||=
          times.includes(lastTime) || (/twa|\./.test(rule.name) && rule.seen.length > 0);
        rule.seen = [...numberBefore(stored, rule, start), ...between(stored, start, lastTime)];
      }
  }
}
