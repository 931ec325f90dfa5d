/**
 * FEED lets a client apply the commands of another server exactly once (store/keyspace/feeds.ts). Redis does not have it.
 *
 *     FEED OPEN <source> [options]       makes the connection a feed, and replies the source's mark
 *     MULTI, commands …, FEED MARK <source> <from> <to>, EXEC
 *     FEED RELEASE <source> <release>    later commands have the meaning that this release of Redis gives them
 *     FEED CLOSE <source>
 *
 * The EXEC of a feed takes effect whole, or not at all. It answers `-FEEDMARK <mark>` if the mark is not <from>, and
 * `-FEEDERROR <index> <error>` if a command fails. So batches can be pipelined: none passes one that has failed.
 *
 * The options are READONLY and then LENIENT. With that, the errors of time series stand in the reply of EXEC, and the rest takes effect.
 */
import { CommandError, Refusal } from "../../base/reply-errors.ts";
import { isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import { followedSource, REPLICAOF } from "../../execution/following.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { NO_SUCH_FEED } from "../../store/keyspace/feeds.ts";

const TEXT_BYTES_MAX = 512;
const IS_FOLLOWING = "ERR this server follows a master: end that by REPLICAOF NO ONE";

/** Names and marks stand in errors and in INFO. */
function textArgument({ request }: CommandContext, index: number): string {
  const text = request.byteLength(index) <= TEXT_BYTES_MAX ? request.latin1(index) : undefined;
  if (text === undefined || !/^[ -~]*$/.test(text))
    throw new CommandError(`ERR sources and marks are up to ${TEXT_BYTES_MAX} printable letters`);
  return text;
}

function open(context: CommandContext): void {
  const { client, store, request, reply } = context;
  const isReadOnly = request.count > 3 && isWord(request, 3, "readonly");
  const isLenient = request.count > 3 && isWord(request, request.count - 1, "lenient");
  if (request.count > 3 + Number(isReadOnly) + Number(isLenient))
    throw new CommandError(SYNTAX_ERROR);
  const name = textArgument(context, 2);
  const isFollowing = followedSource(store) !== undefined;
  // Only the command of that name begins this feed, and the master's next copy would replace the keys of any other.
  if (name === REPLICAOF && !isFollowing) throw NO_SUCH_FEED;
  if (name !== REPLICAOF && isFollowing) throw new CommandError(IS_FOLLOWING);
  reply.bulkString(store.feeds.open(name, isReadOnly || isFollowing));
  client.isFeed = true;
  client.isLenientFeed = isLenient;
  client.feedSource = name;
}

function mark(context: CommandContext): void {
  const { client, store, reply } = context;
  if (!client.isFeed) throw new CommandError("ERR FEED MARK without FEED OPEN");
  const name = textArgument(context, 2);
  const from = textArgument(context, 3);
  const to = textArgument(context, 4);
  const current = store.feeds.markOf(name) ?? from;
  if (current !== from) throw new Refusal(`FEEDMARK ${current}`);
  store.feeds.change(name, { mark: to });
  reply.ok();
}

function release(context: CommandContext): void {
  const { client, store, reply } = context;
  if (!client.isFeed) throw new CommandError("ERR FEED RELEASE without FEED OPEN");
  store.feeds.change(textArgument(context, 2), { release: textArgument(context, 3) });
  reply.ok();
}

function list({ store, reply }: CommandContext): void {
  const sources = store.feeds.list();
  reply.map(sources.length);
  for (const source of sources) {
    reply.bulkString(source.name);
    reply.bulkString(source.mark);
  }
}

function close(context: CommandContext): void {
  const { server, store, reply } = context;
  reply.integer(store.feeds.close(textArgument(context, 2)) ? 1 : 0);
  server.clock.immediate(() => server.following?.look());
}

export const FEED_HANDLERS: Handlers = {
  "feed|open": open,
  "feed|mark": mark,
  "feed|release": release,
  "feed|list": list,
  "feed|close": close,
};
