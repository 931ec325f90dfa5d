/**
 * The definitions of search indexes, and their aliases. All texts of search have one character per byte.
 *
 * Each name has one entry. Replica sets exchange their entries, and the highest stamp wins. An entry with neither a definition nor a
 * target is a deletion.
 */
import { CommandError } from "../../base/reply-errors.ts";
import type { Language } from "../text/stems.ts";
import type { VectorSpec } from "../vectors/vector-spec.ts";

export const FIELDS_MAX = 256;
export const WEIGHT_MAX = 1e6;
const INDEXES_MAX = 4096;
/** FLUSHALL deletes all indexes at once. Another set would bring back each one whose deletion is forgotten. */
export const DELETIONS_MAX = INDEXES_MAX + 256;
const CATALOG_BYTES_MAX = 8 << 20;

/** In the order of FT.INFO. */
export const FIELD_FLAGS = [
  "CASESENSITIVE",
  "SORTABLE",
  "UNF",
  "NOSTEM",
  "NOINDEX",
  "WITHSUFFIXTRIE",
  "INDEXEMPTY",
  "INDEXMISSING",
] as const;
export type FieldFlag = (typeof FIELD_FLAGS)[number];

export interface VectorSettings extends VectorSpec {
  /** M and EF_CONSTRUCTION, which only FT.INFO uses. */
  readonly links: number;
  readonly efConstruction: number;
  readonly efRuntime: number;
}

export type FieldKind =
  | { readonly type: "TEXT"; readonly weight: number }
  | { readonly type: "TAG"; readonly separator: string }
  | { readonly type: "VECTOR"; readonly vector: VectorSettings }
  | { readonly type: "NUMERIC" | "GEO" };

export type IndexField = FieldKind & {
  /** Its place in the schema. */
  readonly number: number;
  /** A field of a hash, or a path. */
  readonly identifier: string;
  /** Its name in queries. */
  readonly name: string;
  readonly flags: readonly FieldFlag[];
  /** SCORE_FIELD is stored as a NUMERIC field with the number 0, which users do not see. */
  readonly isScore?: true;
};

export interface DocumentFilter {
  readonly source: string;
  readonly properties: readonly {
    readonly name: string;
    readonly identifier: string;
    readonly isNumeric: boolean;
  }[];
}

export interface IndexDefinition {
  readonly name: string;
  /** The stamp of FT.CREATE. It tells the index from an earlier one with its name. */
  readonly created: number;
  readonly isJson: boolean;
  readonly prefixes: readonly string[];
  readonly score: number;
  readonly filter?: DocumentFilter;
  /** Undefined for English. */
  readonly language?: Language;
  /** Undefined for the default list. */
  readonly stopWords?: readonly string[];
  /** Whether documents that are older than the index or one of its fields may be left out. */
  readonly skipsScan: boolean;
  readonly fields: readonly IndexField[];
  /** The arguments after the name with which FT.CREATE would make this index. */
  readonly source: readonly string[];
}

export interface CatalogEntry {
  readonly name: string;
  readonly stamp: number;
  readonly definition?: IndexDefinition;
  /** The index that an alias stands for. */
  readonly target?: string;
}

export type IndexCatalog = readonly CatalogEntry[];

/** A changed entry is in both lists. */
export interface CatalogDifference {
  readonly added: IndexCatalog;
  readonly removed: IndexCatalog;
}

export interface CatalogSize {
  readonly indexCount: number;
  readonly deletionCount: number;
  readonly bytes: number;
}

export const NO_SIZE: CatalogSize = { indexCount: 0, deletionCount: 0, bytes: 0 };

/** The part of a catalog that one command needs. */
export interface CatalogExcerpt {
  readonly entries: IndexCatalog;
  /** The size of all other entries. */
  readonly rest: CatalogSize;
  /** The highest stamp of the catalog. */
  readonly stamp: number;
}

export function isDeletion({ definition, target }: CatalogEntry): boolean {
  return definition === undefined && target === undefined;
}

export function definitionsOf(catalog: IndexCatalog): IndexDefinition[] {
  return catalog.flatMap(({ definition }) => definition ?? []);
}

/** Returns each index with its aliases, and the arguments of FT.CREATE after its name. */
export function creationsOf(catalog: IndexCatalog) {
  return definitionsOf(catalog).map(({ name, source }) => ({
    name,
    // The documents are there before such a copy of the index.
    words: source.filter(
      (word, at) =>
        !/^skipinitialscan$/i.test(word) ||
        source.slice(0, at).some((each) => /^schema$/i.test(each)),
    ),
    aliases: catalog.filter(({ target }) => target === name).map((alias) => alias.name),
  }));
}

