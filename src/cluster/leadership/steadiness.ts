/**
 * Tells how long the members of a cluster have been free of trouble, from the topologies that one node has seen.
 *
 * A member is in trouble when it becomes absent, leaves its set, announces priority 0, or loses a role that no spreading would take.
 * After that it is trusted once it has been steady for a time that doubles with each trouble. Troubles within that time are one.
 */
import type { ClusterLayout } from "../../base/placement/failure-domains.ts";
import { LAST_RESORT } from "../../base/placement/replica-priority.ts";
import type { LedSet, SpreadingHandover } from "../../base/placement/writer-spread.ts";

const DOUBLINGS_MAX = 5;
/** Troubles are forgotten after so many times the shortest wait without one. */
const MEMORY_WAITS = 120;

interface NodePast {
  standing: "away" | "last resort" | "fit";
  /** The time of the last change of `standing`, or of the last trouble. */
  sinceMs: number;
  troubleCount: number;
}

export class Steadiness {
  readonly #steadyMs: number;
  readonly #nodes = new Map<string, NodePast>();
  /** The writers that had no reason to hand over at the last look. */
  #settledWriters: ReadonlySet<string | null> = new Set();

  constructor(steadyMs: number) {
    this.#steadyMs = steadyMs;
  }

  note(
    { sets, nodes }: ClusterLayout<LedSet>,
    handovers: readonly SpreadingHandover[],
    nowMs: number,
  ): void {
    const members = new Set(sets.flatMap((set) => set.members.map(({ nodeId }) => nodeId)));
    const writers = new Set(sets.map(({ writer }) => writer));
    for (const id of this.#nodes.keys()) if (!nodes.has(id)) this.#nodes.delete(id);
    for (const [id, { isPresent, priority }] of nodes) {
      const here = priority === LAST_RESORT ? "last resort" : "fit";
      const standing = isPresent && members.has(id) ? here : "away";
      const past = this.#nodes.get(id) ?? { standing, sinceMs: nowMs, troubleCount: 0 };
      this.#nodes.set(id, past);
      const isDeposed = this.#settledWriters.has(id) && !writers.has(id);
      if (standing === past.standing && !isDeposed) continue;
      if (nowMs - past.sinceMs >= MEMORY_WAITS * this.#steadyMs) past.troubleCount = 0;
      if (past.standing === "fit" && this.isTrusted(id, nowMs)) past.troubleCount++;
      past.standing = standing;
      past.sinceMs = nowMs;
    }
    for (const { set } of handovers) writers.delete(set.writer);
    this.#settledWriters = writers;
  }

  /** Returns true if nothing has happened to the node for the shortest wait. */
  isSteady(nodeId: string, nowMs: number): boolean {
    return nowMs - (this.#nodes.get(nodeId)?.sinceMs ?? nowMs) >= this.#steadyMs;
  }

  /** Returns true if nothing has happened to the node for the wait that its troubles have earned. */
  isTrusted(nodeId: string, nowMs: number): boolean {
    const past = this.#nodes.get(nodeId);
    if (past === undefined) return false;
    return nowMs - past.sinceMs >= waitAfter(past.troubleCount, this.#steadyMs);
  }
}

/** Returns `firstMs` for the first failure, and twice as much for each further one, up to a bound. */
export function waitAfter(failureCount: number, firstMs: number): number {
  return firstMs * 2 ** Math.min(DOUBLINGS_MAX, Math.max(0, failureCount - 1));
}
