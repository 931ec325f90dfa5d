/**
 * Finds out which replica sets serve clients. It sends ROLE to each writer over the peer port, every second, and more often
 * until the writer reports that it serves.
 *
 * The coordinator's documents alone do not tell: the writer that they name may run and be connected, yet serve nothing. That
 * happens after a start, while too few members of its set are present to elect it again.
 */
import type { Clock, Timer } from "../base/clock.ts";
import type { CurrentTopology } from "../cluster/current-topology.ts";
import type { TopologySet } from "../cluster/topology.ts";
import { askNode, type Forwarder, type ForwardOutcome } from "./forward-unit.ts";

const ASK_MS = 1000;
const TICK_MS = 100;
/** How long an answer counts. A busy writer may be late with the next one. */
const ANSWER_MS_MAX = 5000;
/** Start of the reply to ROLE from a writer that serves. */
const MASTER = Buffer.from("*3\r\n$6\r\nmaster\r\n");

export interface ServedSetsOptions {
  /** Id of this node. */
  readonly nodeId: string;
  readonly topology: CurrentTopology;
  readonly forwarder: Forwarder;
  readonly clock: Clock;
}

export class ServedSets {
  readonly #options: ServedSetsOptions;
  readonly #timer: Timer;
  readonly #unsubscribe: () => void;
  /** When each writer last reported that it serves, by set, epoch and node. */
  readonly #heardMs = new Map<string, number>();
  /** Writers that have not answered the last ROLE. */
  readonly #asked = new Set<string>();
  /** When each set was last known to serve, by set id. */
  readonly #servedMs = new Map<string, number>();

  constructor(options: ServedSetsOptions) {
    this.#options = options;
    this.#timer = options.clock.every(TICK_MS, () => this.#askAll());
    this.#unsubscribe = options.topology.onChange(() => this.#askAll());
  }

  stop(): void {
    this.#timer.cancel();
    this.#unsubscribe();
  }

  isServed(set: TopologySet): boolean {
    const { nodeId, clock } = this.#options;
    if (set.writer === undefined) return false;
    // The topology shows this node as a writer only while it serves.
    if (set.writer.id === nodeId) return true;
    const heardMs = this.#heardMs.get(keyOf(set)) ?? Number.NEGATIVE_INFINITY;
    return clock.monotonicMs() - heardMs <= ANSWER_MS_MAX;
  }

  /** Milliseconds since the set last served: 0 if it serves now, infinite if it never did. */
  unservedMs(set: TopologySet): number {
    if (this.isServed(set)) return 0;
    const servedMs = this.#servedMs.get(set.id) ?? Number.NEGATIVE_INFINITY;
    return Math.max(1, this.#options.clock.monotonicMs() - servedMs);
  }

  #askAll(): void {
    const { topology, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const { sets } = topology.value;
    const keys = new Set(sets.map(keyOf));
    for (const key of this.#heardMs.keys()) if (!keys.has(key)) this.#heardMs.delete(key);
    for (const set of sets) {
      if (this.isServed(set)) this.#servedMs.set(set.id, nowMs);
      const heardMs = this.#heardMs.get(keyOf(set)) ?? Number.NEGATIVE_INFINITY;
      if (nowMs - heardMs >= ASK_MS && !this.#asked.has(keyOf(set))) this.#ask(set);
    }
  }

  #ask(set: TopologySet): void {
    const { nodeId, forwarder } = this.#options;
    const [range] = set.slots;
    if (set.writer === undefined || set.writer.id === nodeId || range === undefined) return;
    const key = keyOf(set);
    this.#asked.add(key);
    askNode(forwarder, set.writer, {
      slot: range.start,
      // Other questions may wait for a long script. The reply is the same in both protocols.
      protocol: 3,
      words: ["ROLE"],
      settle: (outcome) => this.#onAnswer(key, outcome),
    });
  }

  #onAnswer(key: string, outcome: ForwardOutcome): void {
    this.#asked.delete(key);
    const isServing =
      outcome.kind === "reply" && outcome.bytes.subarray(0, MASTER.length).equals(MASTER);
    if (isServing) this.#heardMs.set(key, this.#options.clock.monotonicMs());
    // A writer that could not be reached may only be late. A reply that it does not serve counts at once.
    else if (outcome.kind !== "unknown") this.#heardMs.delete(key);
  }
}

function keyOf({ id, epoch, writer }: TopologySet): string {
  return `${id} ${epoch} ${writer?.id}`;
}