/** `name` may be an alias. */
export function findDefinition(catalog: IndexCatalog, name: string): IndexDefinition | undefined {
  const entry = catalog.find((each) => each.name === name);
  return entry?.definition ?? catalog.find((each) => each.name === entry?.target)?.definition;
}

export function findField({ fields }: IndexDefinition, name: string): IndexField | undefined {
  return fields.find((field) => field.name === name && !field.isScore);
}

export function scoreFieldOf({ fields }: IndexDefinition): IndexField | undefined {
  return fields[0]?.isScore ? fields[0] : undefined;
}

export function coversKey({ prefixes }: IndexDefinition, key: string): boolean {
  for (const prefix of prefixes) if (key.startsWith(prefix)) return true;
  return false;
}

/** Returns true if `later` is the index `earlier`, with any number of further fields. */
export function isExtension(earlier: IndexDefinition, later: IndexDefinition | undefined): boolean {
  if (later === undefined || later === earlier) return later === earlier;
  const fields = later.fields.slice(0, earlier.fields.length);
  const { source, skipsScan } = earlier;
  return Bun.deepEquals(earlier, { ...later, fields, source, skipsScan });
}

function newestFirst(left: CatalogEntry, right: CatalogEntry): number {
  return right.stamp - left.stamp || (JSON.stringify(left) < JSON.stringify(right) ? -1 : 1);
}

export function isNewer(entry: CatalogEntry, known: CatalogEntry | undefined): boolean {
  return known === undefined || (!Bun.deepEquals(entry, known) && newestFirst(entry, known) < 0);
}

/** Returns one entry for each name, the newest first. */
export function newestOfNames(entries: IndexCatalog): IndexCatalog {
  const names = new Set<string>();
  return entries.toSorted(newestFirst).filter(({ name }) => !names.has(name) && names.add(name));
}

/** The result is the same in whatever order, and however often, the entries come. */
export function newestEntries(entries: IndexCatalog): IndexCatalog {
  let deletions = 0;
  return newestOfNames(entries).filter(
    (entry) => !isDeletion(entry) || deletions++ < DELETIONS_MAX,
  );
}

/** REQUIRES: the catalog and the added entries have the newest first, as the result has. */
export function changedCatalog(
  catalog: IndexCatalog,
  { added, removed }: CatalogDifference,
): IndexCatalog {
  const gone = new Set(removed);
  const kept = gone.size === 0 ? catalog : catalog.filter((entry) => !gone.has(entry));
  const first: CatalogEntry[] = [];
  let at = 0;
  for (const entry of added) {
    while (at < kept.length && newestFirst(kept[at]!, entry) < 0) first.push(kept[at++]!);
    first.push(entry);
  }
  return first.concat(kept.slice(at));
}

const entryBytes = new WeakMap<CatalogEntry, number>();

function bytesOfEntry(entry: CatalogEntry): number {
  const bytes = entryBytes.get(entry) ?? JSON.stringify(entry).length;
  entryBytes.set(entry, bytes);
  return bytes;
}

export function changedSize(size: CatalogSize, { added, removed }: CatalogDifference): CatalogSize {
  const growthOf = (measure: (entry: CatalogEntry) => number) =>
    added.reduce((sum, entry) => sum + measure(entry), 0) -
    removed.reduce((sum, entry) => sum + measure(entry), 0);
  return {
    indexCount: size.indexCount + growthOf(({ definition }) => Number(definition !== undefined)),
    deletionCount: size.deletionCount + growthOf((entry) => Number(isDeletion(entry))),
    bytes: size.bytes + growthOf(bytesOfEntry),
  };
}

/** Throws a CommandError if a command may not make the catalog so large. `rest` is the size of its other entries. */
export function checkCatalog(entries: IndexCatalog, rest = NO_SIZE): void {
  const { indexCount, bytes } = changedSize(rest, { added: entries, removed: [] });
  if (indexCount > INDEXES_MAX)
    throw new CommandError(`ERR there are at most ${INDEXES_MAX} indexes: drop one first`);
  if (bytes > CATALOG_BYTES_MAX)
    throw new CommandError(
      `ERR all definitions and aliases together have at most ${CATALOG_BYTES_MAX} bytes: drop some first`,
    );
}
