/** All connected clients, for CLIENT LIST and KILL, CLIENT PAUSE, MONITOR, and limits that concern all clients. */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Client } from "../client.ts";

/** Timers cannot be set for much longer than this. */
const PAUSE_CHECK_MS_MAX = 24 * 3600 * 1000;

/**
 * Returns the id from which a run of a node counts in a plain cluster, so that an id names one client among all nodes. It has 46
 * random bits: ids stay below FIRST_TICKET (routing/wait-messages.ts), and within the 14 digits that Lua prints of a number.
 */
export function firstClientId(runId: string): number {
  return Math.floor(Number.parseInt(runId.slice(0, 12), 16) / 4);
}

/** The other nodes of a cluster. In a plain one MONITOR shows the commands of all nodes. */
export interface MonitorPeers {
  /** Tells all nodes whether this node has a monitor. */
  wantLines(isWanted: boolean): void;
  /** Sends a line to the nodes that have a monitor. */
  show(line: Buffer): void;
}

export class ClientRegistry<C extends Client = Client> {
  readonly #clients = new Map<number, C>();
  readonly #monitors = new Set<C>();
  peers: MonitorPeers | undefined = undefined;
  /** Whether another node wants this node's lines. */
  isMonitoredElsewhere = false;
  /** End of CLIENT PAUSE on the monotonic clock; 0: not paused. */
  pausedUntilMs = 0;
  /** Whether CLIENT PAUSE holds back reads too. */
  pausesReads = false;
  /** Clients whose commands CLIENT PAUSE holds back, each with the function that ends its wait. */
  readonly #paused = new Map<C, () => void>();
  #pauseTimer: Timer | undefined = undefined;

  get count(): number {
    return this.#clients.size;
  }

  get monitors(): ReadonlySet<C> {
    return this.#monitors;
  }

  /** Hot. */
  get isMonitored(): boolean {
    return this.#monitors.size > 0 || this.isMonitoredElsewhere;
  }

  /** All clients, the oldest connection first. */
  all(): IterableIterator<C> {
    return this.#clients.values();
  }

  get(id: number): C | undefined {
    return this.#clients.get(id);
  }

  add(client: C): void {
    this.#clients.set(client.id, client);
  }

  remove(client: C): void {
    this.#paused.get(client)?.();
    this.#paused.delete(client);
    this.#clients.delete(client.id);
    this.removeMonitor(client);
  }

  addMonitor(client: C): void {
    this.#monitors.add(client);
    this.peers?.wantLines(true);
  }

  removeMonitor(client: C): void {
    if (this.#monitors.delete(client) && this.#monitors.size === 0) this.peers?.wantLines(false);
  }

  /** Called when a pause begins or ends. */
  onPause: (isPaused: boolean) => void = () => undefined;

  /** Begins CLIENT PAUSE. Of several pauses, the latest end and the strictest mode apply. */
  pause(clock: Clock, durationMs: number, pausesReads: boolean): void {
    const untilMs = Math.max(clock.monotonicMs() + durationMs, this.pausedUntilMs);
    if (this.pausedUntilMs === 0) this.onPause(true);
    this.pausedUntilMs = untilMs;
    this.pausesReads ||= pausesReads;
    this.#pauseTimer?.cancel();
    const waitMs = Math.min(Math.ceil(untilMs - clock.monotonicMs()), PAUSE_CHECK_MS_MAX);
    this.#pauseTimer = clock.after(waitMs, () => {
      if (clock.monotonicMs() >= untilMs) this.unpause();
      else this.pause(clock, 0, false);
    });
  }

  /** Whether the client waits in a blocking command or for the end of CLIENT PAUSE. */
  isBlocked(client: C): boolean {
    return client.unblock !== undefined || this.#paused.has(client);
  }

  /** Resolves when CLIENT PAUSE ends or the client's connection has closed. */
  unpaused(client: C): Promise<void> {
    return new Promise((resolve) => {
      this.#paused.set(client, resolve);
      if (client.hasEnded) this.leavePause(client);
    });
  }

  /**
   * Called when the client has closed its sending side. If CLIENT PAUSE holds back its command, the connection ends and the
   * command never runs, as in Redis.
   */
  leavePause(client: C): void {
    const resolve = this.#paused.get(client);
    if (resolve === undefined) return;
    this.#paused.delete(client);
    client.dropParked();
    resolve();
  }

  /** Called if the client does not wait for the promise of unpaused() after all. */
  forgetPaused(client: C): void {
    this.#paused.delete(client);
  }

  /** Ends CLIENT PAUSE: the commands that it held back run. */
  unpause(): void {
    if (this.pausedUntilMs !== 0) this.onPause(false);
    this.pausedUntilMs = 0;
    this.pausesReads = false;
    this.#pauseTimer?.cancel();
    this.#pauseTimer = undefined;
    for (const client of this.#paused.keys()) if (client.hasLeft) this.leavePause(client);
    const held = [...this.#paused.values()];
    this.#paused.clear();
    for (const resolve of held) resolve();
  }
}
