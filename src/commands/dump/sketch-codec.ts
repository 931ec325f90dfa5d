/** Writes sketches in Redis's format (rdb/rdb-sketches.ts), and builds them from it. */
import { unreachable } from "../../base/assert.ts";
import {
  COUNT_MIN_TYPE,
  CUCKOO_TYPE,
  DIGEST_TYPE,
  type SketchType,
  TOP_K_TYPE,
} from "../../base/record/data-types.ts";
import {
  bucketsOf,
  COUNT_MIN,
  CUCKOO,
  capacityOf,
  DIGEST,
  heapStart,
  type SketchKind,
  TOP_K,
  totalOf,
} from "../../base/record/sketch-shape.ts";
import { ModuleItem } from "../../rdb/foreign-values.ts";
import { SKETCH_IDS, writeDouble, writeUnsigned } from "../../rdb/module-values.ts";
import { CUCKOO_HEAD, REDIS_ENTRY, type SketchPart } from "../../rdb/rdb-sketches.ts";
import type { RdbWriter } from "../../rdb/rdb-writer.ts";
import { inUnit, type Job, type Outlet, type Steps } from "../../store/jobs/job.ts";
import { FilterBuilder } from "../../store/types/bloom/filter-builder.ts";
import type { Sketch } from "../../store/types/sketches/sketch.ts";
import { storedShape } from "../../store/types/sketches/sketch-record.ts";
import { compressedCopy } from "../../store/types/sketches/t-digest.ts";
import { type TopItem, topItemAt } from "../../store/types/sketches/top-k.ts";

const STEP_ITEMS = 16;

interface SketchOutput {
  readonly writer: RdbWriter;
  readonly outlet: Outlet;
  /** REQUIRES: a unit is open. */
  open<Field extends string>(kind: SketchKind<Field>): Sketch<Field>;
  /** Writes the next `bytes` of the body. */
  body(bytes: number): Steps;
}

function beginString(writer: RdbWriter, bytes: number): void {
  writer.length(ModuleItem.STRING);
  writer.uint64(bytes);
}

function bodyString({ writer, body }: SketchOutput, bytes: number): Steps {
  beginString(writer, bytes);
  return body(bytes);
}

function* writeCuckoo(output: SketchOutput): Steps {
  const { shape } = yield* inUnit(() => output.open(CUCKOO));
  writeUnsigned(output.writer, ...CUCKOO_HEAD.map((field) => shape[field]));
  for (let filter = 0; filter < shape.filters; filter++) {
    writeUnsigned(output.writer, bucketsOf(shape, filter));
    yield* bodyString(output, bucketsOf(shape, filter) * shape.bucketSize);
  }
}

function* writeCountMin(output: SketchOutput): Steps {
  const { shape, bodyBytes } = yield* inUnit(() => output.open(COUNT_MIN));
  writeUnsigned(output.writer, shape.width, shape.depth, totalOf(shape));
  yield* bodyString(output, bodyBytes);
}

function* eachTopItem(
  { open, outlet }: SketchOutput,
  k: number,
  visit: (item: TopItem) => void,
): Steps {
  for (let first = 0; first < k; first += STEP_ITEMS) {
    const items = yield* inUnit(() => {
      const sketch = open(TOP_K);
      return Array.from({ length: Math.min(STEP_ITEMS, k - first) }, (_, at) =>
        topItemAt(sketch, first + at),
      );
    });
    for (const item of items) visit(item);
    if (outlet.isFull) yield* outlet.flush();
  }
}

function* writeTopK(output: SketchOutput): Steps {
  const { writer } = output;
  const { shape } = yield* inUnit(() => output.open(TOP_K));
  writeUnsigned(writer, shape.k, shape.width, shape.depth);
  writeDouble(writer, shape.decay);
  yield* bodyString(output, heapStart(shape));
  beginString(writer, shape.k * REDIS_ENTRY.bytes);
  const entry = Buffer.alloc(REDIS_ENTRY.bytes);
  yield* eachTopItem(output, shape.k, ({ fingerprint, count, name }) => {
    entry.writeUInt32LE(fingerprint, 0);
    entry.writeUInt32LE(name?.length ?? 0, REDIS_ENTRY.lengthAt);
    entry.writeUInt32LE(count, REDIS_ENTRY.countAt);
    writer.raw(entry);
  });
  yield* eachTopItem(output, shape.k, ({ name }) => {
    beginString(writer, (name?.length ?? 0) + 1);
    if (name !== undefined) writer.raw(name);
    writer.byte(0);
  });
}

function* writeDigest({ writer, outlet, open }: SketchOutput): Steps {
  const { shape, nodes } = yield* inUnit(() => compressedCopy(open(DIGEST)));
  for (const value of [shape.compression, shape.min, shape.max]) writeDouble(writer, value);
  writeUnsigned(writer, capacityOf(shape), shape.merged, shape.unmerged, shape.compressions);
  for (const value of [shape.mergedWeight, shape.unmergedWeight]) writeDouble(writer, value);
  for (const field of ["mean", "weight"] as const)
    for (const node of nodes) {
      writeDouble(writer, node[field]);
      if (outlet.isFull) yield* outlet.flush();
    }
}

const WRITERS: Readonly<Record<SketchType, (output: SketchOutput) => Steps>> = {
  [CUCKOO_TYPE]: writeCuckoo,
  [COUNT_MIN_TYPE]: writeCountMin,
  [TOP_K_TYPE]: writeTopK,
  [DIGEST_TYPE]: writeDigest,
};

export function* writeSketch(type: SketchType, output: SketchOutput): Steps {
  output.writer.uint64(SKETCH_IDS[type]);
  yield* WRITERS[type](output);
  output.writer.length(ModuleItem.END);
}

export function* buildSketch(
  job: Job,
  parts: Iterable<SketchPart>,
): Steps<{ save(expiry: number): void }> {
  const builder = new FilterBuilder(job);
  let save: ((expiry: number) => void) | undefined;
  for (const part of parts) {
    if (part.kind === "bits") yield* builder.add(part.bytes);
    else save = yield* builder.finish(storedShape(part.of, part.shape));
  }
  return { save: save ?? unreachable("a sketch ends with its shape") };
}
