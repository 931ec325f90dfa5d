/**
 * A page of a tree: items in the order of their keys, one behind the other. Zeros may follow.
 *
 *   page   size                             item   size
 *      0      1  content: 5                    0      2  bytes of the item
 *      1      1  ItemPageKind                  2      2  bits 0 to 13: bytes of the key; 14 and 15: number of links
 *      2      2  number of items               4      …  key
 *      4      …  items                         …      …  value, which begins with the links
 *
 * A link is the number of another page (u32), or 0. Each page in use has exactly one link to it, so pages can be freed and checked
 * without knowing what their items mean. All numbers outside of keys are little-endian.
 *
 * Hot: a page object is reused, and allocates only when it meets a longer page than before.
 */
import { copyBytes } from "../../../base/bytes/bytes.ts";
import { PageContent } from "../collections/page.ts";
import { type TreeKey, viewOf } from "./tree-key.ts";

export const ItemPageKind = { LEAF: 1, NODE: 2 } as const;
export const LINK_BYTES = 4;
export const PAGE_HEADER_BYTES = 4;
export const ITEM_HEADER_BYTES = 4;
const LINKS_SHIFT = 14;
const KEY_MASK = (1 << LINKS_SHIFT) - 1;
const ITEMS_MAX = 255;
const INITIAL_BYTES = 2048;

export class ItemPage {
  bytes: Buffer;
  view: DataView;
  /** For a patch: the bytes up to the first item, or up to the key of the item that was just resized. */
  fieldBytes: number;
  count = 0;
  /** Where each item begins, and where the last one ends. */
  readonly #starts = new Uint16Array(ITEMS_MAX + 1);
  readonly #base: number;

  /** The page begins at bytes[base]. */
  constructor(bytes: Buffer = Buffer.alloc(INITIAL_BYTES), base = 0) {
    this.bytes = bytes;
    this.view = viewOf(bytes);
    this.#base = base;
    this.fieldBytes = base + PAGE_HEADER_BYTES;
  }

