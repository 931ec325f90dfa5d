/**
 * Names of a large hash, set or sorted set, by linear hashing: of N pages, numbered from 0, a name with hash h is in page h mod
 * 2^k, or h mod 2^(k−1) if that is not below N, where 2^(k−1) < N ≤ 2^k. Page N is split off its counterpart when the pages have
 * grown, and the last one is joined to its counterpart again when they have shrunk. So any name is one page away.
 *
 * Changes in the order of a scan pile names up in neighbouring pages. So a long page continues in others:
 *
 *     page N ─link─► ORDERED_BASE + a ─link─► ORDERED_BASE + b        a chain; a and b are numbers of the ordered pages' allocator
 *
 * New names go into page N, which may be empty. When that is long, its elements move to a new page, the second of the chain. The other
 * pages are never empty. A split deals the chain out, a join links two chains, and a scan takes a chain as one page.
 *
 * Format 2 had no chains, so its pages may be full, and its tables sparse. A removal never needs room.
 *
 * Hot: select, put and remove allocate nothing unless a name is long.
 */

import { assert } from "../../../base/assert.ts";
import { copyBytes, copyOf } from "../../../base/bytes/bytes.ts";
import { orderHash } from "../../../base/record/order-hash.ts";
import { areSparse } from "../../../base/record/unswept-roots.ts";
import { type LongStrings, referredLength } from "./long-strings.ts";
import { ORDERED_BASE, type OrderedState, releasePage, takePage } from "./ordered-pages.ts";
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
/** Longer names lie in records of their own, so a page holds 20 elements of any length. */
export const NAME_BYTES_MAX = 512;
/** A longer page continues in another, and a join makes no longer one. Tuning, not format. */
export const CONTINUED_BYTES = 8192;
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
  /** The part of that page's chain. */
  readonly part: number;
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
  readonly #allocator: () => OrderedState;
  readonly #continuedBytes: number;
  state: HashedState = { pageCount: 1, bytes: 0, seedLow: 0, seedHigh: 0 };
  count = 0;
  /** at() and pick() pass over the fields that have expired at this time; 0 if there are none. */
  expiredAt = 0;
  /** What select() has looked for: the part with its page, and its place there; −1: there is no such name. */
  number = 0;
  index = -1;
  /** Only for a long name: the page's reference to it. Undefined if the page holds the name itself, or nothing. */
  reference: Uint8Array | undefined = undefined;
  /** Only if `number` continues another page: the first page of its chain. */
  #head = 0;
  #name: Uint8Array = NO_BYTES;
  #nameStart = 0;
  #nameEnd = 0;
  #hash = 0;
  /** The page that put() has changed, and its length before. */
  changed = new Page();
  #lengthBefore = 0;
  /** Where at() is, as in HashedPlace. */
  #shown = 0;
  #shownPart = 0;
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

  constructor(
    parts: Parts,
    strings: LongStrings,
    content: PageContent,
    allocator: () => OrderedState,
    continuedBytes = CONTINUED_BYTES,
  ) {
    this.#allocator = allocator;
    this.#continuedBytes = continuedBytes;
    this.#parts = parts;
    this.#strings = strings;
    this.#content = content;
  }

  open(state: HashedState, count: number): void {
    this.state = state;
    this.count = count;
    this.expiredAt = this.#shown = this.#shownPart = this.#first = this.#joinedParts = 0;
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
    if (end - start > NAME_BYTES_MAX) this.#findLong(page);
    return this.index >= 0 || page.next === 0 ? page : this.#selectInChain(page);
  }

  #selectInChain(first: Page): Page {
    let page = first;
    this.#head = this.number;
    while (this.index < 0 && page.next !== 0) {
      this.number = ORDERED_BASE + page.next;
      page = this.#parts.read(this.number);
      this.index = page.find(this.#name, this.#nameStart, this.#nameEnd, this.#hash);
      if (this.#nameEnd - this.#nameStart > NAME_BYTES_MAX) this.#findLong(page);
    }
    if (this.index < 0) this.number = this.#head;
    return page;
  }

  /** Looks among the references, unless Page.find() has met the name. */
  #findLong(page: Page): void {
    const [name, start, end] = [this.#name, this.#nameStart, this.#nameEnd];
    this.reference = undefined;
    for (let index = 0; index < page.count && this.index < 0; index++) {
      page.readString(page.bodyAt(index));
      if (!page.isReference || !page.mayHaveHash(index, this.#hash)) continue;
      if (referredLength(page.bytes, page.from) !== end - start) continue;
      if (this.#strings.compare(page.bytes, page.from, name, start, end) !== 0) continue;
      this.index = index;
      this.reference = copyOf(page.bytes.subarray(page.from, page.to));
    }
  }

  /**
   * Gives the selected name a body with `restBytes` behind the name. Returns their offset in `changed.bytes`. The caller writes
   * them, and then calls settle(). The name may move to another page.
   */
  put(restBytes: number): number {
    let page = this.#parts.change(this.number);
    const length = this.#nameEnd - this.#nameStart;
    const reference = length > NAME_BYTES_MAX ? this.#needReference() : undefined;
    const size = (reference === undefined ? stringBytes(length) : REFERENCE_BYTES) + restBytes;
    if (this.index < 0) this.count++;
    this.#lengthBefore = page.length;
    if (this.#lengthBefore > this.#continuedBytes) {
      page = this.#makeRoom(page, size);
      this.#lengthBefore = page.length;
    }
    this.changed = page;
    const isNew = this.index < 0;
    if (isNew) this.index = page.count;
    const at = isNew
      ? insertInto(page, this.index, size, this.#hash)
      : rewriteIn(page, this.index, size);
    if (reference === undefined)
      return writeString(page.bytes, at, this.#name, this.#nameStart, this.#nameEnd);
    copyBytes(reference, 0, REFERENCE_BYTES, page.bytes, at);
    return at + REFERENCE_BYTES;
  }

  /** Returns `reference`, and writes the long name first if it is new. */
  #needReference(): Uint8Array | undefined {
    if (this.index < 0)
      this.reference = this.#strings.write(this.#name, this.#nameStart, this.#nameEnd);
    return this.reference;
  }

  /** Returns the page for a body of `size` bytes of the selected name, whose page is long. A name that grows leaves that page. */
  #makeRoom(page: Page, size: number): Page {
    const { index } = this;
    if (index >= 0 && size <= page.bodyEndAt(index) - page.bodyAt(index)) return page;
    if (index >= 0) this.#removeFrom(page);
    if (this.number >= ORDERED_BASE) this.number = this.#head;
    this.index = -1;
    return this.#headWithRoom(this.number);
  }

  /** Returns the first page of a chain, to be changed. It is not long. */
  #headWithRoom(number: number): Page {
    const page = this.#parts.change(number);
    if (page.length <= this.#continuedBytes) return page;
    const next = this.#moveAside(page);
    const head = this.#parts.create(number, this.#content);
    head.link(next);
    this.state.bytes += head.length;
    return head;
  }

  /** Copies a page that is being changed, with its link, to a number that a link can name. Returns that. */
  #moveAside(page: Page): number {
    const link = takePage(this.#parts, this.#allocator(), this.#content);
    const copy = this.#parts.change(ORDERED_BASE + link);
    page.seal();
    copy.open(page.bytes, page.start);
    copy.moveTo(Buffer.alloc(page.length), 0);
    return link;
  }

  #link(number: number, next: number): void {
    const page = this.#parts.change(number);
    this.state.bytes -= page.length;
    page.link(next);
    this.state.bytes += page.length;
  }

  #release(link: number): void {
    this.state.bytes -= this.#parts.read(ORDERED_BASE + link).length;
    releasePage(this.#parts, this.#allocator(), link);
  }

  /** Returns the part of the chain from `number` on whose page has this link. For 0 that is the last one. */
  #partBefore(number: number, link: number): number {
    let part = number;
    for (let { next } = this.#parts.read(part); next !== link; { next } = this.#parts.read(part))
      part = ORDERED_BASE + next;
    return part;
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
    this.#shown = this.#shownPart = this.#first = 0;
  }

  /** Removes the selected name. REQUIRES: it is there. */
  remove(): void {
    const page = this.#parts.change(this.number);
    page.readString(page.bodyAt(this.index));
    if (page.isReference) this.#strings.free(page.bytes, page.from);
    this.#removeFrom(page);
    this.count--;
    this.#joinSome(REMOVAL_JOINS, COMMAND_JOIN_PARTS);
  }

  #removeFrom(page: Page): void {
    page.remove(this.index, 1);
    this.#noteLength(page, page.length);
    if (this.number < ORDERED_BASE || page.count > 0) return;
    const link = this.number - ORDERED_BASE;
    this.#link(this.#partBefore(this.#head, link), page.next);
    this.#release(link);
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
    if (!areSparse(pageCount, bytes, this.count)) return false;
    const last = pageCount - 1;
    const target = hashedPageOf(last, last);
    // Only a page that has become full in format 2 has no room for a link.
    return this.#parts.read(target).canLink && this.#parts.read(this.#partBefore(last, 0)).canLink;
  }

  #areShort(one: number, other: number): boolean {
    const { length } = this.#parts.read(one);
    return length + this.#parts.read(other).length <= this.#continuedBytes;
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
    if (source.next !== 0) this.#dealOut(source);
  }

  /** Cuts off the pages in which `head` continues, and adds their elements where they belong now. */
  #dealOut(head: Page): void {
    let link = head.next;
    head.link(0);
    while (link !== 0) {
      const page = this.#parts.change(ORDERED_BASE + link);
      const { next } = page;
      for (let index = 0; index < page.count; index++) {
        const hash = this.hashAt(page, index);
        const target = this.#headWithRoom(hashedPageOf(hash, this.state.pageCount));
        const before = target.length;
        appendElement(page, index, target, hash);
        this.state.bytes += target.length - before;
      }
      this.#release(link);
      link = next;
    }
  }

  /** Makes no more parts than it removes, so the limit for long keys never refuses a removal. */
  #join(): void {
    const last = --this.state.pageCount;
    const number = hashedPageOf(last, last);
    const source = this.#parts.change(last);
    let link = source.next;
    this.#shown = this.#shownPart = this.#first = 0;
    if (source.count > 0 && !this.#areShort(last, number)) {
      link = this.#moveAside(source);
      this.#joinedParts += Math.floor(source.length / PAGE_BYTES);
    } else {
      this.state.bytes -= source.length;
      if (source.count > 0) this.#appendAll(source, this.#parts.change(number));
    }
    if (link !== 0) this.#splice(number, link);
    this.#parts.writeBytes(last, NO_BYTES);
  }

  #appendAll(source: Page, target: Page): void {
    const before = target.length;
    for (let index = 0; index < source.count; index++)
      appendElement(source, index, target, source.storedHashAt(index));
    this.#noteLength(target, before);
    this.#forgetFilled();
    this.#joinedParts += Math.floor(target.length / PAGE_BYTES);
  }

  /** Puts the pages from `link` on after page `number`, and before the rest of its chain. */
  #splice(number: number, link: number): void {
    const { next } = this.#parts.read(number);
    if (next !== 0) this.#link(this.#partBefore(ORDERED_BASE + link, 0), next);
    this.#link(number, link);
    this.#forgetFilled();
    this.#joinedParts += 2 * Math.floor(this.#continuedBytes / PAGE_BYTES);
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
      const number = hashedPageOf((random() * 2 ** 30) | 0, pageCount);
      const places = placesOfAll / (ownMaskOf(number, pageCount) + 1);
      const place = this.#tryPlace(number, places, random());
      if (place !== undefined) return place;
    }
    return this.#pickInFilled(random);
  }

  #pickInFilled(random: () => number): PagePlace {
    const filled = this.#filled ?? this.#listFilled();
    for (;;) {
      const number = filled[(random() * filled.length) | 0]!;
      // The page has been emptied and joined.
      if (number >= this.state.pageCount) continue;
      const place = this.#tryPlace(number, this.#fullest, random());
      if (place !== undefined) return place;
    }
  }

  /**
   * Selects one of at least `places` places in the chain of page `number`, by a share in [0, 1). Returns undefined if the place is
   * empty, or its element has expired.
   */
  #tryPlace(number: number, places: number, share: number): PagePlace | undefined {
    let page = this.#parts.read(number);
    let { count } = page;
    if (page.next !== 0) {
      count = this.#chainCount(number);
      page = this.#parts.read(number);
    }
    this.number = this.#head = number;
    this.index = (share * Math.max(places, count)) | 0;
    for (; this.index >= page.count; page = this.#parts.read(this.number)) {
      if (page.next === 0) return undefined;
      this.index -= page.count;
      this.number = ORDERED_BASE + page.next;
    }
    return this.isExpired(page, this.index) ? undefined : this.#placeAt(page, this.index);
  }

  /** Returns the number of elements in the chain of page `number`. */
  #chainCount(number: number, isLiveOnly = false): number {
    let count = 0;
    for (let page = this.#parts.read(number); ; page = this.#parts.read(ORDERED_BASE + page.next)) {
      count += isLiveOnly ? this.#liveCount(page) : page.count;
      if (page.next === 0) return count;
    }
  }

  #listFilled(): number[] {
    const filled: number[] = [];
    this.#fullest = 0;
    for (let number = 0; number < this.state.pageCount; number++) {
      if (this.#chainCount(number, true) === 0) continue;
      filled.push(number);
      this.#fullest = Math.max(this.#fullest, this.#chainCount(number));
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

  /** Calls `visit` for the elements in the chain of page `number` that have not expired. It may read other pages. */
  visitChain(number: number, visit: (page: Page, index: number) => void): void {
    for (let part = number; ;) {
      const { count, next } = this.#parts.read(part);
      for (let index = 0; index < count; index++) {
        const page = this.#parts.read(part);
        if (!this.isExpired(page, index)) visit(page, index);
      }
      if (next === 0) return;
      part = ORDERED_BASE + next;
    }
  }

  /** Where at() is. */
  get place(): HashedPlace {
    return { page: this.#shown, part: this.#shownPart, first: this.#first };
  }

  set place({ page, part, first }: HashedPlace) {
    this.#shown = page;
    this.#shownPart = part;
    this.#first = first;
  }

  /** The page with the element of this index, and its place there. Quick for ascending indexes. */
  at(index: number): PagePlace {
    if (index < this.#first) this.#shown = this.#shownPart = this.#first = 0;
    let page = this.#parts.read(this.#shownPart);
    while (index >= this.#first + this.#liveCount(page)) {
      this.#first += this.#liveCount(page);
      this.#shownPart = page.next === 0 ? ++this.#shown : ORDERED_BASE + page.next;
      page = this.#parts.read(this.#shownPart);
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
