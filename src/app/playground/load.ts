/**
 * One load of the playground's demo: clients that each write a new key, wait for the reply, rest, and write the next one.
 *
 * A client has the keys of one replica set, so a set without a writer holds up only its own clients. The load ends when it is
 * stopped, or at its bound in time or keys. Its writes are read back after each failover and at its end.
 */

import { type Clock, sleep } from "../../base/clock.ts";
import type {
  DemoBounds,
  DemoCount,
  DemoFailover,
  DemoLoadState,
  DemoTimeline,
} from "../../console/api/demo-state.ts";
import { type DemoLink, demoKey, Ledger } from "./ledger.ts";

/** Clients of all sets together. Each set has at least one. */
const CLIENTS = 16;
const REST_MS = 25;
const STEP_MS = 200;
const STEPS_SHOWN = 100;
const FAILOVERS_KEPT = 20;
/** The count after a failover waits this long, so that it includes writes that the new writer has answered. */
const COUNT_DELAY_MS = 500;

export interface DemoLoadOptions {
  readonly id: string;
  readonly bounds: DemoBounds;
  readonly clock: Clock;
  connect(): DemoLink;
  /** Returns the id of the replica set that has the key now. */
  setIdOf(key: string): string;
  onFatal(error: Error): void;
}

type Failover = { -readonly [Name in keyof DemoFailover]: DemoFailover[Name] };

export class DemoLoad {
  readonly #options: DemoLoadOptions;
  readonly #ledger: Ledger;
  readonly #startMs: number;
  /** Answered writes by set and step. */
  readonly #steps = new Map<string, number[]>();
  readonly #failovers: Failover[] = [];
  #isStopping = false;
  #endMs: number | undefined = undefined;
  #lastRefusal: string | undefined = undefined;
  #count: DemoCount | undefined = undefined;
  #isCounting = false;
  #isCountWanted = false;

  /** Begins to write. */
  constructor(options: DemoLoadOptions) {
    this.#options = options;
    this.#ledger = new Ledger(options.id);
    const shares = this.#shareKeys();
    this.#startMs = options.clock.monotonicMs();
    Promise.all(shares.map((indexes) => this.#write(indexes)))
      .then(() => {
        this.#endMs = this.#elapsedMs;
        this.count();
      })
      .catch(options.onFatal);
  }

  /** True until the last write has its reply. */
  get isRunning(): boolean {
    return this.#endMs === undefined;
  }

  get state(): DemoLoadState {
    return {
      isRunning: this.isRunning,
      elapsedMs: this.#elapsedMs,
      answered: this.#ledger.sizeOf("answered"),
      refused: this.#ledger.sizeOf("refused"),
      lastRefusal: this.#lastRefusal,
      timeline: this.#timeline(),
      failovers: this.#failovers,
      isCounting: this.#isCounting,
      count: this.#count,
    };
  }

  stop(): void {
    this.#isStopping = true;
  }

  noteKill(setId: string, killedPort: number): void {
    const atMs = this.#elapsedMs;
    this.#failovers.push({ setId, killedPort, atMs, successorPort: undefined, pauseMs: undefined });
    if (this.#failovers.length > FAILOVERS_KEPT) this.#failovers.shift();
  }

  noteWriter(setId: string, port: number): void {
    for (const failover of this.#failovers)
      if (failover.setId === setId) failover.successorPort ??= port;
  }

  /** Begins to read the writes back. A count that is running is followed by one more. */
  count(): void {
    this.#isCountWanted = true;
    if (!this.#isCounting) this.#countWhileWanted().catch(this.#options.onFatal);
  }

  get #elapsedMs(): number {
    return this.#endMs ?? this.#options.clock.monotonicMs() - this.#startMs;
  }

  async #countWhileWanted(): Promise<void> {
    this.#isCounting = true;
    const link = this.#options.connect();
    while (this.#isCountWanted) {
      this.#isCountWanted = false;
      const atMs = this.#elapsedMs;
      this.#count = { ...(await this.#ledger.count(link)), atMs };
    }
    link.close();
    this.#isCounting = false;
  }

  /** Returns the indexes of each client's keys. */
  #shareKeys(): number[][] {
    const { bounds, setIdOf } = this.#options;
    const all = Array.from({ length: bounds.keysMax }, (_, index) => index);
    const bySet = [...Map.groupBy(all, (index) => setIdOf(demoKey(index))).values()];
    const length = Math.max(1, Math.floor(CLIENTS / bySet.length));
    return bySet.flatMap((indexes) =>
      Array.from({ length }, (_, client) => indexes.filter((_, at) => at % length === client)),
    );
  }

  async #write(indexes: readonly number[]): Promise<void> {
    const { clock, bounds, connect } = this.#options;
    const link = connect();
    for (const index of indexes) {
      const sentMs = this.#elapsedMs;
      if (this.#isStopping || sentMs >= bounds.durationMsMax) break;
      const [reply] = await link.ask([this.#ledger.writeOf(index)]);
      const outcome = this.#ledger.note(index, reply);
      if (outcome === "answered") this.#onAnswered(index, sentMs);
      if (outcome === "refused") this.#lastRefusal = (reply as Error).message;
      await sleep(clock, REST_MS);
    }
    link.close();
  }

  #onAnswered(index: number, sentMs: number): void {
    const setId = this.#options.setIdOf(demoKey(index));
    const nowMs = this.#elapsedMs;
    const steps = this.#steps.get(setId) ?? [];
    const step = Math.floor(nowMs / STEP_MS);
    steps[step] = (steps[step] ?? 0) + 1;
    this.#steps.set(setId, steps);
    for (const failover of this.#failovers) {
      // The answer to an earlier write may have left the old writer just before its end.
      const isFirst = failover.pauseMs === undefined && sentMs > failover.atMs;
      if (failover.setId !== setId || !isFirst) continue;
      failover.pauseMs = nowMs - failover.atMs;
      this.#options.clock.after(COUNT_DELAY_MS, () => this.count());
    }
  }

  /** Leaves out the step that has not ended. */
  #timeline(): DemoTimeline {
    const end = Math.floor(this.#elapsedMs / STEP_MS);
    const start = Math.max(0, end - STEPS_SHOWN);
    const rows = [...this.#steps].map(([setId, steps]) => [
      setId,
      Array.from({ length: end - start }, (_, at) => steps[start + at] ?? 0),
    ]);
    return {
      startMs: start * STEP_MS,
      stepMs: STEP_MS,
      stepsMax: STEPS_SHOWN,
      answeredBySet: Object.fromEntries(rows),
    };
  }
}
