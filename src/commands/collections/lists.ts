/** Lists, without the blocking commands (https://redis.io/docs/latest/commands/?group=list). */

import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { INT64_MIN } from "../../base/text/integer.ts";
import {
  bigintArgument,
  integerArgument,
  isWord,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
} from "../../execution/arguments.ts";
import type { CommandContext, Handler, HandlerResult, Handlers } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Steps } from "../../store/jobs/job.ts";
import type { List } from "../../store/types/collections/list.ts";
import {
  collectionKeysFit,
  countToPop,
  NOT_SYMMETRIC,
  reselect,
  selectCollection,
} from "../shared/collection-arguments.ts";
import { keepOnly, popVeryMany } from "../shared/large-changes.ts";
import { replyRange } from "../shared/long-replies.ts";
import { countLookup } from "../shared/lookups.ts";
import { replyElements } from "../shared/page-replies.ts";
import { findInList, removeFromList } from "./list-search.ts";

const NO_SUCH_KEY = "ERR no such key";
const INDEX_OUT_OF_RANGE = "ERR index out of range";
const RANK_ZERO =
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list";
const NO_KEYS = "ERR numkeys should be greater than 0";
const NO_COUNT = "ERR count should be greater than 0";

export type End = "left" | "right";

/** Returns the list at argument 1. Undefined: an error has been replied. */
const listOf = (context: CommandContext): List | undefined =>
  selectCollection(context, 1) ? context.store.collections.list() : undefined;

const listForRead = (context: CommandContext): List | undefined => {
  const list = listOf(context);
  if (list !== undefined) countLookup(context, list.exists);
  return list;
};

const writeElement = (reply: ReplyWriter, list: List, index: number): void => {
  list.show(index);
  reply.bulk(list.bytes, list.from, list.to);
  list.dropShown();
};

export const replyElement = ({ reply }: CommandContext, list: List, index: number): void =>
  writeElement(reply, list, index);

const push =
  (end: End, needsList: boolean): Handler =>
  (context) => {
    const list = listOf(context);
    if (list === undefined) return;
    const { request, reply } = context;
    if (needsList && !list.exists) {
      reply.integer(0);
      return;
    }
    for (let index = 2; index < request.count; index++) {
      const at = end === "left" ? 0 : list.count;
      list.add(at, request.bytes, request.starts[index]!, request.ends[index]!);
    }
    list.save();
    reply.integer(list.count);
  };

/** Removes up to `count` elements from one end of the list, and replies them as an array. */
export const popMany = (
  context: CommandContext,
  list: List,
  end: End,
  count: number,
  keyIndex = 1,
): void => {
  const taken = Math.min(count, list.count);
  context.reply.array(taken);
  if (popVeryMany(context, keyIndex, taken, end === "right")) return;
  for (let i = 0; i < taken; i++)
    replyElement(context, list, end === "left" ? i : list.count - 1 - i);
  if (taken === 0) return;
  list.remove(end === "left" ? 0 : list.count - taken, taken);
  list.save();
};

const pop =
  (end: End): Handler =>
  (context) => {
    const { request, reply } = context;
    if (request.count > 3) {
      reply.error(`ERR wrong number of arguments for '${end[0]}pop' command`);
      return;
    }
    const isCounted = request.count === 3;
    const count = countToPop(context);
    if (count === undefined) return;
    const list = listOf(context);
    if (list === undefined) return;
    if (!list.exists) {
      if (isCounted) reply.nullArray();
      else reply.nullBulk();
    } else if (isCounted) {
      popMany(context, list, end, count);
    } else {
      const index = end === "left" ? 0 : list.count - 1;
      replyElement(context, list, index);
      list.remove(index, 1);
      list.save();
    }
  };

const llen = (context: CommandContext): void => {
  const list = listForRead(context);
  if (list !== undefined) context.reply.integer(list.count);
};

/** Returns arguments 2 and 3 as positions [from, to) in a list of `count` elements. */
const rangeOf = ({ request }: CommandContext, count: number): { from: number; to: number } => {
  const start = integerArgument(request, 2);
  const stop = integerArgument(request, 3);
  const from = Math.max(0, start < 0 ? start + count : start);
  const last = Math.min(count - 1, stop < 0 ? stop + count : stop);
  return from > last || from >= count ? { from: 0, to: 0 } : { from, to: last + 1 };
};

const isRange = ({ request, reply }: CommandContext): boolean => {
  const isValid = !Number.isNaN(integerArgument(request, 2) + integerArgument(request, 3));
  // integerArgument() gives ±infinity for integers beyond 2^53, and the sum of both is NaN.
  if (isValid || ![2, 3].some((index) => Number.isNaN(integerArgument(request, index))))
    return true;
  reply.error(NOT_AN_INTEGER);
  return false;
};

