/**
 * XREAD and XREADGROUP. With BLOCK a command that finds nothing waits, and runs again when one of its keys is written
 * (execution/clients/blocked-clients.ts). It has taken no entry by then, so it may as well run again on another node.
 *
 * Hot: a command that neither waits nor claims allocates nothing. The ID and options below are reused by each command.
 */

import { CommandError } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import { ElementsMissing } from "../../execution/clients/elements-missing.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { IN_SCRIPT } from "../../execution/scripts/script-run.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import type { StreamEntries } from "../../store/types/streams/entries.ts";
import { oneMoreDelivery } from "../../store/types/streams/groups.ts";
import { GREATEST_ID, StreamId } from "../../store/types/streams/keys.ts";
import type { Stream } from "../../store/types/streams/stream.ts";
import {
  BAD_SYNTAX,
  checkName,
  enterConsumer,
  findNamed,
  idArgument,
  isOption,
  noKeyOrGroup,
  noteAttempt,
  numberArgument,
  parseId,
  readStream,
  selectStream,
} from "./stream-arguments.ts";
import {
  beginList,
  endList,
  idText,
  replyDeliveries,
  replyEntries,
  replyEntry,
  replyId,
} from "./stream-replies.ts";

const NO_WAIT = -1;
const NO_CLAIM = -1;
/** Bounds for the pause after which a waiting client looks for idle entries again. */
const CLAIM_PAUSE_MS_MIN = 50;
const CLAIM_PAUSE_MS_MAX = 1000;
/** Most entries for a client that has waited and gave no COUNT. */
const WOKEN_COUNT = 1000;
const UNBALANCED =
  "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.";
const UNBALANCED_XREAD =
  "ERR Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be specified.";
const UNBALANCED_XREADGROUP =
  "ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified.";
const meaninglessInGroup = (id: string) =>
  new CommandError(
    `ERR The ${id} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The ${id} ID would just return an empty result set.`,
  );
const NEW_ENTRIES_WITHOUT_GROUP =
  "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.";
const KEY_GONE = "UNBLOCKED the stream key no longer exists";
const GROUP_GONE = "NOGROUP the consumer group this client was blocked on no longer exists";

class ReadOptions {
  isGroup = false;
  isRedis74 = false;
  count = 0;
  timeoutMs = NO_WAIT;
  /** Index of the group's name, which the consumer's follows. */
  groupAt = 0;
  needsAck = true;
  claimIdleMs = NO_CLAIM;
  /** With CLAIM: the earliest delivery among the entries that are not idle yet. */
  earliestMs = 0;
  /** Whether the command has written a consumer that found nothing. */
  hasNoted = false;
  firstKey = 0;
  keyCount = 0;
  /** For a client that has waited: the IDs that `$` and `+` meant at first, by argument. */
  resolved: Map<number, string> | undefined = undefined;

  parse(context: CommandContext, isGroup: boolean): void {
    const { request } = context;
    this.isRedis74 = context.server.config.isRedis74;
    this.isGroup = isGroup;
    this.count = this.groupAt = 0;
    this.timeoutMs = NO_WAIT;
    this.needsAck = true;
    this.claimIdleMs = NO_CLAIM;
    this.hasNoted = false;
    this.resolved = undefined;
    let index = 1;
    while (!isOption(request, index, "streams")) index += this.#parseOption(context, index);
    this.firstKey = index + 1;
    const rest = request.count - this.firstKey;
    const unbalanced = isGroup ? UNBALANCED_XREADGROUP : UNBALANCED_XREAD;
    if (rest % 2 === 1) throw new CommandError(this.isRedis74 ? unbalanced : UNBALANCED);
    this.keyCount = rest >> 1;
    if (!isGroup) return;
    if (this.groupAt === 0) throw new CommandError("ERR Missing GROUP option for XREADGROUP");
    checkName(request, this.groupAt + 1);
  }

