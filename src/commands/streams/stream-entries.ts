/**
 * The commands that add, list and trim entries (https://redis.io/docs/latest/commands/?group=stream).
 *
 * Hot: XADD without a producer allocates nothing. The IDs and options below are reused by each command.
 */

import { CommandError } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { LEAST_ID, MS, SEQUENCE, StreamId } from "../../store/types/streams/keys.ts";
import {
  BAD_SYNTAX,
  boundArgument,
  type IdForm,
  INVALID_ID,
  idArgument,
  idFormAt,
  isOption,
  isPlainId,
  NO_SUCH_KEY,
  numberArgument,
  openStream,
  readStream,
} from "./stream-arguments.ts";
import { answerDuplicate, namingOf, rememberEntry } from "./stream-producers.ts";
import { replyEntries, replyId } from "./stream-replies.ts";
import { TrimOptions } from "./stream-trimming.ts";

const ID_TOO_SMALL = new CommandError(
  "ERR The ID specified in XADD is equal or smaller than the target stream top item",
);
const ONLY_AUTO_IDS = new CommandError(
  "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
);

const id = new StreamId();
const otherId = new StreamId();

const trim = new TrimOptions();

/** Completes `id` as the ID of a new entry. `form` is undefined for `*`. */
const chooseId = (lastId: StreamId, form: IdForm | undefined, nowMs: number): void => {
  const next = otherId.set(lastId);
  if (!next.step(1))
    throw new CommandError(
      "ERR The stream has exhausted the last possible ID, unable to add more items",
    );
  if (form === undefined) {
    id.setPart(MS, nowMs);
    id.setPart(SEQUENCE, 0);
  }
  if (id.compare(next) >= 0) return;
  if (form === undefined || (form === "auto" && id.hasSameMs(next))) id.set(next);
  else throw ID_TOO_SMALL;
};

const xadd = (context: CommandContext): void => {
  const { request, reply, store } = context;
  const idAt = trim.parse(request, true);
  const isGiven = idAt < request.count && !isWord(request, idAt, "*");
  const form = isGiven ? idFormAt(request, idAt, id) : undefined;
  if (form === "invalid") throw INVALID_ID;
  const { producerAt } = trim;
  if (producerAt !== 0 && isGiven && !context.client.isFeed) throw ONLY_AUTO_IDS;
  trim.check(true, context.client.isFeed);
  const strings = request.count - idAt - 1;
  if (strings < 2 || strings % 2 === 1)
    throw new CommandError("ERR wrong number of arguments for 'xadd' command");
  if (form !== undefined && isPlainId(form) && id.isZero)
    throw new CommandError("ERR The ID specified in XADD must be greater than 0-0");
  const stream = openStream(context, 1);
  if (!stream.exists && !trim.makesStream) {
    reply.nullBulk();
    return;
  }
  const naming = producerAt === 0 ? undefined : namingOf(context, producerAt, idAt);
  if (naming !== undefined && !isGiven && answerDuplicate(context, naming)) return;
  chooseId(stream.root.lastId, form, store.pipeline.time.timestampAt(store.nowMs));
  stream.entries.add(id, request, idAt + 1);
  if (trim.apply(context) > 0) context.server.keyObserver.note("t", "xtrim");
  if (naming !== undefined) rememberEntry(context, naming, id);
  stream.save();
  replyId(reply, id);
};

const xtrim = (context: CommandContext): void => {
  const { request, reply } = context;
  if (trim.parse(request, false) < request.count) throw BAD_SYNTAX;
  trim.check(false, context.client.isFeed);
  const stream = openStream(context, 1);
  const removed = trim.apply(context);
  if (removed > 0) stream.save();
  reply.integer(removed);
};

const xlen = (context: CommandContext): void =>
  context.reply.integer(readStream(context, 1).entries.count);

const range = (context: CommandContext, isReversed: boolean): void => {
  const { request, reply } = context;
  const start = boundArgument(request, isReversed ? 3 : 2, "start", id);
  const end = boundArgument(request, isReversed ? 2 : 3, "end", otherId);
  let count = Number.POSITIVE_INFINITY;
  for (let index = 4; index < request.count; index += 2) {
    if (!isOption(request, index, "count")) throw BAD_SYNTAX;
    count = numberArgument(request, index + 1);
  }
  const { exists, entries } = readStream(context, 1);
  if (exists && count <= 0) reply.nullArray();
  else if (!isReversed && entries.seek(start)) replyEntries(context, end, count, 1);
  else if (isReversed && entries.seekBack(end)) replyEntries(context, start, count, -1);
  else reply.array(0);
};

/** Reads the options of XSETID. Returns ENTRIESADDED if it is given. */
const setIdOptions = (
  { request, client }: CommandContext,
  deletedId: StreamId,
): number | undefined => {
  let added: number | undefined;
  for (let index = 3; index < request.count; index += 2) {
    if (isOption(request, index, "entriesadded")) {
      added = numberArgument(request, index + 1);
      if (added < 0) throw new CommandError("ERR entries_added must be positive");
    } else if (!isOption(request, index, "maxdeletedid")) throw BAD_SYNTAX;
    else if (id.compare(idArgument(request, index + 1, deletedId)) < 0 && !client.isFeed)
      throw new CommandError(
        "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
      );
  }
  return added;
};

const xsetid = (context: CommandContext): void => {
  idArgument(context.request, 2, id);
  const deletedId = otherId.set(LEAST_ID);
  const added = setIdOptions(context, deletedId);
  const stream = openStream(context, 1);
  const { entries, root } = stream;
  if (!stream.exists) throw NO_SUCH_KEY;
  // A feed may come from Redis 7.0, which allows this.
  if (
    context.server.config.isRedis74 &&
    !context.client.isFeed &&
    id.compare(root.deletedIdMax) < 0
  )
    throw new CommandError(
      "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
    );
  if (entries.last() && id.compare(entries.id) < 0)
    throw new CommandError(
      "ERR The ID specified in XSETID is smaller than the target stream top item",
    );
  if (added !== undefined && added < entries.count)
    throw new CommandError(
      "ERR The entries_added specified in XSETID is smaller than the target stream length",
    );
  root.lastId.set(id);
  root.entriesAdded = added ?? root.entriesAdded;
  if (!deletedId.isZero) root.deletedIdMax.set(deletedId);
  stream.save();
  context.reply.ok();
};

export const STREAM_ENTRY_HANDLERS: Handlers = {
  xadd,
  xlen,
  xrange: (context) => range(context, false),
  xrevrange: (context) => range(context, true),
  xsetid,
  xtrim,
};