const lrange = (context: CommandContext): HandlerResult => {
  if (!isRange(context)) return;
  const list = listForRead(context);
  if (list === undefined) return;
  const { from, to } = rangeOf(context, list.count);
  context.reply.array(to - from);
  if (list.isShort(to - from)) {
    replyElements(context.reply, list, from, to);
    return;
  }
  const open = () => context.store.collections.list();
  return replyRange(context, list, { from, to, open, write: writeElement });
};

const ltrim = (context: CommandContext): HandlerResult => {
  if (!isRange(context)) return;
  const list = listOf(context);
  if (list === undefined) return;
  const { from, to } = rangeOf(context, list.count);
  context.reply.ok();
  if (to - from === list.count) return;
  const steps = keepOnly(context, list.count, [{ from, to }]);
  if (steps !== undefined) return steps;
  list.remove(to, list.count - to);
  list.remove(0, from);
  list.save();
};

/** Returns argument 2 as a position in the list, −1 if it is outside. NaN: the error has been replied. */
const positionOf = ({ request, reply }: CommandContext, list: List): number => {
  const index = integerArgument(request, 2);
  if (Number.isNaN(index)) reply.error(NOT_AN_INTEGER);
  const position = index < 0 ? index + list.count : index;
  return position < 0 || position >= list.count ? -1 : position;
};

const lindex = (context: CommandContext): void => {
  const list = listForRead(context);
  if (list === undefined) return;
  const position = list.exists ? positionOf(context, list) : -1;
  if (Number.isNaN(position)) return;
  if (position < 0) context.reply.nullBulk();
  else replyElement(context, list, position);
};

const lset = (context: CommandContext): void => {
  const list = listOf(context);
  if (list === undefined) return;
  const { request, reply } = context;
  if (!list.exists) {
    reply.error(NO_SUCH_KEY);
    return;
  }
  const position = positionOf(context, list);
  if (Number.isNaN(position)) return;
  if (position < 0) {
    reply.error(INDEX_OUT_OF_RANGE);
    return;
  }
  list.set(position, request.bytes, request.starts[3]!, request.ends[3]!);
  list.save();
  reply.ok();
};

function* linsert(context: CommandContext): Steps {
  const { request, reply } = context;
  const isAfter = isWord(request, 2, "after");
  if (!isAfter && !isWord(request, 2, "before")) {
    reply.error(SYNTAX_ERROR);
    return;
  }
  const list = listOf(context);
  if (list === undefined) return;
  const [position] = yield* findInList(context, list, {
    argument: 3,
    rank: 1,
    countMax: 1,
    length: list.count,
  });
  if (position === undefined) {
    reply.integer(list.exists ? -1 : 0);
    return;
  }
  list.add(position + (isAfter ? 1 : 0), request.bytes, request.starts[4]!, request.ends[4]!);
  list.save();
  reply.integer(list.count);
}

function* lrem(context: CommandContext): Steps {
  const { request, reply } = context;
  const count = integerArgument(request, 2);
  if (Number.isNaN(count)) {
    reply.error(NOT_AN_INTEGER);
    return;
  }
  const list = listOf(context);
  if (list === undefined) return;
  const query = {
    argument: 3,
    rank: count < 0 ? -1 : 1,
    countMax: Math.abs(count) || list.count,
    length: list.count,
  };
  reply.integer(yield* removeFromList(context, list, query));
}

interface Search {
  rank: number;
  /** Number of positions to reply, 0 for all. Undefined: the reply is a single position, not an array. */
  count: number | undefined;
  lengthMax: number;
}

/** Reads the option of LPOS at `index`, and its value. Returns the error if one of them is wrong. */
const readOption = (
  { server, request }: CommandContext,
  index: number,
  search: Search,
): string | undefined => {
  if (index + 1 === request.count) return SYNTAX_ERROR;
  const value = integerArgument(request, index + 1);
  if (isWord(request, index, "rank")) {
    if (Number.isNaN(value)) return NOT_AN_INTEGER;
    if (value === 0) return RANK_ZERO;
    if (
      value === -Infinity &&
      server.config.isRedis74 &&
      bigintArgument(request, index + 1) === INT64_MIN
    )
      return NOT_SYMMETRIC;
    search.rank = value;
  } else if (isWord(request, index, "count")) {
    if (!(value >= 0)) return "ERR COUNT can't be negative";
    search.count = value;
  } else if (isWord(request, index, "maxlen")) {
    if (!(value >= 0)) return "ERR MAXLEN can't be negative";
    search.lengthMax = value;
  } else return SYNTAX_ERROR;
  return undefined;
};