  get isNode(): boolean {
    return this.bytes[this.#base + 1] === ItemPageKind.NODE;
  }

  get end(): number {
    return this.#starts[this.count]!;
  }

  clear(kind: number): void {
    this.view.setUint32(this.#base, PageContent.STREAM | (kind << 8), true);
    this.index();
  }

  /** Copies source[start, end) to the start of `bytes`. */
  load(source: Uint8Array, start: number, end: number): void {
    this.#reserve(end - start);
    copyBytes(source, start, end, this.bytes, 0);
  }

  /** Finds the items of the page that lies in `bytes`. */
  index(): void {
    const { view } = this;
    const starts = this.#starts;
    const count = view.getUint16(this.#base + 2, true);
    let at = this.#base + PAGE_HEADER_BYTES;
    for (let index = 0; index < count; index++) {
      starts[index] = at;
      at += view.getUint16(at, true);
    }
    starts[count] = at;
    this.count = count;
  }

  #reserve(length: number): void {
    if (length <= this.bytes.length) return;
    this.bytes = Buffer.concat([this.bytes], length + INITIAL_BYTES);
    this.view = viewOf(this.bytes);
  }

  keyAt(index: number): number {
    return this.#starts[index]! + ITEM_HEADER_BYTES;
  }

  keyBytes(index: number): number {
    return this.view.getUint16(this.#starts[index]! + 2, true) & KEY_MASK;
  }

  valueAt(index: number): number {
    return this.keyAt(index) + this.keyBytes(index);
  }

  valueEnd(index: number): number {
    return this.#starts[index + 1]!;
  }

  linkCount(index: number): number {
    return this.view.getUint16(this.#starts[index]! + 2, true) >>> LINKS_SHIFT;
  }

  link(index: number, which = 0): number {
    return this.view.getUint32(this.valueAt(index) + which * LINK_BYTES, true);
  }

  /** Appends the pages that items [from, to) link to. */
  collectLinks(from: number, to: number, numbers: number[]): void {
    for (let index = from; index < to; index++)
      for (let which = this.linkCount(index) - 1; which >= 0; which--) {
        const number = this.link(index, which);
        if (number !== 0) numbers.push(number);
      }
  }

  /** Compares `key` with the key of an item. */
  compare(key: TreeKey, index: number): number {
    return key.compareAt(this.view, this.keyAt(index), this.keyBytes(index));
  }

  /** Returns the first item from `first` on whose key is not below `key`; `count` if there is none. */
  lowerBound(key: TreeKey, first: number): number {
    let low = first;
    for (let high = this.count; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.compare(key, middle) > 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  hasKeyAt(key: TreeKey, index: number): boolean {
    return index < this.count && this.compare(key, index) === 0;
  }

  /** Makes room for an item at `index`. Returns where the caller writes its key and value. */
  insert(index: number, keyBytes: number, linkCount: number, valueBytes: number): number {
    const starts = this.#starts;
    const size = ITEM_HEADER_BYTES + keyBytes + valueBytes;
    const at = starts[index]!;
    const { end } = this;
    this.#reserve(end + size);
    this.fieldBytes = this.#base + PAGE_HEADER_BYTES;
    if (at < end) copyBytes(this.bytes, at, end, this.bytes, at + size);
    for (let i = this.count; i >= index; i--) starts[i + 1] = starts[i]! + size;
    this.view.setUint16(at, size, true);
    this.view.setUint16(at + 2, keyBytes | (linkCount << LINKS_SHIFT), true);
    this.view.setUint16(this.#base + 2, ++this.count, true);
    return at + ITEM_HEADER_BYTES;
  }

  /** Gives the value of an item another length. The caller writes all of it. */
  resize(index: number, linkCount: number, valueBytes: number): void {
    const starts = this.#starts;
    const at = starts[index]!;
    const next = starts[index + 1]!;
    const growth = this.valueAt(index) + valueBytes - next;
    this.view.setUint16(at + 2, this.keyBytes(index) | (linkCount << LINKS_SHIFT), true);
    if (growth === 0) return;
    this.#reserve(this.end + growth);
    copyBytes(this.bytes, next, this.end, this.bytes, next + growth);
    for (let i = index + 1; i <= this.count; i++) starts[i]! += growth;
    this.view.setUint16(at, next + growth - at, true);
    // A patch rounds this down to whole words.
    this.fieldBytes = this.keyAt(index) + 3;
  }

  /** Removes items [from, to). */
  remove(from: number, to: number): void {
    this.fieldBytes = this.#base + PAGE_HEADER_BYTES;
    const starts = this.#starts;
    const size = starts[to]! - starts[from]!;
    if (to < this.count) copyBytes(this.bytes, starts[to]!, this.end, this.bytes, starts[from]!);
    this.count -= to - from;
    for (let i = from; i <= this.count; i++) starts[i] = starts[i + to - from]! - size;
    this.view.setUint16(this.#base + 2, this.count, true);
  }

  /** Moves the items from `first` on to `target`, an empty page at the start of its bytes. */
  moveItems(first: number, target: ItemPage): void {
    const start = this.#starts[first]!;
    target.#reserve(PAGE_HEADER_BYTES + this.end - start);
    copyBytes(this.bytes, start, this.end, target.bytes, PAGE_HEADER_BYTES);
    target.view.setUint16(2, this.count - first, true);
    target.index();
    this.remove(first, this.count);
  }
}

/** Whether `view` has a page at `start` whose items all lie within it. */
export const isItemPage = (view: DataView, start: number): boolean => {
  let at = start + PAGE_HEADER_BYTES;
  if (at > view.byteLength) return false;
  const kind = view.getUint8(start + 1);
  const count = view.getUint16(start + 2, true);
  if (kind < ItemPageKind.LEAF || kind > ItemPageKind.NODE || count > ITEMS_MAX) return false;
  for (let index = 0; index < count; index++) {
    if (at + ITEM_HEADER_BYTES > view.byteLength) return false;
    const size = view.getUint16(at, true);
    const shape = view.getUint16(at + 2, true);
    const linkBytes = (shape >>> LINKS_SHIFT) * LINK_BYTES;
    if (size < ITEM_HEADER_BYTES + (shape & KEY_MASK) + linkBytes) return false;
    at += size;
  }
  return at <= view.byteLength;
};
