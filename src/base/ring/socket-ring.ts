/**
 * Serves sockets from io_uring (docs/internals/ring.md).
 *
 * The runtime listens and accepts, and adopt() then moves the connection to the ring. So no ring refers to a listening
 * socket. That matters after kill -9: the kernel takes rings apart only after their process has ended.
 */
import type { Clock } from "../clock.ts";
import type { InputPreview, StreamSocket } from "../net/stream-socket.ts";
import { Doorbell } from "./doorbell.ts";
import { IoUring, type ShortageListener } from "./io-uring.ts";
import { ReceiveBuffers } from "./receive-buffers.ts";
import { RingLoop } from "./ring-loop.ts";
import { RingSocket, type RingSocketParts } from "./ring-socket.ts";
import { SocketWatch } from "./socket-watch.ts";
import { RingError, systemCalls } from "./system-calls.ts";
import { Transfers } from "./transfers.ts";

const REQUEST_COUNT = 256;
/** The kernel keeps further completions in a list of its own. */
const COMPLETION_COUNT = 2048;
const F_DUPFD_CLOEXEC = 1030;

export class SocketRing {
  readonly #calls = systemCalls();
  readonly #parts: RingSocketParts;
  /** By descriptor. */
  readonly #sockets: (RingSocket | undefined)[] = [];

  /** Throws RingError if the system lacks or forbids something that the ring needs. */
  constructor(onShortage?: ShortageListener) {
    const ring = new IoUring(REQUEST_COUNT, COMPLETION_COUNT, "deferred", onShortage);
    ring.submit();
    const transfers = new Transfers(onShortage);
    const buffers = new ReceiveBuffers(ring, transfers);
    const watch = new SocketWatch();
    const doorbell = new Doorbell(() => this.#parts.loop.wake(), onShortage);
    if (!doorbell.add(watch.descriptor)) throw new RingError("epoll_ctl failed");
    const loop = new RingLoop({
      ring,
      transfers,
      buffers,
      doorbell,
      onCompletion: (descriptor, result, flags) => {
        if (descriptor === watch.descriptor) this.#onWatched();
        else this.#sockets[descriptor]!.onReceived(result, flags);
      },
    });
    const release = (descriptor: number): void => {
      this.#sockets[descriptor] = undefined;
      this.#calls.close(descriptor);
    };
    this.#parts = { loop, transfers, buffers, watch, doorbell, release };
    loop.poll(watch.descriptor);
  }

  /** The system's clock, with immediates that run at the end of the ring's turn. */
  get clock(): Clock {
    return this.#parts.loop;
  }

  set preview(preview: InputPreview) {
    this.#parts.buffers.preview = preview;
  }

  /**
   * Takes over the connection of a socket that the runtime has just accepted, and closes that socket. Returns undefined,
   * and leaves the socket alone, if the process has no descriptor left.
   */
  adopt(original: StreamSocket): RingSocket | undefined {
    const descriptor = this.#calls.fcntl(original.fd ?? -1, F_DUPFD_CLOEXEC, 0);
    if (descriptor < 0) return undefined;
    const socket = new RingSocket(descriptor, original, this.#parts);
    // The runtime closes its descriptor without a shutdown, so the peer notices nothing.
    original.end();
    while (this.#sockets.length < descriptor) this.#sockets.push(undefined);
    this.#sockets[descriptor] = socket;
    return socket;
  }

  #onWatched(): void {
    const { watch, loop } = this.#parts;
    watch.report((descriptor, events) => this.#sockets[descriptor]?.onReady(events));
    loop.poll(watch.descriptor);
  }
}
