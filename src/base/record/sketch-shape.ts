/**
 * A sketch is a shape, which is a few numbers, and a body of bytes. The shape is stored as doubles, in the order of its kind's
 * `fields`. All numbers are little-endian.
 *
 *   kind        body
 *   cuckoo      the filters, oldest first: buckets of fingerprints, one byte each; 0 is a free slot
 *   count-min   `depth` rows of `width` counters (4)
 *   Top-K       `depth` rows of `width` cells: fingerprint (4), counter (4);
 *               a min-heap of k entries: fingerprint, count, and the offset, length and room of the name (4 each; no room: unused);
 *               the names
 *   t-digest    nodes: mean, weight (doubles); the merged ones ascending, then the others in the order of their arrival
 */
import {
  COUNT_MIN_TYPE,
  CUCKOO_TYPE,
  DIGEST_TYPE,
  type SketchType,
  TOP_K_TYPE,
} from "./data-types.ts";

export const SKETCH_BYTES_MAX = 2 ** 32;
export const CUCKOO_FILTERS_MAX = 1024;
const DEPTH_MAX = 4096;
const TOP_ITEMS_MAX = 100_000;
export const TOP_NAME_BYTES_MAX = 64 * 1024;
export const TOP_NAMES_BYTES_MAX = 32 << 20;
/** One step sorts all nodes. */
const COMPRESSION_MAX = 10_000;

export const COUNTER_BYTES = 4;
export const COUNTER_MAX = 2 ** 32 - 1;
export const CELL_BYTES = 8;
export const HEAP_ENTRY_BYTES = 20;
export const NODE_BYTES = 16;

export type SketchShape<Field extends string = string> = Record<Field, number>;

export interface SketchKind<Field extends string = string> {
  readonly type: SketchType;
  readonly fields: readonly Field[];
  /** A sentence for errors. */
  readonly limits: string;
  bodyBytes(shape: SketchShape<Field>): number;
  /** Returns true if Redis could have the shape. */
  isValid(shape: SketchShape<Field>): boolean;
  /** Returns true if the shape is within the limits, apart from SKETCH_BYTES_MAX. */
  fits(shape: SketchShape<Field>): boolean;
}

const isCount = (value: number, least = 0, most = Number.MAX_SAFE_INTEGER): boolean =>
  Number.isInteger(value) && value >= least && value <= most;

/** Rounds up; 0 stays. */
export const powerOfTwo = (count: number): number =>
  count <= 1 ? count : 2 ** (32 - Math.clz32(count - 1));

/** An unfinished compaction continues at byte `sweptBytes` of filter `sweptFilter`. `leftBehind` is 1 if a slot before that is in use. */
const CUCKOO_FIELDS = [
  "filters",
  "buckets",
  "items",
  "deletions",
  "bucketSize",
  "iterations",
  "expansion",
  "sweptFilter",
  "sweptBytes",
  "leftBehind",
] as const;
export type CuckooField = (typeof CUCKOO_FIELDS)[number];
export type CuckooShape = SketchShape<CuckooField>;
export const NO_COMPACTION = { sweptFilter: 0, sweptBytes: 0, leftBehind: 0 };

export const bucketsOf = (shape: CuckooShape, filter: number): number =>
  shape.buckets * shape.expansion ** filter;

/** Returns the offset of a filter in the body. */
export function filterStart(
  { buckets, bucketSize, expansion }: CuckooShape,
  filter: number,
): number {
  return (
    buckets * bucketSize * (expansion <= 1 ? filter : (expansion ** filter - 1) / (expansion - 1))
  );
}

export const CUCKOO: SketchKind<CuckooField> = {
  type: CUCKOO_TYPE,
  fields: CUCKOO_FIELDS,
  limits: `a cuckoo filter has at most ${CUCKOO_FILTERS_MAX} filters and 4 GiB`,
  bodyBytes: (shape) => filterStart(shape, shape.filters),
  isValid: (shape) =>
    CUCKOO_FIELDS.every((field) => isCount(shape[field])) &&
    isCount(shape.filters, shape.sweptFilter + 1, shape.expansion === 0 ? 1 : 0xffff) &&
    isCount(shape.bucketSize, 1, 0xff) &&
    isCount(shape.iterations, 1, 0xffff) &&
    shape.buckets > 0 &&
    shape.expansion <= 0x8000 &&
    [shape.buckets, shape.expansion].every((count) => powerOfTwo(count) === count),
  fits: ({ filters }) => filters <= CUCKOO_FILTERS_MAX,
};

/** The sum of all increments has 64 bits, in two halves. */
const COUNT_MIN_FIELDS = ["width", "depth", "countLow", "countHigh"] as const;
export type CountMinField = (typeof COUNT_MIN_FIELDS)[number];

export const totalOf = ({ countLow, countHigh }: SketchShape<CountMinField>): bigint =>
  (BigInt(countHigh) << 32n) + BigInt(countLow);

export const halvesOf = (total: bigint) => ({
  countLow: Number(BigInt.asUintN(32, total)),
  countHigh: Number(BigInt.asUintN(32, total >> 32n)),
});

