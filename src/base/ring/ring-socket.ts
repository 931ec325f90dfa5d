/**
 * A connected socket on the ring.
 *
 * It has at most one receive under way, and requests the next after its chunk has been handled. So each socket gets one chunk
 * a turn, and a paused socket holds at most one buffer's bytes. It has at most one queued send. If the kernel takes only a
 * part of that, the socket keeps the rest and takes nothing more until it has left.
 *
 *   open ── end() ──► ending (the rest leaves) ──► closed ── its receive has completed ──► descriptor released
 *
 * Hot: once a chunk and once a reply.
 */
import type { SocketEvents, StreamSocket } from "../net/stream-socket.ts";
import type { Doorbell } from "./doorbell.ts";
import type { ReceiveBuffers } from "./receive-buffers.ts";
import type { RingLoop } from "./ring-loop.ts";
import { ONCE, Readiness, type SocketWatch } from "./socket-watch.ts";
import { Errno, systemCalls } from "./system-calls.ts";
import { QUEUED_BYTES_MAX, type QueuedSender, type Transfers } from "./transfers.ts";

const SOL_SOCKET = 1;
const SO_LINGER = 13;
/** struct linger that makes close() reset the connection. */
const NO_LINGER = new Int32Array([1, 0]);
/** More than Linux keeps for a socket by default. */
const REST_BYTES_MAX = 8 * 1024 * 1024;

export interface RingSocketParts {
  readonly loop: RingLoop;
  readonly transfers: Transfers;
  readonly buffers: ReceiveBuffers;
  readonly watch: SocketWatch;
  readonly doorbell: Doorbell;
  /** Closes the descriptor, which no request refers to any more. */
  release(descriptor: number): void;
}

export class RingSocket implements StreamSocket, QueuedSender {
  readonly fd: number;
  readonly remoteAddress: string | undefined;
  readonly remotePort: number;
  readonly localAddress: string | undefined;
  readonly localPort: number;
  readonly #parts: RingSocketParts;
  #events: SocketEvents | undefined = undefined;
  #isReceiving = false;
  #isAtDoorbell = false;
  #isPaused = false;
  /** The chunk that has arrived during a pause. */
  #unread: Buffer | undefined = undefined;
  #hasPeerEnded = false;
  #isQueued = false;
  /** Whether the socket waits for room to write. */
  #isBlocked = false;
  /** Bytes that write() has taken and the kernel has not. */
  #unsent: Buffer | undefined = undefined;
  #isEnding = false;
  #isClosed = false;
  /** The last pass of the loop in which something has arrived. */
  #activePass = -1;

  /** `descriptor` is a duplicate of that of `original`. */
  constructor(descriptor: number, original: StreamSocket, parts: RingSocketParts) {
    this.fd = descriptor;
    this.remoteAddress = original.remoteAddress;
    this.remotePort = original.remotePort;
    this.localAddress = original.localAddress;
    this.localPort = original.localPort;
    this.#parts = parts;
  }

