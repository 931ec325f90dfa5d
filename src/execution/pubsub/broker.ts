/**
 * Publish and subscribe on one node: keeps the subscriptions, and decides when a message leaves.
 *
 *     PUBLISH alone, its client's writes committed ──────────────────────────┐
 *     in a unit ─► staged ─┬─ the unit ends ─► CommitQueue ─► committed ─────┴─► Deliveries, and the other nodes
 *                          └─ taken back: dropped          └► a step-down: dropped, unless the publisher learns that the frame is kept
 *
 * Messages reach reply buffers only between commands, so a message never lies within a reply, or in one that is taken back.
 */
import type { Clock } from "../../base/clock.ts";
import { countWork } from "../../base/progress.ts";
import { newHole } from "../../resp/reply-writer.ts";
import type { Store } from "../../store/store.ts";
import type { Client } from "../client.ts";
import { CommitQueue, type Notice, type QueuedNotice } from "./commit-queue.ts";
import { Deliveries, SHARED_BYTES_MIN } from "./deliveries.ts";
import { Subscriber } from "./subscriber.ts";
import { type ChannelKind, TOPIC_KINDS, type Topic, type TopicKind, Topics } from "./topics.ts";

/** Most bytes of one message, and of all messages of one unit. */
export const PUBLISHED_BYTES_MAX = 32 * 1024 * 1024;
/** Memory of a waiting message besides its channel and its payload. */
export const NOTICE_BYTES = 200;
/** With more bytes of messages that wait for commits, publishers wait. */
const QUEUED_BYTES_MAX = 16 * 1024 * 1024;
/** Memory of a subscription besides its name. */
const SUBSCRIPTION_BYTES = 400;
const NO_BYTES = Buffer.alloc(0);

/** A message. Its payload is bytes[start, end), which are borrowed. */
export interface Publication {
  readonly kind: ChannelKind;
  readonly channel: string;
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
}

/** The other nodes of a cluster (routing/pubsub/message-mesh.ts). */
export interface BrokerPeers {
  /** Whether the cluster is plain, so that clients see its nodes as one server. */
  readonly isPlain: boolean;
  /** Tells all nodes that a topic has gained or lost a subscriber here. */
  want(kind: TopicKind, name: string, hasGained: boolean): void;
  /** The topics of the other nodes, and the number of their subscribers there. */
  namesOf(kind: TopicKind): Iterable<string>;
  countOf(kind: TopicKind, name: string): number;
  /** The number of subscriptions at the other nodes that get a message to `channel`. */
  countMatching(kind: ChannelKind, channel: string): number;
  /** Whether all nodes that answer know what this node wants. */
  readonly areInformed: boolean;
  /** Calls `done` once they know what it wants now. */
  whenInformed(done: () => void): void;
  /** Returns what countMatching() would. */
  publish(message: Publication): number;
  /** Resolves when the links take more messages; undefined if they do now. */
  readonly congestion: Promise<void> | undefined;
  /** Sends now what would be sent at the end of the turn. */
  flush(): void;
}

export interface BrokerOptions {
  readonly clock: Clock;
  store(): Store;
  /** Called after messages were appended to the client's replies: checks its limits. */
  onSent(client: Client): void;
}

interface UndoStep {
  readonly undo: () => void;
  readonly redo: (() => void) | undefined;
}

export class Broker {
  readonly topics = new Topics<Subscriber>();
  readonly deliveries: Deliveries;
  peers: BrokerPeers | undefined = undefined;
  /** Whether endCommand() has something to do. */
  isDue = false;
  /** Bytes of the messages that the open unit has published. */
  stagedBytes = 0;
  /** Messages that were dropped, because a write was in doubt or a node did not take them. */
  droppedMessages = 0;
  readonly #store: () => Store;
  readonly #queue = new CommitQueue();
  /** The messages of the clients that wait for the outcome of their writes. */
  readonly #doubted = new Map<Client, QueuedNotice[]>();
  /** Steps for the end of the open unit, and steps for the case that it is taken back. */
  #staged: ((tag: number) => void)[] = [];
  #undo: UndoStep[] = [];
  #room: PromiseWithResolvers<void> | undefined = undefined;

