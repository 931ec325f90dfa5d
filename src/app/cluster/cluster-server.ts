/**
 * Runs a node of a cluster: its member of a replica set, and the server for clients.
 *
 *     Coordinator ─┐
 *     transport ───┴─► ClusterNode ── store, role, topology ──► Server ◄── clients, and other nodes' clients
 *
 * When this node steps down, its store changes: the server pauses, the store is opened again, and pending commands go to the
 * next writer.
 *
 * This file has the order of the start and the stop. Its neighbours have the watchers, the warnings and the adapter for routing.
 */

import type { Archiver } from "../../backup/archiver/archiver.ts";
import { type Logger, UNLOGGED } from "../../base/logger.ts";
import { knowsSecretLogin } from "../../base/record/formats.ts";
import type { Coordinator } from "../../cluster/coordination/coordinator.ts";
import type { WatchedEnsemble } from "../../cluster/coordination/ensemble-watch.ts";
import { SecretKeeper } from "../../cluster/coordination/secret-keeper.ts";
import type { CurrentTopology } from "../../cluster/current-topology.ts";
import { ClusterNode } from "../../cluster/node/cluster-node.ts";
import { TransportPeers } from "../../cluster/node/transport-peers.ts";
import { refuseOldPeers, requireNoOldPeer } from "../../cluster/old-peers.ts";
import { readKept } from "../../cluster/orphan/kept-documents.ts";
import { isDamage } from "../../cluster/start/damaged-start.ts";
import { usageOf } from "../../cluster/start/unused-directory.ts";
import { SocketTransport } from "../../cluster/transport/socket-transport.ts";
import { WatchedTransport } from "../../cluster/transport/watched-transport.ts";
import { DKV_VERSION } from "../../commands/shared/version.ts";
import { readConfiguredUsers } from "../../execution/access/configured-users.ts";
import { Replicaof } from "../../migration/load/replicaof.ts";
import type { RoutedNode } from "../../routing/forward-unit.ts";
import { SlotArrivals } from "../../routing/slot-arrivals.ts";
import { LinkedGateways } from "../../server/gateways/linked-gateways.ts";
import { PeerForwarding } from "../../server/peers/peer-forwarding.ts";
import { NodeSentinel } from "../../server/sentinel/node-sentinel.ts";
import { Server } from "../../server/server.ts";
import { watchBackup } from "../node/backup-watch.ts";
import {
  announcedSentinelPort,
  type NodeSettings,
  preferenceOf,
  requireCopies,
} from "../node/cluster-settings.ts";
import { MemoryKeeper } from "../node/memory-keeper.ts";
import { divideMemory } from "../node/memory-plan.ts";
import {
  type NodeParts,
  type RunningNode,
  serverOptions,
  storeOptions,
} from "../node/node-parts.ts";
import { openArchiver } from "../node/open-archiver.ts";
import { zookeeperLogins } from "../node/open-coordinator.ts";
import { inspectOwnData } from "../node/own-data.ts";
import { originOf } from "../node/server-backup.ts";
import { SetBackup } from "../node/set-backup.ts";
import { NodeUsers } from "../node/stored-users.ts";
import {
  linkSecrets,
  onSecretChange,
  refuseLoginsWithoutSecret,
} from "../shared/cluster-secret.ts";
import { ClusterWarnings } from "./cluster-warnings.ts";
import { ClusterWatchers } from "./cluster-watchers.ts";
import { routedNode } from "./routed-node.ts";
import { giveSignsOfLife } from "./signs-of-life.ts";

/**
 * The MEMBER file notes at the start whether a power failure may lose acknowledged writes, so the policy must not change.
 */
const FIXED_POLICY = "a running node of a cluster keeps its appendfsync: restart it to change that";
const LEFT =
  "has left its replica set by CLUSTER LEAVE: it removes its data and restarts as a spare";
const CANNOT_REOPEN = "cannot open its damaged data again: restarting. Check this node's disk";
const UNFORMED_LOST = "ZooKeeper no longer has this node's cluster, which had not formed";
/** The log kept for nodes that are behind, as a multiple of the segments in memory. */
const RETAINED_POOLS = 4;
/** A writer that stops waits this long for the backup before the handover, and again if no node has taken its role. */
const LAST_ARCHIVE_MS = 2000;
/** Once a sync takes this share of cluster-writer-timeout, even a write to the page cache may wait for the device. */
const LOADED_DISK_SHARE = 1 / 4;

