/** The commands that Redis has in its modules for JSON, Bloom filters, sketches, search and time series, in the forms of COMMAND INFO and COMMAND DOCS. */
import type { AddedCommand } from "./raw-command.ts";

interface Argument {
  readonly name: string;
  readonly type: string;
  readonly token?: string;
  readonly flags?: readonly string[];
  readonly arguments?: readonly Argument[];
}

const KEY = { name: "key", type: "key", key_spec_index: 0 };
const text = (name: string): Argument => ({ name, type: "string" });
const integer = (name: string): Argument => ({ name, type: "integer" });
const double = (name: string): Argument => ({ name, type: "double" });
const named = (argument: Argument) => ({ ...argument, token: argument.name.toUpperCase() });
const token = (name: string) => named({ name, type: "pure-token" });
const block = (name: string, ...parts: Argument[]) => ({ name, type: "block", arguments: parts });
const many = (argument: Argument) => ({ ...argument, flags: ["multiple"] });
const optional = (argument: Argument) => ({
  ...argument,
  flags: ["optional", ...(argument.flags ?? [])],
});
const option = (argument: Argument) => optional(named(argument));
const choice = (name: string, ...words: string[]) =>
  optional({ name, type: "oneof", arguments: words.map(token) });

const READS = "readonly";
const GROWS = "write denyoom";
const SHRINKS = "write";

interface Row {
  readonly arity: number;
  readonly flags: string;
  readonly summary: string;
  readonly arguments: readonly Argument[];
  /** The first key, the last one, and the step. */
  readonly keys: readonly [number, number, number];
}

/** Describes a command whose first argument is its only key. */
function row(arity: number, flags: string, summary: string, ...others: Argument[]): Row {
  return { arity, flags, summary, arguments: [KEY, ...others], keys: [1, 1, 1] };
}

/** The further keys of a command with the flag `movablekeys`. */
const COUNTED_SOURCES = { flags: "RO access", begin: 2, keynum: [0, 1] } as const;

function commandsOf(group: string, complexity: string, rows: Record<string, Row>): AddedCommand[] {
  return Object.entries(rows).map(([name, { arity, flags, keys, ...docs }]) => {
    const [begin, last, step] = keys;
    const isRead = flags.startsWith(READS);
    const access = isRead ? "RO access" : "RW access update";
    const keySpec = { flags: access, begin, last: last < 0 ? last : last - begin, step, limit: 0 };
    const acl = `${isRead ? "read" : "write"} ${flags.endsWith("fast") ? "fast" : "slow"} ${group}`;
    return {
      info: {
        name,
        arity,
        flags,
        acl,
        keys,
        keySpecs: flags.includes("movablekeys") ? [keySpec, COUNTED_SOURCES] : [keySpec],
      },
      docs: { summary: docs.summary, since: "8.0.0", group, complexity, arguments: docs.arguments },
      help: [],
    };
  });
}

const PATH = text("path");
const ANY_PATH = optional(PATH);
const VALUE = text("json");
const NUMBER = double("number");
const LAYOUT = ["indent", "newline", "space"].map((name) => option(text(name)));
const RANGE = optional(block("range", integer("start"), optional(integer("stop"))));
const POPPED = optional(block("place", PATH, optional(integer("index"))));
const JSON_WORK = "O(N) where N is the size of the values that the path visits";
const JSON_DOCS = { since: "8.0.0", group: "json", complexity: "O(1)" };

