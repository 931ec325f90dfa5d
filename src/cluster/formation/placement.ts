/**
 * Decides which nodes form a replica set, and which spare joins which set. formation.ts writes the decisions.
 *
 * Forming spreads copies over zones, and then over machines (base/placement/failure-domains.ts):
 *
 *     1. choose   S × N of the nodes, each from the zone and machine that are least used so far
 *     2. deal     them to the sets like cards, in the order of zone and machine. So no set has more of a domain than it must
 *     3. order    each set's members. The first one claims first: of those with the best priority, the one with the fewest writers near it
 *
 * Nodes often start zone by zone. So a crowded set may be held back for a while (spread-wait.ts).
 *
 * An older node may get none of a set's data (format-gate.ts), and cannot know that. So it does not count as a learner, and is
 * put into no further set while the sets with slots read more.
 */

import {
  addedCrowding,
  DOMAIN_KINDS,
  type DomainKind,
  domainOf,
  domainsOf,
  type NodePlace,
} from "../../base/placement/failure-domains.ts";
import { comparePriorities, DEFAULT_PRIORITY } from "../../base/placement/replica-priority.ts";
import { FORMATS } from "../../base/record/formats.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import type {
  ClusterDocument,
  ClusterMode,
  ReplicaSetDocument,
} from "../coordination/documents.ts";
import type { NodeLife } from "../replication/quorum.ts";
import { awaitedMemberOf } from "./restored-set.ts";
import { setIdOf } from "./retired-set.ts";

export interface SetShape {
  /** The mode of a new cluster; sharded by default. */
  readonly mode?: ClusterMode;
  /** The number of sets that are formed first. */
  readonly initialSets: number;
  readonly replicationFactor: number;
  readonly writeQuorum: number;
  /** The machines have several nodes on purpose, so a set waits for other machines without a limit. */
  readonly sharesMachines?: boolean;
}

/** A node that is present. */
export interface PresentNode extends NodeLife {
  /** The set whose data the node has; empty if it has none. */
  readonly setId: string;
  /** The latest format that the node reads. */
  readonly format: number;
  readonly place: NodePlace;
  /** Undefined: the default. */
  readonly priority?: number | undefined;
}

/** A set is spread well if it would fit into this many domains of equal size. */
const DOMAINS_WANTED = 3;

type FormedCluster = Pick<ClusterDocument, "id" | "setsFormed">;

/** Returns the document of a set that has had no writer. With fewer members than its quorum, the quorum grows with the set. */
export function newSet(
  id: string,
  members: readonly NodeLife[],
  slots: readonly SlotRange[],
  { replicationFactor, writeQuorum }: Pick<SetShape, "replicationFactor" | "writeQuorum">,
): ReplicaSetDocument {
  return {
    format: 1,
    id,
    epoch: 0,
    phase: "RECOVERING",
    writer: null,
    claim: null,
    members: [...members],
    writeQuorum: Math.min(writeQuorum, members.length),
    ...(members.length < writeQuorum && { targetQuorum: writeQuorum }),
    replicationFactor,
    learners: [],
    slots: [...slots],
    isDraining: false,
  };
}

/**
 * Makes one more set, without slots, from spares: nodes that are present, in no set, and without data. Returns undefined if
 * there are too few.
 */
export function nextSet(
  { id, setsFormed }: FormedCluster,
  sets: readonly ReplicaSetDocument[],
  present: readonly PresentNode[],
  shape: SetShape,
): ReplicaSetDocument | undefined {
  const spares = sparesOf(sets, present);
  if (spares.length < shape.replicationFactor) return undefined;
  const [members] = spread(spares, 1, shape.replicationFactor, writerPlaces(sets, present));
  return newSet(setIdOf(id, setsFormed), members!, [], shape);
}

/** Makes the first sets of a cluster; undefined if there are too few nodes for them. */
export function firstSets(
  clusterId: string,
  present: readonly PresentNode[],
  shape: SetShape,
): ReplicaSetDocument[] | undefined {
  const { initialSets, replicationFactor } = shape;
  const nodes = emptyNodes(present);
  if (nodes.length < initialSets * replicationFactor) return undefined;
  const firstSlotOf = (set: number) => Math.floor((SLOT_COUNT * set) / initialSets);
  return spread(nodes, initialSets, replicationFactor, []).map((members, at) => {
    const slots = [{ start: firstSlotOf(at), end: firstSlotOf(at + 1) - 1 }];
    return newSet(setIdOf(clusterId, at), members, slots, shape);
  });
}

