/**
 * Who owns which slot, and where everybody is: a picture of the documents of coordination at one time. It never
 * changes; what has changed makes a new one, with a higher version.
 *
 *     slot      0 ……… 341   342 ……… 682   683 ……… 1023
 *     run      [ set A     ][ set B      ][ set A     ]        runs: maximal stretches of slots with one owner
 *     A        writer, replicas (members and learners), epoch
 *
 * A picture says where to ask, never who may answer: that is decided by epochs and leases, at the node that is asked.
 * It may be older than what it shows, and the documents that it was made from may be of different times. A slot that two
 * sets claim, or none of those that had it, only such a mixture shows: until they are read again, it is the one's that did
 * not have it before, or still the one's that had it. What a node's own set has, it knows from its own document alone.
 */

import { assert } from "../base/assert.ts";
import {
  type ClusterLayout,
  type NodePlace,
  risksOf,
  type SetRisk,
} from "../base/placement/failure-domains.ts";
import { DEFAULT_PRIORITY } from "../base/placement/replica-priority.ts";
import { SLOT_COUNT } from "../base/slots/slot.ts";
import type { SlotRange } from "../base/slots/slot-ranges.ts";
import type { NodeDocument, ReplicaSetDocument } from "./coordination/documents.ts";
import { wasHandedOver } from "./replication/claim.ts";

/** As CLUSTER SHARDS words it. */
export type NodeHealth = "online" | "loading" | "fail";

export interface TopologyNode {
  readonly id: string;
  /** An address; what clients are told. */
  readonly host: string;
  readonly port: number;
  readonly peerPort: number;
  /** Undefined: none. The same as `port` if the node has no port in clear. */
  readonly tlsPort?: number;
  /** Empty: none. */
  readonly hostname: string;
  readonly health: NodeHealth;
  /** Of dkv. Undefined: the same as this node's. */
  readonly version?: string;
}

export interface TopologySet {
  readonly id: string;
  readonly epoch: number;
  /** The writer of the epoch before has given its role away. */
  readonly wasHandedOver?: true;
  /** Undefined while none is elected, or its address is not known. */
  readonly writer: TopologyNode | undefined;
  /** All others whose address is known, learners behind members. */
  readonly replicas: readonly TopologyNode[];
  readonly slots: readonly SlotRange[];
  /** It gives its slots away, and goes then. */
  readonly isDraining: boolean;
  /** Nodes that have a write before it is answered, the writer included. */
  readonly writeQuorum: number;
}

/** Slots start … end, both included, of one owner. */
export interface SlotRun {
  readonly start: number;
  readonly end: number;
  readonly set: TopologySet;
}

/** The picture before, and the set whose document is known to be newer than it. */
export interface TopologyPast {
  readonly topology: Topology;
  readonly ownSetId: string | undefined;
}

const NO_LAYOUT: ClusterLayout<ReplicaSetDocument> = { sets: [], nodes: new Map() };
const UNOWNED = -1;
const CONTESTED = -2;

export class Topology {
  readonly version: number;
  readonly sets: readonly TopologySet[];
  /** Ascending; slots without an owner are in none. */
  readonly runs: readonly SlotRun[];
  readonly ownedSlots: number;
  /** The nodes that are in no replica set, those that are gone included. */
  readonly spares: readonly TopologyNode[];
  readonly #makeLayout: () => ClusterLayout<ReplicaSetDocument>;
  #layout: ClusterLayout<ReplicaSetDocument> | undefined = undefined;
  #risks: readonly SetRisk[] | undefined = undefined;
  /** Index into sets by slot, negative for none. */
  readonly #owners = new Int32Array(SLOT_COUNT).fill(UNOWNED);
  readonly #setOfNode = new Map<string, TopologySet>();

