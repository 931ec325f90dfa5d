/** SUBSCRIBE, PUBLISH, PUBSUB and their forms for patterns and shards (https://redis.io/docs/latest/commands/?group=pubsub). */

import { CommandError } from "../../base/reply-errors.ts";
import { Glob } from "../../base/text/glob.ts";
import { subcommandError } from "../../execution/dispatch/error-text.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import { type BrokerPeers, PUBLISHED_BYTES_MAX } from "../../execution/pubsub/broker.ts";
import type { ChannelKind, TopicKind } from "../../execution/pubsub/topics.ts";
import { FLAG_PUBSUB } from "../../execution/table/command-table.ts";
import { encodeReply, type ReplyWriter } from "../../resp/reply-writer.ts";
import { LARGE_ARGUMENT_BYTES } from "../../resp/request.ts";
import { nameArgument } from "./recent-names.ts";

const AT_OTHER_NODE = new CommandError(
  "ERR subscriptions cannot change in a transaction on another node: send the command outside of MULTI",
);
const LONG_CHANNEL = new CommandError(
  `ERR the name of a channel is at most ${LARGE_ARGUMENT_BYTES} bytes long`,
);
const TOO_MUCH = `ERR a command, transaction or script publishes at most ${PUBLISHED_BYTES_MAX} bytes: store the data under a key, and publish its name`;
const NO_SHARDS_IN_MULTI = new CommandError(
  "ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client",
);

/** One of the six commands that begin or end subscriptions. */
class SubscriptionCommand {
  readonly #word: Buffer;
  readonly #kind: TopicKind;
  readonly #isBeginning: boolean;

  constructor(word: string, kind: TopicKind) {
    this.#word = encodeReply(`$${word.length}\r\n${word}\r\n`);
    this.#kind = kind;
    this.#isBeginning = !word.endsWith("unsubscribe");
  }

