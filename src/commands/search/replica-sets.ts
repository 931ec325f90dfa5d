/**
 * Search in a sharded cluster. Each replica set indexes its own documents, and the client's node asks all their writers:
 *
 *     FT._READ question     FT._WRITE question        both as JSON, as is the answer
 *
 * The client's node checks the user's rights. The set with slot 0 tells it the definitions.
 */

import { CommandError, Refusal } from "../../base/reply-errors.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { READ_ONLY } from "../../execution/router.ts";
import {
  type CatalogExcerpt,
  type IndexCatalog,
  type IndexDefinition,
  NO_SIZE,
} from "../../search/index/catalog.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import { SUSPENDED } from "../../store/units/interrupt.ts";
import { isNested } from "./query-run.ts";

export type QueryKind = "search" | "aggregate";

export type SetQuestion =
  | CatalogQuestion
  | { readonly ask: "definition" | "figures" | "arrivals"; readonly name: string }
  | RowsQuestion;

interface CatalogQuestion {
  readonly ask: "catalog";
  /** Asks for an excerpt. An older node ignores it, and answers all entries. */
  readonly names: readonly string[] | undefined;
}

export interface RowsQuestion {
  readonly ask: QueryKind;
  readonly name: string;
  /** These two tell whether the set has the same definition. */
  readonly created: number;
  readonly fieldCount: number;
  readonly words: readonly string[];
  /** Missing if a node of 0.7.0 asks or answers. Its stages compute with the texts of a row, so these must not be arrays. It knows no encoded hashes either. */
  readonly readsValues?: true;
  /** The field of FT.TAGVALS. A node of 0.7.0 ignores it, and answers the words. */
  readonly tagField?: string;
}

export type SetChange = { readonly entries: IndexCatalog } | { readonly emptiedIndex: string };

const RETRY_MS = 20;
export const RETRIES_MS_MAX = 10_000;
/** A node answers these when another one has become the writer. */
const OF_FORMER_WRITER = [SUSPENDED.reply, READ_ONLY];
const NOT_NESTED = new CommandError(
  "ERR this search command needs other nodes: send it outside of MULTI and scripts",
);

/** Returns true if this node answers by itself. Throws if it cannot, and cannot ask others either. */
export function isAnsweredHere(context: CommandContext): boolean {
  const { server, store, client } = context;
  const cluster = shardedCluster(server);
  const isOnlySet = cluster === undefined || cluster.topology.value.sets.length === 1;
  // A feed has one replica set. Its definitions reach the others afterwards (routing/version-spread.ts).
  if (store.replica === undefined && (isOnlySet || client.isFeed)) return true;
  if (cluster === undefined || isNested(context)) throw NOT_NESTED;
  return false;
}

export function encodeMessage(message: unknown): Buffer {
  return Buffer.from(JSON.stringify(message ?? null), "latin1");
}

export function decodeMessage<Message>(bytes: Buffer): Message {
  return JSON.parse(bytes.toString("latin1")) ?? undefined;
}

/** Waits a moment. Resolves to false after `endMs`, or if the client has gone. */
export async function mayAskAgain(
  { server: { clock }, client }: CommandContext,
  endMs: number,
): Promise<boolean> {
  await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve));
  return clock.monotonicMs() <= endMs && !client.isClosed;
}

/** Resolves to the answers of all sets, or of the first `count`. Rejects with the error of any. */
export async function askSets<Answer>(
  context: CommandContext,
  message: SetQuestion | SetChange,
  count?: number,
): Promise<Answer[]> {
  const { server, client } = context;
  const words = ["ask" in message ? "FT._READ" : "FT._WRITE", encodeMessage(message)];
  const endMs = server.clock.monotonicMs() + RETRIES_MS_MAX;
  for (;;)
    try {
      const answers = await server.cluster!.keys.askSets(client, words, count);
      return answers.map((answer) => decodeMessage<Answer>(answer));
    } catch (error) {
      const isPassing = error instanceof Refusal && OF_FORMER_WRITER.includes(error.reply);
      if (!isPassing || !(await mayAskAgain(context, endMs))) throw error;
    }
}

/** As askSets(), for a handler: it runs again when the answers are there. */
export function answersOf<Answer>(
  context: CommandContext,
  message: SetQuestion | SetChange,
  count?: number,
): Answer[] {
  return context.store.prepare(() => askSets<Answer>(context, message, count), "sets");
}

type CatalogAnswer = IndexCatalog | CatalogExcerpt;

export function catalogHere({ store }: CommandContext, names?: readonly string[]): CatalogAnswer {
  return names === undefined ? indexesOf(store).catalog : indexesOf(store).table.excerptOf(names);
}

/** Returns at least the entries of IndexTable.excerptOf(). Without names it returns all. */
export function catalogOf(context: CommandContext, names?: readonly string[]): CatalogExcerpt {
  const answer = isAnsweredHere(context)
    ? catalogHere(context, names)
    : answersOf<CatalogAnswer>(context, { ask: "catalog", names }, 1)[0]!;
  return "rest" in answer
    ? answer
    : { entries: answer, rest: NO_SIZE, stamp: answer[0]?.stamp ?? 0 };
}

/** `name` may be an alias. */
export function definitionOf(context: CommandContext, name: string): IndexDefinition | undefined {
  if (isAnsweredHere(context)) return indexesOf(context.store).table.definitionOf(name);
  return answersOf<IndexDefinition | undefined>(context, { ask: "definition", name }, 1)[0];
}
