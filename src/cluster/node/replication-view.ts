/** Shows replication to clients and operators. It combines the state of the node's member, its set's document and the topology. */
import type { Clock } from "../../base/clock.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import type { ReplicaSetDocument } from "../coordination/documents.ts";
import type { CurrentTopology } from "../current-topology.ts";
import { type Audience, hostFor, OPERATORS, portFor } from "../endpoint.ts";
import type { SetMember } from "../member/set-member.ts";
import type { MemberStatus, PeerStatus } from "../replication/member-status.ts";
import type { ReplicationOptions } from "../replication/options.ts";
import type {
  CheckpointStatus,
  CommitTrialStatus,
  DataFindings,
  EnsembleStatus,
  LinksStatus,
  Outage,
  ReplicaStatus,
  Replication,
  ReplicationStatus,
  Shortfall,
  WriterLink,
} from "../replication-status.ts";
import { nodesOf } from "../topology.ts";

/** Longer than a failover, during which a replica may wait for the last frames. */
const LAG_MS_MAX = 3000;

export interface ReplicationViewOptions {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly coordinator: Pick<Coordinator, "session">;
  readonly topology: CurrentTopology;
  readonly replication: Pick<ReplicationOptions, "suspicionMs" | "lossMs">;
  /** Undefined until the node is in a set. */
  member(): WatchedMember | undefined;
  document(): ReplicaSetDocument | undefined;
  checkpoints(): CheckpointStatus;
  /** Returns true if the node is known to have no part in a set, and no set waits for it. */
  isSpare(): boolean;
  readonly ensemble?: EnsembleStatus | undefined;
  outage?(): Outage;
  findings?(): DataFindings;
  changingSets?(): readonly string[];
  links?(): LinksStatus;
  commitTrial?(): CommitTrialStatus | undefined;
}

export type WatchedMember = Pick<
  SetMember,
  "status" | "isServing" | "hearsWriter" | "countHolders" | "onProgress" | "lastIndex"
> &
  Partial<Pick<SetMember, "fork">>;

export class ReplicationView implements Replication {
  readonly #options: ReplicationViewOptions;
  readonly #listeners = new Set<() => void>();

  constructor(options: ReplicationViewOptions) {
    this.#options = options;
  }

  get isServing(): boolean {
    return this.#options.member()?.isServing === true;
  }

  get hearsWriter(): boolean {
    return this.#options.member()?.hearsWriter === true;
  }

  get isEmpty(): boolean {
    return this.#options.member()?.lastIndex === 0;
  }

  get ensemble(): EnsembleStatus | undefined {
    return this.#options.ensemble;
  }

  links(): LinksStatus | undefined {
    return this.#options.links?.();
  }

  commitTrial(): CommitTrialStatus | undefined {
    return this.#options.commitTrial?.();
  }

  outage(): Outage | undefined {
    return this.#options.outage?.();
  }

  changingSets(): readonly string[] {
    return this.#options.changingSets?.() ?? [];
  }

  findings(): DataFindings {
    return this.#options.findings?.() ?? {};
  }

  countHolders(index: number): number {
    return this.#options.member()?.countHolders(index) ?? 0;
  }

  onProgress(listener: () => void): () => void {
    this.#listeners.add(listener);
    this.#listen();
    return () => {
      this.#listeners.delete(listener);
      this.#listen();
    };
  }

