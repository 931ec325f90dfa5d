/**
 * The commands that delete entries by their IDs: XDEL, XDELEX and XACKDEL.
 *
 * Hot: they allocate nothing. The ID and options below are reused by each command.
 */
import { CommandError } from "../../base/reply-errors.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import { StreamId } from "../../store/types/streams/keys.ts";
import { dropReferences, isReferenced } from "../../store/types/streams/references.ts";
import type { Stream } from "../../store/types/streams/stream.ts";
import {
  BAD_SYNTAX,
  checkIds,
  findNamed,
  idArgument,
  isOption,
  numberArgument,
  openStream,
  type ReferenceRule,
  readStream,
  referenceRuleAt,
} from "./stream-arguments.ts";

/** What XDELEX and XACKDEL reply for an ID. */
const NOT_FOUND = -1;
const DELETED = 1;
const STILL_REFERENCED = 2;
const BAD_ID_COUNT = "ERR Number of IDs must be a positive integer";

const id = new StreamId();

/** `[KEEPREF | DELREF | ACKED] IDS count id…`, in any order. */
class DeletionOptions {
  rule: ReferenceRule | undefined = undefined;
  /** The IDs are the arguments [first, end). */
  first = 0;
  end = 0;

  parse(request: Request, start: number): void {
    this.rule = undefined;
    for (let index = start; index < request.count;) {
      if (isOption(request, index, "ids")) {
        const count = numberArgument(request, index + 1, BAD_ID_COUNT);
        if (count < 1) throw new CommandError(BAD_ID_COUNT);
        this.first = index + 2;
        if (count > request.count - this.first)
          throw new CommandError("ERR The `numids` parameter must match the number of arguments");
        index = this.end = this.first + count;
        continue;
      }
      if (this.rule !== undefined) throw BAD_SYNTAX;
      this.rule = referenceRuleAt(request, index++);
      if (this.rule === undefined) throw BAD_SYNTAX;
    }
  }
}

const options = new DeletionOptions();

const xdel = (context: CommandContext): void => {
  const { request, reply } = context;
  const stream = openStream(context, 1);
  let removed = 0;
  if (stream.exists) {
    checkIds(request, 2, request.count, id);
    for (let index = 2; index < request.count; index++)
      if (stream.entries.remove(idArgument(request, index, id))) removed++;
  }
  if (removed > 0) stream.save();
  reply.integer(removed);
};

const replyNoneFound = ({ reply }: CommandContext): void => {
  reply.array(options.end - options.first);
  for (let index = options.first; index < options.end; index++) reply.integer(NOT_FOUND);
};

/** Saves a stream that had `countBefore` entries. */
const saveDeletions = ({ server }: CommandContext, stream: Stream, countBefore: number): void => {
  stream.save();
  if (stream.entries.count < countBefore) server.keyObserver.note("t", "xdel");
};

const xdelex = (context: CommandContext): void => {
  const { request, reply } = context;
  const stream = openStream(context, 1);
  options.parse(request, 2);
  if (!stream.exists) {
    replyNoneFound(context);
    return;
  }
  const { rule, first, end } = options;
  const { count } = stream.entries;
  checkIds(request, first, end, id);
  let hasDropped = false;
  reply.array(end - first);
  for (let index = first; index < end; index++) {
    idArgument(request, index, id);
    if (rule === "delref" && dropReferences(stream, id)) hasDropped = true;
    if (rule === "acked" && isReferenced(stream, id)) reply.integer(STILL_REFERENCED);
    else reply.integer(stream.entries.remove(id) ? DELETED : NOT_FOUND);
  }
  if (hasDropped || stream.entries.count < count) saveDeletions(context, stream, count);
};

/** Acknowledges `id` in the group of XACKDEL, and deletes it if the rule allows. Returns the reply for it. */
const acknowledgeAndDelete = (stream: Stream, request: Request): number => {
  const { group } = stream;
  findNamed(group, request, 2);
  if (!group.pending.find(id)) return NOT_FOUND;
  group.acknowledge();
  group.save();
  if (options.rule === "acked" && isReferenced(stream, id)) return STILL_REFERENCED;
  if (options.rule === "delref") dropReferences(stream, id);
  stream.entries.remove(id);
  return DELETED;
};

const xackdel = (context: CommandContext): void => {
  const { request, reply } = context;
  const stream = readStream(context, 1);
  options.parse(request, 3);
  if (!findNamed(stream.group, request, 2)) {
    replyNoneFound(context);
    return;
  }
  const { first, end } = options;
  const { count } = stream.entries;
  checkIds(request, first, end, id);
  let hasChanged = false;
  reply.array(end - first);
  for (let index = first; index < end; index++) {
    idArgument(request, index, id);
    const outcome = acknowledgeAndDelete(stream, request);
    if (outcome !== NOT_FOUND) hasChanged = true;
    reply.integer(outcome);
  }
  if (hasChanged) saveDeletions(context, stream, count);
};

export const STREAM_DELETION_HANDLERS: Handlers = { xackdel, xdel, xdelex };
