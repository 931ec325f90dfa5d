/**
 * Sketches as Redis's module writes them: an ID and a body of items (foreign-values.ts). Numbers are unsigned unless marked.
 *
 *     MBbloomCF, version 4   CUCKOO_HEAD; for each filter: buckets, and a string
 *     CMSk-TYPE, version 0   width, depth, count, a string of the counters
 *     TopK-TYPE, version 0   k, width, depth, decay (double), a string of the cells, a string of the heap, k names that end with NUL
 *                            An entry of the heap: fingerprint (4), length (4), a pointer (8), count (4), padding (4)
 *     TDIS-TYPE, version 0   compression, minimum, maximum (doubles), capacity, merged and unmerged nodes, compressions; then as
 *                            doubles: merged and unmerged weight, the merged means, their weights
 */
import {
  COUNT_MIN_TYPE,
  CUCKOO_TYPE,
  DIGEST_TYPE,
  type SketchType,
  TOP_K_TYPE,
} from "../base/record/data-types.ts";
import {
  areSoundNodes,
  bucketsOf,
  COUNT_MIN,
  CUCKOO,
  capacityOf,
  DIGEST,
  encodeNodes,
  HEAP_ENTRY_BYTES,
  halvesOf,
  heapStart,
  isSoundShape,
  NO_COMPACTION,
  SKETCH_KINDS,
  type SketchKind,
  type SketchShape,
  TOP_K,
  TOP_NAME_BYTES_MAX,
} from "../base/record/sketch-shape.ts";
import { BeyondLimit, ensure } from "./byte-reader.ts";
import { ModuleItem } from "./foreign-values.ts";
import { anyDouble, tagged, unsigned } from "./module-values.ts";
import type { RdbReader } from "./rdb-reader.ts";

export const CUCKOO_HEAD = [
  "filters",
  "buckets",
  "items",
  "deletions",
  "bucketSize",
  "iterations",
  "expansion",
] as const;
export const REDIS_ENTRY = { bytes: 24, lengthAt: 4, countAt: 16 };
const PIECE_BYTES = 64 * 1024;
const STEP_NAMES = 1024;

/** The body comes in its order, perhaps without the zeros at its end. The shape comes last. */
export type SketchPart =
  | { readonly kind: "bits"; readonly bytes: Buffer }
  | { readonly kind: "shape"; readonly of: SketchKind; readonly shape: SketchShape };

type Body = Generator<Buffer, SketchShape>;

const tooLarge = ({ limits }: SketchKind) =>
  new BeyondLimit(`ERR a sketch that is too large: ${limits}`);

function checked<Field extends string>(
  kind: SketchKind<Field>,
  shape: SketchShape<Field>,
): SketchShape<Field> {
  ensure(kind.isValid(shape));
  if (!isSoundShape(kind, shape)) throw tooLarge(kind);
  return shape;
}

function readFields<Field extends string>(
  reader: RdbReader,
  read: (reader: RdbReader) => number,
  ...fields: Field[]
): SketchShape<Field> {
  return Object.fromEntries(fields.map((field) => [field, read(reader)])) as SketchShape<Field>;
}

/** Reads a string that has to have `bytes`. */
function* piecesOf(reader: RdbReader, bytes: number): Generator<Buffer> {
  let left = bytes;
  for (const piece of tagged(reader, ModuleItem.STRING).textPieces(PIECE_BYTES)) {
    left -= piece.length;
    ensure(left >= 0);
    yield piece;
  }
  ensure(left === 0);
}

function* readCuckoo(reader: RdbReader): Body {
  const shape = checked(CUCKOO, {
    ...readFields(reader, unsigned, ...CUCKOO_HEAD),
    ...NO_COMPACTION,
  });
  for (let filter = 0; filter < shape.filters; filter++) {
    ensure(unsigned(reader) === bucketsOf(shape, filter));
    yield* piecesOf(reader, bucketsOf(shape, filter) * shape.bucketSize);
  }
  return shape;
}

