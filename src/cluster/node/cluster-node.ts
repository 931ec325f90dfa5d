/**
 * A node of a cluster, from its directory to its part in a replica set:
 *
 *     joinCluster ─► StoreLog ─► Registration ─► Formation ─► SetMember ⇄ PeerPort
 *     whose data?    the store   I am here       my set       the core        ▲
 *                       ├─ Checkpoints ─┘      TopologyReader ────────────────┘ where all nodes are
 *                       └─ WriterTerm          while it is the writer: moves of slots, the backup
 *
 * A node serves nothing until it has found its set; a spare may wait for ever. When its set is retired, the node leaves it
 * and joins no other one, since its directory keeps the set's data.
 *
 * To stop, the writer first hands over its role. Then the server's sessions end, and stop() is called.
 */

import type { Clock } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import type { Logger } from "../../base/logger.ts";
import type { NodePlace } from "../../base/placement/failure-domains.ts";
import { LAST_RESORT } from "../../base/placement/replica-priority.ts";
import { SetAside } from "../../store/directory/set-aside.ts";
import type { Stamps } from "../../store/directory/stamps.ts";
import type { Store } from "../../store/store.ts";
import { type BulkPort, type CheckpointPace, Checkpoints } from "../checkpoints/checkpoints.ts";
import { mayDropOldCopy, mayLeaveForCopy } from "../checkpoints/old-copy.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import type { NodeDocument, ReplicaSetDocument } from "../coordination/documents.ts";
import { CurrentTopology } from "../current-topology.ts";
import { FormatGate } from "../format-gate.ts";
import { Formation } from "../formation/formation.ts";
import type { FounderLog } from "../formation/founder.ts";
import { Founding } from "../formation/founding.ts";
import { type SetShape, setOf } from "../formation/placement.ts";
import { Predecessors } from "../formation/predecessors.ts";
import { fateOfSet } from "../formation/retired-set.ts";
import { TopologyReader } from "../formation/topology-reader.ts";
import { Candidacy, type WriterPreference } from "../leadership/candidacy.ts";
import { Spreader, type SpreadSettings } from "../leadership/spreader.ts";
import { WriterTerm } from "../leadership/writer-term.ts";
import { type ArchiveLinks, ArchiveNotices, type SetArchive } from "../member/archive-notices.ts";
import type { Peers } from "../member/frame-shipper.ts";
import { unitBytesMaxOf } from "../member/frame-shipper.ts";
import { ReadIndexPort } from "../member/read-index-port.ts";
import { OUTDATED, SetMember, type SetMemberEvents } from "../member/set-member.ts";
import { StoreLog, type StoreLogOptions } from "../member/store-log.ts";
import { ModeChange } from "../operator/mode-change.ts";
import { OperatorCommands } from "../operator/operator-commands.ts";
import { goOnAlone } from "../operator/take-over.ts";
import { Orphan, type OrphanOptions } from "../orphan/orphan.ts";
import { EpochTable } from "../replication/epoch-table.ts";
import type { ReplicationOptions } from "../replication/options.ts";
import { isListed } from "../replication/quorum.ts";
import type { CheckpointStatus, DataFindings } from "../replication-status.ts";
import { MoveRequests } from "../resharding/move-requests.ts";
import type { MoveLinks, MovePace, SlotMover } from "../resharding/slot-mover.ts";
import { openOrSetAside } from "../start/damaged-start.ts";
import { ForkedLog } from "../start/forked-log.ts";
import {
  type JoinedCluster,
  type JoinOptions,
  joinCluster,
  markAsCopy,
  segmentBytesMaxOf,
} from "../start/join-cluster.ts";
import { requireOwnStore } from "../start/own-store.ts";
import type { ConfiguredUsers } from "../start/unused-directory.ts";
import { Topology } from "../topology.ts";
import type { PeerEndpoint } from "../transport/transport.ts";
import { DatabaseCount, type DatabaseSetting } from "./database-count.ts";
import { ModeFollower } from "./mode-follower.ts";
import { Registration } from "./registration.ts";
import type { CopyStanding } from "./rivalry.ts";

