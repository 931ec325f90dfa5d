/** A row for each type: how its values leave the store in Redis's format, and how they enter it. */

import { unreachable } from "../../base/assert.ts";
import {
  BLOOM_TYPE,
  CUCKOO_TYPE,
  type DataType,
  JSON_TYPE,
  SERIES_TYPE,
  type SketchType,
  sketchRows,
  VECTOR_SET_TYPE,
} from "../../base/record/data-types.ts";
import { SKETCH_KINDS } from "../../base/record/sketch-shape.ts";
import { ensure } from "../../rdb/byte-reader.ts";
import { RdbType } from "../../rdb/rdb-reader.ts";
import type { RdbValue } from "../../rdb/rdb-values.ts";
import { bulkOf, ELEMENT_BYTES } from "../../store/jobs/copy.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { dataTypeOf } from "../../store/keyspace/value-types.ts";
import type { Store } from "../../store/store.ts";
import { FilterBuilder } from "../../store/types/bloom/filter-builder.ts";
import { wrongTypeOf } from "../../store/types/collections/collection.ts";
import { Hash } from "../../store/types/collections/hash.ts";
import { loadDocument } from "../../store/types/json/whole-text.ts";
import { openSelected } from "../shared/job-sources.ts";
import { buildCollection, type CollectionValue } from "./collection-restore.ts";
import { buildSeries } from "./series-restore.ts";
import { buildSketch } from "./sketch-codec.ts";
import { buildStream, checkStream } from "./stream-restore.ts";
import type { ValueFacts, ValueOutput } from "./value-writer.ts";
import { buildVectorSet, LINKING_WORK } from "./vector-set-codec.ts";

/** Memory that the elements of a payload take while they are sorted, for each of its bytes. An estimate. */
const MEMORY_FACTOR = 2;

export interface BuiltValue {
  /** The elements that were kept, and that were read. Both are undefined for a type whose values may be empty. */
  readonly count?: number;
  readonly readCount?: number;
  /** Writes the value for the selected key. */
  save(expiry: number): void;
}

interface BuildParts {
  readonly store: Store;
  readonly job: Job;
  /** Fields that have expired at this time are left out. */
  readonly expiryMs: number;
}

interface Payload<Value> {
  readonly byteLength: number;
  /** Returns the value from its start. */
  readAgain(): Value;
}

interface ValueInput<Value> {
  /** Builds a value of an RDB file, which is read only once. */
  build(parts: BuildParts, value: Value): Steps<BuiltValue>;
  /** Builds the value of a client's payload, and refuses one that Redis refuses. */
  restore(parts: BuildParts, value: Value, payload: Payload<Value>): Steps<BuiltValue>;
}

interface CountedOutput extends ValueOutput {
  /** Counts the found value. Returns undefined if nothing is left of it. */
  count(store: Store): Pick<ValueFacts, "count" | "fieldExpiry"> | undefined;
}

type ValueCodec<Value> = CountedOutput & ValueInput<Value>;

/** A string enters the store without a job. */
type ValueCodecs = {
  readonly [Type in DataType]: Type extends "string" ? CountedOutput : ValueCodec<RdbValue<Type>>;
};

function collection(rdbType: number): ValueCodec<CollectionValue> {
  return {
    count({ collections, collectionContent }) {
      const elements = openSelected(collections, collectionContent);
      // All fields of a hash may have expired.
      if (elements.count === 0) return undefined;
      const fieldExpiry = elements instanceof Hash ? elements.nextExpiry : 0;
      return { count: elements.count, fieldExpiry };
    },
    work: ({ found }) => bulkOf(found),
    rdbType: () => rdbType,
    write: (values, facts) => values.elements(facts),
    doneCount: (values) => values.doneCount,
    build: ({ store, job, expiryMs }, value) =>
      buildCollection(job, value, expiryMs, store.pipeline.time),
    *restore({ store, job, expiryMs }, value, payload) {
      yield* job.reserve(MEMORY_FACTOR * payload.byteLength);
      const built = yield* buildCollection(job, value, expiryMs, store.pipeline.time);
      ensure(built.readCount > 0);
      return built;
    },
  };
}

function buildJson(
  { store, job }: BuildParts,
  { elements }: RdbValue<typeof JSON_TYPE>,
): Steps<BuiltValue> {
  return loadDocument(job, store.json, elements);
}

function* buildFilter(
  { job }: BuildParts,
  { elements }: RdbValue<typeof BLOOM_TYPE>,
): Steps<BuiltValue> {
  const builder = new FilterBuilder(job);
  let save: BuiltValue["save"] | undefined;
  for (const part of elements) {
    if (part.kind === "bits") yield* builder.add(part.bytes);
    else save = yield* builder.finish(part.shape);
  }
  return { save: save ?? unreachable("a filter ends with its shape") };
}

