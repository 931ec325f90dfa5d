/**
 * Finds what dkv cannot hold in a source's commands on time series.
 *
 * Hot: once for each such command. An ordinary sample allocates nothing.
 */
import {
  Aggregation,
  DEFAULT_SHAPE,
  excessOf,
  SAMPLE_TIME_MAX,
  type SeriesLabel,
} from "../../base/record/series-shape.ts";
import { keySlotOf, type SlotHash } from "../../base/slots/slot.ts";
import { type Obstacles, shownKey } from "../../rdb/obstacles.ts";
import { LATE_SAMPLE, UNKNOWN_AGGREGATION } from "../../rdb/series/series-rules.ts";
import type { EncodedCommand } from "./encoded-command.ts";

const SAMPLE_WORDS = 3;
const LATE_DIGITS_MIN = `${SAMPLE_TIME_MAX}`.length;
/** The labels of a shorter command are within the limits. */
const LONG_COMMAND_BYTES = 3000;

export interface SeriesLimits {
  /** Given if the target is sharded: a rule of a time series then holds only within a slot. */
  readonly linkHash?: SlotHash | undefined;
}

/** `linkHash` is that of a sharded target. Returns undefined if the rule can hold there. */
export const whyNoLink = (
  source: Uint8Array,
  destination: Uint8Array,
  linkHash: SlotHash | undefined,
): string | undefined => {
  if (linkHash === undefined) return undefined;
  const [a, b] = [source, destination].map((key) => keySlotOf(key, 0, key.length, linkHash));
  if (a === b) return undefined;
  return `a rule whose destination ${shownKey(destination)} is in another slot: give both keys one {tag}`;
};

const timeProblem = (words: EncodedCommand, at: number): string | undefined => {
  if (at >= words.count || words.ends[at]! - words.starts[at]! < LATE_DIGITS_MIN) return undefined;
  return Number(words.lower(at)) > SAMPLE_TIME_MAX ? LATE_SAMPLE.reason : undefined;
};

/** Returns an index beyond the last word if the option is missing. */
const after = (words: EncodedCommand, option: string): number => {
  let at = 2;
  while (at < words.count && !words.is(at, option)) at++;
  return at + 1;
};

const labelsProblem = (words: EncodedCommand): string | undefined => {
  if (words.ends[words.count - 1]! - words.starts[0]! < LONG_COMMAND_BYTES) return undefined;
  const labels: SeriesLabel[] = [];
  for (let at = after(words, "labels"); at + 1 < words.count; at += 2)
    labels.push([words.lower(at), words.lower(at + 1)]);
  return excessOf({ ...DEFAULT_SHAPE, labels });
};

const problemOf = (words: EncodedCommand, limits: SeriesLimits): string | undefined => {
  const { linkHash } = limits;
  if (words.count < 3) return undefined;
  if (words.is(0, "ts.add")) return timeProblem(words, 2) ?? labelsProblem(words);
  if (words.is(0, "ts.incrby") || words.is(0, "ts.decrby"))
    return timeProblem(words, after(words, "timestamp")) ?? labelsProblem(words);
  if (words.is(0, "ts.deleterule")) return whyNoLink(words.word(1), words.word(2), linkHash);
  if (!words.is(0, "ts.createrule")) return labelsProblem(words);
  if (!Object.hasOwn(Aggregation, words.lower(4))) return UNKNOWN_AGGREGATION.reason;
  return timeProblem(words, 6) ?? whyNoLink(words.word(1), words.word(2), linkHash);
};

/** Returns false if the command has to be left out. TS.MADD stays: the target takes its other samples. Throws ObstacleError. */
export const admitSeriesCommand = (
  words: EncodedCommand,
  database: number,
  obstacles: Obstacles,
  limits: SeriesLimits,
): boolean => {
  if (!words.is(0, "ts.madd")) {
    const reason = problemOf(words, limits);
    if (reason !== undefined)
      obstacles.meet({ kind: "modules", reason, key: words.word(1), database });
    return reason === undefined;
  }
  for (let at = 1; at < words.count; at += SAMPLE_WORDS) {
    const reason = timeProblem(words, at + 1);
    if (reason !== undefined)
      obstacles.meet({ kind: "modules", reason, key: words.word(at), database });
  }
  return true;
};
