/**
 * An epoll. It watches the sockets that wait for room to write, or that are not read and may break meanwhile.
 * A poll of the ring cannot do this: it always reports a half-closed socket as ready. The doorbell has another one.
 */
import { checked, O_CLOEXEC, systemCalls } from "./system-calls.ts";

/** Events of epoll. It reports the last two without being asked. */
export const Readiness = { READABLE: 1, WRITABLE: 4, FAILED: 8, HUNG_UP: 16 } as const;

/** Added to events, asks for a single report. */
export const ONCE = 1 << 30;
const CTL_ADD = 1;
const CTL_DEL = 2;
const CTL_MOD = 3;
/** struct epoll_event is packed on x86-64 only. */
const EVENT_WORDS = process.arch === "x64" ? 3 : 4;
const DATA_WORD = EVENT_WORDS - 2;
const EVENTS_MAX = 256;

export class SocketWatch {
  readonly #calls = systemCalls();
  readonly descriptor = checked("epoll_create1", this.#calls.epoll_create1(O_CLOEXEC));
  readonly #event = new Int32Array(EVENT_WORDS);
  readonly #events = new Int32Array(EVENTS_MAX * EVENT_WORDS);
  readonly #sockets = new Set<number>();

  /** Asks for reports of `events`, in place of earlier ones. Returns false if the kernel has no memory for it. */
  watch(socket: number, events: number): boolean {
    const operation = this.#sockets.has(socket) ? CTL_MOD : CTL_ADD;
    this.#sockets.add(socket);
    this.#event[0] = events;
    this.#event[DATA_WORD] = socket;
    return this.#calls.epoll_ctl(this.descriptor, operation, socket, this.#event) === 0;
  }

  forget(socket: number): void {
    if (this.#sockets.delete(socket)) this.#calls.epoll_ctl(this.descriptor, CTL_DEL, socket, null);
  }

  report(onReady: (socket: number, events: number) => void): void {
    const events = this.#events;
    const count = this.#calls.epoll_wait(this.descriptor, events, EVENTS_MAX, 0);
    for (let at = 0; at < count * EVENT_WORDS; at += EVENT_WORDS)
      onReady(events[at + DATA_WORD]!, events[at]!);
  }
}
