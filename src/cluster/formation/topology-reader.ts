/**
 * Builds the cluster's topology as one node sees it, from all documents and the node's knowledge of itself.
 *
 *     /sets  /nodes  /presence ──► DocumentFolder ─┐
 *     own set's document, from its member ─────────┼──► topologyOf ──► CurrentTopology
 *     whether the own member serves ───────────────┘
 *
 * - There is no topology until every folder has been read once. An incomplete one would show slots without an owner.
 * - While the coordinator cannot be reached, the last topology stays.
 * - This node is shown as the writer of its set only while its member serves, in that epoch. If the document names this
 *   node but it does not serve, the set is shown without a writer, so that no command is sent here in vain.
 * - A node without a set decides from the same folders (formation.ts). Only then are the documents of /presence read.
 */
import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { isTooOld } from "../../base/oldest-peer.ts";
import type { NodePlace } from "../../base/placement/failure-domains.ts";
import { formatOfVersion } from "../../base/record/formats.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import { DocumentFolder, type FoundDocument } from "../coordination/document-folder.ts";
import {
  type NodeDocument,
  nodeDocument,
  type PresenceDocument,
  presenceDocument,
  type ReplicaSetDocument,
  replicaSetDocument,
} from "../coordination/documents.ts";
import {
  hasPlainMark,
  NODES_PATH,
  PRESENCE_PATH,
  relievedNodesOf,
  SETS_PATH,
} from "../coordination/paths.ts";
import { placesOf } from "../coordination/places.ts";
import { prioritiesOf } from "../coordination/priorities.ts";
import type { CurrentTopology } from "../current-topology.ts";
import { nodesWithAddress, topologyOf } from "../topology.ts";
import type { PeerEndpoint } from "../transport/transport.ts";
import { type PresentNode, setOf } from "./placement.ts";

/**
 * The delay after a change of the sets. Nodes that a move concerns learn of it at once, by noteSets(). The other nodes
 * wait, and so leave the processors to those while clients wait for the slots.
 */
const SETS_DELAY_MS = 20;
/** The delay after a change of the nodes is longer, since many nodes may start at once. */
const NODES_DELAY_MS = 50;
/** After a reconnect the documents of nodes are read more slowly than those of sets: they are more, and seldom change. */
const NODES_REREAD_MS = 250;

export interface TopologyReaderOptions {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  /** This node's own document; undefined for a gateway. */
  readonly node?: NodeDocument;
  readonly topology: CurrentTopology;
  /**
   * Called with the addresses of all other nodes' peer ports when they may have changed. A node that is neither present nor in a
   * set is left out, since it may be gone for good.
   */
  onAddresses(addresses: ReadonlyMap<string, PeerEndpoint>): void;
  /**
   * Called for each new topology with the nodes that are gone and had this node's address or name. Members of
   * sets are left out, since they cannot be forgotten yet.
   */
  onPredecessors?(nodeIds: readonly string[]): void;
}

export class TopologyReader {
  readonly #options: TopologyReaderOptions;
  readonly #setFolder: DocumentFolder<ReplicaSetDocument>;
  readonly #nodeFolder: DocumentFolder<NodeDocument>;
  readonly #presenceFolder: DocumentFolder<PresenceDocument>;
  /** The newest document of each set, by id. */
  #sets = new Map<string, FoundDocument<ReplicaSetDocument>>();
  #nodes: readonly NodeDocument[] = [];
  /** Those with an address; undefined from a change of the nodes until the next topology. Most topologies differ only in sets. */
  #addressed: readonly NodeDocument[] | undefined = undefined;
  #places: ReadonlyMap<string, NodePlace> = new Map();
  #present: ReadonlySet<string> = new Set();
  #priorities: ReadonlyMap<string, number> = new Map();
  #relieved: ReadonlySet<string> = new Set();
  #ownSetId: string | undefined = undefined;
  #servedEpoch: number | undefined = undefined;
  #isPlanned = false;
  #isStopped = false;

