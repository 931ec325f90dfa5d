/**
 * The rules for a sample, by its sender. A client is told of every refusal. A feed repeats the commands of a source, which has decided
 * already, so it stops only where dkv would end up with other samples than the source.
 */

import { SAMPLE_TIME_MAX } from "../../base/record/series-shape.ts";
import { CommandError, Refusal } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { RefusedOutcome } from "../../store/types/series/series.ts";
import { LATE_TIME, seriesError } from "./series-arguments.ts";

/** The time of a sample, or the reason why it was not added. */
export type SampleAnswer = number | CommandError;

/** All methods refer to the open series. */
interface SampleSender {
  /** Returns the time for a sample whose argument `index` has been read as `time`. */
  timeOf(context: CommandContext, index: number, time: number): number;
  /** Returns the time for an increment. Throws if it must not be added. */
  timeOfIncrement(time: number, lastTime: number): number;
  allowsTotal(value: number): boolean;
  /** Answers a sample of TS.MADD with a bad time or value. */
  answerBad(context: CommandContext, error: CommandError): SampleAnswer;
  answerRefused(context: CommandContext, outcome: RefusedOutcome, time: number): SampleAnswer;
}

const TOO_OLD = seriesError("Timestamp is older than retention");
const BLOCKED = seriesError(
  "Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode",
);
const REFUSALS: Readonly<Record<RefusedOutcome, CommandError>> = {
  blocked: BLOCKED,
  "mixed with NaN": new CommandError(
    `${BLOCKED.reply}, or either current or new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM`,
  ),
  "too old": TOO_OLD,
};
const UNKNOWN_POLICY = seriesError(
  "a duplicate sample in a series without a policy: set ts-duplicate-policy to the source's default",
);
const BEFORE_LAST = new CommandError(
  "TSDB: timestamp must be equal to or higher than the maximum existing timestamp",
);

const CLIENT: SampleSender = {
  timeOf: (_context, _index, time) => time,
  timeOfIncrement(time, lastTime) {
    if (time < lastTime) throw BEFORE_LAST;
    return time;
  },
  allowsTotal: Number.isFinite,
  answerBad: (_context, error) => error,
  answerRefused: (_context, outcome) => REFUSALS[outcome],
};

/** Throws a Refusal unless the feed is lenient, since an error within TS.MADD's reply would not stop it. */
const stopStrictFeed = ({ client }: CommandContext, error: CommandError): CommandError => {
  if (!client.isLenientFeed) throw new Refusal(error.reply);
  return error;
};

const FEED: SampleSender = {
  // Older releases of Redis pass `*` on as it is. A feed runs many such commands within a millisecond, and each is a new sample.
  timeOf: ({ request, store }, index, time) =>
    isWord(request, index, "*")
      ? Math.min(Math.max(time, store.series.root.lastTime + 1), SAMPLE_TIME_MAX)
      : time,
  // Redis passes an increment on without its time, and its clock may be ahead.
  timeOfIncrement: Math.max,
  allowsTotal: (value) => !Number.isNaN(value),
  answerBad(context, error) {
    // The source may hold such a sample.
    if (error === LATE_TIME) stopStrictFeed(context, error);
    // The feeder has counted the sample (migration/psync/series-obstacles.ts), or the source has refused it, too.
    return 0;
  },
  answerRefused(context, outcome, time) {
    const { store, server } = context;
    // Older releases of Redis also pass on the samples that they have refused. But the source may have another default policy.
    const isPolicyKnown =
      store.series.root.policy !== undefined || server.config.isSet("ts-duplicate-policy");
    return outcome === "blocked" && !isPolicyKnown ? stopStrictFeed(context, UNKNOWN_POLICY) : time;
  },
};

export const senderOf = ({ client }: CommandContext): SampleSender =>
  client.isFeed ? FEED : CLIENT;
