/**
 * Carries messages between the nodes of a cluster, and only to those that have subscribers for them.
 *
 *     listener ── want, unwant, sync ──► source          over the listener's outgoing link
 *              ◄───── message, synced ──┘
 *
 * Every node is a listener of all others, and a source for all others. A message goes from the node where it was published
 * straight to each listener, over one link, and is never sent again. So it arrives at most once, and in order.
 *
 * All state belongs to a link. When the link ends, the source forgets the wishes; the listener repeats them on the next one.
 */
import type { Clock } from "../../base/clock.ts";
import type { Link } from "../../cluster/transport/transport.ts";
import type { NodeView } from "../../execution/cluster-context.ts";
import type { Broker, BrokerPeers, Publication } from "../../execution/pubsub/broker.ts";
import { TOPIC_KINDS, type TopicKind, TopicNames, Topics } from "../../execution/pubsub/topics.ts";
import { type MeshEntry, type MeshEntryType, readEntries } from "./mesh-codec.ts";
import type { MeshHandlers, MeshPort } from "./mesh-port.ts";
import { MeshSender, type MeshSenderHost } from "./mesh-sender.ts";
import { SyncRounds } from "./sync-rounds.ts";

export interface MessageMeshParts {
  readonly node: Pick<NodeView, "id" | "topology">;
  readonly port: MeshPort;
  readonly clock: Clock;
  readonly broker: Broker;
}

/** Another node that gets messages from this one. */
interface Listener {
  readonly sender: MeshSender;
  readonly names: TopicNames;
  /** Number of the last message that it was sent. It gets a message once, however many of its topics match. */
  lastMessage: number;
}

export class MessageMesh implements BrokerPeers, MeshHandlers, MeshSenderHost {
  readonly clock: Clock;
  readonly #parts: MessageMeshParts;
  readonly #listeners = new Map<Link, Listener>();
  readonly #wanted = new Topics<Listener>();
  /** By node id. */
  readonly #sources = new Map<string, MeshSender>();
  /** Outgoing links to nodes whose version may not know the mesh. They would close the link at the first entry. */
  readonly #unasked = new Set<Link>();
  readonly #rounds: SyncRounds;
  readonly #unflushed = new Set<MeshSender>();
  readonly #congested = new Set<MeshSender>();
  #room: PromiseWithResolvers<void> | undefined = undefined;
  #messages = 0;

  constructor(parts: MessageMeshParts) {
    this.#parts = parts;
    this.clock = parts.clock;
    this.#rounds = new SyncRounds(parts.clock);
  }

