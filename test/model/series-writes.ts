/** Random writes of time series. Each changes the plain series, and comes with the reply that it has to get. */
import type { SimRandom } from "../sim/random.ts";
import { PlainSeries, type PlainSettings, POLICIES } from "./plain-series.ts";
import { randomAggregation, type Word } from "./series-ranges.ts";

export type SeriesExchange = readonly [words: readonly Word[], reply: unknown];

/** The keys of a group have one slot. */
export const KEY_GROUPS = [0, 1, 2].map((tag) =>
  ["a", "b", "c", "k".repeat(150)].map((name) => `ts:{${tag}}${name}`),
);
export const LABEL_NAMES = ["room", "kind", "floor"];
export const LABEL_VALUES = ["x", "X", "y"];
export const NO_KEY = /key does not exist/;
const FAR_EXPIRY = 9e12;

export class SeriesWrites {
  readonly #random: SimRandom;
  readonly all = new Map<string, PlainSeries>();

  constructor(random: SimRandom) {
    this.#random = random;
  }

  /** Returns a time at or near a sample. The two ends are likelier. */
  someTime(key: string): number {
    const random = this.#random;
    const points = this.all.get(key)?.points ?? [];
    const depth = random.magnitude(1, points.length + 1);
    const [time] = points.at(random.pick([-depth, depth - 1, random.below(points.length + 1)])) ?? [
      50,
    ];
    return Math.max(0, time + random.pick([0, 0, 1, -1, random.between(-30, 30)]));
  }

