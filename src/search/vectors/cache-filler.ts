/**
 * Fills the caches of a field in the background, from its first search on: the lists, and then the int8 vectors. It stops when memory is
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
  readonly int8Vectors: Slabs;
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
  readonly #lostCounts = { lists: 0, int8Vectors: 0 };

  constructor(field: FieldData, slabs: FieldSlabs, host: CacheHost) {
    this.#field = field;
    this.#slabs = slabs;
    this.#host = host;
  }

  /** Called for each search, with a number above its documents. */
  noteSearch(documentEnd: number): void {
    const { lists, int8Vectors } = this.#slabs;
    const lostCounts = this.#lostCounts;
    lists.noteUse();
    int8Vectors.noteUse();
    if (lists.lostCount > lostCounts.lists) this.#lists = undefined;
    if (int8Vectors.lostCount > lostCounts.int8Vectors) this.#nextDocument = 0;
    lostCounts.lists = lists.lostCount;
    lostCounts.int8Vectors = int8Vectors.lostCount;
    if (this.#lacksLists || this.#nextDocument < documentEnd) this.#host.fillLater(this.#step);
  }

  /** Frees the caches in the background. */
  release(): void {
    const dropOne = () => this.#slabs.int8Vectors.dropOne() || this.#slabs.lists.dropOne();
    if (dropOne()) this.#host.fillLater(dropOne);
  }

  get #lacksLists(): boolean {
    return this.#field.lists !== undefined && this.#lists?.length !== 0;
  }

  readonly #step = (): boolean => {
    const { parts, lists } = this.#field;
    parts.beginStep();
    this.#slabs.lists.noteUse();
    this.#slabs.int8Vectors.noteUse();
    return this.#lacksLists ? this.#fillLists(lists!) : this.#fillInt8Vectors();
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

  #fillInt8Vectors(): boolean {
    const { parts, vectors, int8Vectors, lists } = this.#field;
    const { extent, slotCount } = vectors;
    // Lists read few vectors. Int8 vectors for a small part of them would not be worth their memory.
    if (lists !== undefined && extent * int8Vectors.rowBytes > this.#host.memory.capacityBytes)
      return false;
    for (; this.#nextDocument < extent; this.#nextDocument++) {
      const document = this.#nextDocument;
      if (parts.isStepOver) return true;
      if (int8Vectors.rowOf(document) === 0 && !(this.#makeRoom() && int8Vectors.reserve(document)))
        return false;
      parts.countScan(0);
      if (!int8Vectors.lacks(document)) continue;
      const page = vectors.pageOf(document);
      for (let each = document; each <= (document | (slotCount - 1)); each++)
        if (int8Vectors.lacks(each)) int8Vectors.put(each, vectors.vectorIn(page, each));
    }
    return false;
  }
}
