/**
 * TS.ADD, TS.MADD, TS.INCRBY, TS.DECRBY and TS.DEL. A sample and the results of its rules are one unit.
 *
 * Hot: add. Only a late sample of a series with rules takes steps.
 */

import { DuplicatePolicy } from "../../base/record/series-shape.ts";
import { isSameKey, keysFit } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { sortedInSteps } from "../../search/labels/sort-steps.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { AddOutcome } from "../../store/types/series/series.ts";
import { rulesAt, warnOfDistantRule } from "../shared/series-links.ts";
import { createDestinations } from "./compaction-policy.ts";
import { type SampleAnswer, senderOf } from "./sample-senders.ts";
import {
  afterOption,
  BAD_TIME,
  boundsAt,
  defaultPolicy,
  existingSeries,
  newShape,
  numberAt,
  policyOption,
  sampleTimeAt,
  sampleValueAt,
  selectSeries,
  seriesError,
  wrongArity,
} from "./series-arguments.ts";

const SAMPLE_WORDS = 3;
const STEP_SAMPLES = 64;

import type { CommandError } from "../../base/reply-errors.ts";
import { wrongTypeOf } from "../../store/types/collections/collection.ts";
import { LOST_CONTENT } from "../../store/types/collections/root.ts";

const NO_SERIES = seriesError("the key is not a TSDB key");
const BAD_CHANGE = seriesError("invalid increase/decrease value");
const NAN_CHANGE = seriesError("cannot increment/decrement NaN value");
const BEYOND_RETENTION = seriesError(
  "When a series has compactions, deleting samples or compaction buckets beyond the series retention period is not possible",
);

/** The late samples of one key in TS.MADD. */
interface LateOfKey {
  /** An argument with that key. */
  readonly index: number;
  readonly times: number[];
  readonly formerValues: Map<number, number | undefined>;
}

type LateSamples = Map<string, LateOfKey>;

const valid = (answer: SampleAnswer): number => {
  if (typeof answer === "number") return answer;
  throw answer;
};

const isChange = (outcome: AddOutcome | undefined) => outcome === "added" || outcome === "late";

const answerOf = (context: CommandContext, outcome: AddOutcome, time: number): SampleAnswer => {
  if (isChange(outcome)) return time;
  if (outcome === "ignored") return context.store.series.root.lastTime;
  return senderOf(context).answerRefused(context, outcome, time);
};

const policyOf = (context: CommandContext): DuplicatePolicy =>
  context.store.series.root.policy ?? defaultPolicy(context);

/** Saves the series of argument `index`, and writes the buckets that have closed. */
const save = (context: CommandContext, index: number): void => {
  const { series } = context.store;
  series.save();
  if (series.outputs.length === 0) return;
  const distantCount = rulesAt(context, index).writeOutputs();
  if (distantCount === 0) return;
  context.server.statistics.crossSlotResults += distantCount;
  warnOfDistantRule(context, index);
};

function* repairThenReply(context: CommandContext, repair: Steps, answer: number): Steps {
  yield* repair;
  context.reply.integer(answer);
}

const addOne = (
  context: CommandContext,
  time: number,
  value: number,
  policy: DuplicatePolicy,
): Steps | undefined => {
  const { series } = context.store;
  if (series.dependsOnSource) rulesAt(context, 1).openForAdd();
  const outcome = series.add(time, value, policy);
  const answer = valid(answerOf(context, outcome, time));
  if (isChange(outcome)) save(context, 1);
  if (outcome === "late") {
    const formerValues = new Map([[time, series.replaced]]);
    return repairThenReply(context, rulesAt(context, 1).repair([time], formerValues), answer);
  }
  context.reply.integer(answer);
  return undefined;
};

const create = (context: CommandContext, first: number): void => {
  const shape = newShape(context, first);
  const rules = createDestinations(context, shape);
  context.store.series.reshape({ ...shape, rules });
};

/** The error for a key that has been found, and is no series. */
const otherTypeError = ({ store }: CommandContext): CommandError =>
  store.collectionContent === LOST_CONTENT ? wrongTypeOf(store.found) : NO_SERIES;

const add = (context: CommandContext): Steps | undefined => {
  const value = valid(sampleValueAt(context, 3));
  const time = valid(sampleTimeAt(context, 2));
  const series = selectSeries(context, 1);
  if (!series.tryOpen()) throw otherTypeError(context);
  if (!series.exists) create(context, 4);
  const policy = series.exists ? policyOption(context.request, 4, "on_duplicate") : undefined;
  const ownTime = senderOf(context).timeOf(context, 2, time);
  return addOne(context, ownTime, value, policy ?? policyOf(context));
};