const NONCE_BYTES = 16;
const MOVE_ID_BYTES = 20;

const RETIRED =
  "its replica set has been retired: this node has no part in the cluster's data any more, and passes commands on; to use it again, stop it, empty its directory and start it";
const LOST =
  "the document of this node's replica set is missing, though the set was not retired: is this the right coordinator, with all of its data? Nothing is changed here";

export interface PeerReceiver extends Pick<SetMember, "receive" | "onLink" | "onRoom"> {
  /** Handles the parts of a message about checkpoints. They are borrowed until this returns. */
  receiveBulk(from: string, parts: readonly Uint8Array[]): void;
  /** Handles a message about a move of slots, which is borrowed as well. */
  receiveMove(from: string, head: Uint8Array, records: Uint8Array | undefined): void;
  /** Handles a notice about the backup, which is borrowed as well. */
  receiveNotice(notice: Uint8Array): void;
}

export interface PeerAddress extends PeerEndpoint {
  /** True for members and learners of this node's own set. */
  readonly isOfSet: boolean;
  /** True if the node has no session with the coordinator. */
  readonly isAbsent?: boolean;
}

/** The connections to the other nodes. */
export interface PeerPort extends Peers, BulkPort, MoveLinks, ArchiveLinks {
  /** Sets the receiver, once. Messages that arrive earlier are lost. */
  start(receiver: PeerReceiver): void;
  /** Sets the nodes to connect to: all nodes with a known address, without this one. */
  setPeers(peers: ReadonlyMap<string, PeerAddress>): void;
}

export interface NodeIdentity {
  readonly clusterId: string;
  readonly nodeId: string;
  readonly incarnation: number;
}

export interface ClusterNodeOptions {
  readonly coordinator: Coordinator;
  /** The node reports this to a recovery. */
  readonly zookeeper?: OrphanOptions["zookeeper"];
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The options of the store that the cluster does not decide. */
  readonly store: Omit<
    StoreLogOptions,
    "fileSystem" | "directory" | "clock" | "random" | "replication"
  >;
  /** The most bytes of log that are kept for other nodes. */
  retainBytesMax(): number;
  readonly shape: SetShape;
  /** Set if the directory is a founder (founder.ts). */
  readonly founderLog?: FounderLog | undefined;
  readonly configuredUsers?: ConfiguredUsers | undefined;
  /** As in JoinOptions. */
  readonly secrets?: readonly string[] | undefined;
  readonly checkPeers?: JoinOptions["checkPeers"];
  readonly replication: ReplicationOptions;
  /** Undefined for a node without that directive. */
  readonly databases?: DatabaseSetting;
  /** The address and version that this node announces. */
  readonly address: Omit<NodeDocument, "format" | "id" | "incarnation" | "bootId">;
  /** The names of the zone and the machine that this node announces. Either may be empty. */
  readonly place?: NodePlace | undefined;
  /** Returns how long a crowded set waits for nodes of other zones and machines; by default it does not. */
  spreadWaitMs?(): number;
  /** By default, writers do not spread by themselves. */
  readonly spreading?: SpreadSettings | undefined;
  /** The preference at the start; Candidacy.configure changes it. */
  readonly preference?: WriterPreference | undefined;
  /** The Sentinel port that this node announces; undefined if it has none. */
  readonly sentinelPort?: number | undefined;
  /** The kernel's boot id, which changes when the machine restarts. */
  readonly bootId: string;
  readonly events: Omit<SetMemberEvents, "onCheckpointNeeded" | "onDocumentMissing" | "onFork">;
  readonly checkpoints: CheckpointPace;
  readonly moves: MovePace;
  /** Undefined without backup-to. */
  readonly archive?: SetArchive | undefined;
  random(bytes: number): Uint8Array;
  openPeerPort(node: NodeIdentity): PeerPort;
}

