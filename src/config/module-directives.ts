/**
 * The directives of search, Bloom filters and time series, under the names of Redis 8. Before that release they were arguments of
 * `loadmodule`, and those of search also options of FT.CONFIG. Both still stand for the directives.
 */
import { REDIS_8_RATE_MAX } from "../base/record/bloom-shape.ts";
import {
  aggregationOf,
  type BucketGrid,
  DuplicatePolicy,
  RULES_MAX,
  SERIES_CHUNK_BYTES,
} from "../base/record/series-shape.ts";
import { settable } from "./directive.ts";
import { type Bounds, choice, integer, type Kind, single, UNBOUNDED } from "./kinds.ts";

const SCORER_NAMES = [
  "bm25std",
  "bm25std.norm",
  "bm25std.tanh",
  "bm25",
  "tfidf",
  "tfidf.docnorm",
  "dismax",
  "docscore",
];
/** As a limit of rows, this number means none. */
const UNLIMITED_ROWS = 2 ** 31;
const ROWS = { min: 0, max: UNLIMITED_ROWS };
const POSITIVE = { ...UNBOUNDED, min: 1 };

export const SEARCH = {
  "search-default-dialect": settable("search", integer({ min: 1, max: 4 }), {
    default: "1",
    help: "The DIALECT of a query that names none. In a sharded cluster this section counts at the node that gets the query.",
  }),
  "search-default-scorer": settable("search", choice(...SCORER_NAMES), {
    default: "bm25std",
    help: "The SCORER of a search that names none. Redis 8 has bm25std, and Redis Stack 7 tfidf.",
  }),
  "search-bm25std-tanh-factor": settable("search", integer({ min: 1, max: 10_000 }), {
    default: "4",
    help: "BM25STD.TANH divides a score by this before it takes the tanh.",
  }),
  "search-timeout": settable("search", integer(UNBOUNDED), {
    default: "30000",
    help: "The TIMEOUT of a query that names none, in milliseconds; 0: no limit. A slower query gets an error. Redis's default is 500.",
  }),
  "search-min-prefix": settable("search", integer(POSITIVE), {
    default: "1",
    help: "A pattern such as `ab*` or `*ab` finds nothing with fewer bytes than this. Redis's default is 2.",
  }),
  "search-max-search-results": settable("search", integer(ROWS), {
    default: "1000000",
    help: "FT.SEARCH returns no row beyond this one, and refuses a greater offset or count. At most 1000000 count.",
  }),
  "search-max-aggregate-results": settable("search", integer(ROWS), {
    default: String(UNLIMITED_ROWS),
    help: "FT.AGGREGATE refuses a greater count in LIMIT, and returns no more rows without a cursor. The default is no limit.",
  }),
  "search-cursor-max-idle": settable("search", integer(POSITIVE), {
    default: "300000",
    help: "The default and the limit of a cursor's MAXIDLE, in milliseconds.",
  }),
  "search-index-cursor-limit": settable("search", integer(UNBOUNDED), {
    default: "4096",
    help: "Open cursors of one index at a node. Redis's default is 128.",
  }),
};

const DECIMAL = /^[\d.]+(e[-+]?\d+)?$/i;

function errorRate(): Kind<number> {
  const parse = (text: string) => {
    const rate = DECIMAL.test(text.replace(/^-/, "")) ? Number(text) : Number.NaN;
    if (Number.isNaN(rate)) return { error: "Invalid value for `bf-error-rate`" };
    if (rate > 0 && rate < 1) return { value: Math.min(rate, REDIS_8_RATE_MAX) };
    return { error: "Value for `bf-error-rate` must be in the range (0.000000, 1.000000)" };
  };
  return single<number>("number between 0 and 1", parse, String);
}

/** An integer, with the errors of Redis's module. */
function filterCount(name: string, { min, max }: Bounds): Kind<number> {
  const parse = (text: string) => {
    if (!/^-?\d+$/.test(text)) return { error: `Invalid value for \`${name}\`` };
    if (Number(text) >= min && Number(text) <= max) return { value: Number(text) };
    return { error: `Value for \`${name}\` must be in the range [${min}, ${max}]` };
  };
  return single<number>("integer", parse, String);
}

