/**
 * Elements in an order: a tree of counted nodes over pages. An entry of a node is a string:
 *
 *   offset  size
 *        0     4  number of the page below
 *        4     4  elements below
 *        8     …  a key that none of these is below, and all elements before are; of the first entry it says nothing
 *
 * A descent by counts finds a position, a descent by keys an element, and the counts on the way add up to its rank. Keys are
 * the elements themselves, compared as bytes; a list has none.
 *
 * From format 3 on, a leaf may hold only the start of a long key, with a reference to its member (page.ts has the bytes). If such
 * starts do not part two leaves, the entry's key is cut, too. A key that begins with a cut one is compared with the first element
 * below that entry, whichever that is by now. So nodes own no long strings, and a removal changes no key.
 *
 * Hot: only a split allocates.
 */
import { compareBytes, copyBytes, putWord, wordAt } from "../../../base/bytes/bytes.ts";
import { varintEnd, writeVarint } from "../../../base/bytes/varint.ts";
import {
  CutMark,
  isCutAt,
  lengthOffsetAt,
  MARK_BYTES,
  NO_BYTES,
  Page,
  PageContent,
  type PagePlace,
  REFERENCE_BYTES,
  stringBytes,
  writeCutMark,
  writeString,
} from "./page.ts";
import { appendElement, insertInto, type Parts } from "./parts.ts";

/** Numbers of these pages among all parts of the key. */
export const ORDERED_BASE = 2 ** 30;
/** Sizes at which a page is divided. Tuning, not format. */
export const LEAF_BYTES = 1024;
const NODE_BYTES = 1536;
export const ENTRY_BYTES = 8;
/** A node is split into halves of two entries at least, so 2^32 elements need fewer levels. */
const LEVELS_MAX = 64;

export interface OrderedState {
  /** 0: there are no elements. */
  top: number;
  /** Numbers given out, from 1 on. */
  given: number;
  /** First of those that are free again; 0: none. */
  free: number;
}

/** The key of a node's entry. */
export interface EntryKey {
  readonly bytes: Uint8Array;
  readonly isCut: boolean;
}

export const NO_KEY: EntryKey = { bytes: NO_BYTES, isCut: false };

/** Returns the order of the member that a leaf refers to at bytes[at], and the member of the key that is being looked for. */
export type ReferredOrder = (bytes: Uint8Array, at: number) => number;

/** Makes a new page, and returns its number. */
export const takePage = (parts: Parts, state: OrderedState, content: PageContent): number => {
  let number = state.free;
  if (number === 0) number = ++state.given;
  else state.free = parts.nextFree(ORDERED_BASE + number);
  parts.create(ORDERED_BASE + number, content);
  return number;
};

export const releasePage = (parts: Parts, state: OrderedState, number: number): void => {
  parts.free(ORDERED_BASE + number, state.free);
  state.free = number;
};

/** Bytes of a leaf's element that has `length` bytes of its key, and a reference. */
export const cutElementBytes = (length: number): number =>
  MARK_BYTES + REFERENCE_BYTES + stringBytes(length);

/** Writes such an element up to its string. Returns the offset for that. */
export const beginCutElement = (target: Uint8Array, at: number, reference: Uint8Array): number => {
  const referenceAt = writeCutMark(target, at, CutMark.MEMBER);
  target.set(reference, referenceAt);
  return referenceAt + REFERENCE_BYTES;
};

/** Offset of an entry's page number. */
const entryAt = (node: Page, entry: number): number => {
  const at = node.bodyAt(entry);
  return node.bytes[at]! < 0x80 ? at + 1 : varintEnd(node.bytes, lengthOffsetAt(node.bytes, at));
};

export const childAt = (node: Page, entry: number): number =>
  wordAt(node.bytes, entryAt(node, entry));

export const countAt = (node: Page, entry: number): number =>
  wordAt(node.bytes, entryAt(node, entry) + 4) >>> 0;

const addToCount = (node: Page, entry: number, by: number): void => {
  const at = entryAt(node, entry) + 4;
  node.setWord(at, wordAt(node.bytes, at) + by);
};

/** Elements below the entries [from, to). */
const sumOfCounts = (node: Page, from: number, to: number): number => {
  let sum = 0;
  for (let entry = from; entry < to; entry++) sum += countAt(node, entry);
  return sum;
};