  /** Returns the number of arguments that the option at `index` takes up. */
  #parseOption({ request, store }: CommandContext, index: number): number {
    if (isOption(request, index, "count")) {
      this.count = numberArgument(request, index + 1);
      return 2;
    }
    if (isOption(request, index, "block")) {
      this.timeoutMs = numberArgument(
        request,
        index + 1,
        "ERR timeout is not an integer or out of range",
      );
      if (this.timeoutMs < 0) throw new CommandError("ERR timeout is negative");
      const isHuge = this.isRedis74 && this.timeoutMs === Number.MAX_SAFE_INTEGER;
      if (isHuge && BigInt(request.latin1(index + 1)) + BigInt(store.nowMs) >= 2n ** 63n)
        throw new CommandError("ERR timeout is out of range");
      return 2;
    }
    if (index + 2 < request.count && isWord(request, index, "group")) {
      this.#requireGroup("GROUP");
      this.groupAt = index + 1;
      return 3;
    }
    if (isOption(request, index, "claim")) {
      this.#parseClaim(request, index + 1, store.nowMs);
      return 2;
    }
    if (index === request.count || !isWord(request, index, "noack")) throw BAD_SYNTAX;
    this.#requireGroup("NOACK");
    this.needsAck = false;
    return 1;
  }

  #parseClaim(request: Request, index: number, nowMs: number): void {
    this.#requireGroup("CLAIM");
    this.claimIdleMs = numberArgument(
      request,
      index,
      "ERR min-idle-time is not an integer or out of range",
    );
    if (this.claimIdleMs < 0)
      throw new CommandError("ERR min-idle-time must be a positive integer");
    this.earliestMs = nowMs;
  }

  #requireGroup(option: string): void {
    if (!this.isGroup)
      throw new CommandError(
        `ERR The ${option} option is only supported by XREADGROUP. You called XREAD instead.`,
      );
  }
}

const options = new ReadOptions();
/** The command reads the entries behind this ID. In a group, GREATEST_ID stands for `>`. */
const after = new StreamId();

/** Whether the meaning of an ID depends on the moment: `$`, or `+` for the last entry. */
const isRelative = (request: Request, index: number): boolean =>
  isWord(request, index, "$") || isWord(request, index, "+");

/** Goes to the group of XREADGROUP, and sets `after`. */
const openForGroup = (
  context: CommandContext,
  stream: Stream,
  keyAt: number,
  hasWaited: boolean,
): void => {
  const { request } = context;
  const idAt = keyAt + options.keyCount;
  if (!findNamed(stream.group, request, options.groupAt)) {
    if (hasWaited && !options.isRedis74)
      throw new CommandError(stream.exists ? GROUP_GONE : KEY_GONE);
    throw new CommandError(
      `${noKeyOrGroup(request, keyAt, options.groupAt)} in XREADGROUP with GROUP option`,
    );
  }
  if (isWord(request, idAt, ">")) after.set(GREATEST_ID);
  else if (isWord(request, idAt, "$")) throw meaninglessInGroup("$");
  else if (options.isRedis74 && isWord(request, idAt, "+")) throw meaninglessInGroup("+");
  else idArgument(request, idAt, after);
};

/** Sets `after` for XREAD. */
const readAfter = (
  context: CommandContext,
  stream: Stream,
  idAt: number,
  hasWaited: boolean,
): void => {
  const { request, server, client } = context;
  if (isWord(request, idAt, ">")) throw new CommandError(NEW_ENTRIES_WITHOUT_GROUP);
  if (!isRelative(request, idAt)) idArgument(request, idAt, after);
  else if (hasWaited) {
    options.resolved ??= new Map(server.blockedClients.resolvedOf(client));
    const text = options.resolved.get(idAt) ?? idText(stream.root.lastId);
    parseId(Buffer.from(text, "latin1"), 0, text.length, after);
  } else if (isWord(request, idAt, "+") && stream.entries.last())
    after.set(stream.entries.id).step(-1);
  else after.set(stream.root.lastId);
};

/** Opens the stream at argument `keyAt`, and sets `after`. A client that has waited gets no WRONGTYPE, except in a group of Redis 7.4. */
const open = (context: CommandContext, keyAt: number, hasWaited: boolean): Stream => {
  const stream = hasWaited ? selectStream(context, keyAt) : readStream(context, keyAt);
  if (hasWaited && options.isGroup && options.isRedis74) stream.open();
  else if (hasWaited) stream.tryOpen();
  if (options.isGroup) openForGroup(context, stream, keyAt, hasWaited);
  else readAfter(context, stream, keyAt + options.keyCount, hasWaited);
  return stream;
};

/** Whether XREADGROUP without COUNT leaves further new entries for the next call. */
const hasWrittenEnough = ({ store, client }: CommandContext): boolean =>
  options.count === Number.POSITIVE_INFINITY &&
  client.transaction === undefined &&
  store.unitBytes > store.log.unitBytesMax / 2;

const replyClaimed = (
  reply: ReplyWriter,
  entries: StreamEntries,
  idleMs: number,
  deliveries: number,
): void => {
  replyEntry(reply, entries, 2);
  reply.integer(idleMs);
  replyDeliveries(reply, deliveries);
};

