/** The catalog in memory, with its indexes by name and by prefix. A lookup or a change visits no other index. */
import {
  type CatalogDifference,
  type CatalogEntry,
  type CatalogExcerpt,
  changedCatalog,
  changedSize,
  DELETIONS_MAX,
  type IndexCatalog,
  type IndexDefinition,
  isDeletion,
  isNewer,
  newestOfNames,
} from "./catalog.ts";
import { NO_CATALOG, type StoredCatalog } from "./catalog-file.ts";
import type { SearchIndex } from "./search-index.ts";

const NO_INDEXES: readonly SearchIndex[] = [];

export class IndexTable {
  stored = NO_CATALOG;
  readonly byName = new Map<string, SearchIndex>();
  readonly #entries = new Map<string, CatalogEntry>();
  /** For each length that prefixes have. */
  readonly #byPrefix: (readonly [number, Map<string, SearchIndex[]>])[] = [];

  has(index: SearchIndex): boolean {
    return this.byName.get(index.definition.name) === index;
  }

  /** `name` may be an alias. */
  definitionOf(name: string): IndexDefinition | undefined {
    return this.#entries.get(this.#entries.get(name)?.target ?? name)?.definition;
  }

  /** Returns the entries with these names, the indexes that they stand for, and all aliases of those. */
  excerptOf(names: readonly string[]): CatalogExcerpt {
    const { catalog, size } = this.stored;
    const wanted = names
      .filter((name) => this.#entries.has(name))
      .map((name) => this.#entries.get(name)!.target ?? name);
    const isWanted = ({ name, target }: CatalogEntry) =>
      wanted.includes(name) || (target !== undefined && wanted.includes(target));
    const entries = wanted.length === 0 ? [] : catalog.filter(isWanted);
    return {
      entries,
      rest: changedSize(size, { added: [], removed: entries }),
      stamp: catalog[0]?.stamp ?? 0,
    };
  }

  /** Returns each index that has a prefix of the key. The result is valid until the next change. */
  covering(key: string): readonly SearchIndex[] {
    let found = NO_INDEXES;
    for (const [length, byPrefix] of this.#byPrefix) {
      const some = length > key.length ? undefined : byPrefix.get(key.slice(0, length));
      if (some !== undefined) found = found.length === 0 ? some : [...new Set([...found, ...some])];
    }
    return found;
  }

  /** Returns the change that leads to newestEntries() of the catalog and the offered entries. */
  differenceFor(offered: IndexCatalog): CatalogDifference {
    const { catalog, size } = this.stored;
    const added = newestOfNames(
      offered.filter((entry) => isNewer(entry, this.#entries.get(entry.name))),
    );
    const removed = added.flatMap(({ name }) => this.#entries.get(name) ?? []);
    const difference = { added, removed };
    if (changedSize(size, difference).deletionCount <= DELETIONS_MAX) return difference;
    const forgotten = new Set(
      changedCatalog(catalog, difference).filter(isDeletion).slice(DELETIONS_MAX),
    );
    return {
      added: added.filter((entry) => !forgotten.delete(entry)),
      removed: [...removed, ...forgotten],
    };
  }

  /** `indexes` are those of the added entries. Returns those of the removed ones. */
  change(
    stored: StoredCatalog,
    { added, removed }: CatalogDifference,
    indexes: readonly SearchIndex[],
  ): SearchIndex[] {
    const former = removed.flatMap(({ name }) => this.byName.get(name) ?? []);
    this.stored = stored;
    for (const { name } of removed) this.#entries.delete(name);
    for (const entry of added) this.#entries.set(entry.name, entry);
    for (const index of former) this.#remove(index);
    for (const index of indexes) this.#add(index);
    return former;
  }

  #add(index: SearchIndex): void {
    this.byName.set(index.definition.name, index);
    for (const prefix of new Set(index.definition.prefixes)) {
      const [, byPrefix] = this.#byPrefix[this.#placeFor(prefix)]!;
      if (!byPrefix.has(prefix)) byPrefix.set(prefix, []);
      byPrefix.get(prefix)!.push(index);
    }
  }

  #remove(index: SearchIndex): void {
    this.byName.delete(index.definition.name);
    for (const prefix of new Set(index.definition.prefixes)) {
      const place = this.#placeFor(prefix);
      const [, byPrefix] = this.#byPrefix[place]!;
      const indexes = byPrefix.get(prefix)!;
      indexes.splice(indexes.indexOf(index), 1);
      if (indexes.length === 0) byPrefix.delete(prefix);
      if (byPrefix.size === 0) this.#byPrefix.splice(place, 1);
    }
  }

  /** Adds the length of the prefix if it is new. */
  #placeFor(prefix: string): number {
    const place = this.#byPrefix.findIndex(([length]) => length === prefix.length);
    return place >= 0 ? place : this.#byPrefix.push([prefix.length, new Map()]) - 1;
  }
}
