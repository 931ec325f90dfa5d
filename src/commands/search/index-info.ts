/** FT.INFO, FT._LIST and FT.ALIASLIST. Libraries read FT.INFO by name or by position, so it has all members of Redis in their order; 0 where dkv has no figure. */

import type { CommandContext } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import { definitionsOf, type IndexField, scoreFieldOf } from "../../search/index/catalog.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import type { IndexFailure } from "../../search/index/search-index.ts";
import { positionsOf } from "../../store/keyspace/scan.ts";
import type { Store } from "../../store/store.ts";
import { FILLED } from "../../store/types/trees/index-root.ts";
import { decodeMessage, encodeMessage, isAnsweredHere } from "../shared/set-questions.ts";
import { cursorCountsOf } from "./cursors.ts";
import { UNKNOWN_INDEX } from "./definitions.ts";
import { hasRights, requireRights } from "./index-rights.ts";
import { askSets, catalogOf, definitionOf, type SetQuestion } from "./replica-sets.ts";

const MIB = 1 << 20;

/** A number is an integer. A function writes its own reply. */
type InfoValue = string | number | ((reply: ReplyWriter) => void) | InfoValue[] | InfoMap;
interface InfoMap {
  readonly [name: string]: InfoValue;
}

/** The figures of an index in one replica set. */
interface IndexFigures {
  readonly count: number;
  readonly numbersGiven: number;
  readonly failures: number;
  readonly lastFailure?: IndexFailure | undefined;
  readonly pageBytes: number;
  /** The share of the backfill that is done. */
  readonly filled: number;
}

const double =
  (value: number): InfoValue =>
  (reply) =>
    reply.double(`${value}`);

function replyInfo(reply: ReplyWriter, value: InfoValue): void {
  if (typeof value === "function") value(reply);
  else if (typeof value === "number") reply.integer(value);
  else if (typeof value === "string") replyName(reply, value);
  else if (Array.isArray(value)) {
    reply.array(value.length);
    for (const element of value) replyInfo(reply, element);
  } else {
    reply.map(Object.keys(value).length);
    for (const element of Object.entries(value).flat()) replyInfo(reply, element);
  }
}

/** Redis replies names as simple strings, which cannot have all bytes. */
function replyName(reply: ReplyWriter, name: string): void {
  if (/^[ -~]*$/.test(name)) reply.simple(name);
  else reply.bulkLatin1(name);
}

function settingsOf(field: IndexField): InfoMap {
  if (field.type === "TEXT") return { WEIGHT: double(field.weight) };
  if (field.type === "TAG") return { SEPARATOR: field.separator };
  if (field.type !== "VECTOR") return {};
  const { algorithm, type, dimensions, metric, links, efConstruction } = field.vector;
  return {
    algorithm,
    data_type: type,
    dim: dimensions,
    distance_metric: metric,
    ...(algorithm === "HNSW" && { M: links, ef_construction: efConstruction }),
  };
}

function attributeOf(field: IndexField, protocol: number): InfoValue {
  const { identifier, name, type, flags } = field;
  const members = { identifier, attribute: name, type, ...settingsOf(field) };
  return protocol === 3
    ? { ...members, flags: [...flags] }
    : [...Object.entries(members).flat(), ...flags];
}

function zeros(zero: InfoValue, names: string): InfoMap {
  return Object.fromEntries(names.split(" ").map((name) => [name, zero]));
}

function errorsOf(count: number, last?: IndexFailure): InfoMap {
  return {
    "indexing failures": count,
    "last indexing error": last?.reason ?? "N/A",
    "last indexing error key": (reply) => reply.bulkLatin1(last?.key ?? "N/A"),
  };
}

export function figuresOf(store: Store, name: string): IndexFigures {
  const index = indexesOf(store).named(name)?.open();
  const {
    count = 0,
    numbersGiven = 0,
    failures = 0,
    pageBytes = 0,
    fillCursor = 0,
  } = index?.root ?? {};
  const filled = fillCursor === FILLED ? 1 : fillCursor / positionsOf(store.databases.spaceOf(0));
  return { count, numbersGiven, failures, pageBytes, filled, lastFailure: index?.lastFailure() };
}

/** Returns the progress of a set that is getting its first slots; nothing if it gets none. The source still counts the documents. */
export function arrivalsOf(store: Store, name: string): IndexFigures[] {
  store.database = 0;
  // The slots may have opened before the other node knows it.
  if (!store.slots.moves.areSomeMoving && store.keyspace.scan(0, 1).keys.length === 0) return [];
  return [
    {
      ...figuresOf(store, name),
      count: 0,
      numbersGiven: 0,
      failures: 0,
      lastFailure: undefined,
      pageBytes: 0,
    },
  ];
}

