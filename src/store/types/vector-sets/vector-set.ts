/**
 * The vector set that the current command works on: its elements by name and by number. A store has one such object.
 * set-root.ts has the records. Vectors are added and removed through search/vector-sets/set-index.ts, which keeps the lists.
 *
 *     select(key) ─► open() ─► create(), append(), replace(), remove() ─► save()
 */
import { RecordType } from "../../../base/record/record.ts";
import {
  decodeElement,
  decodeVector,
  encodeElement,
  type QuantizedVector,
  quantizedBytesOf,
  VECTOR_AT,
  type VectorElement,
  type VectorSetShape,
} from "../../../base/vectors/set-shape.ts";
import { refuseMoreParts } from "../../records/long-keys.ts";
import type { Records } from "../../records/records.ts";
import { wrongTypeOf } from "../collections/collection.ts";
import { STRINGS_BASE } from "../collections/long-strings.ts";
import { PageContent } from "../collections/page.ts";
import { contentOf } from "../collections/root.ts";
import { ItemTree } from "../trees/item-tree.ts";
import type { TreeHost } from "../trees/page-sweeps.ts";
import { TreeKey } from "../trees/tree-key.ts";
import { TreePages } from "../trees/tree-pages.ts";
import { DAMAGED_SET, FULL_SET, SetParts } from "./set-parts.ts";
import { SetRoot, SideKind } from "./set-root.ts";

const FIRST_ELEMENT = STRINGS_BASE + 1;
const ELEMENTS_MAX = 2 ** 30 - 1;
const NUMBER_BYTES = 4;
/** A listed element has a bit for each dimension, and about so many bytes more. */
const CODE_BYTES = 20;

export class VectorSet {
  readonly root = new SetRoot();
  readonly pages: TreePages;
  readonly parts: SetParts;
  /** While this is false, only `count`, numberOf() and create() may be used. */
  exists = false;
  readonly #records: Records;
  readonly #host: TreeHost;
  readonly #names: ItemTree;
  #isNew = false;
  #expiry = 0;
  /** Where the memtable has the root. */
  #position = 0;
  #partsBefore = 0;

  constructor(records: Records, host: TreeHost) {
    this.#records = records;
    this.#host = host;
    this.pages = new TreePages(records, this.root);
    this.parts = new SetParts(records, this.root);
    this.#names = new ItemTree(this.pages, true);
  }

  /** Shows the selected key. Throws WRONG_TYPE. */
  open(): this {
    const { found } = this.#host;
    this.exists = this.#host.findAny();
    if (!this.exists) return this;
    if (contentOf(found) !== PageContent.VECTOR_SET) throw wrongTypeOf(found);
    this.root.load(found.bytes, found.valueStart);
    this.#position = this.#records.foundPosition;
    this.#begin(false, found.expiry);
    return this;
  }

  /** Shows the result of saveStaged(): a set beside the selected key that no record names yet. */
  openStaged(root: Buffer): void {
    this.root.load(root, 0);
    this.#begin(true, 0);
  }

  /** Begins a set, which needs an element before save(). `matrix` is undefined for the standard one. */
  create(shape: VectorSetShape, matrix?: Buffer, stagedVersion?: number): void {
    const { root, parts } = this;
    root.clear(stagedVersion ?? this.#records.nextSequence, shape);
    this.#begin(true, 0);
    if (matrix === undefined) return;
    root.matrix = parts.take(SideKind.REST);
    parts.writeChain(root.matrix, matrix);
  }

  #begin(isNew: boolean, expiry: number): void {
    this.exists = true;
    this.#isNew = isNew;
    this.#expiry = expiry;
    this.#partsBefore = this.#partCount;
    this.pages.open();
    this.#names.top = this.root.top;
  }

