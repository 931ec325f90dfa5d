/** Tells a client that keys in its cache are no longer valid: by a push, or by a message to the client of its REDIRECT. */
import type { Clock } from "../../base/clock.ts";
import { counted } from "../../base/progress.ts";
import { newHole } from "../../resp/reply-writer.ts";
import type { Client } from "../client.ts";
import type { ClientRegistry } from "../clients/client-registry.ts";
import type { Broker } from "./broker.ts";
import { type InvalidKeys, RecentReads } from "./tracker.ts";

/** Long enough for a client to have handled the packet before. */
const REPEAT_MS = 10;
/** A busy client reads the first repetition together with the reply, and misses both. */
const SECOND_REPEAT_MS = 1000;
/** A client that has sent nothing in that time may have stalled, and may read both repetitions together with the reply. */
const SILENT_REPEAT_MS = 10_000;
/** A client has handled a reply this long after it was sent. */
const READ_PERIOD_MS = 500;
/** Keys in one repeated message. */
const REPEATED_KEYS_MAX = 10_000;

interface Recipients {
  readonly broker: Broker;
  readonly clients: ClientRegistry;
}

export function sendInvalidation(
  { broker, clients }: Recipients,
  client: Client,
  keys: InvalidKeys,
): void {
  const { redirect } = client.tracker!.options;
  const target = redirect === 0 ? client : clients.get(redirect);
  if (target === undefined) reportBrokenRedirect(broker, client);
  else if (redirect !== 0 || target.reply.protocol === 3) deliver(broker, target, keys);
}

/**
 * Puts an invalidation before the first reply that is still to come from another node. Those of one turn share a hole.
 * Returns false if no reply is to come, or the client takes no pushes.
 */
export function sendAhead(clock: Clock, client: Client, keys: InvalidKeys): boolean {
  const { reply } = client;
  const tracker = client.tracker!;
  if (reply.openHoles === 0 || reply.protocol !== 3) return false;
  if (tracker.ahead === undefined) {
    const first = reply.pieces.findIndex(({ hole }) => hole === "open");
    const hole = newHole(reply.pieces[first]!.at);
    reply.pieces.splice(first, 0, hole);
    reply.openHoles++;
    tracker.ahead = [];
    clock.immediate(() => {
      const pushes = tracker.ahead!.flatMap((each) => [
        PUSH_HEAD_3,
        each === "all" ? NULL_3 : encodeKeys(each),
      ]);
      tracker.ahead = undefined;
      client.fill(hole, Buffer.concat(pushes));
    });
  }
  tracker.ahead.push(keys);
  return true;
}

/**
 * Invalidates the keys again, after the replies that are still to come have left. node-redis empties its cache when a connection ends.
 * After that it misses an invalidation that arrives in one packet with the reply to an earlier read, and would keep the value for ever.
 */
export function repeatInvalidation(
  parts: Recipients & { readonly clock: Clock },
  client: Client,
  keys: Iterable<string>,
): void {
  const tracker = client.tracker!;
  const isUnderWay = tracker.repeated !== undefined;
  tracker.repeated ??= new Set();
  for (const key of counted(keys)) tracker.repeated.add(key);
  if (isUnderWay) return;
  const later = (step: () => void, delayMs = REPEAT_MS) =>
    parts.clock.after(delayMs, () => {
      if (client.tracker === tracker) step();
    });
  const begin = (): void => {
    const due = new Set(tracker.repeated!.values().take(REPEATED_KEYS_MAX));
    if (due.size === 0) {
      tracker.repeated = undefined;
      return;
    }
    for (const key of due) tracker.repeated!.delete(key);
    tracker.repeating.add(due);
    awaitReplies(markReplies(client), due);
  };
  const awaitReplies = (haveLeft: () => boolean, due: ReadonlySet<string>): void => {
    if (haveLeft()) later(() => repeat(due));
    else later(() => awaitReplies(haveLeft, due));
  };
  const repeat = (due: ReadonlySet<string>): void => {
    const { lastActiveMs } = client;
    const send = () => sendInvalidation(parts, client, [...due]);
    send();
    later(() => {
      tracker.repeating.delete(due);
      send();
      if (client.lastActiveMs === lastActiveMs) later(send, SILENT_REPEAT_MS);
    }, SECOND_REPEAT_MS);
    begin();
  };
  later(begin);
}

