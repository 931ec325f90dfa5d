/**
 * Serves the ring beside the runtime's event loop, which keeps timers, Workers, files and all other sockets.
 *
 *   asleep ── doorbell ─► pass ──► the runtime's loop ──► pass … ── no input for a while ──► asleep
 *                          └─ turn, turn, …:   wait → completions → immediates → queued sends
 *
 * A pass ends after a millisecond, or as soon as the runtime's epoll is ready. While the loop is asleep, a pass only runs
 * immediates and sends.
 *
 * Hot: once a turn.
 */

import { drainMicrotasks } from "bun:jsc";
import { SystemClock, type Turns } from "../clock.ts";
import { DueList } from "../memory/due-list.ts";
import type { Doorbell } from "./doorbell.ts";
import { type IoUring, NO_TAG } from "./io-uring.ts";
import type { ReceiveBuffers } from "./receive-buffers.ts";
import type { Transfers } from "./transfers.ts";

const PASS_MS = 1;
/** The longest wait. The runtime's timers do not end a wait, so they may be this late. */
const WAIT_MICROS = 1000;
/** A sleep and a wake cost more than a command. So a sleep lasts for one in so many of the sockets active in the last pass … */
const GATHER_DIVISOR = 8;
const GATHER_COUNT_MAX = 16;
/** … but no longer than this. */
const GATHER_MICROS = 50;
/** Waiting for fewer costs throughput, and saves no CPU. */
const GATHER_COUNT_MIN = 4;

const RUNTIME_TAG = -2;
const ALARM_TAG = -3;

export interface RingLoopParts {
  readonly ring: IoUring;
  readonly transfers: Transfers;
  readonly buffers: ReceiveBuffers;
  readonly doorbell: Doorbell;
  onCompletion(descriptor: number, result: number, flags: number): void;
}

export class RingLoop extends SystemClock implements Turns {
  readonly turns: Turns = this;
  readonly #parts: RingLoopParts;
  readonly #ring: IoUring;
  readonly #immediates = new DueList<() => void>();
  /** Actions of afterInput(), and the number of chunks that they expect. */
  readonly #afterInput: (() => void)[] = [];
  #expectedCount = 0;
  /** Whether a pass runs or will run. */
  #isScheduled = false;
  #isAwake = false;
  #isRuntimePolled = false;
  #isAlarmSet = false;
  #passNumber = 0;
  #activeCount = 0;
  #gatherCount = 1;
  /** When #activeCount began. */
  #countedSinceMs = 0;

  constructor(parts: RingLoopParts) {
    super();
    this.#parts = parts;
    this.#ring = parts.ring;
  }

  override immediate(action: () => void): void {
    this.#immediates.items.push(action);
    this.schedule();
  }

  afterInput(count: number, action: () => void): void {
    this.#expectedCount = count;
    this.#afterInput.push(action);
    this.wake();
  }

  get sendCount(): number {
    return this.#parts.transfers.sendCount;
  }

  flush(): void {
    this.#parts.transfers.flush();
  }

  receive(descriptor: number): void {
    this.#ring.receive(descriptor, descriptor);
    this.wake();
  }

  poll(descriptor: number): void {
    this.#ring.poll(descriptor, descriptor);
    this.wake();
  }

  cancel(descriptor: number): void {
    this.#ring.cancel(descriptor);
    this.wake();
  }

  /** Counts a socket as active, once a pass. `lastPass` is the result of the socket's last call. */
  countActive(lastPass: number): number {
    if (lastPass !== this.#passNumber) this.#activeCount++;
    return this.#passNumber;
  }

  /** Called when the ring has requests, or a socket has input. */
  wake(): void {
    if (this.#isAwake) return;
    this.#isAwake = true;
    this.schedule();
  }

  /** Makes sure that a turn ends soon. */
  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(this.#pass);
  }

  readonly #pass = (): void => {
    if (this.#isAwake) this.#serve();
    else this.#endTurn();
    this.#isScheduled = false;
    if (this.#isAwake || this.#immediates.items.length > 0) this.schedule();
  };

  #serve(): void {
    const startMs = performance.now();
    this.flush();
    if (!this.#isRuntimePolled)
      this.#ring.poll(RUNTIME_TAG, this.#parts.doorbell.runtimeDescriptor);
    this.#isRuntimePolled = true;
    let nowMs = startMs;
    while (this.#isRuntimePolled && nowMs - startMs < PASS_MS) {
      this.#wait();
      this.#complete();
      this.#endTurn();
      nowMs = performance.now();
    }
    if (nowMs - this.#countedSinceMs < PASS_MS) return;
    const share = Math.floor(this.#activeCount / GATHER_DIVISOR);
    this.#gatherCount = share < GATHER_COUNT_MIN ? 1 : Math.min(GATHER_COUNT_MAX, share);
    if (this.#activeCount === 0 && this.#afterInput.length === 0) this.#sleep();
    this.#activeCount = 0;
    this.#countedSinceMs = nowMs;
    this.#passNumber = (this.#passNumber + 1) | 0;
  }

  #wait(): void {
    const ring = this.#ring;
    if (this.#immediates.items.length > 0) ring.submit();
    else if (this.#afterInput.length > 0)
      ring.wait(Math.min(GATHER_COUNT_MAX, this.#expectedCount), GATHER_MICROS, GATHER_MICROS);
    else if (this.#gatherCount > 1 && !ring.hasBacklog)
      ring.wait(this.#gatherCount, GATHER_MICROS, WAIT_MICROS);
    else this.#waitForOne();
    ring.fetchBacklog();
  }

  /** One alarm serves many waits. A short limit on each of them would set the processor's timer twice a command. */
  #waitForOne(): void {
    if (!this.#isAlarmSet) this.#ring.alarm(ALARM_TAG, WAIT_MICROS);
    this.#isAlarmSet = true;
    this.#ring.submit(1);
  }

  #complete(): void {
    const ring = this.#ring;
    const count = ring.completedCount;
    this.#parts.buffers.beginTurn(count);
    for (let left = count; left > 0; left--) {
      ring.next();
      if (ring.tag === RUNTIME_TAG) this.#isRuntimePolled = false;
      else if (ring.tag === ALARM_TAG) this.#isAlarmSet = false;
      else if (ring.tag !== NO_TAG) this.#parts.onCompletion(ring.tag, ring.result, ring.flags);
    }
    if (this.#afterInput.length > 0) this.#immediates.items.push(...this.#afterInput.splice(0));
    drainMicrotasks();
  }

  #endTurn(): void {
    if (this.scheduler.hasWaiters) this.flush();
    this.#immediates.drain(this.#runImmediate);
    this.flush();
  }

  readonly #runImmediate = (action: () => void): void => {
    action();
    drainMicrotasks();
    // The next action may take milliseconds.
    this.flush();
  };

  /** Leaves the waiting to the runtime, unless the ring has already taken input from a socket. */
  #sleep(): void {
    const ring = this.#ring;
    if (ring.unsubmittedCount > 0) ring.submit();
    ring.fetchBacklog();
    if (ring.completedCount > 0) return;
    this.#isAwake = false;
    this.#parts.doorbell.arm();
  }
}
