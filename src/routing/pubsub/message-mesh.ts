/**
 * Carries messages between the nodes of a cluster, and only to those that have subscribers for them.
 *
 *     listener ─── its topics, sync ───► source          over the listener's outgoing link
 *              ◄───── message, synced ──┘
 *
 * Key events and the invalidations of tracking take the same way (mesh-codec.ts has all entries). So do, in a plain
 * cluster, the lines of MONITOR and the state that all nodes share (shared-state.ts).
 *
 * Every node is a listener of all others, and a source for all others. A message goes from the node where it was published
 * straight to each listener, over one link, and is never sent again. So it arrives at most once, and in order.
 *
 * All state belongs to a link. When the link ends, the source forgets the wishes; the listener repeats them on the next one.
 */

import { type Clock, sleep } from "../../base/clock.ts";
import { countWork } from "../../base/progress.ts";
import { type SlotHash, slotOfName } from "../../base/slots/slot.ts";
import type { Topology } from "../../cluster/topology.ts";
import type { Link } from "../../cluster/transport/transport.ts";
import type { MonitorPeers } from "../../execution/clients/client-registry.ts";
import type { NodeView } from "../../execution/cluster-context.ts";
import type { BrokerPeers, Publication } from "../../execution/pubsub/broker.ts";
import type { EventPeers } from "../../execution/pubsub/key-events.ts";
import { type ChannelKind, TOPIC_KINDS, type TopicKind } from "../../execution/pubsub/topics.ts";
import type { TrackingPeers } from "../../execution/pubsub/tracking.ts";
import { DoubtedSlots, hasOtherWriter } from "./doubted-slots.ts";
import {
  bodyOf,
  type MeshBody,
  type MeshEntry,
  type MeshEntryType,
  readEntries,
} from "./mesh-codec.ts";
import { MeshListeners, type MeshUsers } from "./mesh-listeners.ts";
import type { MeshHandlers, MeshPort } from "./mesh-port.ts";
import { MeshSender, type MeshSenderHost } from "./mesh-sender.ts";
import { SyncRounds } from "./sync-rounds.ts";

/** A node of a plain cluster waits this long at its start for the links to the others. They try again at least each second. */
const JOIN_MS_MAX = 2500;
const JOIN_POLL_MS = 10;

export interface MessageMeshParts extends MeshUsers {
  readonly node: Pick<NodeView, "id" | "topology">;
  readonly port: MeshPort;
  readonly clock: Clock;
  readonly slotHash: SlotHash;
  /** Gives this node's monitors a line of another node. */
  show(line: Buffer): void;
}