export const BLOOM = {
  "bf-error-rate": settable("bloom", errorRate(), {
    default: "0.01",
    help: "The error rate of a filter that BF.ADD, BF.MADD or BF.INSERT creates; at most 0.25 counts. Give all nodes of a sharded cluster the same directives of this section.",
  }),
  "bf-initial-size": settable("bloom", filterCount("bf-initial-size", { min: 1, max: 2 ** 30 }), {
    default: "100",
    help: "The capacity of such a filter.",
  }),
  "bf-expansion-factor": settable(
    "bloom",
    filterCount("bf-expansion-factor", { min: 0, max: 2 ** 15 }),
    {
      default: "2",
      help: "EXPANSION of a new filter, also for BF.RESERVE; 0: NONSCALING.",
    },
  ),
  "cf-initial-size": settable("bloom", filterCount("cf-initial-size", { min: 2, max: 2 ** 30 }), {
    default: "1024",
    help: "The capacity of a cuckoo filter that an addition creates.",
  }),
  "cf-bucket-size": settable("bloom", filterCount("cf-bucket-size", { min: 1, max: 255 }), {
    default: "2",
    help: "The default of BUCKETSIZE.",
  }),
  "cf-max-iterations": settable(
    "bloom",
    filterCount("cf-max-iterations", { min: 1, max: 65_535 }),
    {
      default: "20",
      help: "The default of MAXITERATIONS.",
    },
  ),
  "cf-expansion-factor": settable(
    "bloom",
    filterCount("cf-expansion-factor", { min: 0, max: 2 ** 15 }),
    {
      default: "1",
      help: "The default of EXPANSION.",
    },
  ),
  "cf-max-expansions": settable(
    "bloom",
    filterCount("cf-max-expansions", { min: 1, max: 65_536 }),
    {
      default: "32",
      help: "A key with so many filters refuses additions.",
    },
  ),
};

const POLICY_NAMES = Object.keys(DuplicatePolicy) as (keyof typeof DuplicatePolicy)[];

function chunkSize(): Kind<number> {
  const parse = (text: string) =>
    Number(text) % 8 > 0
      ? { error: "argument must be a multiple of 8" }
      : integer(SERIES_CHUNK_BYTES).parse([text], undefined);
  return single("multiple of 8", parse, String);
}

function difference(): Kind<number> {
  const parse = (text: string) =>
    DECIMAL.test(text) && Number.isFinite(Number(text))
      ? { value: Number(text) }
      : { error: "argument must be a number that is not negative" };
  return single<number>("number", parse, String);
}

interface PolicyRule extends BucketGrid {
  readonly retention: number;
}

interface CompactionPolicy {
  readonly text: string;
  readonly rules: readonly PolicyRule[];
}