  #value(): number {
    const scale = this.#random.pick([1, 1, 100, this.#random.chance(0.05) ? 7 : 4]);
    return this.#random.between(-100 * scale, 100 * scale) / scale;
  }

  #sampleValue(key: string): number {
    const isAfterNan = Number.isNaN(this.all.get(key)?.stored.at(-1)?.[1]);
    return this.#random.chance(isAfterNan ? 0.6 : 0.04) ? Number.NaN : this.#value();
  }

  #isCertain(key: string, time: number): boolean {
    return this.all.get(key)?.isChangeCertain(time) ?? true;
  }

  #repaired(exchange: SeriesExchange): SeriesExchange {
    for (const series of this.all.values()) series.repair();
    return exchange;
  }

  #time(key: string, lateShare: number): number {
    const random = this.#random;
    const late = random.chance(lateShare) ? this.someTime(key) : undefined;
    if (late !== undefined && this.#isCertain(key, late)) return late;
    return (
      (this.all.get(key)?.lastTime ?? 0) + (random.chance(0.98) ? 10 : random.magnitude(1, 900))
    );
  }

  #settings(isNew: boolean): [Word[], Partial<PlainSettings>] {
    const random = this.#random;
    const retention = random.pick([0, 10 * random.magnitude(2, 20_000)]);
    const chunkBytes = 8 * random.between(6, 1000);
    const policy = random.pick([...Object.keys(POLICIES), "last"]);
    const ignored = [random.pick([0, 10, 20]), random.below(80)] as const;
    const labels = random
      .shuffle(LABEL_NAMES)
      .slice(random.pick([0, 0, 1, 3]))
      .map((name) => [name, random.pick(LABEL_VALUES)] as const);
    const choices: [share: number, Word[], Partial<PlainSettings>][] = [
      [0.4, ["RETENTION", retention], { retention }],
      [0.2, ["CHUNK_SIZE", chunkBytes], { chunkBytes }],
      [isNew ? 0.4 : 0, ["ENCODING", "UNCOMPRESSED"], { encoding: "uncompressed" }],
      [0.7, ["DUPLICATE_POLICY", policy], { policy }],
      [0.3, ["IGNORE", ...ignored], { ignored }],
      [0.8, ["LABELS", ...labels.flat()], { labels }],
    ];
    const chosen = choices.filter(([share]) => random.chance(share));
    return [
      chosen.flatMap(([, words]) => words),
      Object.assign({}, ...chosen.map((each) => each[2])),
    ];
  }

  #ensure(key: string, settings: Partial<PlainSettings>): PlainSeries {
    if (!this.all.has(key)) this.all.set(key, new PlainSeries(key)).get(key)!.alter(settings);
    return this.all.get(key)!;
  }

  /** Returns the number of keys that it has deleted. */
  forget(key: string): number {
    const series = this.all.get(key);
    series?.leaveSource();
    for (const { destination } of series?.rules ?? []) destination.leaveSource();
    return Number(this.all.delete(key));
  }

  /** Replaces two keys by a series and the destination of its rule. 8,000 samples fill a tree of two levels. */
  fill(key: string, other: string, count: number): SeriesExchange[] {
    const removed = this.forget(key) + this.forget(other);
    this.#ensure(key, { encoding: "uncompressed" });
    return [
      [["DEL", key, other], removed],
      [["TS.CREATE", key, "ENCODING", "UNCOMPRESSED"], "OK"],
      this.#create(other),
      this.#createRule(key, other),
      this.#addMany([key], count, 0),
    ];
  }

  /** Replaces the keys of a group by a series with a retention, and the destinations of its rules. */
  beginHistory([key, ...others]: readonly string[], retention: number): SeriesExchange[] {
    const removals = [key!, ...others].map(
      (each): SeriesExchange => [["DEL", each], this.forget(each)],
    );
    this.#ensure(key!, { retention, policy: "last" });
    return [
      ...removals,
      [["TS.CREATE", key!, "RETENTION", retention, "DUPLICATE_POLICY", "LAST"], "OK"],
      ...others.flatMap((other) => [
        this.#create(other),
        this.#createRule(key!, other, retention / 10),
      ]),
    ];
  }

  /** Adds so many samples, corrects some, and takes back a timestamp that is too far ahead. */
  continueHistory(key: string, count: number): SeriesExchange[] {
    const series = this.all.get(key)!;
    const exchanges = [
      this.#repaired(this.#addMany([key], count, 0.1)),
      this.#repaired(this.#increase(key)),
      this.#remove(key),
    ];
    const time = series.lastTime + this.#random.magnitude(1, 1e6);
    return [
      ...exchanges,
      [["TS.ADD", key, time, 1], series.add(time, 1)],
      this.#removeRange(key, time, time),
    ];
  }

  next(group: readonly string[]): SeriesExchange {
    const random = this.#random;
    const [key, other] = random.shuffle(group) as [string, string];
    const choices: [weight: number, () => SeriesExchange][] = [
      [25, () => this.#add(key)],
      [12, () => this.#addMany([key], random.magnitude(1, 300), random.pick([0, 0.02, 0.3]))],
      [4, () => this.#addMany(group, random.magnitude(1, 80), 0.2)],
      [8, () => this.#increase(key)],
      [12, () => this.#remove(key)],
      [3, () => this.#create(key)],
      [4, () => this.#alter(key)],
      [10, () => this.#createRule(key, other)],
      [3, () => this.#deleteRule(key, other)],
      [1, () => [["DEL", key], this.forget(key)]],
      [2, () => this.#rename(key, other)],
      [1, () => this.#copy(key, other)],
      [1, () => this.#expireLater(key)],
    ];
    return this.#repaired(choices[random.weighted(choices.map(([weight]) => weight))]![1]());
  }

  #create(key: string): SeriesExchange {
    const [words, settings] = this.#settings(true);
    const reply = this.all.has(key) ? /key already exists/ : "OK";
    this.#ensure(key, settings);
    return [["TS.CREATE", key, ...words], reply];
  }

  #alter(key: string): SeriesExchange {
    const [words, settings] = this.#settings(false);
    this.all.get(key)?.alter(settings);
    return [["TS.ALTER", key, ...words], this.all.has(key) ? "OK" : NO_KEY];
  }

  #add(key: string): SeriesExchange {
    const [words, settings] = this.#settings(true);
    const [time, value] = [this.#time(key, 0.5), this.#sampleValue(key)];
    const policy = this.#random.chance(0.5) ? this.#random.pick(Object.keys(POLICIES)) : undefined;
    if (policy !== undefined) words.unshift("ON_DUPLICATE", policy);
    return [
      ["TS.ADD", key, time, value, ...words],
      this.#ensure(key, settings).add(time, value, policy),
    ];
  }

  #addMany(keys: readonly string[], length: number, lateShare: number): SeriesExchange {
    const words: Word[] = ["TS.MADD"];
    const replies = Array.from({ length }, () => {
      const key = this.#random.pick(keys);
      const [time, value] = [this.#time(key, lateShare), this.#sampleValue(key)];
      words.push(key, time, value);
      return this.all.get(key)?.add(time, value) ?? /not a TSDB key/;
    });
    return [words, replies];
  }

  #increase(key: string): SeriesExchange {
    const [words, settings] = this.#settings(true);
    const series = this.#ensure(key, settings);
    const [lastTime, lastValue] = series.points.at(-1) ?? [0, 0];
    if (Number.isNaN(lastValue)) return [["TS.INCRBY", key, 1], /NaN value/];
    const time =
      this.#random.chance(0.5) && this.#isCertain(key, lastTime) ? lastTime : this.#time(key, 0.2);
    const [sign, change] = [this.#random.pick([1, -1]), this.#value() + 0.125];
    return [
      [sign > 0 ? "TS.INCRBY" : "TS.DECRBY", key, change, "TIMESTAMP", time, ...words],
      time < lastTime ? /equal to or higher/ : series.add(time, lastValue + sign * change, "last"),
    ];
  }

  #remove(key: string): SeriesExchange {
    const random = this.#random;
    const from = random.chance(0.1) ? 0 : this.someTime(key);
    const to = random.chance(0.3)
      ? random.pick([this.someTime(key), 1e15])
      : from + random.magnitude(1, 5000) - 1;
    return this.#removeRange(key, from, to);
  }

  #removeRange(key: string, from: number, to: number): SeriesExchange {
    if (this.all.get(key)?.isRemovalCertain(from, to) === false) return [["EXISTS", key], 1];
    return [["TS.DEL", key, from, to], this.all.get(key)?.remove(from, to) ?? NO_KEY];
  }

  #createRule(key: string, other: string, samplesMax = 8000): SeriesExchange {
    const random = this.#random;
    const name = randomAggregation(random);
    const duration = random.pick([10, 7]) * random.magnitude(1, random.pick([30, samplesMax]));
    const alignment = random.pick([0, random.below(1000)]);
    const words = ["TS.CREATERULE", key, other, "AGGREGATION", name, duration, alignment];
    const [source, destination] = [this.all.get(key), this.all.get(other)];
    if (source?.source) return [words, /source key already has/];
    if (!source || !destination) return [words, NO_KEY];
    if (destination.source || destination.rules.length > 0)
      return [words, /destination key already has/];
    source.rules.push({ name, duration, alignment, destination, seen: [] });
    destination.source = source;
    return [words, "OK"];
  }

  #deleteRule(key: string, other: string): SeriesExchange {
    const destination = this.all.get(other);
    const isLinked = destination?.source?.key === key;
    if (isLinked) destination.leaveSource();
    return [["TS.DELETERULE", key, other], isLinked ? "OK" : /does not exist/];
  }

  #rename(key: string, other: string): SeriesExchange {
    const series = this.all.get(key);
    if (series !== undefined) {
      this.forget(other);
      this.all.set(other, series).delete(key);
      series.key = other;
    }
    return [["RENAME", key, other], series ? "OK" : /no such key/];
  }

  #copy(key: string, other: string): SeriesExchange {
    const series = this.all.get(key);
    if (series !== undefined) {
      this.forget(other);
      const { settings, stored, certainFrom, expiry } = series;
      Object.assign(this.#ensure(other, settings), { stored: [...stored], certainFrom, expiry });
    }
    return [["COPY", key, other, "REPLACE"], series ? 1 : 0];
  }

  #expireLater(key: string): SeriesExchange {
    const series = this.all.get(key);
    if (series !== undefined) series.expiry = FAR_EXPIRY;
    return [["PEXPIREAT", key, FAR_EXPIRY], series ? 1 : 0];
  }
}
