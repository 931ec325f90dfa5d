/**
 * Hashes (https://redis.io/docs/latest/commands/?group=hash).
 *
 * Hot: hget and hset.
 */
import { exactInteger, INT64_MAX, INT64_MIN } from "../../base/text/integer.ts";
import { bigintArgument, integerArgument, NOT_AN_INTEGER } from "../../execution/arguments.ts";
import type { CommandContext, HandlerResult, Handlers } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Hash } from "../../store/types/collections/hash.ts";
import {
  cursorArgument,
  NOT_A_FLOAT,
  randomCount,
  randomLength,
  replyScan,
  selectCollection,
  visitRandom,
} from "../shared/collection-arguments.ts";
import {
  addLongDoubles,
  formatLongDouble,
  isFiniteLongDouble,
  LONG_DOUBLE_TEXT_BYTES_MAX,
  parseLongDouble,
  ZERO_LONG_DOUBLE,
} from "../shared/long-double.ts";
import { replyRange } from "../shared/long-replies.ts";
import { countLookup } from "../shared/lookups.ts";
import { replyElements } from "../shared/page-replies.ts";
import { PlainFloat } from "../shared/plain-float.ts";

const HASH_NOT_AN_INTEGER = "ERR hash value is not an integer";
const HASH_NOT_A_FLOAT = "ERR hash value is not a float";
const INFINITE_INCREMENT = "ERR value is NaN or Infinity";
const INFINITE_RESULT = "ERR increment would produce NaN or Infinity";
const OVERFLOW = "ERR increment or decrement would overflow";

/** Returns the hash at argument 1. Undefined: an error has been replied. */
export const hashOf = (context: CommandContext): Hash | undefined =>
  selectCollection(context, 1) ? context.store.collections.hash() : undefined;

/** As hashOf(), and counts the lookup. */
export const hashForRead = (context: CommandContext): Hash | undefined => {
  const hash = hashOf(context);
  if (hash !== undefined) countLookup(context, hash.exists);
  return hash;
};

export const selectField = ({ request }: CommandContext, hash: Hash, index: number): boolean =>
  hash.select(request.bytes, request.starts[index]!, request.ends[index]!);

/** As selectField(), but does not read the value. */
export const hasField = ({ request }: CommandContext, hash: Hash, index: number): boolean =>
  hash.has(request.bytes, request.starts[index]!, request.ends[index]!);

const writeField = (reply: ReplyWriter, hash: Hash): void => {
  reply.bulk(hash.bytes, hash.from, hash.to);
};

const writeValue = (reply: ReplyWriter, hash: Hash): void => {
  hash.readValue();
  reply.bulk(hash.valueBytes, hash.valueFrom, hash.valueTo);
};

const writePair = (reply: ReplyWriter, hash: Hash): void => {
  writeField(reply, hash);
  writeValue(reply, hash);
};

export const replyValue = ({ reply }: CommandContext, hash: Hash): void => writeValue(reply, hash);

/** Replies what `write` writes of each field. */
const replyAll = (
  context: CommandContext,
  hash: Hash,
  write: (reply: ReplyWriter, hash: Hash) => void,
): HandlerResult => {
  const open = () => context.store.collections.hash();
  return replyRange(context, hash, {
    from: 0,
    to: hash.count,
    open,
    write: (reply, each, index) => {
      each.show(index);
      write(reply, each);
    },
  });
};

/** Sets the fields that the arguments from 2 on name. Returns the number of new fields. */
const setFields = (context: CommandContext, hash: Hash): number => {
  const { request } = context;
  let added = 0;
  for (let index = 2; index < request.count; index += 2) {
    if (!hasField(context, hash, index)) added++;
    hash.put(request.bytes, request.starts[index + 1]!, request.ends[index + 1]!);
  }
  hash.save();
  return added;
};

const arePairs = ({ request, reply }: CommandContext, command: string): boolean => {
  if ((request.count & 1) === 0) return true;
  reply.error(`ERR wrong number of arguments for '${command}' command`);
  return false;
};

