/**
 * The records of a vector set, since format 12. Its own is a PAGED record that begins like collections/root.ts, so merges, copies
 * and moves need not know the type. All numbers are little-endian.
 *
 *   offset  size
 *        0     6  number of elements
 *        6    12  version of the parts, and that at the replica set which they came from
 *       18     1  PageContent.VECTOR_SET
 *       22     6  bytes of the elements
 *       28     4  a number above those of all side parts
 *       32    12  the tree of names: pages given out, the first free one, its top
 *       44     4  number of elements, again
 *       68     4  number of changes, modulo 2^32
 *       72     4  number of elements that are in lists; they are the first ones
 *       76     4  number of elements with attributes
 *       80     8  number of vectors that were ever added (a double)
 *       88     8  bytes of the pages of the tree (a double)
 *       96     4  the chain with the matrix of REDUCE; 0 for the standard matrix, or none
 *      100    24  for HEAD, PAGE and REST: the last side part given out, and the first free one
 *      124    16  shape (base/vectors/set-shape.ts)
 *
 *     part                    holds
 *     1, 2                    header and directory of the lists (search/vectors/vector-lists.ts)
 *     4n + SideKind, n ≥ 1    a side part. A free one has four bytes: the next free one of its kind, or 0
 *     ORDERED_BASE + n        a page of the tree (trees/item-tree.ts). An item is a name, and the number of its element (u32)
 *     STRINGS_BASE + 1 + n    the start of the chain with element n. Elements are numbered without gaps
 *
 * A part of a chain has the next one (u32; a REST, or 0), and at least one byte. An empty part counts as missing.
 */
import { copyBytes } from "../../../base/bytes/bytes.ts";
import {
  decodeShape,
  encodeShape,
  isSoundShape,
  SET_SHAPE_BYTES,
  type VectorSetShape,
} from "../../../base/vectors/set-shape.ts";
import { PageContent } from "../collections/page.ts";
import { ROOT_CONTENT_OFFSET } from "../collections/root.ts";
import { viewOf } from "../trees/tree-key.ts";
import type { PagesRoot } from "../trees/tree-pages.ts";

/** A number keeps its kind for ever, so an outdated one names a part of the expected form, or none. */
export const SideKind = { HEAD: 0, PAGE: 1, REST: 2, PLACES: 3 } as const;
export const SIDE_KINDS = 4;
const SIDES_AT = 100;
const SHAPE_AT = 124;
const ROOT_BYTES = SHAPE_AT + SET_SHAPE_BYTES;

export class SetRoot implements PagesRoot {
  readonly bytes = Buffer.alloc(ROOT_BYTES);
  readonly view = viewOf(this.bytes);
  readonly fieldBytes = ROOT_BYTES;
  /** At 2 × kind: the last side part given out. After it: the first free one. */
  readonly sides = new Uint32Array(this.bytes.buffer, this.bytes.byteOffset + SIDES_AT, 6);
  count = 0;
  version = 0;
  elementBytes = 0;
  sideEnd = 0;
  given = 0;
  free = 0;
  top = 0;
  /** A removal frees its pages at once. */
  garbage = 0;
  changes = 0;
  listedCount = 0;
  attributesCount = 0;
  addedCount = 0;
  pageBytes = 0;
  matrix = 0;
  shape = decodeShape(this.bytes, SHAPE_AT);

  clear(version: number, shape: VectorSetShape): void {
    this.bytes.fill(0).set(encodeShape(shape), SHAPE_AT);
    this.bytes[ROOT_CONTENT_OFFSET] = PageContent.VECTOR_SET;
    this.bytes.writeUIntLE(version, 6, 6);
    this.load(this.bytes, 0);
  }

  load(source: Uint8Array, start: number): void {
    const { bytes, view } = this;
    copyBytes(source, start, start + ROOT_BYTES, bytes, 0);
    this.count = view.getInt32(0, true);
    this.version = bytes.readUIntLE(6, 6);
    this.elementBytes = bytes.readUIntLE(22, 6);
    this.sideEnd = view.getInt32(28, true);
    this.given = view.getInt32(32, true);
    this.free = view.getInt32(36, true);
    this.top = view.getInt32(40, true);
    this.changes = view.getInt32(68, true);
    this.listedCount = view.getInt32(72, true);
    this.attributesCount = view.getInt32(76, true);
    this.addedCount = view.getFloat64(80, true);
    this.pageBytes = view.getFloat64(88, true);
    this.matrix = view.getInt32(96, true);
    this.shape = decodeShape(bytes, SHAPE_AT);
  }

  /** Returns false if the value is malformed. */
  tryLoad(value: Uint8Array): boolean {
    if (value.length !== ROOT_BYTES) return false;
    this.load(value, 0);
    const isWithin = (numbers: number[], max: number) =>
      numbers.every((each) => each >= 0 && each <= max);
    return (
      isSoundShape(this.shape) &&
      isWithin([1, this.listedCount, this.attributesCount], this.count) &&
      isWithin([this.top, this.free], this.given) &&
      isWithin([this.matrix, ...this.sides], this.sideEnd) &&
      this.encode().equals(value)
    );
  }

  /** Writes the fields into `bytes`, and returns these. */
  encode(): Buffer {
    const { bytes, view } = this;
    view.setInt32(0, this.count, true);
    bytes.writeUIntLE(this.elementBytes, 22, 6);
    view.setInt32(28, this.sideEnd, true);
    view.setInt32(32, this.given, true);
    view.setInt32(36, this.free, true);
    view.setInt32(40, this.top, true);
    view.setInt32(44, this.count, true);
    view.setInt32(68, this.changes, true);
    view.setInt32(72, this.listedCount, true);
    view.setInt32(76, this.attributesCount, true);
    view.setFloat64(80, this.addedCount, true);
    view.setFloat64(88, this.pageBytes, true);
    view.setInt32(96, this.matrix, true);
    return bytes;
  }
}
