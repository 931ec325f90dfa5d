/** A query by labels: the rows that it needs, and its reply. The reply is encoded row by row, in the query's steps. */

import { nameOfAggregation } from "../../base/record/series-shape.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import { LabelFilter, labelOf } from "../../search/labels/label-filter.ts";
import { type GroupSources, SeriesGroups } from "../../search/labels/series-groups.ts";
import {
  eachSample,
  type SeriesRow,
  type SeriesSelection,
  TAKEN,
  type TakeRow,
} from "../../search/labels/series-rows.ts";
import type { WriteReply } from "../../search/plans/query-plan.ts";
import { argumentsOf } from "../../search/plans/search-arguments.ts";
import type { QueryMemory } from "../../search/query/query-memory.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { SampleRange } from "../../store/types/series/range-reader.ts";
import { EncodedRows } from "./encoded-rows.ts";
import { SeriesOptions } from "./read-options.ts";
import { seriesError, wrongArity } from "./series-arguments.ts";
import {
  beginEntries,
  beginEntry,
  replyLabels,
  replyOptional,
  replyResults,
  type ShownLabel,
} from "./series-replies.ts";

export const LABEL_QUERIES = ["ts.queryindex", "ts.mget", "ts.mrange", "ts.mrevrange"] as const;
export type LabelQuery = (typeof LABEL_QUERIES)[number];

const SOURCE_LABEL = "__source__";

function addKey(rows: EncodedRows, key: string): Steps {
  rows.makeRoom();
  rows.count++;
  rows.writer.bulkLatin1(key);
  return TAKEN;
}

function beginNames(reply: ReplyWriter, title: string, count: number): void {
  reply.map(1);
  reply.bulkLatin1(title);
  reply.array(count);
}

/** Writes one bulk with commas between the keys. */
function* writeJoined(rows: EncodedRows, { keys, bytes }: GroupSources): Steps {
  const { writer } = rows;
  writer.bulkHeader(bytes + keys.length - 1);
  yield* rows.writeEach(keys.entries(), ([at, key]) =>
    writer.rawLatin1(at === 0 ? key : `,${key}`),
  );
  writer.crlf();
}

function replyNames(reply: ReplyWriter, title: string, names: readonly string[]): void {
  beginNames(reply, title, names.length);
  for (const name of names) reply.bulkLatin1(name);
}

export class LabelPlan implements SeriesSelection {
  readonly #options: SeriesOptions;
  readonly #isReversed: boolean;
  readonly filter: LabelFilter;
  readonly samples: SeriesSelection["samples"];