const hset = (context: CommandContext): void => {
  if (!arePairs(context, "hset")) return;
  const hash = hashOf(context);
  if (hash !== undefined) context.reply.integer(setFields(context, hash));
};

const hmset = (context: CommandContext): void => {
  if (!arePairs(context, "hmset")) return;
  const hash = hashOf(context);
  if (hash === undefined) return;
  setFields(context, hash);
  context.reply.ok();
};

const hsetnx = (context: CommandContext): void => {
  const hash = hashOf(context);
  if (hash === undefined) return;
  const exists = hasField(context, hash, 2);
  if (!exists) setFields(context, hash);
  context.reply.integer(exists ? 0 : 1);
};

const hget = (context: CommandContext): void => {
  const hash = hashForRead(context);
  if (hash === undefined) return;
  if (selectField(context, hash, 2)) replyValue(context, hash);
  else context.reply.nullBulk();
};

const hmget = (context: CommandContext): void => {
  const hash = hashForRead(context);
  if (hash === undefined) return;
  const { request, reply } = context;
  reply.array(request.count - 2);
  for (let index = 2; index < request.count; index++) {
    if (selectField(context, hash, index)) replyValue(context, hash);
    else reply.nullBulk();
  }
};

const hdel = (context: CommandContext): void => {
  const hash = hashOf(context);
  if (hash === undefined) return;
  let removed = 0;
  for (let index = 2; index < context.request.count; index++) {
    if (!hasField(context, hash, index)) continue;
    hash.remove();
    context.server.keyObserver.noteField(context.request, index);
    removed++;
  }
  if (removed > 0) hash.save();
  context.reply.integer(removed);
};

const hlen = (context: CommandContext): void => {
  const hash = hashForRead(context);
  if (hash !== undefined) context.reply.integer(hash.count);
};

const hstrlen = (context: CommandContext): void => {
  const hash = hashForRead(context);
  if (hash === undefined) return;
  const exists = selectField(context, hash, 2);
  context.reply.integer(exists ? hash.valueTo - hash.valueFrom : 0);
};

const hexists = (context: CommandContext): void => {
  const hash = hashForRead(context);
  if (hash !== undefined) context.reply.integer(hasField(context, hash, 2) ? 1 : 0);
};

const hgetall = (context: CommandContext): HandlerResult => {
  const hash = hashForRead(context);
  if (hash === undefined) return;
  const { reply } = context;
  const { count } = hash;
  reply.map(count);
  if (hash.isShort(count)) replyElements(reply, hash, 0, count);
  else return replyAll(context, hash, writePair);
};

const hkeys = (context: CommandContext): HandlerResult => {
  const hash = hashForRead(context);
  if (hash === undefined) return;
  context.reply.array(hash.count);
  return replyAll(context, hash, writeField);
};

const hvals = (context: CommandContext): HandlerResult => {
  const hash = hashForRead(context);
  if (hash === undefined) return;
  context.reply.array(hash.count);
  return replyAll(context, hash, writeValue);
};

const numberText = Buffer.alloc(LONG_DOUBLE_TEXT_BYTES_MAX);

/** Sets the selected field to the text of a number, and returns the text. The field keeps its expiry. */
const putText = (hash: Hash, text: string): string => {
  for (let i = 0; i < text.length; i++) numberText[i] = text.charCodeAt(i);
  hash.put(numberText, 0, text.length, hash.expiry);
  hash.save();
  return text;
};

const hincrby = (context: CommandContext): void => {
  const { request, reply } = context;
  const increment = integerArgument(request, 3);
  if (Number.isNaN(increment)) {
    reply.error(NOT_AN_INTEGER);
    return;
  }
  const hash = hashOf(context);
  if (hash === undefined) return;
  const exists = selectField(context, hash, 2);
  const value = exists ? exactInteger(hash.valueBytes, hash.valueFrom, hash.valueTo) : 0;
  if (value === undefined) {
    reply.error(HASH_NOT_AN_INTEGER);
    return;
  }
  const easy = typeof value === "number" ? value + increment : Number.NaN;
  if (Number.isSafeInteger(easy)) {
    putText(hash, String(easy));
    reply.integer(easy);
    return;
  }
  const sum = BigInt(value) + bigintArgument(request, 3)!;
  if (sum > INT64_MAX || sum < INT64_MIN) {
    reply.error(OVERFLOW);
    return;
  }
  putText(hash, sum.toString());
  reply.bigInteger(sum);
};