export class MessageMesh
  implements BrokerPeers, EventPeers, TrackingPeers, MonitorPeers, MeshHandlers, MeshSenderHost
{
  readonly clock: Clock;
  readonly #parts: MessageMeshParts;
  readonly #listeners: MeshListeners;
  /** By node id. */
  readonly #sources = new Map<string, MeshSender>();
  /** Outgoing links to nodes whose version may not know the mesh. They would close the link at the first entry. */
  readonly #unasked = new Set<Link>();
  readonly #rounds: SyncRounds;
  readonly #unflushed = new Set<MeshSender>();
  readonly #congested = new Set<MeshSender>();
  #room: PromiseWithResolvers<void> | undefined = undefined;
  #topology: Topology;
  #wasPlain: boolean;

  constructor(parts: MessageMeshParts) {
    this.#parts = parts;
    this.clock = parts.clock;
    this.#listeners = new MeshListeners(parts);
    this.#topology = parts.node.topology.value;
    this.#wasPlain = this.isPlain;
    this.#rounds = new SyncRounds(parts.clock);
  }

  start(): void {
    const { broker, events, tracking, clients, shared, node, port } = this.#parts;
    clients.peers = this;
    shared.tellAll = (type, number, name, body) => {
      for (const source of this.#sources.values())
        if (type !== "script" || !source.isOverrun) this.#wish(source, type, number, name, body);
    };
    broker.peers = this;
    events.peers = this;
    tracking.peers = this;
    node.topology.onChange(() => this.#onTopology());
    port.serve(this);
  }

  /**
   * Resolves when this node and the others that run know each other's subscriptions and shared state, or after JOIN_MS_MAX.
   * A client that came earlier could miss messages, or publish to too few.
   */
  async joined(): Promise<void> {
    const endMs = this.clock.monotonicMs() + JOIN_MS_MAX;
    while (!this.#hasJoined && this.clock.monotonicMs() < endMs)
      await sleep(this.clock, JOIN_POLL_MS);
  }

  get #hasJoined(): boolean {
    const { id, topology } = this.#parts.node;
    const isLinked = (node: { readonly id: string }) =>
      this.#sources.has(node.id) && this.#listeners.hasGreeted(node.id);
    return topology.value.version > 0 && topology.value.othersThan(id).every(isLinked);
  }

  get isListening(): boolean {
    const { broker, tracking, clients } = this.#parts;
    return !broker.topics.isEmpty || tracking.clientCount > 0 || clients.monitors.size > 0;
  }

  get isPlain(): boolean {
    return this.#parts.node.topology.isPlain;
  }

  want(kind: TopicKind, name: string, hasGained: boolean): void {
    const count = this.#parts.broker.topics.countOf(kind, name);
    for (const source of this.#sources.values()) {
      if (hasGained || this.isPlain) this.#wish(source, kind, count, name);
      else source.add(kind, count, name);
    }
  }

  namesOf(kind: TopicKind): Iterable<string> {
    return this.#listeners.namesOf(kind);
  }

  countOf(kind: TopicKind, name: string): number {
    return this.#listeners.countOf(kind, name);
  }

  countMatching(kind: ChannelKind, channel: string): number {
    return this.#listeners.countMatching(kind, channel);
  }

  get areInformed(): boolean {
    return this.#rounds.areConfirmed;
  }

  whenInformed(done: () => void): void {
    this.#rounds.whenConfirmed(done);
  }

  get hasListeners(): boolean {
    return this.#listeners.hasTopics;
  }

  publish(message: Publication, eventBits = 0): number {
    return this.#listeners.publish(message, eventBits);
  }

  wantLines(isWanted: boolean): void {
    if (!this.isPlain) return;
    for (const source of this.#sources.values())
      this.#wish(source, "monitor", Number(isWanted), "");
  }

  show(line: Buffer): void {
    this.#listeners.show(line);
  }

  redirect(nodeId: string, id: number, keys: Buffer): boolean {
    const source = this.#sources.get(nodeId);
    if (source === undefined || source.isOverrun) return false;
    source.add("redirect", 0, String(id), bodyOf(keys));
    return true;
  }

  wantEvents(bits: number): void {
    for (const source of this.#sources.values()) this.#wish(source, "events", bits, "");
  }

  wantPrefix(prefix: string, isWanted: boolean): void {
    for (const source of this.#sources.values())
      this.#wish(source, "prefix", Number(isWanted), prefix);
  }

  canFollow(key: string): boolean {
    const writer = this.#writerOf(key);
    return writer === this.#parts.node.id || this.#sources.get(writer)?.hasBacklog === false;
  }

  follow(key: string): void {
    this.#sources.get(this.#writerOf(key))?.add("follow", 0, key);
  }

  followFlushes(): void {
    if (!this.isPlain) return;
    for (const source of this.#sources.values()) this.#wish(source, "track", 0, "");
  }

  followNothing(): void {
    for (const source of this.#sources.values()) source.add("untrack", 0);
  }

  flushOwnSet(): void {
    const { node, tracking } = this.#parts;
    const topology = node.topology.value;
    const own = topology.setOf(node.id);
    const slots = this.#doubted((slot) => topology.ownerOf(slot) === own);
    if (slots.isEmpty) return;
    this.#listeners.tellLost(slots.marks);
    tracking.flushScope(slots);
  }

  get congestion(): Promise<void> | undefined {
    return this.#room?.promise;
  }

  onCongestion(sender: MeshSender, isCongested: boolean): void {
    if (sender.link.isOutgoing) {
      // A forwarded read may overtake its entry `follow` in the backlog.
      if (isCongested) this.#distrust(sender);
    } else if (isCongested) {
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
    this.#listeners.add(new MeshSender(link, this));
  }

  onDown(link: Link): void {
    this.#unasked.delete(link);
    const source = this.#sourceOf(link);
    if (source !== undefined) this.#dropSource(source);
    this.#listeners.remove(link);
  }

  onDrain(link: Link): void {
    (this.#sourceOf(link) ?? this.#listeners.senderOf(link))?.flush();
  }

  onParts(link: Link, parts: readonly Uint8Array[]): void {
    const source = this.#sourceOf(link);
    const visit = (entry: MeshEntry): void => {
      countWork(1);
      if (source !== undefined) this.#onSourceEntry(source, entry);
      else this.#listeners.onEntry(link, entry);
    };
    const isWhole = parts.every(({ buffer, byteOffset, length }) =>
      readEntries(Buffer.from(buffer, byteOffset, length), visit),
    );
    if (!isWhole) link.close("not a batch of messages");
  }

  #onSourceEntry(source: MeshSender, entry: MeshEntry): void {
    const { broker, tracking, node } = this.#parts;
    const { type, number, name, bytes, start, end } = entry;
    if (type === "synced") this.#rounds.onConfirmed(source);
    else if (type === "changed") tracking.onChangeElsewhere(name);
    else if (type === "flushed" && start === end) tracking.onChangeElsewhere();
    else if (type === "flushed")
      this.#flushSlots(this.#doubted((slot) => start + slot >= end || bytes[start + slot] !== 0));
    else if (type === "gone") tracking.onTargetGone(Number(name));
    else if (type === "line") this.#parts.show(Buffer.from(bytes.subarray(start, end)));
    else if (type === "message" || type === "event") {
      const topology = node.topology.value;
      const isOfOtherSet =
        type === "event" &&
        !this.isPlain &&
        topology.setOf(source.link.peer) !== topology.setOf(node.id);
      const kind = TOPIC_KINDS[number] === "shard" ? "shard" : "channel";
      broker.deliver({ kind, channel: name, bytes, start, end }, isOfOtherSet);
    }
    broker.deliveries.sendIfFull();
  }

  /** Id of the key's writer; empty if it has none. */
  #writerOf(key: string): string {
    const slot = slotOfName(key, this.#parts.slotHash);
    return this.#parts.node.topology.value.ownerOf(slot)?.writer?.id ?? "";
  }

  #onTopology(): void {
    const { node, tracking } = this.#parts;
    const before = this.#topology;
    this.#topology = node.topology.value;
    if (tracking.isOn) this.#flushChanged(before, this.#topology);
    if (this.isPlain !== this.#wasPlain) this.#onMode();
    this.#askNewSources();
  }

  /** A new writer does not know which keys are cached. The old one tells the nodes that may not have heard of the change. */
  #flushChanged(before: Topology, after: Topology): void {
    const { node, tracking } = this.#parts;
    const changed = this.#doubted((slot) => hasOtherWriter(before, after, slot));
    if (changed.isEmpty) return;
    const lost = this.#doubted(
      (slot) => changed.marks[slot] === 1 && before.ownerOf(slot)?.writer?.id === node.id,
    );
    if (!lost.isEmpty) this.#listeners.tellLost(lost.marks);
    tracking.flushScope(changed);
  }

  #doubted(isDoubted: (slot: number) => boolean): DoubtedSlots {
    return new DoubtedSlots(this.#parts.slotHash, isDoubted);
  }

  /** Names the keys, even for all slots: node-redis keeps for ever a reply that arrives together with an invalidation of all keys. */
  #flushSlots(slots: DoubtedSlots): void {
    if (!slots.isEmpty) this.#parts.tracking.flushScope(slots);
  }

  /** Links outlive a change of the mode. The monitors of this node end with it. */
  #onMode(): void {
    this.#wasPlain = this.isPlain;
    if (!this.isPlain) this.#parts.shared.end();
    for (const source of this.#sources.values()) {
      if (this.isPlain) this.#greet(source);
      else this.#wish(source, "monitor", 0, "");
    }
  }

  /** Invalidates the keys that the source is the writer of: changes there may go unreported. */
  #distrust({ link }: MeshSender): void {
    const { node, tracking } = this.#parts;
    if (tracking.clientCount === 0) return;
    const topology = node.topology.value;
    this.#flushSlots(this.#doubted((slot) => topology.ownerOf(slot)?.writer?.id === link.peer));
  }

  #sourceOf(link: Link): MeshSender | undefined {
    const source = this.#sources.get(link.peer);
    return source?.link === link ? source : undefined;
  }

  #askNewSources(): void {
    const { node, broker, events, tracking } = this.#parts;
    for (const link of this.#unasked) {
      if (node.topology.value.nodeOf(link.peer) === undefined) continue;
      this.#unasked.delete(link);
      const older = this.#sources.get(link.peer);
      if (older !== undefined) this.#dropSource(older);
      const source = new MeshSender(link, this);
      this.#sources.set(link.peer, source);
      this.#rounds.add(source);
      for (const kind of TOPIC_KINDS)
        for (const { name, listeners } of broker.topics.of(kind).values())
          this.#wish(source, kind, listeners.length, name);
      for (const prefix of tracking.prefixes.keys()) this.#wish(source, "prefix", 1, prefix);
      if (events.ownBits !== 0) this.#wish(source, "events", events.ownBits, "");
      if (this.isPlain) this.#greet(source);
      this.#distrust(source);
    }
  }

  #greet(source: MeshSender): void {
    const { clients, shared, tracking } = this.#parts;
    if (tracking.clientCount > 0) this.#wish(source, "track", 0, "");
    if (clients.monitors.size > 0) this.#wish(source, "monitor", 1, "");
    shared.greet((type, number, name, body) => this.#wish(source, type, number, name, body));
  }

  #dropSource(source: MeshSender): void {
    this.#sources.delete(source.link.peer);
    this.#rounds.remove(source);
    source.clear();
    this.#parts.tracking.endRedirectsTo(source.link.peer);
    this.#distrust(source);
  }

  #wish(
    source: MeshSender,
    type: MeshEntryType,
    number: number,
    name: string,
    body?: MeshBody,
  ): void {
    source.add(type, number, name, body);
    this.#rounds.noteWish();
  }
}
