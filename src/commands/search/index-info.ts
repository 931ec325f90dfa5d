/** FT.INFO and FT._LIST. Libraries rebuild their schemas from FT.INFO, so its members have the names and the order of Redis. */
import type { CommandContext } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import { positionsOf } from "../../store/keyspace/scan.ts";
import { definitionsOf, type IndexField } from "../../store/search/catalog.ts";
import { FILLED } from "../../store/search/index-root.ts";
import type { Store } from "../../store/store.ts";
import { UNKNOWN_INDEX } from "./definitions.ts";
import { hasRights, requireRights } from "./index-rights.ts";
import {
  askSets,
  catalogOf,
  decodeMessage,
  definitionOf,
  encodeMessage,
  isAnsweredHere,
  type SetQuestion,
} from "./replica-sets.ts";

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

export function figuresOf(store: Store, name: string): IndexFigures {
  const {
    count = 0,
    numbersGiven = 0,
    failures = 0,
    pageBytes = 0,
    fillCursor = 0,
  } = store.indexes.named(name)?.open().root ?? {};
  const filled = fillCursor === FILLED ? 1 : fillCursor / positionsOf(store.databases.spaceOf(0));
  return { count, numbersGiven, failures, pageBytes, filled };
}

/** Returns the progress of a set that is getting its first slots; nothing if it gets none. The source still counts the documents. */
export function arrivalsOf(store: Store, name: string): IndexFigures[] {
  store.database = 0;
  // The slots may have opened before the other node knows it.
  if (!store.slots.moves.areSomeMoving && store.keyspace.scan(0, 1).keys.length === 0) return [];
  return [{ ...figuresOf(store, name), count: 0, numbersGiven: 0, failures: 0, pageBytes: 0 }];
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
  const { name, isJson, prefixes, score, fields, stopWords } = definition;
  const sets = isAnsweredHere(context)
    ? [figuresOf(store, name)]
    : store.prepare(() => figuresOfSets(context, name), "figures");
  const sumOf = (figure: keyof IndexFigures) => sets.reduce((sum, set) => sum + set[figure], 0);
  replyInfo(reply, {
    index_name: name,
    index_options: [],
    index_definition: {
      key_type: isJson ? "JSON" : "HASH",
      prefixes: [...prefixes],
      default_score: double(score),
    },
    attributes: fields.map((field) => attributeOf(field, reply.protocol)),
    num_docs: sumOf("count"),
    max_doc_id: sumOf("numbersGiven"),
    inverted_sz_mb: double(sumOf("pageBytes") / MIB),
    hash_indexing_failures: sumOf("failures"),
    indexing: Number(sets.some(({ filled }) => filled < 1)),
    percent_indexed: double(sumOf("filled") / sets.length),
    ...(stopWords !== undefined && { stopwords_list: [...stopWords] }),
  });
}

export function list(context: CommandContext): void {
  const shown = definitionsOf(catalogOf(context)).filter((definition) =>
    hasRights(context, definition),
  );
  context.reply.set(shown.length);
  for (const name of shown.map((definition) => definition.name).sort())
    replyName(context.reply, name);
}