/** Returns the members of `count` sets. `writerPlaces` has the place of each other set's writer. */
function spread(
  nodes: readonly PresentNode[],
  count: number,
  size: number,
  writerPlaces: readonly NodePlace[],
): NodeLife[][] {
  const byMachine = (node: PresentNode) => domainOf(node.place, "machine")!;
  const deck = choose(nodes, count, size).toSorted((a, b) => compare(byMachine(a), byMachine(b)));
  const writers = [...writerPlaces];
  const writersBeside = ({ place }: PresentNode) => addedCrowding(place, writers);
  return Array.from({ length: count }, (_, set) => {
    const members = deck.filter((_, at) => at % count === set).toSorted(byId);
    const best = members
      .map(({ priority = DEFAULT_PRIORITY }) => priority)
      .sort(comparePriorities)[0];
    const preferred = members.filter(({ priority }) => comparePriorities(priority, best) === 0);
    const first = leastOf(preferred, (a, b) => writersBeside(a) - writersBeside(b));
    writers.push(first.place);
    const ordered = [first, ...members.filter((each) => each !== first)];
    return ordered.map(({ nodeId, incarnation }) => ({ nodeId, incarnation }));
  });
}

/**
 * Chooses the nodes for `count` sets. A domain crowds them only with more than `count` nodes. Of equal choices, it takes from the
 * largest domain, so that the nodes which are left can be spread, too.
 */
function choose(nodes: readonly PresentNode[], count: number, size: number): PresentNode[] {
  const domains = new Map<string, DomainUse>();
  const useOf = ({ place }: PresentNode, kind: DomainKind): DomainUse => {
    const name = domainOf(place, kind);
    if (!name) return { used: 0, available: 0 };
    const use = domains.get(name) ?? { used: 0, available: 0 };
    domains.set(name, use);
    use.available++;
    return use;
  };
  const left = nodes.map((node) => ({
    node,
    zone: useOf(node, "zone"),
    machine: useOf(node, "machine"),
  }));
  const crowding = ({ used }: DomainUse) => Math.floor(used / count);
  return Array.from({ length: count * size }, () => {
    const best = leastOf(
      left,
      (a, b) =>
        crowding(a.zone) - crowding(b.zone) ||
        crowding(a.machine) - crowding(b.machine) ||
        b.zone.available - a.zone.available ||
        b.machine.available - a.machine.available,
    );
    left.splice(left.indexOf(best), 1);
    for (const use of [best.zone, best.machine]) {
      use.used++;
      use.available--;
    }
    return best.node;
  });
}

/** The nodes of a zone or machine that are chosen, and those that are left. */
interface DomainUse {
  used: number;
  available: number;
}

/** Returns the first of the least items. REQUIRES: an item. */
function leastOf<T>(items: readonly T[], order: (a: T, b: T) => number): T {
  return items.reduce((least, item) => (order(item, least) < 0 ? item : least));
}

function compare(a: string, b: string): number {
  return Number(a > b) - Number(a < b);
}

function byId(a: NodeLife, b: NodeLife): number {
  return compare(a.nodeId, b.nodeId);
}

/** Returns a function that gives the places of those of some nodes that are present. */
function placesAmong(present: readonly PresentNode[]) {
  const places = new Map(present.map(({ nodeId, place }) => [nodeId, place]));
  return (nodes: readonly Pick<NodeLife, "nodeId">[]): NodePlace[] =>
    nodes.flatMap(({ nodeId }) => places.get(nodeId) ?? []);
}

function writerPlaces(
  sets: readonly ReplicaSetDocument[],
  present: readonly PresentNode[],
): NodePlace[] {
  const writers = sets.map(({ writer, members }) => ({ nodeId: writer ?? members[0]!.nodeId }));
  return placesAmong(present)(writers);
}

/** Returns true if one of these new sets would be spread better over three zones or machines. */
export function hasCrowdedSet(
  sets: readonly ReplicaSetDocument[],
  present: readonly PresentNode[],
): boolean {
  const placesOf = placesAmong(present);
  return sets.some(({ members }) =>
    DOMAIN_KINDS.flatMap((kind) => domainsOf(placesOf(members), kind)).some(
      ({ length }) => length > Math.ceil(members.length / DOMAINS_WANTED),
    ),
  );
}

const copiesOnMachineMax = (set: ReplicaSetDocument) =>
  Math.ceil(set.replicationFactor / DOMAINS_WANTED);