export const JSON_COMMANDS: readonly AddedCommand[] = [
  ...commandsOf("json", JSON_WORK, {
    "json.arrappend": row(-4, GROWS, "Append values to arrays", PATH, many(VALUE)),
    "json.arrindex": row(-4, READS, "Find a value in arrays", PATH, VALUE, RANGE),
    "json.arrinsert": row(-5, GROWS, "Insert into arrays", PATH, integer("index"), many(VALUE)),
    "json.arrlen": row(-2, READS, "Return the lengths of arrays", ANY_PATH),
    "json.arrpop": row(-2, SHRINKS, "Remove and return an element of arrays", POPPED),
    "json.arrtrim": row(5, SHRINKS, "Trim arrays", PATH, integer("start"), integer("stop")),
    "json.clear": row(-2, SHRINKS, "Empty arrays and objects, and set numbers to 0", ANY_PATH),
    "json.debug|memory": {
      ...row(-3, READS, "Return the sizes of values in bytes", ANY_PATH),
      keys: [2, 2, 1],
    },
    "json.del": row(-2, SHRINKS, "Delete values", ANY_PATH),
    "json.forget": row(-2, SHRINKS, "Delete values", ANY_PATH),
    "json.get": row(-2, READS, "Return values as JSON", ...LAYOUT, optional(many(PATH))),
    "json.merge": row(-4, GROWS, "Apply a merge patch to values", PATH, VALUE),
    "json.mget": {
      ...row(-3, READS, "Return the values at a path of several documents"),
      arguments: [many(KEY), PATH],
      keys: [1, -2, 1],
    },
    "json.mset": {
      ...row(-4, GROWS, "Set values in several documents"),
      arguments: [many(block("triplet", KEY, PATH, VALUE))],
      keys: [1, -1, 3],
    },
    "json.numincrby": row(4, GROWS, "Add to numbers", PATH, NUMBER),
    "json.nummultby": row(4, GROWS, "Multiply numbers", PATH, NUMBER),
    "json.numpowby": row(4, GROWS, "Raise numbers to a power", PATH, NUMBER),
    "json.objkeys": row(-2, READS, "Return the names of the members of objects", ANY_PATH),
    "json.objlen": row(-2, READS, "Count the members of objects", ANY_PATH),
    "json.resp": row(-2, READS, "Return values in the types of the protocol", ANY_PATH),
    "json.set": row(-4, GROWS, "Set values", PATH, VALUE, choice("condition", "nx", "xx")),
    "json.strappend": row(-3, GROWS, "Append to strings", ANY_PATH, VALUE),
    "json.strlen": row(-2, READS, "Return the lengths of strings", ANY_PATH),
    "json.toggle": row(3, GROWS, "Invert booleans", PATH),
    "json.type": row(-2, READS, "Return the types of values", ANY_PATH),
  }),
  {
    info: { name: "json.debug", arity: -2, acl: "slow" },
    docs: { summary: "A container for commands that inspect documents", ...JSON_DOCS },
    help: [
      "JSON.DEBUG <subcommand> [<arg> ...]. Subcommands are:",
      "MEMORY <key> [<path>]",
      "    Return the lengths of values as JSON text.",
    ],
  },
  {
    info: { name: "json.debug|help", arity: 2, flags: "loading stale", acl: "slow json" },
    docs: { summary: "List the subcommands", ...JSON_DOCS },
    help: ["HELP", "    Print this help."],
  },
];

const ITEM = text("item");
const GROWTH = [option(integer("expansion")), optional(token("nonscaling"))];
const SIZE = [double("error_rate"), integer("capacity")];
const CREATION = [
  option(integer("capacity")),
  option(double("error")),
  optional(token("nocreate")),
];
const ITEMS = [token("items"), many(ITEM)];
const FIGURE = choice("figure", "capacity", "size", "filters", "items", "expansion");
const BLOOM_WORK = "O(K) for each item, where K is the number of hashes in all layers";

export const BLOOM_COMMANDS = commandsOf("bloom", BLOOM_WORK, {
  "bf.add": row(3, `${GROWS} fast`, "Add an item to a filter", ITEM),
  "bf.card": row(2, `${READS} fast`, "Count the items of a filter"),
  "bf.exists": row(3, `${READS} fast`, "Test whether a filter may have an item", ITEM),
  "bf.info": row(-2, `${READS} fast`, "Describe a filter", FIGURE),
  "bf.insert": row(-4, GROWS, "Create a filter and add items", ...CREATION, ...GROWTH, ...ITEMS),
  "bf.loadchunk": row(4, GROWS, "Load a chunk of BF.SCANDUMP", integer("iterator"), text("data")),
  "bf.madd": row(-3, GROWS, "Add items to a filter", many(ITEM)),
  "bf.mexists": row(-3, READS, "Test whether a filter may have items", many(ITEM)),
  "bf.reserve": row(-4, `${GROWS} fast`, "Create an empty filter", ...SIZE, ...GROWTH),
  "bf.scandump": row(3, READS, "Return the next chunk of a filter", integer("iterator")),
});

