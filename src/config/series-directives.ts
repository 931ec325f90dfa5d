/** The defaults of new time series, under the names of Redis 8. */
import {
  aggregationOf,
  type BucketGrid,
  DuplicatePolicy,
  RULES_MAX,
  SERIES_CHUNK_BYTES,
} from "../base/record/series-shape.ts";
import { type Directive, settable } from "./directive.ts";
import { choice, integer, type Kind, single, UNBOUNDED } from "./kinds.ts";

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
    /^[\d.]+(e[-+]?\d+)?$/i.test(text) && Number.isFinite(Number(text))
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
    help: "DUPLICATE_POLICY of a new series, and of any that has none. Give all nodes of a cluster the same directives of this section.",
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

/** Returns true if the line is one of these directives, with a value that dkv takes. `name` is in lower case. */
export function setsSeriesDefault(name: string, args: readonly string[]): boolean {
  if (!Object.hasOwn(SERIES, name)) return false;
  const { kind }: Directive<unknown> = SERIES[name as keyof typeof SERIES];
  return "value" in kind.parse(args, undefined);
}

/** Returns the warnings for a line without effect that would change time series in Redis. `name` is in lower case. */
export function seriesWarnings(name: string, args: readonly string[]): string[] {
  if (Object.hasOwn(SERIES, name))
    return [`${name} has a value that is not valid, and is ignored: see docs/configuration.md`];
  if (name !== "loadmodule" || args.length < 2 || !args[0]!.endsWith("redistimeseries.so"))
    return [];
  return [
    "the arguments of redistimeseries.so are ignored: use directives such as ts-retention-policy, ts-duplicate-policy and ts-compaction-policy",
  ];
}
