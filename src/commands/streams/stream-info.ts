/** XINFO: the state of a stream, of its groups and of their consumers. */
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { commandNamed } from "../../execution/table/command-table.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import {
  type ConsumerGroup,
  NEVER,
  type StreamConsumer,
  UNKNOWN,
} from "../../store/types/streams/groups.ts";
import { GREATEST_ID, LEAST_ID, NameKey, StreamId } from "../../store/types/streams/keys.ts";
import type { Stream } from "../../store/types/streams/stream.ts";
import { replyHelp } from "../shared/help.ts";
import {
  badSubcommand,
  NO_SUCH_KEY,
  numberArgument,
  readStream,
  subcommandGroup,
} from "./stream-arguments.ts";
import { producerFields } from "./stream-producers.ts";
import { replyDeliveries, replyEntries, replyEntry, replyId, replyName } from "./stream-replies.ts";
import { nodeBytesOf, nodeEntriesOf } from "./stream-trimming.ts";

const FULL_COUNT = 10;

/** A function replies its value itself; undefined is nil. */
type Fields = Record<string, number | StreamId | NameKey | undefined | (() => void)>;

function replyFields(reply: ReplyWriter, fields: Fields): void {
  const names = Object.keys(fields);
  reply.map(names.length);
  for (const name of names) {
    const value = fields[name];
    reply.bulkString(name);
    if (value === undefined) reply.nullBulk();
    else if (typeof value === "number") reply.integer(value);
    else if (value instanceof StreamId) replyId(reply, value);
    else if (value instanceof NameKey) replyName(reply, value);
    else value();
  }
}

/** Replies the name and the fields of all `count` groups or consumers. */
function replyEach(
  context: CommandContext,
  items: ConsumerGroup | StreamConsumer,
  count: number,
  fields: () => Fields,
): void {
  context.reply.array(count);
  items.each(() => replyFields(context.reply, { name: items.name, ...fields() }));
}

function existingStream(context: CommandContext): Stream {
  const stream = readStream(context, 2);
  if (!stream.exists) throw NO_SUCH_KEY;
  return stream;
}

function progressOf({ server }: CommandContext, group: ConsumerGroup): Fields {
  return {
    "last-delivered-id": group.lastId,
    "entries-read": group.entriesRead === UNKNOWN ? undefined : group.entriesRead,
    lag: group.lag(server.config.isRedis74),
  };
}

function consumers(context: CommandContext): void {
  const { consumer, consumerCount } = subcommandGroup(existingStream(context), context.request);
  const { nowMs, pipeline } = context.store;
  const since = (ms: number) =>
    ms === NEVER ? NEVER : pipeline.time.toDuration(Math.max(0, nowMs - ms));
  replyEach(context, consumer, consumerCount, () => ({
    pending: consumer.pendingCount,
    idle: since(consumer.seenMs),
    ...(context.server.config.isRedis74 && { inactive: since(consumer.activeMs) }),
  }));
}

function groups(context: CommandContext): void {
  const { group, root } = existingStream(context);
  replyEach(context, group, root.groupCount, () => ({
    consumers: group.consumerCount,
    pending: group.pendingCount,
    ...progressOf(context, group),
  }));
}

/** Replies the first pending entries of the current group, or of its consumer. */
function replyPending(context: CommandContext, countMax: number, consumer?: StreamConsumer): void {
  const { reply } = context;
  const { group } = context.store.stream;
  const { pending } = group;
  const count = Math.min(countMax, (consumer ?? group).pendingCount);
  reply.array(count);
  pending.seek(LEAST_ID, consumer);
  for (let done = 0; done < count; done++, pending.next(consumer)) {
    reply.array(consumer === undefined ? 4 : 3);
    replyId(reply, pending.id);
    if (consumer === undefined) replyName(reply, pending.owner);
    reply.integer(context.store.pipeline.time.exported(pending.deliveredMs));
    replyDeliveries(reply, pending.deliveries);
  }
}

function fullFields(context: CommandContext, countMax: number): Fields {
  const { entries, group, root } = context.store.stream;
  const { consumer } = group;
  const { time } = context.store.pipeline;
  const consumerFields = (): Fields => ({
    "seen-time": time.exported(consumer.seenMs),
    ...(context.server.config.isRedis74 && { "active-time": time.exported(consumer.activeMs) }),
    "pel-count": consumer.pendingCount,
    pending: () => replyPending(context, countMax, consumer),
  });
  const groupFields = (): Fields => ({
    ...progressOf(context, group),
    "pel-count": group.pendingCount,
    pending: () => replyPending(context, countMax),
    consumers: () => replyEach(context, consumer, group.consumerCount, consumerFields),
  });
  return {
    entries: () =>
      entries.first() ? replyEntries(context, GREATEST_ID, countMax, 1) : context.reply.array(0),
    groups: () => replyEach(context, group, root.groupCount, groupFields),
  };
}

function shortFields({ reply, store }: CommandContext): Fields {
  const { entries, root } = store.stream;
  return {
    groups: root.groupCount,
    "first-entry": () => (entries.first() ? replyEntry(reply, entries) : reply.nullBulk()),
    "last-entry": () => (entries.last() ? replyEntry(reply, entries) : reply.nullBulk()),
  };
}

/** Reads `FULL [COUNT n]`. Returns the length of the longest list. */
function fullCount(request: Request): number {
  const hasCount = request.count === 6 && isWord(request, 4, "count");
  if (!isWord(request, 3, "full") || (request.count !== 4 && !hasCount))
    throw badSubcommand(request, "XINFO");
  const count = hasCount ? numberArgument(request, 5) : FULL_COUNT;
  if (count === 0) return Number.POSITIVE_INFINITY;
  return count < 0 ? FULL_COUNT : count;
}

function streamInfo(context: CommandContext): void {
  const { request, reply } = context;
  const { root, entries } = existingStream(context);
  // dkv has no radix tree. Clients expect the fields, and get the number of steps in which `~` trims.
  const steps = Math.ceil(
    root.count / entries.trimStep(nodeEntriesOf(context), nodeBytesOf(context)),
  );
  replyFields(reply, {
    length: root.count,
    "radix-tree-keys": steps,
    "radix-tree-nodes": steps + 1,
    "last-generated-id": root.lastId,
    "max-deleted-entry-id": root.deletedIdMax,
    "entries-added": root.entriesAdded,
    "recorded-first-entry-id": root.firstId,
    ...producerFields(context),
    ...(request.count > 3 ? fullFields(context, fullCount(request)) : shortFields(context)),
  });
}

export const STREAM_INFO_HANDLERS: Handlers = {
  "xinfo|consumers": consumers,
  "xinfo|groups": groups,
  "xinfo|help": ({ reply }) => replyHelp(commandNamed("xinfo")!, reply),
  "xinfo|stream": streamInfo,
};
