/**
 * Runs the calls to a mount one at a time, each with a time limit.
 *
 * A call to a mount that hangs cannot be ended, and keeps a thread of the pool that also syncs the log. So no second call
 * starts until it returns: the waiting ones and all new ones fail at once.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import { formatDuration } from "../../base/text/duration.ts";
import { closedStore, ObjectStoreError } from "./object-store.ts";

interface QueuedCall {
  /** Runs the call and settles its promise. */
  run(): Promise<void>;
  reject(error: Error): void;
}

export class DiskQueue {
  readonly #address: string;
  readonly #clock: Clock;
  readonly #limitMs: number;
  /** The first one is running. */
  readonly #calls: QueuedCall[] = [];
  #timer: Timer | undefined = undefined;
  #isHanging = false;
  #isClosed = false;

  constructor(address: string, clock: Clock, limitMs: number) {
    this.#address = address;
    this.#clock = clock;
    this.#limitMs = limitMs;
  }

  run<T>(call: () => Promise<T>): Promise<T> {
    if (this.#isClosed) return Promise.reject(closedStore(this.#address));
    if (this.#isHanging) return Promise.reject(this.#hangError());
    return new Promise((resolve, reject) => {
      const run = () => call().then(resolve, reject);
      if (this.#calls.push({ run, reject }) === 1) void this.#drain();
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#failAll(closedStore(this.#address));
  }

  async #drain(): Promise<void> {
    while (this.#calls.length > 0) {
      this.#timer = this.#clock.after(this.#limitMs, () => {
        this.#isHanging = true;
        this.#failAll(this.#hangError());
      });
      await this.#calls[0]!.run();
      this.#timer.cancel();
      this.#calls.shift();
      this.#isHanging = false;
    }
  }

  #failAll(error: Error): void {
    for (const call of this.#calls.splice(0)) call.reject(error);
  }

  #hangError(): ObjectStoreError {
    return new ObjectStoreError(
      "away",
      `${this.#address} has not answered for more than ${formatDuration(this.#limitMs)}. Check the mount and its server`,
    );
  }
}