const INSERTED = [option(integer("capacity")), optional(token("nocreate")), ...ITEMS];
const CUCKOO_SETTINGS = ["bucketsize", "maxiterations", "expansion"].map((name) =>
  option(integer(name)),
);
const INCREMENTS = many(block("items", ITEM, integer("increment")));
const MERGES = `${GROWS} movablekeys`;
const SOURCE = { ...KEY, name: "source", key_spec_index: 1 };
const SOURCES = [integer("numkeys"), many(SOURCE)];
const ROWS = [integer("width"), integer("depth")];
const COMPRESSION = option(integer("compression"));
const DOUBLES = many(double("value"));
const RANKS = many(integer("rank"));

export const SKETCH_COMMANDS: readonly AddedCommand[] = [
  ...commandsOf("cuckoo", "O(F) for each item, where F is the number of filters", {
    "cf._load": row(
      5,
      GROWS,
      "Internal: import a part of a sketch",
      text("type"),
      integer("offset"),
      text("data"),
    ),
    "cf.add": row(3, GROWS, "Add an item to a filter", ITEM),
    "cf.addnx": row(3, GROWS, "Add an item unless the filter may have it", ITEM),
    "cf.compact": row(2, SHRINKS, "Move items into older filters"),
    "cf.count": row(3, `${READS} fast`, "Estimate how often a filter has an item", ITEM),
    "cf.debug": row(2, `${READS} fast`, "Describe a filter in one line"),
    "cf.del": row(3, SHRINKS, "Delete an item once", ITEM),
    "cf.exists": row(3, `${READS} fast`, "Test whether a filter may have an item", ITEM),
    "cf.info": row(2, `${READS} fast`, "Describe a filter"),
    "cf.insert": row(-4, GROWS, "Create a filter and add items", ...INSERTED),
    "cf.insertnx": row(-4, GROWS, "Create a filter and add the items that it lacks", ...INSERTED),
    "cf.loadchunk": row(4, GROWS, "Load a chunk of CF.SCANDUMP", integer("iterator"), text("data")),
    "cf.mexists": row(-3, READS, "Test whether a filter may have items", many(ITEM)),
    "cf.reserve": row(
      -3,
      `${GROWS} fast`,
      "Create an empty filter",
      integer("capacity"),
      ...CUCKOO_SETTINGS,
    ),
    "cf.scandump": row(3, READS, "Return the next chunk of a filter", integer("iterator")),
  }),
  ...commandsOf("cms", "O(D) for each item, where D is the depth; a merge visits all counters", {
    "cms.incrby": row(-4, GROWS, "Increase the counts of items", INCREMENTS),
    "cms.info": row(2, `${READS} fast`, "Describe a sketch"),
    "cms.initbydim": row(4, `${GROWS} fast`, "Create a sketch of a size", ...ROWS),
    "cms.initbyprob": row(
      4,
      `${GROWS} fast`,
      "Create a sketch for a tolerance",
      double("error"),
      double("probability"),
    ),
    "cms.merge": row(
      -4,
      MERGES,
      "Store the sum of sketches",
      ...SOURCES,
      option(many(integer("weights"))),
    ),
    "cms.query": row(-3, READS, "Estimate the counts of items", many(ITEM)),
  }),
  ...commandsOf("topk", "O(K + D) for each item, where D is the depth", {
    "topk.add": row(-3, GROWS, "Count items once", many(ITEM)),
    "topk.count": row(-3, READS, "Estimate the counts of items", many(ITEM)),
    "topk.incrby": row(-4, GROWS, "Increase the counts of items", INCREMENTS),
    "topk.info": row(2, `${READS} fast`, "Describe a Top-K"),
    "topk.list": row(-2, READS, "List the most frequent items", optional(token("withcount"))),
    "topk.query": row(-3, READS, "Test whether items are among the most frequent", many(ITEM)),
    "topk.reserve": row(
      -3,
      `${GROWS} fast`,
      "Create an empty Top-K",
      integer("topk"),
      optional(block("size", ...ROWS, double("decay"))),
    ),
  }),
  ...commandsOf("tdigest", "O(C log C) at most for each digest, where C is the compression", {
    "tdigest.add": row(-3, GROWS, "Add samples", DOUBLES),
    "tdigest.byrank": row(-3, READS, "Estimate the values at ranks", RANKS),
    "tdigest.byrevrank": row(-3, READS, "Estimate the values at ranks from the top", RANKS),
    "tdigest.cdf": row(-3, READS, "Estimate the shares of samples below values", DOUBLES),
    "tdigest.create": row(-2, `${GROWS} fast`, "Create an empty digest", COMPRESSION),
    "tdigest.info": row(2, `${READS} fast`, "Describe a digest"),
    "tdigest.max": row(2, `${READS} fast`, "Return the largest sample"),
    "tdigest.merge": row(
      -4,
      MERGES,
      "Add digests to another",
      ...SOURCES,
      COMPRESSION,
      optional(token("override")),
    ),
    "tdigest.min": row(2, `${READS} fast`, "Return the smallest sample"),
    "tdigest.quantile": row(
      -3,
      READS,
      "Estimate the values at quantiles",
      many(double("quantile")),
    ),
    "tdigest.rank": row(-3, READS, "Estimate the ranks of values", DOUBLES),
    "tdigest.reset": row(2, `${GROWS} fast`, "Remove all samples"),
    "tdigest.revrank": row(-3, READS, "Estimate the ranks of values from the top", DOUBLES),
    "tdigest.trimmed_mean": row(
      4,
      READS,
      "Estimate the mean between two quantiles",
      double("low_cut_quantile"),
      double("high_cut_quantile"),
    ),
  }),
];