  constructor({ clock, store, onSent }: BrokerOptions) {
    this.#store = store;
    this.deliveries = new Deliveries(clock, ({ client }) => onSent(client as Client));
  }

  subscriberOf(client: Client): Subscriber {
    client.subscriber ??= new Subscriber(client);
    return client.subscriber;
  }

  /** Returns false if the subscription exists already. */
  subscribe(subscriber: Subscriber, kind: TopicKind, name: string): boolean {
    const names = subscriber.names.of(kind);
    const { size } = names;
    if (names.add(name).size === size) return false;
    subscriber.bytes += name.length + SUBSCRIPTION_BYTES;
    this.topics.add(kind, name, subscriber);
    this.peers?.want(kind, name, true);
    return true;
  }

  /** Returns false if there is no such subscription. */
  unsubscribe(subscriber: Subscriber, kind: TopicKind, name: string): boolean {
    if (!subscriber.names.of(kind).delete(name)) return false;
    subscriber.bytes -= name.length + SUBSCRIPTION_BYTES;
    this.topics.remove(kind, name, subscriber);
    this.peers?.want(kind, name, false);
    return true;
  }

  /** Ends all subscriptions of the client, without confirmations. */
  forget({ subscriber }: Client): void {
    if (subscriber === undefined) return;
    for (const kind of TOPIC_KINDS)
      for (const name of subscriber.names.of(kind)) this.unsubscribe(subscriber, kind, name);
  }

  /** Holds the reply of the open unit back, behind an empty hole, until the other nodes know what this node wants. */
  holdReply(client: Client): void {
    const { peers } = this;
    if (peers === undefined) return;
    this.stage(() => {
      if (peers.areInformed) return;
      const { reply } = client;
      const hole = newHole(client.work.replyStart);
      reply.pieces.splice(reply.pieces.findLastIndex(({ at }) => at <= hole.at) + 1, 0, hole);
      reply.openHoles++;
      peers.whenInformed(() => client.fill(hole, NO_BYTES));
    });
  }

  /** Calls holdReply() in a plain cluster, where the client's next command may come through another node. */
  holdReplyIfPlain(client: Client): void {
    if (this.peers?.isPlain === true) this.holdReply(client);
  }

  /** Resolves when publishers may go on; undefined if they may now. */
  get congestion(): Promise<void> | undefined {
    if (this.#queue.bytes <= QUEUED_BYTES_MAX) return this.peers?.congestion;
    this.#room ??= Promise.withResolvers();
    return this.#room.promise;
  }

  /**
   * Publishes a message of the running command, and returns the number of its subscribers: at this node, or in a plain
   * cluster at all nodes. `isAlone`: the unit has no other command, so it is not taken back.
   */
  publish(client: Client, message: Publication, isAlone: boolean): number {
    const isShort = message.end - message.start < SHARED_BYTES_MIN;
    // A silent client's own message would be dropped together with the reply.
    const isPlain =
      isAlone && isShort && (client.subscriber === undefined || !client.replyMode.isSilent);
    if (isPlain && !this.isDue && this.#tagOf(client) <= this.#store().committed) {
      const count = this.#send(message);
      // Redis 7.0 sends a client's own message before the reply.
      if (client.subscriber !== undefined) this.deliveries.send(client.subscriber);
      return count;
    }
    return this.#stageMessage(client, message);
  }

  #stageMessage(client: Client, { kind, channel, bytes, start, end }: Publication): number {
    const payload = Buffer.from(bytes.subarray(start, end));
    const notice: Notice = {
      bytes: NOTICE_BYTES + channel.length + payload.length,
      isSentInDoubt: false,
      publisher: client.routing?.isPeer === true ? undefined : client,
      send: () => this.#send({ kind, channel, bytes: payload, start: 0, end: payload.length }),
    };
    this.stagedBytes += notice.bytes;
    this.stage((tag) => this.sendAfter(tag, notice));
    const elsewhere = this.peers?.isPlain === true ? this.peers.countMatching(kind, channel) : 0;
    return this.topics
      .matching(kind, channel)
      .reduce((sum, each) => sum + each.listeners.length, elsewhere);
  }

