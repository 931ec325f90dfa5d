/** Random reads of time series, each with the reply that the plain series give in one protocol. */
import type { SimRandom } from "../sim/random.ts";
import type { ReplyValue } from "../support/raw-connection.ts";
import type { PlainSeries } from "./plain-series.ts";
import {
  type PlainRange,
  type Point,
  REDUCERS,
  randomRange,
  rangeOf,
  reduced,
  type Word,
} from "./series-ranges.ts";
import {
  KEY_GROUPS,
  LABEL_NAMES,
  LABEL_VALUES,
  NO_KEY,
  type SeriesExchange,
  type SeriesWrites,
} from "./series-writes.ts";

type Entry = readonly [name: string, ...values: unknown[]];

/** Sums depend on their order, and the root of a variance near 0 enlarges that. */
const isNear = (one: number, other: number): boolean =>
  Object.is(one, other) || Math.abs(one - other) <= 1e-3 + 1e-9 * Math.abs(other);

/** A double in an expected reply. */
class Double {
  readonly value: number;
  readonly type: string;

  constructor(value: number, protocol: 2 | 3) {
    this.value = value;
    this.type = protocol === 2 ? "string" : "number";
  }
}

function isMatch(reply: unknown, expected: unknown): boolean {
  if (expected instanceof RegExp) return typeof reply !== "object" && expected.test(`${reply}`);
  if (expected instanceof Double)
    return typeof reply === expected.type && isNear(Number(reply), expected.value);
  return reply === expected;
}

/** Returns the first place at which a reply is not the expected one. */
export function differenceOf(reply: ReplyValue | undefined, expected: unknown): string | undefined {
  if (expected instanceof Map && reply instanceof Map)
    return differenceOf([...reply], [...expected]);
  if (!Array.isArray(expected) || !Array.isArray(reply))
    return isMatch(reply, expected)
      ? undefined
      : ` ${Bun.inspect(reply).slice(0, 200)} instead of ${Bun.inspect(expected).slice(0, 200)}`;
  for (let at = 0; at < Math.max(reply.length, expected.length); at++) {
    const difference = differenceOf(reply[at], expected[at]);
    if (difference !== undefined) return `[${at}]${difference}`;
  }
  return undefined;
}

export class SeriesReads {
  readonly #writes: SeriesWrites;
  readonly #random: SimRandom;
  readonly #protocol: 2 | 3;

  constructor(writes: SeriesWrites, random: SimRandom, protocol: 2 | 3) {
    this.#writes = writes;
    this.#random = random;
    this.#protocol = protocol;
  }