/** For commands that use an index, and have no keys. Their reads lack the flag `readonly`, since a replica does not answer them. */
const keylessCommand =
  (group: string, complexity: string) =>
  (
    name: string,
    arity: number,
    flags: string,
    summary: string,
    parts: readonly Argument[],
  ): AddedCommand => ({
    info: {
      name,
      arity,
      flags,
      acl: `${flags.startsWith("write") ? "write" : "read"} slow ${group}`,
    },
    docs: {
      summary,
      since: "8.0.0",
      group,
      complexity,
      ...(parts.length > 0 && { arguments: parts }),
    },
    help: [],
  });

const searchCommand = keylessCommand(
  "search",
  "O(N) where N is the number of documents that the command visits",
);

const INDEX = text("index");
const ALIAS = text("alias");
const OPTIONS = optional(many(text("option")));
const CREATED = [INDEX, OPTIONS, token("schema"), many(text("field"))];
const ALTERED = [INDEX, token("schema"), token("add"), many(text("field"))];
const DROPPED = [INDEX, optional(token("dd"))];
const QUERY = [INDEX, text("query"), OPTIONS];
const HYBRID = [
  INDEX,
  token("search"),
  text("query"),
  token("vsim"),
  text("field"),
  text("vector"),
  OPTIONS,
];
const CURSOR = [
  { name: "action", type: "oneof", arguments: ["read", "del"].map(token) },
  INDEX,
  integer("cursor_id"),
  option(integer("count")),
];
const OF_NODES = "noscript skip_monitor";
/** It has the flags and categories of CONFIG SET. */
const SEARCH_CONFIG: AddedCommand = {
  info: {
    name: "ft.config",
    arity: -3,
    flags: "admin noscript loading stale",
    acl: "admin slow dangerous search",
  },
  docs: {
    summary: "Show or change a directive of search, by its older name",
    since: "8.0.0",
    group: "search",
    complexity: "O(1)",
    arguments: [
      { name: "action", type: "oneof", arguments: ["get", "set"].map(token) },
      text("option"),
      optional(text("value")),
    ],
  },
  help: [],
};

