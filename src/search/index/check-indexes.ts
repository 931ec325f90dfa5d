/**
 * Compares each search index with its documents, in both directions. It needs lookups, so it works on an open store, after the
 * check of the files. Work that the sweeps have yet to do is no damage.
 */

import { AssertionError } from "../../base/assert.ts";
import { REDIS8_FORMAT, SERIES_FORMAT } from "../../base/record/formats.ts";
import { Refusal } from "../../base/reply-errors.ts";
import type { Databases } from "../../store/keyspace/databases.ts";
import type { Keyspace } from "../../store/keyspace/keyspace.ts";
import { NO_BYTES, PageContent } from "../../store/types/collections/page.ts";
import { parsePath } from "../../store/types/json/path.ts";
import { FILLED } from "../../store/types/trees/index-root.ts";
import type { VectorSet } from "../../store/types/vector-sets/vector-set.ts";
import type { IndexHook } from "../../store/units/index-hook.ts";
import { problemOfSet } from "../vector-sets/check-sets.ts";
import { coversKey } from "./catalog.ts";
import {
  DocumentEntry,
  type DocumentHead,
  ifFitting,
  readIndexed,
  SURE_TERMS_MAX,
} from "./document-entry.ts";
import { nameInSlot } from "./index-trees.ts";
import { indexesOf } from "./indexes.ts";
import { type SearchIndex, termsOfHead } from "./search-index.ts";
import { EMPTIED, exactRange, FREE } from "./terms.ts";

const SCANNED_KEYS = 256;
const SHOWN_KEY_BYTES = 80;
const MISSING_SERIES_MAX = 20;
const DAMAGED_LABELS = "the index of labels is damaged";
const NEW_SET = "Restore the key from a backup, or delete it";
const NEW_LABELS = "Run dkv export, and import its file into a new server or cluster";

/** REQUIRES: nothing writes, and no read is interrupted. */
interface CheckedStore {
  database: number;
  readonly databases: Databases;
  readonly log: { readonly format: number };
  readonly nowMs: number;
  readonly indexes: IndexHook;
  readonly keyspace: Keyspace;
  readonly vectorSet: VectorSet;
  select(bytes: Uint8Array, start: number, end: number): void;
  runUnit(action: () => void): Promise<void>;
}

class Mismatch extends Error {}

function ensure(isRight: boolean, problem: string, key?: string): void {
  if (!isRight)
    throw new Mismatch(
      key === undefined ? problem : `${problem} ${JSON.stringify(key.slice(0, SHOWN_KEY_BYTES))}`,
    );
}

/** Returns the first problem of each index. */
export async function checkIndexes(store: CheckedStore): Promise<string[]> {
  const problems: string[] = [];
  let indexes: readonly SearchIndex[] = [];
  await store.runUnit(() => {
    indexes = indexesOf(store).all;
  });
  const reportAs = (title: string, advice?: string) => (error: Error) => {
    if (![Mismatch, Refusal, AssertionError].some((kind) => error instanceof kind)) throw error;
    // The advice within a Refusal is for a search index.
    const cause = error instanceof Refusal ? "it cannot be read" : error.message;
    problems.push(`${title}: ${advice === undefined ? error.message : `${cause}. ${advice}`}`);
  };
  for (const index of indexes)
    await new IndexCheck(store, index)
      .run()
      .catch(
        reportAs(
          `the search index ${JSON.stringify(index.definition.name)} has to be created again`,
        ),
      );
  if (store.log.format >= SERIES_FORMAT)
    await checkLabels(store).then(
      (missing) => problems.push(...missing),
      reportAs(DAMAGED_LABELS, NEW_LABELS),
    );
  if (store.log.format >= REDIS8_FORMAT)
    await eachKey(store, PageContent.VECTOR_SET, (key, database) => {
      try {
        store.select(key, 0, key.length);
        store.vectorSet.open();
        const problem = problemOfSet(indexesOf(store).vectorSets.ofOpenSet());
        ensure(problem === undefined, `${problem}`);
      } catch (error) {
        const name = JSON.stringify(key.toString("latin1", 0, SHOWN_KEY_BYTES));
        reportAs(
          `the vector set ${name} of database ${database} is damaged`,
          NEW_SET,
        )(error as Error);
      }
    });
  return problems;
}

/** Visits the keys of one type, within units. */
async function eachKey(
  store: CheckedStore,
  content: PageContent,
  visit: (key: Buffer, database: number) => void,
): Promise<void> {
  const databases = await store.databases.inUse();
  for (let cursor = 0; databases.length > 0;)
    await store.runUnit(() => {
      const database = databases[0]!;
      store.database = database;
      const { keys, next } = store.keyspace.scan(cursor, SCANNED_KEYS);
      for (const each of keys) if (each.content === content) visit(each.key, database);
      cursor = next;
      if (next === 0) databases.shift();
    });
}

/** Returns a problem for each of the first missing series. That index may have stale entries, so only one direction is checked. */
async function checkLabels(store: CheckedStore): Promise<Set<string>> {
  const missing = new Set<string>();
  const { labels } = indexesOf(store);
  await eachKey(store, PageContent.SERIES, (key, database) => {
    const name = key.toString("latin1");
    const entry = labels.entryOf(store.databases.spaceOf(database), name);
    ensure(entry !== "damaged", "it has a wrong entry for", name);
    if (entry === "outdated" && missing.size < MISSING_SERIES_MAX)
      missing.add(
        `queries by labels miss a series of database ${database}. Send TS.ALTER ${JSON.stringify(key.toString())} without settings, and check again`,
      );
  });
  return missing;
}

