/** The defaults of new time series, under the names of Redis 8. */
import { DuplicatePolicy, SERIES_CHUNK_BYTES } from "../base/record/series-shape.ts";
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

export const SERIES = {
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
  if (name === "ts-compaction-policy" && args.join("") !== "")
    return [`${name} is ignored, so new time series get no rules: use TS.CREATERULE`];
  if (name !== "loadmodule" || args.length < 2 || !args[0]!.endsWith("redistimeseries.so"))
    return [];
  return [
    "the arguments of redistimeseries.so are ignored: use directives such as ts-retention-policy and ts-duplicate-policy, and TS.CREATERULE for COMPACTION_POLICY",
  ];
}