  /** Reads all that the series have. The commands are always the same. */
  everything(keys = KEY_GROUPS.flat()): SeriesExchange[] {
    const whole = {
      words: ["-", "+", "LATEST"],
      from: 0,
      to: Infinity,
      isReversed: false,
      wantsLatest: true,
    };
    return [
      ...keys.flatMap((key): SeriesExchange[] => [
        this.#range(key, whole),
        this.#info(key),
        [["PEXPIRETIME", key], this.#writes.all.get(key)?.expiry ?? -2],
      ]),
      ...LABEL_VALUES.map(
        (value): SeriesExchange => [
          ["TS.QUERYINDEX", `room=${value}`],
          this.#sorted.filter((each) => each.label("room") === value).map(({ key }) => key),
        ],
      ),
    ];
  }

  ofKey(key: string): SeriesExchange {
    const random = this.#random;
    const series = this.#writes.all.get(key);
    if (random.chance(0.7)) return this.#range(key, this.#someRange(key, series ? [series] : []));
    if (random.chance(0.5)) return this.#info(key);
    const latest = random.pick([[], ["LATEST"]]);
    return [["TS.GET", key, ...latest], series ? this.#last(series, latest.length > 0) : NO_KEY];
  }

  byLabels(): SeriesExchange {
    const random = this.#random;
    const [filter, found] = this.#filter();
    if (random.chance(0.15)) return [["TS.QUERYINDEX", ...filter], found.map(({ key }) => key)];
    const labels = random.pick([[], ["WITHLABELS"], ["SELECTED_LABELS", "kind", "none", "room"]]);
    const ending = [...labels, "FILTER", ...filter];
    const head = ({ key, settings }: PlainSeries): Entry => [
      key,
      this.#labels(labels, settings.labels),
    ];
    if (random.chance(0.2)) {
      const latest = random.pick([[], ["LATEST"]]);
      const rows = found.map((each): Entry => [...head(each), this.#last(each, latest.length > 0)]);
      return [["TS.MGET", ...latest, ...ending], this.#entries(rows)];
    }
    const range = this.#someRange(found[0]?.key ?? "", found);
    const words = [range.isReversed ? "TS.MREVRANGE" : "TS.MRANGE", ...range.words, ...ending];
    if (random.chance(0.6) && !range.grid?.name.includes(","))
      return this.#grouped(words, found, range, labels);
    const excludesEmpty = random.chance(0.3);
    if (excludesEmpty) words.splice(-filter.length - 1, 0, "EXCLUDEEMPTY");
    const rows = found.map(
      (each): Entry => [
        ...head(each),
        ...this.#notes({ aggregators: range.grid?.name.split(",") ?? [] }),
        this.#samples(rangeOf(each.shown(range.wantsLatest), range)),
      ],
    );
    return [
      words,
      this.#entries(rows.filter((row) => !excludesEmpty || (row.at(-1) as unknown[]).length > 0)),
    ];
  }

  #grouped(
    words: Word[],
    found: PlainSeries[],
    range: PlainRange,
    labels: string[],
  ): SeriesExchange {
    const name = this.#random.pick(LABEL_NAMES);
    const reducer = this.#random.pick(Object.keys(REDUCERS));
    const values = new Set(found.flatMap((each) => each.label(name) ?? []).sort());
    const rows = [...values].map((value): Entry => {
      const members = found.filter((each) => each.label(name) === value);
      const sources = members.map(({ key }) => key);
      const points = members.flatMap((each) =>
        rangeOf(each.shown(range.wantsLatest), { ...range, isReversed: false, count: Infinity }),
      );
      const own: Entry[] = [[name, value]];
      if (this.#protocol === 2) own.push(["__reducer__", reducer], ["__source__", sources.join()]);
      return [
        `${name}=${value}`,
        this.#labels(labels, own),
        ...this.#notes({ reducers: [reducer], sources }),
        this.#samples(reduced(points, reducer, range)),
      ];
    });
    return [[...words, "GROUPBY", name, "REDUCE", reducer], this.#entries(rows)];
  }

  get #sorted(): PlainSeries[] {
    const { all } = this.#writes;
    return [...all.keys()].sort().map((key) => all.get(key)!);
  }

  #filter(): [words: string[], found: PlainSeries[]] {
    const random = this.#random;
    let found = this.#sorted;
    const words = Array.from({ length: random.pick([1, 1, 2, 3]) }, (_, at) => {
      const name = random.pick(LABEL_NAMES);
      const values = random.shuffle(LABEL_VALUES).slice(random.below(at === 0 ? 3 : 4));
      const isNegated = at > 0 && random.chance(0.6);
      const wanted = values.length === 0 ? [""] : values;
      found = found.filter((each) => wanted.includes(each.label(name) ?? "") !== isNegated);
      return `${name}${isNegated ? "!=" : "="}${values.length > 1 ? `(${values})` : values}`;
    });
    return [random.shuffle(words), found];
  }

  #someRange(key: string, read: readonly PlainSeries[]): PlainRange {
    const horizon = Math.max(...read.map((each) => each.shown(true).at(-1)?.[0] ?? 0));
    return randomRange(this.#random, () => this.#writes.someTime(key), horizon);
  }

  #range(key: string, range: PlainRange): SeriesExchange {
    const points = this.#writes.all.get(key)?.shown(range.wantsLatest);
    return [
      [range.isReversed ? "TS.REVRANGE" : "TS.RANGE", key, ...range.words],
      points ? this.#samples(rangeOf(points, range)) : NO_KEY,
    ];
  }

  #info(key: string): SeriesExchange {
    const series = this.#writes.all.get(key);
    if (series === undefined) return [["TS.INFO", key], NO_KEY];
    const { points, settings, source, rules } = series;
    const figures = Object.entries({
      totalSamples: points.length,
      memoryUsage: /^\d+$/,
      firstTimestamp: points[0]?.[0] ?? 0,
      lastTimestamp: points.at(-1)?.[0] ?? 0,
      retentionTime: settings.retention,
      chunkCount: 1,
      chunkSize: settings.chunkBytes,
      chunkType: settings.encoding,
      duplicatePolicy: settings.policy,
      labels: this.#entries(settings.labels),
      sourceKey: source?.key ?? null,
      rules: this.#entries(
        rules.map((rule) => [
          rule.destination.key,
          rule.duration,
          rule.name.toUpperCase(),
          rule.alignment,
        ]),
      ),
      ignoreMaxTimeDiff: settings.ignored[0],
      ignoreMaxValDiff: new Double(settings.ignored[1], this.#protocol),
    });
    return [["TS.INFO", key], this.#protocol === 2 ? figures.flat() : new Map(figures)];
  }

  #samples(points: readonly Point[]): unknown[] {
    return points.map(([time, ...values]) => [
      time,
      ...values.map((value) => new Double(value, this.#protocol)),
    ]);
  }

  #last(series: PlainSeries, wantsLatest: boolean): unknown {
    return this.#samples(series.shown(wantsLatest).slice(-1)).flat();
  }

  #labels([option, ...names]: readonly string[], labels: readonly Entry[]): unknown {
    const selected = names.map(
      (name): Entry => labels.find(([own]) => own === name) ?? [name, null],
    );
    return this.#entries(option === "WITHLABELS" ? labels : selected);
  }

  /** Only RESP3 has these maps in a row. */
  #notes(notes: Record<string, string[]>): unknown[] {
    return this.#protocol === 2 ? [] : Object.entries(notes).map((note) => new Map([note]));
  }

  #entries(entries: readonly Entry[]): unknown {
    if (this.#protocol === 2) return entries;
    return new Map(
      entries.map(([name, ...values]) => [name, values.length > 1 ? values : values[0]]),
    );
  }
}
