/** The options of TS.RANGE, TS.MRANGE and TS.MGET, in any order. As in Redis, other words are ignored. */
import { Aggregation, SAMPLE_TIME_MAX } from "../../base/record/series-shape.ts";
import { isWord } from "../../execution/arguments.ts";
import type { Request } from "../../resp/request.ts";
import type { SeriesGrouping } from "../../search/labels/series-groups.ts";
import type { RangeBuckets, SampleRange } from "../../store/types/series/range-reader.ts";
import {
  aggregationAt,
  boundsAt,
  choiceAt,
  numberAt,
  requireShort,
  seriesError,
  unparsed,
  wholeAt,
} from "./series-arguments.ts";

const TIMES_MAX = 128;
const SELECTED_LABELS_MAX = 256;
/** The share of a bucket that is before the time of its result. */
const BUCKET_TIMES = { "-": 0, start: 0, low: 0, "~": 0.5, mid: 0.5, "+": 1, end: 1, high: 1 };
const AFTER_LIST =
  /^(withlabels|selected_labels|aggregation|align|groupby|filter(_by_ts|_by_value)?|count)$/i;
/** As the first word of a list these are names. */
const FLAGS_AFTER_LIST = /^(latest|excludeempty)$/i;
const NO_REDUCERS: readonly Aggregation[] = [Aggregation.first, Aggregation.last, Aggregation.twa];

export class SeriesOptions {
  readonly #request: Request;
  #at: number;
  #count = Infinity;
  #times: number[] | undefined = undefined;
  #values: SampleRange["values"] = undefined;
  #grid: Pick<RangeBuckets, "aggregations" | "duration"> | undefined = undefined;
  /** The index of ALIGN's value, or 0. */
  #alignmentAt = 0;
  #bucketShare: number | undefined = undefined;
  readonly #flags = new Set<string>();
  selectedLabels: string[] | undefined = undefined;
  filter: string[] | undefined = undefined;
  grouping: SeriesGrouping | undefined = undefined;

  /** Reads the arguments from `first` on. Throws a CommandError. */
  constructor(request: Request, first: number) {
    requireShort(request);
    this.#request = request;
    this.#at = first;
    while (this.#at < request.count) this.#read(request.latin1(this.#at++).toLowerCase());
    if (this.hasAllLabels && this.selectedLabels !== undefined)
      throw seriesError("cannot accept WITHLABELS and SELECT_LABELS together");
  }

  get wantsLatest(): boolean {
    return this.#flags.has("latest");
  }

  get excludesEmpty(): boolean {
    return this.#flags.has("excludeempty");
  }

  get hasAllLabels(): boolean {
    return this.#flags.has("withlabels");
  }

  #read(option: string): void {
    if (option === "count") this.#readCount();
    else if (option === "filter_by_ts") this.#readTimes();
    else if (option === "filter_by_value") this.#readValues();
    else if (option === "aggregation") this.#grid = aggregationAt(this.#request, this.#take(2));
    else if (option === "align") this.#alignmentAt = this.#take(1);
    else if (option === "buckettimestamp") this.#readBucketTime();
    else if (option === "selected_labels") this.#readSelectedLabels();
    else if (option === "filter") this.filter = this.#list();
    else if (option === "groupby") this.#readGrouping();
    else this.#flags.add(option);
  }