function* readCountMin(reader: RdbReader): Body {
  const shape = checked(COUNT_MIN, {
    ...readFields(reader, unsigned, "width", "depth"),
    ...halvesOf(tagged(reader, ModuleItem.UNSIGNED).uint64()),
  });
  yield* piecesOf(reader, COUNT_MIN.bodyBytes(shape));
  return shape;
}

/** The heap has the offsets of the names, so those wait in memory. */
function* readTopK(reader: RdbReader): Body {
  const shape = checked(TOP_K, {
    ...readFields(reader, unsigned, "k", "width", "depth"),
    decay: anyDouble(reader),
    nameBytes: 0,
  });
  yield* piecesOf(reader, heapStart(shape));
  const heap = Buffer.concat(
    Array.from(piecesOf(reader, shape.k * REDIS_ENTRY.bytes), (piece) => Buffer.from(piece)),
  );
  const names: Buffer[] = [];
  for (let first = 0; first < shape.k; first += STEP_NAMES) {
    const count = Math.min(STEP_NAMES, shape.k - first);
    const entries = new Uint32Array((count * HEAP_ENTRY_BYTES) / 4);
    for (let index = 0; index < count; index++) {
      const name = tagged(reader, ModuleItem.STRING).text();
      ensure(name.at(-1) === 0);
      const length = name.length - 1;
      const at = (first + index) * REDIS_ENTRY.bytes;
      const counter = heap.readUInt32LE(at + REDIS_ENTRY.countAt);
      const room = counter > 0 ? Math.max(1, length) : length;
      entries.set(
        [heap.readUInt32LE(at), counter, shape.nameBytes, length, room],
        (index * HEAP_ENTRY_BYTES) / 4,
      );
      shape.nameBytes += room;
      if (length > TOP_NAME_BYTES_MAX || !TOP_K.fits(shape)) throw tooLarge(TOP_K);
      if (room > 0) names.push(Buffer.from(name.subarray(0, room)));
    }
    yield Buffer.from(entries.buffer);
  }
  yield* names;
  return checked(TOP_K, shape);
}

function* readDigest(reader: RdbReader): Body {
  const { capacity, ...fields } = {
    ...readFields(reader, anyDouble, "compression", "min", "max"),
    ...readFields(reader, unsigned, "capacity", "merged", "unmerged", "compressions"),
    ...readFields(reader, anyDouble, "mergedWeight", "unmergedWeight"),
  };
  const shape = checked(DIGEST, fields);
  ensure(capacity === capacityOf(shape) && shape.unmerged <= 1);
  const nodes = Array.from({ length: shape.merged }, () => ({
    mean: anyDouble(reader),
    weight: 0,
  }));
  for (const node of nodes) node.weight = anyDouble(reader);
  // Redis never merges a lone sample.
  if (shape.unmerged === 1) nodes.push({ mean: shape.min, weight: 1 });
  ensure(areSoundNodes(shape, nodes));
  const body = encodeNodes(nodes);
  for (let at = 0; at < body.length; at += PIECE_BYTES) yield body.subarray(at, at + PIECE_BYTES);
  return shape;
}

const READERS: Readonly<Record<SketchType, (reader: RdbReader) => Body>> = {
  [CUCKOO_TYPE]: readCuckoo,
  [COUNT_MIN_TYPE]: readCountMin,
  [TOP_K_TYPE]: readTopK,
  [DIGEST_TYPE]: readDigest,
};

export function* readSketch(reader: RdbReader, type: SketchType): Generator<SketchPart> {
  reader.uint64();
  const body = READERS[type](reader);
  let step = body.next();
  for (; step.done !== true; step = body.next()) yield { kind: "bits", bytes: step.value };
  tagged(reader, ModuleItem.END);
  yield { kind: "shape", of: SKETCH_KINDS[type], shape: step.value };
}