const UNIT_MS: Readonly<Record<string, number>> = {
  m: 1,
  s: 1000,
  M: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

/** Returns NaN for a text that is no span. */
function spanMs(text: string): number {
  const [, count, unit = "m"] = /^(\d+)([msMhd])$/.exec(text) ?? [];
  return Number(count) * UNIT_MS[unit]!;
}

function policyRuleOf(text: string): PolicyRule | undefined {
  const [name = "", ...rest] = text.split(":");
  const aggregation = aggregationOf(name);
  const spans = rest.map(spanMs);
  const [duration, retention, alignment = 0] = spans;
  if (spans.length > 3 || !spans.every(Number.isSafeInteger)) return undefined;
  if (aggregation === undefined || !duration || retention === undefined) return undefined;
  return { aggregation, duration, retention, alignment };
}

function compactionPolicy(): Kind<CompactionPolicy> {
  const parse = (text: string) => {
    const rules = text
      .split(";")
      .filter((each) => each !== "")
      .map(policyRuleOf);
    return rules.length <= RULES_MAX && rules.every((rule) => rule !== undefined)
      ? { value: { text, rules } }
      : { error: `argument must be up to ${RULES_MAX} rules such as max:1M:7d;avg:1h:0d` };
  };
  return single<CompactionPolicy>("rules", parse, ({ text }) => text);
}

export const SERIES = {
  "ts-compaction-policy": settable("series", compactionPolicy(), {
    default: "",
    help: "The rules of a series that TS.ADD, TS.INCRBY or TS.DECRBY creates, such as max:1M:7d;avg:1h:0d. Each has an aggregation, a bucket, a retention and optionally an alignment.",
  }),
  "ts-duplicate-policy": settable("series", choice(...POLICY_NAMES), {
    default: "block",
    help: "DUPLICATE_POLICY of a new series, and of any that has none. Give all nodes of a sharded cluster the same directives of this section.",
  }),
  "ts-retention-policy": settable("series", integer(UNBOUNDED), {
    default: "0",
    help: "RETENTION of a new series, in milliseconds; 0 keeps all samples.",
  }),
  "ts-encoding": settable("series", choice("compressed", "uncompressed"), {
    default: "compressed",
    help: "ENCODING of a new series.",
  }),
  "ts-chunk-size-bytes": settable("series", chunkSize(), {
    default: "4096",
    help: "CHUNK_SIZE of a new series. Only TS.INFO and exports use it.",
  }),
  "ts-ignore-max-time-diff": settable("series", integer(UNBOUNDED), {
    default: "0",
    help: "The first limit of IGNORE for a new series, in milliseconds.",
  }),
  "ts-ignore-max-val-diff": settable("series", difference(), {
    default: "0",
    help: "The second limit of IGNORE for a new series: a difference of values.",
  }),
};

/** The module of a `loadmodule` line → its arguments that change results → their directives. */
const ARGUMENTS = {
  rejson: {},
  redisbloom: {
    ERROR_RATE: "bf-error-rate",
    INITIAL_SIZE: "bf-initial-size",
    CF_MAX_EXPANSIONS: "cf-max-expansions",
  },
  redistimeseries: {
    CHUNK_SIZE_BYTES: "ts-chunk-size-bytes",
    CHUNK_TYPE: "ts-encoding",
    COMPACTION_POLICY: "ts-compaction-policy",
    DUPLICATE_POLICY: "ts-duplicate-policy",
    ENCODING: "ts-encoding",
    IGNORE_MAX_TIME_DIFF: "ts-ignore-max-time-diff",
    IGNORE_MAX_VAL_DIFF: "ts-ignore-max-val-diff",
    RETENTION_POLICY: "ts-retention-policy",
  },
  redisearch: {
    _MAX_FOREGROUND_TIMEOUT_LIMIT: "search-_max-foreground-timeout-limit",
    _NUMERIC_COMPRESS: "search-_numeric-compress",
    BM25STD_TANH_FACTOR: "search-bm25std-tanh-factor",
    CURSOR_MAX_IDLE: "search-cursor-max-idle",
    DEFAULT_DIALECT: "search-default-dialect",
    DEFAULT_SCORER: "search-default-scorer",
    INDEX_CURSOR_LIMIT: "search-index-cursor-limit",
    MAX_AGGREGATE_GROUPS: "search-max-aggregate-groups",
    MAXAGGREGATERESULTS: "search-max-aggregate-results",
    MAXEXPANSIONS: "search-max-prefix-expansions",
    MAXPREFIXEXPANSIONS: "search-max-prefix-expansions",
    MAXSEARCHRESULTS: "search-max-search-results",
    MINPREFIX: "search-min-prefix",
    MINSTEMLEN: "search-min-stem-len",
    MULTI_TEXT_SLOP: "search-multi-text-slop",
    ON_OOM: "search-on-oom",
    ON_TIMEOUT: "search-on-timeout",
    TIMEOUT: "search-timeout",
  },
} satisfies Record<string, Record<string, string>>;

/** The options of FT.CONFIG, in capitals → their directives. */
export const SEARCH_OPTIONS: ReadonlyMap<string, string> = new Map(
  Object.entries(ARGUMENTS.redisearch),
);

/** Returns the directive's text for the value of a module's argument or of FT.CONFIG SET. */
export function directiveTextOf(name: string, value: string): string {
  if (name.endsWith("-results") && /^-\d+$/.test(value)) return String(UNLIMITED_ROWS);
  return value.replace(/^true$/i, "yes").replace(/^false$/i, "no");
}

/** Returns a directive's text as FT.CONFIG GET shows it. */
export function optionTextOf(name: string, text: string): string {
  if (name === "search-default-scorer") return text.toUpperCase();
  if (name.endsWith("-results") && text === String(UNLIMITED_ROWS)) return "unlimited";
  return text === "no" ? "false" : text;
}

/**
 * Returns the directives that the arguments of a `loadmodule` line stand for; undefined unless it loads a module that comes with
 * Redis 8. Those only add commands, so a client that needs a missing one gets an error. Any other module might check passwords or
 * filter commands, and is refused.
 */
export function directivesOfModule([file = "", ...words]: readonly string[]):
  | { name: string; args: string[] }[]
  | undefined {
  const [, names] =
    Object.entries(ARGUMENTS).find(([module]) => `/${file}`.endsWith(`/${module}.so`)) ?? [];
  if (names === undefined) return undefined;
  const directives = new Map<string, string>(Object.entries(names));
  return words.flatMap((word, at) => {
    const name = directives.get(word.toUpperCase());
    if (name === undefined) return [];
    return [{ name, args: words.slice(at + 1, at + 2).map((text) => directiveTextOf(name, text)) }];
  });
}
