/**
 * IDs, entries and lists of them in replies.
 *
 * Hot: only IDs beyond 2^53 and long lists allocate.
 */
import { copyBytes } from "../../base/bytes/bytes.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import { ELEMENT_BYTES } from "../../store/jobs/copy.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import type { StreamEntries } from "../../store/types/streams/entries.ts";
import { exactDeliveries } from "../../store/types/streams/groups.ts";
import { MS, type NameKey, SEQUENCE, type StreamId } from "../../store/types/streams/keys.ts";
import { LongReply } from "../shared/long-replies.ts";

const DASH = 0x2d;
const ZERO = 0x30;
const BILLION = 1e9;
const BILLION_DIGITS = 9;
/** Length of `*0\r\n`. */
const EMPTY_LIST_BYTES = 4;
const LIST_BYTES_AT_ONCE = 256 * 1024;
const DASH_AT = 16;
const text = Buffer.alloc(40, DASH);

/** Writes at least `digitsMin` digits of an int32 so that they end at text[end]. Returns their start. */
const prependDigits = (value: number, end: number, digitsMin: number): number => {
  let at = end;
  for (let rest = value | 0; rest > 0 || end - at < digitsMin;) {
    const tens = (rest / 10) | 0;
    text[--at] = ZERO + rest - tens * 10;
    rest = tens;
  }
  return at;
};

const prependNumber = (value: number, end: number): number => {
  if (value < BILLION) return prependDigits(value, end, 1);
  const high = Math.floor(value / BILLION);
  return prependDigits(high, prependDigits(value - high * BILLION, end, BILLION_DIGITS), 1);
};

/** Neighbouring IDs have the same milliseconds, so their digits are kept: before text[DASH_AT], from `msStart` on. */
let shownMs = -1;
let msStart = 0;

export const idText = ({ view }: StreamId): string =>
  `${view.getBigUint64(MS)}-${view.getBigUint64(SEQUENCE)}`;

export const replyId = (reply: ReplyWriter, id: StreamId): void => {
  const ms = id.part(MS);
  const sequence = id.part(SEQUENCE);
  if (ms > Number.MAX_SAFE_INTEGER || sequence > Number.MAX_SAFE_INTEGER) {
    reply.bulkString(idText(id));
    return;
  }
  if (ms !== shownMs) {
    shownMs = ms;
    msStart = prependNumber(ms, DASH_AT);
  }
  let end = DASH_AT + 2;
  for (let bound = 10; sequence >= bound; bound *= 10) end++;
  prependNumber(sequence, end);
  reply.bulk(text, msStart, end);
};

export const replyName = (reply: ReplyWriter, name: NameKey): void =>
  reply.bulk(name.bytes, 0, name.length);

export const replyDeliveries = (reply: ReplyWriter, deliveries: number): void => {
  if (deliveries >= 0) reply.integer(deliveries);
  else reply.bigInteger(exactDeliveries(deliveries));
};

/** Replies the entry at the position. Looks it up before it writes anything. The caller adds `further` elements. */
export const replyEntry = (reply: ReplyWriter, entries: StreamEntries, further = 0): void => {
  const count = entries.openBody();
  reply.array(2 + further);
  replyId(reply, entries.id);
  reply.array(count);
  for (let index = 0; index < count; index++) {
    entries.nextString();
    reply.bulk(entries.bytes, entries.from, entries.to);
  }
};

/** Begins an array or map whose length is not known yet. Returns its place, for endList(). */
export const beginList = (reply: ReplyWriter, isMap = false): number => {
  if (isMap) reply.map(0);
  else reply.array(0);
  return reply.length - EMPTY_LIST_BYTES;
};

export const endList = (reply: ReplyWriter, start: number, count: number): void => {
  if (count < 10) {
    reply.buffer[start + 1] = ZERO + count;
    return;
  }
  const first = prependNumber(count, text.length);
  const added = text.length - first - 1;
  reply.ensure(added);
  copyBytes(reply.buffer, start + 2, reply.length, reply.buffer, start + 2 + added);
  copyBytes(text, first, text.length, reply.buffer, start + 1);
  reply.length += added;
  for (const piece of reply.pieces) if (piece.at > start) piece.at += added;
};

/** Replies the rest of a long list, over several turns if it is large enough. Returns the number of its entries. */
const replyRest = (
  context: CommandContext,
  bound: StreamId,
  countMax: number,
  direction: 1 | -1,
): number => {
  const { store, reply, client } = context;
  const { stream } = store;
  const { entries } = stream;
  const first = entries.rank;
  if (direction === 1) entries.seekBack(bound);
  else entries.seek(bound);
  const count = Math.min(countMax, Math.abs(entries.rank - first) + 1);
  const key = stream.copyKey();
  const { protocol } = reply;
  function* steps(job: Job): Steps<LongReply> {
    const long = new LongReply(job, protocol);
    long.expectedCount = count;
    const open = (): void => {
      job.select(key);
      stream.open();
    };
    const visit = (_: unknown, index: number): void => {
      entries.goTo(first + direction * index);
      replyEntry(long.writer, entries);
      long.count++;
    };
    yield* job.each({ from: 0, to: count, open, visit }, long);
    return long;
  }
  const size = Math.max(
    count,
    Math.ceil((count * stream.byteLength) / entries.count / ELEMENT_BYTES),
  );
  // One XREAD may have a job for each of its keys.
  const name = () => `entries ${first} ${direction * count} ${key.toString("latin1")}`;
  store.jobs
    .run({ sources: [key], size, steps }, { name, isGone: () => client.isClosed })
    .appendTo(reply);
  return count;
};

/** Replies an array of up to `countMax` entries, from the position up to `bound`, or down to it. */
export const replyEntries = (
  context: CommandContext,
  bound: StreamId,
  countMax: number,
  direction: 1 | -1,
): void => {
  const { reply } = context;
  const { entries } = context.store.stream;
  const list = beginList(reply);
  let count = 0;
  while (direction === 1 ? entries.id.compare(bound) <= 0 : entries.id.compare(bound) >= 0) {
    if (reply.length - list > LIST_BYTES_AT_ONCE) {
      count += replyRest(context, bound, countMax - count, direction);
      break;
    }
    replyEntry(reply, entries);
    if (++count === countMax || !(direction === 1 ? entries.next() : entries.previous())) break;
  }
  endList(reply, list, count);
};
