/**
 * Names of a large hash, set or sorted set, by linear hashing: of N pages, numbered from 0, a name with hash h is in page h mod
 * 2^k, or h mod 2^(k−1) if that is not below N, where 2^(k−1) < N ≤ 2^k. Page N is split off its counterpart when the pages have
 * grown, and the last one is joined to its counterpart again when they have shrunk. So any name is one page away.
 *
 * Removals in the order of a scan leave the other names in neighbouring pages, and joins would pile them up. So the last page is
 * joined only if the result is short. Until then the table stays sparse: most of its pages are empty. A removal never needs room.
 *
 * Hot: select, put and remove allocate nothing unless a name is long.
 */
import { assert } from "../../base/assert.ts";
import { copyBytes, copyOf, equalBytes } from "../../base/bytes.ts";
import { orderHash } from "../../base/order-hash.ts";
import { type LongStrings, referredLength } from "./long-strings.ts";
import {
  fieldExpiryAt,
  NO_BYTES,
  Page,
  type PageContent,
  type PagePlace,
  REFERENCE_BYTES,
  stringBytes,
  writeString,
} from "./page.ts";
import { appendElement, insertInto, type Parts, rewriteIn } from "./parts.ts";

/** Pages have so many bytes on average. Tuning, not format. */
const PAGE_BYTES = 256;
/** Pages have two elements at least on average, or one if they are longer than this. */
const LONG_PAGE_BYTES = 1024;
/**
 * Longer names lie in records of their own. So a page holds 20 elements of any length, where two are expected at most: it
 * gets more with a probability below 10^−14.
 */
export const NAME_BYTES_MAX = 512;
/** Longest page that a join makes. */
const JOINED_BYTES_MAX = 8192;
/** A removal joins so many pages, since one long element may have stood for two. */
const REMOVAL_JOINS = 2;
/** A command, or a step in the background, joins no more pages once it has changed so many parts. */
const COMMAND_JOIN_PARTS = 1 << 16;
const SWEEP_JOIN_PARTS = 256;
/** pick() misses so often, and once more for each page, before it lists the pages that have elements. */
const MISSES_FREE = 64;

/** What the root of a collection says of its hashed pages. */
export interface HashedState {
  pageCount: number;
  /** Of all of them. */
  bytes: number;
  seedLow: number;
  seedHigh: number;
}

/** A page, and the index of its first element among all. */
export interface HashedPlace {
  readonly page: number;
  readonly first: number;
}

/** 2^k − 1, where 2^(k−1) < pageCount ≤ 2^k. */
const maskOf = (pageCount: number): number => (1 << (32 - Math.clz32(pageCount - 1))) - 1;

/** The number of the page for names with this hash. */
export const hashedPageOf = (hash: number, pageCount: number): number => {
  const mask = maskOf(pageCount);
  return (hash & mask) < pageCount ? hash & mask : hash & (mask >> 1);
};

/** The hashes of a page agree in these bits. A page that is still to be split has one bit less, and twice the names. */
const ownMaskOf = (number: number, pageCount: number): number => {
  const mask = maskOf(pageCount);
  return (number | ((mask + 1) >> 1)) >= pageCount ? mask >> 1 : mask;
};

export class HashedPages {
  readonly #parts: Parts;
  readonly #strings: LongStrings;
  readonly #content: PageContent;
  state: HashedState = { pageCount: 1, bytes: 0, seedLow: 0, seedHigh: 0 };
  count = 0;
  /** at() and pick() pass over the fields that have expired at this time; 0 if there are none. */
  expiredAt = 0;
  /** What select() has looked for: its page, and its place there; −1: there is no such name. */
  number = 0;
  index = -1;
  #name: Uint8Array = NO_BYTES;
  #nameStart = 0;
  #nameEnd = 0;
  #hash = 0;
  /** The page that put() has changed, and its length before. */
  changed = new Page();
  #lengthBefore = 0;
  /** Where at() is: the page, and the index of its first element among all. */
  #shown = 0;
  #first = 0;
  readonly #place: PagePlace = { page: this.changed, index: 0 };
  /** True if a removal has left pages that could be joined. */
  hasPagesToJoin = false;
  /** The length of the pages that joins have made since open(), in short parts. */
  #joinedParts = 0;
  /** For pick(): its misses since open(), the pages that have elements, and the most elements that one of them has. */
  #misses = 0;
  #filled: number[] | undefined = undefined;
  #fullest = 0;

