/** The channels of the Sentinel port. They carry its events only: no client can publish there. */
import { matchesGlob } from "../../base/text/glob.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { SentinelClient, SentinelCommands, SentinelContext } from "./sentinel-client.ts";
import type { SentinelEvent } from "./sentinel-view.ts";

/** Redis Sentinel has about fifty channels, and no name of more than 32 bytes. */
const NAMES_MAX = 128;
const NAME_BYTES_MAX = 128;
const TOO_MANY = `ERR a client of the Sentinel port has at most ${NAMES_MAX} channels and patterns, of ${NAME_BYTES_MAX} bytes each: subscribe to fewer or shorter ones`;

type Kind = "channels" | "patterns";

export function subscriptionCount({ channels, patterns }: SentinelClient): number {
  return channels.size + patterns.size;
}

/** The most memory that the client's names can take. */
export function subscriptionBytes(client: SentinelClient): number {
  return subscriptionCount(client) * NAME_BYTES_MAX;
}

/** In RESP2, replies and messages could not be told apart, so a subscriber has few commands. */
export function hasFewCommands({ client, reply }: SentinelContext): boolean {
  return reply.protocol === 2 && subscriptionCount(client) > 0;
}

/** Appends the event once for its channel and once for each pattern that matches, if the client has them. */
export function writeEvent(client: SentinelClient, reply: ReplyWriter, event: SentinelEvent): void {
  const write = (...words: string[]): void => {
    reply.push(words.length + 2);
    for (const word of [...words, event.channel, event.message]) reply.bulkLatin1(word);
  };
  if (client.channels.has(event.channel)) write("message");
  for (const pattern of client.patterns)
    if (matchesGlob(pattern, event.channel)) write("pmessage", pattern);
}

function namesOf({ request }: SentinelContext): string[] {
  return Array.from({ length: request.count - 1 }, (_, at) => request.latin1(at + 1));
}

function confirm({ client, reply }: SentinelContext, verb: string, name: string | undefined): void {
  reply.push(3);
  reply.bulkLatin1(verb);
  if (name === undefined) reply.nullBulk();
  else reply.bulkLatin1(name);
  reply.integer(subscriptionCount(client));
}

function subscribe(context: SentinelContext, kind: Kind, verb: string): void {
  const { client, reply } = context;
  const names = namesOf(context);
  const added = new Set(names).difference(client[kind]);
  const isTooLong = names.some(({ length }) => length > NAME_BYTES_MAX);
  if (isTooLong || subscriptionCount(client) + added.size > NAMES_MAX) {
    reply.error(TOO_MANY);
    return;
  }
  for (const name of names) {
    client[kind].add(name);
    confirm(context, verb, name);
  }
}

function unsubscribe(context: SentinelContext, kind: Kind, verb: string): void {
  const own = context.client[kind];
  const names = context.request.count > 1 ? namesOf(context) : [...own];
  if (names.length === 0) confirm(context, verb, undefined);
  for (const name of names) {
    own.delete(name);
    confirm(context, verb, name);
  }
}

/** Redis takes the messages of other sentinels here. Nodes do not need them. */
function publish({ request, reply }: SentinelContext): void {
  reply.error(
    request.latin1(1) === "__sentinel__:hello"
      ? "ERR the nodes of dkv form no group with other sentinels: stop the sentinel that monitors them"
      : "ERR Only HELLO messages are accepted by Sentinel instances.",
  );
}

export const SUBSCRIPTION_COMMANDS: SentinelCommands = {
  subscribe: {
    arity: -2,
    runsSubscribed: true,
    run: (context) => subscribe(context, "channels", "subscribe"),
  },
  psubscribe: {
    arity: -2,
    runsSubscribed: true,
    run: (context) => subscribe(context, "patterns", "psubscribe"),
  },
  unsubscribe: {
    arity: -1,
    runsSubscribed: true,
    run: (context) => unsubscribe(context, "channels", "unsubscribe"),
  },
  punsubscribe: {
    arity: -1,
    runsSubscribed: true,
    run: (context) => unsubscribe(context, "patterns", "punsubscribe"),
  },
  publish: { arity: 3, run: publish },
};
