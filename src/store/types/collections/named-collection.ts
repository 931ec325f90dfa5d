/**
 * A collection whose elements have names: a hash, a set, or a sorted set. A small one is one page; the elements of a large one are
 * found by name in hashed pages.
 *
 * Hot: allocates nothing unless a name is long.
 */
import { Collection, type CollectionParts } from "./collection.ts";
import { HashedPages, type HashedPlace, reverseBits } from "./hashed-pages.ts";
import { INLINE_BYTES_MAX } from "./long-strings.ts";
import {
  NO_BYTES,
  nameHash,
  type Page,
  type PageContent,
  type PagePlace,
  stringBytes,
  writeString,
} from "./page.ts";

export abstract class NamedCollection extends Collection {
  protected readonly hashed: HashedPages;
  /** The selected name. */
  protected name: Uint8Array = NO_BYTES;
  protected nameStart = 0;
  protected nameEnd = 0;
  #nameHash = 0;
  /** Its place in its page; −1: there is no such element. */
  protected index = -1;

  constructor(parts: CollectionParts, content: PageContent) {
    super(parts, content);
    this.hashed = new HashedPages(this.pages, this.strings, content, () => this.root!.ordered);
  }

  /** Shows the element at `index` of a page. */
  protected abstract showIn(page: Page, index: number): void;

  protected get largeBytes(): number {
    const { hashed, strings } = this.root!;
    return hashed.bytes + strings.given * INLINE_BYTES_MAX;
  }

  protected override get needsSweep(): boolean {
    return this.hashed.hasPagesToJoin || super.needsSweep;
  }

  override sweep(): boolean {
    if (super.sweep()) return true;
    if (!this.hashed.sweep()) return false;
    this.save();
    return true;
  }

  /** Selects the name bytes[start, end), and returns its page. Borrows the name. */
  protected find(bytes: Uint8Array, start: number, end: number): Page {
    this.name = bytes;
    this.nameStart = start;
    this.nameEnd = end;
    if (this.root === undefined) {
      this.#nameHash = nameHash(bytes, start, end) | 0;
      this.index = this.page.find(bytes, start, end, this.#nameHash);
      return this.page;
    }
    const page = this.hashed.select(bytes, start, end);
    this.index = this.hashed.index;
    return page;
  }

  /** The name stays selected. */
  protected override becomeLarge(): void {
    const { name, nameStart, nameEnd } = this;
    super.becomeLarge();
    this.find(name, nameStart, nameEnd);
  }

  /** Inserts the selected name into a small collection. Returns where the caller writes `restBytes` behind it. */
  protected insertName(index: number, restBytes: number): number {
    const { name, nameStart, nameEnd, page } = this;
    const at = page.insert(index, stringBytes(nameEnd - nameStart) + restBytes, this.#nameHash);
    this.index = index;
    return writeString(page.bytes, at, name, nameStart, nameEnd);
  }

  /** Shows the element at `index`: quick for ascending ones. */
  show(index: number): void {
    if (this.root === undefined) {
      this.showIn(this.page, index);
      return;
    }
    const place = this.hashed.at(index);
    this.showIn(place.page, place.index);
  }

  locate(index: number): PagePlace {
    return this.root === undefined ? this.placeAt(this.page, index) : this.hashed.at(index);
  }

  /** Where show() is in a large collection: another object that shows it can go on from there. */
  get place(): HashedPlace {
    return this.hashed.place;
  }

  set place(place: HashedPlace) {
    this.hashed.place = place;
  }

  /** Shows any element. */
  pick(random: () => number): void {
    if (this.root === undefined) {
      this.index = (random() * this.count) | 0;
      this.showIn(this.page, this.index);
      return;
    }
    const place = this.hashed.pick(random);
    this.showIn(place.page, place.index);
  }

  /** The cursor at which a scan reaches the shown element; undefined in a small collection, which a scan shows whole. */
  get scanPosition(): number | undefined {
    if (this.root === undefined) return undefined;
    return reverseBits(this.hashed.hashOf(this.bytes, this.from, this.to));
  }

  /** Shows the elements of one page to `visit`. Returns the cursor of the next page; 0: it was the last. */
  scan(cursor: number, visit: () => void): number {
    if (this.root === undefined) {
      for (let index = 0; index < this.count; index++) {
        this.show(index);
        visit();
      }
      return 0;
    }
    const { number, next } = this.hashed.scan(cursor);
    this.hashed.visitChain(number, (page, index) => {
      this.showIn(page, index);
      visit();
    });
    return next;
  }
}