export const SEARCH_COMMANDS: readonly AddedCommand[] = [
  searchCommand("ft._aliasaddifnx", 3, GROWS, "Add an alias unless it exists", [ALIAS, INDEX]),
  searchCommand("ft._aliasdelifx", 2, SHRINKS, "Delete an alias if it exists", [ALIAS]),
  searchCommand("ft._alterifnx", -5, GROWS, "Add fields unless they exist", ALTERED),
  searchCommand("ft._createifnx", -3, GROWS, "Create an index unless it exists", CREATED),
  searchCommand("ft._dropindexifx", -2, SHRINKS, "Drop an index if it exists", DROPPED),
  searchCommand("ft._list", 1, "", "List the indexes", []),
  searchCommand("ft._read", 2, OF_NODES, "Internal: read for another node", [VALUE]),
  searchCommand("ft._write", 2, `write ${OF_NODES}`, "Internal: write for another node", [VALUE]),
  searchCommand("ft.aggregate", -3, "", "Group and transform the matches of a query", QUERY),
  searchCommand("ft.aliasadd", 3, GROWS, "Add an alias of an index", [ALIAS, INDEX]),
  searchCommand("ft.aliasdel", 2, SHRINKS, "Delete an alias", [ALIAS]),
  searchCommand("ft.aliaslist", 2, "", "List the aliases of an index", [INDEX]),
  searchCommand("ft.aliasupdate", 3, GROWS, "Add or change an alias", [ALIAS, INDEX]),
  searchCommand("ft.alter", -5, GROWS, "Add fields to an index", ALTERED),
  SEARCH_CONFIG,
  searchCommand("ft.create", -3, GROWS, "Create an index of hashes or JSON documents", CREATED),
  searchCommand("ft.cursor", -4, "", "Read the next rows of a cursor, or delete it", CURSOR),
  searchCommand("ft.dropindex", -2, SHRINKS, "Drop an index, and with DD its documents", DROPPED),
  searchCommand("ft.explain", -3, "", "Show the terms that a query looks up", QUERY),
  searchCommand("ft.explaincli", -3, "", "Show the terms of a query, line by line", QUERY),
  searchCommand("ft.hybrid", -7, "", "Rank documents by a text and a vector together", HYBRID),
  searchCommand("ft.info", 2, "", "Describe an index", [INDEX]),
  searchCommand("ft.search", -3, "", "Return the documents that match a query", QUERY),
  searchCommand("ft.tagvals", 3, "", "List the tags of a field", [INDEX, text("field_name")]),
];

const SERIES_WORK = "O(N) where N is the number of samples that the command visits";
const labelQuery = keylessCommand("timeseries", SERIES_WORK);
const SAMPLE = [text("timestamp"), double("value")];
const SETTINGS = [
  option(integer("retention")),
  option(text("encoding")),
  option(integer("chunk_size")),
  option(text("duplicate_policy")),
  option(block("ignore", integer("max_time_diff"), double("max_value_diff"))),
  option(many(block("labels", text("label"), text("value")))),
];
const INCREASE = [double("value"), option(text("timestamp")), ...SETTINGS];
const BOUNDS = [text("from_timestamp"), text("to_timestamp")];
const LATEST = optional(token("latest"));
const BUCKETS = block("aggregation", text("aggregator"), integer("bucket_duration"));
const SAMPLES = [
  ...BOUNDS,
  LATEST,
  option(many(integer("filter_by_ts"))),
  option(block("filter_by_value", double("min"), double("max"))),
  option(integer("count")),
  option(text("align")),
  option(BUCKETS),
  option(text("buckettimestamp")),
  optional(token("empty")),
];
const MATCHERS = many(text("filter"));
const BY_LABELS = [
  optional(token("withlabels")),
  option(many(text("selected_labels"))),
  named(MATCHERS),
];
const RANGES = [
  ...SAMPLES,
  optional(token("excludeempty")),
  ...BY_LABELS,
  option(block("groupby", text("label"), named(text("reduce")))),
];
const DESTINATION = { ...KEY, name: "destination" };