  /** Throws a CommandError. */
  constructor(query: LabelQuery, request: Request) {
    const isListing = query === "ts.queryindex";
    const isRange = !isListing && query !== "ts.mget";
    const options = new SeriesOptions(request, isListing ? request.count : isRange ? 3 : 1);
    const filter = isListing ? argumentsOf(request) : options.filter;
    this.#options = options;
    this.#isReversed = query === "ts.mrevrange";
    if (!isRange) this.samples = isListing ? "none" : "last";
    else if (this.isGrouped) this.samples = options.groupedRangeAt(1, this.#isReversed);
    else this.samples = options.rangeAt(1, this.#isReversed);
    if (filter === undefined)
      throw isRange ? seriesError("missing FILTER argument") : wrongArity(query);
    if (filter.length === 0) throw seriesError("missing labels for filter argument");
    if (!isRange && options.grouping !== undefined) throw wrongArity(query);
    this.filter = new LabelFilter(filter);
  }

  get isGrouped(): boolean {
    return this.#options.grouping !== undefined;
  }

  get wantsLatest(): boolean {
    return this.#options.wantsLatest;
  }

  readonly wantsLabel = (name: string): boolean => {
    const { grouping, selectedLabels, hasAllLabels } = this.#options;
    if (grouping !== undefined) return name === grouping.label;
    return selectedLabels?.includes(name) ?? hasAllLabels;
  };

  #groups(memory: QueryMemory): SeriesGroups {
    const range = { ...(this.samples as SampleRange), isReversed: this.#isReversed };
    return new SeriesGroups(this.#options.grouping!, range, memory);
  }

  /** Passes on the rows without their samples, and then the parts of their groups. REQUIRES: isGrouped. */
  *reduce(eachRow: (take: TakeRow) => Steps, memory: QueryMemory, take: TakeRow): Steps {
    const groups = this.#groups(memory);
    yield* eachRow(function* (row) {
      yield* groups.add(row);
      yield* take({ ...row, count: 0, pieces: [] });
    });
    yield* groups.eachPart(take);
  }

  *answer(
    eachRow: (take: TakeRow) => Steps,
    memory: QueryMemory,
    protocol: 2 | 3,
  ): Steps<WriteReply> {
    const rows = new EncodedRows(memory, protocol);
    if (this.samples === "none") yield* eachRow(({ key }) => addKey(rows, key));
    else if (!this.isGrouped) yield* eachRow((row) => this.#add(rows, row));
    else {
      const groups = this.#groups(memory);
      yield* eachRow((row) => groups.add(row));
      yield* groups.each((row, sources) => this.#add(rows, row, sources));
    }
    const { pieces, last } = rows.end();
    return (reply) => {
      if (this.samples === "none") reply.set(rows.count);
      else beginEntries(reply, rows.count);
      for (const piece of pieces) reply.rawPiece(piece);
      reply.raw(last);
    };
  }

  *#add(rows: EncodedRows, row: SeriesRow, sources?: GroupSources): Steps {
    const { samples } = this;
    const { writer } = rows;
    if (row.count === 0 && typeof samples === "object" && this.#options.excludesEmpty) return;
    rows.makeRoom();
    rows.count++;
    if (typeof samples === "string") {
      this.#begin(writer, row, 2);
      if (row.count === 0) writer.array(0);
    } else {
      if (sources === undefined) this.#beginRange(writer, row, samples);
      else yield* this.#beginGroup(rows, row, sources);
      writer.array(row.count);
    }
    yield* rows.writeEach(row.pieces, (piece) =>
      eachSample(row, piece, (time, values) => replyResults(writer, time, values)),
    );
  }

  #shown(labels: SeriesRow["labels"]): readonly ShownLabel[] {
    const { selectedLabels = [], hasAllLabels } = this.#options;
    return hasAllLabels ? labels : selectedLabels.map((name) => [name, labelOf(labels, name)]);
  }

  /** Writes the key and the labels of an entry with so many values. */
  #begin(writer: ReplyWriter, { key, labels }: SeriesRow, count: number): void {
    beginEntry(writer, key, count);
    replyLabels(writer, this.#shown(labels));
  }

  #beginRange(writer: ReplyWriter, row: SeriesRow, { buckets }: SampleRange): void {
    this.#begin(writer, row, writer.protocol === 3 ? 3 : 2);
    if (writer.protocol === 3)
      replyNames(writer, "aggregators", buckets?.aggregations.map(nameOfAggregation) ?? []);
  }

  *#beginGroup(rows: EncodedRows, row: SeriesRow, sources: GroupSources): Steps {
    const { writer } = rows;
    const reducer = nameOfAggregation(this.#options.grouping!.aggregation);
    if (writer.protocol === 3) {
      this.#begin(writer, row, 4);
      replyNames(writer, "reducers", [reducer]);
      beginNames(writer, "sources", sources.keys.length);
      yield* rows.writeEach(sources.keys, (key) => writer.bulkLatin1(key));
      return;
    }
    const labels = this.#shown([...row.labels, ["__reducer__", reducer], [SOURCE_LABEL, ""]]);
    beginEntry(writer, row.key, 2);
    beginEntries(writer, labels.length);
    for (const [name, value] of labels) {
      rows.makeRoom();
      beginEntry(writer, name, 1);
      if (name === SOURCE_LABEL) yield* writeJoined(rows, sources);
      else replyOptional(writer, value);
    }
  }
}