const increase = (context: CommandContext, sign: 1 | -1): Steps | undefined => {
  const { request, store } = context;
  const sender = senderOf(context);
  const series = selectSeries(context, 1).open();
  const value = series.root.lastValue + sign * numberAt(request, 2);
  if (Number.isNaN(series.root.lastValue)) throw NAN_CHANGE;
  if (!sender.allowsTotal(value)) throw BAD_CHANGE;
  const index = afterOption(request, 3, "timestamp");
  if (index === request.count) throw BAD_TIME;
  const time =
    index === 0
      ? Math.floor(store.pipeline.time.timestampAt(store.nowMs))
      : valid(sampleTimeAt(context, index));
  const ownTime = sender.timeOfIncrement(time, series.root.lastTime);
  if (!series.exists) create(context, 3);
  return addOne(context, ownTime, value, DuplicatePolicy.last);
};

/** Adds the sample whose key is argument `index` to the open series, and appends its answer. */
const addAt = (
  context: CommandContext,
  index: number,
  answers: SampleAnswer[],
  noSeries: CommandError,
): AddOutcome | undefined => {
  const { series } = context.store;
  const sender = senderOf(context);
  const value = sampleValueAt(context, index + 2);
  const time = sampleTimeAt(context, index + 1);
  if (typeof value !== "number") answers.push(sender.answerBad(context, value));
  else if (typeof time !== "number") answers.push(sender.answerBad(context, time));
  else if (!series.exists) answers.push(noSeries);
  else {
    const own = sender.timeOf(context, index + 1, time);
    const outcome = series.add(own, value, policyOf(context));
    answers.push(answerOf(context, outcome, own));
    return outcome;
  }
  return undefined;
};

/** Adds the next samples of one key, with one save. */
const addOfKey = (
  context: CommandContext,
  first: number,
  answers: SampleAnswer[],
  late: LateSamples,
): void => {
  const { request } = context;
  const series = selectSeries(context, first);
  const end = Math.min(request.count, first + STEP_SAMPLES * SAMPLE_WORDS);
  let own = late.size === 0 ? undefined : late.get(request.latin1(first));
  let isChanged = false;
  const noSeries = series.tryOpen() ? NO_SERIES : otherTypeError(context);
  if (series.dependsOnSource) rulesAt(context, first).openForAdd();
  series.awaitsRepair = own !== undefined;
  for (let at = first; at < end && isSameKey(context, first, at); at += SAMPLE_WORDS) {
    const outcome = addAt(context, at, answers, noSeries);
    isChanged ||= isChange(outcome);
    if (outcome !== "late") continue;
    if (own === undefined) {
      own = { index: first, times: [], formerValues: new Map() };
      late.set(request.latin1(first), own);
    }
    const time = answers.at(-1) as number;
    if (own.formerValues.has(time)) continue;
    own.times.push(time);
    own.formerValues.set(time, series.replaced);
  }
  if (isChanged) save(context, first);
};

function* addMany(context: CommandContext): Steps {
  const { count } = context.request;
  if ((count - 1) % SAMPLE_WORDS !== 0) throw wrongArity("ts.madd");
  if (!keysFit(context, 1, count, SAMPLE_WORDS)) return;
  const answers: SampleAnswer[] = [];
  const late: LateSamples = new Map();
  for (
    let index = 1, stepEnd = STEP_SAMPLES;
    index < count;
    index = 1 + answers.length * SAMPLE_WORDS
  ) {
    addOfKey(context, index, answers, late);
    if (answers.length < stepEnd) continue;
    stepEnd = answers.length + STEP_SAMPLES;
    yield;
  }
  for (const { index, times, formerValues } of late.values())
    yield* rulesAt(context, index).repair(
      yield* sortedInSteps(times, (time) => time),
      formerValues,
    );
  const { reply } = context;
  reply.array(answers.length);
  for (const answer of answers)
    if (typeof answer === "number") reply.integer(answer);
    else reply.error(answer.reply);
}

const remove = (context: CommandContext): Steps | undefined => {
  const { from, to } = boundsAt(context.request, 2);
  existingSeries(context, 1);
  const rules = rulesAt(context, 1);
  if (!rules.canRemove(from)) throw BEYOND_RETENTION;
  const count = existingSeries(context, 1).samples.countBetween(from, to);
  if (count === 0) return void context.reply.integer(0);
  return repairThenReply(context, rules.remove(from, to), count);
};

export const SERIES_WRITE_HANDLERS: Handlers = {
  "ts.add": add,
  "ts.madd": addMany,
  "ts.incrby": (context) => increase(context, 1),
  "ts.decrby": (context) => increase(context, -1),
  "ts.del": remove,
};