export const SERIES_COMMANDS: readonly AddedCommand[] = [
  ...commandsOf("timeseries", SERIES_WORK, {
    "ts.add": row(
      -4,
      `${GROWS} fast`,
      "Add a sample",
      ...SAMPLE,
      option(text("on_duplicate")),
      ...SETTINGS,
    ),
    // Unlike in Redis, a full server runs it: a shorter retention frees space.
    "ts.alter": row(-2, SHRINKS, "Change the settings or labels of a series", ...SETTINGS),
    "ts.create": row(-2, `${GROWS} fast`, "Create an empty series", ...SETTINGS),
    "ts.createrule": {
      ...row(-6, `${GROWS} fast`, "Aggregate new samples into another series"),
      arguments: [KEY, DESTINATION, named(BUCKETS), optional(integer("align_timestamp"))],
      keys: [1, 2, 1],
    },
    "ts.decrby": row(-3, GROWS, "Add a sample below the newest value", ...INCREASE),
    "ts.del": row(4, SHRINKS, "Delete a range of samples", ...BOUNDS),
    "ts.deleterule": {
      ...row(3, `${SHRINKS} fast`, "Delete a rule", DESTINATION),
      keys: [1, 2, 1],
    },
    "ts.get": row(-2, `${READS} fast`, "Return the newest sample", LATEST),
    "ts.incrby": row(-3, GROWS, "Add a sample above the newest value", ...INCREASE),
    "ts.info": row(-2, `${READS} fast`, "Describe a series", optional(token("debug"))),
    "ts.madd": {
      ...row(-4, GROWS, "Add samples to several series"),
      arguments: [many(block("sample", KEY, ...SAMPLE))],
      keys: [1, -1, 3],
    },
    "ts.range": row(-4, READS, "Return a range of samples", ...SAMPLES),
    "ts.revrange": row(-4, READS, "Return a range of samples, the newest first", ...SAMPLES),
  }),
  labelQuery("ts._read", -3, OF_NODES, "Internal: read for another node", [many(text("word"))]),
  labelQuery("ts.mget", -3, "", "Return the newest samples of series, by labels", [
    LATEST,
    ...BY_LABELS,
  ]),
  labelQuery("ts.mrange", -4, "", "Return ranges of series, by labels", RANGES),
  labelQuery("ts.mrevrange", -4, "", "Return ranges by labels, the newest first", RANGES),
  labelQuery("ts.queryindex", -2, "", "List the series that have some labels", [MATCHERS]),
];

const ELEMENT = text("element");
const VECTORS = [
  named(text("fp32")),
  named(block("values", integer("dimensions"), many(double("coordinate")))),
];
const VECTOR = { name: "vector", type: "oneof", arguments: VECTORS };
const VECTOR_OPTIONS = [
  optional(token("cas")),
  choice("quantization", "noquant", "q8", "bin"),
  option(integer("ef")),
  option(text("setattr")),
  option(integer("m")),
];
const SIMILARITY = [
  { ...VECTOR, arguments: [named(text("ele")), ...VECTORS] },
  ...["withscores", "withattribs", "truth", "nothread"].map((name) => optional(token(name))),
  ...[integer("count"), double("epsilon"), integer("ef"), text("filter"), integer("filter-ef")].map(
    option,
  ),
];
const ANY_COUNT = optional(integer("count"));
const VECTOR_WORK =
  "O(log(N)) for each name and O(sqrt(N)) for a search, where N is the number of elements";

/** Redis has no ACL category for these. */
export const VECTOR_SET_COMMANDS = commandsOf("module", VECTOR_WORK, {
  vadd: row(
    -5,
    GROWS,
    "Add or replace an element",
    option(integer("reduce")),
    VECTOR,
    ELEMENT,
    ...VECTOR_OPTIONS,
  ),
  vcard: row(2, `${READS} fast`, "Count the elements of a vector set"),
  vdim: row(2, `${READS} fast`, "Return the number of dimensions"),
  vemb: row(
    -3,
    `${READS} fast`,
    "Return the vector of an element",
    ELEMENT,
    optional(token("raw")),
  ),
  vgetattr: row(3, `${READS} fast`, "Return the attributes of an element", ELEMENT),
  vinfo: row(2, `${READS} fast`, "Describe a vector set"),
  vismember: row(3, READS, "Test whether a vector set has an element", ELEMENT),
  vlinks: row(
    -3,
    READS,
    "Return the neighbours of an element",
    ELEMENT,
    optional(token("withscores")),
  ),
  vrandmember: row(-2, READS, "Return random elements", ANY_COUNT),
  vrange: row(
    -4,
    READS,
    "Return the elements between two names",
    text("start"),
    text("end"),
    ANY_COUNT,
  ),
  vrem: row(3, SHRINKS, "Remove an element", ELEMENT),
  vsetattr: row(
    4,
    `${GROWS} fast`,
    "Set the attributes of an element",
    ELEMENT,
    text("attributes"),
  ),
  vsim: row(-4, READS, "Return the elements that are most similar to a vector", ...SIMILARITY),
}).map(({ info, ...others }) => ({
  ...others,
  info: {
    ...info,
    acl: info.acl!.replace(" module", ""),
    tips: info.name === "vrandmember" ? ["nondeterministic_output"] : [],
  },
}));
