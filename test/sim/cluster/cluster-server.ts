/**
 * A node of a cluster in the simulator: production's ClusterNode, Store and Server on a simulated disk, clock and
 * network, put together as src/app/cluster/cluster-server.ts does it.
 *
 *     clients ══ client-port.ts ══► Server ─► router ─┬─► store ◄── ClusterNode ══ sim-peer-port.ts ══ other nodes
 *                                                     └─► PeerForwarding ══ forward-transport.ts ══ other nodes
 */

import { SetBackup } from "../../../src/app/node/set-backup.ts";
import { NodeUsers } from "../../../src/app/node/stored-users.ts";
import type { Archiver } from "../../../src/backup/archiver/archiver.ts";
import type { Logger } from "../../../src/base/logger.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import type { SlotHash } from "../../../src/base/slots/slot.ts";
import type { ReplicaSetDocument } from "../../../src/cluster/coordination/documents.ts";
import { MemoryCoordinator } from "../../../src/cluster/coordination/memory-coordinator.ts";
import type { MemoryEnsemble } from "../../../src/cluster/coordination/memory-ensemble.ts";
import type { SetShape } from "../../../src/cluster/formation/placement.ts";
import { SickDiskWatch } from "../../../src/cluster/leadership/sick-disk.ts";
import { StepDownPolicy } from "../../../src/cluster/leadership/step-down-policy.ts";
import type { SetMember } from "../../../src/cluster/member/set-member.ts";
import {
  ClusterNode,
  type ClusterNodeOptions,
  type NodeIdentity,
} from "../../../src/cluster/node/cluster-node.ts";
import { ReplicationView } from "../../../src/cluster/node/replication-view.ts";
import type { ReplicationOptions } from "../../../src/cluster/replication/options.ts";
import { Config } from "../../../src/config/config.ts";
import type { Users } from "../../../src/execution/access/users.ts";
import type { Client } from "../../../src/execution/client.ts";
import { TAKES_LONG } from "../../../src/execution/command-steps.ts";
import type { Authority } from "../../../src/execution/node-authority.ts";
import type { CommandSpec } from "../../../src/execution/table/command-table.ts";
import type { Forwarder, RoutedNode } from "../../../src/routing/forward-unit.ts";
import { openIndexes } from "../../../src/search/index/indexes.ts";
import { PeerForwarding } from "../../../src/server/peers/peer-forwarding.ts";
import type { PeerLink } from "../../../src/server/peers/peer-link.ts";
import { Server } from "../../../src/server/server.ts";
import type { SyncPolicy } from "../../../src/store/log/commit-pipeline.ts";
import type { Store } from "../../../src/store/store.ts";
import { memorySpill } from "../../support/memory-spill.ts";
import { openStore } from "../../support/store-parts.ts";
import { simulatedPool } from "../executor.ts";
import type { Life } from "../process.ts";
import type { StoreShape } from "../swarm.ts";
import { listenOn } from "./client-port.ts";
import { DATABASE_COUNT } from "./cluster-protocol.ts";
import type { ClusterSwarm, SwarmMovePace } from "./cluster-swarm.ts";
import { ForwardTransport } from "./forward-transport.ts";
import { SIM_MEMORY, simHost } from "./sim-host.ts";
import { SimPeerPort } from "./sim-peer-port.ts";
import { contentsOf, look, type NodeContents } from "./store-contents.ts";

/** Who watches over what nodes do. */
export interface ServerObserver {
  onServe(server: ClusterServer, epoch: number): void;
  onCommitted(server: ClusterServer): void;
  /** A read is about to be answered under a lease. */
  onLeaseRead(server: ClusterServer): void;
  onDocument(document: ReplicaSetDocument): void;
  /** A command has run that may be answered. */
  onAnswer(server: ClusterServer, slot: number): void;
}