  constructor(parts: Parts, strings: LongStrings, content: PageContent) {
    this.#parts = parts;
    this.#strings = strings;
    this.#content = content;
  }

  open(state: HashedState, count: number): void {
    this.state = state;
    this.count = count;
    this.expiredAt = this.#shown = this.#first = this.#joinedParts = 0;
    this.hasPagesToJoin = false;
    this.#forgetFilled();
  }

  hashOf(bytes: Uint8Array, start: number, end: number): number {
    return orderHash(bytes, start, end, this.state.seedLow, this.state.seedHigh) | 0;
  }

  /** The hash of an element's name. */
  hashAt(page: Page, index: number): number {
    page.readString(page.bodyAt(index));
    if (!page.isReference) return this.hashOf(page.bytes, page.from, page.to);
    const name = this.#strings.read(page.bytes, page.from);
    return this.hashOf(name, 0, name.length);
  }

  /** Returns the page of the name bytes[start, end); `index` is its place. Borrows the name. */
  select(bytes: Uint8Array, start: number, end: number): Page {
    this.#name = bytes;
    this.#nameStart = start;
    this.#nameEnd = end;
    this.#hash = this.hashOf(bytes, start, end);
    this.number = hashedPageOf(this.#hash, this.state.pageCount);
    const page = this.#parts.read(this.number);
    this.index = page.find(bytes, start, end, this.#hash);
    if (this.index < 0 && end - start > NAME_BYTES_MAX) this.index = this.#findLong(page);
    return page;
  }

  #findLong(page: Page): number {
    const length = this.#nameEnd - this.#nameStart;
    for (let index = 0; index < page.count; index++) {
      page.readString(page.bodyAt(index));
      if (!page.isReference || !page.mayHaveHash(index, this.#hash)) continue;
      if (referredLength(page.bytes, page.from) !== length) continue;
      const name = this.#strings.read(page.bytes, page.from);
      if (equalBytes(name, 0, this.#name, this.#nameStart, length)) return index;
    }
    return -1;
  }

  /**
   * Gives the selected name a body with `restBytes` behind the name. Returns their offset in `changed.bytes`. The caller writes
   * them, and then calls settle().
   */
  put(restBytes: number): number {
    const page = this.#parts.change(this.number);
    this.changed = page;
    this.#lengthBefore = page.length;
    const length = this.#nameEnd - this.#nameStart;
    const reference = length > NAME_BYTES_MAX ? this.#referenceIn(page) : undefined;
    const size = (reference === undefined ? stringBytes(length) : REFERENCE_BYTES) + restBytes;
    const isNew = this.index < 0;
    if (isNew) {
      this.index = page.count;
      this.count++;
    }
    const at = isNew
      ? insertInto(page, this.index, size, this.#hash)
      : rewriteIn(page, this.index, size);
    if (reference === undefined)
      return writeString(page.bytes, at, this.#name, this.#nameStart, this.#nameEnd);
    copyBytes(reference, 0, REFERENCE_BYTES, page.bytes, at);
    return at + REFERENCE_BYTES;
  }

  /** The reference to the selected name, which is long; undefined if the page holds the name itself. */
  #referenceIn(page: Page): Uint8Array | undefined {
    if (this.index < 0) return this.#strings.write(this.#name, this.#nameStart, this.#nameEnd);
    page.readString(page.bodyAt(this.index));
    return page.isReference ? copyOf(page.bytes.subarray(page.from, page.to)) : undefined;
  }

  /** Ends put(). No name is selected then. */
  settle(): void {
    this.#noteLength(this.changed, this.#lengthBefore);
    this.#forgetFilled();
    const { pageCount, bytes } = this.state;
    if (bytes <= pageCount * PAGE_BYTES) return;
    const elementsMin = bytes > pageCount * LONG_PAGE_BYTES ? 1 : 2;
    if (this.count >= elementsMin * (pageCount + 1)) this.#split();
  }

  #noteLength(page: Page, before: number): void {
    if (page.isSparse) page.compact();
    this.state.bytes += page.length - before;
    this.#shown = this.#first = 0;
  }

  /** Removes the selected name. REQUIRES: it is there. */
  remove(): void {
    const page = this.#parts.change(this.number);
    page.readString(page.bodyAt(this.index));
    if (page.isReference) this.#strings.free(page.bytes, page.from);
    page.remove(this.index, 1);
    this.count--;
    this.#noteLength(page, page.length);
    this.#joinSome(REMOVAL_JOINS, COMMAND_JOIN_PARTS);
  }

  /** Joins as many pages as one unit in the background should. Returns false if there were none. */
  sweep(): boolean {
    const before = this.state.pageCount;
    this.#joinSome(before, SWEEP_JOIN_PARTS);
    return this.state.pageCount < before;
  }

  #joinSome(joinsMax: number, partsMax: number): void {
    for (let joins = 0; this.#isJoinDue(); joins++) {
      if (joins === joinsMax || this.#joinedParts >= this.#parts.optionalCount(partsMax)) {
        this.hasPagesToJoin = true;
        return;
      }
      this.#join();
    }
  }

  #isJoinDue(): boolean {
    const { pageCount, bytes } = this.state;
    if (pageCount === 1) return false;
    if (bytes >= pageCount * (PAGE_BYTES * 0.4) && 2 * this.count >= pageCount) return false;
    const last = pageCount - 1;
    const { length } = this.#parts.read(last);
    return length + this.#parts.read(hashedPageOf(last, last)).length <= JOINED_BYTES_MAX;
  }

  #split(): void {
    const { state } = this;
    const next = state.pageCount;
    const source = this.#parts.change(hashedPageOf(next, next));
    const target = this.#parts.create(next, this.#content);
    const before = source.length;
    state.pageCount++;
    for (let index = source.count - 1; index >= 0; index--) {
      const hash = this.hashAt(source, index);
      if (hashedPageOf(hash, state.pageCount) !== next) continue;
      appendElement(source, index, target, hash);
      source.remove(index, 1);
    }
    source.compact();
    state.bytes += source.length + target.length - before;
  }

  #join(): void {
    const last = --this.state.pageCount;
    const source = this.#parts.change(last);
    this.state.bytes -= source.length;
    this.#shown = this.#first = 0;
    if (source.count > 0) {
      const target = this.#parts.change(hashedPageOf(last, last));
      const before = target.length;
      for (let index = 0; index < source.count; index++)
        appendElement(source, index, target, this.hashAt(source, index));
      this.#noteLength(target, before);
      this.#forgetFilled();
      this.#joinedParts += Math.floor(target.length / PAGE_BYTES);
    }
    this.#parts.writeBytes(last, NO_BYTES);
  }

  /** The first page, empty. */
  begin(): void {
    this.#parts.create(0, this.#content);
  }

  /**
   * Returns a random element, which remove() then means. A random hash chooses a page, and one of as many places as few such
   * pages exceed. If the place is empty, it tries again: so elements of full and of empty pages are equally likely.
   *
   * In a sparse table, or among expired fields, nearly all tries miss. The picks of one command then read each page once.
   */
  pick(random: () => number): PagePlace {
    const { pageCount } = this.state;
    const least = this.count / (maskOf(pageCount) + 1);
    const placesOfAll = (least + 1.5 * Math.sqrt(least) + 1) * (maskOf(pageCount) + 1);
    for (; this.#misses < pageCount + MISSES_FREE; this.#misses++) {
      this.number = hashedPageOf((random() * 2 ** 30) | 0, pageCount);
      const page = this.#parts.read(this.number);
      const places = placesOfAll / (ownMaskOf(this.number, pageCount) + 1);
      this.index = (random() * Math.max(places, page.count)) | 0;
      if (this.index < page.count && !this.isExpired(page, this.index))
        return this.#placeAt(page, this.index);
    }
    return this.#pickInFilled(random);
  }

  #pickInFilled(random: () => number): PagePlace {
    const filled = this.#filled ?? this.#listFilled();
    for (;;) {
      this.number = filled[(random() * filled.length) | 0]!;
      // The page has been emptied and joined.
      if (this.number >= this.state.pageCount) continue;
      const page = this.#parts.read(this.number);
      this.index = (random() * this.#fullest) | 0;
      if (this.index < page.count && !this.isExpired(page, this.index))
        return this.#placeAt(page, this.index);
    }
  }

  #listFilled(): number[] {
    const filled: number[] = [];
    this.#fullest = 0;
    for (let number = 0; number < this.state.pageCount; number++) {
      const page = this.#parts.read(number);
      if (this.#liveCount(page) === 0) continue;
      filled.push(number);
      this.#fullest = Math.max(this.#fullest, page.count);
    }
    assert(filled.length > 0, "a collection has the elements that its root counts");
    this.#filled = filled;
    return filled;
  }

  /** Called when a page gets an element. */
  #forgetFilled(): void {
    this.#filled = undefined;
    this.#misses = 0;
  }