export class ClusterNode {
  readonly #options: ClusterNodeOptions;
  readonly #joined: JoinedCluster;
  /** Reports and fences for a recovery. Its coordinator is the one for everything that belongs to this node. */
  readonly orphan: Orphan;
  readonly candidacy: Candidacy;
  readonly spreader: Spreader;
  readonly commands: OperatorCommands;
  readonly aside: SetAside;
  readonly #log: StoreLog;
  readonly #stamps: Stamps;
  readonly #peers: PeerPort;
  readonly readIndex: ReadIndexPort;
  readonly #gate: FormatGate;
  readonly #reader: TopologyReader;
  readonly #predecessors: Predecessors;
  readonly #registration: Registration;
  readonly #modeFollower: ModeFollower;
  readonly #databaseCount: DatabaseCount | undefined;
  readonly #modeChange: ModeChange;
  #formation: Formation;
  #founding: Founding | undefined = undefined;
  #isSeeking = true;
  /** The owners of all slots, as far as this node knows. Its version is 0 until all documents have been read. */
  readonly topology = new CurrentTopology(new Topology(0, []));
  #addresses: ReadonlyMap<string, PeerEndpoint> = new Map();
  readonly #checkpoints: Checkpoints;
  #member: SetMember | undefined = undefined;
  #term: WriterTerm | undefined = undefined;
  #forkedLog: ForkedLog | undefined = undefined;
  #notices: ArchiveNotices | undefined = undefined;
  /** The set has been retired. Its member only has to end. */
  #isRetired = false;
  #isAskingFate = false;
  #hasComplained = false;
  #document: ReplicaSetDocument | undefined = undefined;
  #isStopped = false;

