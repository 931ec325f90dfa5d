/**
 * Sends entries over one link: those of a turn in one message. While the link's queue is full, messages wait in a backlog, and
 * publishers wait for it. A link that takes nothing for STALL_MS is stalled: it holds up no publisher any more.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Link } from "../../cluster/transport/transport.ts";
import { ReplyWriter } from "../../resp/reply-writer.ts";
import { type MeshEntryType, NO_BODY, writeEntry } from "./mesh-codec.ts";

/** The channel within the links of the purpose `forward`. */
export const CHANNEL_MESH = 3;
/** The longest time for which a silent node holds up a publisher or a subscriber. */
export const STALL_MS = 1000;
/** A message is sent before the turn ends once it has this length. */
const BATCH_BYTES = 1 << 20;
/** With a longer backlog, published messages are dropped. With twice as much the link is closed. */
const BACKLOG_BYTES_MAX = 48 << 20;

export interface MeshSenderHost {
  readonly clock: Clock;
  /** Calls sender.flush() within this turn. */
  flushSoon(sender: MeshSender): void;
  /** Called when publishers have to wait for the link, and when they no longer have to. */
  onCongestion(sender: MeshSender, isCongested: boolean): void;
}

export class MeshSender {
  readonly link: Link;
  readonly #host: MeshSenderHost;
  readonly #batch = new ReplyWriter();
  readonly #backlog: Buffer[] = [];
  #backlogBytes = 0;
  #stallTimer: Timer | undefined = undefined;
  #isStalled = false;

  constructor(link: Link, host: MeshSenderHost) {
    this.link = link;
    this.#host = host;
  }

  get hasBacklog(): boolean {
    return this.#backlog.length > 0;
  }

  /** Whether the caller should drop the entries that may be lost. */
  get isOverrun(): boolean {
    return this.#isStalled || this.#backlogBytes > BACKLOG_BYTES_MAX;
  }

  add(type: MeshEntryType, number: number, name = "", body = NO_BODY): void {
    if (this.#batch.length === 0) this.#host.flushSoon(this);
    writeEntry(this.#batch, type, number, name, body);
    if (this.#batch.length >= BATCH_BYTES) this.flush();
  }

  /** Gives the link as much as it takes. */
  flush(): void {
    const { buffer, length } = this.#batch;
    const backlog = this.#backlog;
    if (length > 0) {
      backlog.push(Buffer.from(buffer.subarray(0, length)));
      this.#backlogBytes += length;
      this.#batch.consume(length);
    }
    while (backlog.length > 0 && this.link.send(CHANNEL_MESH, [backlog[0]!])) {
      this.#backlogBytes -= backlog.shift()!.length;
      this.#stopTimer();
    }
    if (backlog.length === 0 || !this.link.isUp) this.clear();
    else if (this.#isHopeless) this.link.close("it takes no messages");
    else if (this.#stallTimer === undefined) this.#beginWait();
  }

  /** Drops the backlog. */
  clear(): void {
    this.#backlog.length = 0;
    this.#backlogBytes = 0;
    this.#stopTimer();
    this.#host.onCongestion(this, false);
  }

  /** A new outgoing link gets all topics at once, however many there are. It may take its time as long as it moves. */
  get #isHopeless(): boolean {
    return this.#backlogBytes > 2 * BACKLOG_BYTES_MAX && (this.#isStalled || !this.link.isOutgoing);
  }

  #beginWait(): void {
    this.#host.onCongestion(this, true);
    this.#stallTimer = this.#host.clock.after(STALL_MS, () => {
      this.#isStalled = true;
      this.#host.onCongestion(this, false);
    });
  }

  #stopTimer(): void {
    this.#stallTimer?.cancel();
    this.#stallTimer = undefined;
    this.#isStalled = false;
  }
}
