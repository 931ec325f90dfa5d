/**
 * The commands that add, list and remove entries (https://redis.io/docs/latest/commands/?group=stream).
 *
 * Hot: XADD allocates nothing. The IDs and options below are reused by each command.
 */

import { CommandError } from "../../base/reply-errors.ts";
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import { NODE_ENTRIES } from "../../store/streams/entries.ts";
import { LEAST_ID, MS, SEQUENCE, StreamId } from "../../store/streams/keys.ts";
import type { Stream } from "../../store/streams/stream.ts";
import {
  BAD_SYNTAX,
  boundArgument,
  checkIds,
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
import { replyEntries, replyId } from "./stream-replies.ts";

const NO_LIMIT = -1;
/** Most entries that `~` removes without LIMIT. */
const DEFAULT_LIMIT = 100 * NODE_ENTRIES;
const ID_TOO_SMALL = new CommandError(
  "ERR The ID specified in XADD is equal or smaller than the target stream top item",
);

const id = new StreamId();
const otherId = new StreamId();

const syntaxError = (reason: string) => new CommandError(`ERR syntax error, ${reason}`);

/** The options of XADD and XTRIM. */
class TrimOptions {
  #strategy: "none" | "maxlen" | "minid" = "none";
  #isApproximate = false;
  #lengthMax = 0;
  readonly #idMin = new StreamId();
  #limit = NO_LIMIT;
  makesStream = true;

  /** Returns the index of the first argument that is no option. */
  parse(request: Request, isAdd: boolean): number {
    this.#strategy = "none";
    this.#limit = NO_LIMIT;
    this.makesStream = true;
    let index = 2;
    for (; index < request.count; index++) {
      if (isOption(request, index, "maxlen"))
        index = this.#parseBound(request, index + 1, "maxlen");
      else if (isOption(request, index, "minid"))
        index = this.#parseBound(request, index + 1, "minid");
      else if (isOption(request, index, "limit")) {
        this.#limit = numberArgument(request, ++index);
        if (this.#limit < 0) throw new CommandError("ERR The LIMIT argument must be >= 0.");
      } else if (isAdd && isWord(request, index, "nomkstream")) this.makesStream = false;
      else break;
    }
    return index;
  }

  /** Returns the index of the bound. */
  #parseBound(request: Request, first: number, strategy: "maxlen" | "minid"): number {
    if (this.#strategy !== "none")
      throw syntaxError("MAXLEN and MINID options at the same time are not compatible");
    this.#strategy = strategy;
    this.#isApproximate = isOption(request, first, "~");
    const index = this.#isApproximate || isOption(request, first, "=") ? first + 1 : first;
    if (strategy === "minid") idArgument(request, index, this.#idMin);
    else {
      this.#lengthMax = numberArgument(request, index);
      if (this.#lengthMax < 0) throw new CommandError("ERR The MAXLEN argument must be >= 0.");
    }
    return index;
  }

  check(isAdd: boolean): void {
    const trims = this.#strategy !== "none";
    if (!trims && this.#limit > 0)
      throw syntaxError("LIMIT cannot be used without specifying a trimming strategy");
    if (!trims && !isAdd) throw syntaxError("XTRIM must be called with a trimming strategy");
    if (this.#limit !== NO_LIMIT && !(trims && this.#isApproximate))
      throw syntaxError("LIMIT cannot be used without the special ~ option");
  }

  /** Trims the stream. Returns how many entries it has lost. */
  apply(stream: Stream): number {
    const { entries } = stream;
    let count = this.#excess(stream);
    if (count > 0 && this.#isApproximate) {
      if (this.#limit !== 0)
        count = Math.min(count, this.#limit === NO_LIMIT ? DEFAULT_LIMIT : this.#limit);
      if (count < entries.count) count -= count % entries.trimStep;
    }
    if (count > 0) entries.trim(count);
    return count;
  }

  #excess({ entries, root }: Stream): number {
    if (this.#strategy === "none") return 0;
    if (this.#strategy === "maxlen") return Math.max(0, entries.count - this.#lengthMax);
    if (root.firstId.compare(this.#idMin) >= 0) return 0;
    return entries.seek(this.#idMin) ? entries.rank : entries.count;
  }
}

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
  trim.check(true);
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
  chooseId(stream.root.lastId, form, store.nowMs);
  stream.entries.add(id, request, idAt + 1);
  if (trim.apply(stream) > 0) context.server.keyObserver.note("t", "xtrim");
  stream.save();
  replyId(reply, id);
};

const xtrim = (context: CommandContext): void => {
  const { request, reply } = context;
  if (trim.parse(request, false) < request.count) throw BAD_SYNTAX;
  trim.check(false);
  const stream = openStream(context, 1);
  const removed = trim.apply(stream);
  if (removed > 0) stream.save();
  reply.integer(removed);
};

const xdel = (context: CommandContext): void => {
  const { request, reply } = context;
  const stream = openStream(context, 1);
  let removed = 0;
  if (stream.exists) {
    checkIds(request, 2, id);
    for (let index = 2; index < request.count; index++)
      if (stream.entries.remove(idArgument(request, index, id))) removed++;
  }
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
const setIdOptions = (request: Request, deletedId: StreamId): number | undefined => {
  let added: number | undefined;
  for (let index = 3; index < request.count; index += 2) {
    if (isOption(request, index, "entriesadded")) {
      added = numberArgument(request, index + 1);
      if (added < 0) throw new CommandError("ERR entries_added must be positive");
    } else if (!isOption(request, index, "maxdeletedid")) throw BAD_SYNTAX;
    else if (id.compare(idArgument(request, index + 1, deletedId)) < 0)
      throw new CommandError(
        "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
      );
  }
  return added;
};

const xsetid = (context: CommandContext): void => {
  idArgument(context.request, 2, id);
  const deletedId = otherId.set(LEAST_ID);
  const added = setIdOptions(context.request, deletedId);
  const stream = openStream(context, 1);
  const { entries, root } = stream;
  if (!stream.exists) throw NO_SUCH_KEY;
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
  xdel,
  xlen,
  xrange: (context) => range(context, false),
  xrevrange: (context) => range(context, true),
  xsetid,
  xtrim,
};
