/** This node as a source: what the other nodes want of it, and the messages, events and invalidations for them. */
import type { Link } from "../../cluster/transport/transport.ts";
import type { ClientRegistry } from "../../execution/clients/client-registry.ts";
import type { Broker, Publication } from "../../execution/pubsub/broker.ts";
import { deliverRedirected } from "../../execution/pubsub/invalidations.ts";
import type { KeyEvents } from "../../execution/pubsub/key-events.ts";
import {
  type ChannelKind,
  TOPIC_KINDS,
  type TopicKind,
  Topics,
} from "../../execution/pubsub/topics.ts";
import type { Tracking } from "../../execution/pubsub/tracking.ts";
import type { SharedState } from "../shared-state/shared-state.ts";
import { bodyOf, type MeshEntry } from "./mesh-codec.ts";
import type { MeshSender } from "./mesh-sender.ts";

export interface MeshUsers {
  readonly broker: Broker;
  readonly events: KeyEvents;
  readonly tracking: Tracking;
  readonly clients: ClientRegistry;
  readonly shared: SharedState;
}

class Listener {
  readonly sender: MeshSender;
  /** The number of the node's subscribers, by topic. */
  readonly counts: Readonly<Record<TopicKind, Map<string, number>>> = {
    channel: new Map(),
    pattern: new Map(),
    shard: new Map(),
  };
  /** Number of the last message that the node was sent. It gets a message once, however many of its topics match. */
  lastMessage = 0;
  /** The node's notify-keyspace-events. */
  eventBits = 0;
  /** Its id in Tracking, once it has a tracking client. */
  readerId: number | undefined = undefined;
  /** Whether a client of the node has sent MONITOR. */
  isMonitoring = false;
  /** Whether the node has told all that it wanted when the link began. */
  hasGreeted = false;

  constructor(sender: MeshSender) {
    this.sender = sender;
  }
}

export class MeshListeners {
  readonly #users: MeshUsers;
  readonly #listeners = new Map<Link, Listener>();
  readonly #wanted = new Topics<Listener>();
  #messages = 0;

  constructor(users: MeshUsers) {
    this.#users = users;
  }

  get hasTopics(): boolean {
    return !this.#wanted.isEmpty;
  }

  namesOf(kind: TopicKind): Iterable<string> {
    return this.#wanted.of(kind).keys();
  }

  countOf(kind: TopicKind, name: string): number {
    const listeners = this.#wanted.of(kind).get(name)?.listeners ?? [];
    return listeners.reduce((sum, { counts }) => sum + counts[kind].get(name)!, 0);
  }

  countMatching(kind: ChannelKind, channel: string): number {
    const topics = this.#wanted.matching(kind, channel);
    return topics.reduce((sum, topic) => sum + this.countOf(topic.kind, topic.name), 0);
  }

  hasGreeted(nodeId: string): boolean {
    return [...this.#listeners].some(([{ peer }, { hasGreeted }]) => peer === nodeId && hasGreeted);
  }

  /** Sends a line of MONITOR to the nodes that want it. */
  show(line: Buffer): void {
    for (const { sender, isMonitoring } of this.#listeners.values())
      if (isMonitoring && !sender.isOverrun) sender.add("line", 0, "", bodyOf(line));
  }

  /** Tells the nodes with tracking clients that this node no longer reports changes of the marked slots. */
  tellLost(marks: Buffer): void {
    for (const { sender, readerId } of this.#listeners.values())
      if (readerId !== undefined) sender.add("flushed", 0, "", bodyOf(marks));
  }

  senderOf(link: Link): MeshSender | undefined {
    return this.#listeners.get(link)?.sender;
  }

  add(sender: MeshSender): void {
    this.#listeners.set(sender.link, new Listener(sender));
  }

  remove(link: Link): void {
    const listener = this.#listeners.get(link);
    if (listener === undefined) return;
    this.#listeners.delete(link);
    listener.sender.clear();
    for (const kind of TOPIC_KINDS)
      for (const name of listener.counts[kind].keys()) this.#wanted.remove(kind, name, listener);
    if (listener.readerId !== undefined) this.#users.tracking.removeNode(listener.readerId);
    if (listener.eventBits !== 0) this.#uniteEvents();
    if (listener.isMonitoring) this.#uniteMonitors();
  }

  /**
   * Returns the number of subscriptions that match. `eventBits`: the message is a key event, for nodes with these bits in their
   * setting; 0 for other messages.
   */
  publish(message: Publication, eventBits: number): number {
    if (this.#wanted.isEmpty) return 0;
    let count = 0;
    const { kind, channel } = message;
    const type = eventBits === 0 ? "message" : "event";
    this.#messages++;
    for (const topic of this.#wanted.matching(kind, channel)) {
      for (const listener of topic.listeners) {
        count += listener.counts[topic.kind].get(topic.name)!;
        const isWanted = (listener.eventBits & eventBits) === eventBits;
        if (!isWanted || listener.lastMessage === this.#messages) continue;
        listener.lastMessage = this.#messages;
        if (listener.sender.isOverrun) this.#users.broker.droppedMessages++;
        else listener.sender.add(type, TOPIC_KINDS.indexOf(kind), channel, message);
      }
    }
    return count;
  }

  onEntry(link: Link, entry: MeshEntry): void {
    const { type, number, name, bytes, start, end } = entry;
    const listener = this.#listeners.get(link);
    if (listener === undefined) return;
    const { tracking } = this.#users;
    switch (type) {
      case "sync":
        listener.hasGreeted = true;
        listener.sender.add("synced", 0);
        break;
      case "channel":
      case "pattern":
      case "shard":
        this.#setCount(listener, type, name, number);
        break;
      case "events":
        listener.eventBits = number;
        this.#uniteEvents();
        break;
      case "follow":
        tracking.remember(this.#readerIdOf(listener), name);
        break;
      case "track":
        this.#readerIdOf(listener);
        break;
      case "prefix":
        if (number === 1) tracking.addPrefix(this.#readerIdOf(listener), name);
        else tracking.removePrefix(this.#readerIdOf(listener), name);
        break;
      case "untrack":
        if (listener.readerId !== undefined) tracking.removeNode(listener.readerId);
        listener.readerId = undefined;
        break;
      case "setting":
      case "directive":
      case "script":
      case "unscript":
        this.#users.shared.adopt(entry);
        break;
      case "monitor":
        listener.isMonitoring = number === 1;
        this.#uniteMonitors();
        break;
      case "redirect":
        if (!deliverRedirected(this.#users, Number(name), bytes.subarray(start, end)))
          listener.sender.add("gone", 0, name);
        break;
      default:
        link.close("an entry that only a source sends");
    }
  }

  #setCount(listener: Listener, kind: TopicKind, name: string, count: number): void {
    if (count > 0) {
      listener.counts[kind].set(name, count);
      this.#wanted.add(kind, name, listener);
    } else {
      listener.counts[kind].delete(name);
      this.#wanted.remove(kind, name, listener);
    }
  }

  #uniteEvents(): void {
    const listeners = [...this.#listeners.values()];
    this.#users.events.peerBits = listeners.reduce((bits, each) => bits | each.eventBits, 0);
  }

  #uniteMonitors(): void {
    const listeners = [...this.#listeners.values()];
    this.#users.clients.isMonitoredElsewhere = listeners.some((each) => each.isMonitoring);
  }

  #readerIdOf(listener: Listener): number {
    listener.readerId ??= this.#users.tracking.addNode((keys) => {
      if (keys === "all") listener.sender.add("flushed", 0);
      else for (const key of keys) listener.sender.add("changed", 0, key);
    });
    return listener.readerId;
  }
}
