/**
 * Writes the value of a key in Redis's format, as steps of a job, for DUMP, MIGRATE and exports. It uses the forms that begin with a
 * count, so the bytes can leave as they are made. Redis packs small values when it loads them.
 *
 *     1  list  count, elements        4  hash        count, each: field, value
 *     2  set   count, members         5  sorted set  count, each: member, score (8)
 *
 *    24  hash of Redis 7.4   earliest expiry (8), count, each: expiry − earliest + 1 (0: none), field, value
 *    22  hash of Valkey 9    count, each: field, value, expiry (8; −1: none)
 */

import { BloomShape } from "../../base/record/bloom-shape.ts";
import type { SketchType } from "../../base/record/data-types.ts";
import { SAMPLE_TIME_MAX } from "../../base/record/series-shape.ts";
import { SKETCH_KINDS, type SketchKind } from "../../base/record/sketch-shape.ts";
import { wrapDocument, wrapFilter } from "../../rdb/module-values.ts";
import { type RdbDialect, type RdbFeature, VALKEY_9 } from "../../rdb/rdb-dialects.ts";
import type { RdbWriter } from "../../rdb/rdb-writer.ts";
import { type SeriesOutline, SeriesWriter } from "../../rdb/series/rdb-series.ts";
import type { Job, Outlet, Steps } from "../../store/jobs/job.ts";
import type { Store } from "../../store/store.ts";
import type { Hash } from "../../store/types/collections/hash.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import type { SortedSet } from "../../store/types/collections/sorted-set.ts";
import { writeDocument } from "../../store/types/json/whole-text.ts";
import { Samples } from "../../store/types/series/runs.ts";
import { openSource, type SourceElements } from "../shared/job-sources.ts";
import { writeSketch } from "./sketch-codec.ts";
import { featuresOfStream, StreamWriter } from "./stream-writer.ts";
import { writeVectorSet } from "./vector-set-codec.ts";

const SLICE_BYTES = 256 * 1024;
const EXPIRING_HASH_TYPES = { redis: 24, valkey: 22 };

/** Copies bytes [from, to) of the selected value to the start of `slice`. */
type ReadSlice = (from: number, to: number, slice: Buffer) => void;

/** How the values of one type are written. value-codecs.ts has a row for each type. */
export interface ValueOutput {
  /** Returns the work of reading the found value, in elements. */
  work(store: Store): number;
  rdbType(values: ValueWriter): number;
  write(values: ValueWriter, facts: ValueFacts): Steps;
  /** Returns how much of the current value's `count` is written. */
  doneCount(values: ValueWriter): number;
}

export interface ValueFacts {
  readonly key: Buffer;
  /** A PageContent; 0 for a string. */
  readonly content: number;
  readonly output: ValueOutput;
  /** Bytes of a string, a document or a filter, elements of a collection, entries of a stream, samples of a series. */
  readonly count: number;
  readonly expiry: number;
  /** The earliest expiry of a field; 0 if none expires. */
  readonly fieldExpiry: number;
}

export interface ValueWriterParts {
  readonly store: Store;
  readonly job: Job;
  readonly writer: RdbWriter;
  /** Takes the bytes of `writer`. */
  readonly outlet: Outlet;
  readonly dialect: RdbDialect;
  /** Called with the shown field if the dialect has no place for its expiry. */
  onFieldExpiry?(key: Buffer, hash: Hash): void;
}

/** Returns the parts of a value that the format of Redis 7.0 has no place for. */
export function* featuresOf(store: Store, job: Job, facts: ValueFacts): Steps<RdbFeature[]> {
  if (facts.content === PageContent.STREAM) return yield* featuresOfStream(store, job, facts.key);
  return facts.fieldExpiry === 0 ? [] : ["field-expiries"];
}

export class ValueWriter {
  readonly #parts: ValueWriterParts;
  readonly streams: StreamWriter;
  /** How much this class has written of the current value's `count`. */
  doneCount = 0;

  constructor(parts: ValueWriterParts) {
    this.#parts = parts;
    this.streams = new StreamWriter(parts);
  }

  doneCountOf({ output }: ValueFacts): number {
    return output.doneCount(this);
  }

  typeOf(facts: ValueFacts): number {
    const form = this.#expiryFormOf(facts);
    return form === undefined ? facts.output.rdbType(this) : EXPIRING_HASH_TYPES[form];
  }

  /** Writes all that follows the type. REQUIRES: the key and the time stay as they were for factsOf(). */
  write(facts: ValueFacts): Steps {
    this.doneCount = 0;
    return facts.output.write(this, facts);
  }

