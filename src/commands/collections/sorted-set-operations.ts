/**
 * ZUNION, ZINTER, ZDIFF, their forms that store the result, and ZINTERCARD. The inputs may be sets, too: their members have
 * the score 1.
 */

import { countWork } from "../../base/progress.ts";
import {
  integerArgument,
  isWord,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
} from "../../execution/arguments.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import { orderByScore } from "../../store/jobs/builders.ts";
import { type JobElement, Relay } from "../../store/jobs/element.ts";
import { ElementSorter } from "../../store/jobs/element-sorter.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { collectionKeysFit, doubleArgument } from "../shared/collection-arguments.ts";
import { LongReply } from "../shared/long-replies.ts";
import { replyScore } from "../shared/scores.ts";
import {
  type Combination,
  combine,
  countIntersection,
  inputsAt,
  runCombination,
  type SetOperation,
  storeCombination,
} from "./set-algebra.ts";

const WEIGHT_NOT_A_FLOAT = "ERR weight value is not a float";
const NEGATIVE_LIMIT = "ERR LIMIT can't be negative";

const CONTENTS = [PageContent.SORTED_SET, PageContent.SET];

type Aggregate = (a: number, b: number) => number;

/** As in Redis, a sum that is NaN becomes 0, and the other aggregates pass over a `b` that is NaN. */
const sum: Aggregate = (a, b) => (Number.isNaN(a + b) ? 0 : a + b);
const AGGREGATES: Readonly<Record<string, Aggregate>> = {
  sum,
  min: (a, b) => (b < a ? b : a),
  max: (a, b) => (b > a ? b : a),
  count: sum,
};

interface Options {
  /** One for each key. */
  readonly weights: number[];
  aggregate: Aggregate;
  ignoresScores: boolean;
  withScores: boolean;
  /** 0: none. */
  limit: number;
}

interface Form {
  readonly name: string;
  readonly operation: SetOperation;
  /** Index of the argument that holds the number of keys. */
  readonly at: number;
  readonly isStored: boolean;
  /** ZINTERCARD takes LIMIT and no other option. */
  readonly isCount?: boolean;
}

/** Returns the number of keys, or the error. */
const keyCount = ({ request }: CommandContext, { at, name }: Form): number | string => {
  const keys = integerArgument(request, at);
  if (Number.isNaN(keys)) return NOT_AN_INTEGER;
  if (keys < 1) return `ERR at least 1 input key is needed for '${name}' command`;
  return at + 1 + keys > request.count ? SYNTAX_ERROR : keys;
};

/** Reads LIMIT, the only option of ZINTERCARD. Returns the index behind it, or the error. */
const readLimit = ({ request }: CommandContext, options: Options, index: number) => {
  if (index + 1 === request.count || !isWord(request, index, "limit")) return SYNTAX_ERROR;
  options.limit = integerArgument(request, index + 1);
  return options.limit >= 0 ? index + 2 : NEGATIVE_LIMIT;
};

/** Reads the weights that start at argument `first`, one a key. Returns the index behind them, or the error. */
const readWeights = (context: CommandContext, { weights }: Options, first: number) => {
  for (let at = 0; at < weights.length; at++) {
    const weight = doubleArgument(context, first + at);
    if (weight === undefined) return WEIGHT_NOT_A_FLOAT;
    weights[at] = weight;
  }
  return first + weights.length;
};

/** Reads the option at `index`. Returns the index behind it, or the error. */
const readOption = (
  context: CommandContext,
  form: Form,
  options: Options,
  index: number,
): number | string => {
  const { request } = context;
  if (form.isCount === true) return readLimit(context, options, index);
  if (!form.isStored && isWord(request, index, "withscores")) {
    options.withScores = true;
    return index + 1;
  }
  if (form.operation === "diff") return SYNTAX_ERROR;
  const values = request.count - index - 1;
  if (values >= options.weights.length && isWord(request, index, "weights"))
    return readWeights(context, options, index + 1);
  if (values === 0 || !isWord(request, index, "aggregate")) return SYNTAX_ERROR;
  const name = Object.keys(AGGREGATES).find((each) => isWord(request, index + 1, each));
  if (name === undefined) return SYNTAX_ERROR;
  options.aggregate = AGGREGATES[name]!;
  options.ignoresScores = name === "count";
  return index + 2;
};