/** Returns true if a new set has more members on one machine than three machines make necessary. */
export function crowdsMachine(set: ReplicaSetDocument, present: readonly PresentNode[]): boolean {
  return domainsOf(placesAmong(present)(set.members), "machine").some(
    ({ length }) => length > copiesOnMachineMax(set),
  );
}

/** Returns true if the set lacks a copy on this node's machine. That is not known before a restored set's data has come. */
export function lacksMachineOf(
  nodeId: string,
  set: ReplicaSetDocument,
  present: readonly PresentNode[],
): boolean {
  const placesOf = placesAmong(present);
  const [own] = placesOf([{ nodeId }]);
  const awaited = awaitedMemberOf(set);
  if (own === undefined || (awaited && placesOf([awaited]).length === 0)) return false;
  const beside = placesOf([...set.members, ...set.learners]).filter(
    (place) => own.machine !== "" && domainOf(place, "machine") === domainOf(own, "machine"),
  );
  return beside.length < copiesOnMachineMax(set);
}

/**
 * Returns the first set of `open` that a spare on a shared machine may join, and that leaves the other spares as many places as any.
 * Otherwise the last spares may be on machines that the last set has already.
 */
export function firstFittingSet(
  nodeId: string,
  open: readonly ReplicaSetDocument[],
  needy: readonly ReplicaSetDocument[],
  cluster: {
    readonly sets: readonly ReplicaSetDocument[];
    readonly present: readonly PresentNode[];
  },
): ReplicaSetDocument | undefined {
  const { sets, present } = cluster;
  const placesOf = placesAmong(present);
  const machinesOf = (nodes: readonly Pick<NodeLife, "nodeId">[]) =>
    placesOf(nodes).map((place) => domainOf(place, "machine")!);
  const own = machinesOf([{ nodeId }]);
  const others = machinesOf(sparesOf(sets, present).filter((it) => it.nodeId !== nodeId));
  const seatsWith = (joined?: ReplicaSetDocument) =>
    needy.map((set) => ({
      set,
      taken: [...machinesOf([...set.members, ...set.learners]), ...(set === joined ? own : [])],
      added: [],
    }));
  let most: number | undefined;
  return open.find((set) => {
    if (!lacksMachineOf(nodeId, set, present)) return false;
    most ??= seatSpares([...own, ...others], seatsWith());
    return 1 + seatSpares(others, seatsWith(set)) >= most;
  });
}

/** The machines of a set's present nodes, and of the spares that a plan gives it. */
interface Seats {
  readonly set: ReplicaSetDocument;
  readonly taken: readonly string[];
  readonly added: string[];
}

/** Seats as many spares as can be, by their machines, and returns their number. A spare takes the seat of one that can move on. */
function seatSpares(spares: readonly string[], sets: readonly Seats[]): number {
  const seat = (machine: string, tried: Set<string>): boolean => {
    if (tried.has(machine)) return false;
    tried.add(machine);
    const lacking = sets.filter(
      ({ set, taken, added }) =>
        [...taken, ...added].filter((it) => it === machine).length < copiesOnMachineMax(set),
    );
    const free = lacking.find((it) => it.taken.length + it.added.length < it.set.replicationFactor);
    free?.added.push(machine);
    return (
      free !== undefined ||
      lacking.some(({ added }) => {
        const at = added.findIndex((other) => seat(other, tried));
        if (at >= 0) added[at] = machine;
        return at >= 0;
      })
    );
  };
  return spares.filter((machine) => seat(machine, new Set())).length;
}

/** Returns true if the nodes are in so many zones that a set can survive the loss of one. */
export function hasEnoughZones(present: readonly PresentNode[]): boolean {
  const places = present.map(({ place }) => place);
  return domainsOf(places, "zone").length >= DOMAINS_WANTED;
}

/**
 * Returns the sets of `needy` that the spare may join, the best one first. All spares compute the same pairs of a set and a spare,
 * from the least crowded on. A spare leaves a set to another one that crowds it less, unless `isOverdue`: the other one has had
 * its time, and may be cut off.
 */
