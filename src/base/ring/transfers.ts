/**
 * Sends and receives that never wait, on a ring of their own. All of them complete within the call that submits them, so
 * the kernel never keeps their memory, and no send can overtake another.
 *
 * Short sends are copied and submitted together. Long ones leave at once from where they lie.
 *
 * Hot: once a reply.
 */
import { ptr } from "bun:ffi";
import { copyBytes } from "../bytes/bytes.ts";
import { IoUring, mapMemory, NO_TAG, type ShortageListener } from "./io-uring.ts";

/** The longest send that is queued. So a socket holds at most this many bytes that the kernel has not taken. */
export const QUEUED_BYTES_MAX = 4096;
/** Sends that are submitted together. Clients work on these replies while the server makes the next ones. */
const QUEUED_MAX = 16;

export interface QueuedSender {
  readonly fd: number;
  /** Called after the queued send, with a copy of the bytes that have not left. Must not start a transfer. */
  onSent(rest: Buffer | undefined): void;
}

export class Transfers {
  readonly #ring: IoUring;
  readonly #bytes = Buffer.from(mapMemory(QUEUED_MAX * QUEUED_BYTES_MAX));
  readonly #address: number = ptr(this.#bytes);
  readonly #senders = new Array<QueuedSender | undefined>(QUEUED_MAX).fill(undefined);
  /** Queued send i is #bytes[#starts[i], #starts[i + 1]). */
  readonly #starts = new Int32Array(QUEUED_MAX + 1);
  #count = 0;
  /** Sends since the start. */
  sendCount = 0;

  constructor(onShortage?: ShortageListener) {
    this.#ring = new IoUring(QUEUED_MAX, QUEUED_MAX, "deferred", onShortage);
  }

  /** REQUIRES: length <= QUEUED_BYTES_MAX; `sender` has no queued send. */
  queue(sender: QueuedSender, bytes: Buffer, start: number, length: number): void {
    const index = this.#count++;
    const at = this.#starts[index]!;
    copyBytes(bytes, start, start + length, this.#bytes, at);
    this.#starts[index + 1] = at + length;
    this.#senders[index] = sender;
    this.#ring.sendNow(index, sender.fd, this.#address + at, length);
    this.sendCount++;
    if (this.#count === QUEUED_MAX) this.flush();
  }

  /** Submits the queued sends. */
  flush(): void {
    if (this.#count === 0) return;
    const ring = this.#ring;
    ring.submit(this.#count);
    for (; this.#count > 0; this.#count--) {
      ring.next();
      const index = ring.tag;
      const sentEnd = this.#starts[index]! + Math.max(0, ring.result);
      const end = this.#starts[index + 1]!;
      const rest = sentEnd === end ? undefined : Buffer.from(this.#bytes.subarray(sentEnd, end));
      this.#senders[index]!.onSent(rest);
      this.#senders[index] = undefined;
    }
  }

  /** Returns the number of bytes sent, or −errno. */
  send(descriptor: number, bytes: Buffer, start: number, length: number): number {
    this.flush();
    this.#ring.sendNow(NO_TAG, descriptor, ptr(bytes) + start, length);
    this.sendCount++;
    return this.#complete();
  }

  /** Returns the number of bytes received, 0 at the end of the stream, or −errno. */
  receive(descriptor: number, address: number, length: number): number {
    this.flush();
    this.#ring.receiveNow(NO_TAG, descriptor, address, length);
    return this.#complete();
  }

  #complete(): number {
    this.#ring.submit(1);
    this.#ring.next();
    return this.#ring.result;
  }
}