export class ClusterServer implements RunningNode {
  readonly #parts: NodeParts;
  readonly #log: Logger;
  /** Logs no warnings: the server does that when it reads the users. */
  readonly #configuredUsers = () => readConfiguredUsers(this.#parts.config, () => undefined);
  readonly #gateways: LinkedGateways;
  #node!: ClusterNode;
  #server!: Server;
  #endSigns: (() => void) | undefined = undefined;
  /** Undefined for a scratch node. */
  #keeper: MemoryKeeper | undefined = undefined;
  #transport!: WatchedTransport;
  #sockets!: SocketTransport;
  #peers!: TransportPeers;
  #forwarding!: PeerForwarding;
  #arrivals!: SlotArrivals;
  #users!: NodeUsers;
  #watchers!: ClusterWatchers;
  /** Undefined without a sentinel-port. */
  #sentinel: NodeSentinel | undefined = undefined;
  /** Undefined without backup-to. */
  #archiver: Archiver | undefined = undefined;
  /** Undefined if the coordinator has no access control. */
  #secretKeeper: SecretKeeper | undefined = undefined;
  /** True from a step-down, or the installation of a copy, until the next store is open. */
  #isChangingStore = false;

  private constructor(parts: NodeParts) {
    this.#parts = parts;
    this.#log = parts.logger.child("cluster");
    this.#gateways = new LinkedGateways(parts.config, parts.clock, this.#log);
  }