export const COUNT_MIN: SketchKind<CountMinField> = {
  type: COUNT_MIN_TYPE,
  fields: COUNT_MIN_FIELDS,
  limits: `a count-min sketch has at most ${DEPTH_MAX} rows and 4 GiB`,
  bodyBytes: ({ width, depth }) => width * depth * COUNTER_BYTES,
  isValid: ({ width, depth, countLow, countHigh }) =>
    isCount(width, 1) &&
    isCount(depth, 1) &&
    isCount(countLow, 0, COUNTER_MAX) &&
    isCount(countHigh, 0, COUNTER_MAX),
  fits: ({ depth }) => depth <= DEPTH_MAX,
};

const TOP_K_FIELDS = ["k", "width", "depth", "decay", "nameBytes"] as const;
export type TopKField = (typeof TOP_K_FIELDS)[number];

export const heapStart = ({ width, depth }: SketchShape<TopKField>): number =>
  width * depth * CELL_BYTES;
export const namesStart = (shape: SketchShape<TopKField>): number =>
  heapStart(shape) + shape.k * HEAP_ENTRY_BYTES;

export const TOP_K: SketchKind<TopKField> = {
  type: TOP_K_TYPE,
  fields: TOP_K_FIELDS,
  limits: `a Top-K has at most ${DEPTH_MAX} rows, 4 GiB, and ${TOP_ITEMS_MAX} items of 64 KiB each and 32 MiB together`,
  bodyBytes: (shape) => namesStart(shape) + shape.nameBytes,
  isValid: ({ k, width, depth, decay, nameBytes }) =>
    [k, width, depth].every((count) => isCount(count, 1)) &&
    decay > 0 &&
    decay <= 1 &&
    isCount(nameBytes),
  fits: ({ k, depth, nameBytes }) =>
    k <= TOP_ITEMS_MAX && depth <= DEPTH_MAX && nameBytes <= TOP_NAMES_BYTES_MAX,
};

const DIGEST_FIELDS = [
  "compression",
  "min",
  "max",
  "merged",
  "unmerged",
  "compressions",
  "mergedWeight",
  "unmergedWeight",
] as const;
export type DigestField = (typeof DIGEST_FIELDS)[number];
export type DigestShape = SketchShape<DigestField>;

export interface DigestNode {
  mean: number;
  weight: number;
}

export const capacityOf = ({ compression }: DigestShape): number => 6 * compression + 10;
export const weightOf = (shape: DigestShape): number => shape.mergedWeight + shape.unmergedWeight;

export const DIGEST: SketchKind<DigestField> = {
  type: DIGEST_TYPE,
  fields: DIGEST_FIELDS,
  limits: `a t-digest has a compression of at most ${COMPRESSION_MAX}`,
  bodyBytes: (shape) => capacityOf(shape) * NODE_BYTES,
  isValid: (shape) =>
    isCount(shape.compression, 1) &&
    Number.isFinite(shape.min) &&
    Number.isFinite(shape.max) &&
    [
      shape.merged,
      shape.unmerged,
      shape.compressions,
      shape.mergedWeight,
      shape.unmergedWeight,
      weightOf(shape),
    ].every((count) => isCount(count)) &&
    shape.merged + shape.unmerged <= capacityOf(shape),
  fits: ({ compression }) => compression <= COMPRESSION_MAX,
};

export const areSoundNodes = (shape: DigestShape, nodes: readonly DigestNode[]): boolean =>
  nodes.every(({ mean, weight }) => Number.isFinite(mean) && isCount(weight, 1)) &&
  nodes.reduce((sum, { weight }) => sum + weight, 0) === weightOf(shape);

export function encodeNodes(nodes: readonly DigestNode[]): Buffer {
  const numbers = new Float64Array(2 * nodes.length);
  for (const [at, { mean, weight }] of nodes.entries()) {
    numbers[2 * at] = mean;
    numbers[2 * at + 1] = weight;
  }
  return Buffer.from(numbers.buffer);
}

export function decodeNodes(bytes: Buffer): DigestNode[] {
  const nodes: DigestNode[] = [];
  for (let at = 0; at < bytes.length; at += NODE_BYTES)
    nodes.push({ mean: bytes.readDoubleLE(at), weight: bytes.readDoubleLE(at + 8) });
  return nodes;
}

export const SKETCH_KINDS: Readonly<Record<SketchType, SketchKind>> = {
  [CUCKOO_TYPE]: CUCKOO,
  [COUNT_MIN_TYPE]: COUNT_MIN,
  [TOP_K_TYPE]: TOP_K,
  [DIGEST_TYPE]: DIGEST,
};

export const isSoundShape = (kind: SketchKind, shape: SketchShape): boolean =>
  kind.isValid(shape) && kind.fits(shape) && kind.bodyBytes(shape) <= SKETCH_BYTES_MAX;

export const shapeBytesOf = (kind: SketchKind): number => 8 * kind.fields.length;

export function readShape<Field extends string>(
  { fields }: SketchKind<Field>,
  bytes: Buffer,
  start: number,
): SketchShape<Field> {
  const shape = {} as SketchShape<Field>;
  for (let at = 0; at < fields.length; at++)
    shape[fields[at]!] = bytes.readDoubleLE(start + 8 * at);
  return shape;
}

/** Returns `bytes`. */
export function writeShape(
  kind: SketchKind,
  shape: SketchShape,
  bytes: Buffer = Buffer.alloc(shapeBytesOf(kind)),
  start = 0,
): Buffer {
  const { fields } = kind;
  for (let at = 0; at < fields.length; at++)
    bytes.writeDoubleLE(shape[fields[at]!]!, start + 8 * at);
  return bytes;
}