const countBelow = (page: Page): number =>
  page.content === PageContent.NODE ? sumOfCounts(page, 0, page.count) : page.count;

export const entryBytes = ({ bytes, isCut }: EntryKey): number =>
  (isCut ? MARK_BYTES : 0) + stringBytes(ENTRY_BYTES + bytes.length);

export const writeEntry = (
  target: Uint8Array,
  start: number,
  number: number,
  count: number,
  { bytes, isCut }: EntryKey,
): void => {
  const lengthAt = isCut ? writeCutMark(target, start, CutMark.KEY) : start;
  const at = writeVarint(target, lengthAt, ENTRY_BYTES + bytes.length + 1);
  putWord(target, at, number);
  putWord(target, at + 4, count);
  copyBytes(bytes, 0, bytes.length, target, at + ENTRY_BYTES);
};

const putEntry = (
  node: Page,
  entry: number,
  number: number,
  count: number,
  key: EntryKey,
): void => {
  const at = insertInto(node, entry, entryBytes(key), 0);
  writeEntry(node.bytes, at, number, count, key);
};

/** Drops the key of the first entry, which says nothing: a page has no room for four of the longest. */
const dropFirstKey = (node: Page): void => {
  if (node.readString(node.bodyAt(0)) - node.from <= NODE_BYTES / 4) return;
  const number = childAt(node, 0);
  const count = countAt(node, 0);
  node.remove(0, 1);
  putEntry(node, 0, number, count, NO_KEY);
};

/** The index that divides the bytes of a page most evenly. */
const middleOf = (page: Page): number => {
  let before = 0;
  let behind = 0;
  let low = 0;
  for (let high = page.count; low < high;) {
    const index = before <= behind ? low++ : --high;
    const size = page.bodyEndAt(index) - page.bodyAt(index);
    if (index < low) before += size;
    else behind += size;
  }
  return low;
};

/** The shortest key that parts the element or entry at `index` from those before it. It lies in the page. */
const keyBefore = (page: Page, index: number): EntryKey => {
  const { bytes } = page;
  const at = page.bodyAt(index);
  const to = page.readString(at);
  const { from } = page;
  if (page.content === PageContent.NODE)
    return { bytes: bytes.subarray(from + ENTRY_BYTES, to), isCut: isCutAt(bytes, at) };
  const beforeAt = page.bodyAt(index - 1);
  const beforeBytes = page.readString(beforeAt) - page.from;
  const common = Math.min(beforeBytes, to - from);
  let same = 0;
  while (same < common && bytes[page.from + same] === bytes[from + same]) same++;
  const isCut = from + same === to || (same === beforeBytes && isCutAt(bytes, beforeAt));
  return { bytes: bytes.subarray(from, from + same + (isCut ? 0 : 1)), isCut };
};

const HEAD_BYTES = 4;

/** The first 31 bits of a key. They decide most comparisons. */
const headAt = (bytes: Uint8Array, at: number): number =>
  (bytes[at]! << 23) | (bytes[at + 1]! << 15) | (bytes[at + 2]! << 7) | (bytes[at + 3]! >> 1);

/** As headAt(), for the key that begins `skipped` bytes into the string at `at`; −1 if that is too short, long or cut. */
const headOf = (bytes: Uint8Array, at: number, skipped: number): number =>
  bytes[at]! > skipped + HEAD_BYTES && bytes[at]! < 0x80 ? headAt(bytes, at + 1 + skipped) : -1;

export class OrderedPages {
  readonly #parts: Parts;
  readonly #hasKeys: boolean;
  readonly #referredOrder: ReferredOrder | undefined;
  state: OrderedState = { top: 0, given: 0, free: 0 };
  count = 0;
  /** The last descent: its nodes, the entry that it took in each, and where it has ended. */
  readonly #nodes = new Int32Array(LEVELS_MAX);
  readonly #entries = new Int32Array(LEVELS_MAX);
  #depth = 0;
  #leaf = 0;
  #index = 0;
  /** The rank of that leaf's first element, and its elements. They hold while the parts have had `#leafChanges`. */
  #leafRank = 0;
  #leafCount = 0;
  #leafChanges = 0;
  #hasReadOthers = false;
  readonly #place: PagePlace = { page: new Page(), index: 0 };

