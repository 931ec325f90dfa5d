/**
 * The handovers that spread the writers of a cluster, for `cluster mend` and for the nodes themselves.
 *
 * Each one lowers the crowding of the writers (failure-domains.ts): the pairs in one zone, or else the pairs on one machine. So a
 * series of them ends, and none undoes another.
 */
import {
  type ClusterLayout,
  type DomainKind,
  domainOf,
  type LayoutSet,
  type NodePlace,
} from "./failure-domains.ts";
import { comparePriorities } from "./replica-priority.ts";

export interface LedSet extends LayoutSet {
  readonly writer: string | null;
  readonly isDraining: boolean;
}

export interface SpreadingHandover<Set extends LedSet = LedSet> {
  readonly set: Set;
  readonly successor: string;
}

/** Returns true if the set has a writer, and all of its members are present. No other set is changed. */
export function isWhole({ nodes }: ClusterLayout, set: LedSet): boolean {
  const present = set.members.filter(({ nodeId }) => nodes.get(nodeId)?.isPresent === true);
  return set.writer !== null && present.length >= set.replicationFactor;
}

/** Returns every handover that would help if it were the next one, the best first. No successor has a worse priority than its writer. */
export function spreadingHandovers<Set extends LedSet>(
  layout: ClusterLayout<Set>,
): SpreadingHandover<Set>[] {
  const { sets, nodes } = layout;
  const writers = sets.flatMap(({ writer }) => nodes.get(writer ?? "") ?? []);
  const zoneGainOf = gainAmong(writers, "zone");
  const machineGainOf = gainAmong(writers, "machine");
  const handoverOf = (set: Set, successor: string) => {
    const from = nodes.get(set.writer!);
    const to = nodes.get(successor);
    if (from === undefined || to?.isPresent !== true) return [];
    if ((from.zone === "") !== (to.zone === "")) return [];
    if (comparePriorities(to.priority, from.priority) > 0) return [];
    return { set, successor, zoneGain: zoneGainOf(from, to), machineGain: machineGainOf(from, to) };
  };
  return sets
    .filter((set) => isWhole(layout, set) && !set.isDraining)
    .flatMap((set) => set.members.flatMap(({ nodeId }) => handoverOf(set, nodeId)))
    .filter(({ zoneGain, machineGain }) => (zoneGain || machineGain) > 0)
    .sort((a, b) => b.zoneGain - a.zoneGain || b.machineGain - a.machineGain);
}

/** Returns a function that tells how many pairs fewer share a domain after one of the writers has moved. */
function gainAmong(writers: readonly NodePlace[], kind: DomainKind) {
  const domains = Map.groupBy(writers, (place) => domainOf(place, kind));
  const countBeside = (place: NodePlace) => domains.get(domainOf(place, kind))?.length ?? 0;
  return (from: NodePlace, to: NodePlace): number =>
    domainOf(from, kind) === domainOf(to, kind) ? 0 : countBeside(from) - 1 - countBeside(to);
}
