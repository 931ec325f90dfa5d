/**
 * A B+ tree of items, and a position in it. An item of a node has
 *
 *     key    no item below it is less, and all items before it are; says nothing in a node's first item
 *     value  the link to the page below (u32), and in a counted tree the number of items there (a double)
 *
 * In a weighted tree an item of a leaf counts as often as the last byte of its key says.
 *
 * A page goes when its last item does, except for a top that is a leaf. Pages are not joined: streams lose their items at the front.
 * The owner of a tree keeps `top`, which any change may replace.
 *
 * Hot: allocates nothing.
 */
import { copyFewBytes } from "../../../base/bytes/bytes.ts";
import { type ItemPage, ItemPageKind, LINK_BYTES } from "./item-page.ts";
import type { TreeKey } from "./tree-key.ts";
import type { TreePages } from "./tree-pages.ts";

/** A longer page is divided, if it has enough items. Tuning, not format. */
export const PAGE_BYTES = 1024;
const SPLIT_ITEMS_MIN = 4;
export const CHILD_BYTES = LINK_BYTES + 8;

export const countBelow = (node: ItemPage, index: number): number =>
  node.view.getFloat64(node.valueAt(index) + LINK_BYTES, true);

const addToCount = (node: ItemPage, index: number, by: number): void =>
  node.view.setFloat64(node.valueAt(index) + LINK_BYTES, countBelow(node, index) + by, true);

export const weightAt = (leaf: ItemPage, index: number): number =>
  leaf.bytes[leaf.valueAt(index) - 1]!;

export class ItemTree {
  readonly #pages: TreePages;
  readonly #isCounted: boolean;
  readonly #isWeighted: boolean;
  readonly #leafBytes: number;
  /** 0 if the tree has no page. */
  top = 0;
  /** The nodes above the position, and the item that was taken in each. */
  readonly #nodes: number[] = [];
  readonly #taken: number[] = [];
  #depth = 0;
  #leaf = 0;
  /** The position within `page`. It may be behind the last item. */
  index = 0;

  constructor(pages: TreePages, isCounted: boolean, leafBytes = PAGE_BYTES, isWeighted = false) {
    this.#pages = pages;
    this.#isCounted = isCounted;
    this.#isWeighted = isWeighted;
    this.#leafBytes = leafBytes;
  }

  /** The leaf of the position. */
  get page(): ItemPage {
    return this.#pages.read(this.#leaf);
  }

  /** Returns the leaf of the position, for a change of an item's value. */
  change(): ItemPage {
    return this.#pages.change(this.#leaf);
  }

  /** Goes to where `key` is or would be inserted. Returns whether it is there. */
  find(key: TreeKey): boolean {
    this.#goToTop();
    if (this.top === 0) return false;
    let { page } = this;
    while (page.isNode) {
      const index = page.lowerBound(key, 1);
      page = this.#descend(page, page.hasKeyAt(key, index) ? index : index - 1);
    }
    this.index = page.lowerBound(key, 0);
    return page.hasKeyAt(key, this.index);
  }

  /** Goes to the first item that is not below `key`. Returns false if there is none, as the other moves do. */
  seek(key: TreeKey): boolean {
    if (this.find(key)) return true;
    this.index--;
    return this.next();
  }

  first(): boolean {
    this.#goToTop();
    return this.top !== 0 && this.#goToEdge(1);
  }

  last(): boolean {
    this.#goToTop();
    return this.top !== 0 && this.#goToEdge(-1);
  }

  next(): boolean {
    return this.top !== 0 && (++this.index < this.page.count || this.#leaveLeaf(1));
  }

  previous(): boolean {
    return this.top !== 0 && (--this.index >= 0 || this.#leaveLeaf(-1));
  }

  /** Number of items before the position, in a counted tree. */
  get rank(): number {
    let rank = this.#isWeighted ? this.#countBefore(this.page, this.index) : this.index;
    for (let depth = 0; depth < this.#depth; depth++)
      rank += this.#countBefore(this.#pages.read(this.#nodes[depth]!), this.#taken[depth]!);
    return rank;
  }

  /** Number of items in or below the first `end` items of a page. */
  #countBefore(page: ItemPage, end: number): number {
    const { isNode } = page;
    if (!isNode && !this.#isWeighted) return end;
    let sum = 0;
    for (let index = 0; index < end; index++)
      sum += isNode ? countBelow(page, index) : weightAt(page, index);
    return sum;
  }

  /** Returns the item of a leaf that has `rank` before it. */
  #indexOf(leaf: ItemPage, rank: number): number {
    if (!this.#isWeighted) return rank | 0;
    let index = 0;
    for (let left = rank; left > 0;) left -= weightAt(leaf, index++);
    return index;
  }

  /** Goes to the item of this rank. REQUIRES: a counted tree that has it. */
  goTo(rank: number): void {
    this.#goToTop();
    let left = rank;
    for (let { page } = this; page.isNode;) {
      let index = 0;
      while (left >= countBelow(page, index)) left -= countBelow(page, index++);
      page = this.#descend(page, index);
    }
    this.index = this.#indexOf(this.page, left);
  }

  #goToTop(): void {
    this.#depth = 0;
    this.#leaf = this.top;
    this.index = 0;
  }

  #descend(node: ItemPage, index: number): ItemPage {
    this.#nodes[this.#depth] = this.#leaf;
    this.#taken[this.#depth++] = index;
    this.#leaf = node.link(index);
    return this.page;
  }

  /** Goes to the parent's item. */
  #ascend(): void {
    this.#leaf = this.#nodes[--this.#depth]!;
    this.index = this.#taken[this.#depth]!;
  }