  /** A tree with cut keys needs `referredOrder`. A key to look for may then be a start, if it is longer than all that pages hold. */
  constructor(parts: Parts, hasKeys: boolean, referredOrder?: ReferredOrder) {
    this.#referredOrder = referredOrder;
    this.#parts = parts;
    this.#hasKeys = hasKeys;
  }

  open(state: OrderedState, count: number): void {
    this.state = state;
    this.count = count;
    this.#leafCount = 0;
  }

  /** As open(), for a tree whose elements the root does not count. */
  openCounting(state: OrderedState): void {
    this.open(state, 0);
    if (state.top !== 0) this.count = countBelow(this.#read(state.top));
  }

  #read(number: number): Page {
    return this.#parts.read(ORDERED_BASE + number);
  }

  #change(number: number): Page {
    return this.#parts.change(ORDERED_BASE + number);
  }

  #top(): Page {
    this.#depth = this.#leafCount = 0;
    this.#leaf = this.state.top;
    return this.#read(this.#leaf);
  }

  /** Goes down from the node where the descent is. */
  #descend(node: Page, entry: number, willChange = false): Page {
    this.#nodes[this.#depth] = this.#leaf;
    this.#entries[this.#depth++] = entry;
    this.#leaf = childAt(node, entry);
    return willChange ? this.#parts.readCopy(ORDERED_BASE + this.#leaf) : this.#read(this.#leaf);
  }

  #arrive(leaf: Page, rank: number): void {
    this.#leafRank = rank;
    this.#leafCount = leaf.count;
    this.#leafChanges = this.#parts.changes;
  }

  /** Goes to the element of this rank. As a rule it lies in the leaf of the last descent. */
  #locate(rank: number): Page {
    const index = rank - this.#leafRank;
    if (index < 0 || index >= this.#leafCount || this.#leafChanges !== this.#parts.changes)
      return this.#descendTo(rank);
    this.#index = index;
    return this.#read(this.#leaf);
  }

  #descendTo(rank: number): Page {
    let page = this.#top();
    // The page has `below` elements, from the rank `first` on. Its counts are added up from the nearer end.
    let first = 0;
    let below = this.count;
    while (page.content === PageContent.NODE) {
      let entry = 0;
      if (2 * (rank - first) < below) {
        for (below = countAt(page, 0); rank >= first + below; below = countAt(page, ++entry))
          first += below;
      } else {
        entry = page.count;
        for (first += below; rank < first; first -= below) below = countAt(page, --entry);
      }
      page = this.#descend(page, entry);
    }
    this.#index = rank - first;
    this.#arrive(page, first);
    return page;
  }

  /**
   * Searches the page where the descent is. In a node, returns the entry that leads to key[start, end); in a leaf, the number of
   * elements below the key. It may read other pages.
   */
  #search(shown: Page, key: Uint8Array, start: number, end: number): number {
    let page = shown;
    const first = page.content === PageContent.NODE ? 1 : 0;
    const length = end - start;
    const head = length < HEAD_BYTES ? -1 : headAt(key, start);
    let low = first;
    for (let high = page.count; low < high;) {
      const middle = (low + high) >> 1;
      const at = page.bodyAt(middle);
      const known = headOf(page.bytes, at, first * ENTRY_BYTES);
      if (known !== head && (known | head) >= 0) {
        if (known < head) low = middle + 1;
        else high = middle;
        continue;
      }
      const to = page.readString(at);
      const from = page.from + first * ENTRY_BYTES;
      let order = compareBytes(page.bytes, from, key, start, Math.min(to - from, length));
      if (order === 0) {
        order = to - from - length;
        if (order <= 0 && isCutAt(page.bytes, at)) {
          order = this.#orderOfCut(page, middle, key, start, end);
          page = this.#read(this.#leaf);
          this.#hasReadOthers = true;
        }
      }
      if (order < first) low = middle + 1;
      else high = middle;
    }
    return low - first;
  }

  /** Returns the node that search() was given. A page is valid only until the next read. */
  #searched(node: Page): Page {
    if (!this.#hasReadOthers) return node;
    this.#hasReadOthers = false;
    return this.#read(this.#leaf);
  }

  /** Returns the order of the element at `index`, or of the first one below that entry, and key[start, end). */
  #orderOfCut(page: Page, index: number, key: Uint8Array, start: number, end: number): number {
    if (page.content === PageContent.NODE)
      return this.#orderOfCut(this.#read(childAt(page, index)), 0, key, start, end);
    const at = page.bodyAt(index);
    const held = page.readString(at) - page.from;
    const length = end - start;
    const order = compareBytes(page.bytes, page.from, key, start, Math.min(held, length));
    if (order !== 0) return order;
    if (held > length || !isCutAt(page.bytes, at)) return held - length;
    return this.#referredOrder!(page.bytes, at + MARK_BYTES);
  }

  /** Goes to where key[start, end) is, or belongs, for a change. */
  #seek(key: Uint8Array, start: number, end: number): void {
    let page = this.#top();
    while (page.content === PageContent.NODE) {
      const entry = this.#search(page, key, start, end);
      page = this.#descend(this.#searched(page), entry, true);
    }
    this.#index = this.#search(page, key, start, end);
  }

  /** The page with the element of this rank, and its place there. */
  at(rank: number): PagePlace {
    this.#place.page = this.#locate(rank);
    this.#place.index = this.#index;
    return this.#place;
  }

  /** How many elements are below key[start, end). */
  rankOf(key: Uint8Array, start: number, end: number): number {
    if (this.state.top === 0) return 0;
    let page = this.#top();
    let first = 0;
    let below = this.count;
    while (page.content === PageContent.NODE) {
      const entry = this.#search(page, key, start, end);
      page = this.#searched(page);
      first +=
        2 * entry < page.count
          ? sumOfCounts(page, 0, entry)
          : below - sumOfCounts(page, entry, page.count);
      below = countAt(page, entry);
      page = this.#descend(page, entry);
    }
    this.#arrive(page, first);
    return first + this.#search(page, key, start, end);
  }

  /** Takes a page of `count` elements, which is not in the tree yet, as its first or last one. */
  attach(number: number, count: number, side: "first" | "last"): void {
    if (this.state.top === 0) {
      this.state.top = number;
      this.count = count;
      return;
    }
    this.#locate(side === "first" ? 0 : this.count - 1);
    const node = this.#ascend();
    putEntry(node, side === "first" ? 0 : node.count, number, count, NO_KEY);
    this.#adjust(count);
    this.#splitNode(node);
  }

  /** Takes the first or last page out of the tree. REQUIRES: there is one. */
  detach(side: "first" | "last"): { number: number; count: number } {
    const { count } = this.#locate(side === "first" ? 0 : this.count - 1);
    const number = this.#leaf;
    this.#adjust(-count);
    this.#unlink();
    return { number, count };
  }

  /** Inserts an element of `size` bytes so that it gets this rank. `write` writes it at the given place. */
  insert(rank: number, size: number, write: (bytes: Uint8Array, at: number) => void): void {
    if (this.state.top === 0) this.#begin();
    else {
      this.#locate(Math.max(0, rank - 1));
      if (rank > 0) this.#index++;
    }
    const page = this.#change(this.#leaf);
    const at = insertInto(page, this.#index, size, 0);
    write(page.bytes, at);
    this.#noteInsert(page);
  }

  /** Inserts a key where it belongs. REQUIRES: it is not there. */
  add(key: Uint8Array, start: number, end: number): void {
    if (this.state.top === 0) this.#begin();
    else this.#seek(key, start, end);
    const page = this.#change(this.#leaf);
    const at = insertInto(page, this.#index, stringBytes(end - start), 0);
    writeString(page.bytes, at, key, start, end);
    this.#noteInsert(page);
  }

  /** As add(), but the leaf holds only `heldBytes` of the key, and the reference to its member. */
  addCut(key: Uint8Array, end: number, heldBytes: number, reference: Uint8Array): void {
    if (this.state.top === 0) this.#begin();
    else this.#seek(key, 0, end);
    const page = this.#change(this.#leaf);
    const at = insertInto(page, this.#index, cutElementBytes(heldBytes), 0);
    writeString(page.bytes, beginCutElement(page.bytes, at, reference), key, 0, heldBytes);
    this.#noteInsert(page);
  }

  #begin(): void {
    this.state.top = this.#leaf = this.take(PageContent.LIST);
    this.#depth = this.#index = 0;
  }

  #noteInsert(leaf: Page): void {
    this.#adjust(1);
    if (leaf.length <= LEAF_BYTES || leaf.count === 1) return;
    // Ascending keys, such as times, leave full pages behind.
    this.#split(leaf, this.#isAtEnd(leaf) ? this.#index : middleOf(leaf));
  }

  /** Whether the descent has ended at the last element of all. */
  #isAtEnd(leaf: Page): boolean {
    if (this.#index < leaf.count - 1) return false;
    for (let level = 0; level < this.#depth; level++)
      if (this.#entries[level]! < this.#read(this.#nodes[level]!).count - 1) return false;
    return true;
  }

  /** Adds to the counts on the way down. */
  #adjust(by: number): void {
    this.count += by;
    for (let level = 0; level < this.#depth; level++) {
      const number = ORDERED_BASE + this.#nodes[level]!;
      const node = this.#parts.read(number);
      const at = entryAt(node, this.#entries[level]!) + 4 - node.start;
      const changed = this.#parts.change(number, at);
      changed.setWord(at, wordAt(changed.bytes, at) + by);
    }
  }

  /** A new page, and its number. */
  take(content: PageContent): number {
    return takePage(this.#parts, this.state, content);
  }

  /** The page is not needed any more. */
  release(number: number): void {
    releasePage(this.#parts, this.state, number);
  }

  /** Goes one step back up, and returns that node to be changed. Above the top it makes a new one. */
  #ascend(): Page {
    if (this.#depth > 0) return this.#change(this.#nodes[--this.#depth]!);
    const below = this.state.top;
    this.state.top = this.take(PageContent.NODE);
    this.#entries[0] = 0;
    const node = this.#change(this.state.top);
    putEntry(node, 0, below, this.count, NO_KEY);
    return node;
  }

  /** Moves the elements from `index` on into a new page behind `page`, to which the descent leads. */
  #split(page: Page, index: number): void {
    const number = this.take(page.content);
    const target = this.#change(number);
    for (let each = index; each < page.count; each++) appendElement(page, each, target, 0);
    if (page.content === PageContent.NODE) dropFirstKey(target);
    const moved = countBelow(target);
    const node = this.#ascend();
    const entry = this.#entries[this.#depth]!;
    addToCount(node, entry, -moved);
    dropFirstKey(node);
    putEntry(node, entry + 1, number, moved, this.#hasKeys ? keyBefore(page, index) : NO_KEY);
    page.remove(index, page.count - index);
    page.compact();
    this.#splitNode(node);
  }

  #splitNode(node: Page): void {
    if (node.length > NODE_BYTES && node.count > 3)
      this.#split(node, Math.max(2, Math.min(node.count - 2, middleOf(node))));
  }

  /** Removes `count` elements from this rank on. REQUIRES: they lie in one page. */
  remove(rank: number, count = 1): void {
    this.#locate(rank);
    this.removeHere(count);
  }

  /** As at(), before removeHere(). The page stays valid while pages outside of the tree are read and changed. */
  changeAt(rank: number): PagePlace {
    const place = this.at(rank);
    place.page = this.#change(this.#leaf);
    return place;
  }

  /** Removes key[start, end). REQUIRES: it is there. */
  removeKey(key: Uint8Array, start: number, end: number): void {
    this.#seek(key, start, end);
    this.removeHere(1);
  }

  /** Removes `count` elements where the last descent has ended. */
  removeHere(count: number): void {
    const page = this.#change(this.#leaf);
    page.remove(this.#index, count);
    this.#adjust(-count);
    if (page.count > 0) return;
    this.release(this.#leaf);
    this.#unlink();
  }

  /** Takes the leaf of the descent out of the tree, and the nodes that are not needed without it. */
  #unlink(): void {
    const { state } = this;
    this.#leafCount = 0;
    for (;;) {
      if (this.#depth === 0) {
        state.top = 0;
        return;
      }
      const node = this.#ascend();
      node.remove(this.#entries[this.#depth]!, 1);
      if (node.count > 0) break;
      this.release(this.#nodes[this.#depth]!);
    }
    for (;;) {
      const top = this.#read(state.top);
      if (top.content !== PageContent.NODE || top.count > 1) return;
      const below = childAt(top, 0);
      this.release(state.top);
      state.top = below;
    }
  }
}
