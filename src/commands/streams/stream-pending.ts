/**
 * The commands for entries that were delivered and are not acknowledged: XACK, XNACK, XPENDING, XCLAIM, XAUTOCLAIM.
 *
 * Hot: XACK allocates nothing. The IDs below are reused by each command.
 */

import { CommandError } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import {
  DELIVERIES_MAX,
  deliveriesOf,
  oneMoreDelivery,
  type PendingEntry,
} from "../../store/types/streams/groups.ts";
import { LEAST_ID, StreamId } from "../../store/types/streams/keys.ts";
import type { Stream } from "../../store/types/streams/stream.ts";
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
  noteAttempt,
  numberArgument,
  openStream,
  quoted,
  readStream,
} from "./stream-arguments.ts";
import {
  beginList,
  endList,
  replyDeliveries,
  replyEntry,
  replyId,
  replyName,
} from "./stream-replies.ts";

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
    checkIds(request, 4, request.count, id);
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

/** A released entry has been idle for ever. */
const idleMsOf = (
  { isReleased, deliveredMs }: PendingEntry,
  store: CommandContext["store"],
): number =>
  isReleased
    ? Number.POSITIVE_INFINITY
    : store.pipeline.time.toDuration(Math.max(0, store.nowMs - deliveredMs));

/** Reads the value of RETRYCOUNT. Returns undefined if it is negative. */
const retryCountArgument = (
  request: Request,
  index: number,
  error?: string,
): number | undefined => {
  const count = numberArgument(request, index, error);
  if (count < 0) return undefined;
  return count < Number.MAX_SAFE_INTEGER ? count : deliveriesOf(BigInt(request.latin1(index)));
};

/** The number of deliveries that each mode of XNACK leaves. */
const NACK_MODES = new Map<string, (deliveries: number) => number>([
  ["silent", (deliveries) => (deliveries === 0 ? 0 : deliveries - 1)],
  ["fail", (deliveries) => deliveries],
  ["fatal", () => DELIVERIES_MAX],
]);
const BAD_ID_COUNT = "ERR numids must be a positive integer";

/** Reads what follows the mode of XNACK. The IDs are the arguments [first, end). */
const nackOptions = (request: Request) => {
  const options = {
    first: 0,
    end: 0,
    isForced: false,
    deliveries: undefined as number | undefined,
  };
  for (let index = 4; index < request.count; index++) {
    if (isWord(request, index, "force")) options.isForced = true;
    else if (isOption(request, index, "retrycount")) {
      options.deliveries = retryCountArgument(request, ++index);
      if (options.deliveries === undefined)
        throw new CommandError("ERR Invalid RETRYCOUNT value, must be >= 0");
    } else if (isOption(request, index, "ids")) {
      const count = numberArgument(request, ++index, BAD_ID_COUNT);
      if (count < 1 || count >= 2 ** 31) throw new CommandError(BAD_ID_COUNT);
      options.first = index + 1;
      index += count;
      if (index >= request.count) throw new CommandError("ERR number of IDs doesn't match numids");
      options.end = index + 1;
    } else throw new CommandError(`ERR Unrecognized XNACK option ${quoted(request, index)}`);
  }
  if (options.first === 0) throw new CommandError("ERR syntax error, expected IDS keyword");
  return options;
};

/** Whether a feed's XNACK is written as in a rewritten AOF, which also lists released entries whose entry is deleted. */
const isRewrittenNack = ({ request, client }: CommandContext, end: number): boolean =>
  client.isFeed &&
  request.count === end + 3 &&
  request.latin1(3) === "FAIL" &&
  request.latin1(end) === "RETRYCOUNT" &&
  request.latin1(end + 2) === "FORCE";