  /** Descends to the item that a walk in `direction` meets first. */
  #goToEdge(direction: 1 | -1): boolean {
    let { page } = this;
    while (page.isNode) page = this.#descend(page, direction === 1 ? 0 : page.count - 1);
    this.index = direction === 1 ? 0 : page.count - 1;
    return page.count > 0;
  }

  #leaveLeaf(direction: 1 | -1): boolean {
    while (this.#depth > 0) {
      this.#ascend();
      const index = this.index + direction;
      if (index < 0 || index >= this.page.count) continue;
      this.#descend(this.page, index);
      return this.#goToEdge(direction);
    }
    return false;
  }

  /**
   * Inserts an item where find() has missed its key. The caller writes the value through change() and `index`; any other use of
   * the position needs a new find().
   */
  insert(key: TreeKey, linkCount: number, valueBytes: number): void {
    if (this.top === 0) this.top = this.#leaf = this.#pages.create(ItemPageKind.LEAF);
    const page = this.change();
    const { index } = this;
    const at = page.insert(index, key.length, linkCount, valueBytes);
    copyFewBytes(key.bytes, 0, key.length, page.bytes, at);
    this.#count(this.#isWeighted ? weightAt(page, index) : 1);
    const left = this.#leaf;
    const right = this.#splitIfFull();
    if (right === 0) return;
    const kept = this.#pages.read(left).count;
    this.#leaf = index < kept ? left : right;
    this.index = index < kept ? index : index - kept;
  }

  /** Called after the item at the position has grown. The page may double first, so most such changes stay patches. The position is lost. */
  settle(): void {
    if (this.page.end > 2 * this.#leafBytes) this.#splitIfFull();
  }

  /** Moves all items of `source` into a new last leaf. REQUIRES: they are above all items of the tree. */
  appendLeaf(source: ItemPage): void {
    const count = this.#countBefore(source, source.count);
    const number = this.#pages.create(ItemPageKind.LEAF);
    source.moveItems(0, this.#pages.change(number));
    if (this.last()) {
      this.#count(count);
      this.#addSibling(number);
    } else {
      this.clear();
      this.top = number;
    }
  }

  #count(by: number): void {
    if (!this.#isCounted) return;
    for (let depth = 0; depth < this.#depth; depth++)
      addToCount(this.#pages.change(this.#nodes[depth]!), this.#taken[depth]!, by);
  }

  /** Divides the page of the position, which has got the item at `index`. Returns the new page, or 0. */
  #splitIfFull(): number {
    const page = this.change();
    if (page.end <= (page.isNode ? PAGE_BYTES : this.#leafBytes) || page.count < SPLIT_ITEMS_MIN)
      return 0;
    // Ascending keys leave full pages behind.
    const kept = this.index === page.count - 1 ? this.index : page.count >>> 1;
    const right = this.#pages.create(page.isNode ? ItemPageKind.NODE : ItemPageKind.LEAF);
    page.moveItems(kept, this.#pages.change(right));
    this.#addSibling(right);
    return right;
  }

  /** Links `right` behind the page of the position, whose count includes the items of both. */
  #addSibling(right: number): void {
    if (this.#depth === 0) {
      const left = this.#leaf;
      this.top = this.#leaf = this.#pages.create(ItemPageKind.NODE);
      this.#putChild(0, left);
      this.#putChild(1, right);
      return;
    }
    this.#ascend();
    const moved = this.#putChild(this.index + 1, right);
    addToCount(this.change(), this.index++, -moved);
    this.#splitIfFull();
  }

  /** Returns the count of the new item. */
  #putChild(index: number, number: number): number {
    const child = this.#pages.read(number);
    const node = this.change();
    const keyBytes = child.keyBytes(0);
    const count = this.#isCounted ? this.#countBefore(child, child.count) : 0;
    const at = node.insert(index, keyBytes, 1, CHILD_BYTES);
    copyFewBytes(child.bytes, child.keyAt(0), child.valueAt(0), node.bytes, at);
    node.view.setUint32(at + keyBytes, number, true);
    node.view.setFloat64(at + keyBytes + LINK_BYTES, count, true);
    return count;
  }

  /** Removes the item at the position, with all that it links to. The position is lost. */
  remove(): void {
    this.#count(this.#isWeighted ? -weightAt(this.page, this.index) : -1);
    while (this.#depth > 0 && this.page.count === 1) this.#ascend();
    this.#pages.dropItems(this.change(), this.index, this.index + 1);
    if (this.#depth === 0) this.#lowerTop();
  }

  /** Removes the items of the ranks [from, to), and reads two pages a level for it. REQUIRES: a counted tree that has more. */
  removeRanks(from: number, to: number): void {
    this.#removeBelow(this.top, from, to);
    this.#lowerTop();
  }

  #removeBelow(number: number, from: number, to: number): void {
    const page = this.#pages.change(number);
    if (!page.isNode) {
      this.#pages.dropItems(page, this.#indexOf(page, from), this.#indexOf(page, to));
      return;
    }
    for (let index = 0, start = 0; start < to; index++) {
      const count = countBelow(page, index);
      const first = Math.max(from - start, 0);
      const end = Math.min(to - start, count);
      start += count;
      if (end - first === count) this.#pages.dropItems(page, index, index-- + 1);
      else if (first < end) {
        addToCount(page, index, first - end);
        this.#removeBelow(page.link(index), first, end);
      }
    }
  }

  clear(): void {
    if (this.top !== 0) this.#pages.drop(this.top);
    this.top = 0;
  }

  #lowerTop(): void {
    for (;;) {
      const page = this.#pages.read(this.top);
      if (!page.isNode || page.count > 1) return;
      const below = page.link(0);
      this.#pages.free(this.top);
      this.top = below;
    }
  }
}
