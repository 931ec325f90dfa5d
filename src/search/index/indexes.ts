/**
 * The search indexes of a store. An index is data: its records are written in the unit of the document that they describe.
 *
 *     handler writes a key ─► noteWrite() ─► handler ends ─► settle() reads the key, and writes the differences ─► endUnit()
 *
 * So no handler knows of indexes. A replica only applies the records, and caches nothing of them.
 *
 * The catalog is read at its first use, and only from a log of SEARCH_FORMAT.
 */

import { assert } from "../../base/assert.ts";
import { latin1Of } from "../../base/bytes/bytes.ts";
import { SEARCH_FORMAT } from "../../base/record/formats.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import type { Records } from "../../store/records/records.ts";
import type { OpenIndexes, Store } from "../../store/store.ts";
import type { StoreParts } from "../../store/store-parts.ts";
import type { IndexHook } from "../../store/units/index-hook.ts";
import { StoreCacheHost } from "../shared/cache-host.ts";
import { SetIndexes } from "../vector-sets/set-index.ts";
import {
  definitionsOf,
  type IndexCatalog,
  type IndexDefinition,
  isDeletion,
  isExtension,
} from "./catalog.ts";
import { NO_CATALOG, readCatalog, type StoredCatalog, writeCatalog } from "./catalog-file.ts";
import { DocumentReader } from "./document-reader.ts";
import { IndexSweeps } from "./index-sweeps.ts";
import { IndexTable } from "./index-table.ts";
import { LabelIndex } from "./label-index.ts";
import { type IndexParts, SearchIndex } from "./search-index.ts";

/** Unless it says otherwise, a method works within the open unit, and no key is selected afterwards. */
class Indexes implements IndexHook {
  isWatching = false;
  hasNotes = false;
  readonly cacheHost: StoreCacheHost;
  readonly labels: LabelIndex;
  readonly vectorSets: SetIndexes;
  readonly #store: Store;
  readonly #parts: StoreParts;
  readonly #records: Records;
  readonly #indexParts: IndexParts;
  readonly #sweeps: IndexSweeps;
  readonly #onWatching: () => void;
  #cached: IndexTable | undefined = undefined;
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
      opened: new Set(),
    };
    this.vectorSets = new SetIndexes(store, this.cacheHost);
    this.labels = new LabelIndex(store, this.#indexParts, onWatching);
  }

  get hashWatcher(): IndexHook["hashWatcher"] {
    return this.labels.cache;
  }

  reset(): void {
    this.cacheHost.memory.clear();
    this.#clearNotes();
    this.labels.reset();
    if (this.#parts.log.format >= SEARCH_FORMAT) this.#install(undefined);
    else this.#load(NO_CATALOG);
  }

  maintain(): void {
    const { options } = this.#parts;
    this.cacheHost.memory.tick(options.clock.monotonicMs());
    if (this.isWatching) this.#sweep();
    if (options.isRestoring !== true) this.labels.sweep().catch((error) => options.onFatal(error));
  }

  /** Sweeps one index, or all that are due. A restore leaves that to the server. */
  #sweep(index?: SearchIndex): void {
    const { options } = this.#parts;
    if (options.isRestoring !== true)
      this.#sweeps.run(index).catch((error) => options.onFatal(error));
  }

  /** The same array as long as nothing changes. */
  get catalog(): IndexCatalog {
    return this.table.stored.catalog;
  }

  /** An index is another object after FT.ALTER. */
  get all(): readonly SearchIndex[] {
    return [...this.table.byName.values()];
  }

  named(name: string): SearchIndex | undefined {
    return this.table.byName.get(name);
  }

  get table(): IndexTable {
    if (this.#cached === undefined) this.asStored(() => this.#load(readCatalog(this.#records)));
    return this.#cached!;
  }

  #load(stored: StoredCatalog): void {
    const table = new IndexTable();
    const indexes = definitionsOf(stored.catalog).map(
      (definition) => new SearchIndex(definition, this.#indexParts),
    );
    table.change(stored, { added: stored.catalog, removed: [] }, indexes);
    this.#install(table);
  }

  /** Closes those of the former indexes that the table lacks. */
  #install(
    table: IndexTable | undefined,
    former = [...(this.#cached?.byName.values() ?? [])],
  ): void {
    const gone = former.filter((index) => !table?.has(index));
    if (gone.length > 0) this.cacheHost.dropSteps();
    for (const index of gone) {
      index.close();
      for (const field of index.vectors.values()) field.releaseCaches();
    }
    this.#cached = table;
    this.isWatching = table === undefined || table.byName.size > 0;
    if (this.isWatching) this.#onWatching();
  }

  /** Takes the entries that are newer than the known ones. Creates, extends and drops indexes accordingly. */
  merge(entries: IndexCatalog): void {
    const { table } = this;
    const before = table.stored;
    const difference = table.differenceFor(entries);
    const { added, removed } = difference;
    if (added.length === 0 && removed.length === 0) return;
    const definitions = new Map(added.map(({ name, definition }) => [name, definition]));
    this.asStored(() => {
      this.#records.isFreeing = entries.every(isDeletion);
      const stored = writeCatalog(this.#records, before, difference);
      for (const index of removed.flatMap(({ name }) => this.named(name) ?? []))
        if (!isExtension(index.definition, definitions.get(index.definition.name))) index.drop();
      this.#records.isFreeing = false;
      const indexes = definitionsOf(added).map((definition) => this.#indexFor(definition));
      const former = table.change(stored, difference, indexes);
      this.#install(table, former);
      this.#records.addUndo(() =>
        this.#install(table, table.change(before, { added: removed, removed: added }, former)),
      );
      for (const index of indexes) this.#sweep(index);
    });
  }

  #indexFor(definition: IndexDefinition): SearchIndex {
    const named = this.named(definition.name);
    const earlier = named && isExtension(named.definition, definition) ? named : undefined;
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
    if (this.#cached?.covering(key).length === 0) return;
    this.#beginNotes();
    this.#notedKeys.add(key);
  }

  noteLabels(): void {
    this.#beginNotes();
    this.labels.note();
  }

  noteDeletion(start: number, end: number): void {
    this.labels.noteDeletion(start, end);
    if (!this.isWatching || start >= SLOT_COUNT) return;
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
    this.labels.notedKeys.clear();
    this.#notedSlots = [];
  };

  settle(): void {
    // The notes may be those of a held unit that has paused.
    if (!this.#records.hasWrites) return;
    this.asStored(() => {
      this.labels.settle();
      for (const { start, end } of this.#notedSlots)
        for (const index of this.all) index.markEmptied(start, end);
      for (const key of this.#notedKeys)
        for (const index of this.table.covering(key)) {
          index.settle(key, "none");
          if (index.vectors.size > 0) this.#sweep(index);
        }
    });
    this.#clearNotes();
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