  get #partCount(): number {
    return this.root.count + this.root.given + this.root.sideEnd;
  }

  get count(): number {
    return this.exists ? this.root.count : 0;
  }

  get shape(): VectorSetShape {
    return this.root.shape;
  }

  get keyBytes(): number {
    return this.#records.query.keyEnd - this.#records.query.keyStart;
  }

  /** An estimate for all parts. */
  get byteLength(): number {
    const { bytes, elementBytes, pageBytes, listedCount, shape } = this.root;
    return (
      bytes.length + elementBytes + pageBytes + listedCount * (CODE_BYTES + (shape.dimensions >> 3))
    );
  }

  /** Returns undefined for the standard matrix. */
  readMatrix(): Buffer | undefined {
    return this.root.matrix === 0 ? undefined : this.parts.readChain(this.root.matrix);
  }

  numberOf(name: Buffer): number | undefined {
    const names = this.#names;
    if (!this.exists || !names.find(new TreeKey(name))) return undefined;
    return names.page.view.getUint32(names.page.valueAt(names.index), true);
  }

  /** Returns the number of names below `name`, or up to it. */
  rankOf(name: Buffer, isIncluded: boolean): number {
    const isThere = this.#names.find(new TreeKey(name));
    return this.#names.rank + Number(isThere && isIncluded);
  }

  /** The result is valid until the next call. */
  nameAt(rank: number): Buffer {
    this.#names.goTo(rank);
    const { page, index } = this.#names;
    return page.bytes.subarray(page.keyAt(index), page.valueAt(index));
  }

  /** Returns a copy. */
  element(number: number): VectorElement {
    const element = decodeElement(this.shape, this.parts.readChain(FIRST_ELEMENT + number));
    if (element === undefined) throw DAMAGED_SET;
    return element;
  }

  /** Returns a copy, without reading long attributes. */
  vectorOf(number: number): QuantizedVector {
    const start = Buffer.from(this.startOf(number));
    if (start.length < VECTOR_AT + quantizedBytesOf(this.shape)) throw DAMAGED_SET;
    return decodeVector(start);
  }

  /** Returns an encoded element up to the end of its vector, valid until the next use of a part. */
  startOf(number: number): Uint8Array {
    return this.parts.readStart(FIRST_ELEMENT + number, VECTOR_AT + quantizedBytesOf(this.shape));
  }

  /** REQUIRES: no element has the name. */
  append(element: VectorElement): void {
    if (this.root.count === ELEMENTS_MAX) throw FULL_SET;
    const number = this.root.count++;
    this.#name(element.name, number);
    this.#write(number, element);
  }

  /** REQUIRES: the name stays. */
  replace(number: number, element: VectorElement, old = this.element(number)): void {
    this.#release(number, old);
    this.#write(number, element);
  }

  /** The last element takes the number. REQUIRES: the set has another element. */
  remove(number: number): void {
    const last = --this.root.count;
    if (this.numberOf(this.#release(number).name) !== number) throw DAMAGED_SET;
    this.#names.remove();
    if (number !== last) {
      this.#name(this.element(last).name, number);
      this.parts.moveChain(FIRST_ELEMENT + last, FIRST_ELEMENT + number);
    }
    this.parts.remove(FIRST_ELEMENT + last);
  }

  #name(name: Buffer, number: number): void {
    const names = this.#names;
    const key = new TreeKey(name);
    if (!names.find(key)) names.insert(key, 0, NUMBER_BYTES);
    const page = names.change();
    page.view.setUint32(page.valueAt(names.index), number, true);
  }

  #write(number: number, element: VectorElement): void {
    this.#tally(element, 1);
    this.parts.writeChain(FIRST_ELEMENT + number, encodeElement(element));
  }

  #release(number: number, element = this.element(number)): VectorElement {
    this.#tally(element, -1);
    this.parts.cutChain(FIRST_ELEMENT + number);
    return element;
  }

  #tally({ vector, name, attributes }: VectorElement, sign: 1 | -1): void {
    this.root.elementBytes += sign * (VECTOR_AT + vector.length + name.length + attributes.length);
    if (attributes.length > 0) this.root.attributesCount += sign;
  }

  /** Writes what has changed, once after each open(). */
  save(): void {
    const bytes = this.#flush();
    if (this.#isNew) this.#records.append(RecordType.PAGED, 0, bytes, 0, bytes.length, 0);
    else this.#records.changeRoot(this.#position, this.root, bytes.length, this.#expiry, false);
  }

  /** Writes the pages, and returns a copy of the root instead of writing it. */
  saveStaged(): Buffer {
    return Buffer.from(this.#flush());
  }

  #flush(): Buffer {
    const { root, pages } = this;
    refuseMoreParts(this.keyBytes, this.#partsBefore, this.#partCount);
    if (pages.hasDropped) pages.collect(Number.POSITIVE_INFINITY);
    root.top = this.#names.top;
    pages.flush();
    return root.encode();
  }
}
