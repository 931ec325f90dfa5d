/**
 * Reads keys, times, values and the settings of a series. As in Redis, an option counts wherever it stands, and other words are
 * ignored: redis-py sends ON_DUPLICATE and IGNORE after LABELS.
 *
 * Hot: sampleTimeAt, sampleValueAt and policyOption.
 */
import { KEY_BYTES_MAX } from "../../base/record/record.ts";
import {
  type Aggregation,
  aggregationOf,
  DEFAULT_SHAPE,
  DuplicatePolicy,
  excessOf,
  SAMPLE_TIME_MAX,
  SERIES_CHUNK_BYTES,
  type SeriesLabel,
  type SeriesShape,
} from "../../base/record/series-shape.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { doubleAt, FLOAT_BYTES_MAX } from "../../base/text/double.ts";
import { integerArgument, isWord, KEY_TOO_LONG } from "../../execution/arguments.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import type { Series } from "../../store/types/series/series.ts";
import { countLookup } from "../shared/lookups.ts";
import { compareRelease } from "../shared/source-release.ts";

export const seriesError = (text: string): CommandError => new CommandError(`ERR TSDB: ${text}`);

const ARGUMENTS_MAX = 2048;
const AGGREGATIONS_MAX = 16;
const NAN_WORDS = ["nan", "-nan", "+nan"];
const REQUEST_BYTES_MAX = 1 << 20;
const { min: CHUNK_BYTES_MIN, max: CHUNK_BYTES_MAX } = SERIES_CHUNK_BYTES;
const LONG_KEY = new CommandError(KEY_TOO_LONG);
const NO_KEY = seriesError("the key does not exist");
const BAD_VALUE = seriesError("invalid value");
export const BAD_TIME = seriesError("invalid timestamp");
const NEGATIVE_TIME = seriesError("invalid timestamp, must be a nonnegative integer");
export const LATE_TIME = seriesError(
  `a timestamp is at most ${SAMPLE_TIME_MAX}: use milliseconds or microseconds`,
);
const TOO_LONG = seriesError(
  `a command has at most ${ARGUMENTS_MAX} arguments and ${REQUEST_BYTES_MAX} bytes`,
);

export const unparsed = (option: string): CommandError => seriesError(`Couldn't parse ${option}`);

export const wrongArity = (name: string): CommandError =>
  new CommandError(`ERR wrong number of arguments for '${name.toLowerCase()}' command`);

/** Selects the key at argument `index`. */
export const selectSeries = ({ request, store }: CommandContext, index: number): Series => {
  if (request.byteLength(index) > KEY_BYTES_MAX) throw LONG_KEY;
  store.select(request.bytes, request.starts[index]!, request.ends[index]!);
  return store.series;
};

export const existingSeries = (context: CommandContext, index: number): Series => {
  const series = selectSeries(context, index).open();
  if (!series.exists) throw NO_KEY;
  return series;
};

/** As existingSeries() for argument 1, and counts the lookup. */
export const seriesForRead = (context: CommandContext): Series => {
  const series = selectSeries(context, 1).open();
  countLookup(context, series.exists);
  if (!series.exists) throw NO_KEY;
  return series;
};

/** These two return NaN for an argument that is missing or malformed. */
export const wholeAt = (request: Request, index: number): number =>
  index < request.count ? integerArgument(request, index) : Number.NaN;

export const numberAt = (request: Request, index: number): number =>
  index < request.count && request.byteLength(index) <= FLOAT_BYTES_MAX
    ? doubleAt(request.bytes, request.starts[index]!, request.ends[index]!)
    : Number.NaN;

/** These two return their error, since TS.MADD continues after it. */
export const sampleTimeAt = (
  { request, store }: CommandContext,
  index: number,
): number | CommandError => {
  const time = integerArgument(request, index);
  if (time >= 0) return time <= SAMPLE_TIME_MAX ? time : LATE_TIME;
  if (isWord(request, index, "*")) return Math.floor(store.pipeline.time.timestampAt(store.nowMs));
  return time < 0 ? NEGATIVE_TIME : BAD_TIME;
};

const isNanAt = (request: Request, index: number): boolean =>
  NAN_WORDS.some((word) => isWord(request, index, word));

export const sampleValueAt = (
  { request, client }: CommandContext,
  index: number,
): number | CommandError => {
  const value = numberAt(request, index);
  if (Number.isNaN(value)) return isNanAt(request, index) ? value : BAD_VALUE;
  // An import also brings the sums that have overflowed.
  return Number.isFinite(value) || client.isFeed ? value : BAD_VALUE;
};

/** Reads the two ends of a range from argument `index` on. */
export const boundsAt = (request: Request, index: number): { from: number; to: number } => {
  const from = isWord(request, index, "-") ? 0 : wholeAt(request, index);
  const to = isWord(request, index + 1, "+") ? Infinity : wholeAt(request, index + 1);
  if (!(from >= 0)) throw seriesError("wrong fromTimestamp");
  if (!(to >= 0)) throw seriesError("wrong toTimestamp");
  return { from: Math.min(from, SAMPLE_TIME_MAX + 1), to: Math.min(to, SAMPLE_TIME_MAX) };
};

export const requireShort = (request: Request): void => {
  if (request.count > ARGUMENTS_MAX) throw TOO_LONG;
  let bytes = 0;
  for (let index = 0; index < request.count; index++) bytes += request.byteLength(index);
  if (bytes > REQUEST_BYTES_MAX) throw TOO_LONG;
};