function* lpos(context: CommandContext): Steps {
  const { request, reply } = context;
  const search: Search = { rank: 1, count: undefined, lengthMax: 0 };
  for (let index = 3; index < request.count; index += 2) {
    const error = readOption(context, index, search);
    if (error === undefined) continue;
    reply.error(error);
    return;
  }
  const list = listForRead(context);
  if (list === undefined) return;
  const { rank, count, lengthMax } = search;
  const steps = lengthMax === 0 ? list.count : Math.min(lengthMax, list.count);
  const most = count === undefined ? 1 : count === 0 ? list.count : count;
  const found = yield* findInList(context, list, {
    argument: 2,
    rank,
    countMax: most,
    length: steps,
  });
  if (count !== undefined) {
    reply.array(found.length);
    for (const position of found) reply.integer(position);
  } else if (found.length > 0) reply.integer(found[0]!);
  else reply.nullBulk();
}

/** Returns the end of a list that argument `index` names, or undefined if it names none. */
export const endArgument = ({ request }: CommandContext, index: number): End | undefined => {
  if (isWord(request, index, "left")) return "left";
  return isWord(request, index, "right") ? "right" : undefined;
};

/**
 * Moves an element from the list at argument 1 to the one at argument 2, and replies it. Returns false if there is no element;
 * nothing has been replied then. REQUIRES: the lengths of both keys have been checked.
 */
export const moveElement = (context: CommandContext, from: End, to: End): boolean => {
  const { store, request, reply } = context;
  reselect(context, 1);
  const source = store.collections.list();
  if (!source.exists) return false;
  source.keep();
  const isSame = request.latin1(1) === request.latin1(2);
  reselect(context, 2);
  const target = isSame ? source : store.collections.list();
  const position = from === "left" ? 0 : source.count - 1;
  source.show(position);
  const element = source.takeShown();
  source.remove(position, 1);
  target.add(to === "left" ? 0 : target.count, element, 0, element.length);
  if (!isSame) source.save();
  target.save();
  reply.bulkBytes(element);
  freeBuffer(element);
  return true;
};

const lmove = (context: CommandContext): void => {
  const [from, to] = [endArgument(context, 3), endArgument(context, 4)];
  if (from === undefined || to === undefined) {
    context.reply.error(SYNTAX_ERROR);
    return;
  }
  if (collectionKeysFit(context, 1, 3) && !moveElement(context, from, to)) context.reply.nullBulk();
};

const rpoplpush = (context: CommandContext): void => {
  if (!collectionKeysFit(context, 1, 3)) return;
  if (!moveElement(context, "right", "left")) context.reply.nullBulk();
};

/** Arguments of LMPOP and ZMPOP: the keys are [first, end), and the end to pop from (LEFT, MIN …) is at `end`. */
export interface ManyPop {
  readonly first: number;
  readonly end: number;
  readonly count: number;
}

/** Reads the arguments from `at` on, where the number of keys is. Undefined: the error has been replied. */
export const manyPopArguments = (
  context: CommandContext,
  at: number,
  isPlace: (index: number) => boolean,
): ManyPop | undefined => {
  const { request, reply } = context;
  const refuse = (error: string): undefined => {
    reply.error(error);
  };
  const keys = integerArgument(request, at);
  if (!(keys > 0)) return refuse(NO_KEYS);
  const place = at + 1 + keys;
  if (place >= request.count || !isPlace(place)) return refuse(SYNTAX_ERROR);
  let count: number | undefined;
  for (let index = place + 1; index < request.count; index += 2) {
    if (count !== undefined || !isWord(request, index, "count") || index + 1 === request.count)
      return refuse(SYNTAX_ERROR);
    count = integerArgument(request, index + 1);
    if (!(count > 0)) return refuse(NO_COUNT);
  }
  if (!collectionKeysFit(context, at + 1, place)) return undefined;
  return { first: at + 1, end: place, count: count ?? 1 };
};

/** Pops from the first list that exists. Returns false if there is none; nothing has been replied then. */
export const popFromFirst = (context: CommandContext, pop: ManyPop, end: End): boolean => {
  const { store, request, reply } = context;
  for (let index = pop.first; index < pop.end; index++) {
    store.collections.release();
    reselect(context, index);
    const list = store.collections.list();
    if (!list.exists) continue;
    reply.array(2);
    reply.bulk(request.bytes, request.starts[index]!, request.ends[index]!);
    popMany(context, list, end, pop.count, index);
    return true;
  }
  return false;
};

const lmpop = (context: CommandContext): void => {
  const pop = manyPopArguments(context, 1, (at) => endArgument(context, at) !== undefined);
  if (pop === undefined) return;
  if (!popFromFirst(context, pop, endArgument(context, pop.end)!)) context.reply.nullArray();
};

export const LIST_HANDLERS: Handlers = {
  lpush: push("left", false),
  rpush: push("right", false),
  lpushx: push("left", true),
  rpushx: push("right", true),
  lpop: pop("left"),
  rpop: pop("right"),
  llen,
  lrange,
  ltrim,
  lindex,
  lset,
  linsert,
  lrem,
  lpos,
  lmove,
  rpoplpush,
  lmpop,
};
