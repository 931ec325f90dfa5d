/**
 * The commands for entries that were delivered and are not acknowledged: XACK, XPENDING, XCLAIM, XAUTOCLAIM.
 *
 * Hot: XACK allocates nothing. The IDs below are reused by each command.
 */

import { CommandError } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import { LEAST_ID, StreamId } from "../../store/streams/keys.ts";
import type { Stream } from "../../store/streams/stream.ts";
import {
  BAD_SYNTAX,
  boundArgument,
  checkIds,
  checkName,
  enterConsumer,
  findNamed,
  idArgument,
  idFormAt,
  isOption,
  isPlainId,
  noKeyOrGroup,
  numberArgument,
  quoted,
  readStream,
} from "./stream-arguments.ts";
import { beginList, endList, replyEntry, replyId, replyName } from "./stream-replies.ts";

const AUTOCLAIM_COUNT = 100;
/** XAUTOCLAIM looks at so many pending entries for each one that it may claim. */
const ATTEMPTS_PER_CLAIM = 10;
const BAD_COUNT = "ERR COUNT must be > 0";
const AUTOCLAIM_COUNT_LIMIT = 2n ** 59n;
const CONSUMER_AT = 3;

const id = new StreamId();
const otherId = new StreamId();

/** Opens the stream at argument 1 and the group at argument 2. */
const openGroup = (context: CommandContext): Stream => {
  const stream = readStream(context, 1);
  if (findNamed(stream.group, context.request, 2)) return stream;
  throw new CommandError(noKeyOrGroup(context.request, 1, 2));
};

const xack = (context: CommandContext): void => {
  const { request, reply } = context;
  const stream = readStream(context, 1);
  const { group } = stream;
  let count = 0;
  if (findNamed(group, request, 2)) {
    // The first ID is checked below, before any change.
    checkIds(request, 4, id);
    for (let index = 3; index < request.count; index++) {
      if (!group.pending.find(idArgument(request, index, id))) continue;
      group.acknowledge();
      count++;
    }
  }
  if (count > 0) {
    group.save();
    stream.save();
  }
  reply.integer(count);
};

const replySummary = (context: CommandContext): void => {
  const { reply } = context;
  const { pending, consumer, pendingCount } = openGroup(context).group;
  reply.array(4);
  reply.integer(pendingCount);
  if (!pending.seek(LEAST_ID)) {
    reply.nullBulk();
    reply.nullBulk();
    reply.nullArray();
    return;
  }
  replyId(reply, pending.id);
  pending.last();
  replyId(reply, pending.id);
  const list = beginList(reply);
  let count = 0;
  consumer.each(() => {
    if (consumer.pendingCount === 0) return;
    reply.array(2);
    replyName(reply, consumer.name);
    reply.bulkString(`${consumer.pendingCount}`);
    count++;
  });
  endList(reply, list, count);
};

/** XPENDING with a range, whose start is argument `first`. */
const replyPendingRange = (context: CommandContext, first: number, idleMsMin: number): void => {
  const { request, reply, store } = context;
  if (request.count < first + 3) throw BAD_SYNTAX;
  const countMax = numberArgument(request, first + 2);
  const start = boundArgument(request, first, "start", id);
  const end = boundArgument(request, first + 1, "end", otherId);
  const { group } = openGroup(context);
  const { pending } = group;
  const consumer = first + 3 < request.count ? group.consumer : undefined;
  const isKnown = consumer === undefined || findNamed(consumer, request, first + 3);
  const list = beginList(reply);
  let count = 0;
  let isThere = isKnown && pending.seek(start, consumer);
  for (
    ;
    isThere && count < countMax && pending.id.compare(end) <= 0;
    isThere = pending.next(consumer)
  ) {
    const idleMs = Math.max(0, store.nowMs - pending.deliveredMs);
    if (idleMs < idleMsMin) continue;
    reply.array(4);
    replyId(reply, pending.id);
    replyName(reply, pending.owner);
    reply.integer(idleMs);
    reply.integer(pending.deliveries);
    count++;
  }
  endList(reply, list, count);
};

const xpending = (context: CommandContext): void => {
  const { request } = context;
  if (request.count === 3) replySummary(context);
  else if (request.count < 6 || request.count > 9) throw BAD_SYNTAX;
  else if (isWord(request, 3, "idle")) replyPendingRange(context, 5, numberArgument(request, 4));
  else replyPendingRange(context, 3, 0);
};

/** The work of one XCLAIM or XAUTOCLAIM. It claims first and replies afterwards, since XAUTOCLAIM's reply begins with its cursor. */
class Claims {
  readonly #context: CommandContext;
  readonly #idleMsMin: number;
  readonly claimed: StreamId[] = [];
  /** Pending entries that the stream no longer has. */
  readonly deleted: StreamId[] = [];
  deliveredMs: number;
  /** RETRYCOUNT; negative if deliveries are counted on. */
  deliveries = -1;
  isForced = false;
  isJustId = false;