export interface ServerOptions {
  readonly ensemble: MemoryEnsemble;
  /** The address that the node announces. */
  readonly host: string;
  readonly syncPolicy: SyncPolicy;
  readonly shape: SetShape;
  readonly slotHash: SlotHash;
  readonly endsInDoubt: boolean;
  readonly quorumTimeoutMs?: number | undefined;
  readonly holdsUnits: boolean;
  readonly hasUsers: boolean;
  readonly triesLinks: boolean;
  readonly spreadsPrimaries: boolean;
  /** The version of dkv that other nodes take this one for. */
  readonly version: string;
  readonly storeShape: StoreShape;
  readonly replication: ReplicationOptions;
  readonly retainBytesMax: number;
  /** For what is forwarded to other nodes. */
  readonly forwardMs: number;
  /** Whether spares form one more set. */
  readonly rebalances: boolean;
  readonly slotsPerMove: number;
  readonly movePace?: SwarmMovePace | undefined;
  readonly smallDisks?: ClusterSwarm["smallDisks"] | undefined;
  readonly sickDisks?: ClusterSwarm["sickDisks"] | undefined;
  /** Of the kernel: another one after a loss of power. */
  readonly bootId: string;
  readonly observer: ServerObserver;
  /** Undefined without a backup. */
  readonly archiver: Archiver | undefined;
  readonly logger: Logger;
}

/** Short, so that handovers fall among the faults. */
const SPREAD_TIMES = { steadyMs: 50, turnMs: 300, cooldownMs: 1000 };
export const DIRECTORY = "/data";
const KIB = 1024;
const CHUNK_BYTES = 8 * KIB;
const STEP_MICROS = 200;
const FREE_BYTES_MIN = 64 * KIB;
const LARGE_BYTES = 1024 * KIB;
const UNIT_BYTES = 2048 * KIB;
const SESSION_MS = 4000;
const RECONNECT_MS = 50;
/** Owners defer units behind almost any reply, and with a few units unanswered. */
const DEFERS_OFTEN = { creditBytes: 8, crowdedBytes: 4 * KIB };
/** Most requests and many replies pass in pieces. */
const CUTS_OFTEN = { wholeBytesMax: 12 };
const RUN_ID = "0".repeat(40);
/** What must hold is over sooner with a short wait for the quorum. */
export const QUORUM_TIMEOUT_MS = 1000;
const ARGUMENTS = "--bind 127.0.0.1 --maxmemory 256mb".split(" ");
const USERS = ["--user", "default on nopass ~* &* +@all -latency"];
const USERS_TIMEOUT_MS = 1000;

export class ClusterServer {
  readonly #life: Life;
  readonly #options: ServerOptions;
  readonly #account = new MemoryAccount(8 * LARGE_BYTES);
  #node!: ClusterNode;
  #server: Server | undefined = undefined;
  #transport!: ForwardTransport;
  #port!: SimPeerPort;
  #forwarding!: PeerForwarding;
  coordinator!: MemoryCoordinator;
  /** Units forwarded, by session; those of a watch go by a number of its own, and are not among them. */
  readonly #forwards = new Map<number, number>();
  /** How often this life has become a writer. */
  termCount = 0;
  /** Questions for the outcomes of writes that other nodes have asked here. */
  questionCount = 0;
  /** While set, all slots count as held here, so commands wait before they run. */
  #parking: PromiseWithResolvers<void> | undefined = undefined;

  private constructor(life: Life, options: ServerOptions) {
    this.#life = life;
    this.#options = options;
  }

  static async boot(life: Life, options: ServerOptions): Promise<ClusterServer> {
    const server = new ClusterServer(life, options);
    await server.#start();
    return server;
  }