export function setsToJoin(
  nodeId: string,
  needy: readonly ReplicaSetDocument[],
  cluster: {
    readonly sets: readonly ReplicaSetDocument[];
    readonly present: readonly PresentNode[];
  },
  isOverdue: (set: ReplicaSetDocument) => boolean,
): ReplicaSetDocument[] {
  const { sets, present } = cluster;
  const own = present.find((each) => each.nodeId === nodeId);
  if (own === undefined || needy.length === 0) return needy.filter(isOverdue);
  const placesOf = placesAmong(present);
  const spares = [...new Set([...sparesOf(sets, present), own])].toSorted(byId);
  const pairs = needy
    .flatMap((set) => {
      const places = placesOf([...set.members, ...set.learners]);
      return spares.map((spare) => ({ set, spare, cost: addedCrowding(spare.place, places) }));
    })
    .toSorted((a, b) => Number(a.set.isDraining) - Number(b.set.isDraining) || a.cost - b.cost);
  const chosen = new Map<ReplicaSetDocument, (typeof pairs)[number]>();
  const taken = new Set<PresentNode>();
  for (const pair of pairs) {
    if (chosen.has(pair.set) || taken.has(pair.spare)) continue;
    chosen.set(pair.set, pair);
    taken.add(pair.spare);
  }
  const isOwn = (set: ReplicaSetDocument) => chosen.get(set)?.spare === own;
  return pairs
    .filter(({ spare }) => spare === own)
    .filter(({ set, cost }) => cost <= (chosen.get(set)?.cost ?? cost) || isOverdue(set))
    .map(({ set }) => set)
    .toSorted(
      (a, b) => Number(a.isDraining) - Number(b.isDraining) || Number(isOwn(b)) - Number(isOwn(a)),
    );
}

/** Returns the spares that read as much as every present member of a set with slots. */
export function sparesOf(
  sets: readonly ReplicaSetDocument[],
  present: readonly PresentNode[],
): PresentNode[] {
  const holders = new Set(
    sets
      .flatMap(({ members, slots }) => (slots.length > 0 ? members : []))
      .map(({ nodeId }) => nodeId),
  );
  const formats = present.filter(({ nodeId }) => holders.has(nodeId)).map(({ format }) => format);
  const needed = Math.min(FORMATS.at(-1)!.format, ...formats);
  const placed = new Set(
    sets.flatMap(({ members, learners }) => members.concat(learners)).map(({ nodeId }) => nodeId),
  );
  return emptyNodes(
    present.filter(({ nodeId, format }) => format >= needed && !placed.has(nodeId)),
  );
}

/** Returns the ids of the present nodes, without the learners that read less than the node `ownId`, which may not be present yet. */
export function usefulNodes(
  sets: readonly ReplicaSetDocument[],
  present: readonly PresentNode[],
  ownId: string,
): Set<string> {
  const own = present.find(({ nodeId }) => nodeId === ownId)?.format ?? FORMATS.at(-1)!.format;
  const learners = new Set(sets.flatMap((set) => set.learners).map(({ nodeId }) => nodeId));
  const useful = present.filter(({ nodeId, format }) => format >= own || !learners.has(nodeId));
  return new Set(useful.map(({ nodeId }) => nodeId));
}

function emptyNodes(present: readonly PresentNode[]): PresentNode[] {
  return present.filter(({ setId }) => setId === "").toSorted(byId);
}

/** Returns the set that has the node as member or learner. */
export function setOf(
  sets: readonly ReplicaSetDocument[],
  nodeId: string,
): ReplicaSetDocument | undefined {
  const isNode = (each: NodeLife) => each.nodeId === nodeId;
  return sets.find(({ members, learners }) => members.some(isNode) || learners.some(isNode));
}

/**
 * Returns the sets that have fewer present nodes than copies. Draining sets come last; those without slots need no nodes.
 * The place of a node that is still to bring a set's data stays free.
 */
export function setsInNeed(
  sets: readonly ReplicaSetDocument[],
  present: ReadonlySet<string>,
): ReplicaSetDocument[] {
  const needy = sets.filter((set) => {
    const { members, learners, replicationFactor, isDraining, slots } = set;
    const awaited = awaitedMemberOf(set);
    const own = [...members, ...learners].filter(
      (node) => node === awaited || present.has(node.nodeId),
    );
    return own.length < replicationFactor && !(isDraining && slots.length === 0);
  });
  return needy.toSorted((a, b) => Number(a.isDraining) - Number(b.isDraining));
}

/** Returns true if the set would lack a node even with all of its nodes present, as one that grows from a founder does. */
export function hasVacancy({ members, learners, replicationFactor }: ReplicaSetDocument): boolean {
  return members.length + learners.length < replicationFactor;
}
