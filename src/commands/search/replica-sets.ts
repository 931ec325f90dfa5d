/**
 * Search in a sharded cluster. Each replica set indexes its own documents, and the client's node asks all their writers:
 *
 *     FT._READ question     FT._WRITE question        both as JSON, as is the answer
 *
 * The client's node checks the user's rights. The set with slot 0 tells it the definitions.
 */

import type { CommandContext } from "../../execution/handler.ts";
import {
  type CatalogExcerpt,
  type IndexCatalog,
  type IndexDefinition,
  NO_SIZE,
} from "../../search/index/catalog.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import type { QueryTuning } from "../../search/plans/query-tuning.ts";
import {
  askWriters,
  decodeMessage,
  encodeMessage,
  isAnsweredHere,
} from "../shared/set-questions.ts";

export type QueryKind = "search" | "aggregate";

export type SetQuestion =
  | CatalogQuestion
  | { readonly ask: "definition" | "figures" | "arrivals"; readonly name: string }
  | RowsQuestion;

interface CatalogQuestion {
  readonly ask: "catalog";
  /** Asks for an excerpt. */
  readonly names: readonly string[] | undefined;
}

export interface RowsQuestion {
  readonly ask: QueryKind;
  readonly name: string;
  /** These two tell whether the set has the same definition. */
  readonly created: number;
  readonly fieldCount: number;
  readonly words: readonly string[];
  /** Only a node of 0.14.0 reads this. Without it, that node would answer in an earlier form. */
  readonly readsValues?: true;
  /** The field of FT.TAGVALS. */
  readonly tagField?: string;
  /** The arguments of FT.HYBRID, and the number of one of its selections. */
  readonly hybrid?: { readonly words: readonly string[]; readonly side: number };
  readonly tuning?: QueryTuning;
}

export type SetChange = { readonly entries: IndexCatalog } | { readonly emptiedIndex: string };

export async function askSets<Answer>(
  context: CommandContext,
  message: SetQuestion | SetChange,
  count?: number,
): Promise<Answer[]> {
  const words = ["ask" in message ? "FT._READ" : "FT._WRITE", encodeMessage(message)];
  return (await askWriters(context, words, count)).map(decodeMessage<Answer>);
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
