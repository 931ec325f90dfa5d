/**
 * A merging t-digest. Samples are appended until the nodes are used up. Then they are sorted, and neighbours join while
 *
 *     weight × compression / (2π n ln n) ≤ q (1 − q)       at both edges of the joined node; n is the whole weight
 *
 * Redis also compresses for a read. A read must not write here, so it compresses a copy.
 */
import {
  areSoundNodes,
  capacityOf,
  type DigestField,
  type DigestNode,
  type DigestShape,
  decodeNodes,
  encodeNodes,
  NODE_BYTES,
  weightOf,
} from "../../../base/record/sketch-shape.ts";
import { Refusal } from "../../../base/reply-errors.ts";
import { DAMAGED_SKETCH, type Sketch } from "./sketch.ts";

export type StoredDigest = Sketch<DigestField>;

/** A digest in memory. */
export interface Digest {
  readonly shape: DigestShape;
  nodes: DigestNode[];
}

const OVERFLOW = new Refusal("ERR T-Digest: overflow detected");
const NODE_WORK = 16;

export function emptyDigest(compression: number): DigestShape {
  return {
    compression,
    min: Number.MAX_VALUE,
    max: -Number.MAX_VALUE,
    merged: 0,
    unmerged: 0,
    compressions: 0,
    mergedWeight: 0,
    unmergedWeight: 0,
  };
}

/** Returns the point at `part` of `whole` on the way from `from` to `to`, also if their distance is beyond a double. */
export function between(from: number, to: number, part: number, whole: number): number {
  if (part <= 0) return from;
  const point = from + ((to - from) * part) / whole;
  return Number.isFinite(point) ? point : from * (1 - part / whole) + to * (part / whole);
}

function compress(digest: Digest): Digest {
  const { shape } = digest;
  if (shape.unmerged === 0) return digest;
  const total = weightOf(shape);
  const scale = shape.compression / (2 * Math.PI * total * Math.log(total));
  const roomAt = (weight: number): number => (weight / total) * (1 - weight / total);
  const joined: DigestNode[] = [];
  let before = 0;
  for (const node of digest.nodes.sort((a, b) => a.mean - b.mean)) {
    const last = joined.at(-1);
    const weight = (last?.weight ?? 0) + node.weight;
    if (last !== undefined && weight * scale <= Math.min(roomAt(before), roomAt(before + weight))) {
      last.mean = between(last.mean, node.mean, node.weight, weight);
      last.weight = weight;
    } else {
      before += last?.weight ?? 0;
      joined.push(node);
    }
  }
  digest.nodes = joined;
  shape.merged = joined.length;
  shape.mergedWeight = total;
  shape.unmerged = shape.unmergedWeight = 0;
  shape.compressions = Math.min(shape.compressions + 1, Number.MAX_SAFE_INTEGER);
  return digest;
}

export function compressedCopy(sketch: StoredDigest): Digest {
  const shape = { ...sketch.shape };
  const nodes = decodeNodes(sketch.read(0, (shape.merged + shape.unmerged) * NODE_BYTES));
  if (!areSoundNodes(shape, nodes)) throw DAMAGED_SKETCH;
  sketch.work += NODE_WORK * nodes.length;
  return compress({ shape, nodes });
}

const isFull = (shape: DigestShape): boolean =>
  shape.merged + shape.unmerged >= capacityOf(shape) - 1;

/** Counts a node in the shape, and returns its index. */
function countNode(shape: DigestShape, { mean, weight }: DigestNode): number {
  if (isFull(shape) || weightOf(shape) + weight > Number.MAX_SAFE_INTEGER) throw OVERFLOW;
  shape.min = Math.min(shape.min, mean);
  shape.max = Math.max(shape.max, mean);
  shape.unmergedWeight += weight;
  return shape.merged + shape.unmerged++;
}

export function addSample(sketch: StoredDigest, value: number): void {
  if (isFull(sketch.shape)) {
    const { shape, nodes } = compressedCopy(sketch);
    Object.assign(sketch.shape, shape);
    sketch.write(0, encodeNodes(nodes));
  }
  const node = { mean: value, weight: 1 };
  sketch.write(countNode(sketch.shape, node) * NODE_BYTES, encodeNodes([node]));
}

/** Takes the nodes of `source`. */
export function mergeDigest(target: Digest, source: Digest): void {
  const { shape } = compress(target);
  for (const node of source.nodes) {
    if (isFull(shape)) compress(target);
    target.nodes[countNode(shape, node)] = node;
  }
  shape.min = Math.min(shape.min, source.shape.min);
  shape.max = Math.max(shape.max, source.shape.max);
}
