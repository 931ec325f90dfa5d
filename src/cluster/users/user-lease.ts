/**
 * The rule by which no node admits a deleted user, even if it is cut off and hears of no change.
 *
 * A node admits clients only under a lease. The users document lists the node as a holder, with some other nodes as its
 * witnesses. The lease lasts LEASE_MS from the moment at which the node asked for the newest document, and got it
 *
 *     from the coordinator, by a fresh read, or
 *     from so many witnesses that they and the node are a majority. So users outlast an outage of the coordinator.
 *
 * A change is complete when each holder has confirmed it, or is fenced: too few of its witnesses lack the change to make that
 * majority, and that has been so for FENCE_MS. Any later lease of that holder comes with the change, and any earlier one is over.
 *
 * Only a holder itself chooses its witnesses, by a conditional write. So a change always sees the witnesses that are in use.
 * As for a writer's lease, only the rates of the nodes' clocks matter.
 */
import type { UserHolder } from "../coordination/documents.ts";
import type { Topology } from "../topology.ts";

export const LEASE_MS = 3000;
/** Allows for clocks whose rates differ by a tenth. */
export const FENCE_MS = 3300;
const WITNESSES_MAX = 4;

function majorityOf(witnesses: readonly string[]): number {
  return Math.ceil(witnesses.length / 2);
}

/** Returns the end of the lease that the witnesses give. `askedMs`: when the last question was sent that a node has answered. */
export function leaseEndOf(
  witnesses: readonly string[],
  askedMs: ReadonlyMap<string, number>,
): number {
  if (witnesses.length === 0) return Number.POSITIVE_INFINITY;
  const times = witnesses.flatMap((nodeId) => askedMs.get(nodeId) ?? []).sort((a, b) => b - a);
  return (times[majorityOf(witnesses) - 1] ?? Number.NEGATIVE_INFINITY) + LEASE_MS;
}

/** Returns true if the witnesses that lack a change cannot renew the holder's lease by themselves. */
export function isOutvoted({ witnesses }: UserHolder, lacks: (nodeId: string) => boolean): boolean {
  return witnesses.filter(lacks).length < majorityOf(witnesses);
}

/**
 * Returns present nodes, sorted: those of the node's own set first, since it can serve as long as it reaches them. The others
 * follow it in the ring of all ids, so that no few nodes are the witnesses of all.
 */
export function chooseWitnesses(topology: Topology, nodeId: string): string[] {
  const own = topology.setOf(nodeId);
  const ids = topology
    .othersThan(nodeId)
    .map(({ id }) => id)
    .sort();
  const others = [...ids.filter((id) => id > nodeId), ...ids.filter((id) => id < nodeId)];
  const isOfSet = (id: string) => own !== undefined && topology.setOf(id) === own;
  return [...others.filter(isOfSet), ...others.filter((id) => !isOfSet(id))]
    .slice(0, WITNESSES_MAX)
    .sort();
}