  start(): void {
    const { broker, node, port } = this.#parts;
    broker.peers = this;
    node.topology.onChange(() => this.#askNewSources());
    port.serve(this);
  }

  want(kind: TopicKind, name: string, isWanted: boolean): void {
    const number = TOPIC_KINDS.indexOf(kind);
    for (const source of this.#sources.values()) {
      if (isWanted) this.#wish(source, "want", number, name);
      else source.add("unwant", number, name);
    }
  }

  get areInformed(): boolean {
    return this.#rounds.areConfirmed;
  }

  whenInformed(done: () => void): void {
    this.#rounds.whenConfirmed(done);
  }

  publish(message: Publication): void {
    if (this.#wanted.isEmpty) return;
    const { kind, channel } = message;
    this.#messages++;
    for (const topic of this.#wanted.matching(kind, channel)) {
      for (const listener of topic.listeners) {
        if (listener.lastMessage === this.#messages) continue;
        listener.lastMessage = this.#messages;
        if (listener.sender.isOverrun) this.#parts.broker.droppedMessages++;
        else listener.sender.add("message", TOPIC_KINDS.indexOf(kind), channel, message);
      }
    }
  }

  get congestion(): Promise<void> | undefined {
    return this.#room?.promise;
  }

  onCongestion(sender: MeshSender, isCongested: boolean): void {
    if (isCongested && !sender.link.isOutgoing) {
      this.#congested.add(sender);
      this.#room ??= Promise.withResolvers();
    } else if (this.#congested.delete(sender) && this.#congested.size === 0) {
      this.#room!.resolve();
      this.#room = undefined;
    }
  }

  flushSoon(sender: MeshSender): void {
    if (this.#unflushed.size === 0) this.clock.immediate(() => this.flush());
    this.#unflushed.add(sender);
  }

  flush(): void {
    if (this.#unflushed.size === 0) return;
    this.#rounds.send();
    const senders = [...this.#unflushed];
    this.#unflushed.clear();
    for (const sender of senders) sender.flush();
    this.#parts.port.transport.flush();
  }

  onUp(link: Link): void {
    if (link.isOutgoing) {
      this.#unasked.add(link);
      this.#askNewSources();
      return;
    }
    const sender = new MeshSender(link, this);
    this.#listeners.set(link, { sender, names: new TopicNames(), lastMessage: 0 });
  }

  onDown(link: Link): void {
    this.#unasked.delete(link);
    const source = this.#sourceOf(link);
    if (source !== undefined) this.#dropSource(source);
    const listener = this.#listeners.get(link);
    if (listener === undefined) return;
    this.#listeners.delete(link);
    listener.sender.clear();
    for (const kind of TOPIC_KINDS)
      for (const name of listener.names.of(kind)) this.#wanted.remove(kind, name, listener);
  }

  onDrain(link: Link): void {
    (this.#sourceOf(link) ?? this.#listeners.get(link)?.sender)?.flush();
  }

  onParts(link: Link, parts: readonly Uint8Array[]): void {
    const source = this.#sourceOf(link);
    const listener = this.#listeners.get(link);
    const visit = (entry: MeshEntry): void => {
      if (source !== undefined) this.#onSourceEntry(source, entry);
      else if (listener !== undefined) this.#onListenerEntry(listener, entry);
    };
    const isWhole = parts.every(({ buffer, byteOffset, length }) =>
      readEntries(Buffer.from(buffer, byteOffset, length), visit),
    );
    if (!isWhole) link.close("not a batch of messages");
  }

  #onSourceEntry(source: MeshSender, entry: MeshEntry): void {
    const { broker } = this.#parts;
    const { type, number, name, bytes, start, end } = entry;
    if (type === "synced") this.#rounds.onConfirmed(source);
    else if (type === "message") {
      const kind = TOPIC_KINDS[number] === "shard" ? "shard" : "channel";
      broker.deliver({ kind, channel: name, bytes, start, end });
    }
    if (broker.deliveries.isFull) broker.deliveries.sendAll();
  }

  #onListenerEntry(listener: Listener, { type, number, name }: MeshEntry): void {
    const kind = TOPIC_KINDS[number] ?? "channel";
    if (type === "sync") listener.sender.add("synced", 0);
    else if (type === "want") {
      listener.names.of(kind).add(name);
      this.#wanted.add(kind, name, listener);
    } else if (type === "unwant") {
      listener.names.of(kind).delete(name);
      this.#wanted.remove(kind, name, listener);
    }
  }

  #sourceOf(link: Link): MeshSender | undefined {
    const source = this.#sources.get(link.peer);
    return source?.link === link ? source : undefined;
  }

  #askNewSources(): void {
    const { node, broker } = this.#parts;
    for (const link of this.#unasked) {
      if (!node.topology.value.hasMessages(link.peer)) continue;
      this.#unasked.delete(link);
      const older = this.#sources.get(link.peer);
      if (older !== undefined) this.#dropSource(older);
      const source = new MeshSender(link, this);
      this.#sources.set(link.peer, source);
      this.#rounds.add(source);
      for (const [number, kind] of TOPIC_KINDS.entries())
        for (const name of broker.topics.of(kind).keys()) this.#wish(source, "want", number, name);
    }
  }

  #dropSource(source: MeshSender): void {
    this.#sources.delete(source.link.peer);
    this.#rounds.remove(source);
    source.clear();
  }

  #wish(source: MeshSender, type: MeshEntryType, number: number, name: string): void {
    source.add(type, number, name);
    this.#rounds.noteWish();
  }
}
