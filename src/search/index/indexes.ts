/**
 * The search indexes of a store. An index is data: its records are written in the unit of the document that they describe.
 *
 *     handler writes a key ─► noteWrite() ─► handler ends ─► settle() reads the key, and writes the differences ─► endUnit()
 *
 * So no handler knows of indexes. A replica only applies the records, and caches nothing of them.
 *
 * The catalog is JSON in the parts of the system key `indexes`. It is read at its first use, and only from a log of SEARCH_FORMAT.
 */
import { assert } from "../../base/assert.ts";
import { latin1Of } from "../../base/bytes/bytes.ts";
import { SEARCH_FORMAT } from "../../base/record/formats.ts";
import type { Records } from "../../store/records/records.ts";
import type { OpenIndexes, Store } from "../../store/store.ts";
import type { StoreParts } from "../../store/store-parts.ts";
import type { IndexHook } from "../../store/units/index-hook.ts";
import { StoreCacheHost } from "../shared/cache-host.ts";

import {
  coversKey,
  definitionsOf,
  formatOfEntries,
  type IndexCatalog,
  type IndexDefinition,
  isDeletion,
  isExtension,
  newestEntries,
} from "./catalog.ts";
import { DocumentReader } from "./document-reader.ts";
import { IndexSweeps } from "./index-sweeps.ts";
import { PartFile } from "./part-file.ts";
import { type IndexParts, SearchIndex } from "./search-index.ts";

const CATALOG_KEY = "indexes";
const CATALOG_PART_BYTES = 16_384;

interface Loaded {
  readonly catalog: IndexCatalog;
  readonly indexes: readonly SearchIndex[];
}

/** Unless it says otherwise, a method works within the open unit, and no key is selected afterwards. */
class Indexes implements IndexHook {
  isWatching = false;
  hasNotes = false;
  readonly cacheHost: StoreCacheHost;
  readonly #store: Store;
  readonly #parts: StoreParts;
  readonly #records: Records;
  readonly #indexParts: IndexParts;
  readonly #sweeps: IndexSweeps;
  readonly #onWatching: () => void;
  #cached: Loaded | undefined = undefined;
  readonly #notedKeys = new Set<string>();
  #notedSlots: { readonly start: number; readonly end: number }[] = [];