  private constructor(
    options: ClusterNodeOptions,
    joined: JoinedCluster,
    log: StoreLog,
    stamps: Stamps,
  ) {
    const { nodeId, incarnation } = joined.file.state;
    const { clock, logger, address, bootId } = options;
    const node: NodeDocument = { format: 1, id: nodeId, incarnation, bootId, ...address };
    this.orphan = this.#newOrphan(options, { joined, log, node });
    const { coordinator } = this.orphan;
    this.#options = { ...options, coordinator };
    this.#joined = joined;
    this.#log = log;
    this.#stamps = stamps;
    this.aside = new SetAside(options.fileSystem, options.directory);
    this.topology.setMode(joined.mode);
    this.#peers = options.openPeerPort(this.identity);
    this.readIndex = new ReadIndexPort({
      peers: this.#peers,
      member: () => this.member,
      random: options.random,
    });
    const logFormat = () => log.format;
    this.#gate = new FormatGate({ nodeId, topology: this.topology, logger, logFormat });
    this.#checkpoints = this.#newCheckpoints();
    this.#predecessors = new Predecessors({
      coordinator,
      clock,
      logger,
      isRegistered: () => this.isRegistered,
      onFatal: (error) => options.events.onFatal(error),
    });
    this.#reader = this.#newReader(node);
    this.candidacy = new Candidacy({
      clock,
      logger,
      topology: this.topology,
      preference: options.preference,
      onPriority: () => this.#registration.announce(),
    });
    this.spreader = this.#newSpreader();
    this.#registration = this.#newRegistration(node);
    void this.#registration.admitted.then(() => this.#showPeers());
    const parts = { coordinator, clock, nodeId, topology: this.topology };
    const configured = options.shape.mode ?? "sharded";
    this.#databaseCount =
      options.databases &&
      new DatabaseCount({ coordinator, clock, logger, ...options.databases }, joined.databases);
    this.#modeFollower = new ModeFollower({
      ...parts,
      logger,
      clusterId: joined.clusterId,
      configured,
      onDocument: (known) => this.#databaseCount?.take(known),
    });
    this.#modeChange = new ModeChange({ ...parts, follower: this.#modeFollower });
    this.commands = new OperatorCommands({
      coordinator,
      logger,
      node: this,
      modeChange: this.#modeChange,
      search: () => (this.#isSeeking ? this.#formation : undefined),
    });
    this.#formation = this.#seekSet();
  }

  /** Throws StartupError if the directory must not take part in the cluster. */
  static start(options: ClusterNodeOptions): Promise<ClusterNode> {
    return openOrSetAside(options, () => ClusterNode.#open(options));
  }

  static async #open(options: ClusterNodeOptions): Promise<ClusterNode> {
    const { coordinator, fileSystem, directory, clock, bootId, random } = options;
    const isExposed = options.store.syncPolicy !== "always";
    const stamps = await requireOwnStore(options);
    const joined = await joinCluster({
      coordinator,
      fileSystem,
      directory,
      clock,
      logger: options.logger,
      random,
      conditions: { bootId, isExposed },
      shape: options.shape,
      slotHash: options.store.slotHash,
      founderLog: options.founderLog,
      configuredUsers: options.configuredUsers,
      secrets: options.secrets,
      checkPeers: options.checkPeers,
      segmentBytes: options.store.segmentBytes,
      segmentBytesMax: segmentBytesMaxOf(options.store),
    });
    let node: ClusterNode | undefined;
    const onCommitted = (): void => {
      options.store.onCommitted();
      node?.mover?.onCommitted();
    };
    const logOptions: StoreLogOptions = {
      ...options.store,
      onCommitted,
      fileSystem,
      directory,
      clock,
      scrubbedFiles: options.store.scrubbedFiles && {
        ...options.store.scrubbedFiles,
        MEMBER: () => joined.file.repair(options.events.onFatal),
      },
      random: joined.storeRandom,
      segmentBytes: joined.segmentBytes,
      unitBytesMax: unitBytesMaxOf(options.store.unitBytesMax ?? 0, joined.segmentBytes),
      marksFrom: joined.file.state.marksFrom ?? Number.POSITIVE_INFINITY,
      replication: {
        commitIndex: 0,
        get retainBytesMax() {
          return options.retainBytesMax();
        },
      },
    };
    const log = await stamps.around(joined.file.state.incarnation, () => StoreLog.open(logOptions));
    // Recovery has synced everything that the last process had left unsynced.
    if (joined.file.state.isExposed !== isExposed) await joined.file.setExposed(isExposed);
    const progress = () => log.store.log.writtenIndex + joined.file.state.promise.epoch;
    stamps.follow(progress, options.events.onFatal);
    node = new ClusterNode(options, joined, log, stamps);
    return node;
  }

  get identity(): NodeIdentity {
    const { nodeId, incarnation } = this.#joined.file.state;
    return { clusterId: this.#joined.clusterId, nodeId, incarnation };
  }

  /** The store is another object after each step-down and after the installation of a checkpoint. */
  get store(): Store {
    return this.#log.store;
  }

  /** The id of the set whose data is in the directory, even if the node is not in that set; empty if there is no data. */
  get formerSetId(): string {
    return this.#joined.file.state.setId;
  }

  /** Undefined until the node has found its set, and after that has been retired. */
  get member(): SetMember | undefined {
    return this.#isRetired ? undefined : this.#member;
  }

  /** Undefined in the same cases as `member`. */
  get mover(): SlotMover | undefined {
    return this.#isRetired ? undefined : this.#term?.mover;
  }

  /** Requests for moves between any sets. */
  get moveRequests(): MoveRequests {
    const newId = () => Buffer.from(this.#options.random(MOVE_ID_BYTES)).toString("hex");
    const { coordinator, moves } = this.#options;
    const { slotsPerMove } = moves;
    return new MoveRequests({ coordinator, newId, slotsPerMove, gate: this.#gate });
  }

  /** The document of the node's set, as last read. */
  get document(): ReplicaSetDocument | undefined {
    return this.#document;
  }

  /** True if this node is known to have no part in a replica set, and no set waits for it. */
  get isSpare(): boolean {
    return this.#isRetired || (this.#isSeeking && this.#formation.isSpare);
  }

  /** Resolves when this process is known to be the node, and not a copy of it. */
  get admitted(): Promise<void> {
    return this.#registration.admitted;
  }

  get isRegistered(): boolean {
    return this.#registration.isRegistered;
  }

  /** What the node has found wrong with its set's data or with the metadata, each with what to do. */
  get findings(): DataFindings {
    const outdated = this.member?.doubt.isOutdated === true ? OUTDATED : undefined;
    const forked = this.#isRetired ? undefined : this.#forkedLog?.finding;
    return { lostWrites: forked, olderDirectory: outdated, olderMetadata: this.orphan.finding };
  }

  get checkpoints(): CheckpointStatus {
    return this.#checkpoints.status;
  }

  /** Hands over the writer role, and waits for the successor. Returns false if this node has none, or no member can take it. */
  handOver(successor?: string): Promise<boolean> {
    const member = this.#member;
    if (member?.isServing !== true) return Promise.resolve(false);
    return this.#term!.handOver(member, successor);
  }

  /** Stops the node and syncs everything. REQUIRES: nothing runs on the store. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#registration.stop();
    this.candidacy.withdraw();
    this.spreader.stop();
    this.#predecessors.stop();
    this.#modeFollower.stop();
    this.#databaseCount?.stop();
    this.#founding?.stop();
    this.#formation.stop();
    this.#term?.end();
    this.#notices?.stop();
    this.#reader.stop();
    await this.#checkpoints.closeSender();
    const isAtRest = this.#member?.stop();
    this.#log.letGo();
    await isAtRest;
    await this.#checkpoints.close();
    await this.#options.coordinator.close();
    await this.orphan.stop();
    await this.#log.close();
    await this.#joined.file.setExposed(false);
    await this.#stamps.stop();
  }

  #newOrphan(options: ClusterNodeOptions, parts: Pick<OrphanOptions, "joined" | "log" | "node">) {
    return new Orphan({
      ...options,
      ...parts,
      topology: this.topology,
      databases: options.databases?.configured,
      member: () => this.#member,
      onFatal: (error) => options.events.onFatal(error),
    });
  }

  #newReader(node: NodeDocument): TopologyReader {
    const { coordinator, clock, logger } = this.#options;
    return new TopologyReader({
      coordinator,
      clock,
      logger,
      node,
      topology: this.topology,
      onAddresses: (addresses) => {
        this.#addresses = addresses;
        this.#showPeers();
      },
      onPredecessors: (nodeIds) => this.#predecessors.update(nodeIds),
    });
  }

  #newSpreader(): Spreader {
    const { coordinator, clock, logger, spreading = { isOn: () => false } } = this.#options;
    return new Spreader({
      ...spreading,
      coordinator,
      clock,
      logger,
      nodeId: this.identity.nodeId,
      topology: this.topology,
      isBusy: () => this.mover?.isResting !== true || this.checkpoints.sending !== undefined,
    });
  }

  #newRegistration(node: NodeDocument): Registration {
    const { coordinator, clock, logger, place, sentinelPort } = this.#options;
    const { events, fileSystem, directory } = this.#options;
    return new Registration({
      coordinator,
      clock,
      logger,
      node,
      place,
      sentinelPort,
      priority: () => this.candidacy.priority,
      setId: this.formerSetId,
      standing: () => this.#copyStanding(),
      newNonce: () => this.#newNonce(),
      onRival: () => events.onFatal(markAsCopy(fileSystem, directory)),
    });
  }

  #copyStanding(): CopyStanding | undefined {
    if (this.formerSetId === "" || this.#isRetired) return undefined;
    const member = this.#member;
    if (member === undefined) {
      const { runs, last } = this.#log.standing;
      return { last: new EpochTable(runs, last).last, state: "unproven" };
    }
    const { lastPosition: last, doubt } = member;
    if (doubt.isProven)
      return { last, state: member.isServing || member.hearsWriter ? "working" : "proven" };
    const hasOthers = this.#document?.members.some(({ nodeId }) => this.#isOtherPresent(nodeId));
    return { last, state: doubt.isDeaf && hasOthers === true ? "deaf" : "unproven" };
  }

  #isOtherPresent(nodeId: string): boolean {
    const node = this.topology.value.layout.nodes.get(nodeId);
    return nodeId !== this.identity.nodeId && node?.isPresent === true;
  }

  #replicationOptions(): ReplicationOptions {
    const { nodeId } = this.identity;
    return {
      ...this.#options.replication,
      placeOf: (id) => this.topology.value.layout.nodes.get(id),
      isPresent: (id) => this.#isOtherPresent(id),
      isMute: () => this.candidacy.isMute,
      priorityOf: (id) =>
        id === nodeId ? this.candidacy.priority : this.topology.value.priorityOf(id),
    };
  }

  #newCheckpoints(): Checkpoints {
    const options = this.#options;
    const { clock, logger } = options;
    return new Checkpoints({
      clock,
      logger,
      log: this.#log,
      peers: this.#peers,
      gate: this.#gate,
      member: () => this.#member,
      fileSystem: options.fileSystem,
      directory: options.directory,
      pace: options.checkpoints,
      spareDiskBytes: () => options.store.minFreeDiskBytes(),
      onOffer: () => options.archive?.hurry(),
      mayDropData: (epoch) => this.mayDropData(epoch),
      mayLeave: () => this.#mayLeave,
      otherMembers: () => this.#otherMembers,
      random: (bytes) => options.random(bytes),
      onFatal: (error) => options.events.onFatal(error),
    });
  }

  /** Empty unless this node is a member, too. */
  get #otherMembers(): string[] {
    const members = this.document?.members ?? [];
    if (!isListed(members, this.identity)) return [];
    return members.map(({ nodeId }) => nodeId).filter((id) => id !== this.identity.nodeId);
  }

  get #mayLeave(): boolean {
    const { document, member } = this;
    if (document === undefined || member === undefined) return false;
    const { value } = this.topology;
    const sound = this.#presentNodes.filter((id) => value.priorityOf(id) !== LAST_RESORT);
    return mayLeaveForCopy({ document, sound, hearsQuorum: member.hearsQuorum });
  }

  /** The other nodes that have a session with the coordinator; empty if that is not known. */
  get #presentNodes(): string[] {
    const { topology } = this;
    const isKnown = this.#options.coordinator.session.state === "connected" && !topology.isLost;
    return isKnown ? topology.value.othersThan(this.identity.nodeId).map(({ id }) => id) : [];
  }

  /** Returns true if the set is seen to work without this node, under the writer of `epoch` (old-copy.ts). */
  mayDropData(epoch: number): boolean {
    const { document, member } = this;
    if (document === undefined || member === undefined) return false;
    const { nodeId } = this.identity;
    const present = this.#presentNodes;
    return mayDropOldCopy({ nodeId, epoch, document, present, hearsQuorum: member.hearsQuorum });
  }

  #newNonce(): string {
    return Buffer.from(this.#options.random(NONCE_BYTES)).toString("hex");
  }

  #seekSet(): Formation {
    const { coordinator, clock, logger, shape, moves, events } = this.#options;
    const { clusterId, nodeId, incarnation } = this.identity;
    this.#isSeeking = true;
    return new Formation({
      coordinator,
      clock,
      logger,
      shape,
      clusterId,
      node: { nodeId, incarnation },
      reader: this.#reader,
      topology: this.topology,
      formerSet: this.formerSetId,
      spreadWaitMs: () => this.#options.spreadWaitMs?.() ?? 0,
      formsMoreSets: () => moves.rebalances(),
      onSet: (setId) => {
        this.#isSeeking = false;
        if (this.#member === undefined) this.#enter(setId).catch(events.onFatal);
      },
    });
  }

  /**
   * Announces the set to the other nodes, then notes it in the directory, and joins it last: both must be known before the
   * log can have a frame of the set.
   */
  async #enter(setId: string): Promise<void> {
    this.#founding = this.#newFounding(setId);
    await this.#registration.enter(setId);
    await this.#joined.file.enter(setId);
    this.#join(setId);
  }

  #newFounding(setId: string): Founding | undefined {
    const set = this.#reader.sets?.find(({ document }) => document.id === setId)?.document;
    const isEmpty = this.formerSetId === "" && this.store.log.writtenIndex === 0;
    // A set that this node has just formed may not have been read yet.
    const isMember =
      set === undefined || set.members.some(({ nodeId }) => nodeId === this.identity.nodeId);
    if (!isEmpty || !isMember) return undefined;
    const { clock } = this.#options;
    return new Founding({ clock, setId, topology: this.topology, store: () => this.store });
  }

  #join(setId: string): void {
    if (this.#isStopped) return;
    const { clock, logger } = this.#options;
    const { file } = this.#joined;
    const { nodeId, incarnation, promise } = file.state;
    const term = this.#newTerm(setId);
    this.#term = term;
    const forkedLog = new ForkedLog({
      ...this.#options,
      setId,
      member: () => member,
      isStopped: () => this.#isStopped || this.#isRetired,
    });
    this.#forkedLog = forkedLog;
    const origin = this.#registration.hasMoved ? "moved" : "restarted";
    const member: SetMember = new SetMember({
      nodeId,
      incarnation,
      setId,
      promise,
      origin: promise.epoch === 0 ? undefined : origin,
      replication: this.#replicationOptions(),
      log: this.#log,
      coordinator: this.#modeFollower.guard(),
      peers: this.#gate.guard(this.#peers),
      clock,
      logger,
      newClaimId: () => this.#newNonce(),
      persist: (next) => file.persist(next),
      declines: (append) => this.#checkpoints.declines(append),
      isCopying: () => this.#checkpoints.status.receiving !== undefined,
      events: this.#memberEvents(setId, term, forkedLog),
    });
    this.#member = member;
    this.#connect(member, term.mover);
  }

  #memberEvents(setId: string, term: WriterTerm, forkedLog: ForkedLog): SetMemberEvents {
    const { events } = this.#options;
    return {
      ...events,
      onServe: (epoch) => {
        term.begin(this.#member!, epoch);
        this.#founding?.look();
        events.onServe(epoch);
      },
      onUnfit: (epoch) => this.candidacy.beginTerm(this.#member!, epoch),
      onFollow: () => {
        // A copy may inherit lost keys. Its writer would hand over to this node before the next look at the disk.
        if (this.store.housekeeping.health.hasLostKeys) this.candidacy.report("corrupt disk", true);
        events.onFollow();
      },
      onPause: () => {
        term.onPause();
        events.onPause();
      },
      onResume: () => {
        term.onResume();
        events.onResume();
      },
      onStepDown: () => term.stepDown(() => events.onStepDown()),
      onDocument: (document, version) => this.#onDocument(document, version),
      onDocumentMissing: () => {
        this.#onDocumentMissing(setId).catch(events.onFatal);
      },
      onFork: () => {
        forkedLog.onFork().catch(events.onFatal);
      },
      onCheckpointNeeded: (nodeId) => this.#checkpoints.offer(nodeId),
    };
  }

  /** Hands the messages of other nodes to their receivers. */
  #connect(member: SetMember, mover: SlotMover): void {
    const { clock, logger, archive } = this.#options;
    const notices = new ArchiveNotices({
      clock,
      logger,
      archive,
      member,
      nodeId: this.identity.nodeId,
      topology: this.topology,
      links: this.#peers,
    });
    this.#notices = notices;
    this.#peers.start({
      receive: (from, message, frames) => {
        if (!this.readIndex.receive(from, message)) member.receive(from, message, frames);
      },
      onLink: (node, isUp) => member.onLink(node, isUp),
      onRoom: (node) => member.onRoom(node),
      receiveBulk: (from, parts) => this.#checkpoints.receive(from, parts),
      receiveMove: (from, head, records) => mover.receive(from, head, records),
      receiveNotice: (notice) => notices.receive(notice),
    });
  }

  #newTerm(setId: string): WriterTerm {
    const { coordinator, clock, logger, replication, moves, archive, events } = this.#options;
    const { clusterId, nodeId } = this.identity;
    return new WriterTerm({
      clusterId,
      setId,
      nodeId,
      coordinator,
      clock,
      logger,
      replication,
      moves,
      archive,
      topology: this.topology,
      log: this.#log,
      links: this.#peers,
      gate: this.#gate,
      requests: this.moveRequests,
      reader: this.#reader,
      modeChange: this.#modeChange,
      candidacy: this.candidacy,
      spreader: this.spreader,
      checkpoints: this.#checkpoints,
      document: () => this.#document,
      isStopped: () => this.#isStopped,
      onFatal: (error) => events.onFatal(error),
    });
  }

  /**
   * Finds out whether the set was retired or its document was lost. Called each time that the member does not find the
   * document.
   */
  async #onDocumentMissing(setId: string): Promise<void> {
    if (this.#isAskingFate || this.#isRetired) return;
    const { coordinator, logger } = this.#options;
    this.#isAskingFate = true;
    const fate = await fateOfSet(coordinator, this.#joined.clusterId, setId);
    this.#isAskingFate = false;
    if (this.#isStopped) return;
    if (fate === "retired") this.#retire(setId);
    if (fate !== "lost" || this.#hasComplained) return;
    this.#hasComplained = true;
    logger.error({ set: setId }, LOST);
  }

  /** Leaves the retired set. The node is then a spare; the data on its disk stays. */
  #retire(setId: string): void {
    this.#options.logger.warn({ set: setId }, RETIRED);
    this.#isRetired = true;
    this.#formation.stop();
    this.#term?.end();
    this.#notices?.stop();
    this.#document = undefined;
    this.#reader.forgetOwnSet();
    this.#member?.retire();
    this.#showPeers();
  }

  #onDocument(document: ReplicaSetDocument, version: number): void {
    this.#document = document;
    this.#noteMembership(document);
    this.candidacy.onDocument(document);
    const isInSet = setOf([document], this.identity.nodeId) !== undefined;
    // The node was removed from its set while it was away.
    if (!isInSet && !this.#isSeeking && !this.commands.isLeaving) this.#formation = this.#seekSet();
    this.#reader.noteOwnSet(document, version);
    this.#term?.onDocument(document, version);
    this.#showPeers();
    const { coordinator, logger, events } = this.#options;
    const known = { document, version };
    goOnAlone({ coordinator, logger }, known, this.identity).catch(events.onFatal);
    events.onDocument(document, version);
  }

  #noteMembership({ members }: ReplicaSetDocument): void {
    const next = this.store.log.writtenIndex + 1;
    const marksFrom = isListed(members, this.identity) ? next : null;
    this.#joined.file.setMarksFrom(marksFrom).catch(this.#options.events.onFatal);
  }

  #showPeers(): void {
    // If this is a copy of another node's directory, its links would replace that node's.
    if (!this.#registration.isAdmitted) return;
    const { members = [], learners = [] } = this.#document ?? {};
    const ofSet = new Set([...members, ...learners].map(({ nodeId }) => nodeId));
    const peers = new Map<string, PeerAddress>();
    const present = new Set(
      this.topology.value.othersThan(this.identity.nodeId).map(({ id }) => id),
    );
    for (const [nodeId, endpoint] of this.#addresses)
      peers.set(nodeId, {
        ...endpoint,
        isOfSet: ofSet.has(nodeId),
        isAbsent: !present.has(nodeId),
      });
    this.#peers.setPeers(peers);
  }
}