class IndexCheck {
  readonly #store: CheckedStore;
  readonly #index: SearchIndex;
  /** By field: the documents that have a vector. */
  readonly #holders: Map<number, Set<number>>;
  #liveCount = 0;
  #deadCount = 0;
  #postingCount = 0;

  constructor(store: CheckedStore, index: SearchIndex) {
    this.#store = store;
    this.#index = index;
    this.#holders = new Map(index.vectors.keys().map((field) => [field, new Set()]));
  }

  async run(): Promise<void> {
    const { root, definition } = this.#index;
    await this.#inUnit(() => this.#index.open());
    for (let document = 0; document < root.numbersGiven; document++)
      await this.#inUnit(() => this.#checkNumber(document));
    await this.#inUnit(() => this.#checkTotals());
    if (definition.skipsScan || root.fillCursor !== FILLED) return;
    let cursor = 0;
    do
      await this.#inUnit(() => {
        const { keys, next } = this.#store.keyspace.scan(cursor, SCANNED_KEYS);
        for (const { key } of keys) this.#checkKey(key.toString("latin1"));
        cursor = next;
      });
    while (cursor !== 0);
  }

  #inUnit(action: () => void): Promise<void> {
    return this.#store.runUnit(() => indexesOf(this.#store).asStored(action));
  }

  #expectPosting(term: string, document: number, frequency = 1): void {
    ensure(
      this.#index.postings.get(term, document) === frequency,
      `it lacks a term of document ${document}`,
    );
    this.#postingCount++;
  }

  #checkNumber(document: number): void {
    const index = this.#index.open();
    const head = index.headOf(document);
    if (head === undefined) {
      this.#expectPosting(FREE, document);
      return;
    }
    ensure(
      index.names.get(nameInSlot(head.slot, head.key)) === document,
      "it lacks the name",
      head.key,
    );
    for (const [term, frequency] of index.termsOf(document))
      this.#expectPosting(term, document, frequency);
    if (index.isDead(document)) this.#deadCount++;
    else this.#checkLive(document, head);
    for (const [field, vectors] of index.vectors)
      if (vectors.get(document) !== undefined) this.#holders.get(field)!.add(document);
  }

  #checkLive(document: number, head: DocumentHead): void {
    const { key, slot, expiry, fieldExpiry, length, digest, sortValues } = head;
    const index = this.#index;
    this.#liveCount++;
    for (const term of termsOfHead(head)) this.#expectPosting(term, document);
    const hasExpired = expiry !== 0 && expiry <= this.#store.nowMs;
    if (hasExpired || digest === "" || index.postings.get(EMPTIED, slot) > 0) return;
    ensure(index.lengths.get(document) === Math.fround(length), "it has another length than", key);
    const terms = index.termsOf(document);
    // The backfill of FT.ALTER may not have reached it.
    const entry = this.#entryAt(key, sortValues.length);
    ensure(entry !== undefined, "there is no document for its entry", key);
    const isSame = Bun.deepEquals(
      [terms, sortValues, length, expiry, fieldExpiry],
      [
        entry!.terms,
        entry!.sortValues,
        entry!.length,
        index.reader.expiry,
        index.reader.fieldExpiry,
      ],
    );
    ensure(isSame, "it has other values than", key);
    for (const [field, vectors] of index.vectors)
      ensure(
        Buffer.compare(vectors.get(document) ?? NO_BYTES, entry!.vectors[field] ?? NO_BYTES) === 0,
        "it has another vector than",
        key,
      );
  }

  #entryAt(key: string, fieldCount?: number): DocumentEntry | undefined {
    const { reader, definition } = this.#index;
    if (!this.#index.openFiltered(key)) return undefined;
    return ifFitting(
      () =>
        new DocumentEntry(definition, readIndexed(reader, definition.fields.slice(0, fieldCount))),
    );
  }

  #checkTotals(): void {
    const { root, postings, vectors } = this.#index.open();
    const emptiedCount = postings.scan(exactRange(EMPTIED), undefined, Infinity).documents.length;
    ensure(
      root.count === this.#liveCount && root.deadCount === this.#deadCount,
      "its counts do not add up",
    );
    ensure(
      postings.count() === this.#postingCount + this.#deadCount + emptiedCount,
      "it has terms of no document",
    );
    for (const [number, field] of vectors) {
      const [problem] = field.check(this.#holders.get(number)!);
      ensure(problem === undefined, `its vectors: ${problem}`);
    }
  }

  #checkKey(key: string): void {
    const index = this.#index;
    if (!coversKey(index.definition, key) || !index.reader.find(key, index.definition.isJson))
      return;
    const document = index.open().names.get(nameInSlot(index.reader.slot, key));
    const isIndexed = document !== undefined && !index.isDead(document);
    ensure(isIndexed || this.#mayBeLeftOut(key), "it lacks the document", key);
  }

  /** The writer may have had lower limits: less memory, or version 0.7.0, which counted all that a wildcard could visit. */
  #mayBeLeftOut(key: string): boolean {
    const { root, reader, definition } = this.#index;
    const entry = this.#entryAt(key);
    if (entry === undefined) return true;
    const hasWildcards =
      definition.isJson &&
      definition.fields.some(({ identifier }) => !parsePath(identifier).isStatic);
    return (
      root.failures > 0 && (entry.terms.size > SURE_TERMS_MAX || (hasWildcards && reader.hasParts))
    );
  }
}
