/** XGROUP: creates, moves and deletes groups and their consumers. */

import { CommandError } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { commandNamed } from "../../execution/table/command-table.ts";
import type { Request } from "../../resp/request.ts";
import { UNKNOWN } from "../../store/types/streams/groups.ts";
import { GREATEST_ID, LEAST_ID, StreamId } from "../../store/types/streams/keys.ts";
import type { Stream } from "../../store/types/streams/stream.ts";
import { replyHelp } from "../shared/help.ts";
import {
  badSubcommand,
  checkName,
  enterConsumer,
  findNamed,
  idArgument,
  isOption,
  numberArgument,
  openStream,
  subcommandGroup,
} from "./stream-arguments.ts";

const KEY_REQUIRED =
  "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.";

function groupOptions(request: Request, isCreate: boolean) {
  const options = { makesStream: false, entriesRead: UNKNOWN };
  for (let index = 5; index < request.count; index++) {
    if (isCreate && isWord(request, index, "mkstream")) options.makesStream = true;
    else if (isOption(request, index, "entriesread"))
      options.entriesRead = numberArgument(request, ++index);
    else throw badSubcommand(request, "XGROUP");
    if (options.entriesRead < UNKNOWN)
      throw new CommandError("ERR value for ENTRIESREAD must be positive or -1");
  }
  return options;
}

function existingStream(context: CommandContext): Stream {
  const stream = openStream(context, 2);
  if (!stream.exists) throw new CommandError(KEY_REQUIRED);
  return stream;
}

function startId(request: Request, stream: Stream): StreamId {
  return isWord(request, 4, "$") ? stream.root.lastId : idArgument(request, 4, new StreamId());
}

/** Later versions of Redis let a group have read no more entries than were added. */
function boundedRead({ server }: CommandContext, { root }: Stream, entriesRead: number): number {
  return server.config.isRedis74 ? Math.min(entriesRead, root.entriesAdded) : entriesRead;
}

function create(context: CommandContext): void {
  const { request, reply } = context;
  const { makesStream, entriesRead } = groupOptions(request, true);
  const stream = makesStream ? openStream(context, 2) : existingStream(context);
  if (request.count > 8) throw badSubcommand(request, "XGROUP");
  const lastId = startId(request, stream);
  checkName(request, 3);
  if (findNamed(stream.group, request, 3))
    throw new CommandError("BUSYGROUP Consumer Group name already exists");
  stream.group.create(lastId, boundedRead(context, stream, entriesRead));
  stream.save();
  reply.ok();
}

function setId(context: CommandContext): void {
  const { request, reply } = context;
  const { entriesRead } = groupOptions(request, false);
  const stream = existingStream(context);
  const group = subcommandGroup(stream, request);
  if (request.count > 7) throw badSubcommand(request, "XGROUP");
  if (isWord(request, 4, "-")) group.lastId.set(LEAST_ID);
  else group.lastId.set(isWord(request, 4, "+") ? GREATEST_ID : startId(request, stream));
  group.entriesRead = boundedRead(context, stream, entriesRead);
  group.save();
  stream.save();
  reply.ok();
}

function destroy(context: CommandContext): void {
  const stream = existingStream(context);
  const exists = findNamed(stream.group, context.request, 3);
  if (exists) {
    stream.group.destroy();
    stream.save();
  }
  context.reply.integer(exists ? 1 : 0);
}

function createConsumer(context: CommandContext): void {
  const { request, reply } = context;
  const stream = existingStream(context);
  const group = subcommandGroup(stream, request);
  checkName(request, 4);
  const isNew = !findNamed(group.consumer, request, 4);
  if (isNew) {
    enterConsumer(context, 4);
    group.save();
    stream.save();
  }
  reply.integer(isNew ? 1 : 0);
}

function deleteConsumer(context: CommandContext): void {
  const { request, reply } = context;
  const stream = existingStream(context);
  const group = subcommandGroup(stream, request);
  const exists = findNamed(group.consumer, request, 4);
  if (exists) {
    group.removeConsumer();
    group.save();
    stream.save();
  }
  reply.integer(exists ? group.consumer.pendingCount : 0);
}

export const STREAM_GROUP_HANDLERS: Handlers = {
  "xgroup|create": create,
  "xgroup|createconsumer": createConsumer,
  "xgroup|delconsumer": deleteConsumer,
  "xgroup|destroy": destroy,
  "xgroup|help": ({ reply }) => replyHelp(commandNamed("xgroup")!, reply),
  "xgroup|setid": setId,
};
