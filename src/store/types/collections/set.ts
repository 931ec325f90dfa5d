/**
 * A set. A small one keeps the order in which members came; as long as all of them are integers, it keeps them in ascending
 * order, which is how Redis answers such a set.
 */

import { compareIntegers, exactInteger } from "../../../base/text/integer.ts";
import type { CollectionParts } from "./collection.ts";
import { NamedCollection } from "./named-collection.ts";
import {
  EncodingFlag,
  nameHash,
  type Page,
  PageContent,
  stringBytes,
  writeString,
} from "./page.ts";
import type { Root } from "./root.ts";

/** Among more integers, halving is faster than the column of hashes. */
const WALKED_COUNT_MAX = 96;
/** So many of the longest integers fit one page. */
const SORTED_COUNT_MAX = 1024;

export class MemberSet extends NamedCollection {
  /** The index after the member of the last #search(). Only a guess for the next one. */
  #next = 0;

  constructor(parts: CollectionParts) {
    super(parts, PageContent.SET);
  }

  protected openLarge(root: Root): void {
    this.hashed.open(root.hashed, root.count);
  }

  protected fillLarge(page: Page): void {
    this.hashed.begin();
    for (let index = 0; index < page.count; index++) {
      page.readString(page.bodyAt(index));
      this.find(page.bytes, page.from, page.to);
      this.#addLarge();
    }
  }

  protected elements(): { body: Buffer; hash: number }[] {
    const elements = Array.from({ length: this.count }, (_, index) => {
      this.show(index);
      const body = Buffer.alloc(stringBytes(this.to - this.from));
      writeString(body, 0, this.bytes, this.from, this.to);
      const value = this.encoding === 0 ? exactInteger(this.bytes, this.from, this.to)! : 0;
      return { body, hash: nameHash(this.bytes, this.from, this.to), value };
    });
    if (this.encoding === 0) elements.sort((a, b) => (a.value < b.value ? -1 : 1));
    return elements;
  }

  protected showIn(page: Page, index: number): void {
    this.showString(page, page.bodyAt(index));
  }

  /** Shows an `intset` in ascending order, even if it is stored in hashed pages. REQUIRES: the command does not save it. */
  inRedisOrder(): this {
    if (this.root?.encoding === 0 && this.count <= SORTED_COUNT_MAX) this.becomeSmall();
    return this;
  }

  has(bytes: Uint8Array, start: number, end: number): boolean {
    const { page } = this;
    if (this.root !== undefined || page.encoding !== 0 || page.count <= WALKED_COUNT_MAX)
      return this.#select(bytes, start, end);
    return this.#search(bytes, start, end) >= 0;
  }

  #select(bytes: Uint8Array, start: number, end: number): boolean {
    this.find(bytes, start, end);
    return this.index >= 0;
  }

  /** Adds the member bytes[start, end); whether it is new. */
  add(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#select(bytes, start, end)) return false;
    this.makeRoom(stringBytes(end - start));
    const value = this.encoding === 0 ? exactInteger(bytes, start, end) : undefined;
    if (value === undefined) this.addEncoding(EncodingFlag.NOT_INTEGERS);
    if (this.root !== undefined) this.#addLarge();
    else this.insertName(value === undefined ? this.count : ~this.#search(bytes, start, end), 0);
    if (this.count > this.store.limits.setIntegers) this.addEncoding(EncodingFlag.LARGE);
    return true;
  }

  #addLarge(): void {
    this.hashed.put(0);
    this.hashed.settle();
    this.root!.count = this.hashed.count;
  }

  /** Returns the index of a member in a small set of integers, or the complement of the index that it would get. */
  #search(bytes: Uint8Array, start: number, end: number): number {
    const { page } = this;
    let low = 0;
    let high = page.count;
    // Members mostly come in ascending order. So the first probe follows the last search, and the second is its neighbour.
    const guess = Math.min(this.#next, high - 1);
    for (let probe = guess; low < high;) {
      const at = page.bodyAt(probe);
      const order = compareIntegers(page.bytes, at + 1, at + page.bytes[at]!, bytes, start, end);
      if (order === 0) {
        this.#next = probe + 1;
        return probe;
      }
      if (order < 0) low = probe + 1;
      else high = probe;
      const neighbour = order < 0 ? low : high - 1;
      probe = probe === guess ? neighbour : (low + high) >>> 1;
    }
    this.#next = low;
    return ~low;
  }

  /** Removes the member bytes[start, end); whether there was one. */
  remove(bytes: Uint8Array, start: number, end: number): boolean {
    if (!this.#select(bytes, start, end)) return false;
    this.removePicked();
    return true;
  }

  /** Removes the member that pick() has just shown. */
  removePicked(): void {
    if (this.root === undefined) {
      this.edit();
      this.page.remove(this.index, 1);
      return;
    }
    this.hashed.remove();
    this.root.count = this.hashed.count;
  }
}
