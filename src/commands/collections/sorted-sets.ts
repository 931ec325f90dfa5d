/** Commands of one sorted set (https://redis.io/docs/latest/commands/?group=sorted-set). */

import { CommandError } from "../../base/reply-errors.ts";
import { integerArgument, isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import type { CommandContext, Handler, HandlerResult, Handlers } from "../../execution/handler.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../store/jobs/jobs.ts";
import { EncodingFlag } from "../../store/types/collections/page.ts";
import type { SortedSet } from "../../store/types/collections/sorted-set.ts";
import {
  collectionKeysFit,
  cursorArgument,
  doubleArgument,
  NOT_A_FLOAT,
  NOT_POSITIVE,
  randomCount,
  randomLength,
  replyScan,
  reselect,
  selectCollection,
} from "../shared/collection-arguments.ts";
import { popVeryMany, removeMany, storeRange } from "../shared/large-changes.ts";
import { replyRange } from "../shared/long-replies.ts";
import { countLookup } from "../shared/lookups.ts";
import { replyElements } from "../shared/page-replies.ts";
import { distinctBelow, randomNumbers } from "../shared/random.ts";
import { replyScore, scoreText } from "../shared/scores.ts";
import { type ManyPop, manyPopArguments } from "./lists.ts";
import {
  type RangeForm,
  type RangeKind,
  rangeArguments,
  rangeQuery,
  selectedRanks,
} from "./sorted-set-ranges.ts";

const NX_AND_XX = "ERR XX and NX options at the same time are not compatible";
const GT_AND_LT = "ERR GT, LT, and/or NX options at the same time are not compatible";
const INCR_PAIR = "ERR INCR option supports a single increment-element pair";
const NAN_SCORE = "ERR resulting score is not a number (NaN)";

/** Returns the sorted set at argument 1. Undefined: an error has been replied. */
export const sortedSetOf = (context: CommandContext): SortedSet | undefined =>
  selectCollection(context, 1) ? context.store.collections.sortedSet() : undefined;

const sortedSetForRead = (context: CommandContext): SortedSet | undefined => {
  const set = sortedSetOf(context);
  if (set !== undefined) countLookup(context, set.exists);
  return set;
};

export const selectMember = ({ request }: CommandContext, set: SortedSet, index: number): boolean =>
  set.select(request.bytes, request.starts[index]!, request.ends[index]!);

/** Replies the member of a rank, and its score if that is asked for: nested in RESP3. */
const writeRank = (
  context: CommandContext,
  set: SortedSet,
  rank: number,
  withScore: boolean,
  reply = context.reply,
): void => {
  set.show(rank);
  if (withScore && reply.protocol === 3) reply.array(2);
  reply.bulk(set.bytes, set.from, set.to);
  if (withScore) replyScore(context, set.score, reply);
};

const beginRanks = ({ reply }: CommandContext, count: number, withScores: boolean): void =>
  reply.array(count * (withScores && reply.protocol === 2 ? 2 : 1));

/** Options of ZADD. GEOADD has some of them. */
export interface AddOptions {
  nx: boolean;
  xx: boolean;
  gt: boolean;
  lt: boolean;
  ch: boolean;
  incr: boolean;
}

const NINE = 0x39;
const ADD_OPTIONS = ["nx", "xx", "gt", "lt", "ch", "incr"] as const;

/** Reads the options from argument 2 on. `first` is the index of the first score. */
export const addOptions = (
  { request }: CommandContext,
  names: readonly (typeof ADD_OPTIONS)[number][] = ADD_OPTIONS,
): { options: AddOptions; first: number } => {
  const options = { nx: false, xx: false, gt: false, lt: false, ch: false, incr: false };
  for (let index = 2; index < request.count; index++) {
    const isNumber = request.bytes[request.starts[index]!]! <= NINE;
    const name = isNumber ? undefined : names.find((each) => isWord(request, index, each));
    if (name === undefined) return { options, first: index };
    options[name] = true;
  }
  return { options, first: request.count };
};

/** Returns the new score of a member, or undefined if the options leave the member unchanged. */
const newScore = (set: SortedSet, exists: boolean, score: number, options: AddOptions) => {
  if (exists ? options.nx : options.xx) return undefined;
  if (!exists) return score;
  const next = options.incr ? set.score + score : score;
  if ((options.gt && next <= set.score) || (options.lt && next >= set.score)) return undefined;
  return next;
};

/** Adds or updates members, and replies as ZADD does. `members` are indexes of arguments. */
export const addMembers = (
  context: CommandContext,
  options: AddOptions,
  members: readonly number[],
  scores: readonly number[],
): void => {
  const { reply } = context;
  const set = sortedSetOf(context);
  if (set === undefined) return;
  let added = 0;
  let updated = 0;
  let last: number | undefined;
  for (let at = 0; at < scores.length; at++) {
    const exists = selectMember(context, set, members[at]!);
    const before = set.score;
    const next = newScore(set, exists, scores[at]!, options);
    last = next;
    if (next === undefined) continue;
    if (Number.isNaN(next)) {
      reply.error(NAN_SCORE);
      return;
    }
    if (exists && next === before) continue;
    set.put(next);
    if (exists) updated++;
    else added++;
  }
  if (added + updated > 0) set.save();
  if (!options.incr) reply.integer(options.ch ? added + updated : added);
  else if (last === undefined) reply.nullBulk();
  else replyScore(context, last);
};

const NO_OPTIONS: AddOptions = {
  nx: false,
  xx: false,
  gt: false,
  lt: false,
  ch: false,
  incr: false,
};
const INCREMENT: AddOptions = { ...NO_OPTIONS, incr: true };
const onlyMember = [3];
const onlyScore = [0.5];

/** Adds argument 3 with the score at argument 2, without garbage. Returns false if that is no score. */
const addOne = (context: CommandContext, options: AddOptions): boolean => {
  const score = doubleArgument(context, 2);
  if (score === undefined) return false;
  onlyScore[0] = score;
  addMembers(context, options, onlyMember, onlyScore);
  return true;
};

const zadd = (context: CommandContext): void => {
  if (context.request.count > 4 || !addOne(context, NO_OPTIONS)) addSeveral(context);
};

const addSeveral = (context: CommandContext): void => {
  const { request, reply } = context;
  const { options, first } = addOptions(context);
  const words = request.count - first;
  let error: string | undefined;
  if (words === 0 || words % 2 !== 0) error = SYNTAX_ERROR;
  else if (options.nx && options.xx) error = NX_AND_XX;
  else if ((options.gt && options.nx) || (options.lt && options.nx) || (options.gt && options.lt))
    error = GT_AND_LT;
  else if (options.incr && words > 2) error = INCR_PAIR;
  const scores: number[] = [];
  const members: number[] = [];
  for (let index = first; index < request.count && error === undefined; index += 2) {
    const score = doubleArgument(context, index);
    if (score === undefined) error = NOT_A_FLOAT;
    else scores.push(score);
    members.push(index + 1);
  }
  if (error !== undefined) reply.error(error);
  else addMembers(context, options, members, scores);
};

const zincrby = (context: CommandContext): void => {
  if (addOne(context, INCREMENT)) return;
  // Redis reads the options of ZADD here, too.
  context.reply.error(addOptions(context).first > 2 ? SYNTAX_ERROR : NOT_A_FLOAT);
};

const zrem = (context: CommandContext): void => {
  const set = sortedSetOf(context);
  if (set === undefined) return;
  let removed = 0;
  for (let index = 2; index < context.request.count; index++) {
    if (!selectMember(context, set, index)) continue;
    set.remove(set.rank, 1);
    removed++;
  }
  if (removed > 0) set.save();
  context.reply.integer(removed);
};

const zcard = (context: CommandContext): void => {
  const set = sortedSetForRead(context);
  if (set !== undefined) context.reply.integer(set.count);
};

const zscore = (context: CommandContext): void => {
  const set = sortedSetForRead(context);
  if (set === undefined) return;
  if (selectMember(context, set, 2)) replyScore(context, set.score);
  else context.reply.nullBulk();
};

const zmscore = (context: CommandContext): void => {
  const set = sortedSetForRead(context);
  if (set === undefined) return;
  const { request, reply } = context;
  reply.array(request.count - 2);
  for (let index = 2; index < request.count; index++) {
    if (selectMember(context, set, index)) replyScore(context, set.score);
    else reply.nullBulk();
  }
};

/** Returns true if ZRANK or ZREVRANK has WITHSCORE. Redis 7.0 takes any other word for one too many. */
const hasWithScore = ({ server, request }: CommandContext, name: string): boolean => {
  if (request.count === 3) return false;
  if (isWord(request, 3, "withscore")) return true;
  throw new CommandError(
    server.config.isRedis74 ? SYNTAX_ERROR : `ERR wrong number of arguments for '${name}' command`,
  );
};

const rank =
  (name: string, isReversed: boolean): Handler =>
  (context) => {
    const { reply } = context;
    const withScore = hasWithScore(context, name);
    const set = sortedSetForRead(context);
    if (set === undefined) return;
    if (!selectMember(context, set, 2)) {
      if (withScore) reply.nullArray();
      else reply.nullBulk();
      return;
    }
    const { score } = set;
    if (withScore) reply.array(2);
    reply.integer(isReversed ? set.count - 1 - set.rank : set.rank);
    if (withScore) replyScore(context, score);
  };

/** Returns the set that `open` gives and the ranks of its members within arguments 2 and 3; undefined: there was an error. */
const openRange = (
  context: CommandContext,
  kind: RangeKind,
  open: (context: CommandContext) => SortedSet | undefined,
) => {
  const range = rangeArguments(context, kind, 2, 3);
  if (typeof range === "string") {
    context.reply.error(range);
    return undefined;
  }
  const set = open(context);
  if (set === undefined) return undefined;
  const { from, to } = range(set);
  return { set, from, to };
};

/** ZCOUNT and ZLEXCOUNT. */
const count =
  (kind: RangeKind): Handler =>
  (context) => {
    const found = openRange(context, kind, sortedSetForRead);
    if (found !== undefined) context.reply.integer(found.to - found.from);
  };

const removeRange =
  (kind: RangeKind): Handler =>
  (context) => {
    const found = openRange(context, kind, sortedSetOf);
    if (found === undefined) return undefined;
    const { set, from, to } = found;
    if (to - from >= LONG_ELEMENTS) return removeMany(context, set.count, found);
    if (from < to) {
      set.remove(from, to - from);
      set.save();
    }
    context.reply.integer(to - from);
    return undefined;
  };

const range =
  (form: RangeForm): Handler =>
  (context): HandlerResult => {
    const query = rangeQuery(context, form);
    if (typeof query === "string") {
      context.reply.error(query);
      return;
    }
    const set = sortedSetForRead(context);
    if (set === undefined) return;
    const { first, count: length, step } = selectedRanks(set, query);
    const { withScores } = query;
    beginRanks(context, length, withScores);
    if (set.isShort(length)) {
      if (step === 1 && !withScores) replyElements(context.reply, set, first, first + length);
      else for (let i = 0; i < length; i++) writeRank(context, set, first + i * step, withScores);
      return;
    }
    return replyRange(context, set, {
      from: 0,
      to: length,
      open: () => context.store.collections.sortedSet(),
      write: (reply, each, index) =>
        writeRank(context, each, first + index * step, withScores, reply),
    });
  };

function* zrangestore(context: CommandContext): Steps {
  const query = rangeQuery(context, { at: 3, isStored: true });
  if (typeof query === "string") {
    context.reply.error(query);
    return;
  }
  if (!collectionKeysFit(context, 1, 3)) return;
  reselect(context, 2);
  const {
    first,
    count: length,
    step,
  } = selectedRanks(context.store.collections.sortedSet(), query);
  const from = step === 1 ? first : first - length + 1;
  yield* storeRange(context, { from, to: from + length });
  context.reply.integer(length);
}

/** Returns the ranks of the `taken` lowest or highest members, in the order in which they are popped. */
const poppedRanks = (set: SortedSet, isMax: boolean, taken: number): number[] =>
  Array.from({ length: taken }, (_, index) => (isMax ? set.count - 1 - index : index));

const removePopped = (set: SortedSet, isMax: boolean, taken: number): void => {
  if (taken === 0) return;
  set.remove(isMax ? set.count - taken : 0, taken);
  set.save();
};

const popCounted = (
  context: CommandContext,
  set: SortedSet,
  isMax: boolean,
  taken: number,
): void => {
  const { reply } = context;
  beginRanks(context, taken, true);
  if (popVeryMany(context, 1, taken, isMax, reply.protocol === 3)) return;
  for (const each of poppedRanks(set, isMax, taken)) writeRank(context, set, each, true);
  removePopped(set, isMax, taken);
};

const pop =
  (isMax: boolean): Handler =>
  (context) => {
    const { request, reply } = context;
    if (request.count > 3) {
      reply.error(SYNTAX_ERROR);
      return;
    }
    const isCounted = request.count === 3;
    const wanted = isCounted ? integerArgument(request, 2) : 1;
    if (!(wanted >= 0)) {
      reply.error(NOT_POSITIVE);
      return;
    }
    const set = sortedSetOf(context);
    if (set === undefined) return;
    const taken = Math.min(wanted, set.count);
    if (isCounted || taken === 0) {
      popCounted(context, set, isMax, taken);
      return;
    }
    // Without a count, the reply is flat in RESP3, too.
    set.show(isMax ? set.count - 1 : 0);
    reply.array(2);
    reply.bulk(set.bytes, set.from, set.to);
    replyScore(context, set.score);
    removePopped(set, isMax, taken);
  };

/** Pops from the first sorted set that exists. Returns false if there is none; nothing has been replied then. */
export const popFromFirstSortedSet = (
  context: CommandContext,
  { first, end, count: wanted }: ManyPop,
  isMax: boolean,
): boolean => {
  const { store, request, reply } = context;
  for (let index = first; index < end; index++) {
    store.collections.release();
    reselect(context, index);
    const set = store.collections.sortedSet();
    if (!set.exists) continue;
    const taken = Math.min(wanted, set.count);
    reply.array(2);
    reply.bulk(request.bytes, request.starts[index]!, request.ends[index]!);
    reply.array(taken);
    if (popVeryMany(context, index, taken, isMax, true)) return true;
    for (const each of poppedRanks(set, isMax, taken)) {
      set.show(each);
      reply.array(2);
      reply.bulk(set.bytes, set.from, set.to);
      replyScore(context, set.score);
    }
    removePopped(set, isMax, taken);
    return true;
  }
  return false;
};

const zmpop = (context: CommandContext): void => {
  const { request, reply } = context;
  const isPlace = (at: number) => isWord(request, at, "min") || isWord(request, at, "max");
  const many = manyPopArguments(context, 1, isPlace);
  if (many === undefined) return;
  if (!popFromFirstSortedSet(context, many, isWord(request, many.end, "max"))) reply.nullArray();
};

const zrandmember = (context: CommandContext): void => {
  const { request, reply } = context;
  const isCounted = request.count > 2;
  const withScores = request.count > 3;
  const wanted = randomCount(context, "withscores");
  if (Number.isNaN(wanted)) return;
  const set = sortedSetForRead(context);
  if (set === undefined) return;
  if (!set.exists) {
    if (isCounted) reply.array(0);
    else reply.nullBulk();
    return;
  }
  const random = randomNumbers(context);
  const length = randomLength(context, set, wanted);
  const ranks = wanted < 0 ? undefined : distinctBelow(context, set.count, length);
  if (isCounted) beginRanks(context, length, withScores);
  for (let i = 0; i < length; i++)
    writeRank(context, set, ranks?.[i] ?? Math.floor(random() * set.count), withScores);
};

const zscan = (context: CommandContext): void => {
  const cursor = cursorArgument(context);
  if (cursor === undefined) return;
  const set = sortedSetForRead(context);
  if (set === undefined) return;
  const isPacked = (set.encoding & EncodingFlag.LARGE) === 0;
  const replyValue = (): void => {
    const { score } = set;
    // In a small sorted set, Redis stores integer scores as integers, and ZSCAN prints all their digits.
    const isInteger = isPacked && Number.isInteger(score) && Math.abs(score) < 2 ** 62;
    context.reply.bulkString(isInteger ? BigInt(score).toString() : scoreText(context, score));
  };
  replyScan(context, set, cursor, { replyValue, option: "noscores" });
};

export const SORTED_SET_HANDLERS: Handlers = {
  zadd,
  zincrby,
  zrem,
  zcard,
  zscore,
  zmscore,
  zrank: rank("zrank", false),
  zrevrank: rank("zrevrank", true),
  zcount: count("score"),
  zlexcount: count("member"),
  zremrangebyrank: removeRange("rank"),
  zremrangebyscore: removeRange("score"),
  zremrangebylex: removeRange("member"),
  zrange: range({ at: 2 }),
  zrevrange: range({ at: 2, kind: "rank", isReversed: true }),
  zrangebyscore: range({ at: 2, kind: "score", isReversed: false }),
  zrevrangebyscore: range({ at: 2, kind: "score", isReversed: true }),
  zrangebylex: range({ at: 2, kind: "member", isReversed: false }),
  zrevrangebylex: range({ at: 2, kind: "member", isReversed: true }),
  zrangestore,
  zpopmin: pop(false),
  zpopmax: pop(true),
  zmpop,
  zrandmember,
  zscan,
};