/** Returns a test of whether the replies that are due now have left. A hole takes no bytes, so the position alone does not tell. */
function markReplies({ outbox, reply }: Client): () => boolean {
  const [end, holeCount] = [outbox.position, reply.holeCount];
  return () => {
    const unsentHoles = reply.pieces.filter(({ hole }) => hole !== "none").length;
    return outbox.hasSent(end) && reply.holeCount - unsentHoles >= holeCount;
  };
}

/** Notes the keys of a read if the client is one that can miss their invalidation: see repeatInvalidation(). */
export function noteRead(clock: Clock, client: Client, keys: readonly string[]): void {
  const { tracker } = client;
  if (tracker?.options.redirect !== 0 || !client.libraryName.startsWith("node-redis")) return;
  const reads = tracker.recentReads ?? new RecentReads();
  for (const key of counted(keys)) reads.add(key);
  if (reads === tracker.recentReads) return;
  tracker.recentReads = reads;
  // A period lasts until the replies that were due at its start have left, and then some time more.
  const beginPeriod = (haveLeft: () => boolean): void => {
    const isLastWait = haveLeft();
    clock.after(READ_PERIOD_MS, () => {
      if (isLastWait) reads.endPeriod();
      if (reads.isEmpty || client.tracker !== tracker) tracker.recentReads = undefined;
      else beginPeriod(isLastWait ? markReplies(client) : haveLeft);
    });
  };
  beginPeriod(() => true);
}

/** Encodes keys for another node: an array in RESP, or no bytes for all keys. */
export function encodeKeys(keys: InvalidKeys): Buffer {
  if (keys === "all") return Buffer.alloc(0);
  const bulks = keys.map((key) => `$${key.length}\r\n${key}\r\n`);
  return Buffer.from(`*${keys.length}\r\n${bulks.join("")}`, "latin1");
}

/** Gives client `id` the keys that another node has encoded. Returns false if there is no such client. */
export function deliverRedirected(
  { broker, clients }: Recipients,
  id: number,
  encoded: Buffer,
): boolean {
  const target = clients.get(id);
  if (target === undefined) return false;
  deliver(broker, target, encoded.length === 0 ? "all" : encoded);
  broker.deliveries.sendIfFull();
  return true;
}

function deliver(broker: Broker, target: Client, keys: InvalidKeys | Buffer): void {
  const isPush = target.reply.protocol === 3;
  if (!isPush && !target.isSubscribed) return;
  const writer = broker.deliveries.begin();
  writer.raw(isPush ? PUSH_HEAD : MESSAGE_HEAD);
  if (keys === "all") writer.raw(isPush ? NULL_3 : NULL_2);
  else if (Buffer.isBuffer(keys)) writer.raw(keys);
  else {
    writer.array(keys.length);
    for (const key of counted(keys)) writer.bulkLatin1(key);
  }
  broker.deliveries.add(broker.subscriberOf(target));
}

const PUSH_HEAD = Buffer.from("*2\r\n$10\r\ninvalidate\r\n");
/** Deliveries makes a push of an array. This one does not pass through it. */
const PUSH_HEAD_3 = Buffer.from(">2\r\n$10\r\ninvalidate\r\n");
const MESSAGE_HEAD = Buffer.from("*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n");
const NULL_2 = Buffer.from("$-1\r\n");
const NULL_3 = Buffer.from("_\r\n");

export function reportBrokenRedirect(broker: Broker, client: Client): void {
  client.tracker!.isRedirectBroken = true;
  if (client.reply.protocol === 2) return;
  const writer = broker.deliveries.begin();
  writer.array(2);
  writer.bulkLatin1("tracking-redir-broken");
  writer.integer(client.tracker!.options.redirect);
  broker.deliveries.add(broker.subscriberOf(client));
}
