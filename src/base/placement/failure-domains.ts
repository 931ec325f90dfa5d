/**
 * Failure domains: the zones and machines whose nodes fail together, and the replica sets that one such failure would stop.
 *
 * A machine lies within its zone, so two zones may use the same names for their machines. A node without a zone shares a zone with
 * no other node.
 *
 * The *crowding* of some nodes counts the pairs of them in one zone, and then the pairs on one machine. Forming, joining, swapping
 * and `cluster mend` all lower this one number, so none of them undoes the work of another.
 */

export interface NodePlace {
  /** Empty: the node is in no zone. */
  readonly zone: string;
  /** The name that the node was given, or else the kernel's boot id. */
  readonly machine: string;
}

export const DOMAIN_KINDS = ["zone", "machine"] as const;
export type DomainKind = (typeof DOMAIN_KINDS)[number];

/** More than all pairs of a set with 32 members. */
const ZONE_PAIR_WEIGHT = 1000;
const BOOT_ID = /^([0-9a-f]{8})-[0-9a-f-]{27}$/;

/** Returns a text that is the same for all nodes of a domain; undefined for the zone of a node that has none. */
export function domainOf({ zone, machine }: NodePlace, kind: DomainKind): string | undefined {
  return kind === "zone" ? zone || undefined : `${zone}\n${machine}`;
}

/** Returns the crowding that a node at `place` adds to `others`. */
export function addedCrowding(place: NodePlace, others: readonly NodePlace[]): number {
  let crowding = 0;
  for (const { zone, machine } of others) {
    if (zone !== place.zone) continue;
    if (zone !== "") crowding += ZONE_PAIR_WEIGHT;
    if (machine === place.machine) crowding++;
  }
  return crowding;
}

export interface ListedNode {
  readonly nodeId: string;
}

export interface MemberSwap<Node extends ListedNode = ListedNode> {
  readonly leaves: Node;
  readonly joins: Node;
  /** The crowding of the members falls by this much. */
  readonly gain: number;
}

/**
 * Returns the swap of a member for a candidate that lowers the crowding most; undefined if none does, or if a member's place is not
 * known. The writer stays: a crowded domain has another member.
 */
export function bestSwap<Node extends ListedNode>(
  { members, writer }: { readonly members: readonly Node[]; readonly writer: string | null },
  candidates: readonly Node[],
  placeOf: (nodeId: string) => NodePlace | undefined,
): MemberSwap<Node> | undefined {
  const places = members.flatMap(({ nodeId }) => placeOf(nodeId) ?? []);
  if (places.length < members.length) return undefined;
  let best: MemberSwap<Node> | undefined;
  for (const [at, leaves] of members.entries()) {
    if (leaves.nodeId === writer) continue;
    const others = places.toSpliced(at, 1);
    for (const joins of candidates) {
      const place = placeOf(joins.nodeId);
      if (place === undefined) continue;
      const gain = addedCrowding(places[at]!, others) - addedCrowding(place, others);
      if (gain > (best?.gain ?? 0)) best = { leaves, joins, gain };
    }
  }
  return best;
}

/** Returns the places of each domain. */
export function domainsOf(places: readonly NodePlace[], kind: DomainKind): NodePlace[][] {
  const domains = Map.groupBy(places, (place) => domainOf(place, kind));
  domains.delete(undefined);
  return [...domains.values()];
}

export interface LayoutNode extends NodePlace {
  readonly isPresent: boolean;
  /** As announced (replica-priority.ts). Missing: the default, or the node is absent. */
  readonly priority?: number;
  /** It has lately handed over for a reason (cluster/leadership/spread-cooldown.ts). Missing: it has not. */
  readonly isRelieved?: boolean;
}

export interface LayoutSet {
  readonly id: string;
  readonly members: readonly ListedNode[];
  readonly writeQuorum: number;
  readonly replicationFactor: number;
}

/** The places of all copies. */
export interface ClusterLayout<Set extends LayoutSet = LayoutSet> {
  readonly sets: readonly Set[];
  /** By id, absent nodes included. */
  readonly nodes: ReadonlyMap<string, LayoutNode>;
}

export interface SetRisk {
  readonly setId: string;
  readonly kind: DomainKind;
  /** The loss of any one of these stops the set. Each has the places of the set's present members in it. */
  readonly domains: readonly (readonly NodePlace[])[];
}

/** Returns the number of members that a set needs both to commit and to replace its writer (cluster/replication/quorum.ts). */
export function membersNeeded(memberCount: number, writeQuorum: number): number {
  return Math.max(writeQuorum, memberCount - writeQuorum + 1);
}

/**
 * Returns the sets that the loss of one zone or machine would stop, once for each kind. It leaves out what no placement can change:
 * a kind of which the cluster has only one domain, and a set whose quorum needs all of its copies.
 */
export function risksOf({ sets, nodes }: ClusterLayout): SetRisk[] {
  const memberIds = new Set(sets.flatMap(({ members }) => members.map(({ nodeId }) => nodeId)));
  // An absent node's machine is left out: its boot id may be an earlier one of the same machine.
  const counted = (kind: DomainKind) =>
    [...nodes]
      .filter(([id, { isPresent }]) => isPresent || (kind === "zone" && memberIds.has(id)))
      .map(([, node]) => node);
  const kinds = DOMAIN_KINDS.filter((kind) => domainsOf(counted(kind), kind).length > 1);
  return sets.filter(canLoseNode).flatMap((set) => {
    const present = set.members
      .flatMap(({ nodeId }) => nodes.get(nodeId) ?? [])
      .filter(({ isPresent }) => isPresent);
    const isVital = (domain: readonly NodePlace[]) =>
      present.length - domain.length < membersNeeded(set.members.length, set.writeQuorum);
    return kinds
      .map((kind) => ({ setId: set.id, kind, domains: domainsOf(present, kind).filter(isVital) }))
      .filter(({ domains }) => domains.length > 0);
  });
}

/** Returns true if the set, with all of its copies, survives the loss of one node. */
export function canLoseNode({
  replicationFactor,
  writeQuorum,
}: Pick<LayoutSet, "replicationFactor" | "writeQuorum">): boolean {
  return writeQuorum > 1 && writeQuorum < replicationFactor;
}

/** Returns the number of sets at risk, of one kind or of either. */
export function countAtRisk(risks: readonly SetRisk[], kind?: DomainKind): number {
  const found = risks.filter((risk) => kind === undefined || risk.kind === kind);
  return new Set(found.map(({ setId }) => setId)).size;
}

/** A machine without a name is shown by the beginning of its boot id. */
export function domainName({ zone, machine }: NodePlace, kind: DomainKind): string {
  if (kind === "zone") return zone;
  return machine.replace(BOOT_ID, "$1");
}

export function riskText({ kind, domains }: SetRisk, replicationFactor: number): string {
  const names = domains.map(([place]) => domainName(place!, kind)).join(" or ");
  const counts = [...new Set(domains.map(({ length }) => length))].join(" or ");
  return `it stops without ${kind} ${names}, which has ${counts} of its ${replicationFactor} copies`;
}
