/**
 * The rows of a query by labels, in one store: one for each series that matches, in the order of the keys.
 *
 * A query holds no key. A row has the samples up to the moment at which the query reached its series.
 */

import type { SeriesLabel } from "../../base/record/series-shape.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { Store } from "../../store/store.ts";
import {
  RangeReader,
  type SampleOutlet,
  type SampleRange,
} from "../../store/types/series/range-reader.ts";
import { SeriesRules } from "../../store/types/series/rules.ts";
import type { Sample, Series } from "../../store/types/series/series.ts";
import { viewOf } from "../../store/types/trees/tree-key.ts";
import { indexesOf } from "../index/indexes.ts";
import type { QueryMemory } from "../query/query-memory.ts";
import type { Candidate, LabelFilter } from "./label-filter.ts";
import { SeriesListing } from "./series-listing.ts";
import { sortedInSteps } from "./sort-steps.ts";

const DOUBLE_BYTES = 8;
const PIECE_BYTES = 1024 * DOUBLE_BYTES;

export const sampleBytesOf = (width: number): number => (1 + width) * DOUBLE_BYTES;
export const pieceBytesOf = (width: number): number =>
  PIECE_BYTES - (PIECE_BYTES % sampleBytesOf(width));

export interface SeriesRow {
  readonly key: string;
  readonly labels: readonly SeriesLabel[];
  readonly count: number;
  /** The number of values that each time has, if that is not 1. */
  readonly width?: number;
  /** Set if the row is no series, but a replica set's part of a group (series-groups.ts). */
  readonly isPart?: boolean;
  /** Each has up to PIECE_BYTES of times and values, as big-endian doubles. They are valid until the next row. */
  readonly pieces: readonly Buffer[];
}

export interface SeriesSelection {
  readonly filter: LabelFilter;
  readonly samples: SampleRange | "last" | "none";
  readonly wantsLatest: boolean;
  wantsLabel(name: string): boolean;
}

export interface SeriesScope {
  readonly store: Store;
  readonly space: number;
  readonly memory: QueryMemory;
  /** As for SeriesRules. */
  readonly slotHash: SlotHash | undefined;
  isServed(slot: number): boolean;
}

export type TakeRow = (row: SeriesRow) => Steps;

/** The result of a TakeRow that needs no steps. New ones for each key would be a third of TS.QUERYINDEX (`bench labels`). */
export const TAKEN: Steps = (function* () {
  yield* [];
})();

/** The values are valid during the visit. */
export function eachSample(
  { width = 1 }: SeriesRow,
  piece: Buffer,
  visit: (time: number, values: readonly number[]) => void,
): void {
  const values: number[] = [];
  for (let at = 0; at < piece.length; at += sampleBytesOf(width)) {
    for (let index = 0; index < width; index++)
      values[index] = piece.readDoubleBE(at + (1 + index) * DOUBLE_BYTES);
    visit(piece.readDoubleBE(at), values);
  }
}

/** Collects the samples of one row after the other. A row is in the account until the next one begins. */
export class RowSamples implements SampleOutlet {
  readonly #memory: QueryMemory;
  readonly #bytes = Buffer.allocUnsafe(PIECE_BYTES);
  readonly #view = viewOf(this.#bytes);
  #length = 0;
  #count = 0;
  #width = 1;
  #pieces: Buffer[] = [];
  isFull = false;

  constructor(memory: QueryMemory) {
    this.#memory = memory;
  }

  begin(): void {
    this.#memory.use(-PIECE_BYTES * this.#pieces.length);
    this.#pieces = [];
    this.#length = this.#count = 0;
  }

  add(time: number, value: number): void {
    this.#beginSample(time, 1);
    this.#write(value);
  }

  addSeveral(time: number, values: readonly number[]): void {
    this.#beginSample(time, values.length);
    for (const value of values) this.#write(value);
  }

  #beginSample(time: number, width: number): void {
    if (this.#length + sampleBytesOf(width) > PIECE_BYTES) this.#endPiece();
    this.#width = width;
    this.#count++;
    this.#write(time);
  }

