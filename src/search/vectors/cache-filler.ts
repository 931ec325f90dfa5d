/**
 * Fills the caches of a field in the background, from its first search on: the lists, and then the sketches. It stops when memory is
 * short, and a later search has it continue. A cache that has lost a slab gets another pass. Searches replace what writes discard.
 */
import type { CacheHost } from "../shared/cache-host.ts";
import { PartNumber } from "./field-parts.ts";
import { idsOf } from "./list-pages.ts";
import { SLAB_BYTES, type Slabs } from "./slabs.ts";
import type { VectorLists } from "./vector-lists.ts";
import type { FieldData } from "./vector-search.ts";

/** The filler leaves this share of the memory to the caches that queries ask for. */
const SPARED_SHARE = 1 / 8;
const SPARED_BYTES_MAX = 16 << 20;

export interface FieldSlabs {
  readonly lists: Slabs;
  readonly sketches: Slabs;
}

export class CacheFiller {
  readonly #field: FieldData;
  readonly #slabs: FieldSlabs;
  readonly #host: CacheHost;
  /** The lists that the pass has yet to visit; undefined before it has read the directory. */
  #lists: number[] | undefined = undefined;
  #nextPage = 0;
  #nextDocument = 0;
  /** Slabs.lostCount at the start of each pass. */
  readonly #lostCounts = { lists: 0, sketches: 0 };

  constructor(field: FieldData, slabs: FieldSlabs, host: CacheHost) {
    this.#field = field;
    this.#slabs = slabs;
    this.#host = host;
  }

  /** Called for each search, with a number above its documents. */
  noteSearch(documentEnd: number): void {
    const { lists, sketches } = this.#slabs;
    const lostCounts = this.#lostCounts;
    lists.noteUse();
    sketches.noteUse();
    if (lists.lostCount > lostCounts.lists) this.#lists = undefined;
    if (sketches.lostCount > lostCounts.sketches) this.#nextDocument = 0;
    lostCounts.lists = lists.lostCount;
    lostCounts.sketches = sketches.lostCount;
    if (this.#lacksLists || this.#nextDocument < documentEnd) this.#host.fillLater(this.#step);
  }

  /** Frees the caches in the background. */
  release(): void {
    const dropOne = () => this.#slabs.sketches.dropOne() || this.#slabs.lists.dropOne();
    if (dropOne()) this.#host.fillLater(dropOne);
  }

  get #lacksLists(): boolean {
    return this.#field.lists !== undefined && this.#lists?.length !== 0;
  }

  readonly #step = (): boolean => {
    const { parts, lists } = this.#field;
    parts.beginStep();
    this.#slabs.lists.noteUse();
    this.#slabs.sketches.noteUse();
    return this.#lacksLists ? this.#fillLists(lists!) : this.#fillSketches();
  };

  #makeRoom(): boolean {
    const { memory } = this.#host;
    return memory.makeRoom(
      SLAB_BYTES + Math.min(SPARED_BYTES_MAX, memory.capacityBytes * SPARED_SHARE),
    );
  }

  #fillLists(lists: VectorLists): boolean {
    const { pages, cache } = lists;
    if (!this.#makeRoom()) return false;
    this.#lists ??=
      lists.countLists() === 0 ? [] : [...pages.pagesOf(PartNumber.DIRECTORY).flatMap(idsOf)];
    while (this.#lists.length > 0 && !this.#field.parts.isStepOver) {
      const number = this.#nextPage || (cache.head(this.#lists.at(-1)!)?.lastPage ?? 0);
      this.#nextPage = cache.page(number)?.previous ?? 0;
      if (this.#nextPage === 0) this.#lists.pop();
    }
    return true;
  }

  #fillSketches(): boolean {
    const { parts, vectors, sketches, lists } = this.#field;
    const { extent, slotCount } = vectors;
    // Lists read few vectors. Rounded vectors for a small part of them would not be worth their memory.
    if (lists !== undefined && extent * sketches.rowBytes > this.#host.memory.capacityBytes)
      return false;
    for (; this.#nextDocument < extent; this.#nextDocument++) {
      const document = this.#nextDocument;
      if (parts.isStepOver) return true;
      if (sketches.rowOf(document) === 0 && !(this.#makeRoom() && sketches.reserve(document)))
        return false;
      parts.countScan(0);
      if (!sketches.lacks(document)) continue;
      const page = vectors.pageOf(document);
      for (let each = document; each <= (document | (slotCount - 1)); each++)
        if (sketches.lacks(each)) sketches.put(each, vectors.vectorIn(page, each));
    }
    return false;
  }
}
