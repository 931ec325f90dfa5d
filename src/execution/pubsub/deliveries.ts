/**
 * Brings messages to the subscribers of this node. A message is encoded once, into a buffer that all subscribers share:
 *
 *     buffer        [ message 1 | message 2 | message 3 ]
 *     subscriber a  └──────────── one run ──────────────┘      at the end of the turn: a copy for each run,
 *     subscriber b  └── run ────┘           └── run ────┘      and one write to the socket
 *
 * So a further subscriber of a message costs a comparison and a store. A client gets its runs before its next command runs.
 *
 * Hot: `add` runs once for each message and subscriber (npm run bench -- pubsub).
 */
import { copyBytes } from "../../base/bytes/bytes.ts";
import type { Clock } from "../../base/clock.ts";
import { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Subscriber } from "./subscriber.ts";

/** With more bytes or runs than this, messages are sent before the turn ends. */
const BUFFERED_BYTES_MAX = 192 * 1024;
const RUNS_MAX = 1 << 18;
/** Subscribers share the memory of payloads from this length on, until they have read them. */
export const SHARED_BYTES_MIN = 32 * 1024;
const PUSH = 0x3e;

export class Deliveries {
  /** Messages as arrays. */
  readonly #arrays = new ReplyWriter();
  /** The same messages as pushes of RESP3, as far as a subscriber has needed them. Only first bytes differ. */
  readonly #pushes = new ReplyWriter();
  /** Starts of the messages that #pushes lacks. */
  #starts: number[] = [];
  #start = 0;
  #runs = 0;
  #waiting: Subscriber[] = [];
  #isPlanned = false;
  readonly #clock: Clock;
  readonly #onSent: (subscriber: Subscriber) => void;

  /** `onSent` is called after a subscriber's reply buffer has grown. */
  constructor(clock: Clock, onSent: (subscriber: Subscriber) => void) {
    this.#clock = clock;
    this.#onSent = onSent;
  }

  /** REQUIRES: no command is running. */
  sendIfFull(): void {
    if (this.#arrays.length > BUFFERED_BYTES_MAX || this.#runs > RUNS_MAX) this.sendAll();
  }

  /** Begins a message. The caller writes an array to the result, and then calls add() for each subscriber. */
  begin(): ReplyWriter {
    if (!this.#isPlanned) {
      this.#isPlanned = true;
      this.#clock.immediate(this.#endTurn);
    }
    this.#start = this.#arrays.length;
    this.#starts.push(this.#start);
    return this.#arrays;
  }

  add(subscriber: Subscriber): void {
    if (subscriber.end !== this.#start) {
      if (subscriber.end < 0) this.#waiting.push(subscriber);
      else subscriber.earlier.push(subscriber.start, subscriber.end);
      subscriber.start = this.#start;
      this.#runs++;
    }
    subscriber.end = this.#arrays.length;
  }

  /** Sends the message that was begun, with `payload` as its last element. The payload is not copied. */
  sendShared(subscriber: Subscriber, payload: Buffer): void {
    const { client } = subscriber;
    if (client.isClosing) return;
    this.add(subscriber);
    this.#append(subscriber);
    client.reply.bulkPieces([payload]);
    client.sendMessages();
    this.#onSent(subscriber);
  }

  /** Moves the subscriber's messages to its reply buffer. */
  #append(subscriber: Subscriber): void {
    const { client, earlier, start, end } = subscriber;
    if (end < 0) return;
    subscriber.end = -1;
    if (!client.isClosing) {
      const { reply } = client;
      const source = reply.protocol === 3 ? this.#asPushes() : this.#arrays.buffer;
      for (let i = 0; i < earlier.length; i += 2)
        appendRun(reply, source, earlier[i]!, earlier[i + 1]!);
      appendRun(reply, source, start, end);
    }
    if (earlier.length > 0) earlier.length = 0;
  }

  /** REQUIRES: no command is running. */
  send(subscriber: Subscriber): void {
    if (subscriber.end < 0) return;
    this.#append(subscriber);
    subscriber.client.sendMessages();
    this.#onSent(subscriber);
  }

  /** REQUIRES: no command is running. */
  sendAll(): void {
    if (this.#arrays.length === 0) return;
    // The list grows if a connection ends during its write, and that causes a message.
    for (const subscriber of this.#waiting) this.send(subscriber);
    this.#waiting = [];
    this.#starts = [];
    this.#runs = 0;
    this.#arrays.consume(this.#arrays.length);
    this.#pushes.consume(this.#pushes.length);
  }

  readonly #endTurn = (): void => {
    this.sendAll();
    this.#isPlanned = false;
  };

  #asPushes(): Buffer {
    const pushes = this.#pushes;
    if (this.#starts.length === 0) return pushes.buffer;
    appendRun(pushes, this.#arrays.buffer, pushes.length, this.#arrays.length);
    for (const start of this.#starts) pushes.buffer[start] = PUSH;
    this.#starts = [];
    return pushes.buffer;
  }
}

const appendRun = (reply: ReplyWriter, source: Buffer, start: number, end: number): void => {
  reply.ensure(end - start);
  copyBytes(source, start, end, reply.buffer, reply.length);
  reply.length += end - start;
};
