/**
 * Wakes the runtime's event loop when a socket has input while the ring's loop is asleep.
 *
 *   readable socket ──► epoll ──► poll on a small ring ──► eventfd ──► a stream of the runtime
 *
 * The main ring could signal an eventfd itself. But it defers its work, and newer kernels then delay the signal by some
 * 16 ms. The epoll reports levels, so input that has arrived before arm() rings, too.
 */
import { readdirSync, readFileSync } from "node:fs";
import { IoUring, NO_TAG, type ShortageListener } from "./io-uring.ts";
import { Readiness, SocketWatch } from "./socket-watch.ts";
import { checked, O_CLOEXEC, O_NONBLOCK, RingError, systemCalls } from "./system-calls.ts";

const REGISTER_EVENTFD = 4;
const DESCRIPTORS = "/proc/self/fdinfo";

export class Doorbell {
  /** The epoll of the runtime's event loop. */
  readonly runtimeDescriptor: number;
  readonly #ring: IoUring;
  readonly #watch = new SocketWatch();
  readonly #onRing: () => void;
  #isArmed = false;

  /** Throws RingError. */
  constructor(onRing: () => void, onShortage?: ShortageListener) {
    this.#ring = new IoUring(1, 2, "at once", onShortage);
    this.#onRing = onRing;
    const signal = checked("eventfd", systemCalls().eventfd(0, O_NONBLOCK | O_CLOEXEC));
    this.#ring.register(REGISTER_EVENTFD, Int32Array.of(signal));
    this.#follow(Bun.file(signal).stream().getReader());
    this.runtimeDescriptor = epollOf(signal);
  }

  /** Returns false if the kernel has no memory for another descriptor. */
  add(descriptor: number): boolean {
    return this.#watch.watch(descriptor, Readiness.READABLE);
  }

  remove(descriptor: number): void {
    this.#watch.forget(descriptor);
  }

  /** Asks for one call of `onRing`, as soon as a descriptor is readable. */
  arm(): void {
    if (this.#isArmed) return;
    this.#isArmed = true;
    this.#ring.poll(NO_TAG, this.#watch.descriptor);
    this.#ring.submit();
  }

  /** A failed read ends the process, as an unhandled rejection. */
  #follow(reader: { read(): Promise<{ done: boolean }> }): void {
    void reader.read().then(({ done }) => {
      if (done) throw new RingError("the ring's eventfd has ended");
      if (this.#ring.completedCount > 0) {
        this.#ring.next();
        this.#isArmed = false;
        this.#onRing();
      }
      this.#follow(reader);
    });
  }
}

/** Finds the epoll that watches the eventfd `signal`, or a duplicate of it. Throws RingError. */
function epollOf(signal: number): number {
  const idOf = (name: string) => /^eventfd-id:\s*(\d+)/m.exec(describe(name))?.[1];
  const id = idOf(`${signal}`);
  for (const name of id === undefined ? [] : readdirSync(DESCRIPTORS)) {
    const watched = [...describe(name).matchAll(/^tfd:\s*(\d+)/gm)];
    if (watched.some((match) => idOf(match[1]!) === id)) return Number(name);
  }
  throw new RingError(`${DESCRIPTORS} does not show the runtime's event loop`);
}

/** Empty for a descriptor that has been closed. */
function describe(name: string): string {
  try {
    return readFileSync(`${DESCRIPTORS}/${name}`, "latin1");
  } catch {
    return "";
  }
}
