/**
 * A list: elements by position. A large one has a page at each end, which pushes and pops change alone, and a tree between them:
 *
 *     first page ─ ordered pages ─ last page
 *
 * Hot: pushes and pops allocate nothing unless an element is long.
 */
import { Collection, type CollectionParts, PACKED_BYTES_MAX } from "./collection.ts";
import { INLINE_BYTES_MAX, referredLength } from "./long-strings.ts";
import { LEAF_BYTES, ORDERED_BASE, OrderedPages } from "./ordered-pages.ts";
import {
  type Page,
  PageContent,
  type PagePlace,
  REFERENCE_BYTES,
  stringBytes,
  writeString,
} from "./page.ts";
import { insertInto } from "./parts.ts";
import type { ListEnd, Root } from "./root.ts";

/**
 * A push to a large list logs less than one to a page of this length. So only a list of a few elements stays in one page beyond it.
 * Tuning, not format.
 */
const PACKED_LIST_BYTES_MAX = 768;
const FEW_ELEMENTS = 4;

export class List extends Collection {
  readonly #ordered = new OrderedPages(this.pages, false);
  /** The page that #pageOf() has returned last, the position of its first element, and the changes of the pages by then. */
  #shown = this.page;
  #shownFirst = 0;
  #shownChanges = 0;

  constructor(parts: CollectionParts) {
    super(parts, PageContent.LIST);
  }

  protected openLarge(root: Root): void {
    this.#ordered.open(root.ordered, root.count - root.first.count - root.last.count);
  }

  protected fillLarge(page: Page): void {
    for (let index = 0; index < page.count; index++) {
      page.readString(page.bodyAt(index));
      this.#insertLarge(index, page.bytes, page.from, page.to);
    }
  }

  protected get largeBytes(): number {
    if (this.count >= FEW_ELEMENTS) return Infinity;
    let bytes = 0;
    for (let index = 0; index < this.count; index++) {
      const page = this.#pageOf(index);
      page.readString(page.bodyAt(index - this.#shownFirst));
      bytes += page.isReference ? referredLength(page.bytes, page.from) : page.to - page.from;
    }
    return bytes;
  }

  protected elements(): { body: Buffer; hash: number }[] {
    return Array.from({ length: this.count }, (_, index) => {
      this.show(index);
      const body = Buffer.alloc(stringBytes(this.to - this.from));
      writeString(body, 0, this.bytes, this.from, this.to);
      return { body, hash: 0 };
    });
  }

  show(index: number): void {
    if (this.root === undefined) {
      this.showString(this.page, this.page.bodyAt(index));
      return;
    }
    const page = this.#pageOf(index);
    this.showString(page, page.bodyAt(index - this.#shownFirst));
  }

  locate(index: number): PagePlace {
    if (this.root === undefined) return this.placeAt(this.page, index);
    const page = this.#pageOf(index);
    return this.placeAt(page, index - this.#shownFirst);
  }

  /** The page of a large list that has the element at `index`. */
  #pageOf(index: number): Page {
    const place = index - this.#shownFirst;
    if (place < 0 || place >= this.#shown.count || this.#shownChanges !== this.pages.changes)
      this.#turnTo(index);
    return this.#shown;
  }

  #turnTo(index: number): void {
    const { first, last, count } = this.root!;
    const treeEnd = count - last.count;
    if (index < first.count || index >= treeEnd) {
      this.#shown = this.pages.read(ORDERED_BASE + (index < first.count ? first : last).number);
      this.#shownFirst = index < first.count ? 0 : treeEnd;
    } else {
      const place = this.#ordered.at(index - first.count);
      this.#shown = place.page;
      this.#shownFirst = index - place.index;
    }
    this.#shownChanges = this.pages.changes;
  }

  /** Inserts bytes[start, end) in front of the element at `index`; at `count`: behind the last one. */
  add(index: number, bytes: Uint8Array, start: number, end: number): void {
    const size = stringBytes(end - start);
    this.makeRoom(size, this.count < 2 * FEW_ELEMENTS ? PACKED_BYTES_MAX : PACKED_LIST_BYTES_MAX);
    if (this.root !== undefined) this.#insertLarge(index, bytes, start, end);
    else writeString(this.page.bytes, this.page.insert(index, size, 0), bytes, start, end);
  }

  #insertLarge(index: number, bytes: Uint8Array, start: number, end: number): void {
    const root = this.root!;
    const { first, last, count } = root;
    const treeEnd = count - last.count;
    const isLast = index === count || index > treeEnd;
    const reference =
      end - start > INLINE_BYTES_MAX ? this.strings.write(bytes, start, end) : undefined;
    root.count++;
    if (!isLast && index > 0 && index >= first.count) {
      this.#insertInTree(index - first.count, bytes.subarray(start, end), reference);
      return;
    }
    const side = isLast ? last : first;
    if (side.number === 0) side.number = this.#ordered.take(PageContent.LIST);
    const page = this.pages.change(ORDERED_BASE + side.number);
    const size = reference === undefined ? stringBytes(end - start) : REFERENCE_BYTES;
    const at = insertInto(page, isLast ? index - treeEnd : index, size, 0);
    if (reference === undefined) writeString(page.bytes, at, bytes, start, end);
    else page.bytes.set(reference, at);
    side.count++;
    if (page.length <= LEAF_BYTES || page.count === 1) return;
    // It is full: the tree gets it, and the next push begins another one.
    this.#ordered.attach(side.number, side.count, isLast ? "last" : "first");
    side.number = side.count = 0;
  }

  #insertInTree(rank: number, element: Uint8Array, reference: Buffer | undefined): void {
    const size = reference === undefined ? stringBytes(element.length) : REFERENCE_BYTES;
    this.#ordered.insert(rank, size, (target, at) => {
      if (reference === undefined) writeString(target, at, element, 0, element.length);
      else target.set(reference, at);
    });
  }

