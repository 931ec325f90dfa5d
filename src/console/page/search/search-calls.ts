/** The commands of the search page, and their replies as values. Texts have one character per byte. */
import { replyMapOf } from "../../../base/text/reply-map.ts";
import type { ConsoleReply, CutString } from "../../api/answers.ts";
import { isErrorReply, run } from "../api.ts";
import { showBytes } from "../bytes.ts";

export const PAGE_ROWS = 20;
/** Each listed index costs one FT.INFO at each poll. */
const LISTED_MAX = 25;
const STRING_BYTES_MAX = 4096;

export interface ListedIndex {
  readonly name: string;
  readonly keyType: string;
  readonly prefixes: readonly string[];
  readonly fields: readonly { readonly name: string; readonly type: string }[];
  readonly documentCount: number;
  /** The share of the backfill that is done; undefined after its end. */
  readonly progress: number | undefined;
  readonly failureCount: number;
  readonly lastFailure: { readonly key: string; readonly reason: string };
}

export interface AskedQuery {
  readonly text: string;
  /** Empty for the order of scores. */
  readonly sortField: string;
  readonly isDescending: boolean;
  readonly offset: number;
}

export interface MatchedDocument {
  readonly key: string | CutString;
  readonly values: ReadonlyMap<string, ConsoleReply>;
}

function listOf(reply: ConsoleReply | undefined): ConsoleReply[] {
  if (isErrorReply(reply)) throw new Error(showBytes(reply.error));
  return Array.isArray(reply) ? reply : [];
}

function indexOf(reply: ConsoleReply): ListedIndex {
  const info = replyMapOf<ConsoleReply>(listOf(reply));
  const definition = replyMapOf(info.get("index_definition"));
  const errors = replyMapOf(info.get("Index Errors"));
  return {
    name: `${info.get("index_name")}`,
    keyType: `${definition.get("key_type")}`,
    prefixes: listOf(definition.get("prefixes")).map(String),
    fields: listOf(info.get("attributes"))
      .map((field) => replyMapOf(field))
      .map((field) => ({ name: `${field.get("attribute")}`, type: `${field.get("type")}` })),
    documentCount: Number(info.get("num_docs")),
    progress: Number(info.get("indexing")) === 0 ? undefined : Number(info.get("percent_indexed")),
    failureCount: Number(errors.get("indexing failures") ?? 0),
    lastFailure: {
      key: `${errors.get("last indexing error key")}`,
      reason: `${errors.get("last indexing error")}`,
    },
  };
}

/** Returns the first indexes whose names contain `filter`, and the number of all such. */
export async function loadIndexes(
  filter: string,
  signal: AbortSignal,
): Promise<{ total: number; indexes: ListedIndex[] }> {
  const [all] = await run([["FT._LIST"]], { signal });
  const names = listOf(all)
    .map(String)
    .filter((name) => showBytes(name).toLowerCase().includes(filter.toLowerCase()));
  const commands = names.slice(0, LISTED_MAX).map((name) => ["FT.INFO", name]);
  const replies = commands.length === 0 ? [] : await run(commands, { signal });
  const isDropped = (reply: ConsoleReply) =>
    isErrorReply(reply) && reply.error.startsWith("Unknown index");
  return { total: names.length, indexes: replies.filter((each) => !isDropped(each)).map(indexOf) };
}

export async function loadDocuments(
  index: string,
  columns: readonly string[],
  { text, sortField, isDescending, offset }: AskedQuery,
  signal: AbortSignal,
): Promise<{ total: number; documents: MatchedDocument[] }> {
  const command = [
    ...["FT.SEARCH", index, text, "DIALECT", "2", "LIMIT", `${offset}`, `${PAGE_ROWS}`],
    ...["RETURN", `${columns.length}`, ...columns.map((name) => `@${name}`)],
    ...(sortField === "" ? [] : ["SORTBY", `@${sortField}`, isDescending ? "DESC" : "ASC"]),
  ];
  const [reply] = await run([command], { signal, stringBytesMax: STRING_BYTES_MAX });
  const [total, ...parts] = listOf(reply);
  const documents = parts.flatMap((part, at) =>
    Array.isArray(part)
      ? []
      : { key: part as string | CutString, values: replyMapOf(parts[at + 1]) },
  );
  return { total: Number(total), documents };
}