  #write(number: number): void {
    this.#view.setFloat64(this.#length, number);
    this.#length += DOUBLE_BYTES;
  }

  #endPiece(): void {
    this.#memory.use(PIECE_BYTES);
    this.#pieces.push(Buffer.from(this.#bytes.subarray(0, this.#length)));
    this.#length = 0;
    this.isFull = true;
  }

  *flush(): Steps {
    this.isFull = false;
    yield;
  }

  end(key: string, labels: readonly SeriesLabel[]): SeriesRow {
    const count = this.#count;
    const pieces = count === 0 ? [] : [...this.#pieces, this.#bytes.subarray(0, this.#length)];
    return { key, labels, count, pieces, width: this.#width };
  }
}

interface SeriesHead {
  readonly version: number;
  readonly labels: readonly SeriesLabel[];
  readonly last: Sample | undefined;
  readonly latest: Sample | undefined;
}

const STEP_KEYS = 256;
const NONE: readonly never[] = [];

/** Passes a row without labels and samples for each of the sorted keys, once. It is valid until the next one. */
function* passKeys(keys: readonly string[], take: TakeRow): Steps {
  const row = { key: "", labels: NONE, count: 0, pieces: NONE };
  for (let at = 0; at < keys.length; at++) {
    row.key = keys[at]!;
    const steps = at > 0 && row.key === keys[at - 1] ? TAKEN : take(row);
    if (steps !== TAKEN) yield* steps;
    if (at % STEP_KEYS === 0) yield;
  }
}

export class SeriesRows {
  readonly #scope: SeriesScope;
  readonly #selection: SeriesSelection;
  readonly #samples: RowSamples;
  readonly #reader: RangeReader | undefined;

  constructor(scope: SeriesScope, selection: SeriesSelection) {
    const { samples } = selection;
    this.#scope = scope;
    this.#selection = selection;
    this.#samples = new RowSamples(scope.memory);
    this.#reader =
      typeof samples === "string" ? undefined : new RangeReader(samples, this.#samples);
  }

  /** The steps select other spaces. */
  *each(take: TakeRow): Steps {
    const { filter, samples } = this.#selection;
    const scope = this.#scope;
    if (samples === "none")
      return yield* passKeys(yield* new SeriesListing(scope, filter).keys(), take);
    const found = yield* filter.candidates(indexesOf(scope.store).labels, scope);
    const sorted = yield* sortedInSteps(found, ({ key }) => key);
    for (const [at, candidate] of sorted.entries()) {
      const isWanted = candidate.key !== sorted[at - 1]?.key;
      const row = isWanted ? yield* this.#rowOf(candidate) : undefined;
      if (row === undefined) yield;
      else yield* take(row);
    }
    this.#samples.begin();
  }

  /** A query writes nothing: it leaves expired keys to others. */
  #read<T>(read: (series: Series) => T): T {
    const { store, space } = this.#scope;
    const { keepsExpired } = store;
    store.space = space;
    store.keepsExpired = true;
    try {
      return read(store.series);
    } finally {
      store.keepsExpired = keepsExpired;
    }
  }

  #headOf(series: Series, { key, document }: Candidate): SeriesHead | undefined {
    const { store, slotHash } = this.#scope;
    const { filter, wantsLatest, wantsLabel } = this.#selection;
    const { labels, version, bytes } = series.at(key).root;
    if (labels.length === 0) indexesOf(store).labels.noteStale(document);
    if (!filter.acceptsRoot(bytes, 0)) return undefined;
    return {
      version,
      labels: labels.filter(([name]) => wantsLabel(name)),
      last: series.last,
      latest: wantsLatest ? new SeriesRules(series, key, slotHash).latest() : undefined,
    };
  }

  /** Begins again if the key is deleted or replaced between two steps. */
  *#rowOf(candidate: Candidate): Steps<SeriesRow | undefined> {
    let head = undefined as SeriesHead | undefined;
    let isReplaced = false;
    const open = (): Series => {
      const series = this.#read((each) => each.at(candidate.key));
      isReplaced ||= series.root.version !== head!.version;
      return series;
    };
    do {
      isReplaced = false;
      yield () => {
        head = this.#read((series) => this.#headOf(series, candidate));
      };
      if (head === undefined) return undefined;
      this.#samples.begin();
      if (this.#reader !== undefined) yield* this.#reader.read(open, head.latest);
    } while (isReplaced);
    const last = head.latest ?? head.last;
    if (last !== undefined && this.#selection.samples === "last")
      this.#samples.add(last.time, last.value);
    return this.#samples.end(candidate.key, head.labels);
  }
}