  #expiryFormOf({ fieldExpiry }: ValueFacts): keyof typeof EXPIRING_HASH_TYPES | undefined {
    const { dialect } = this.#parts;
    if (fieldExpiry === 0 || !dialect.features.includes("field-expiries")) return undefined;
    return dialect === VALKEY_9 ? "valkey" : "redis";
  }

  *string({ key, count }: ValueFacts): Steps {
    const { store, writer } = this.#parts;
    writer.length(count);
    yield* this.#nextBytes(key, count, (from, to, slice) => {
      store.find();
      store.strings.read(from, to, slice, 0);
    });
  }

  *document({ key, count }: ValueFacts): Steps {
    const { store, job, writer, outlet } = this.#parts;
    const write = (bytes: Uint8Array, from: number, to: number): void => {
      writer.raw(bytes, from, to);
      this.doneCount += to - from;
    };
    yield* wrapDocument(writer, count, writeDocument(job, store.json, key, write, outlet));
  }

  *filter({ key }: ValueFacts): Steps {
    const { store, job, writer } = this.#parts;
    let shape: BloomShape | undefined;
    yield () => {
      job.select(key);
      shape = new BloomShape(Buffer.from(store.filter.open().shape.encoded));
    };
    const read: ReadSlice = (from, to, slice) =>
      store.filter.open().read(from, slice.subarray(0, to - from));
    yield* wrapFilter(writer, shape!, (bytes) => this.#nextBytes(key, bytes, read));
  }

  sketch({ key }: ValueFacts, type: SketchType): Steps {
    const { store, job, writer, outlet } = this.#parts;
    const open = <Field extends string>(kind: SketchKind<Field>) => {
      job.select(key);
      return store.sketches.open(kind)!;
    };
    const read: ReadSlice = (from, to, slice) =>
      slice.set(open(SKETCH_KINDS[type]).read(from, to - from));
    return writeSketch(type, {
      writer,
      outlet,
      open,
      body: (bytes) => this.#nextBytes(key, bytes, read),
    });
  }

  *series({ key, count }: ValueFacts): Steps {
    const { store, job, writer, outlet } = this.#parts;
    let outline: SeriesOutline | undefined;
    yield () => {
      job.select(key);
      const { root, last } = store.series.open();
      outline = { shape: root.shape, last };
    };
    const chunks = new SeriesWriter(writer, { ...outline!, key: key.toString("latin1"), count });
    for (let from = 0; !chunks.isDone;) {
      const samples = new Samples();
      yield () => {
        job.select(key);
        samples.count = 0;
        store.series.open().samples.read(from, SAMPLE_TIME_MAX, chunks.chunkSamples, samples);
      };
      chunks.chunk(samples);
      from = (samples.times.at(-1) ?? 0) + 1;
      this.doneCount += samples.count;
      if (outlet.isFull) yield* outlet.flush();
    }
  }

  vectorSet({ key }: ValueFacts): Steps {
    return writeVectorSet(this.#parts, key, () => this.doneCount++);
  }

  *#nextBytes(key: Buffer, count: number, read: ReadSlice): Steps {
    const { job, writer, outlet } = this.#parts;
    const slice = Buffer.allocUnsafe(Math.min(count, SLICE_BYTES));
    const end = this.doneCount + count;
    while (this.doneCount < end) {
      const from = this.doneCount;
      const to = Math.min(end, from + SLICE_BYTES);
      yield () => {
        job.select(key);
        read(from, to, slice);
      };
      writer.raw(slice, 0, to - from);
      this.doneCount = to;
      if (outlet.isFull) yield* outlet.flush();
    }
  }

  *elements(facts: ValueFacts): Steps {
    const { job, writer, outlet } = this.#parts;
    const { content, count } = facts;
    const earliest = this.#parts.store.pipeline.time.exported(facts.fieldExpiry);
    if (this.#expiryFormOf(facts) === "redis") writer.time(earliest);
    writer.uint64(count);
    const visit = (elements: SourceElements, index: number): void => {
      // Redis writes a skip list from its end, and so reads it faster.
      elements.show(content === PageContent.SORTED_SET ? count - 1 - index : index);
      if (content === PageContent.HASH) this.#field(facts, elements as Hash, earliest);
      else writer.text(elements.bytes, elements.from, elements.to);
      if (content === PageContent.SORTED_SET) writer.double((elements as SortedSet).score);
      this.doneCount++;
    };
    yield* job.each({ from: 0, to: count, open: () => openSource(job, facts), visit }, outlet);
  }

  #field(facts: ValueFacts, hash: Hash, earliest: number): void {
    const { writer } = this.#parts;
    const expiry = this.#parts.store.pipeline.time.exported(hash.expiry);
    const form = this.#expiryFormOf(facts);
    if (form === "redis") writer.uint64(expiry === 0 ? 0 : Math.max(0, expiry - earliest) + 1);
    writer.text(hash.bytes, hash.from, hash.to);
    writer.text(hash.valueBytes, hash.valueFrom, hash.valueTo);
    if (form === "valkey") writer.time(expiry === 0 ? -1 : expiry);
    if (form === undefined && expiry !== 0) this.#parts.onFieldExpiry?.(facts.key, hash);
  }
}
