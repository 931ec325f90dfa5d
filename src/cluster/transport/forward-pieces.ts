/**
 * Long requests and replies pass a link in pieces, and only once the far end has memory for them. Short ones pass in between.
 *
 *     request   sender ── its beginning, IS_CUT ──►  ◄── WANT n ──  ── BYTES … ──►  ◄── WANT n ── …   owner
 *     reply     sender ◄── OFFER length ──  ── WANT length ──►  ◄── BYTES … ──                         owner
 *
 * The entries are those of forward-codec.ts, on a channel of their own. They name their request by message and index. An ordinary
 * reply ends a transfer at any point. WAITS says that a request waits for memory, and begins its timeout again.
 * ENOUGH answers that no client waits for it any more, so that this timeout is its last.
 *
 * An owner announces all this at the start of a link, by a reply to message 0.
 */
import type { Clock } from "../../base/clock.ts";
import type { MemoryAccount, MemoryHolder } from "../../base/memory/memory-account.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { type EntryReader, ForwardBatch } from "./forward-codec.ts";
import type { Link } from "./transport.ts";

export const CHANNEL_PIECES = 5;
export const PIECE_OFFER = 0;
export const PIECE_WANT = 1;
export const PIECE_BYTES = 2;
export const PIECE_WAITS = 3;
export const PIECE_ENOUGH = 4;
export const GREETING_MESSAGE = 0;

/** With its headers it fits the buffers that both ends use again. */
const MESSAGE_BYTES = 240 * 1024;
/** Messages of pieces in one turn, and in the link's queue. A short reply waits for no more than these. */
const MESSAGES_MAX = 4;

export interface EntryName {
  readonly message: number;
  readonly index: number;
}

export const keyOfEntry = ({ message, index }: EntryName): string => `${message}:${index}`;

/** Calls PieceSender.put() with up to `bytesMax`. Returns true if it has more that the far end wants. */
export type PieceSource = (bytesMax: number) => boolean;

/** Sends the entries of one link. Sources take turns. */
export class PieceSender {
  readonly #link: Link;
  readonly #clock: Clock;
  readonly #sources = new Set<PieceSource>();
  #batch: ForwardBatch | undefined = undefined;
  /** A message that the link did not take. */
  #unsent: Buffer | undefined = undefined;
  #queuedCount = 0;
  #isDue = false;

  constructor(link: Link, clock: Clock) {
    this.#link = link;
    this.#clock = clock;
  }

  tell(name: EntryName, kind: number, number = 0): void {
    const batch = this.#begin(name, kind);
    batch.appendNumber(number);
    batch.end();
    this.sendSoon();
  }

  put(name: EntryName, bytes: Uint8Array, start: number, end: number): void {
    const batch = this.#begin(name, PIECE_BYTES);
    batch.append(bytes, start, end);
    batch.end();
  }

  add(source: PieceSource): void {
    this.#sources.add(source);
    this.sendSoon();
  }

  /** Also called when the link has room again. */
  sendSoon(): void {
    if (this.#isDue || !this.#hasWork) return;
    this.#isDue = true;
    this.#clock.immediate(() => this.#send());
  }

  get #hasWork(): boolean {
    const isWaiting =
      this.#unsent !== undefined || this.#sources.size + (this.#batch?.count ?? 0) > 0;
    return isWaiting && this.#queuedCount < MESSAGES_MAX && this.#link.isUp;
  }

  #begin({ message, index }: EntryName, kind: number): ForwardBatch {
    this.#batch ??= new ForwardBatch();
    this.#batch.begin(message, index, kind);
    return this.#batch;
  }

  #send(): void {
    this.#isDue = false;
    for (let left = MESSAGES_MAX; left > 0 && this.#hasWork; left--) {
      const bytes = this.#unsent ?? this.#gather();
      if (bytes === undefined) break;
      const release = (): void => {
        this.#queuedCount--;
        this.#batch!.giveBack(bytes);
        this.sendSoon();
      };
      this.#unsent = this.#link.send(CHANNEL_PIECES, [bytes], release) ? undefined : bytes;
      if (this.#unsent !== undefined) return;
      this.#queuedCount++;
    }
    this.sendSoon();
  }

  #gather(): Buffer | undefined {
    this.#batch ??= new ForwardBatch();
    const batch = this.#batch;
    for (let left = this.#sources.size; left > 0 && batch.length < MESSAGE_BYTES; left--) {
      const source = this.#sources.values().next().value!;
      this.#sources.delete(source);
      if (source(MESSAGE_BYTES - batch.length)) this.#sources.add(source);
    }
    return batch.count === 0 ? undefined : batch.take();
  }
}

/** The bytes of a cut request that have not been sent. */
export class LeavingRequest {
  readonly #sender: PieceSender;
  readonly #name: EntryName;
  /** The next one is last. */
  readonly #parts: Buffer[];
  #wantedBytes = 0;

  /** Borrows `parts` until end(). */
  constructor(sender: PieceSender, name: EntryName, parts: readonly Buffer[]) {
    this.#sender = sender;
    this.#name = name;
    this.#parts = parts.toReversed();
  }

  /** Whether the owner lacks a part, and so cannot have run the request. */
  get isIncomplete(): boolean {
    return this.#parts.length > 0;
  }

  onWanted(bytes: number): void {
    this.#wantedBytes += bytes;
    this.#sender.add(this.#send);
  }

  end(): void {
    this.#parts.length = 0;
  }

  readonly #send: PieceSource = (bytesMax) => {
    const parts = this.#parts;
    const taken: Buffer[] = [];
    for (let left = Math.min(bytesMax, this.#wantedBytes); left > 0 && parts.length > 0;) {
      const part = parts.pop()!;
      if (part.length > left) parts.push(part.subarray(left));
      const count = Math.min(left, part.length);
      taken.push(part.subarray(0, count));
      left -= count;
      this.#wantedBytes -= count;
    }
    // A transaction has a part for each command.
    for (const part of taken.length > 3 ? [Buffer.concat(taken)] : taken)
      this.#sender.put(this.#name, part, 0, part.length);
    return this.#wantedBytes > 0 && parts.length > 0;
  };
}

/** A reply that has been offered. It waits for its memory, and then for its bytes. */
export class ArrivingReply implements MemoryHolder {
  readonly kind = "reply";
  heldBytes = 0;
  bytes: Buffer | undefined = undefined;
  readonly #account: MemoryAccount;
  #filled = 0;
  #hasEnded = false;

  constructor(account: MemoryAccount, length: number, want: () => void) {
    this.#account = account;
    const begin = (): void => {
      if (this.#hasEnded) this.end();
      else this.bytes = Buffer.allocUnsafeSlow(length);
      // The owner keeps its memory until it has sent the reply, needed or not.
      want();
    };
    const wait = account.take(this, length);
    if (wait === undefined) begin();
    else void wait.then(begin);
  }

  get isComplete(): boolean {
    return this.#filled === this.bytes?.length;
  }

  /** Returns false if the bytes were not wanted. */
  add({ bytes, start, end }: EntryReader): boolean {
    if (this.bytes === undefined || this.#filled + end - start > this.bytes.length) return false;
    this.#filled += bytes.copy(this.bytes, this.#filled, start, end);
    return true;
  }

  /** Gives it up. */
  end(): void {
    this.#hasEnded = true;
    if (this.bytes !== undefined) freeBuffer(this.bytes);
    this.#account.give(this, this.heldBytes);
  }
}