  /**
   * Waits for the coordinator. Throws StartupError if the directory must not take part in the cluster, or if a port is
   * taken.
   */
  static async start(
    parts: NodeParts,
    settings: NodeSettings,
    coordinator: Coordinator,
    ensemble?: WatchedEnsemble,
  ): Promise<ClusterServer> {
    const node = new ClusterServer(parts);
    await node.#start(settings, coordinator);
    refuseOldPeers({ clock: parts.clock, logger: node.#log }, node.topology, node.#sockets);
    node.#watch(settings, ensemble);
    if (coordinator.protect !== undefined) node.#keepSecret(coordinator.protect.bind(coordinator));
    await node.#serve(node.#node.orphan.coordinator, node.#routedNode());
    node.#node.orphan.lost.then(() => node.#restartIfUnformed()).catch(parts.onFatal);
    return node;
  }

  get server(): Server {
    return this.#server;
  }

  get port(): number {
    return this.#server.port;
  }

  /** Undefined until this node has found its replica set. */
  get member(): ClusterNode["member"] {
    return this.#node.member;
  }

  get topology(): CurrentTopology {
    return this.#node.topology;
  }

  /** Hands over the writer role if this node has it, answers the commands that are running, and stops. */
  async stop(): Promise<void> {
    this.#sentinel?.stop();
    this.#keeper?.stop();
    this.#endSigns?.();
    this.#watchers.stop();
    this.#secretKeeper?.stop();
    this.#node.candidacy.withdraw();
    this.#node.spreader.stop();
    // The successor would continue the archive, but all nodes may be stopping.
    await this.#archiver?.drain(LAST_ARCHIVE_MS);
    if (await this.#node.handOver()) await this.#server.sendClientsAway();
    await Promise.all([this.#server.stop(), this.#forwarding.drain()]);
    this.#arrivals.stop();
    await this.#users.stop();
    await this.#archiver?.drain(LAST_ARCHIVE_MS);
    await this.#archiver?.close();
    try {
      await this.#node.stop();
    } finally {
      // The process outlives a scratch node that fails.
      this.#forwarding.stop();
      this.#peers.stop();
      this.#transport.stop();
    }
  }

  /**
   * Closes all ports and connections at once, as the end of a process does. Nothing is handed over or answered.
   * REQUIRES: the node's clock and disk have ended (playground-life.ts).
   */
  cutOff(): void {
    this.#transport.stop();
    this.#sentinel?.stop();
    // This closes the listeners. The rest of it waits for the clock.
    void this.#server.stop();
    this.#server.killSessions();
  }

  async #start(settings: NodeSettings, coordinator: Coordinator): Promise<void> {
    const { clock, config, fileSystem, directory, host, random } = this.#parts;
    const { shape, replication, announced } = settings;
    const founderLog = await inspectOwnData(storeOptions(this.#parts), shape.mode ?? "sharded");
    requireCopies(config, readKept({ fileSystem, directory, logger: UNLOGGED }));
    this.#parts.config.freeze("appendfsync", FIXED_POLICY);
    const warnings = new ClusterWarnings(settings, this.#log);
    warnings.onStart(config);
    const archiver = await openArchiver(this.#parts, () => this.#node.orphan.coordinator);
    this.#archiver = archiver;
    this.#node = await ClusterNode.start({
      coordinator,
      zookeeper: { address: config.get("zookeeper"), hasAuth: zookeeperLogins(config).length > 0 },
      secrets: linkSecrets(config),
      checkPeers: (ownId) => requireNoOldPeer({ coordinator, clock, logger: this.#log }, ownId),
      fileSystem,
      directory,
      clock,
      random,
      shape,
      founderLog,
      configuredUsers: this.#configuredUsers,
      databases: {
        configured: config.get("databases"),
        onRaised: (count) => config.adopt("databases", count),
      },
      replication,
      logger: this.#log,
      store: {
        ...storeOptions(this.#parts),
        scrubbedFiles: { USERS: () => this.#users?.repairFile() ?? false },
        backup: archiver?.hold,
        spilledBytes: () => this.#server?.context.spill?.diskBytes ?? 0,
        onCommitted: () => this.#server?.onCommitted(),
      },
      archive: archiver && this.#setBackup(archiver),
      retainBytesMax: () => divideMemory(config).segmentPoolBytes * RETAINED_POOLS,
      address: { ...announced, version: DKV_VERSION },
      place: { zone: config.get("availability-zone"), machine: config.get("cluster-machine") },
      spreadWaitMs: () => config.get("cluster-spread-wait"),
      spreading: { isOn: () => config.get("cluster-spread-primaries") },
      preference: preferenceOf(config),
      sentinelPort: announcedSentinelPort(config),
      bootId: host.bootId,
      checkpoints: { bytesPerSecond: () => config.get("cluster-checkpoint-rate") },
      moves: {
        bytesPerSecond: () => config.get("cluster-move-rate"),
        receivedBytesPerSecond: () => config.get("cluster-move-receive-rate"),
        rebalances: () => config.get("cluster-auto-rebalance"),
        takesTurns: config.get("machine-nodes") > 1,
      },
      openPeerPort: (identity) => this.#openPeerPort(identity, settings),
      events: {
        onServe: (epoch) => this.#onServe(epoch),
        onPause: () => this.#server?.setHandingOver(true),
        onResume: () => this.#server?.setHandingOver(false),
        isSettled: () => this.#server?.isSettled ?? true,
        onStepDown: () => this.#onStepDown(),
        onFollow: () => this.#adoptStore(),
        onDocument: (document, version) => {
          this.#gateways.onDocument({ document, version });
          warnings.onDocument(document);
        },
        onFatal: (error) => this.#onFatal(error),
      },
    });
    this.#followDirectives();
    this.#showLifeWhileBusy();
    this.#arrivals = this.#slotArrivals();
    const { nodeId, clusterId } = this.#node.identity;
    archiver?.beginTrials({ nodeId, history: clusterId });
  }

  #watch(settings: NodeSettings, ensemble: WatchedEnsemble | undefined): void {
    this.#watchers = new ClusterWatchers({
      parts: this.#parts,
      settings,
      ensemble,
      node: this.#node,
      logger: this.#log,
      transport: this.#transport,
      trialPort: this.#peers.trials,
      forwarder: this.#forwarding,
      linkProblem: (nodeId) => this.#sockets.problemWith(nodeId),
      fraction: () => this.#fraction(),
    });
  }

  #keepSecret(protect: NonNullable<Coordinator["protect"]>): void {
    const { clock, config, onFatal } = this.#parts;
    const keeper = new SecretKeeper({
      coordinator: this.#node.orphan.coordinator,
      protect,
      clock,
      logger: this.#log,
      onFatal,
      nodeId: this.#node.identity.nodeId,
      secrets: () => linkSecrets(config),
      isLinked: () => this.member?.isServing === true || this.member?.hearsWriter === true,
      hasOlder: () => {
        const { nodes, spares, version } = this.topology.value;
        const living = spares.filter(({ health }) => health !== "fail");
        const all = [...nodes, ...living, ...this.#gateways.linked];
        return version === 0 || all.some((it) => it.version && !knowsSecretLogin(it.version));
      },
    });
    onSecretChange(config, () => keeper.look());
    this.#secretKeeper = keeper;
  }

  #followDirectives(): void {
    const { config } = this.#parts;
    for (const name of ["replica-priority", "cluster-replica-no-failover"] as const)
      config.onChange(name, () => this.#node.candidacy.configure(preferenceOf(config)));
    config.onChange("cluster-spread-primaries", () => this.#node.spreader.look());
  }

  /** Keeps heartbeats and pings going within long turns, in which no timer runs. */
  #showLifeWhileBusy(): void {
    const { clock, config } = this.#parts;
    let renewedMs = 0;
    const showLife = (willPause = false): void => {
      if (this.#node.member?.role === "writer") this.#peers.repeatHeartbeats(willPause, renewedMs);
      this.#transport.keepAlive(renewedMs);
    };
    if (this.#parts.scratchNetwork === undefined) {
      this.#keeper = new MemoryKeeper(this.#parts, this.#node.store);
      this.#keeper.onBusy = showLife;
      this.#keeper.onTimer = (lateMs) => this.#server?.stalls.sample(lateMs);
    }
    const loadedMs = config.get("cluster-writer-timeout") * LOADED_DISK_SHARE;
    this.#peers.mayPause = () => this.#node.store.housekeeping.health.recentSyncWaitMs >= loadedMs;
    this.#endSigns = giveSignsOfLife(clock, {
      // The slices of a long command are short turns, but have the same pauses.
      showLife: (willPause) => showLife(willPause || this.#node.store.hold.isTaken),
      doneCount: () => {
        const context = this.#server?.context;
        return context ? context.statistics.commands + context.broker.topics.triedCount : 0;
      },
      renew: () => {
        renewedMs = clock.monotonicMs();
      },
      work: () => this.#node.store.work,
      refuseStep: (refusal) => {
        const peerCount = this.#node.member?.status().peers.length ?? 0;
        if (peerCount > 0) this.#node.store.refuseStep(refusal);
      },
    });
  }

  /** A cluster that never formed has nothing to recover. The next start joins the one that ZooKeeper has then (join-cluster.ts). */
  #restartIfUnformed(): void {
    const { clock, restart } = this.#parts;
    const place = { ...this.#parts, configuredUsers: this.#configuredUsers };
    const hasSets = this.#node.formerSetId !== "" || this.topology.value.sets.length > 0;
    if (restart === undefined || hasSets || usageOf(place) !== "unformed") return;
    const canRestart = this.#canRestart();
    this.#log.warn({}, `${UNFORMED_LOST}: ${canRestart ? "restarting" : "restart this node"}`);
    if (canRestart) clock.immediate(() => restart.begin("with data"));
  }

  #canRestart(): boolean {
    const { config, restart } = this.#parts;
    // A restart would undo CONFIG SET, also of requirepass.
    return restart !== undefined && !config.hasChanges && restart.whyNot() === undefined;
  }

  /** Only a start heals a store that cannot be opened (damaged-start.ts), since the node needs its next incarnation. */
  #onFatal(error: Error): void {
    if (this.#isChangingStore && isDamage(error) && this.#canRestart()) {
      this.#log.error({ error }, CANNOT_REOPEN);
      this.#parts.restart!.force();
    }
    this.#parts.onFatal(error);
  }

  /** Opens the ports for clients. */
  async #serve(coordinator: Coordinator, node: RoutedNode): Promise<void> {
    const { config, clock, logger } = this.#parts;
    this.#server = new Server({
      onInput: () => this.#keeper?.wake(),
      ...serverOptions(this.#parts),
      store: this.#node.store,
      cluster: node,
    });
    watchBackup(this.#archiver, this.#server.context);
    this.#watchers.addTrials(this.#server.context.trials);
    this.#users = this.#nodeUsers(coordinator);
    await this.#users.start(this.#server.context.users, this.#node.orphan.lost);
    refuseLoginsWithoutSecret(config, this.#server.context.users);
    this.#forwarding.serve(() => this.#server.peerLink());
    if (this.#parts.scratchNetwork !== undefined) return;
    if (this.topology.isPlain && !this.topology.isLost) await this.#server.joined();
    this.#server.listen();
    Replicaof.attach(this.#server, this.#parts);
    if (config.get("sentinel-port") === 0) return;
    this.#sentinel = new NodeSentinel({
      config,
      clock,
      logger: logger.child("sentinel"),
      tls: this.#parts.tls,
      coordinator,
      node,
      server: this.#server,
      isLinked: (nodeId) => this.#transport.link(nodeId, "forward") !== undefined,
    });
  }

  #setBackup(archiver: Archiver): SetBackup {
    const coordinator = () => this.#node.orphan.coordinator;
    const { clock } = this.#parts;
    const origin = originOf(this.#parts);
    return new SetBackup({ archiver, coordinator, clock, origin, logger: this.#log });
  }

  #nodeUsers(coordinator: Coordinator): NodeUsers {
    const { config, clock, fileSystem, directory } = this.#parts;
    const { identity, topology, admitted } = this.#node;
    return new NodeUsers({
      coordinator,
      clock,
      fileSystem,
      directory,
      topology,
      admitted,
      logger: this.#log,
      nodeId: identity.nodeId,
      clusterId: identity.clusterId,
      port: this.#forwarding.userLinks,
      config,
      timeoutMs: () => config.get("cluster-quorum-timeout"),
      onFatal: this.#parts.onFatal,
    });
  }

  #onServe(epoch: number): void {
    this.#log.info({ epoch }, "the primary of its replica set");
    this.#sentinel?.onServe();
    this.#parts.clock.immediate(() => this.#server?.context.following?.look());
  }

  #onStepDown(): Promise<void> {
    this.#isChangingStore = true;
    this.#sentinel?.onStepDown();
    return this.#server.suspend();
  }

  #openPeerPort(
    identity: ClusterNode["identity"],
    { peerAddress: address, otherPeerHosts: otherHosts, peerTls }: NodeSettings,
  ): TransportPeers {
    const { clock, config, random, tls, onFatal } = this.#parts;
    const logger = this.#log;
    const sockets = new SocketTransport({
      identity,
      secrets: () => linkSecrets(config).map((secret) => Buffer.from(secret)),
      address,
      otherHosts,
      network: this.#parts.scratchNetwork,
      tls: peerTls && { ...peerTls, credentials: tls! },
      clock,
      logger,
      onFatal,
      random: { bytes: random, fraction: () => this.#fraction() },
    });
    this.#sockets = sockets;
    this.#transport = new WatchedTransport(sockets, clock);
    const others = { ofSet: [], ofAll: ["forward"] } as const;
    this.#peers = new TransportPeers(this.#transport, clock, logger, others);
    this.#forwarding = new PeerForwarding({
      transport: this.#transport,
      clock,
      account: this.#parts.account,
      gateways: this.#gateways,
    });
    sockets.listen();
    return this.#peers;
  }

  #fraction(): number {
    return Buffer.from(this.#parts.random(4)).readUInt32LE() / 2 ** 32;
  }

  #adoptStore(): void {
    this.#isChangingStore = false;
    const { store } = this.#node;
    this.#keeper?.adopt(store);
    this.#server.resume(store);
  }

  async #leaveSet(): Promise<string | undefined> {
    const { clock, restart } = this.#parts;
    const obstacle = restart === undefined ? "it has no process of its own" : restart.whyNot();
    if (obstacle !== undefined)
      return `ERR this node cannot restart itself, since ${obstacle}. To release a learner by hand, stop it, empty its directory and start it`;
    const problem = await this.#node.commands.leaveSet();
    if (problem !== undefined) return problem;
    this.#log.warn({ set: this.#node.formerSetId }, LEFT);
    clock.immediate(() => restart!.begin("without data"));
    return undefined;
  }

  #routedNode(): RoutedNode {
    return routedNode({
      node: this.#node,
      watchers: this.#watchers,
      transport: this.#transport,
      forwarder: this.#forwarding,
      gateways: this.#gateways,
      arrivals: this.#arrivals,
      leaveSet: () => this.#leaveSet(),
    });
  }

  #slotArrivals(): SlotArrivals {
    const node = this.#node;
    const { clock, config } = this.#parts;
    return new SlotArrivals({
      nodeId: node.identity.nodeId,
      topology: node.topology,
      forwarder: this.#forwarding,
      clock,
      appliedIndex: () => node.store.replica?.appliedIndex ?? node.store.committed,
      servesStale: () =>
        node.member?.hearsWriter !== true && config.get("replica-serve-stale-data"),
    });
  }
}
