/** A query by labels: the rows that it needs, and its reply. The reply is encoded row by row, in the query's steps. */
import { nameOfAggregation } from "../../base/record/series-shape.ts";
import { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import { LabelFilter, labelOf } from "../../search/labels/label-filter.ts";
import { SeriesGroups } from "../../search/labels/series-groups.ts";
import {
  eachSample,
  type SeriesRow,
  type SeriesSelection,
  type TakeRow,
} from "../../search/labels/series-rows.ts";
import type { WriteReply } from "../../search/plans/query-plan.ts";
import { argumentsOf } from "../../search/plans/search-arguments.ts";
import type { QueryMemory } from "../../search/query/query-memory.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { SampleRange } from "../../store/types/series/range-reader.ts";
import { ReadOptions } from "./read-options.ts";
import { seriesError, wrongArity } from "./series-arguments.ts";
import {
  beginEntries,
  beginEntry,
  replyLabels,
  replySample,
  type ShownLabel,
} from "./series-replies.ts";

export const LABEL_QUERIES = ["ts.queryindex", "ts.mget", "ts.mrange", "ts.mrevrange"] as const;
export type LabelQuery = (typeof LABEL_QUERIES)[number];

const PIECE_BYTES = 64 * 1024;

/** The entries of a reply. */
class EncodedRows {
  readonly #memory: QueryMemory;
  readonly #pieces: Buffer[] = [];
  readonly writer = new ReplyWriter();
  count = 0;

  constructor(memory: QueryMemory, protocol: 2 | 3) {
    this.#memory = memory;
    this.writer.protocol = protocol;
  }

  /** Called before more is written. So the last byte is never in a long piece, which is sent before the byte after it. */
  makeRoom(): void {
    if (this.writer.length >= PIECE_BYTES) this.#pieces.push(this.#takePiece());
  }

  #takePiece(): Buffer {
    const { buffer, length } = this.writer;
    const piece = Buffer.from(buffer.subarray(0, length));
    this.#memory.use(length);
    this.writer.truncate(0);
    return piece;
  }

  *addSamples({ pieces }: SeriesRow): Steps {
    for (const piece of pieces) {
      this.makeRoom();
      eachSample(piece, (time, value) => replySample(this.writer, time, value));
      yield;
    }
  }

  end(begin: (reply: ReplyWriter, count: number) => void): WriteReply {
    const last = this.#takePiece();
    return (reply) => {
      begin(reply, this.count);
      for (const piece of this.#pieces) reply.rawPiece(piece);
      reply.raw(last);
    };
  }
}

function replyNames(reply: ReplyWriter, title: string, names: readonly string[]): void {
  reply.map(1);
  reply.bulkLatin1(title);
  reply.array(names.length);
  for (const name of names) reply.bulkLatin1(name);
}

export class LabelPlan implements SeriesSelection {
  readonly #options: ReadOptions;
  readonly filter: LabelFilter;
  readonly samples: SeriesSelection["samples"];

  /** Throws a CommandError. */
  constructor(query: LabelQuery, request: Request) {
    const isListing = query === "ts.queryindex";
    const isRange = !isListing && query !== "ts.mget";
    const options = new ReadOptions(request, isListing ? request.count : isRange ? 3 : 1);
    const filter = isListing ? argumentsOf(request) : options.filter;
    this.#options = options;
    if (isRange) this.samples = options.rangeAt(1, query === "ts.mrevrange");
    else this.samples = isListing ? "none" : "last";
    if (filter === undefined)
      throw isRange ? seriesError("missing FILTER argument") : wrongArity(query);
    if (filter.length === 0) throw seriesError("missing labels for filter argument");
    if (!isRange && options.grouping !== undefined) throw wrongArity(query);
    this.filter = new LabelFilter(filter);
  }

  get wantsLatest(): boolean {
    return this.#options.wantsLatest;
  }

  readonly wantsLabel = (name: string): boolean => {
    const { grouping, selectedLabels, hasAllLabels } = this.#options;
    if (grouping !== undefined) return name === grouping.label;
    return selectedLabels?.includes(name) ?? hasAllLabels;
  };

  *answer(
    eachRow: (take: TakeRow) => Steps,
    memory: QueryMemory,
    protocol: 2 | 3,
  ): Steps<WriteReply> {
    const rows = new EncodedRows(memory, protocol);
    const { grouping } = this.#options;
    if (grouping === undefined) yield* eachRow((row) => this.#add(rows, row));
    else {
      const groups = new SeriesGroups(grouping, memory);
      yield* eachRow((row) => groups.add(row));
      yield* groups.each(this.samples as SampleRange, (row, sources) =>
        this.#add(rows, row, sources),
      );
    }
    return rows.end(this.samples === "none" ? (reply, count) => reply.set(count) : beginEntries);
  }

  *#add(rows: EncodedRows, row: SeriesRow, sources?: readonly string[]): Steps {
    const { samples } = this;
    const { writer } = rows;
    rows.makeRoom();
    rows.count++;
    if (samples === "none") writer.bulkLatin1(row.key);
    else if (samples === "last") {
      this.#begin(writer, row, 2);
      if (row.count === 0) writer.array(0);
    } else {
      if (sources === undefined) this.#beginRange(writer, row, samples);
      else this.#beginGroup(writer, row, sources);
      writer.array(row.count);
    }
    yield* rows.addSamples(row);
  }

  /** Writes the key and the labels of an entry with so many values. */
  #begin(writer: ReplyWriter, { key, labels }: SeriesRow, count: number): void {
    const { selectedLabels = [], hasAllLabels } = this.#options;
    beginEntry(writer, key, count);
    replyLabels(
      writer,
      hasAllLabels
        ? labels
        : selectedLabels.map((name): ShownLabel => [name, labelOf(labels, name)]),
    );
  }

  #beginRange(writer: ReplyWriter, row: SeriesRow, { buckets }: SampleRange): void {
    this.#begin(writer, row, writer.protocol === 3 ? 3 : 2);
    if (writer.protocol === 3)
      replyNames(
        writer,
        "aggregators",
        buckets === undefined ? [] : [nameOfAggregation(buckets.aggregation)],
      );
  }

  #beginGroup(writer: ReplyWriter, row: SeriesRow, sources: readonly string[]): void {
    const reducer = nameOfAggregation(this.#options.grouping!.aggregation);
    if (writer.protocol === 2) {
      const labels = [
        ...row.labels,
        ["__reducer__", reducer],
        ["__source__", sources.join()],
      ] as const;
      this.#begin(writer, { ...row, labels }, 2);
      return;
    }
    this.#begin(writer, row, 4);
    replyNames(writer, "reducers", [reducer]);
    replyNames(writer, "sources", sources);
  }
}
