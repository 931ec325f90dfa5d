/**
 * The commands that wait for elements of lists and sorted sets (https://redis.io/docs/latest/commands/blpop/). Each one is
 * its plain form, and waits where that finds nothing (execution/clients/blocked-clients.ts). Within a transaction none waits.
 */

import { integerArgument, isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import { ElementsMissing } from "../../execution/clients/elements-missing.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import { WRONG_TYPE } from "../../store/types/collections/collection.ts";
import { collectionKeysFit, reselect } from "../shared/collection-arguments.ts";
import {
  isFiniteLongDouble,
  LONG_DOUBLE_TEXT_BYTES_MAX,
  type LongDouble,
  parseLongDouble,
} from "../shared/long-double.ts";
import { replyScore } from "../shared/scores.ts";
import {
  type End,
  endArgument,
  manyPopArguments,
  moveElement,
  popFromFirst,
  replyElement,
} from "./lists.ts";
import { popFromFirstSortedSet } from "./sorted-sets.ts";

const TIMEOUT_NOT_A_FLOAT = "ERR timeout is not a float or out of range";
const TIMEOUT_NEGATIVE = "ERR timeout is negative";
const INT64_LIMIT = 2n ** 63n;

type Kind = "list" | "sortedSet";

/** Seconds in milliseconds, rounded up. */
function wholeMs({ mantissa, exponent }: LongDouble): bigint {
  const scaled = mantissa * 1000n;
  // A shift to the right rounds down.
  return exponent < 0 ? -(-scaled >> BigInt(-exponent)) : scaled << BigInt(exponent);
}

/** Argument `index`, a number of seconds, in milliseconds; undefined when the error has been replied. */
function timeoutArgument(context: CommandContext, index: number): number | undefined {
  const { server, store, request, reply } = context;
  const whole = integerArgument(request, index);
  if (whole >= 0 && Number.isSafeInteger(whole * 1000)) return whole * 1000;
  const isShort = request.byteLength(index) <= LONG_DOUBLE_TEXT_BYTES_MAX;
  const seconds = isShort ? parseLongDouble(request.latin1(index)) : undefined;
  if (seconds === undefined) {
    reply.error(TIMEOUT_NOT_A_FLOAT);
    return undefined;
  }
  const ms = isFiniteLongDouble(seconds) ? wholeMs(seconds) : INT64_LIMIT;
  const isTooLong = ms > INT64_LIMIT / 2n && ms + BigInt(store.nowMs) >= INT64_LIMIT;
  if (isTooLong && server.config.isRedis74 && !request.latin1(index).startsWith("-")) {
    reply.error("ERR timeout is out of range");
    return undefined;
  }
  // In Redis 7.0 what is too large overflows.
  if (ms >= 0n && ms < INT64_LIMIT) return Number(ms);
  reply.error(TIMEOUT_NEGATIVE);
  return undefined;
}

/** Whether the key at `index` has elements. Throws WRONG_TYPE. */
function hasElements(context: CommandContext, kind: Kind, index: number): boolean {
  context.store.collections.release();
  reselect(context, index);
  return context.store.collections[kind]().exists;
}

interface Wanted {
  readonly kind: Kind;
  /** The arguments [first, end) are keys: the first one that has elements is taken from. */
  readonly first: number;
  readonly end: number;
  readonly timeoutMs: number;
}

/**
 * Returns the place of the key to take elements from. If there is none, the client waits, and within a transaction the result
 * is undefined. REQUIRES: the keys' lengths are checked.
 */
function placeOfElements(context: CommandContext, wanted: Wanted): number | undefined {
  const { client, request, server } = context;
  const { kind, first, end, timeoutMs } = wanted;
  const servedKey = server.blockedClients.servedKeyOf(client);
  const isWaiting = server.blockedClients.isWaiting(client);
  let isOtherType = false;
  const keys: string[] = [];
  for (let index = first; index < end; index++) {
    const key = request.latin1(index);
    keys.push(key);
    if (servedKey !== undefined && key !== servedKey) continue;
    try {
      if (hasElements(context, kind, index)) return index;
    } catch (error) {
      // Only a command that begins is told: later others may use the key for something else.
      if (error !== WRONG_TYPE || !isWaiting) throw error;
      isOtherType = true;
    }
  }
  if (client.transaction !== undefined) return undefined;
  throw new ElementsMissing(keys, timeoutMs, isOtherType);
}

/** BLPOP and its like: keys, then a timeout. */
const popOne =
  (kind: Kind, pop: (context: CommandContext, index: number) => void): Handler =>
  (context) => {
    const end = context.request.count - 1;
    const timeoutMs = timeoutArgument(context, end);
    if (timeoutMs === undefined || !collectionKeysFit(context, 1, end)) return;
    const index = placeOfElements(context, { kind, first: 1, end, timeoutMs });
    if (index === undefined) context.reply.nullArray();
    else pop(context, index);
  };

const replyKey = ({ reply, request }: CommandContext, index: number): void =>
  reply.bulk(request.bytes, request.starts[index]!, request.ends[index]!);

const popElement =
  (end: End) =>
  (context: CommandContext, index: number): void => {
    reselect(context, index);
    const list = context.store.collections.list();
    const position = end === "left" ? 0 : list.count - 1;
    context.reply.array(2);
    replyKey(context, index);
    replyElement(context, list, position);
    list.remove(position, 1);
    list.save();
  };

const popMember =
  (isMax: boolean) =>
  (context: CommandContext, index: number): void => {
    const { reply, store } = context;
    reselect(context, index);
    const set = store.collections.sortedSet();
    const rank = isMax ? set.count - 1 : 0;
    set.show(rank);
    reply.array(3);
    replyKey(context, index);
    reply.bulk(set.bytes, set.from, set.to);
    replyScore(context, set.score);
    set.remove(rank, 1);
    set.save();
  };

const move = (context: CommandContext, from: End, to: End, timeoutAt: number): void => {
  const timeoutMs = timeoutArgument(context, timeoutAt);
  if (timeoutMs === undefined || !collectionKeysFit(context, 1, 3)) return;
  const index = placeOfElements(context, { kind: "list", first: 1, end: 2, timeoutMs });
  if (index === undefined) context.reply.nullBulk();
  else moveElement(context, from, to);
};

const blmove = (context: CommandContext): void => {
  const [from, to] = [endArgument(context, 3), endArgument(context, 4)];
  if (from === undefined || to === undefined) context.reply.error(SYNTAX_ERROR);
  else move(context, from, to, 5);
};

const brpoplpush = (context: CommandContext): void => move(context, "right", "left", 3);

/** BLMPOP and BZMPOP: a timeout, the number of keys, keys, from which end, a count. */
const popMany =
  (
    kind: Kind,
    isPlace: (context: CommandContext, index: number) => boolean,
    pop: (context: CommandContext, first: number, place: number, count: number) => void,
  ): Handler =>
  (context) => {
    const many = manyPopArguments(context, 2, (index) => isPlace(context, index));
    const timeoutMs = many && timeoutArgument(context, 1);
    if (many === undefined || timeoutMs === undefined) return;
    const { first, end, count } = many;
    const index = placeOfElements(context, { kind, first, end, timeoutMs });
    if (index === undefined) context.reply.nullArray();
    else pop(context, index, end, count);
  };

const blmpop = popMany(
  "list",
  (context, index) => endArgument(context, index) !== undefined,
  (context, first, place, count) =>
    popFromFirst(context, { first, end: first + 1, count }, endArgument(context, place)!),
);

const bzmpop = popMany(
  "sortedSet",
  ({ request }, index) => isWord(request, index, "min") || isWord(request, index, "max"),
  (context, first, place, count) =>
    popFromFirstSortedSet(
      context,
      { first, end: first + 1, count },
      isWord(context.request, place, "max"),
    ),
);

export const BLOCKING_POP_HANDLERS: Handlers = {
  ...{ blpop: popOne("list", popElement("left")), brpop: popOne("list", popElement("right")) },
  ...{ blmove, brpoplpush, blmpop, bzmpop },
  bzpopmin: popOne("sortedSet", popMember(false)),
  bzpopmax: popOne("sortedSet", popMember(true)),
};