  status(audience = OPERATORS): ReplicationStatus {
    const { member, document, coordinator } = this.#options;
    const own = member();
    const set = document();
    const coordination = coordinator.session.state;
    const checkpoints = this.#options.checkpoints();
    const isSpare = this.#options.isSpare();
    if (own === undefined || set === undefined) {
      const isUnneeded = isSpare && !this.#hasAddressInSet;
      return { ...SPARE, coordination, shortfall: isUnneeded ? undefined : "seeking" };
    }
    const status = own.status();
    const { role, phase, epoch, admission, takeovers } = status;
    const { writeQuorum, replicationFactor, members, learners } = set;
    return {
      setId: set.id,
      role,
      phase: phase ?? "",
      isServing: own.isServing,
      epoch,
      admission: own.isServing ? admission : "not-writer",
      writer: this.#writerLink(status, audience),
      isSyncing: !status.isComplete || checkpoints.receiving !== undefined,
      shortfall: isSpare ? undefined : this.#shortfall(status, set),
      checkpoints,
      commitIndex: status.commit,
      durableIndex: status.durable,
      lastIndex: status.last,
      members: members.length,
      learners: learners.length,
      writeQuorum,
      replicationFactor,
      replicas: status.peers.map((peer) => this.#replica(peer, set, audience)),
      coordination,
      takeovers,
    };
  }

  #shortfall({ isMember, lagMs }: MemberStatus, set: ReplicaSetDocument): Shortfall | undefined {
    if (this.#options.member()?.fork !== undefined) return "forked";
    if (lagMs === Number.POSITIVE_INFINITY) return "unheard";
    if (lagMs > LAG_MS_MAX) return "behind";
    // A node that was replaced while it was away stays a learner until a member is lost.
    const isLearner = set.learners.some(({ nodeId }) => nodeId === this.#options.nodeId);
    return isMember || (isLearner && this.#isComplete(set)) ? undefined : "learner";
  }

  /** An emptied node finds its former self in a set until that one's session has ended. */
  get #hasAddressInSet(): boolean {
    const topology = this.#options.topology.value;
    const own = topology.nodeOf(this.#options.nodeId);
    if (own === undefined) return false;
    const others = topology.sets.flatMap(nodesOf).filter(({ id }) => id !== own.id);
    return others.some(
      ({ host, peerPort, health }) =>
        health !== "fail" && host === own.host && peerPort === own.peerPort,
    );
  }

  /** A member that has failed is still listed until the writer counts it as lost. */
  #isComplete({ members, replicationFactor }: ReplicaSetDocument): boolean {
    const topology = this.#options.topology.value;
    const present = members.filter(({ nodeId }) => topology.nodeOf(nodeId)?.health === "online");
    return present.length >= replicationFactor;
  }

  #writerLink(status: MemberStatus, audience: Audience): WriterLink | undefined {
    const { writer: nodeId, writerHeardMs, isWriterGone } = status;
    if (nodeId === undefined || nodeId === this.#options.nodeId) return undefined;
    const heardMsAgo = this.#since(writerHeardMs);
    const isHeard = heardMsAgo >= 0 && heardMsAgo <= this.#options.replication.suspicionMs;
    return {
      nodeId,
      ...this.#addressOf(nodeId, audience),
      isUp: isHeard && !isWriterGone,
      heardMsAgo,
    };
  }

  #replica(peer: PeerStatus, set: ReplicaSetDocument, audience: Audience): ReplicaStatus {
    const { nodeId, matched, durable } = peer;
    const heardMsAgo = this.#since(peer.lastHeardMs);
    const isHeard = heardMsAgo >= 0 && heardMsAgo <= this.#options.replication.lossMs;
    const here = peer.state === "checkpoint" ? "checkpoint" : "online";
    return {
      nodeId,
      ...this.#addressOf(nodeId, audience),
      matched,
      durable,
      heardMsAgo,
      isMember: set.members.some((each) => each.nodeId === nodeId),
      state: isHeard ? here : "offline",
    };
  }

  #since(thenMs: number): number {
    if (thenMs === Number.NEGATIVE_INFINITY) return -1;
    return Math.max(0, this.#options.clock.monotonicMs() - thenMs);
  }

  #addressOf(nodeId: string, audience: Audience): { host: string; port: number } {
    const set = this.#options.topology.value.setOf(nodeId);
    const nodes = set === undefined ? [] : [set.writer, ...set.replicas];
    const node = nodes.find((each) => each?.id === nodeId);
    if (node === undefined) return { host: "", port: 0 };
    return { host: hostFor(node, audience), port: portFor(node, audience) };
  }

  /** Listens to the member only while there are listeners here, since acknowledgements are frequent. */
  #listen(): void {
    const member = this.#options.member();
    if (member === undefined) return;
    member.onProgress = this.#listeners.size === 0 ? undefined : this.#tell;
  }

  readonly #tell = (): void => {
    for (const listener of [...this.#listeners]) listener();
  };
}

const SPARE: Omit<ReplicationStatus, "coordination"> = {
  setId: "",
  role: "spare",
  phase: "",
  isServing: false,
  admission: "not-writer",
  epoch: 0,
  writer: undefined,
  isSyncing: false,
  checkpoints: { sending: undefined, receiving: undefined },
  commitIndex: 0,
  durableIndex: 0,
  lastIndex: 0,
  members: 0,
  learners: 0,
  writeQuorum: 0,
  replicationFactor: 0,
  replicas: [],
  takeovers: { handovers: 0, failovers: 0 },
};