  /** Returns the index of the next `count` arguments, which may be missing. */
  #take(count: number): number {
    this.#at += count;
    return this.#at - count;
  }

  #list(): string[] {
    const request = this.#request;
    const words: string[] = [];
    const isOption = (word: string) =>
      AFTER_LIST.test(word) || (words.length > 0 && FLAGS_AFTER_LIST.test(word));
    while (this.#at < request.count && !isOption(request.latin1(this.#at)))
      words.push(request.latin1(this.#at++));
    return words;
  }

  #readCount(): void {
    if (this.#at === this.#request.count) throw seriesError("COUNT argument is missing");
    this.#count = wholeAt(this.#request, this.#at++);
    if (Number.isNaN(this.#count)) throw unparsed("COUNT");
    if (this.#count < 1) throw seriesError("Invalid COUNT value");
  }

  #readTimes(): void {
    const times = new Set<number>();
    while (wholeAt(this.#request, this.#at) >= 0)
      times.add(Math.min(wholeAt(this.#request, this.#at++), SAMPLE_TIME_MAX + 1));
    if (times.size === 0) throw seriesError("FILTER_BY_TS one or more arguments are missing");
    if (times.size > TIMES_MAX)
      throw seriesError(`FILTER_BY_TS has at most ${TIMES_MAX} timestamps`);
    this.#times = [...times];
  }

  #readValues(): void {
    const min = numberAt(this.#request, this.#at++);
    const max = numberAt(this.#request, this.#at++);
    if (this.#at > this.#request.count)
      throw seriesError("FILTER_BY_VALUE one or more arguments are missing");
    if (Number.isNaN(min)) throw unparsed("MIN");
    if (Number.isNaN(max)) throw unparsed("MAX");
    this.#values = { min, max };
  }

  #readBucketTime(): void {
    this.#bucketShare = choiceAt(this.#request, this.#at++, BUCKET_TIMES);
    if (this.#bucketShare === undefined) throw seriesError("unknown BUCKETTIMESTAMP parameter");
  }

  #readSelectedLabels(): void {
    this.selectedLabels = this.#list();
    const { length } = this.selectedLabels;
    if (length === 0) throw seriesError("SELECT_LABELS should have at least 1 parameter");
    if (length > SELECTED_LABELS_MAX)
      throw seriesError(`SELECTED_LABELS has at most ${SELECTED_LABELS_MAX} names`);
  }

  #readGrouping(): void {
    const request = this.#request;
    const at = this.#take(3);
    if (this.#at > request.count || !isWord(request, at + 1, "reduce")) throw unparsed("GROUPBY");
    const aggregation = choiceAt(request, at + 2, Aggregation);
    if (aggregation === undefined || NO_REDUCERS.includes(aggregation))
      throw seriesError("Invalid reducer type");
    this.grouping = { label: request.latin1(at), aggregation };
  }

  /** Returns the range whose ends are the arguments from `index` on. */
  rangeAt(index: number, isReversed: boolean): SampleRange {
    return {
      ...boundsAt(this.#request, index),
      isReversed,
      count: this.#count,
      times: this.#times?.sort((one, other) => (isReversed ? other - one : one - other)),
      values: this.#values,
      buckets: this.#buckets(index),
    };
  }

  /** As rangeAt(), for the series of a group. Its reversed rows have the same values as the others. */
  groupedRangeAt(index: number, isReversed: boolean): SampleRange {
    // Sums round by their order, so only COUNT is worth reading backward.
    const { buckets, ...range } = this.rangeAt(index, isReversed && this.#count < Infinity);
    if (this.excludesEmpty) throw seriesError("EXCLUDEEMPTY is not allowed with GROUPBY");
    if (buckets !== undefined && buckets.aggregations.length > 1)
      throw seriesError("GROUPBY is not allowed when multiple aggregators are specified");
    return { ...range, buckets: buckets && { ...buckets, isByTime: true } };
  }

  #buckets(index: number): RangeBuckets | undefined {
    const grid = this.#grid;
    if (grid === undefined && this.#alignmentAt > 0)
      throw seriesError("ALIGN parameter can only be used with AGGREGATION");
    return (
      grid && {
        ...grid,
        alignment: this.#alignmentAt === 0 ? 0 : this.#alignment(index),
        offset: Math.floor(grid.duration * (this.#bucketShare ?? 0)),
        isByTime: false,
        showsEmpty: this.#flags.has("empty"),
      }
    );
  }

  #alignment(index: number): number {
    const ends = { start: index, "-": index, end: index + 1, "+": index + 1 };
    const end = choiceAt(this.#request, this.#alignmentAt, ends);
    const time = wholeAt(this.#request, end ?? this.#alignmentAt);
    if (time >= 0 && time <= SAMPLE_TIME_MAX) return time;
    if (end === undefined) throw seriesError("unknown ALIGN parameter");
    const name = end === index ? "start" : "end";
    throw seriesError(`${name} alignment can only be used with explicit ${name} timestamp`);
  }
}
