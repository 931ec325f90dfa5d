/** SUBSCRIBE, PUBLISH, PUBSUB and their forms for patterns and shards (https://redis.io/docs/latest/commands/?group=pubsub). */
import { Glob } from "../../base/glob.ts";
import { FLAG_PUBSUB } from "../../execution/command-table.ts";
import { ECHOED_BYTES_MAX, echoed } from "../../execution/error-text.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import { PUBLISHED_BYTES_MAX } from "../../execution/pubsub/broker.ts";
import type { ChannelKind, TopicKind } from "../../execution/pubsub/topics.ts";
import { encodeReply, type ReplyWriter } from "../../resp/reply-writer.ts";
import { LARGE_ARGUMENT_BYTES } from "../../resp/request.ts";
import { CommandError } from "../../store/interrupt.ts";

const AT_OTHER_NODE = new CommandError(
  "ERR subscriptions cannot change in a transaction on another node: send the command outside of MULTI",
);
const LONG_CHANNEL = new CommandError(
  `ERR the name of a channel is at most ${LARGE_ARGUMENT_BYTES} bytes long`,
);
const TOO_MUCH = `ERR a command, transaction or script publishes at most ${PUBLISHED_BYTES_MAX} bytes: store the data under a key, and publish its name`;
const NO_SHARDS_IN_MULTI = "ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client";

function checkSubscriber({ client, request }: CommandContext): void {
  if (client.routing?.isPeer === true) throw AT_OTHER_NODE;
  if (request.large.length > 0) throw LONG_CHANNEL;
}

/** Returns a function that confirms a change of subscriptions. CLIENT REPLY does not turn confirmations off. */
function confirmer(word: string, kind: TopicKind) {
  const encoded = encodeReply(`$${word.length}\r\n${word}\r\n`);
  const write = (writer: ReplyWriter, name: string | undefined, count: number): void => {
    writer.raw(encoded);
    if (name === undefined) writer.nullBulk();
    else writer.bulkLatin1(name);
    writer.integer(count);
  };
  return ({ server, client, reply }: CommandContext, name: string | undefined): void => {
    const count = client.subscriber!.count(kind);
    if (!client.replyMode.isSilent) {
      reply.push(3);
      write(reply, name, count);
      return;
    }
    server.broker.stage(() => {
      client.reply.push(3);
      write(client.reply, name, count);
      client.sendMessages();
    });
  };
}

function subscribe(word: string, kind: TopicKind): Handler {
  const confirm = confirmer(word, kind);
  return (context) => {
    const { server, client, request, reply } = context;
    const { broker, cluster } = server;
    const isInMulti = client.transaction !== undefined;
    if (isInMulti && kind === "shard") {
      reply.error(NO_SHARDS_IN_MULTI);
      return;
    }
    checkSubscriber(context);
    const subscriber = broker.subscriberOf(client);
    if (cluster !== undefined && !isInMulti)
      subscriber.hearsAllSets = cluster.keys.isShownWhole(client);
    broker.holdReply(client);
    for (let at = 1; at < request.count; at++) {
      const name = request.latin1(at);
      if (broker.subscribe(subscriber, kind, name) && isInMulti)
        broker.addUndo(() => broker.unsubscribe(subscriber, kind, name));
      confirm(context, name);
    }
  };
}

function unsubscribe(word: string, kind: TopicKind): Handler {
  const confirm = confirmer(word, kind);
  const end = (context: CommandContext, name: string): void => {
    const { broker } = context.server;
    const { subscriber, transaction } = context.client;
    if (broker.unsubscribe(subscriber!, kind, name) && transaction !== undefined)
      broker.addUndo(() => broker.subscribe(subscriber!, kind, name));
    confirm(context, name);
  };
  return (context) => {
    const { server, client, request } = context;
    checkSubscriber(context);
    const names = server.broker.subscriberOf(client).names.of(kind);
    for (let at = 1; at < request.count; at++) end(context, request.latin1(at));
    if (request.count > 1) return;
    if (names.size === 0) confirm(context, undefined);
    for (const name of names) end(context, name);
  };
}

function publish(kind: ChannelKind): Handler {
  return ({ server, store, client, request, reply }) => {
    const { broker } = server;
    if (request.byteLength(1) > LARGE_ARGUMENT_BYTES) throw LONG_CHANNEL;
    if (broker.stagedBytes + request.byteLength(2) > PUBLISHED_BYTES_MAX) {
      reply.error(TOO_MUCH);
      return;
    }
    // A unit waits before its first message only.
    const congestion = broker.stagedBytes === 0 ? broker.congestion : undefined;
    if (congestion !== undefined) store.prepare(() => congestion, "publish");
    request.materialize();
    const message = {
      kind,
      channel: request.latin1(1),
      bytes: request.bytes,
      start: request.starts[2]!,
      end: request.ends[2]!,
    };
    const isAlone = client.lastCommand!.has(FLAG_PUBSUB);
    const count = broker.publish(client, message, isAlone);
    // Redis 7.0 sends a client's own message before the reply.
    if (isAlone && client.subscriber !== undefined && !client.replyMode.isSilent)
      broker.deliveries.append(client.subscriber);
    reply.integer(count);
  };
}

function channels(kind: ChannelKind): Handler {
  return ({ server, request, reply }) => {
    if (request.count > 3) {
      const word = echoed(request, 1, ECHOED_BYTES_MAX);
      reply.error(
        `ERR unknown subcommand or wrong number of arguments for '${word}'. Try PUBSUB HELP.`,
      );
      return;
    }
    const glob = request.count === 3 ? new Glob(request.pieces(2)[0]!) : undefined;
    const names = [...server.broker.topics.of(kind).keys()].filter(
      (name) => glob?.matches(Buffer.from(name, "latin1"), 0, name.length) ?? true,
    );
    reply.array(names.length);
    for (const name of names) reply.bulkLatin1(name);
  };
}

function countSubscribers(kind: ChannelKind): Handler {
  return ({ server, request, reply }) => {
    reply.array(2 * (request.count - 2));
    for (let at = 2; at < request.count; at++) {
      const name = request.latin1(at);
      reply.bulkLatin1(name);
      reply.integer(server.broker.topics.of(kind).get(name)?.listeners.size ?? 0);
    }
  };
}

function countPatterns({ server, reply }: CommandContext): void {
  reply.integer(server.broker.topics.of("pattern").size);
}

export const PUBSUB_HANDLERS: Handlers = {
  subscribe: subscribe("subscribe", "channel"),
  psubscribe: subscribe("psubscribe", "pattern"),
  ssubscribe: subscribe("ssubscribe", "shard"),
  unsubscribe: unsubscribe("unsubscribe", "channel"),
  punsubscribe: unsubscribe("punsubscribe", "pattern"),
  sunsubscribe: unsubscribe("sunsubscribe", "shard"),
  publish: publish("channel"),
  spublish: publish("shard"),
  "pubsub|channels": channels("channel"),
  "pubsub|shardchannels": channels("shard"),
  "pubsub|numsub": countSubscribers("channel"),
  "pubsub|shardnumsub": countSubscribers("shard"),
  "pubsub|numpat": countPatterns,
};