  readonly handler: Handler = (context) => {
    const { server, client, request } = context;
    if (client.routing?.isPeer === true) throw AT_OTHER_NODE;
    if (request.large.length > 0) throw LONG_CHANNEL;
    const names = server.broker.subscriberOf(client).names.of(this.#kind);
    if (this.#isBeginning) this.#prepare(context);
    else server.broker.holdReplyIfPlain(client);
    for (let at = 1; at < request.count; at++) this.#change(context, nameArgument(request, at));
    if (request.count > 1) return;
    if (names.size === 0) this.#confirm(context, undefined);
    for (const name of names) this.#change(context, name);
  };

  #prepare({ server: { broker, cluster }, client }: CommandContext): void {
    const isInMulti = client.transaction !== undefined;
    if (isInMulti && this.#kind === "shard") throw NO_SHARDS_IN_MULTI;
    if (cluster === undefined) return;
    if (!isInMulti) client.subscriber!.hearsAllSets = cluster.keys.isShownWhole(client);
    broker.holdReply(client);
  }

  #change(context: CommandContext, name: string): void {
    const hasChanged = this.#set(context, name, this.#isBeginning);
    if (hasChanged && context.client.transaction !== undefined) this.#addUndo(context, name);
    this.#confirm(context, name);
  }

  #set({ server: { broker }, client }: CommandContext, name: string, isOn: boolean): boolean {
    if (isOn) return broker.subscribe(client.subscriber!, this.#kind, name);
    return broker.unsubscribe(client.subscriber!, this.#kind, name);
  }

  #addUndo(context: CommandContext, name: string): void {
    // The connection may close between two slices of a held unit. Its subscriptions have ended then.
    const step = (isOn: boolean) => () =>
      this.#set(context, name, isOn && !context.client.isClosed);
    context.server.broker.addUndo(step(!this.#isBeginning), step(this.#isBeginning));
  }

  #confirm(context: CommandContext, name: string | undefined): void {
    const count = context.client.subscriber!.count(this.#kind);
    if (context.client.replyMode.isSilent) this.#confirmLater(context, name, count);
    else this.#write(context.reply, name, count);
  }

  /** CLIENT REPLY does not turn confirmations off, so this one is written after the reply was dropped. */
  #confirmLater({ server, client }: CommandContext, name: string | undefined, count: number): void {
    server.broker.stage(() => {
      this.#write(client.reply, name, count);
      client.sendMessages();
    });
  }

  #write(reply: ReplyWriter, name: string | undefined, count: number): void {
    reply.push(3);
    reply.raw(this.#word);
    if (name === undefined) reply.nullBulk();
    else reply.bulkLatin1(name);
    reply.integer(count);
  }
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
    if (congestion !== undefined && !store.hasWaitedEnough)
      store.prepare(() => congestion, "publish");
    request.materialize();
    const message = {
      kind,
      channel: nameArgument(request, 1),
      bytes: request.bytes,
      start: request.starts[2]!,
      end: request.ends[2]!,
    };
    // Since Redis 7.2 a subscriber gets its own message after the reply, as it does at the end of a transaction.
    const isAfterReply = client.subscriber !== undefined && server.config.isRedis74;
    const isAlone = client.lastCommand!.has(FLAG_PUBSUB) && !isAfterReply;
    reply.integer(broker.publish(client, message, isAlone));
  };
}

/** Returns the other nodes if the client takes this node for the whole cluster. A cluster client asks each node itself. */
function shownPeers({ server, client }: CommandContext): BrokerPeers | undefined {
  const { peers } = server.broker;
  return peers?.isPlain === true || server.cluster?.keys.isShownWhole(client) === true
    ? peers
    : undefined;
}

function shownNames(context: CommandContext, kind: TopicKind): string[] {
  const own = context.server.broker.topics.of(kind);
  const others = [...(shownPeers(context)?.namesOf(kind) ?? [])];
  return [...own.keys(), ...others.filter((name) => !own.has(name))];
}

function channels(kind: ChannelKind): Handler {
  return (context) => {
    const { request, reply } = context;
    if (request.count > 3) {
      reply.error(subcommandError(request, "PUBSUB"));
      return;
    }
    const glob = request.count === 3 ? new Glob(request.pieces(2)[0]!) : undefined;
    const names = shownNames(context, kind).filter(
      (name) => glob?.matches(Buffer.from(name, "latin1"), 0, name.length) ?? true,
    );
    reply.array(names.length);
    for (const name of names) reply.bulkLatin1(name);
  };
}

function countSubscribers(kind: ChannelKind): Handler {
  return (context) => {
    const { server, request, reply } = context;
    const peers = shownPeers(context);
    reply.array(2 * (request.count - 2));
    for (let at = 2; at < request.count; at++) {
      const name = request.latin1(at);
      reply.bulkLatin1(name);
      reply.integer(server.broker.topics.countOf(kind, name) + (peers?.countOf(kind, name) ?? 0));
    }
  };
}

function countPatterns(context: CommandContext): void {
  context.reply.integer(shownNames(context, "pattern").length);
}

export const PUBSUB_HANDLERS: Handlers = {
  subscribe: new SubscriptionCommand("subscribe", "channel").handler,
  psubscribe: new SubscriptionCommand("psubscribe", "pattern").handler,
  ssubscribe: new SubscriptionCommand("ssubscribe", "shard").handler,
  unsubscribe: new SubscriptionCommand("unsubscribe", "channel").handler,
  punsubscribe: new SubscriptionCommand("punsubscribe", "pattern").handler,
  sunsubscribe: new SubscriptionCommand("sunsubscribe", "shard").handler,
  publish: publish("channel"),
  spublish: publish("shard"),
  "pubsub|channels": channels("channel"),
  "pubsub|shardchannels": channels("shard"),
  "pubsub|numsub": countSubscribers("channel"),
  "pubsub|shardnumsub": countSubscribers("shard"),
  "pubsub|numpat": countPatterns,
};
