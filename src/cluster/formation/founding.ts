/**
 * Finalizes a new cluster (store/upkeep/format-raise.ts). No document says which version has formed a cluster. But a node knows
 * that it has seen the beginning, if it enters a set as a member, with an empty log: all later nodes enter as learners.
 *
 * Such a node looks once at the versions of all nodes. If none is older, it finalizes its set when it is the writer. A set that is
 * formed later has no slots at first, and is left alone: it gets the cluster's format with the first piece of a move.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import type { Store } from "../../store/store.ts";
import { FORMAT_MAX } from "../../wal/frame.ts";
import type { CurrentTopology } from "../current-topology.ts";
import { nodesBelow } from "../format-gate.ts";

const LOOK_MS = 100;

export interface FoundingOptions {
  readonly clock: Clock;
  readonly topology: CurrentTopology;
  readonly setId: string;
  store(): Pick<Store, "log" | "housekeeping">;
}

export class Founding {
  readonly #options: FoundingOptions;
  readonly #ticker: Timer;
  #state: "undecided" | "due" | "over" = "undecided";

  /** REQUIRES: the node has just entered the set as a member, with an empty log. */
  constructor(options: FoundingOptions) {
    this.#options = options;
    this.#ticker = options.clock.every(LOOK_MS, () => this.look());
  }

  /** Also called before this node serves its first command as the writer. */
  look(): void {
    if (this.#state === "undecided") this.#decide();
    if (this.#state !== "due") return;
    const { log, housekeeping } = this.#options.store();
    // A node that is slow may first see a later set after its first move. That has left records.
    if (log.nextSequence > 1 || log.format === FORMAT_MAX || housekeeping.finalize()) this.stop();
  }

  stop(): void {
    this.#state = "over";
    this.#ticker.cancel();
  }

  /** Decides nothing until the topology has all first sets, with the versions of their members. */
  #decide(): void {
    const { value } = this.#options.topology;
    const own = value.sets.find(({ id }) => id === this.#options.setId);
    const members = value.layout.sets.flatMap((set) => set.members);
    if (own === undefined || value.ownedSlots < SLOT_COUNT) return;
    if (members.some(({ nodeId }) => value.nodeOf(nodeId) === undefined)) return;
    if (own.slots.length > 0 && nodesBelow(value, FORMAT_MAX).length === 0) this.#state = "due";
    else this.stop();
  }
}
