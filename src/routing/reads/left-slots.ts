/**
 * Knows which slots have lately left this node's replica set. A client that scans one primary after the other may have passed such
 * a slot at its new owner before it arrived. So this node goes on listing its keys, and gets them from that owner (cluster-keys.ts).
 *
 * No node knows when the client has begun, so "lately" is a time that the caller chooses. The log says which slots have left, but
 * not when. So a node that has not seen a slot leave counts from the moment at which it has started, or has found its set.
 */
import type { Clock } from "../../base/clock.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import type { Topology } from "../../cluster/topology.ts";
import type { SlotMoves } from "../../store/log/slot-moves.ts";
import type { RoutedNode } from "../forward-unit.ts";

/** Slots from the one that was asked for up to `end`, which is not included. */
export interface ListedRun {
  readonly end: number;
  /** False: this node's store has whatever there is to list of them. */
  readonly hasLeft: boolean;
}

export class LeftSlots {
  readonly #node: Pick<RoutedNode, "id" | "topology">;
  readonly #clock: Clock;
  /** By slot, when the topology last took it from the set, on the monotonic clock. */
  readonly #leftMs = new Map<number, number>();
  /** It stays when the set is retired: clients may still scan its nodes. */
  #setId: string | undefined = undefined;
  #sinceMs: number;

  constructor(node: Pick<RoutedNode, "id" | "topology">, clock: Clock) {
    this.#node = node;
    this.#clock = clock;
    this.#sinceMs = clock.monotonicMs();
    let last = node.topology.value;
    this.#follow(last, last);
    node.topology.onChange(() => {
      this.#follow(last, node.topology.value);
      last = node.topology.value;
    });
  }

  #follow(last: Topology, next: Topology): void {
    const nowMs = this.#clock.monotonicMs();
    const setId = next.setOf(this.#node.id)?.id ?? this.#setId;
    if (setId !== this.#setId) this.#sinceMs = nowMs;
    this.#setId = setId;
    for (const { start, end, set } of last.runs) {
      if (set.id !== setId) continue;
      for (let slot = start; slot <= end; slot++)
        if (next.ownerOf(slot)?.id !== setId) this.#leftMs.set(slot, nowMs);
    }
  }

  /** Returns the slots from `first` on that all have left within `windowMs`, or of which none has. */
  runAt(first: number, moves: SlotMoves, windowMs: () => number): ListedRun {
    if (this.#leftMs.size === 0 && moves.isIdle) return { end: SLOT_COUNT, hasLeft: false };
    const sinceMs = this.#clock.monotonicMs() - windowMs();
    const hasLeft = this.#hasLeft(first, moves, sinceMs);
    let end = first + 1;
    while (end < SLOT_COUNT && this.#hasLeft(end, moves, sinceMs) === hasLeft) end++;
    return { end, hasLeft };
  }

  #hasLeft(slot: number, moves: SlotMoves, sinceMs: number): boolean {
    const owner = this.#node.topology.value.ownerOf(slot);
    // The log may be ahead of the topology.
    if (owner !== undefined && owner.id === this.#setId)
      return moves.hasLeft(slot) || moves.isImporting(slot);
    const leftMs = this.#leftMs.get(slot) ?? (moves.hasLeft(slot) ? this.#sinceMs : undefined);
    return leftMs !== undefined && leftMs >= sinceMs;
  }
}
