/**
 * The records of a sketch, since format 12. They are those of a Bloom filter (bloom/bloom-record.ts) with another PageContent.
 * Shape and body (base/record/sketch-shape.ts) take the places of its shape and bits.
 *
 * No part is ever removed. So a body that has shrunk keeps its room, which is all zeros after its end.
 */
import {
  COUNT_MIN_TYPE,
  CUCKOO_TYPE,
  DIGEST_TYPE,
  SKETCH_TYPES,
  type SketchType,
  TOP_K_TYPE,
} from "../../../base/record/data-types.ts";
import { RecordType } from "../../../base/record/record.ts";
import {
  isSoundShape,
  readShape,
  SKETCH_KINDS,
  type SketchKind,
  type SketchShape,
  shapeBytesOf,
  writeShape,
} from "../../../base/record/sketch-shape.ts";
import {
  filterRoot,
  PACKED_BYTES_MAX,
  PACKED_SHAPE_OFFSET,
  ROOT_SHAPE_OFFSET,
  type StoredShape,
} from "../bloom/bloom-record.ts";
import { PageContent } from "../collections/page.ts";
import { decodeRoot } from "../collections/root.ts";

export const SKETCH_CONTENTS: Readonly<Record<SketchType, PageContent>> = {
  [CUCKOO_TYPE]: PageContent.CUCKOO,
  [COUNT_MIN_TYPE]: PageContent.COUNT_MIN,
  [TOP_K_TYPE]: PageContent.TOP_K,
  [DIGEST_TYPE]: PageContent.DIGEST,
};

const KINDS = new Map<number, SketchKind>(
  SKETCH_TYPES.map((type) => [SKETCH_CONTENTS[type], SKETCH_KINDS[type]]),
);

export const sketchKindOf = (content: number): SketchKind | undefined => KINDS.get(content);

export function storedShape(
  kind: SketchKind,
  shape: SketchShape,
  roomBytes = kind.bodyBytes(shape),
): StoredShape {
  return {
    content: SKETCH_CONTENTS[kind.type],
    encoded: writeShape(kind, shape),
    length: shapeBytesOf(kind),
    bitBytes: roomBytes,
  };
}

/** Returns true if `value` is well formed for a sketch's record of that type. */
export function isSoundSketch(kind: SketchKind, type: number, value: Buffer): boolean {
  const isPacked = type === RecordType.PACKED;
  const start = isPacked ? PACKED_SHAPE_OFFSET : ROOT_SHAPE_OFFSET;
  const rest = value.length - start - shapeBytesOf(kind);
  if (rest < 0 || value.length > PACKED_BYTES_MAX) return false;
  const shape = readShape(kind, value, start);
  if (!isSoundShape(kind, shape)) return false;
  if (isPacked) return rest >= kind.bodyBytes(shape);
  const root = decodeRoot(value, 0);
  const room = root.hashed.bytes;
  return (
    room >= kind.bodyBytes(shape) && filterRoot(storedShape(kind, shape, room), root).equals(value)
  );
}
