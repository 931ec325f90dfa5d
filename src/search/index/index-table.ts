/** The indexes of one version of the catalog, by name and by prefix. No lookup grows with their number. */
import type { CatalogEntry, IndexDefinition } from "./catalog.ts";
import type { StoredCatalog } from "./catalog-file.ts";
import type { SearchIndex } from "./search-index.ts";

const NO_INDEXES: readonly SearchIndex[] = [];

export class IndexTable {
  readonly stored: StoredCatalog;
  readonly all: readonly SearchIndex[];
  readonly entries = new Map<string, CatalogEntry>();
  readonly byName = new Map<string, SearchIndex>();
  /** For each length that prefixes have. Made at the first write. */
  #byPrefix: (readonly [number, Map<string, SearchIndex[]>])[] | undefined = undefined;

  constructor(stored: StoredCatalog, indexFor: (definition: IndexDefinition) => SearchIndex) {
    this.stored = stored;
    for (const entry of stored.catalog) {
      this.entries.set(entry.name, entry);
      if (entry.definition !== undefined) this.byName.set(entry.name, indexFor(entry.definition));
    }
    this.all = [...this.byName.values()];
  }

  has(index: SearchIndex): boolean {
    return this.byName.get(index.definition.name) === index;
  }

  /** `name` may be an alias. */
  definitionOf(name: string): IndexDefinition | undefined {
    return this.entries.get(this.entries.get(name)?.target ?? name)?.definition;
  }

  /** Returns each index that has a prefix of the key. */
  covering(key: string): readonly SearchIndex[] {
    this.#byPrefix ??= [...this.#listPrefixes()];
    let found = NO_INDEXES;
    for (const [length, byPrefix] of this.#byPrefix) {
      const some = length > key.length ? undefined : byPrefix.get(key.slice(0, length));
      if (some !== undefined) found = found.length === 0 ? some : [...new Set([...found, ...some])];
    }
    return found;
  }

  #listPrefixes(): Map<number, Map<string, SearchIndex[]>> {
    const byLength = new Map<number, Map<string, SearchIndex[]>>();
    for (const index of this.all)
      for (const prefix of index.definition.prefixes) {
        const byPrefix = byLength.get(prefix.length) ?? new Map<string, SearchIndex[]>();
        const indexes = byPrefix.get(prefix) ?? [];
        if (indexes.at(-1) !== index) indexes.push(index);
        byLength.set(prefix.length, byPrefix.set(prefix, indexes));
      }
    return byLength;
  }
}