const plainSum = new PlainFloat();

const hincrbyfloat = (context: CommandContext): void => {
  if (!addPlainFloat(context)) addAnyFloat(context);
};

/** Returns false, without a reply, if the increment or the value is not plain. */
const addPlainFloat = (context: CommandContext): boolean => {
  const { request, reply } = context;
  if (!plainSum.parse(request.bytes, request.starts[3]!, request.ends[3]!)) return false;
  const hash = hashOf(context);
  if (hash === undefined) return true;
  if (selectField(context, hash, 2) && !plainSum.add(hash.valueBytes, hash.valueFrom, hash.valueTo))
    return false;
  plainSum.format();
  hash.put(plainSum.text, plainSum.start, plainSum.end, hash.expiry);
  hash.save();
  reply.bulk(plainSum.text, plainSum.start, plainSum.end);
  return true;
};

const addAnyFloat = (context: CommandContext): void => {
  const { request, reply } = context;
  const isShort = request.byteLength(3) <= LONG_DOUBLE_TEXT_BYTES_MAX;
  const increment = isShort ? parseLongDouble(request.latin1(3)) : undefined;
  if (increment === undefined || !isFiniteLongDouble(increment)) {
    reply.error(increment === undefined ? NOT_A_FLOAT : INFINITE_INCREMENT);
    return;
  }
  const hash = hashOf(context);
  if (hash === undefined) return;
  const exists = selectField(context, hash, 2);
  const { valueBytes: bytes, valueFrom, valueTo } = hash;
  const text = exists ? Buffer.from(bytes.subarray(valueFrom, valueTo)).toString("latin1") : "";
  const value = exists ? parseLongDouble(text) : ZERO_LONG_DOUBLE;
  if (value === undefined) {
    reply.error(HASH_NOT_A_FLOAT);
    return;
  }
  const sum = addLongDoubles(value, increment);
  if (isFiniteLongDouble(sum)) reply.bulkString(putText(hash, formatLongDouble(sum)));
  else reply.error(INFINITE_RESULT);
};

const hrandfield = (context: CommandContext): void => {
  const { request, reply } = context;
  const isCounted = request.count > 2;
  const withValues = request.count > 3;
  const count = randomCount(context, "withvalues");
  if (Number.isNaN(count)) return;
  const hash = hashForRead(context);
  if (hash === undefined) return;
  if (!isCounted && !hash.exists) {
    reply.nullBulk();
    return;
  }
  hash.skipsLongValues = true;
  const arePairsNested = withValues && reply.protocol === 3;
  if (isCounted)
    reply.array(randomLength(context, hash, count) * (withValues && !arePairsNested ? 2 : 1));
  visitRandom(context, hash, count, () => {
    if (arePairsNested) reply.array(2);
    reply.bulk(hash.bytes, hash.from, hash.to);
    if (withValues) replyValue(context, hash);
  });
};

const hscan = (context: CommandContext): void => {
  const cursor = cursorArgument(context);
  if (cursor === undefined) return;
  const hash = hashForRead(context);
  if (hash === undefined) return;
  hash.skipsLongValues = true;
  replyScan(context, hash, cursor, {
    replyValue: () => replyValue(context, hash),
    option: "novalues",
  });
};

export const HASH_HANDLERS: Handlers = {
  hset,
  hmset,
  hsetnx,
  hget,
  hmget,
  hdel,
  hlen,
  hstrlen,
  hexists,
  hgetall,
  hkeys,
  hvals,
  hincrby,
  hincrbyfloat,
  hrandfield,
  hscan,
};
