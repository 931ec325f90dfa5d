/**
 * The heads and pages of lists in the kernels' memory, where they are scanned in place. A part that finds no room in the cache passes
 * through an area. So a search takes the same course, whatever is cached.
 *
 * Each part is cached by itself: after a write, only the written page is read again.
 */
import { copyBytes } from "../../base/bytes/bytes.ts";
import { DAMAGED_FIELD, type FieldParts, linked } from "./field-parts.ts";
import { Area, kernels } from "./kernels.ts";
import type { ListPages } from "./list-pages.ts";
import { SLAB_BYTES, type Slabs } from "./slabs.ts";

/** The objects of one cached part. */
const ENTRY_BYTES = 160;
/** A longer list has no layout, so its scan can pause. */
const LAYOUT_PAGES_MAX = 32;

interface LoadedPart {
  /** The address of the centre or of the blocks, valid until the next use of a part. */
  at: number;
}

export interface LoadedHead extends LoadedPart {
  readonly lastPage: number;
  /** The result of layoutOf(), until a page of the list leaves the cache. */
  layout: number[] | undefined;
}

export interface LoadedPage extends LoadedPart {
  readonly list: number;
  readonly previous: number;
  readonly end: number;
  readonly count: number;
}

interface CellSlab {
  readonly at: number;
  /** The part in each cell, or 0. */
  readonly numbers: Uint32Array;
}

/** Parts of one kind, in cells of one length. */
class Cells<Part extends LoadedPart> {
  readonly parts = new Map<number, Part>();
  onDiscard: ((part: Part) => void) | undefined = undefined;
  readonly #slabs: Slabs;
  readonly #cellBytes: number;
  readonly #cellCount: number;
  readonly #byAddress = new Map<number, CellSlab>();
  readonly #withRoom = new Set<CellSlab>();

  constructor(slabs: Slabs, cellBytes: number) {
    this.#slabs = slabs;
    this.#cellBytes = cellBytes;
    this.#cellCount = Math.floor(SLAB_BYTES / cellBytes);
  }

  /** Copies bytes[start…] into a cell, and points the part there. Without a cell they go where the part points. */
  load(number: number, part: Part, bytes: Uint8Array, start: number): Part {
    const slab = this.#slabs.mayFill ? this.#findRoom() : undefined;
    if (slab !== undefined) {
      const cell = slab.numbers.indexOf(0);
      slab.numbers[cell] = number;
      if (!slab.numbers.includes(0, cell)) this.#withRoom.delete(slab);
      part.at = (slab.at + cell * this.#cellBytes) | 0;
      this.parts.set(number, part);
    }
    copyBytes(bytes, start, bytes.length, kernels().bytes, part.at);
    return part;
  }

  #findRoom(): CellSlab | undefined {
    for (const slab of this.#withRoom) return slab;
    const at = this.#slabs.take(this.#cellCount * ENTRY_BYTES, (address) => this.#lose(address));
    if (at === undefined) return undefined;
    const slab = { at, numbers: new Uint32Array(this.#cellCount) };
    this.#byAddress.set(at, slab);
    this.#withRoom.add(slab);
    return slab;
  }

  #lose(at: number): void {
    const slab = this.#byAddress.get(at)!;
    for (const number of slab.numbers) this.discard(number);
    this.#byAddress.delete(at);
    this.#withRoom.delete(slab);
  }

  discard(number: number): void {
    const part = this.parts.get(number);
    if (part === undefined) return;
    const offset = part.at % SLAB_BYTES;
    const slab = this.#byAddress.get(part.at - offset)!;
    slab.numbers[offset / this.#cellBytes] = 0;
    this.#withRoom.add(slab);
    this.parts.delete(number);
    this.onDiscard?.(part);
  }
}

/** Its reads are those of ListPages. */
export class ListCache {
  readonly #parts: FieldParts;
  readonly #stored: ListPages;
  readonly #heads: Cells<LoadedHead>;
  readonly #pages: Cells<LoadedPage>;

  constructor(parts: FieldParts, stored: ListPages, slabs: Slabs) {
    this.#parts = parts;
    this.#stored = stored;
    this.#heads = new Cells(slabs, stored.pointBytes);
    this.#pages = new Cells(slabs, stored.blocksBytesMax);
    this.#pages.onDiscard = ({ list }) => {
      const head = this.#heads.parts.get(list);
      if (head !== undefined) head.layout = undefined;
    };
    parts.onChange = (number) => {
      this.#heads.discard(number);
      this.#pages.discard(number);
    };
  }

  head(list: number): LoadedHead | undefined {
    this.#parts.countScan(this.#stored.pointBytes);
    return this.#heads.parts.get(list) ?? this.#loadHead(list);
  }

  page(number: number): LoadedPage | undefined {
    if (number === 0) return undefined;
    this.#parts.countScan(this.#stored.blocksBytesMax);
    return this.#pages.parts.get(number) ?? this.#loadPage(number);
  }

  lastPage({ lastPage }: LoadedHead): LoadedPage | undefined {
    return lastPage === 0 ? undefined : linked(this.page(lastPage));
  }

  pageBefore({ previous, end, count }: LoadedPage): LoadedPage | undefined {
    const page = this.page(previous);
    if ((page?.end ?? 0) !== end - count) throw DAMAGED_FIELD;
    return page;
  }

  /**
   * Returns the address and the count of each page in turn, if the list is short and all its pages are cached. That saves a large
   * field several misses of the processor's cache for each page (`bench vectors --parts large`).
   */
  layoutOf(head: LoadedHead): readonly number[] | undefined {
    head.layout ??= this.#findLayout(head);
    this.#parts.countScan(((head.layout?.length ?? 0) >> 1) * this.#stored.blocksBytesMax);
    return head.layout;
  }

  #findLayout({ lastPage }: LoadedHead): number[] | undefined {
    const layout = [];
    let page = this.#pages.parts.get(lastPage);
    while (page !== undefined && layout.length < 2 * LAYOUT_PAGES_MAX) {
      const { at, count, end, previous } = page;
      layout.push(at, count);
      if (previous === 0 && end === count) return layout;
      page = this.#pages.parts.get(previous);
      // pageBefore() reports the damage.
      if (page?.end !== end - count) break;
    }
    return undefined;
  }

  #loadHead(list: number): LoadedHead | undefined {
    const head = this.#stored.head(list);
    if (head === undefined) return undefined;
    return this.#heads.load(
      list,
      { at: Area.RIGHT, lastPage: head.lastPage, layout: undefined },
      head.centre,
      0,
    );
  }

  #loadPage(number: number): LoadedPage | undefined {
    const page = this.#stored.page(number);
    if (page === undefined) return undefined;
    const { list, previous, end, count, codes } = page;
    return this.#pages.load(
      number,
      { at: Area.PAGE, list, previous, end, count },
      codes.bytes,
      codes.start,
    );
  }
}
