/**
 * Publishes key events (https://redis.io/docs/latest/develop/pubsub/keyspace-notifications/) once their frame is committed.
 * In a cluster the setting of the subscriber's node counts, so a writer makes the events that any node asks for.
 * In a plain cluster all nodes have the same setting after a CONFIG SET.
 */

import { countWork } from "../../base/progress.ts";
import { type EventClass, eventBit } from "../../config/event-classes.ts";
import { type Broker, NOTICE_BYTES, type Publication } from "./broker.ts";

const KEYSPACE = eventBit("K");
const KEYEVENT = eventBit("E");
const SUBKEYSPACE = eventBit("S");
const SUBKEYEVENT = eventBit("T");
const SUBKEY_ITEM = eventBit("I");
const SUBKEYSPACE_EVENT = eventBit("V");
const FIELD_CHANNELS = SUBKEYSPACE | SUBKEYEVENT | SUBKEY_ITEM | SUBKEYSPACE_EVENT;
/** Memory for a field of a waiting event, beside its name. An estimate. */
const FIELD_BYTES = 32;

const withLength = (text: string): string => `${text.length}:${text}`;

export interface KeyEvent {
  readonly eventClass: EventClass;
  readonly name: string;
  readonly key: string;
  readonly database: number;
  /** The fields of a hash that the event concerns, if they are wanted. */
  readonly fields?: readonly string[] | undefined;
}

/** The other nodes of a cluster. */
export interface EventPeers {
  /** Whether another node has a subscription. */
  readonly hasListeners: boolean;
  wantEvents(bits: number): void;
  /** Sends an event to the nodes that have subscribers for it, and all of `bits` in their setting. */
  publish(message: Publication, bits: number): void;
}

export class KeyEvents {
  peers: EventPeers | undefined = undefined;
  /** Called when `isOn` may have changed. */
  onSwitch: () => void = () => undefined;
  readonly #broker: Broker;
  /** Set within withoutRepeats(). */
  #staged: Set<string> | undefined = undefined;
  #ownBits = 0;
  #peerBits = 0;
  #isUnified = false;

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  /** This node's notify-keyspace-events. */
  get ownBits(): number {
    return this.#ownBits;
  }

  set ownBits(bits: number) {
    this.#ownBits = bits;
    this.peers?.wantEvents(bits);
    this.onSwitch();
  }

  /** The union of the other nodes' settings. */
  set peerBits(bits: number) {
    this.#peerBits = bits;
    this.onSwitch();
  }

  /** Whether all nodes have this node's setting. Their own reports of it may come late, and are ignored then. */
  set isUnified(isUnified: boolean) {
    this.#isUnified = isUnified;
    this.onSwitch();
  }

  get isOn(): boolean {
    return this.#has(KEYSPACE | KEYEVENT | FIELD_CHANNELS);
  }

  /** Whether an event could reach a subscriber. */
  get isHeard(): boolean {
    return this.isOn && (!this.#broker.topics.isEmpty || this.peers?.hasListeners === true);
  }

  wants(eventClass: EventClass): boolean {
    return this.#has(eventBit(eventClass)) && this.isHeard;
  }

  get wantsFields(): boolean {
    return this.#has(FIELD_CHANNELS) && this.wants("h");
  }

  /** Runs a part of a command. It leaves out the events whose names are in `staged`, and adds the others. */
  withoutRepeats<T>(staged: Set<string> | undefined, run: () => T): T {
    this.#staged = staged;
    try {
      return run();
    } finally {
      this.#staged = undefined;
    }
  }

  /** Adds an event to the open unit. */
  stage(event: KeyEvent): void {
    countWork(1);
    if (!this.wants(event.eventClass)) return;
    const isRepeat = this.#staged?.has(event.name) === true;
    const { key, fields = [] } = event;
    if (isRepeat && fields.length === 0) return;
    this.#staged?.add(event.name);
    const notice = {
      bytes: fields.reduce(
        (sum, { length }) => sum + FIELD_BYTES + length,
        NOTICE_BYTES + key.length,
      ),
      isSentInDoubt: false,
      send: () => {
        if (!isRepeat) this.#send(event);
        if (fields.length > 0) this.#sendFields(event, fields);
      },
    };
    this.#broker.stage((tag) => this.#broker.sendAfter(tag, notice));
  }

  #has(anyOf: number): boolean {
    const bits = this.#isUnified ? this.#ownBits : this.#ownBits | this.#peerBits;
    return (bits & anyOf) !== 0;
  }

  #send({ eventClass, name, key, database }: KeyEvent): void {
    const bit = eventBit(eventClass);
    if (this.#has(KEYSPACE)) this.#publish(bit | KEYSPACE, `__keyspace@${database}__:${key}`, name);
    if (this.#has(KEYEVENT)) this.#publish(bit | KEYEVENT, `__keyevent@${database}__:${name}`, key);
  }

  /** https://redis.io/docs/latest/develop/pubsub/subkeyspace-notifications/ */
  #sendFields({ eventClass, name, key, database }: KeyEvent, fields: readonly string[]): void {
    const send = (bit: number, kind: string, subject: string, payload: string): void => {
      countWork(1);
      if (this.#has(bit))
        this.#publish(eventBit(eventClass) | bit, `__${kind}@${database}__:${subject}`, payload);
    };
    const list = fields.map(withLength).join(",");
    send(SUBKEYSPACE, "subkeyspace", key, `${name}|${list}`);
    send(SUBKEYEVENT, "subkeyevent", name, `${withLength(key)}|${list}`);
    if (this.#has(SUBKEY_ITEM) && !key.includes("\n"))
      for (const field of fields) send(SUBKEY_ITEM, "subkeyspaceitem", `${key}\n${field}`, name);
    send(SUBKEYSPACE_EVENT, "subkeyspaceevent", `${name}|${key}`, list);
  }

  #publish(bits: number, channel: string, payload: string): void {
    const bytes = Buffer.from(payload, "latin1");
    const message: Publication = { kind: "channel", channel, bytes, start: 0, end: bytes.length };
    const isWantedHere = (this.#ownBits & bits) === bits;
    if (!this.#isUnified) this.peers?.publish(message, bits);
    else if (isWantedHere) this.peers?.publish(message, 0);
    if (isWantedHere) this.#broker.deliver(message);
  }
}