  isExpired(page: Page, index: number): boolean {
    if (this.expiredAt === 0) return false;
    const expiry = fieldExpiryAt(page.bytes, page.readString(page.bodyAt(index)));
    return expiry !== 0 && expiry <= this.expiredAt;
  }

  #placeAt(page: Page, index: number): PagePlace {
    this.#place.page = page;
    this.#place.index = index;
    return this.#place;
  }

  /**
   * The page that a scan reads at `cursor`, and the cursor behind it; 0: it is over. Cursors are hashes with their bits reversed:
   * in that order each page has one run of them, which splits and joins divide and unite. So what is there during the whole scan
   * is met.
   */
  scan(cursor: number): { readonly number: number; readonly next: number } {
    const { pageCount } = this.state;
    const number = hashedPageOf(reverseBits(cursor), pageCount);
    const run = 2 ** 32 / (ownMaskOf(number, pageCount) + 1);
    const next = (Math.floor(cursor / run) + 1) * run;
    return { number, next: next < 2 ** 32 ? next : 0 };
  }

  page(number: number): Page {
    return this.#parts.read(number);
  }

  /** Where at() is. */
  get place(): HashedPlace {
    return { page: this.#shown, first: this.#first };
  }

  set place({ page, first }: HashedPlace) {
    this.#shown = page;
    this.#first = first;
  }

  /** The page with the element of this index, and its place there. Quick for ascending indexes. */
  at(index: number): PagePlace {
    if (index < this.#first) this.#shown = this.#first = 0;
    let page = this.#parts.read(this.#shown);
    while (index >= this.#first + this.#liveCount(page)) {
      this.#first += this.#liveCount(page);
      page = this.#parts.read(++this.#shown);
    }
    let place = index - this.#first;
    if (this.expiredAt !== 0) for (let i = 0; i <= place; i++) if (this.isExpired(page, i)) place++;
    return this.#placeAt(page, place);
  }

  #liveCount(page: Page): number {
    let { count } = page;
    if (this.expiredAt !== 0)
      for (let i = 0; i < page.count; i++) if (this.isExpired(page, i)) count--;
    return count;
  }
}

export const reverseBits = (value: number): number => {
  let bits = value;
  bits = ((bits >>> 1) & 0x55555555) | ((bits & 0x55555555) << 1);
  bits = ((bits >>> 2) & 0x33333333) | ((bits & 0x33333333) << 2);
  bits = ((bits >>> 4) & 0x0f0f0f0f) | ((bits & 0x0f0f0f0f) << 4);
  bits = ((bits >>> 8) & 0x00ff00ff) | ((bits & 0x00ff00ff) << 8);
  return ((bits >>> 16) | (bits << 16)) >>> 0;
};
