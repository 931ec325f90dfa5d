/** An index of hashes in a store without a server. */

import { parseDefinition } from "../../src/commands/search/schema.ts";
import { indexesOf } from "../../src/search/index/indexes.ts";
import type { SearchIndex } from "../../src/search/index/search-index.ts";
import { SearchArguments } from "../../src/search/plans/search-arguments.ts";
import { SearchPlan } from "../../src/search/plans/search-plan.ts";
import { QueryMemory } from "../../src/search/query/query-memory.ts";
import { type FoundRow, selectRows } from "../../src/search/query/selection.ts";
import { atOnce } from "../../src/store/jobs/job.ts";
import type { Store } from "../../src/store/store.ts";
import { hashWords } from "../model/search-model.ts";
import { type PlainDocument, schemaOf } from "../model/search-queries.ts";

export const DEFINITION = parseDefinition("index", 1, ["SCHEMA", ...schemaOf(false)]);

export function createIndex(store: Store, stamp = 1): Promise<void> {
  return store.runUnit(() =>
    indexesOf(store).merge([{ name: "index", stamp, definition: DEFINITION }]),
  );
}

export async function onIndex<T>(store: Store, action: (index: SearchIndex) => T): Promise<T> {
  let result: T;
  await store.runUnit(() => {
    result = action(indexesOf(store).all[0]!.open());
  });
  return result!;
}

/** Replaces or deletes a hash, within the open unit. */
export function putHash(
  store: Store,
  key: string,
  document: PlainDocument | undefined,
  expiry = 0,
): void {
  store.select(Buffer.from(key), 0, key.length);
  store.remove();
  if (document === undefined) return;
  store.collections.release();
  const hash = store.collections.newHash(expiry);
  for (const [at, word] of hashWords(document).entries()) {
    const bytes = Buffer.from(word, "latin1");
    if (at % 2 === 0) hash.has(bytes, 0, bytes.length);
    else hash.put(bytes, 0, bytes.length);
  }
  hash.save();
}

/** Lets the sweeps run until the index is as wanted. */
export async function sweepUntil(
  store: Store,
  isDone: (index: SearchIndex) => boolean,
): Promise<void> {
  for (let turns = 0; !(await onIndex(store, isDone)); turns++) {
    if (turns === 5000) throw new Error("the sweeps make no progress");
    store.indexes.maintain();
    await store.nextTurn();
  }
}

/** Runs each step of a query as a unit, and `between` as another one after it. */
export async function searchRows(
  store: Store,
  words: readonly string[],
  between?: () => void,
): Promise<{ total: number; rows: FoundRow[] }> {
  const { selection } = new SearchPlan(new SearchArguments(words), DEFINITION);
  const index = await onIndex(store, (opened) => opened);
  const memory = new QueryMemory(store.account);
  const rows: FoundRow[] = [];
  const steps = selectRows({ index, memory, store, hiddenSlots: [] }, selection, (row) =>
    rows.push(row),
  );
  let step = steps.next();
  for (; step.done !== true; step = steps.next()) {
    if (typeof step.value === "function") await store.runUnit(step.value);
    if (between !== undefined) await store.runUnit(between);
  }
  memory.release();
  return { total: step.value, rows };
}

/** As searchRows(), within the open unit. */
export function searchInUnit(
  store: Store,
  words: readonly string[],
): { total: number; rows: FoundRow[] } {
  const { selection } = new SearchPlan(new SearchArguments(words), DEFINITION);
  const memory = new QueryMemory(store.account);
  const rows: FoundRow[] = [];
  const steps = selectRows(
    { index: indexesOf(store).all[0]!, memory, store, hiddenSlots: [] },
    selection,
    (row) => rows.push(row),
  );
  try {
    return { total: atOnce(steps), rows };
  } finally {
    steps.return(0);
    memory.release();
  }
}

/** As searchRows(). Returns the total and all keys. */
export async function search(
  store: Store,
  words: readonly string[],
  between?: () => void,
): Promise<[number, string[]]> {
  const { total, rows } = await searchRows(store, [...words, "LIMIT", "0", "100000"], between);
  return [total, rows.map(({ key }) => key).sort()];
}
