/**
 * The entries of the open stream, and a position among them. The newest ones are the tail, in the root. A full tail becomes the
 * last leaf of a counted tree.
 *
 * An entry is an item whose key is its ID. The value is the body: the number of strings, then each field and value with its length
 * before it, all numbers as varints. A long body lies in a chain of pages instead. Each has one item without a key: the link to the
 * next page, and a piece of the body. The entry then has the link to the first page, and the body's length (u32).
 *
 * Hot: only long bodies allocate.
 */
import { copyFewBytes } from "../../../base/bytes/bytes.ts";
import { readVarint, varintBytes, varintEnd, writeVarint } from "../../../base/bytes/varint.ts";
import { allocatePassing } from "../../../base/memory/passing-buffer.ts";
import { type ItemPage, ItemPageKind, LINK_BYTES } from "../trees/item-page.ts";
import { ItemTree, PAGE_BYTES } from "../trees/item-tree.ts";
import type { TreePages } from "../trees/tree-pages.ts";
import { ID_BYTES, LEAST_ID, StreamId } from "./keys.ts";
import { type StreamRoot, TAIL_OFFSET } from "./stream-root.ts";

/** Longest body within a leaf, and longest piece of a chain. Tuning, not format. */
const PIECE_BYTES = 8192;
const IN_TREE = -1;
/** Redis's defaults of stream-node-max-entries and stream-node-max-bytes, and what a node needs beside the values. */
export const NODE_ENTRIES = 100;
export const NODE_BYTES = 4096;
const NODE_ENTRY_OVERHEAD = 8;
const NODE_VALUE_OVERHEAD = 2;

/** String i is bytes[starts[i], ends[i]). */
export interface EntryStrings {
  readonly bytes: Uint8Array;
  readonly starts: ArrayLike<number>;
  readonly ends: ArrayLike<number>;
  readonly count: number;
}

const bodyBytes = ({ starts, ends, count }: EntryStrings, first: number): number => {
  let size = varintBytes(count - first);
  for (let index = first; index < count; index++) {
    const length = ends[index]! - starts[index]!;
    size += varintBytes(length) + length;
  }
  return size;
};

const writeBody = (strings: EntryStrings, first: number, target: Buffer, start: number): void => {
  const { bytes, starts, ends, count } = strings;
  let at = writeVarint(target, start, count - first);
  for (let index = first; index < count; index++) {
    const length = ends[index]! - starts[index]!;
    at = writeVarint(target, at, length);
    copyFewBytes(bytes, starts[index]!, ends[index]!, target, at);
    at += length;
  }
};

const bytesInNode = ({ starts, ends, count }: EntryStrings, first: number): number => {
  let size = NODE_ENTRY_OVERHEAD;
  for (let index = first + 1; index < count; index += 2)
    size += ends[index]! - starts[index]! + NODE_VALUE_OVERHEAD;
  return Math.min(size, NODE_BYTES);
};

export class StreamEntries {
  readonly #root: StreamRoot;
  readonly #tail: ItemPage;
  readonly #pages: TreePages;
  readonly tree: ItemTree;
  /** The position within the tail, or IN_TREE. */
  #tailIndex = IN_TREE;
  /** ID of the entry at the position. */
  readonly id = new StreamId();
  /** The string that nextString() has shown: bytes[from, to). */
  bytes: Buffer;
  from = 0;
  to = 0;

  constructor(root: StreamRoot, pages: TreePages) {
    this.#root = root;
    this.#tail = root.tail;
    this.#pages = pages;
    this.tree = new ItemTree(pages, true);
    this.bytes = root.bytes;
  }

  get count(): number {
    return this.#root.count;
  }