/** Returns the options behind the keys, or the error. */
const optionsOf = (context: CommandContext, form: Form, keys: number): Options | string => {
  const options: Options = {
    weights: new Array<number>(keys).fill(1),
    aggregate: sum,
    ignoresScores: false,
    withScores: false,
    limit: 0,
  };
  for (let index = form.at + 1 + keys; index < context.request.count;) {
    const next = readOption(context, form, options, index);
    if (typeof next === "string") return next;
    index = next;
  }
  return options;
};

/** Replies the result in the order of its scores. */
function* replyCombination(
  context: CommandContext,
  combination: Combination,
  withScores: boolean,
): Steps {
  const { reply } = context;
  const { protocol } = reply;
  function* steps(job: Job) {
    const byScore = new ElementSorter(job);
    yield* combine(job, combination, new Relay(byScore, (each) => byScore.add(orderByScore(each))));
    const long = new LongReply(job, protocol);
    const write = ({ bytes, from, to, order }: JobElement): void => {
      if (withScores && protocol === 3) long.writer.array(2);
      long.writer.bulk(bytes, from, to);
      if (withScores) replyScore(context, order, long.writer);
      long.count++;
    };
    yield* byScore.drain(new Relay(long, write));
    return long;
  }
  const members = yield* runCombination(context, combination, steps);
  reply.array(members.count * (withScores && protocol === 2 ? 2 : 1));
  members.appendTo(reply);
}

/** Redis adds the scores of the smallest input first, and the rounding of a sum depends on that. Equal sizes keep their order. */
const smallestFirst = (combination: Combination): Combination => {
  const { inputs, weights } = combination;
  const order = [...inputs.keys()].sort((a, b) => {
    countWork(1);
    return inputs[a]!.count - inputs[b]!.count;
  });
  return {
    ...combination,
    inputs: order.map((at) => inputs[at]!),
    weights: order.map((at) => weights[at]!),
  };
};

const operate = (form: Form): Handler =>
  function* (context) {
    const { reply } = context;
    const keys = keyCount(context, form);
    if (typeof keys === "string") {
      reply.error(keys);
      return;
    }
    const first = form.at + 1;
    if (form.isStored && !collectionKeysFit(context, 1, 2)) return;
    if (!collectionKeysFit(context, first, first + keys)) return;
    const inputs = inputsAt(context, first, first + keys, CONTENTS);
    const query = optionsOf(context, form, keys);
    if (typeof query === "string") {
      reply.error(query);
      return;
    }
    const { weights, aggregate, ignoresScores } = query;
    const given = { operation: form.operation, inputs, weights, aggregate, ignoresScores };
    const combination = form.operation === "diff" ? given : smallestFirst(given);
    if (form.isStored) yield* storeCombination(context, combination, PageContent.SORTED_SET);
    else if (form.isCount === true) yield* countIntersection(context, combination, query.limit);
    else yield* replyCombination(context, combination, query.withScores);
  };

const plain = (name: string, operation: SetOperation): Handler =>
  operate({ name, operation, at: 1, isStored: false });
const stored = (name: string, operation: SetOperation): Handler =>
  operate({ name, operation, at: 2, isStored: true });

export const SORTED_SET_OPERATION_HANDLERS: Handlers = {
  zunion: plain("zunion", "union"),
  zinter: plain("zinter", "inter"),
  zdiff: plain("zdiff", "diff"),
  zunionstore: stored("zunionstore", "union"),
  zinterstore: stored("zinterstore", "inter"),
  zdiffstore: stored("zdiffstore", "diff"),
  zintercard: operate({
    name: "zintercard",
    operation: "inter",
    at: 1,
    isStored: false,
    isCount: true,
  }),
};