/** Delivers entries from the position on to the group's consumer. Returns their number. */
const deliver = (context: CommandContext, { entries, group }: Stream, countMax: number): number => {
  const { reply, store } = context;
  let count = 0;
  do {
    if (options.claimIdleMs === NO_CLAIM) replyEntry(reply, entries);
    else replyClaimed(reply, entries, 0, 0);
    group.advance(entries.id, options.isRedis74);
    if (options.needsAck) group.assign(entries.id, store.nowMs, 1);
    count++;
  } while (count < countMax && !hasWrittenEnough(context) && entries.next());
  if (options.needsAck) group.consumer.activeMs = store.nowMs;
  return count;
};

/** Delivers the consumer's pending entries behind `after` again. */
const redeliver = (context: CommandContext, { entries, group }: Stream): void => {
  const { reply, store } = context;
  const { pending, consumer } = group;
  const list = beginList(reply);
  let count = 0;
  pending.id.set(after);
  while (count < options.count && pending.next(consumer)) {
    if (entries.find(pending.id)) {
      replyEntry(reply, entries);
      pending.write(consumer.name, store.nowMs, oneMoreDelivery(pending.deliveries));
    } else {
      reply.array(2);
      replyId(reply, pending.id);
      reply.nullArray();
    }
    count++;
  }
  endList(reply, list, count);
};

/** Gives the consumer the group's idle entries, and returns their number. Deleted entries stay pending, as in Redis. */
const claim = (context: CommandContext, stream: Stream): number => {
  const { request, reply, store } = context;
  const { entries, group, idleEntries } = stream;
  const { pending } = group;
  const { nowMs } = store;
  const name = () =>
    Bun.hash.wyhash(
      request.latin1(options.groupAt),
      Bun.hash.wyhash(stream.copyKey(), BigInt(store.database)),
    );
  let count = 0;
  const hasEnough = () => count >= options.count || (count > 0 && hasWrittenEnough(context));
  const take = (id: StreamId): boolean => {
    if (!entries.find(id)) return false;
    if (count === 0) enterConsumer(context, options.groupAt + 1);
    pending.find(id);
    replyClaimed(
      reply,
      entries,
      store.pipeline.time.toDuration(nowMs - pending.deliveredMs),
      pending.deliveries,
    );
    group.assign(id, nowMs, oneMoreDelivery(pending.deliveries));
    group.consumer.activeMs = nowMs;
    count++;
    return true;
  };
  idleEntries.claim(group, nowMs, store.pipeline.time.fromDuration(options.claimIdleMs), {
    name,
    take,
    hasEnough,
  });
  options.earliestMs = Math.min(options.earliestMs, idleEntries.earliestMs);
  return count;
};

/** Goes to the first entry that the client has not had. Returns false if there is none. */
const seekNew = ({ entries, group, root }: Stream): boolean => {
  if (options.isGroup) after.set(group.lastId);
  return after.compare(root.lastId) < 0 && after.step(1) && entries.seek(after);
};

const replyKey = ({ request, reply }: CommandContext, keyAt: number): void => {
  if (reply.protocol === 2) reply.array(2);
  reply.bulk(request.bytes, request.starts[keyAt]!, request.ends[keyAt]!);
};

/** As serve(), for `>` with CLAIM: idle entries come before new ones. */
const serveClaiming = (context: CommandContext, stream: Stream, keyAt: number): boolean => {
  const { reply } = context;
  const start = reply.length;
  replyKey(context, keyAt);
  const list = beginList(reply);
  let count = claim(context, stream);
  if (count < options.count && seekNew(stream)) {
    if (count === 0) enterConsumer(context, options.groupAt + 1);
    count += deliver(context, stream, options.count - count);
  }
  if (count === 0) {
    reply.truncate(start);
    return false;
  }
  endList(reply, list, count);
  stream.group.save();
  stream.save();
  return true;
};

/** Replies the key at `keyAt` with its entries. Returns false, and replies nothing, if it has none for the client. */
const serve = (context: CommandContext, stream: Stream, keyAt: number): boolean => {
  const { reply } = context;
  const isHistory = options.isGroup && after.compare(GREATEST_ID) !== 0;
  if (!isHistory && options.claimIdleMs !== NO_CLAIM) return serveClaiming(context, stream, keyAt);
  if (!isHistory && !seekNew(stream)) return false;
  replyKey(context, keyAt);
  if (!options.isGroup) {
    replyEntries(context, GREATEST_ID, options.count, 1);
    return true;
  }
  enterConsumer(context, options.groupAt + 1);
  if (isHistory) redeliver(context, stream);
  else endList(reply, beginList(reply), deliver(context, stream, options.count));
  stream.group.save();
  stream.save();
  return true;
};