  constructor(store: Store, parts: StoreParts, records: Records, onWatching: () => void) {
    this.#store = store;
    this.#parts = parts;
    this.#records = records;
    this.#onWatching = onWatching;
    this.#sweeps = new IndexSweeps(store, this);
    this.cacheHost = new StoreCacheHost(store, records, (error) => parts.options.onFatal(error));
    this.#indexParts = {
      cacheHost: this.cacheHost,
      records,
      reader: new DocumentReader(records, store),
      moves: parts.slotMoves,
      limits: store,
    };
  }

  reset(): void {
    this.cacheHost.memory.clear();
    this.#clearNotes();
    this.#install(
      this.#parts.log.format >= SEARCH_FORMAT ? undefined : { catalog: [], indexes: [] },
    );
  }

  /** A restore leaves the sweeps to the server. */
  maintain(): void {
    const { options } = this.#parts;
    this.cacheHost.memory.tick(options.clock.monotonicMs());
    if (this.isWatching && options.isRestoring !== true)
      this.#sweeps.run().catch((error) => options.onFatal(error));
  }

  /** The same array as long as nothing changes. */
  get catalog(): IndexCatalog {
    return this.#loaded.catalog;
  }

  /** An index is another object after FT.ALTER. */
  get all(): readonly SearchIndex[] {
    return this.#loaded.indexes;
  }

  named(name: string): SearchIndex | undefined {
    return this.all.find(({ definition }) => definition.name === name);
  }

  get #loaded(): Loaded {
    if (this.#cached === undefined) this.asStored(() => this.#load());
    return this.#cached!;
  }

  #load(): void {
    const file = new PartFile(this.#records, CATALOG_KEY);
    let text = "";
    for (let number = 0, part = file.read(0); part !== undefined; part = file.read(++number))
      text += latin1Of(part, 0, part.length);
    const catalog: IndexCatalog = text === "" ? [] : JSON.parse(text);
    const indexes = definitionsOf(catalog).map((each) => new SearchIndex(each, this.#indexParts));
    this.#install({ catalog, indexes });
  }

  #install(loaded: Loaded | undefined): void {
    const gone = this.#cached?.indexes.filter((index) => !loaded?.indexes.includes(index)) ?? [];
    if (gone.length > 0) this.cacheHost.dropSteps();
    for (const index of gone) {
      index.forget();
      for (const field of index.vectors.values()) field.releaseCaches();
    }
    this.#cached = loaded;
    this.isWatching = loaded === undefined || loaded.indexes.length > 0;
    if (this.isWatching) this.#onWatching();
  }

  /** Takes the entries that are newer than the known ones. Creates, extends and drops indexes accordingly. */
  merge(entries: IndexCatalog): void {
    const before = this.#loaded;
    const catalog = newestEntries([...before.catalog, ...entries]);
    if (Bun.deepEquals(catalog, before.catalog)) return;
    const definitions = definitionsOf(catalog);
    this.#records.raiseFormat(formatOfEntries(entries));
    this.asStored(() => {
      this.#records.isFreeing = entries.every(isDeletion);
      this.#writeCatalog(catalog);
      for (const index of before.indexes)
        if (!definitions.some((each) => isExtension(index.definition, each))) index.drop();
      this.#records.isFreeing = false;
      this.#install({ catalog, indexes: definitions.map((each) => this.#indexFor(each)) });
      this.#records.addUndo(() => this.#install(before));
    });
    this.maintain();
  }

  #writeCatalog(catalog: IndexCatalog): void {
    const text = Buffer.from(JSON.stringify(catalog), "latin1");
    const file = new PartFile(this.#records, CATALOG_KEY);
    file.create();
    for (let at = 0; at < text.length; at += CATALOG_PART_BYTES)
      file.write(at / CATALOG_PART_BYTES, text.subarray(at, at + CATALOG_PART_BYTES));
  }

  #indexFor(definition: IndexDefinition): SearchIndex {
    const earlier = this.all.find((each) => isExtension(each.definition, definition));
    if (earlier?.definition.fields.length === definition.fields.length) return earlier;
    const index = new SearchIndex(definition, this.#indexParts);
    if (earlier === undefined) index.create();
    else index.addFields(earlier.definition.fields.length);
    return index;
  }

  /** Each replica set gets its own FLUSHALL, and makes the same deletions of it. So none of them drops a later index. */
  dropAll(): void {
    const entries = this.catalog.filter((entry) => !isDeletion(entry));
    this.merge(entries.map(({ name, stamp }) => ({ name, stamp: stamp + 1 })));
  }

  noteWrite(bytes: Uint8Array, start: number, end: number): void {
    const key = latin1Of(bytes, start, end);
    if (this.#cached?.indexes.some(({ definition }) => coversKey(definition, key)) === false)
      return;
    this.#beginNotes();
    this.#notedKeys.add(key);
  }

  noteDeletion(start: number, end: number): void {
    if (!this.isWatching) return;
    this.#beginNotes();
    this.#notedSlots.push({ start, end });
  }

  #beginNotes(): void {
    if (!this.hasNotes) this.#records.addUndo(this.#clearNotes);
    this.hasNotes = true;
  }

  readonly #clearNotes = (): void => {
    this.hasNotes = false;
    this.#notedKeys.clear();
    this.#notedSlots = [];
  };

  settle(): void {
    // The notes may be those of a held unit that has paused.
    if (!this.#records.hasWrites) return;
    let needsSweep = false;
    this.asStored(() => {
      for (const index of this.all) {
        for (const { start, end } of this.#notedSlots) index.markEmptied(start, end);
        for (const key of this.#notedKeys) {
          if (!coversKey(index.definition, key)) continue;
          index.settle(key, "none");
          needsSweep ||= index.vectors.size > 0;
        }
      }
    });
    this.#clearNotes();
    if (needsSweep) this.maintain();
  }

  /** The highest stamp of the catalog. */
  get stamp(): number {
    return this.catalog[0]?.stamp ?? 0;
  }

  get notedKeys(): string[] {
    return [...this.#notedKeys];
  }

  readArrivals(keys: readonly string[], hasWholePages: boolean): Promise<void> {
    return this.#sweeps.settleAll(keys, hasWholePages ? "all" : "packed");
  }

  /** Runs `action` on the keys as they are stored: nothing has expired, and no lookup counts as a use. */
  asStored(action: () => void): void {
    const records = this.#records;
    const { work } = this.#store;
    const { space, uses } = records;
    const { findsExpired } = work;
    work.findsExpired = true;
    records.uses = undefined;
    try {
      action();
    } finally {
      work.findsExpired = findsExpired;
      records.uses = uses;
      records.space = space;
    }
  }
}

export const openIndexes: OpenIndexes = (...parts) => new Indexes(...parts);

export function indexesOf({ indexes }: { readonly indexes: IndexHook }): Indexes {
  assert(indexes instanceof Indexes, "a store with another hook for indexes");
  return indexes;
}