  async #start(): Promise<void> {
    const life = this.#life;
    const { clock, random, fileSystem } = life;
    const { ensemble, logger, shape, replication, retainBytesMax, bootId } = this.#options;
    const { observer, rebalances, slotsPerMove, slotHash, version, hasUsers } = this.#options;
    const { archiver, movePace, smallDisks } = this.#options;
    const coordinator = new MemoryCoordinator(ensemble, {
      clock,
      sessionTimeoutMs: SESSION_MS,
      latencyMs: () => random.exponential(1),
      reconnectMs: () => random.exponential(RECONNECT_MS),
    });
    this.coordinator = coordinator;
    this.#node = await ClusterNode.start({
      ...{ coordinator, fileSystem, clock, logger, shape, replication },
      retainBytesMax: () => retainBytesMax,
      spreading: { isOn: () => this.#options.spreadsPrimaries, times: SPREAD_TIMES },
      ...{ directory: DIRECTORY, bootId, store: { ...this.#storeOptions(), slotHash } },
      address: { host: this.#options.host, port: 1, peerPort: 1, hostname: "", version },
      random: (count) => random.bytes(count),
      checkpoints: {
        bytesPerSecond: () => smallDisks?.copyBytesPerSecond ?? 0,
        chunkBytes: CHUNK_BYTES,
      },
      moves: {
        bytesPerSecond: () => movePace?.bytesPerSecond ?? 0,
        receivedBytesPerSecond: () => movePace?.receivedBytesPerSecond ?? 0,
        pieceBytesMax: movePace?.pieceBytesMax,
        rebalances: () => rebalances,
        slotsPerMove,
      },
      archive:
        archiver && new SetBackup({ archiver, coordinator: () => this.#guarded, clock, logger }),
      openPeerPort: ({ nodeId }) => this.#openPeerPort(nodeId),
      events: {
        onServe: (epoch) => {
          this.termCount++;
          observer.onServe(this, epoch);
        },
        onPause: () => this.#server?.setHandingOver(true),
        onResume: () => this.#server?.setHandingOver(false),
        isSettled: () => this.#server?.isSettled ?? true,
        onStepDown: () => {
          if (archiver?.status.isArchiving) life.exit(new Error("a deposed writer still archives"));
          return this.#server!.suspend();
        },
        onFollow: () => this.#server!.resume(this.store),
        onDocument: (document) => observer.onDocument(document),
        onFatal: (error) => life.exit(error),
      },
    });
    this.#server = new Server({
      spill: memorySpill(),
      ...{ clock, logger, host: simHost(bootId), processMemory: SIM_MEMORY, runId: RUN_ID },
      ...{ account: this.#account, store: this.store, cluster: this.#serverNode() },
      config: Config.load({
        argv: [...this.#arguments(), "--cluster-slot-hash", slotHash, ...(hasUsers ? USERS : [])],
        environment: {},
      }),
      listen: listenOn({ life, forwardsOf: (session) => this.#forwards.get(session) ?? 0 }),
      onShutdown: () => undefined,
      onFatal: (error) => life.exit(error),
    });
    this.#watchNode();
    if (hasUsers) await this.#startUsers();
    this.#forwarding.serve(() => this.#countedLink());
    if (this.#options.holdsUnits) this.#holdUnits(this.#server);
    this.#server.listen();
  }

  /** Each watch runs only in its own scenario, since its timers and messages would change all other seeds. */
  #watchNode(): void {
    const { sickDisks, triesLinks, logger, replication } = this.#options;
    const { clock, random } = this.#life;
    const parts = { node: this.#node, clock, logger };
    if (sickDisks) new SickDiskWatch(parts);
    if (!triesLinks) return;
    const { lossMs } = replication;
    new StepDownPolicy({
      ...parts,
      port: this.#port,
      lossMs,
      random: (count) => random.bytes(count),
    });
  }

  #startUsers(): Promise<void> {
    const { clock, fileSystem } = this.#life;
    const { identity, topology, admitted } = this.#node;
    return new NodeUsers({
      ...{ clock, fileSystem, directory: DIRECTORY, logger: this.#options.logger },
      ...{ ...identity, topology, admitted, coordinator: this.#guarded },
      ...{ port: this.#forwarding.userLinks, config: this.#server!.context.config },
      timeoutMs: () => USERS_TIMEOUT_MS,
    }).start(this.users, this.orphan.lost);
  }

  get orphan(): ClusterNode["orphan"] {
    return this.#node.orphan;
  }

  get #guarded() {
    return this.orphan.coordinator;
  }

  get archiver(): Archiver | undefined {
    return this.#options.archiver;
  }

  get users(): Users {
    return this.#server!.context.users;
  }

  /** No simulated time passes within a turn, so no transaction or script would take long by itself. */
  #holdUnits({ context }: Server): void {
    context.runTransaction = () => {
      throw TAKES_LONG;
    };
    const { scripts } = context;
    const run = scripts.run.bind(scripts);
    const interrupted = new Set<Client>();
    scripts.run = (client, invocation) => {
      if (interrupted.has(client)) return run(client, invocation);
      interrupted.add(client);
      client.work.atEnd(() => interrupted.delete(client));
      throw TAKES_LONG;
    };
  }

  #arguments(): string[] {
    const { shape, endsInDoubt, quorumTimeoutMs = QUORUM_TIMEOUT_MS } = this.#options;
    const common = [...ARGUMENTS, "--cluster-quorum-timeout", `${quorumTimeoutMs}`];
    if (shape.mode !== "plain") return common;
    const doubt = endsInDoubt ? "close" : "error";
    return [...common, "--databases", `${DATABASE_COUNT}`, "--cluster-write-in-doubt", doubt];
  }

  #openPeerPort(nodeId: string): SimPeerPort {
    const life = this.#life;
    this.#transport = new ForwardTransport(life, nodeId);
    const { forwardMs } = this.#options;
    this.#forwarding = new PeerForwarding({
      ...{ transport: this.#transport, clock: life.clock, timeoutMs: forwardMs },
      account: this.#account,
      // In a third of the seeds, without a random choice of its own: that would change all seeds.
      ...(Math.floor(forwardMs) % 3 === 0 ? DEFERS_OFTEN : {}),
      ...(Math.floor(forwardMs) % 4 === 0 ? CUTS_OFTEN : {}),
    });
    const port = new SimPeerPort(life, nodeId, (peers) => this.#transport.setPeers(peers));
    this.#port = port;
    return port;
  }

  #serverNode(): RoutedNode {
    const node = this.#node;
    const coordinator = this.#guarded;
    const { replication } = this.#options;
    return {
      ...{ id: node.identity.nodeId, topology: node.topology },
      moves: Object.assign(node.moveRequests, { progress: () => node.mover?.progress }),
      ...{ forwarder: this.#countedForwarder(), authority: this.#watchedAuthority() },
      readIndex: node.readIndex,
      replication: new ReplicationView({
        ...{ coordinator, replication, nodeId: node.identity.nodeId },
        ...{ clock: this.#life.clock, topology: node.topology },
        member: () => node.member,
        document: () => node.document,
        checkpoints: () => node.checkpoints,
        isSpare: () => node.isSpare,
      }),
      handOver: () => undefined,
      abortHandover: () => undefined,
      requestHandover: () => undefined,
      takeOver: () => Promise.resolve(undefined),
      forgetNode: () => Promise.resolve(undefined),
      recovery: node.orphan,
      joinSet: (setId, isDry) => node.commands.joinSet(setId, isDry),
      leaveSet: () => node.commands.leaveSet(),
      changeMode: (mode) => node.commands.changeMode(mode),
      links: () => [],
      isHeld: (slot) => {
        if (this.#parking !== undefined) return true;
        const isHeld = node.mover?.isHeld(slot) === true;
        // It is asked right before a command runs here.
        if (!isHeld && node.member?.isServing === true) this.#options.observer.onAnswer(this, slot);
        return isHeld;
      },
      isLostWriter: () => false,
      unservedMs: () => 0,
      heldSlotsChanged: () => this.#parking?.promise ?? node.mover!.heldSlotsChanged(),
    };
  }

  #countedLink(): PeerLink {
    const link = this.#server!.peerLink();
    const execute = link.execute.bind(link);
    link.execute = (units, isCrowded) => {
      if (units[0]!.kind === "outcomes") this.questionCount++;
      execute(units, isCrowded);
    };
    return link;
  }

  #countedForwarder(): Forwarder {
    return {
      forward: (to, units) => {
        for (const { client, kind, requests } of units) {
          const count = kind === "run" ? requests : 1;
          this.#forwards.set(client, (this.#forwards.get(client) ?? 0) + count);
        }
        this.#forwarding.forward(to, units);
      },
      takesRuns: (to) => this.#forwarding.takesRuns(to),
      carriesReceipts: true,
      recall: (to, isRecalled) => this.#forwarding.recall(to, isRecalled),
      abandon: () => this.#forwarding.abandon(),
    };
  }

  #watchedAuthority(): Authority {
    const node = this.#node;
    const { observer } = this.#options;
    const isLeaseValid = (): boolean => {
      if (node.member?.isLeaseValid !== true) return false;
      observer.onLeaseRead(this);
      return true;
    };
    return {
      get isServing() {
        return node.member?.isServing === true;
      },
      get admission() {
        return node.member?.admission ?? "not-writer";
      },
      get isLeaseValid() {
        return isLeaseValid();
      },
      confirm: () => node.member?.confirm() ?? Promise.resolve(false),
    };
  }

  /** Reads that this life of the node has answered as a replica, after a confirmation. */
  get confirmedReads(): number {
    return this.#server?.context.cluster?.router.counts.confirmedReads ?? 0;
  }

  /** The metric of writes whose outcome has stayed unknown. */
  get unknownOutcomes(): number {
    return this.#server!.context.cluster!.router.counts.unknownWrites;
  }

  /** The metric of those whose outcome a log has told. */
  get settledOutcomes(): number {
    return this.#server!.context.cluster!.router.counts.settledWrites;
  }

  /** Counts also the commands that a node of a plain cluster has forwarded. */
  callsOf({ id }: CommandSpec): number {
    return this.#server!.context.statistics.calls[id]!;
  }

  holdRequests(): () => void {
    return this.#transport.holdRequests();
  }

  /** Lets commands wait before they run, whatever becomes of the node's role, until the returned function is called. */
  parkCommands(): () => void {
    const parking = Promise.withResolvers<void>();
    this.#parking = parking;
    return () => {
      this.#parking = undefined;
      parking.resolve();
    };
  }

  get name(): string {
    return this.#life.name;
  }

  get node(): ClusterNode {
    return this.#node;
  }

  get life(): Life {
    return this.#life;
  }

  get identity(): NodeIdentity {
    return this.#node.identity;
  }

  /** Undefined until the node has found its set. */
  get member(): SetMember | undefined {
    return this.#node.member;
  }

  get setId(): string | undefined {
    return this.#node.document?.id;
  }

  /** Whose data it has, whether or not it has a part in that set; empty: none's. */
  get formerSetId(): string {
    return this.#node.formerSetId;
  }

  get store(): Store {
    return this.#node.store;
  }

  describeMoves(): string {
    const away = [...(this.#node.mover?.sources ?? [])].map(
      ({ id, phase, slots }) => `${id.slice(0, 6)} ${slots[0]!.start} ${phase}`,
    );
    const held = this.store.slots.moves.all.map(
      ({ kind, id, slots }) =>
        `${kind} ${id.slice(0, 6)} ${slots.map(({ start }) => start).join()}`,
    );
    return [...away, ...held].map((text) => `; ${text}`).join("");
  }

  takeOver(without: readonly string[]): Promise<string | undefined> {
    return this.#node.commands.takeOver(without);
  }

  handOver(): void {
    void this.#node.handOver();
  }

  /** What this node's readers see, whatever its role. */
  contents(): Promise<NodeContents> {
    return contentsOf(() => this.store, this.#options.shape.mode ?? "sharded");
  }

  /** Whether the key is stored, expired or not. Nothing is removed by asking. */
  stores(database: number, name: string): Promise<boolean> {
    const key = Buffer.from(name);
    return look(this.store, database, (store) => {
      store.work.findsExpired = true;
      store.select(key, 0, key.length);
      return store.findAny();
    });
  }

  #storeOptions(): ClusterNodeOptions["store"] {
    const life = this.#life;
    const { storeShape, syncPolicy, sickDisks } = this.#options;
    const { segmentBytes, segmentCount, workers = 1, ...tuning } = storeShape;
    return {
      openStore,
      backup: this.#options.archiver?.hold,
      executor: simulatedPool(life, STEP_MICROS, workers),
      ...{ syncPolicy, segmentBytes, segmentPoolBytes: segmentBytes * segmentCount },
      unitBytesMax: UNIT_BYTES,
      tuning: { ...tuning, levelMultiplier: 3 },
      minFreeDiskBytes: () => this.#options.smallDisks?.freeBytesMin ?? FREE_BYTES_MIN,
      ...(sickDisks && { scrubSeconds: () => sickDisks.scrubSeconds }),
      valueBytesMax: LARGE_BYTES,
      account: this.#account,
      onFatal: (error) => life.exit(error),
      onCommitted: () => {
        this.#server?.onCommitted();
        this.#options.observer.onCommitted(this);
      },
      openIndexes,
      onRecovering: () => undefined,
    };
  }

  /** Whether the slot's keys may be read and written here, whoever is the writer. */
  isOpen(slot: number): boolean {
    const owner = this.#node.topology.value.ownerOf(slot);
    return (
      owner !== undefined && owner.id === this.setId && this.#node.mover?.isHeld(slot) === false
    );
  }
}