  constructor(options: TopologyReaderOptions) {
    this.#options = options;
    const { coordinator, clock, logger } = options;
    const parts = { coordinator, clock, logger };
    this.#setFolder = new DocumentFolder({
      ...parts,
      folder: SETS_PATH,
      codec: replicaSetDocument,
      delayMs: SETS_DELAY_MS,
      isUrgent: ({ phase }) => phase !== "ACTIVE",
      onChange: () => this.#onSets(),
    });
    this.#nodeFolder = new DocumentFolder({
      ...parts,
      folder: NODES_PATH,
      codec: nodeDocument,
      delayMs: NODES_DELAY_MS,
      rereadMs: NODES_REREAD_MS,
      isUrgent: ({ id }) => this.#isOfOwnSet(id),
      onChange: () => this.#onNodes(),
    });
    this.#presenceFolder = new DocumentFolder<PresenceDocument>({
      ...parts,
      folder: PRESENCE_PATH,
      codec: undefined,
      delayMs: NODES_DELAY_MS,
      rereadMs: NODES_REREAD_MS,
      onChange: () => this.#onPresence(),
    });
  }

  /** The newest known document of each set, ascending by id; undefined until every folder has been read once. */
  get sets(): FoundDocument<ReplicaSetDocument>[] | undefined {
    if (!this.#isKnown) return undefined;
    return [...this.#sets.values()].sort((a, b) => (a.document.id < b.document.id ? -1 : 1));
  }

  /**
   * The nodes that are present. One without a document has no known address, so it does not count yet. Nor does one that is too old.
   * REQUIRES: readPresences(true).
   */
  get presentNodes(): PresentNode[] {
    const nodes = new Map(
      this.#nodeFolder.documents.map(({ document }) => [document.id, document]),
    );
    const places = placesOf([...nodes.values()], this.#nodeFolder.names);
    const priorities = prioritiesOf(this.#presenceFolder.names);
    return this.#presenceFolder.documents.flatMap(({ document: { nodeId, setId } }) => {
      const node = nodes.get(nodeId);
      if (node === undefined || isTooOld(node.version)) return [];
      const { incarnation, version } = node;
      return {
        nodeId,
        incarnation,
        setId,
        format: formatOfVersion(version),
        place: places.get(nodeId)!,
        priority: priorities.get(nodeId),
      };
    });
  }

  /** True if a node acts in the plain mode (mode-follower.ts). */
  get hasPlainNode(): boolean {
    return hasPlainMark(this.#presenceFolder.names);
  }

  /** Begins or ends reading the documents of /presence, which show whose data each node has. */
  readPresences(isOn: boolean): void {
    this.#presenceFolder.setCodec(isOn ? presenceDocument : undefined);
  }

  /**
   * Makes all documents as new as every reply that the coordinator gave before the call. Returns false if it cannot be
   * reached, or if a set's document cannot be read.
   */
  async catchUp(): Promise<boolean> {
    const folders = [this.#setFolder, this.#nodeFolder, this.#presenceFolder];
    const areRead = await Promise.all(folders.map((folder) => folder.catchUp()));
    return areRead.every(Boolean) && this.#setFolder.isWhole;
  }

  /** Takes the document of the own set as its member has read or written it, which is newer than the watched one. */
  noteOwnSet(document: ReplicaSetDocument, version: number): void {
    this.#ownSetId = document.id;
    this.noteSets([{ document, version }]);
  }

  /** Removes the retired set of this node. The topology is updated when this returns. */
  forgetOwnSet(): void {
    if (this.#ownSetId !== undefined) this.#sets.delete(this.#ownSetId);
    this.#ownSetId = undefined;
    this.#servedEpoch = undefined;
    this.#publish();
  }

  /** Takes documents that have just been read or written, all in one topology. It is updated when this returns. */
  noteSets(read: readonly FoundDocument<ReplicaSetDocument>[]): void {
    // The folder may have brought the same versions already, with their topology still to come.
    let isNew = this.#isPlanned;
    for (const known of read) if (this.#takeNewer(known)) isNew = true;
    if (isNew) this.#publish();
  }

  /**
   * Sets the epoch in which this node serves as its set's writer; undefined if it does not. The topology is updated when
   * this returns.
   */
  setServing(epoch: number | undefined): void {
    if (epoch === this.#servedEpoch) return;
    this.#servedEpoch = epoch;
    this.#publish();
  }

  stop(): void {
    this.#isStopped = true;
    this.#setFolder.stop();
    this.#nodeFolder.stop();
    this.#presenceFolder.stop();
  }

  get #isKnown(): boolean {
    return this.#setFolder.isKnown && this.#nodeFolder.isKnown && this.#presenceFolder.isKnown;
  }

  #isOfOwnSet(nodeId: string): boolean {
    const own = this.#sets.get(this.#ownSetId ?? "");
    return own !== undefined && setOf([own.document], nodeId) !== undefined;
  }

  #onSets(): void {
    const before = this.#sets;
    this.#sets = new Map();
    for (const read of this.#setFolder.documents) {
      this.#takeNewer(read);
      const known = before.get(read.document.id);
      if (known !== undefined) this.#takeNewer(known);
    }
    const own = this.#ownSetId === undefined ? undefined : before.get(this.#ownSetId);
    if (own !== undefined) this.#takeNewer(own);
    this.#publishSoon();
  }

  #takeNewer(known: FoundDocument<ReplicaSetDocument>): boolean {
    const { id } = known.document;
    const other = this.#sets.get(id);
    if (other !== undefined && other.version >= known.version) return false;
    this.#sets.set(id, known);
    return true;
  }

  #onNodes(): void {
    const { node } = this.#options;
    const others = this.#nodeFolder.documents
      .map(({ document }) => document)
      .filter(({ id }) => id !== node?.id);
    this.#nodes = node === undefined ? others : [node, ...others];
    this.#addressed = undefined;
    this.#places = placesOf(this.#nodes, this.#nodeFolder.names);
    this.#publishSoon();
  }

  #onPresence(): void {
    // This node is present even without a session.
    const { node } = this.#options;
    this.#present = new Set([...this.#presenceFolder.ids, ...(node ? [node.id] : [])]);
    this.#priorities = prioritiesOf(this.#presenceFolder.names);
    this.#relieved = relievedNodesOf(this.#presenceFolder.names);
    this.#addressed = undefined;
    this.#publishSoon();
  }

  /** Combines the changes of one turn into one topology. */
  #publishSoon(): void {
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    this.#options.clock.immediate(() => {
      if (this.#isPlanned) this.#publish();
    });
  }

  #publish(): void {
    this.#isPlanned = false;
    if (!this.#isKnown || this.#isStopped) return;
    const { topology } = this.#options;
    // If documents of different times show two owners of a slot, the set that did not have it before counts. A node that
    // serves does not apply this to its own slots: it would answer for them. Other nodes only forward commands, so it is
    // safe.
    const ownSetId = this.#servedEpoch === undefined ? undefined : this.#ownSetId;
    const hasSameNodes = this.#addressed !== undefined;
    this.#addressed ??= nodesWithAddress(this.#nodes, this.#present);
    const nodes = this.#addressed;
    topology.update(
      topologyOf({
        version: topology.value.version + 1,
        sets: [...this.#sets.values()].map(({ document }) => this.#shown(document)),
        nodes,
        present: this.#present,
        places: this.#places,
        priorities: this.#priorities,
        relieved: this.#relieved,
        past: { topology: topology.value, ownSetId },
      }),
    );
    const gone = this.#nodes.filter(({ id }) => !this.#present.has(id));
    if (!hasSameNodes || gone.length > 0) this.#tellAddresses(nodes);
    this.#tellPredecessors(gone);
  }

  #tellAddresses(nodes: readonly NodeDocument[]): void {
    const { node, topology, onAddresses } = this.#options;
    const addresses = new Map<string, PeerEndpoint>();
    for (const { id, host, hostname, peerPort, tlsPeerPort } of nodes) {
      const isKnown = this.#present.has(id) || topology.value.setOf(id) !== undefined;
      if (isKnown && id !== node?.id)
        addresses.set(id, { host, hostname, port: peerPort, tlsPort: tlsPeerPort });
    }
    onAddresses(addresses);
  }

  #tellPredecessors(gone: readonly NodeDocument[]): void {
    const { node, onPredecessors } = this.#options;
    if (node === undefined || onPredecessors === undefined) return;
    const isSuccessor = ({ host, hostname, port, peerPort }: NodeDocument) => {
      const isSameName = hostname !== "" && hostname === node.hostname;
      const isSamePort = port === node.port || peerPort === node.peerPort;
      return isSamePort && (host === node.host || isSameName);
    };
    const isMember = (id: string) =>
      [...this.#sets.values()].some(({ document }) =>
        document.members.some(({ nodeId }) => nodeId === id),
      );
    const ids = gone.filter(isSuccessor).map(({ id }) => id);
    onPredecessors(ids.filter((id) => !isMember(id)));
  }

  #shown(document: ReplicaSetDocument): ReplicaSetDocument {
    const isOwn = document.writer === this.#options.node?.id && document.phase === "ACTIVE";
    if (!isOwn || document.epoch === this.#servedEpoch) return document;
    return { ...document, phase: "RECOVERING" };
  }
}