const missing = (context: CommandContext, hasWaited: boolean): ElementsMissing => {
  const { request } = context;
  const { firstKey, keyCount, timeoutMs, claimIdleMs } = options;
  const keys: string[] = [];
  const resolved: [number, string][] = [];
  for (let keyAt = firstKey; keyAt < firstKey + keyCount; keyAt++) {
    keys.push(request.latin1(keyAt));
    if (!hasWaited && isRelative(request, keyAt + keyCount))
      resolved.push([keyAt + keyCount, idText(selectStream(context, keyAt).open().root.lastId)]);
  }
  const group = options.isGroup ? request.latin1(options.groupAt) : undefined;
  if (claimIdleMs === NO_CLAIM) return new ElementsMissing(keys, timeoutMs, true, resolved, group);
  // Only clients with the same idle time find the same entries. No name of a group has this character.
  const claiming = new ElementsMissing(keys, timeoutMs, true, resolved, `${group}…${claimIdleMs}`);
  const { nowMs, pipeline } = context.store;
  const dueMs = claimIdleMs - pipeline.time.toDuration(nowMs - options.earliestMs);
  claiming.retryMs = Math.max(CLAIM_PAUSE_MS_MIN, Math.min(dueMs, CLAIM_PAUSE_MS_MAX));
  return claiming;
};

/** Serves all keys. Returns how many have entries. */
const serveAll = (context: CommandContext, hasWaited: boolean): number => {
  const { firstKey, keyCount } = options;
  const end = firstKey + keyCount;
  if (options.count <= 0) options.count = Number.POSITIVE_INFINITY;
  // An error at any key comes before the first delivery.
  if (keyCount > 1)
    for (let keyAt = firstKey; keyAt < end; keyAt++) open(context, keyAt, hasWaited);
  let served = 0;
  for (let keyAt = firstKey; keyAt < end; keyAt++) {
    const stream = open(context, keyAt, hasWaited);
    if (serve(context, stream, keyAt)) served++;
    // A waiting client that wrote here would wake the others, and they would wake it.
    else if (options.isGroup && !hasWaited && noteAttempt(context, options.groupAt + 1)) {
      stream.group.save();
      stream.save();
      options.hasNoted = true;
    }
  }
  return served;
};

/** Serves a client that has waited from one key, as Redis 7.0 does. Returns 1, or 0 if it waits on. */
const serveWoken = (context: CommandContext): number => {
  const { request, server, client } = context;
  const { firstKey, keyCount } = options;
  const servedKey = keyCount > 1 ? server.blockedClients.servedKeyOf(client) : undefined;
  if (options.count <= 0) options.count = WOKEN_COUNT;
  for (let keyAt = firstKey; keyAt < firstKey + keyCount; keyAt++) {
    if (servedKey !== undefined && request.latin1(keyAt) !== servedKey) continue;
    if (serve(context, open(context, keyAt, true), keyAt)) return 1;
  }
  return 0;
};

const read = (context: CommandContext, isGroup: boolean): void => {
  const { request, reply, server, client } = context;
  options.parse(context, isGroup);
  if (options.timeoutMs !== NO_WAIT && client.transaction === IN_SCRIPT && !server.config.isRedis74)
    throw new CommandError(
      `ERR ${request.latin1(0)} command is not allowed with BLOCK option from scripts`,
    );
  const mayWait = options.timeoutMs !== NO_WAIT && client.transaction === undefined;
  const hasWaited = mayWait && server.blockedClients.isWaiting(client);
  const list = beginList(reply, true);
  const served =
    hasWaited && !options.isRedis74 && options.claimIdleMs === NO_CLAIM
      ? serveWoken(context)
      : serveAll(context, hasWaited);
  if (served > 0) {
    endList(reply, list, served);
    return;
  }
  reply.length = list;
  if (mayWait && !options.hasNoted) throw missing(context, hasWaited);
  if (mayWait) client.missingAfterWrite = missing(context, hasWaited);
  reply.nullArray();
};

export const STREAM_READ_HANDLERS: Handlers = {
  xread: (context) => read(context, false),
  xreadgroup: (context) => read(context, true),
};