  constructor(
    version: number,
    sets: readonly TopologySet[],
    past?: TopologyPast,
    spares: readonly TopologyNode[] = [],
    makeLayout = () => NO_LAYOUT,
  ) {
    this.#makeLayout = makeLayout;
    this.spares = spares;
    this.version = version;
    this.sets = sets;
    const before = past === undefined ? undefined : this.#ownersBefore(past);
    for (const [index, set] of sets.entries()) {
      for (const range of set.slots) this.#claim(range, index, before);
      for (const node of nodesOf(set)) {
        assert(!this.#setOfNode.has(node.id), "a node in two replica sets");
        this.#setOfNode.set(node.id, set);
      }
    }
    if (before !== undefined) this.#keep(before);
    this.runs = this.#findRuns();
    this.ownedSlots = this.runs.reduce((sum, run) => sum + run.end - run.start + 1, 0);
  }

  /** Hot. */
  ownerOf(slot: number): TopologySet | undefined {
    return this.sets[this.#owners[slot]!];
  }

  /** The replica set in which a node is writer, replica or learner. */
  setOf(nodeId: string): TopologySet | undefined {
    return this.#setOfNode.get(nodeId);
  }

  /** The documents of the sets, with the zone and machine of each node. */
  get layout(): ClusterLayout<ReplicaSetDocument> {
    this.#layout ??= this.#makeLayout();
    return this.#layout;
  }

  /** Empty if the node is in no zone, or is not known. */
  zoneOf(nodeId: string): string {
    return this.layout.nodes.get(nodeId)?.zone ?? "";
  }

  /** Returns the priority that the node announces; the default for an absent one. */
  priorityOf(nodeId: string): number {
    return this.layout.nodes.get(nodeId)?.priority ?? DEFAULT_PRIORITY;
  }

  /** The sets that the loss of one zone or machine would stop. */
  get risks(): readonly SetRisk[] {
    this.#risks ??= risksOf(this.layout);
    return this.#risks;
  }

  nodeOf(nodeId: string): TopologyNode | undefined {
    const set = this.setOf(nodeId);
    return (set === undefined ? this.spares : nodesOf(set)).find(({ id }) => id === nodeId);
  }

  /** Number of nodes, spares included. */
  get nodeCount(): number {
    return this.#setOfNode.size + this.spares.length;
  }

  /** All nodes of replica sets, by id. */
  get nodes(): TopologyNode[] {
    return this.sets.flatMap(nodesOf).sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  /** The nodes that are not known to have failed, spares included, without the node `nodeId`. */
  othersThan(nodeId: string): TopologyNode[] {
    const all = [...this.nodes, ...this.spares];
    return all.filter(({ id, health }) => id !== nodeId && health !== "fail");
  }

  /** Highest epoch of all sets. */
  get epoch(): number {
    return this.sets.reduce((highest, set) => Math.max(highest, set.epoch), 0);
  }

  #claim(range: SlotRange, index: number, before: Int32Array | undefined): void {
    for (let slot = range.start; slot <= range.end; slot++) {
      const other = this.#owners[slot]!;
      const had = before?.[slot] ?? UNOWNED;
      if (other === UNOWNED || other === had) this.#owners[slot] = index;
      else if (had !== index) this.#owners[slot] = CONTESTED;
    }
  }

  /** Who had each slot, as indexes into the sets that there are now. */
  #ownersBefore({ topology, ownSetId }: TopologyPast): Int32Array {
    const indexes = new Map(this.sets.map((set, index) => [set.id, index]));
    const owners = new Int32Array(SLOT_COUNT).fill(UNOWNED);
    for (const { start, end, set } of topology.runs)
      if (set.id !== ownSetId) owners.fill(indexes.get(set.id) ?? UNOWNED, start, end + 1);
    return owners;
  }

  /** Slots that nobody claims stay with who had them. */
  #keep(before: Int32Array): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++)
      if (this.#owners[slot] === UNOWNED) this.#owners[slot] = before[slot]!;
  }

  #findRuns(): SlotRun[] {
    const runs: SlotRun[] = [];
    for (let start = 0; start < SLOT_COUNT;) {
      let end = start;
      while (end + 1 < SLOT_COUNT && this.#owners[end + 1] === this.#owners[start]) end++;
      const set = this.ownerOf(start);
      if (set !== undefined) runs.push({ start, end, set });
      start = end + 1;
    }
    return runs;
  }
}

/** The writer comes first. */
export function nodesOf(set: TopologySet): TopologyNode[] {
  return set.writer === undefined ? [...set.replicas] : [set.writer, ...set.replicas];
}

export interface TopologySource {
  readonly version: number;
  readonly sets: readonly ReplicaSetDocument[];
  readonly nodes: readonly NodeDocument[];
  /** Ids of the nodes that are there, as far as anybody knows. */
  readonly present: ReadonlySet<string>;
  /** By node id. */
  readonly places?: ReadonlyMap<string, NodePlace>;
  /** By node id; only those that are not the default. */
  readonly priorities?: ReadonlyMap<string, number>;
  readonly relieved?: ReadonlySet<string>;
  readonly past?: TopologyPast;
}

/**
 * The nodes whose address is theirs. One that is gone has lost it when another node that is there announces the same: for
 * clients and peers both would be one node, which is there and has failed.
 */
export function nodesWithAddress(
  nodes: readonly NodeDocument[],
  present: ReadonlySet<string>,
): NodeDocument[] {
  const taken = new Set<string>();
  const addressesOf = ({ host, port, tlsPort = port, peerPort }: NodeDocument) => [
    `${host} ${port}`,
    `${host} ${tlsPort}`,
    `${host} peer ${peerPort}`,
  ];
  const hostsOfGone = new Set(nodes.filter(({ id }) => !present.has(id)).map(({ host }) => host));
  for (const node of nodes)
    if (hostsOfGone.has(node.host) && present.has(node.id))
      for (const address of addressesOf(node)) taken.add(address);
  const hasLost = (node: NodeDocument) => addressesOf(node).some((address) => taken.has(address));
  return nodes.filter((node) => present.has(node.id) || !hasLost(node));
}

/** The picture that the documents show. Nodes without a document have no address and are left out. */
export function topologyOf({ past, ...source }: TopologySource): Topology {
  const documents = new Map(source.nodes.map((node) => [node.id, node]));
  const placed = new Set<string>();
  const sets = source.sets
    .toSorted((a, b) => (a.id < b.id ? -1 : 1))
    .map((set) => setOfDocument(set, documents, source.present, placed));
  const spares = source.nodes
    .filter(({ id }) => !placed.has(id))
    .map((node) => nodeOfDocument(node, source.present.has(node.id) ? "online" : "fail"));
  // The function must not keep `past`, or each topology would keep all earlier ones.
  return new Topology(source.version, sets, past, spares, layoutOf.bind(undefined, source));
}

function layoutOf(source: TopologySource): ClusterLayout<ReplicaSetDocument> {
  const { sets, places, present, priorities, relieved } = source;
  const nodes = [...(places ?? [])].map(([id, { zone, machine }]) => {
    const node = {
      zone,
      machine,
      isPresent: present.has(id),
      ...(relieved?.has(id) && { isRelieved: true }),
    };
    const priority = priorities?.get(id);
    return [id, priority === undefined ? node : { ...node, priority }] as const;
  });
  return { sets, nodes: new Map(nodes) };
}

function nodeOfDocument(document: NodeDocument, health: NodeHealth): TopologyNode {
  const { id, host, port, peerPort, hostname, version, tlsPort } = document;
  return {
    id,
    host,
    port,
    peerPort,
    hostname,
    health,
    version,
    ...(tlsPort !== undefined && { tlsPort }),
  };
}

function setOfDocument(
  set: ReplicaSetDocument,
  documents: ReadonlyMap<string, NodeDocument>,
  present: ReadonlySet<string>,
  placed: Set<string>,
): TopologySet {
  // While RECOVERING the writer is a claimant, which does not serve: a replica like the others.
  const writerId = set.phase === "ACTIVE" ? set.writer : null;
  let writer: TopologyNode | undefined;
  const replicas: TopologyNode[] = [];
  const add = (id: string, isLearner: boolean) => {
    const document = documents.get(id);
    // A node that moves between sets may be in both documents, when they were read at different times.
    if (document === undefined || placed.has(id)) return;
    placed.add(id);
    const here = isLearner ? "loading" : "online";
    const node = nodeOfDocument(document, present.has(id) ? here : "fail");
    if (id === writerId) writer = node;
    else replicas.push(node);
  };
  for (const member of set.members) add(member.nodeId, false);
  for (const learner of set.learners) add(learner.nodeId, true);
  const { id, epoch, slots, isDraining, writeQuorum } = set;
  const shown = { id, epoch, writer, replicas, slots, isDraining, writeQuorum };
  return wasHandedOver(set) ? { ...shown, wasHandedOver: true } : shown;
}