/** Returns the index after the first `word` from argument `first` on; 0 if there is none. */
export const afterOption = (request: Request, first: number, word: string): number => {
  if (request.count > ARGUMENTS_MAX) throw TOO_LONG;
  for (let index = first; index < request.count; index++)
    if (isWord(request, index, word)) return index + 1;
  return 0;
};

/** Returns the value that argument `index` names. */
export const choiceAt = <T>(
  request: Request,
  index: number,
  choices: Readonly<Record<string, T>>,
): T | undefined => {
  for (const name in choices)
    if (index < request.count && isWord(request, index, name)) return choices[name];
  return undefined;
};

export const policyOption = (
  request: Request,
  first: number,
  word: string,
): DuplicatePolicy | undefined => {
  const index = afterOption(request, first, word);
  if (index === 0) return undefined;
  if (index === request.count) throw unparsed("DUPLICATE_POLICY");
  const policy = choiceAt(request, index, DuplicatePolicy);
  if (policy === undefined) throw seriesError("Unknown DUPLICATE_POLICY");
  return policy;
};

/** Reads the two arguments of AGGREGATION. */
export const aggregationAt = (
  request: Request,
  index: number,
): { aggregations: Aggregation[]; duration: number } => {
  const duration = wholeAt(request, index + 1);
  if (Number.isNaN(duration)) throw unparsed("AGGREGATION");
  requireShort(request);
  const aggregations = request
    .latin1(index)
    .split(",", AGGREGATIONS_MAX + 1)
    .map((name, at, { length }) => {
      if (name === "" && length > 1) throw seriesError("Empty aggregation type in list");
      if (at === AGGREGATIONS_MAX) throw seriesError("Too many aggregation types");
      const aggregation = aggregationOf(name);
      if (aggregation === undefined) throw seriesError("Unknown aggregation type");
      return aggregation;
    });
  if (duration <= 0) throw seriesError("bucketDuration must be greater than zero");
  return { aggregations, duration: Math.min(duration, SAMPLE_TIME_MAX) };
};

type ReadSetting = (request: Request, index: number) => Partial<SeriesShape>;

/** In Redis's order of checks. */
const SETTINGS: Readonly<Record<string, ReadSetting>> = {
  labels(request, index) {
    const labels: SeriesLabel[] = [];
    for (let at = index; at + 1 < request.count; at += 2)
      labels.push([request.latin1(at), request.latin1(at + 1)]);
    if (labels.some(([name, value]) => name === "" || /^$|[(),]/.test(value)))
      throw unparsed("LABELS");
    return { labels };
  },
  retention(request, index) {
    const retention = wholeAt(request, index);
    if (!(retention >= 0)) throw unparsed("RETENTION");
    return { retention: Math.min(retention, SAMPLE_TIME_MAX) };
  },
  chunk_size(request, index) {
    const chunkBytes = wholeAt(request, index);
    if (Number.isNaN(chunkBytes)) throw unparsed("CHUNK_SIZE");
    if (chunkBytes >= CHUNK_BYTES_MIN && chunkBytes <= CHUNK_BYTES_MAX && chunkBytes % 8 === 0)
      return { chunkBytes };
    throw seriesError(
      `CHUNK_SIZE value must be a multiple of 8 in the range [${CHUNK_BYTES_MIN} .. ${CHUNK_BYTES_MAX}]`,
    );
  },
  uncompressed: () => ({ isCompressed: false }),
  encoding(request, index) {
    const isCompressed = choiceAt(request, index, { compressed: true, uncompressed: false });
    if (isCompressed === undefined) throw seriesError("unknown ENCODING parameter");
    return { isCompressed };
  },
  duplicate_policy: (request, index) => ({
    policy: policyOption(request, index - 1, "duplicate_policy"),
  }),
  ignore(request, index) {
    const time = wholeAt(request, index);
    const ignoredValue = numberAt(request, index + 1);
    if (Number.isNaN(time) || Number.isNaN(ignoredValue)) throw unparsed("IGNORE");
    if (time < 0 || ignoredValue < 0) throw seriesError("IGNORE arguments cannot be negative");
    return { ignoredTime: Math.min(time, SAMPLE_TIME_MAX), ignoredValue };
  },
};

/** Returns the settings that the arguments from `first` on name. */
export const settingsAt = (request: Request, first: number): Partial<SeriesShape> => {
  requireShort(request);
  const settings = {};
  for (const [word, read] of Object.entries(SETTINGS)) {
    const index = afterOption(request, first, word);
    if (index > 0) Object.assign(settings, read(request, index));
  }
  return settings;
};

/** Returns the shape if it is within the limits. */
export const fitting = (shape: SeriesShape): SeriesShape => {
  const excess = excessOf(shape);
  if (excess !== undefined) throw seriesError(excess);
  return shape;
};

export const defaultPolicy = ({ server }: CommandContext): DuplicatePolicy =>
  DuplicatePolicy[server.config.get("ts-duplicate-policy")];

/** Returns the shape of a new series: the settings from argument `first` on, and the directives for the others. */
export const newShape = (context: CommandContext, first: number): SeriesShape => {
  const { config } = context.server;
  // Before Redis 8 a series does not keep the default policy.
  const keepsPolicy = config.isSet("ts-duplicate-policy") && !(compareRelease(context, 8, 0) < 0);
  return fitting({
    ...DEFAULT_SHAPE,
    retention: config.get("ts-retention-policy"),
    chunkBytes: config.get("ts-chunk-size-bytes"),
    isCompressed: config.get("ts-encoding") === "compressed",
    policy: keepsPolicy ? defaultPolicy(context) : undefined,
    ignoredTime: config.get("ts-ignore-max-time-diff"),
    ignoredValue: config.get("ts-ignore-max-val-diff"),
    ...settingsAt(context.request, first),
  });
};
