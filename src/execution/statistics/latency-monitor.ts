/**
 * Latency spikes by event, for LATENCY. Of each second it keeps the worst one that reaches latency-monitor-threshold; of each
 * event the last 160 (https://redis.io/docs/latest/operate/oss_and_stack/management/optimization/latency-monitor/).
 *
 *   command, fast-command    the command's own work, without waits for the disk and for other clients
 *   the others               server/stall-watch.ts
 */
import type { Clock } from "../../base/clock.ts";

const SAMPLES_MAX = 160;

export type LatencyEventName =
  | "command"
  | "fast-command"
  | "event-loop"
  | "garbage-collection"
  | "log-fsync"
  | "memory-wait"
  | "write-throttle";

export interface LatencySample {
  /** Seconds since the epoch. */
  readonly time: number;
  readonly ms: number;
}

export class LatencyEvent {
  readonly name: LatencyEventName;
  /** Oldest first. */
  readonly samples: LatencySample[] = [];
  /** The worst spike since the start or the last reset. */
  maxMs = 0;

  constructor(name: LatencyEventName) {
    this.name = name;
  }

  get latest(): LatencySample {
    return this.samples.at(-1)!;
  }
}

export class LatencyMonitor {
  readonly #events = new Map<string, LatencyEvent>();
  /** Spikes below this are not kept; 0: none are. */
  thresholdMs = 0;
  readonly #clock: Pick<Clock, "monotonicMs" | "wallMs">;
  #timed: Promise<void> | undefined = undefined;

  constructor(clock: Pick<Clock, "monotonicMs" | "wallMs">) {
    this.#clock = clock;
  }

  /** All events, ordered by name. */
  get events(): readonly LatencyEvent[] {
    return [...this.#events.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  get(name: string): LatencyEvent | undefined {
    return this.#events.get(name);
  }

  /** Notes an event that has just ended. */
  note(name: LatencyEventName, ms: number): void {
    if (this.thresholdMs === 0 || ms < this.thresholdMs) return;
    this.add(name, Math.floor(ms), Math.floor(this.#clock.wallMs() / 1000));
  }

  /** Notes the time from now to the end of `wait`, and returns `wait`. Of the clients that share it, the first waits longest. */
  time(name: LatencyEventName, wait: Promise<void>): Promise<void> {
    if (this.thresholdMs === 0 || wait === this.#timed) return wait;
    this.#timed = wait;
    const startMs = this.#clock.monotonicMs();
    const end = () => this.note(name, this.#clock.monotonicMs() - startMs);
    wait.then(end, end);
    return wait;
  }

  /** Notes that event `name` took `ms` at `time`, in seconds since the epoch. */
  add(name: LatencyEventName, ms: number, time: number): void {
    if (this.thresholdMs === 0 || ms < this.thresholdMs) return;
    let event = this.#events.get(name);
    if (event === undefined) {
      event = new LatencyEvent(name);
      this.#events.set(name, event);
    }
    if (ms > event.maxMs) event.maxMs = ms;
    const last = event.samples.at(-1);
    if (last?.time === time) {
      if (ms > last.ms) event.samples[event.samples.length - 1] = { time, ms };
      return;
    }
    event.samples.push({ time, ms });
    if (event.samples.length > SAMPLES_MAX) event.samples.shift();
  }

  /** Removes one event. Returns whether it existed. */
  reset(name: string): boolean {
    return this.#events.delete(name);
  }
}