const xnack = (context: CommandContext): void => {
  const { request, reply } = context;
  const stream = openStream(context, 1);
  const { group, entries } = stream;
  if (!findNamed(group, request, 2)) throw new CommandError(noKeyOrGroup(request, 1, 2));
  const byMode = NACK_MODES.get(request.latin1(3).toLowerCase());
  if (byMode === undefined) throw new CommandError("ERR mode must be SILENT, FAIL, or FATAL");
  const { first, end, isForced, deliveries } = nackOptions(request);
  checkIds(request, first, end, id);
  const isRewritten = isRewrittenNack(context, end);
  let count = 0;
  for (let index = first; index < end; index++) {
    const isPending = group.pending.find(idArgument(request, index, id));
    if (!isPending && !isRewritten && !(isForced && entries.find(id))) continue;
    group.release(id, deliveries ?? byMode(isPending ? group.pending.deliveries : 0));
    count++;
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
    const idleMs = idleMsOf(pending, store);
    if (idleMs < idleMsMin) continue;
    reply.array(4);
    replyId(reply, pending.id);
    replyName(reply, pending.owner);
    reply.integer(pending.isReleased ? -1 : idleMs);
    replyDeliveries(reply, pending.deliveries);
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
  /** RETRYCOUNT; undefined if deliveries are counted on. */
  deliveries: number | undefined = undefined;
  /** Whether an ID becomes pending even if its entry is deleted. */
  keepsDeleted = false;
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
    if (!this.keepsDeleted && !stream.entries.find(wanted)) {
      if (!isPending) return;
      group.acknowledge();
      this.deleted.push(new StreamId().set(wanted));
      return;
    }
    if (isPending && idleMsOf(pending, this.#context.store) < this.#idleMsMin) return;
    if (this.claimed.length === 0) enterConsumer(this.#context, CONSUMER_AT);
    const before = isPending ? pending.deliveries : 1;
    const counted = this.isJustId ? before : oneMoreDelivery(before);
    group.assign(wanted, this.deliveredMs, this.deliveries ?? counted);
    group.consumer.activeMs = nowMs;
    this.claimed.push(new StreamId().set(wanted));
  }

  /** Saves the stream if the command has changed it. */
  save(hasAdvanced: boolean): void {
    const context = this.#context;
    const { stream } = context.store;
    // A feed names a consumer also where it only removes a pending entry.
    const isNoted =
      this.claimed.length === 0 && !context.client.isFeed && noteAttempt(context, CONSUMER_AT);
    if (!isNoted && !hasAdvanced && this.count === 0) return;
    stream.group.save();
    stream.save();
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
  { request, store, client }: CommandContext,
  first: number,
  claims: Claims,
  lastId: StreamId,
): void => {
  const { nowMs } = store;
  const invalid = (option: string) => `ERR Invalid ${option} option argument for XCLAIM`;
  const value = (index: number, option: string) => numberArgument(request, index, invalid(option));
  for (let index = first; index < request.count; index++) {
    if (isWord(request, index, "force")) claims.isForced = true;
    else if (isWord(request, index, "justid")) claims.isJustId = true;
    else if (isOption(request, index, "idle"))
      claims.deliveredMs = nowMs - store.pipeline.time.fromDuration(value(++index, "IDLE"));
    else if (isOption(request, index, "time"))
      claims.deliveredMs = store.pipeline.time.imported(value(++index, "TIME"));
    else if (isOption(request, index, "retrycount"))
      claims.deliveries = retryCountArgument(request, ++index, invalid("RETRYCOUNT"));
    else if (isOption(request, index, "lastid")) idArgument(request, ++index, lastId);
    else throw new CommandError(`ERR Unrecognized XCLAIM option ${quoted(request, index)}`);
  }
  // The clock of a feed's source may be ahead.
  if (claims.deliveredMs < 0 || (claims.deliveredMs > nowMs && !client.isFeed))
    claims.deliveredMs = nowMs;
};

/**
 * Whether a feed's XCLAIM stands for a delivery by XREADGROUP: of the group's next entry, with that ID as LASTID. Redis 7.0 passes
 * on nothing else that would count the entry as read.
 */
const isFedDelivery = (context: CommandContext, claims: Claims, lastId: StreamId): boolean => {
  const { entries, group } = context.store.stream;
  return (
    context.client.isFeed &&
    claims.deliveries === 1 &&
    id.set(group.lastId).step(1) &&
    entries.seek(id) &&
    entries.id.compare(lastId) === 0 &&
    idArgument(context.request, 5, id).compare(lastId) === 0
  );
};

const xclaim = (context: CommandContext): void => {
  const { request } = context;
  const { group } = openGroup(context);
  const claims = new Claims(context, "XCLAIM");
  let end = 5;
  while (end < request.count && isPlainId(idFormAt(request, end, id))) end++;
  const lastId = otherId.set(LEAST_ID);
  claimOptions(context, end, claims, lastId);
  const advances = lastId.compare(group.lastId) > 0;
  if (advances && end === 6 && isFedDelivery(context, claims, lastId)) group.advance(lastId, false);
  else if (advances) group.lastId.set(lastId);
  // A rewritten AOF lists all pending entries, each with FORCE at the end. A replicated XCLAIM ends with LASTID.
  claims.keepsDeleted = context.client.isFeed && isWord(request, request.count - 1, "force");
  for (let index = 5; index < end; index++) claims.attempt(idArgument(request, index, id));
  claims.replyClaimed();
  claims.save(advances);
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
  const { pending } = openGroup(context).group;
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
  claims.save(false);
};

export const STREAM_PENDING_HANDLERS: Handlers = { xack, xautoclaim, xclaim, xnack, xpending };