const OF_MODULE: Omit<ValueOutput, "write"> = {
  work: ({ found }) => bulkOf(found),
  rdbType: () => RdbType.MODULE,
  doneCount: (values) => values.doneCount,
};

const CODECS: ValueCodecs = {
  string: {
    count: ({ strings }) => ({ count: strings.length, fieldExpiry: 0 }),
    work: ({ found }) => bulkOf(found),
    rdbType: () => RdbType.STRING,
    write: (values, facts) => values.string(facts),
    doneCount: (values) => values.doneCount,
  },
  list: collection(RdbType.LIST),
  set: collection(RdbType.SET),
  zset: collection(RdbType.SORTED_SET),
  hash: collection(RdbType.HASH),
  stream: {
    count: ({ stream }) => ({ count: stream.open().entries.count, fieldExpiry: 0 }),
    work: ({ stream }) => Math.ceil(stream.open().byteLength / ELEMENT_BYTES),
    rdbType: ({ streams }) => streams.type,
    write: ({ streams }, { key, count }) => streams.whole(key, count),
    doneCount: ({ streams }) => streams.entryCount,
    build: ({ store, job }, { elements }) => buildStream(job, store, elements),
    *restore({ store, job }, { elements }, payload) {
      yield* checkStream(job, elements, payload.byteLength);
      return yield* buildStream(job, store, payload.readAgain().elements);
    },
  },
  [JSON_TYPE]: {
    ...OF_MODULE,
    count: ({ json }) => ({ count: json.open().value!.textBytes, fieldExpiry: 0 }),
    write: (values, facts) => values.document(facts),
    build: buildJson,
    restore: buildJson,
  },
  [BLOOM_TYPE]: {
    ...OF_MODULE,
    count: ({ filter }) => ({ count: filter.open().shape.bitBytes, fieldExpiry: 0 }),
    write: (values, facts) => values.filter(facts),
    build: buildFilter,
    restore: buildFilter,
  },
  [VECTOR_SET_TYPE]: {
    ...OF_MODULE,
    count: ({ vectorSet }) => ({ count: vectorSet.open().count, fieldExpiry: 0 }),
    work: ({ found, vectorSet }) => bulkOf(found) + LINKING_WORK * vectorSet.open().count,
    write: (values, facts) => values.vectorSet(facts),
    build: ({ store, job }, { elements }) => buildVectorSet(job, store, elements),
    *restore({ store, job }, { elements }, payload) {
      for (const _ of elements) yield;
      return yield* buildVectorSet(job, store, payload.readAgain().elements);
    },
  },
  ...sketchRows<ValueCodec<RdbValue<SketchType>>>((type) => ({
    ...OF_MODULE,
    count: ({ sketches }) => ({
      count: sketches.open(SKETCH_KINDS[type])!.bodyBytes,
      fieldExpiry: 0,
    }),
    write: (values, facts) => values.sketch(facts, type),
    build: ({ job }, { elements }) => buildSketch(job, elements),
    *restore({ job }, { elements }, payload) {
      for (const _ of elements) yield;
      return yield* buildSketch(job, payload.readAgain().elements);
    },
  })),
  [SERIES_TYPE]: {
    ...OF_MODULE,
    count: ({ series }) => ({ count: series.open().count, fieldExpiry: 0 }),
    write: (values, facts) => values.series(facts),
    build: ({ store, job }, { elements }) => buildSeries(job, store.series, elements),
    *restore({ store, job }, { elements }, payload) {
      // A fault after the first page would end the whole transaction.
      for (const _ of elements) yield;
      return yield* buildSeries(job, store.series, payload.readAgain().elements);
    },
  },
};

/** Describes a key of the selected database; undefined if it does not exist. REQUIRES: a unit is open. */
export function factsOf(store: Store, key: Buffer): ValueFacts | undefined {
  store.select(key, 0, key.length);
  if (!store.findAny()) return undefined;
  const content = store.collectionContent;
  const { expiry } = store.found;
  const type = dataTypeOf(content);
  if (type === undefined) throw wrongTypeOf(store.found);
  const output = CODECS[type];
  const counts = output.count(store);
  if (counts === undefined) return undefined;
  return {
    key,
    content,
    output,
    count: counts.count,
    expiry,
    fieldExpiry: counts.fieldExpiry,
  };
}

/** Returns the row that builds `value`. */
export function inputOf(value: Exclude<RdbValue, { type: "string" }>): ValueInput<RdbValue> {
  if (value.type === "vector set") return CODECS[VECTOR_SET_TYPE];
  if (value.type === "JSON document") return CODECS[JSON_TYPE];
  // All sketches are built alike.
  if (value.type === "sketch") return CODECS[CUCKOO_TYPE];
  if (value.type === "Bloom filter") return CODECS[BLOOM_TYPE];
  if (value.type === "time series") return CODECS[SERIES_TYPE];
  return CODECS[value.type === "sorted set" ? "zset" : value.type];
}