  /**
   * Gives a message to the subscribers of this node, and returns their number. `isOfOtherSet`: it is a key event of another
   * replica set. REQUIRES: no command is running, except a PUBLISH that is alone in its unit.
   */
  deliver({ kind, channel, bytes, start, end }: Publication, isOfOtherSet = false): number {
    const { deliveries } = this;
    const topics = this.topics.matching(kind, channel);
    const isShared = end - start >= SHARED_BYTES_MIN && topics.length > 0;
    const shared = isShared ? Buffer.from(bytes.subarray(start, end)) : undefined;
    let count = 0;
    for (const topic of topics) {
      countWork(1);
      // The limit of unread messages may have ended its subscribers meanwhile.
      if (topic.listeners.length === 0) continue;
      const writer = deliveries.begin();
      topic.head ??= headOf(topic);
      writer.raw(topic.head);
      if (topic.kind === "pattern") writer.bulkLatin1(channel);
      if (shared === undefined) writer.bulk(bytes, start, end);
      count += topic.listeners.length;
      this.#fanOut(topic, shared, isOfOtherSet);
      deliveries.sendIfFull();
    }
    return count;
  }

  #fanOut(topic: Topic<Subscriber>, shared: Buffer | undefined, isOfOtherSet: boolean): void {
    const { deliveries } = this;
    // A shared payload is sent at once, and may end subscribers by their limit.
    for (const subscriber of shared === undefined ? topic.listeners : [...topic.listeners]) {
      if (isOfOtherSet && !subscriber.hearsAllSets) continue;
      if (shared === undefined) deliveries.add(subscriber);
      else deliveries.sendShared(subscriber, shared);
    }
  }

  /** Runs `step` when the open unit has ended, with the index of the frame that its messages wait for. */
  stage(step: (tag: number) => void): void {
    this.#staged.push(step);
    this.isDue = true;
  }

  /** Runs `undo` if the open unit is taken back. A change with a `redo` is also undone between the slices of a held unit. */
  addUndo(undo: () => void, redo?: () => void): void {
    this.#undo.push({ undo, redo });
    this.isDue = true;
  }

  sendAfter(tag: number, notice: Notice): void {
    this.#queue.add(tag, notice);
  }

  /** Hides the steps of a held unit from the commands that run between its slices. Returns what brings them back. */
  setAside(): () => void {
    const [staged, undo, stagedBytes] = [this.#staged, this.#undo, this.stagedBytes];
    this.#staged = [];
    this.#undo = [];
    this.stagedBytes = 0;
    for (const step of undo.toReversed()) if (step.redo !== undefined) step.undo();
    return () => {
      for (const { redo } of undo) redo?.();
      this.#staged = staged;
      this.#undo = undo;
      this.stagedBytes = stagedBytes;
      this.isDue = true;
    };
  }

  /** Called after a unit was taken back. */
  takeBack(): void {
    while (this.#undo.length > 0) this.#undo.pop()!.undo();
    this.#staged = [];
    this.stagedBytes = 0;
  }

  /** Called if `isDue` after a command has run or has begun to wait. Without a client: after a unit of the store's own. */
  endCommand(client: Client | undefined): void {
    const staged = this.#staged;
    if (staged.length > 0) {
      this.#staged = [];
      this.stagedBytes = 0;
      const tag = client === undefined ? this.#store().tag : this.#tagOf(client);
      for (const step of staged) {
        countWork(1);
        step(tag);
      }
    }
    if (this.#undo.length > 0) this.#undo = [];
    this.isDue = false;
    this.#sendCommitted();
    this.deliveries.sendIfFull();
    if (client?.subscriber !== undefined) this.deliveries.send(client.subscriber);
  }

  /** Called after the commit index has grown, before the replies leave. `isRunning`: in the middle of a command. */
  onCommitted(isRunning: boolean): void {
    if (!this.#queue.hasReady(this.#store().committed)) return;
    if (isRunning) {
      this.isDue = true;
      return;
    }
    this.#sendCommitted();
    this.peers?.flush();
    this.deliveries.sendAll();
  }

  /**
   * Called before the waiting replies of `clients` are withdrawn: drops their messages. Those of other clients still wait for the
   * quorum. So do key events and the messages of other nodes' clients, unless they hold publishers up. REQUIRES: no command is running.
   */
  withdraw(clients: ReadonlySet<Client>): void {
    const isFull = this.#queue.bytes > QUEUED_BYTES_MAX;
    this.#sortOut(({ index, notice }) => {
      const isDropped = notice.publisher === undefined ? isFull : clients.has(notice.publisher);
      if (isDropped) this.droppedMessages++;
      else this.#queue.add(index, notice);
    });
  }

  /**
   * Called at a step-down. Keeps the messages of the clients that will learn their outcome, for endDoubt(). Those clients run nothing
   * until then. Other notices are dropped, since they could arrive after those of the successor. REQUIRES: no command is running.
   */
  beginDoubt(awaitsOutcome: (client: Client) => boolean): void {
    const waits = new Map<Client, boolean>();
    this.#sortOut((queued) => {
      const { publisher } = queued.notice;
      if (publisher === undefined || !waits.getOrInsertComputed(publisher, awaitsOutcome))
        this.droppedMessages++;
      else this.#doubted.getOrInsertComputed(publisher, () => []).push(queued);
    });
  }

  /** Sends the client's messages that have waited for a frame up to `last`, and drops the others. REQUIRES: no command is running. */
  endDoubt(client: Client, last: number): void {
    const doubted = this.#doubted.get(client);
    if (doubted === undefined) return;
    this.#doubted.delete(client);
    const kept = doubted.filter(({ index }) => index <= last).map(({ notice }) => notice);
    this.droppedMessages += doubted.length - kept.length;
    this.#sendNotices(kept);
    this.peers?.flush();
    this.deliveries.sendAll();
  }

  /** Empties the queue: sends what is committed and all invalidations, and gives the other notices to `take`. */
  #sortOut(take: (queued: QueuedNotice) => void): void {
    this.#sendCommitted();
    const invalidations: Notice[] = [];
    for (const queued of this.#queue.takeAll()) {
      countWork(1);
      if (queued.notice.isSentInDoubt) invalidations.push(queued.notice);
      else take(queued);
    }
    this.#sendNotices(invalidations);
  }

  #sendCommitted(): void {
    const { committed } = this.#store();
    if (this.#queue.hasReady(committed)) this.#sendNotices(this.#queue.take(committed));
  }

  #sendNotices(notices: readonly Notice[]): void {
    for (const notice of notices) {
      countWork(1);
      notice.send();
      this.deliveries.sendIfFull();
    }
    // The replies to forwarded writes take the same links, and have to follow their invalidations.
    if (notices.some((notice) => notice.isSentInDoubt)) this.peers?.flush();
    if (this.#queue.bytes > QUEUED_BYTES_MAX) return;
    this.#room?.resolve();
    this.#room = undefined;
  }

  #send(message: Publication): number {
    const { peers } = this;
    if (peers === undefined) return this.deliver(message);
    const elsewhere = peers.publish(message);
    return this.deliver(message) + (peers.isPlain ? elsewhere : 0);
  }

  /** The newest frame that the client's commands have written to or read, and whose commit they wait for. */
  #tagOf({ outbox }: Client): number {
    return Math.max(this.#store().tag, outbox.awaitedTag);
  }
}

const HEADS: Readonly<Record<TopicKind, string>> = {
  channel: "*3\r\n$7\r\nmessage\r\n",
  pattern: "*4\r\n$8\r\npmessage\r\n",
  shard: "*3\r\n$8\r\nsmessage\r\n",
};

function headOf({ kind, name }: Topic<Subscriber>): Buffer {
  return Buffer.from(`${HEADS[kind]}$${name.length}\r\n${name}\r\n`, "latin1");
}