/** The owners come last, so a set that gets its first slot meanwhile is not missed. */
async function figuresOfSets(context: CommandContext, name: string): Promise<IndexFigures[]> {
  const question: SetQuestion = { ask: "arrivals", name };
  const arrivals = await context.server.cluster!.keys.askSetsWithoutSlots([
    "FT._READ",
    encodeMessage(question),
  ]);
  const owners = await askSets<IndexFigures>(context, { ask: "figures", name });
  return [...owners, ...arrivals.flatMap(decodeMessage<IndexFigures[]>)];
}

export function info(context: CommandContext): void {
  const { store, request, reply } = context;
  const definition = definitionOf(context, request.latin1(1));
  if (definition === undefined) throw UNKNOWN_INDEX;
  requireRights(context, definition);
  const { name, isJson, prefixes, score, filter, stopWords, language } = definition;
  const fields = definition.fields.filter(({ isScore }) => !isScore);
  const scoreField = scoreFieldOf(definition);
  const sets = isAnsweredHere(context)
    ? [figuresOf(store, name)]
    : store.prepare(() => figuresOfSets(context, name), "figures");
  const sumOf = (figure: Exclude<keyof IndexFigures, "lastFailure">) =>
    sets.reduce((sum, set) => sum + set[figure], 0);
  replyInfo(reply, {
    index_name: name,
    index_options: [],
    index_definition: {
      key_type: isJson ? "JSON" : "HASH",
      prefixes: [...prefixes],
      ...(filter !== undefined && { filter: filter.source }),
      ...(language !== undefined && { default_language: language }),
      default_score: double(score),
      ...(scoreField !== undefined && { score_field: scoreField.identifier }),
    },
    attributes: fields.map((field) => attributeOf(field, reply.protocol)),
    num_docs: sumOf("count"),
    max_doc_id: sumOf("numbersGiven"),
    num_terms: 0,
    num_records: 0,
    inverted_sz_mb: double(sumOf("pageBytes") / MIB),
    vector_index_sz_mb: double(0),
    total_inverted_index_blocks: 0,
    ...zeros(double(0), "offset_vectors_sz_mb doc_table_size_mb sortable_values_size_mb"),
    ...zeros(double(0), "key_table_size_mb tag_overhead_sz_mb text_overhead_sz_mb"),
    ...zeros(double(0), "total_index_memory_sz_mb geoshapes_sz_mb records_per_doc_avg"),
    ...zeros(double(0), "bytes_per_record_avg offsets_per_term_avg offset_bits_per_record_avg"),
    hash_indexing_failures: sumOf("failures"),
    total_indexing_time: double(0),
    indexing: Number(sets.some(({ filled }) => filled < 1)),
    percent_indexed: double(sumOf("filled") / sets.length),
    number_of_uses: 0,
    cleaning: 0,
    gc_stats: {
      ...zeros(double(0), "bytes_collected total_ms_run total_cycles average_cycle_time_ms"),
      ...zeros(double(0), "last_run_time_ms gc_numeric_trees_missed gc_blocks_denied"),
    },
    cursor_stats: cursorCountsOf(context.server, name),
    ...(stopWords !== undefined && { stopwords_list: [...stopWords] }),
    dialect_stats: zeros(0, "dialect_1 dialect_2 dialect_3 dialect_4"),
    "Index Errors": errorsOf(
      sumOf("failures"),
      sets.find(({ lastFailure }) => lastFailure !== undefined)?.lastFailure,
    ),
    "field statistics": fields.map((field) => ({
      identifier: field.identifier,
      attribute: field.name,
      "Index Errors": errorsOf(0),
    })),
  });
}

export function list(context: CommandContext): void {
  const shown = definitionsOf(catalogOf(context).entries).filter((definition) =>
    hasRights(context, definition),
  );
  context.reply.set(shown.length);
  for (const name of shown.map((definition) => definition.name).sort())
    replyName(context.reply, name);
}

export function aliasList(context: CommandContext): void {
  const { request, reply } = context;
  const catalog = catalogOf(context, [request.latin1(1)]).entries;
  const definition = definitionsOf(catalog).find(({ name }) => name === request.latin1(1));
  if (definition === undefined) throw UNKNOWN_INDEX;
  requireRights(context, definition);
  const aliases = catalog.filter(({ target }) => target === definition.name);
  reply.set(aliases.length);
  for (const alias of aliases.map(({ name }) => name).sort()) reply.bulkLatin1(alias);
}
