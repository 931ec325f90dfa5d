/** A time series of docs/time-series.md as a sorted array. An error is a pattern for its reply. */
import { between, bucketValue, type Grid, type Point, rankOf, startOf } from "./series-ranges.ts";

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
}

export const POLICIES: Record<string, ((old: number, value: number) => number) | undefined> = {
  block: undefined,
  first: (old) => old,
  last: (_, value) => value,
  min: Math.min,
  max: Math.max,
  sum: (old, value) => old + value,
};

const resultOf = (points: readonly Point[], grid: Grid, start: number): Point => [
  Math.max(0, start),
  bucketValue(points, grid, start),
];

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
  points: Point[] = [];
  rules: PlainRule[] = [];
  source: PlainSeries | undefined = undefined;
  expiry = -1;

  constructor(key: string) {
    this.key = key;
  }

  get lastTime(): number {
    return this.points.at(-1)?.[0] ?? -1;
  }

  get #keptFrom(): number {
    return this.settings.retention === 0 ? 0 : this.lastTime - this.settings.retention;
  }

  label(name: string): string | undefined {
    return new Map(this.settings.labels).get(name);
  }

  shown(wantsLatest: boolean | undefined): Point[] {
    const rule = this.source?.rules.find(({ destination }) => destination === this);
    if (!wantsLatest || rule === undefined || rule.seen.length === 0) return this.points;
    const open = resultOf(rule.seen, rule, startOf(rule, rule.seen.at(-1)![0]));
    return open[0] > this.lastTime ? [...this.points, open] : this.points;
  }

  alter(settings: Partial<PlainSettings>): void {
    this.settings = { ...this.settings, ...settings };
    this.#replace(0, -1, []);
  }

  /** Ends the rule that writes to this series. */
  leaveSource(): void {
    const { source } = this;
    if (source) source.rules = source.rules.filter(({ destination }) => destination !== this);
    this.source = undefined;
  }

  #replace(from: number, to: number, others: readonly Point[]): void {
    const { points } = this;
    const kept = between(others, this.#keptFrom, Infinity);
    points.splice(rankOf(points, from), between(points, from, to).length, ...kept);
    points.splice(0, rankOf(points, this.#keptFrom));
  }

  #isIgnored(time: number, value: number): boolean {
    const [step, difference] = this.settings.ignored;
    const last = this.points.at(-1);
    if (last === undefined || this.source !== undefined || time < last[0]) return false;
    return time - last[0] <= step && Math.abs(value - last[1]) <= difference;
  }

  add(time: number, value: number, policy = this.settings.policy ?? "block"): number | RegExp {
    const { lastTime } = this;
    if (policy === "last" && this.#isIgnored(time, value)) return lastTime;
    if (time < this.#keptFrom) return /older than retention/;
    const [old] = between(this.points, time, time);
    const merged = old === undefined ? value : POLICIES[policy]?.(old[1], value);
    if (merged === undefined) return /BLOCK mode/;
    this.#replace(time, time, [[time, merged]]);
    for (const rule of this.rules)
      if (time > lastTime) this.#pass(rule, [time, value]);
      else this.#computeAgain(rule, time, time);
    return time;
  }

  #pass(rule: PlainRule, point: Point): void {
    const start = startOf(rule, (rule.seen.at(-1) ?? point)[0]);
    rule.seen.push(point);
    if (start === startOf(rule, point[0])) return;
    const result = resultOf(rule.seen, rule, start);
    rule.destination.#replace(result[0], result[0], [result]);
    rule.seen = rule.seen.slice(-2);
  }

  remove(from: number, to: number): number | RegExp {
    const { lastTime } = this;
    if (this.rules.some((rule) => Math.max(0, startOf(rule, from)) < this.#keptFrom))
      return /beyond the series retention/;
    const { length } = between(this.points, from, to);
    if (length === 0) return 0;
    this.#replace(from, to, []);
    const first = Math.min(from, this.points.at(-1)?.[0] ?? from);
    for (const rule of this.rules) this.#computeAgain(rule, first, Math.min(to, lastTime));
    return length;
  }

  #computeAgain(rule: PlainRule, from: number, to: number): void {
    const { points } = this;
    const [first, last] = [startOf(rule, from), startOf(rule, to)];
    const open = points.length === 0 ? -Infinity : startOf(rule, this.lastTime);
    if (last >= open) rule.seen = points.slice(Math.max(0, rankOf(points, open) - 1));
    if (first === open && last === open) return;
    const closed = between(points, first, Math.min(last + rule.duration, open) - 1);
    const starts = new Set(closed.map(([time]) => startOf(rule, time)));
    const results = [...starts].map((start) => resultOf(points, rule, start));
    rule.destination.#replace(first, Math.max(0, last), results);
  }
}