  get #treeCount(): number {
    return this.#root.count - this.#tail.count;
  }

  /** About how many entries Redis would keep in one node. Approximate trimming removes multiples of this. */
  trimStep(nodeEntries: number, nodeBytes: number): number {
    return Math.min(nodeEntries, Math.floor(nodeBytes / this.#root.newestBytes) || 1);
  }

  /**
   * Returns true if Redis may have ended a node for its bytes, judged by the newest page. Field names can then make trimStep too
   * large. Moves the position. REQUIRES: there are entries.
   */
  mayFillNodes(nodeEntries: number, nodeBytes: number): boolean {
    this.last();
    const page = this.#tailIndex === IN_TREE ? this.tree.page : this.#tail;
    const entryBytes = (page.end - page.keyAt(0)) / page.count - ID_BYTES + NODE_ENTRY_OVERHEAD;
    return entryBytes * Math.min(nodeEntries, this.#root.entriesAdded) >= nodeBytes;
  }

  #belongsToTail(id: StreamId): boolean {
    return this.#tail.count > 0 && this.#tail.compare(id, 0) >= 0;
  }

  #showTail(index: number): boolean {
    if (index >= this.#tail.count) return false;
    if (index < 0) return this.#showTree(this.tree.last());
    this.#tailIndex = index;
    this.id.readFrom(this.#tail.view, this.#tail.keyAt(index));
    return true;
  }

  #showTree(isThere: boolean): boolean {
    if (!isThere) return false;
    const { page, index } = this.tree;
    this.#tailIndex = IN_TREE;
    this.id.readFrom(page.view, page.keyAt(index));
    return true;
  }

  /** Goes to the first entry that is not below `id`. Returns false if there is none, as the other moves do. */
  seek(id: StreamId): boolean {
    if (this.#belongsToTail(id)) return this.#showTail(this.#tail.lowerBound(id, 0));
    return this.#showTree(this.tree.seek(id)) || this.#showTail(0);
  }

  /** Goes to the last entry that is not above `id`. */
  seekBack(id: StreamId): boolean {
    if (!this.seek(id)) return this.last();
    return this.id.compare(id) === 0 || this.previous();
  }

  find(id: StreamId): boolean {
    return this.seek(id) && this.id.compare(id) === 0;
  }

  first(): boolean {
    return this.#showTree(this.tree.first()) || this.#showTail(0);
  }

  last(): boolean {
    return this.#showTail(this.#tail.count - 1);
  }

  next(): boolean {
    if (this.#tailIndex !== IN_TREE) return this.#showTail(this.#tailIndex + 1);
    return this.#showTree(this.tree.next()) || this.#showTail(0);
  }

  previous(): boolean {
    if (this.#tailIndex !== IN_TREE) return this.#showTail(this.#tailIndex - 1);
    return this.#showTree(this.tree.previous());
  }

  /** Number of entries before the position. */
  get rank(): number {
    return this.#tailIndex === IN_TREE ? this.tree.rank : this.#treeCount + this.#tailIndex;
  }

  /** REQUIRES: an entry has this rank. */
  goTo(rank: number): void {
    if (rank >= this.#treeCount) {
      this.#showTail((rank - this.#treeCount) | 0);
      return;
    }
    this.tree.goTo(rank);
    this.#showTree(true);
  }

  /** Returns the number of fields and values at the position. nextString() shows them, until the next use of the stream. */
  openBody(): number {
    const isInTree = this.#tailIndex === IN_TREE;
    const page = isInTree ? this.tree.page : this.#tail;
    const index = isInTree ? this.tree.index : this.#tailIndex;
    let at = page.valueAt(index);
    this.bytes = page.bytes;
    if (page.linkCount(index) > 0) {
      this.bytes = this.#readChain(page.link(index), page.view.getUint32(at + LINK_BYTES, true));
      at = 0;
    }
    this.to = varintEnd(this.bytes, at);
    return readVarint(this.bytes, at);
  }

  nextString(): void {
    this.from = varintEnd(this.bytes, this.to);
    this.to = this.from + readVarint(this.bytes, this.to);
  }

  #readChain(first: number, length: number): Buffer {
    const body = allocatePassing(length);
    for (let number = first, at = 0; number !== 0;) {
      const page = this.#pages.read(number);
      at += page.bytes.copy(body, at, page.valueAt(0) + LINK_BYTES, page.end);
      number = page.link(0);
    }
    return body;
  }

  /** Returns the first page. */
  #writeChain(body: Buffer): number {
    let next = 0;
    for (let end = body.length; end > 0; end -= PIECE_BYTES) {
      const start = Math.max(0, end - PIECE_BYTES);
      const number = this.#pages.create(ItemPageKind.LEAF);
      const page = this.#pages.change(number);
      const at = page.insert(0, 0, 1, LINK_BYTES + end - start);
      page.view.setUint32(at, next, true);
      body.copy(page.bytes, at + LINK_BYTES, start, end);
      next = number;
    }
    return next;
  }

  /** Appends an entry of the strings from `first` on. REQUIRES: `id` is above all entries. */
  add(id: StreamId, strings: EntryStrings, first: number): void {
    const root = this.#root;
    const tail = this.#tail;
    const size = bodyBytes(strings, first);
    const isLong = size > PIECE_BYTES;
    const at = tail.insert(tail.count, ID_BYTES, isLong ? 1 : 0, isLong ? LINK_BYTES + 4 : size);
    id.writeTo(tail.view, at);
    if (isLong) {
      const body = Buffer.allocUnsafe(size);
      writeBody(strings, first, body, 0);
      tail.view.setUint32(at + ID_BYTES, this.#writeChain(body), true);
      tail.view.setUint32(at + ID_BYTES + LINK_BYTES, size, true);
    } else writeBody(strings, first, tail.bytes, at + ID_BYTES);
    if (root.count++ === 0) root.firstId.set(id);
    root.lastId.set(id);
    root.entriesAdded++;
    root.newestBytes = bytesInNode(strings, first);
    if (tail.end > TAIL_OFFSET + PAGE_BYTES) this.tree.appendLeaf(tail);
  }

  /** Deletes an entry. Returns whether it existed. */
  remove(id: StreamId): boolean {
    if (!this.find(id)) return false;
    const root = this.#root;
    const index = this.#tailIndex;
    if (index !== IN_TREE) this.#pages.dropItems(this.#tail, index, index + 1);
    else if (this.#treeCount === 1) this.tree.clear();
    else this.tree.remove();
    root.count--;
    if (id.compare(root.deletedIdMax) > 0) root.deletedIdMax.set(id);
    if (id.compare(root.firstId) === 0) this.#noteFirst();
    return true;
  }

  /** Removes `count` entries from the rank `first` on. Unlike remove(), it leaves the highest deleted ID as it is. */
  trim(count: number, first = 0): void {
    const treeCount = this.#treeCount;
    const end = first + count;
    if (first === 0 && end >= treeCount) this.tree.clear();
    else if (first < treeCount) this.tree.removeRanks(first, Math.min(end, treeCount));
    if (end >= treeCount)
      this.#pages.dropItems(this.#tail, Math.max(first - treeCount, 0) | 0, (end - treeCount) | 0);
    this.#root.count -= count;
    this.#noteFirst();
  }

  #noteFirst(): void {
    this.#root.firstId.set(this.first() ? this.id : LEAST_ID);
  }
}