  constructor(context: CommandContext, command: string) {
    this.#context = context;
    this.#idleMsMin = numberArgument(
      context.request,
      4,
      `ERR Invalid min-idle-time argument for ${command}`,
    );
    this.deliveredMs = context.store.nowMs;
    checkName(context.request, CONSUMER_AT);
  }

  get count(): number {
    return this.claimed.length + this.deleted.length;
  }

  attempt(wanted: StreamId): void {
    const { stream, nowMs } = this.#context.store;
    const { group } = stream;
    const { pending } = group;
    const isPending = pending.find(wanted);
    if (!isPending && !this.isForced) return;
    if (!stream.entries.find(wanted)) {
      if (!isPending) return;
      group.acknowledge();
      this.deleted.push(new StreamId().set(wanted));
      return;
    }
    if (isPending && Math.max(0, nowMs - pending.deliveredMs) < this.#idleMsMin) return;
    if (this.claimed.length === 0) enterConsumer(this.#context, CONSUMER_AT);
    const counted = (isPending ? pending.deliveries : 1) + (this.isJustId ? 0 : 1);
    group.assign(wanted, this.deliveredMs, this.deliveries < 0 ? counted : this.deliveries);
    this.claimed.push(new StreamId().set(wanted));
  }

  replyClaimed(): void {
    const { reply, store } = this.#context;
    const { entries } = store.stream;
    reply.array(this.claimed.length);
    for (const each of this.claimed) {
      if (this.isJustId) replyId(reply, each);
      else if (entries.find(each)) replyEntry(reply, entries);
    }
  }
}

/** Reads the options of XCLAIM into `claims` and `lastId`. */
const claimOptions = (
  { request, store }: CommandContext,
  first: number,
  claims: Claims,
  lastId: StreamId,
): void => {
  const { nowMs } = store;
  const value = (index: number, option: string) =>
    numberArgument(request, index, `ERR Invalid ${option} option argument for XCLAIM`);
  for (let index = first; index < request.count; index++) {
    if (isWord(request, index, "force")) claims.isForced = true;
    else if (isWord(request, index, "justid")) claims.isJustId = true;
    else if (isOption(request, index, "idle")) claims.deliveredMs = nowMs - value(++index, "IDLE");
    else if (isOption(request, index, "time")) claims.deliveredMs = value(++index, "TIME");
    else if (isOption(request, index, "retrycount"))
      claims.deliveries = value(++index, "RETRYCOUNT");
    else if (isOption(request, index, "lastid")) idArgument(request, ++index, lastId);
    else throw new CommandError(`ERR Unrecognized XCLAIM option ${quoted(request, index)}`);
  }
  if (claims.deliveredMs < 0 || claims.deliveredMs > nowMs) claims.deliveredMs = nowMs;
};

const xclaim = (context: CommandContext): void => {
  const { request } = context;
  const stream = openGroup(context);
  const { group } = stream;
  const claims = new Claims(context, "XCLAIM");
  let end = 5;
  while (end < request.count && isPlainId(idFormAt(request, end, id))) end++;
  const lastId = otherId.set(LEAST_ID);
  claimOptions(context, end, claims, lastId);
  const advances = lastId.compare(group.lastId) > 0;
  if (advances) group.lastId.set(lastId);
  for (let index = 5; index < end; index++) claims.attempt(idArgument(request, index, id));
  claims.replyClaimed();
  if (!advances && claims.count === 0) return;
  group.save();
  stream.save();
};

/** Reads the options of XAUTOCLAIM. Returns its COUNT. */
const autoclaimOptions = (request: Request, claims: Claims): number => {
  let count = AUTOCLAIM_COUNT;
  for (let index = 6; index < request.count; index++) {
    if (isOption(request, index, "count")) {
      count = numberArgument(request, ++index, BAD_COUNT);
      if (count < 1 || BigInt(request.latin1(index)) >= AUTOCLAIM_COUNT_LIMIT)
        throw new CommandError(BAD_COUNT);
    } else if (isWord(request, index, "justid")) claims.isJustId = true;
    else throw BAD_SYNTAX;
  }
  return count;
};

const xautoclaim = (context: CommandContext): void => {
  const { request, reply } = context;
  const claims = new Claims(context, "XAUTOCLAIM");
  const start = boundArgument(request, 5, "start", id);
  const countMax = autoclaimOptions(request, claims);
  const stream = openGroup(context);
  const { pending } = stream.group;
  let isThere = pending.seek(start);
  for (
    let left = countMax * ATTEMPTS_PER_CLAIM;
    isThere && left > 0 && claims.count < countMax;
    left--
  ) {
    claims.attempt(pending.id);
    isThere = pending.next();
  }
  reply.array(3);
  replyId(reply, isThere ? pending.id : LEAST_ID);
  claims.replyClaimed();
  reply.array(claims.deleted.length);
  for (const each of claims.deleted) replyId(reply, each);
  if (claims.count === 0) return;
  stream.group.save();
  stream.save();
};

export const STREAM_PENDING_HANDLERS: Handlers = { xack, xautoclaim, xclaim, xpending };