  get heldBytes(): number {
    return (this.#unsent?.length ?? 0) + (this.#unread?.length ?? 0);
  }

  /** Begins to read. */
  start(events: SocketEvents): void {
    this.#events = events;
    this.#receive();
  }

  write(bytes: Buffer, start: number, count: number): number {
    if (this.#isEnding) return -1;
    const { transfers, loop } = this.#parts;
    if (this.#isQueued) transfers.flush();
    if (this.#isBlocked || count === 0) return 0;
    if (count > QUEUED_BYTES_MAX) return this.#send(bytes, start, count);
    this.#isQueued = true;
    transfers.queue(this, bytes, start, count);
    loop.schedule();
    return count;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    if (this.#unread === undefined) this.#receive();
    else this.#parts.loop.immediate(() => this.#deliverUnread());
  }

  end(): void {
    this.#isEnding = true;
    if (this.#isQueued) this.#parts.transfers.flush();
    if (this.#unsent === undefined) this.#close();
  }

  terminate(): void {
    if (this.#isClosed) return;
    systemCalls().setsockopt(this.fd, SOL_SOCKET, SO_LINGER, NO_LINGER, NO_LINGER.byteLength);
    this.#close();
  }

  onSent(rest: Buffer | undefined): void {
    this.#isQueued = false;
    if (rest === undefined) return;
    // If the send has failed, the watch reports that, or the next send fails again.
    this.#unsent = rest;
    this.#block();
  }

  /** Called with the completion of the socket's receive. */
  onReceived(result: number, flags: number): void {
    const { buffers, loop } = this.#parts;
    const isWanted = !this.#isPaused && !this.#isEnding;
    const chunk = buffers.take(result, flags, isWanted ? this.fd : -1, this.#events);
    this.#isReceiving = false;
    if (this.#isClosed) {
      this.#parts.release(this.fd);
      return;
    }
    this.#activePass = loop.countActive(this.#activePass);
    if (chunk === undefined) this.#onNothing(buffers.result, isWanted);
    else if (!isWanted) this.#unread = chunk;
    else if (!this.#events!.onData(chunk)) buffers.chunks.giveBack();
    this.#receive();
  }

  /** Called with the Readiness that the watch reports. */
  onReady(events: number): void {
    if (this.#isClosed) return;
    const isHungUp = (events & Readiness.HUNG_UP) !== 0;
    // A Unix socket hangs up while its last commands may still be unread.
    if ((events & Readiness.FAILED) !== 0 || (isHungUp && this.#hasPeerEnded)) this.#break();
    else if (this.#isBlocked) this.#onWritable();
  }

  #onNothing(result: number, isWanted: boolean): void {
    if (result === -Errno.EAGAIN || result === -Errno.ENOBUFS || result === -Errno.EINTR) return;
    if (result < 0) this.#close();
    // A paused socket finds the end again when it resumes.
    else if (isWanted) {
      this.#hasPeerEnded = true;
      this.#events!.onEnd();
    }
  }

  #deliverUnread(): void {
    const chunk = this.#unread;
    if (chunk === undefined || this.#isPaused || this.#isEnding) return;
    this.#unread = undefined;
    this.#events!.onData(chunk);
    this.#receive();
  }

  /** Requests the next chunk. A socket that is not read is watched instead. */
  #receive(): void {
    if (this.#isReceiving || this.#isClosed) return;
    if (this.#isPaused || this.#hasPeerEnded || this.#isEnding) {
      this.#isAtDoorbell = false;
      this.#parts.doorbell.remove(this.fd);
      this.#watch();
      return;
    }
    this.#isAtDoorbell ||= this.#parts.doorbell.add(this.fd);
    if (!this.#isAtDoorbell) this.#fail();
    this.#isReceiving = true;
    this.#parts.loop.receive(this.fd);
  }

  /** Returns the number of bytes that the kernel has taken. */
  #send(bytes: Buffer, start: number, count: number): number {
    const result = this.#parts.transfers.send(this.fd, bytes, start, count);
    if (result < 0 && result !== -Errno.EAGAIN) this.#fail();
    else if (result < count) this.#block();
    return Math.max(0, result);
  }

  #block(): void {
    this.#isBlocked = true;
    this.#watch();
  }

  #watch(): void {
    if (!this.#parts.watch.watch(this.fd, ONCE | (this.#isBlocked ? Readiness.WRITABLE : 0)))
      this.#fail();
  }

  #onWritable(): void {
    this.#isBlocked = false;
    const unsent = this.#unsent;
    if (unsent !== undefined) {
      const sent = this.#send(unsent, 0, unsent.length);
      this.#unsent = sent < unsent.length ? unsent.subarray(sent) : undefined;
      if (this.#unsent !== undefined) return;
    }
    if (this.#isEnding) this.#close();
    else this.#events!.onDrain();
    if (!this.#isReceiving && !this.#isBlocked && !this.#isClosed) this.#watch();
  }

  /** Closes the socket after the current call, whose caller does not expect onClose(). */
  #fail(): void {
    this.#isEnding = true;
    this.#parts.loop.immediate(() => this.#break());
  }

  /** Closes a connection that has broken. A paused socket first delivers the bytes that have arrived, as the runtime's sockets do. */
  #break(): void {
    for (let left = REST_BYTES_MAX; left > 0 && !this.#isClosed && !this.#isReceiving;) {
      const chunk = this.#unread ?? this.#parts.buffers.takeNow(this.fd);
      if (chunk === undefined) break;
      this.#unread = undefined;
      left -= chunk.length;
      this.#events?.onData(chunk);
    }
    this.#close();
  }

  #close(): void {
    if (this.#isClosed) return;
    const { transfers, watch, doorbell, loop } = this.#parts;
    if (this.#isQueued) transfers.flush();
    this.#isClosed = true;
    this.#isEnding = true;
    this.#unsent = undefined;
    this.#unread = undefined;
    watch.forget(this.fd);
    doorbell.remove(this.fd);
    // The number of the descriptor must not go to another file while a request names it.
    if (this.#isReceiving) loop.cancel(this.fd);
    else this.#parts.release(this.fd);
    this.#events?.onClose();
  }
}
