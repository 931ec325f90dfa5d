/** The search indexes of a running server, as far as FT.INFO shows them. Any node of a cluster answers for all. */
import type { RdbIndex } from "../../rdb/search-indexes.ts";
import { isUnknownCommand, itemsOf, mapOf, type ReplyValue } from "../client/reply-value.ts";
import { type NodeLink, PASSING } from "./node-link.ts";

export interface RemoteField {
  readonly name: string;
  /** Its arguments of FT.CREATE. */
  readonly words: readonly string[];
  /** False if FT.INFO has too few settings for FT.CREATE, or unknown ones. */
  readonly isUnderstood: boolean;
}

export interface RemoteIndex extends RdbIndex {
  /** The arguments of FT.CREATE before SCHEMA. Equal indexes have equal words. */
  readonly rule: readonly string[];
  readonly fields: readonly RemoteField[];
  /** False before Redis 8.10, which has no command for that. */
  readonly listsAliases: boolean;
  readonly documentCount: number;
  readonly isIndexing: boolean;
}

/** A member of `index_definition`, its option, and the value that some releases show without the option. */
const RULE_OPTIONS = [
  ["filter", "FILTER", ""],
  ["default_language", "LANGUAGE", "english"],
  ["language_field", "LANGUAGE_FIELD", "__language"],
  ["score_field", "SCORE_FIELD", ""],
  ["payload_field", "PAYLOAD_FIELD", "__payload"],
] as const;
/** These only save or reserve memory in Redis. */
const IGNORED_OPTIONS = ["MAXTEXTFIELDS", "NOHL", "NOOFFSETS"];
/** In an order that FT.CREATE takes. */
const FIELD_FLAGS =
  "CASESENSITIVE NOSTEM WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING SORTABLE UNF NOINDEX".split(" ");
const FIELD_MEMBERS = ["identifier", "attribute", "type", "WEIGHT", "SEPARATOR", "coord_system"];
const VECTOR_OPTIONS = Object.entries({
  data_type: "TYPE",
  dim: "DIM",
  distance_metric: "DISTANCE_METRIC",
  M: "M",
  ef_construction: "EF_CONSTRUCTION",
});
const NO_INDEX = /unknown index|no such index|index.* not found/i;

const counted = (words: readonly string[]): string[] => [`${words.length}`, ...words];
/** Redis keeps weights and scores with less precision than a double. */
const numberText = (value: ReplyValue | undefined): string =>
  `${Number(Number(value ?? 0).toPrecision(7))}`;

function settingsOf(members: ReadonlyMap<string, string>): string[] {
  if (members.has("WEIGHT")) return ["WEIGHT", numberText(members.get("WEIGHT"))];
  if (members.get("SEPARATOR")) return ["SEPARATOR", members.get("SEPARATOR")!];
  if (!members.has("algorithm")) return [];
  const given = VECTOR_OPTIONS.filter(([member]) => members.has(member));
  return [
    members.get("algorithm")!,
    ...counted(given.flatMap(([member, option]) => [option, members.get(member)!])),
  ];
}

function fieldOf(attribute: ReplyValue): RemoteField {
  const items = itemsOf(attribute).map(String);
  const members = new Map<string, string>();
  const flags = new Set<string>();
  for (let at = 0; at < items.length; at++) {
    if (FIELD_FLAGS.includes(items[at]!)) flags.add(items[at]!);
    else members.set(items[at]!, items[++at] ?? "");
  }
  const [identifier = "", name = "", type = ""] = FIELD_MEMBERS.map((each) => members.get(each));
  return {
    name,
    words: [
      identifier,
      "AS",
      name,
      type,
      ...settingsOf(members),
      ...FIELD_FLAGS.filter((flag) => flags.has(flag)),
    ],
    isUnderstood:
      type === "VECTOR"
        ? members.has("dim")
        : [...members.keys()].every((each) => FIELD_MEMBERS.includes(each)),
  };
}

function ruleOf(info: ReadonlyMap<string, ReplyValue>): string[] {
  const definition = mapOf(info.get("index_definition"));
  const sorted = (list: ReplyValue | undefined) => [...new Set(itemsOf(list).map(String))].sort();
  const options = RULE_OPTIONS.flatMap(([member, option, usual]) => {
    const value = `${definition.get(member) ?? usual}`;
    return value === usual ? [] : [option, value];
  });
  return [
    ...["ON", `${definition.get("key_type")}`],
    ...["PREFIX", ...counted(sorted(definition.get("prefixes")))],
    ...["SCORE", numberText(definition.get("default_score"))],
    ...options,
    ...sorted(info.get("index_options")).filter((each) => !IGNORED_OPTIONS.includes(each)),
    ...(info.has("stopwords_list")
      ? ["STOPWORDS", ...counted(sorted(info.get("stopwords_list")))]
      : []),
  ];
}

/** Throws ServerAway if the node cannot answer now. */
async function ask(node: NodeLink, ...words: string[]): Promise<ReplyValue> {
  const [reply] = await node.ask([words], 0);
  if (reply instanceof Error && PASSING.test(reply.message)) throw node.failure(words, reply);
  return reply!;
}

/** Returns the name of the index that an alias stands for; undefined if there is none. */
export async function indexOfAlias(node: NodeLink, alias: string): Promise<string | undefined> {
  return mapOf<string>(await ask(node, "FT.INFO", alias)).get("index_name");
}

/** Returns the finished share of each index that is being built. Throws ToolError. */
export async function indexProgress(node: NodeLink): Promise<number[]> {
  const names = await ask(node, "FT._LIST");
  if (names instanceof Error && !isUnknownCommand(names)) throw node.failure(["FT._LIST"], names);
  const shares: number[] = [];
  for (const name of itemsOf(names).map(String)) {
    const reply = await ask(node, "FT.INFO", name);
    if (reply instanceof Error && !NO_INDEX.test(reply.message))
      throw node.failure(["FT.INFO"], reply);
    const info = mapOf(reply);
    if (Number(info.get("indexing")) > 0) shares.push(Number(info.get("percent_indexed")));
  }
  return shares;
}

/** Returns none for a server without search, and the error if the node does not show them. Throws ServerAway. */
export async function indexesOf(node: NodeLink): Promise<RemoteIndex[] | Error> {
  const names = await ask(node, "FT._LIST");
  if (names instanceof Error && !isUnknownCommand(names)) return names;
  const indexes: RemoteIndex[] = [];
  for (const name of itemsOf(names).map(String).sort()) {
    const [reply, aliases, synonyms] = await Promise.all(
      ["FT.INFO", "FT.ALIASLIST", "FT.SYNDUMP"].map((command) => ask(node, command, name)),
    );
    if (reply instanceof Error) {
      if (NO_INDEX.test(reply.message)) continue;
      return reply;
    }
    const info = mapOf(reply);
    const rule = ruleOf(info);
    const fields = itemsOf(info.get("attributes")).map(fieldOf);
    indexes.push({
      name,
      rule,
      fields,
      words: [...rule, "SCHEMA", ...fields.flatMap(({ words }) => words)],
      aliases: itemsOf(aliases).map(String),
      listsAliases: Array.isArray(aliases),
      lacking: itemsOf(synonyms).length > 0 ? ["synonyms"] : [],
      documentCount: Number(info.get("num_docs")),
      isIndexing: Number(info.get("indexing")) > 0,
    });
  }
  return indexes;
}