  /** Replaces an element. As an insert, it splits a page that grows too long. */
  set(index: number, bytes: Uint8Array, start: number, end: number): void {
    this.remove(index, 1);
    this.add(index, bytes, start, end);
  }

  remove(index: number, count: number): void {
    for (let left = count; left > 0;) {
      this.saveIfMany();
      left -= this.#removeInPage(index, left);
    }
  }

  /** Removes up to `countMax` elements from `index` to the end of their page. Returns their number. */
  #removeInPage(index: number, countMax: number): number {
    const { root } = this;
    if (root === undefined) {
      this.edit();
      this.page.remove(index, countMax);
      return countMax;
    }
    const { first, last } = root;
    if (index === 0) this.#refill(first, "first");
    if (index === root.count - 1) this.#refill(last, "last");
    this.#turnTo(index);
    const page = this.#shown;
    const place = index - this.#shownFirst;
    const count = Math.min(countMax, page.count - place);
    for (let i = place; root.strings.given > 0 && i < place + count; i++) {
      page.readString(page.bodyAt(i));
      if (page.isReference) this.strings.free(page.bytes, page.from);
    }
    if (index < first.count) this.#removeAtEnd(first, place, count);
    else if (index >= root.count - last.count) this.#removeAtEnd(last, place, count);
    else this.#ordered.remove(index - first.count, count);
    root.count -= count;
    return count;
  }

  /** Gives an end that has no page the nearest one of the tree. */
  #refill(end: ListEnd, side: "first" | "last"): void {
    if (end.count === 0 && this.#ordered.count > 0) Object.assign(end, this.#ordered.detach(side));
  }

  #removeAtEnd(end: ListEnd, index: number, count: number): void {
    end.count -= count;
    if (end.count > 0) {
      this.pages.change(ORDERED_BASE + end.number).remove(index, count);
      return;
    }
    this.#ordered.release(end.number);
    end.number = 0;
  }
}
