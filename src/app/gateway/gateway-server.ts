/**
 * Runs a gateway: the server of a spare, without a directory, a document or a peer port (docs/internals/gateway.md).
 *
 *     ZooKeeper ── read only ──► ClusterFollower ── topology ──► Server ◄── the application
 *     nodes ◄── one link each: commands, messages, users, settings ──┘
 *
 * The server needs a store. It is an empty replica in memory, which never gets a frame.
 */
import { hostname } from "node:os";
import { sleep, type Timer } from "../../base/clock.ts";
import { AnonymousFiles } from "../../base/disk/anonymous-files.ts";
import { StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { addressOf } from "../../base/text/typed-words.ts";
import type { Coordinator } from "../../cluster/coordination/coordinator.ts";
import type { ClusterDocument } from "../../cluster/coordination/documents.ts";
import { StoreLog } from "../../cluster/member/store-log.ts";
import { logOutages, outageCauses } from "../../cluster/node/outage.ts";
import { refuseOldPeers, requireNoOldPeer } from "../../cluster/old-peers.ts";
import { SocketTransport } from "../../cluster/transport/socket-transport.ts";
import type { PeerEndpoint, PeerTarget } from "../../cluster/transport/transport.ts";
import { WatchedTransport } from "../../cluster/transport/watched-transport.ts";
import { DKV_VERSION } from "../../commands/shared/version.ts";
import { NO_USER } from "../../execution/access/user.ts";
import type { GatewayDescription } from "../../execution/cluster-context.ts";
import { PLAIN_SLOT } from "../../execution/router.ts";
import { TurnExecutor } from "../../lsm/worker/turn-executor.ts";
import { askNode } from "../../routing/forward-unit.ts";
import { ServedSets } from "../../routing/served-sets.ts";
import { LinkedNodes } from "../../server/gateways/linked-nodes.ts";
import { PeerForwarding } from "../../server/peers/peer-forwarding.ts";
import type { PeerLink } from "../../server/peers/peer-link.ts";
import { Server } from "../../server/server.ts";
import type { LinkSettings } from "../node/cluster-settings.ts";
import { MemoryKeeper } from "../node/memory-keeper.ts";
import {
  type NodeParts,
  type RunningNode,
  serverOptions,
  storeOptions,
} from "../node/node-parts.ts";
import { NodeUsers } from "../node/stored-users.ts";
import { linkSecrets, refuseLoginsWithoutSecret } from "../shared/cluster-secret.ts";
import { awaitCluster, ClusterFollower } from "./cluster-follower.ts";
import { gatewayNode } from "./gateway-node.ts";

const ID_BYTES = 20;
const STORE_RANDOM_BYTES = 24;
const SEGMENT_BYTES = 64 * 1024;
const SEGMENT_COUNT = 4;
const POLL_MS = 20;
/** Full collections begin at three quarters of it. Left alone, garbage takes a gateway to 190 MiB. */
const AIM_BYTES = 168 * 2 ** 20;
const UNLINKED =
  "TRYAGAIN this gateway reaches no node that can confirm its users: read the gateway's log";
const NO_SPILL =
  "dir is missing, full or not writable, so slow clients keep their bytes in memory, and may hold up others: choose another with --dir";
const NO_PASSWORD =
  "the nodes have requirepass, and this gateway would let clients in without a password: give it the same requirepass, or upgrade the nodes";
const OWN_USERS =
  "the nodes have requirepass, and this gateway has users that the cluster lacks: give its aclfile or user lines to the nodes, or remove them";

/** `directory` has only the nameless files of slow clients. */
export type GatewayParts = Omit<NodeParts, "executor">;

export class GatewayServer implements RunningNode {
  readonly #parts: NodeParts;
  readonly #log: Logger;
  readonly #self: GatewayDescription;
  readonly #cluster: ClusterFollower;
  readonly #sockets: SocketTransport;
  readonly #transport: WatchedTransport;
  readonly #nodes: LinkedNodes;
  readonly #forwarding: PeerForwarding;
  readonly #servedSets: ServedSets;
  readonly #users: NodeUsers;
  readonly #keeper: MemoryKeeper;
  readonly #storeLog: StoreLog;
  readonly #outageLog: Timer;
  readonly server: Server;
  #isServing = false;
  /** Runs the questions of nodes. */
  #loopback: PeerLink | undefined = undefined;

  /** Waits until the cluster serves. Throws StartupError if the gateway cannot use it, or if a port is taken. */
  static async start(
    given: GatewayParts,
    settings: LinkSettings,
    coordinator: Coordinator,
  ): Promise<GatewayServer> {
    const { config, clock, random } = given;
    const logger = given.logger.child("cluster");
    const cluster = await awaitCluster({ coordinator, config, clock, logger });
    await requireNoOldPeer({ coordinator, clock, logger });
    config.adopt("cluster-slot-hash", cluster.slotHash ?? "crc32");
    const fileSystem = new AnonymousFiles();
    const parts = { ...given, executor: new TurnExecutor(fileSystem, clock) };
    const { eviction: _, ...options } = storeOptions({
      ...parts,
      fileSystem,
      directory: "/gateway",
    });
    const storeLog = await StoreLog.open({
      ...options,
      segmentBytes: SEGMENT_BYTES,
      segmentPoolBytes: SEGMENT_COUNT * SEGMENT_BYTES,
      tuning: { ...options.tuning, cacheBytes: SEGMENT_BYTES },
      logReserveBytes: 0,
      scrubSeconds: () => 0,
      random: random(STORE_RANDOM_BYTES),
      replication: { commitIndex: 0, retainBytesMax: 0 },
      onCommitted: () => undefined,
    });
    const gateway = new GatewayServer(parts, settings, coordinator, { cluster, storeLog });
    await gateway.#serve().catch(async (error: unknown) => {
      await gateway.stop();
      throw error;
    });
    return gateway;
  }

  private constructor(
    parts: NodeParts,
    settings: LinkSettings,
    coordinator: Coordinator,
    { cluster, storeLog }: { cluster: ClusterDocument; storeLog: StoreLog },
  ) {
    const { config, clock, account } = parts;
    const logger = parts.logger.child("cluster");
    this.#parts = parts;
    this.#log = logger;
    this.#storeLog = storeLog;
    this.#self = describe(parts);
    const { id } = this.#self;
    this.#cluster = new ClusterFollower({ coordinator, config, clock, logger }, cluster, (all) =>
      this.#link(all),
    );
    const { topology } = this.#cluster;
    this.#sockets = this.#openSockets(cluster.id, settings);
    refuseOldPeers({ clock, logger }, topology, this.#sockets);
    const transport = new WatchedTransport(this.#sockets, clock);
    this.#transport = transport;
    this.#nodes = new LinkedNodes({
      gateway: this.#self,
      config,
      clock,
      topology,
      onSet: (set) => this.#cluster.noteSet(set),
      onLogin: () => this.#followRules(),
      run: (request) => this.#run(request),
    });
    const forwarder = new PeerForwarding({ transport, clock, account, gateways: this.#nodes });
    this.#forwarding = forwarder;
    const linkTo = (nodeId: string) => transport.link(nodeId, "forward");
    const servedSets = new ServedSets({ nodeId: id, topology, forwarder, clock, linkTo });
    this.#servedSets = servedSets;
    this.#keeper = new MemoryKeeper(parts, storeLog.store);
    this.#keeper.aimBytes = AIM_BYTES;
    this.server = new Server({
      ...serverOptions(parts),
      store: storeLog.store,
      rdbSender: undefined,
      onInput: () => this.#keeper.wake(),
      cluster: gatewayNode({
        ...{ id, clock, forwarder, transport, servedSets },
        cluster: this.#cluster,
        gateways: this.#nodes,
      }),
    });
    this.#users = this.#makeUsers(cluster.id);
    this.#outageLog = logOutages(() => this.#outageCauses(), clock, logger);
    topology.onChange(() => this.#followRules());
  }

  get port(): number {
    return this.server.port;
  }

  /** Answers the commands that are on their way, and stops. */
  async stop(): Promise<void> {
    this.#outageLog.cancel();
    await this.server.stop();
    this.#keeper.stop();
    this.#servedSets.stop();
    this.#loopback?.close();
    await this.#users.stop();
    this.#transport.stop();
    await this.#cluster.stop();
    await this.#storeLog.close();
  }

  async #serve(): Promise<void> {
    const { clock } = this.#parts;
    const { users } = this.server.context;
    this.#tryDirectory();
    users.unconfirmed = UNLINKED;
    await this.#users.start(users);
    while (!this.#isReady) await sleep(clock, POLL_MS);
    const weakness = this.#weakness;
    if (weakness !== undefined) throw new StartupError(weakness);
    refuseLoginsWithoutSecret(this.#parts.config, users);
    this.#isServing = true;
    this.#keeper.onTimer = (lateMs) => this.server.stalls.sample(lateMs);
    this.server.listen();
  }

  #tryDirectory(): void {
    const { config, directory, logger } = this.#parts;
    const spill = this.server.context.spill!;
    const block = spill.take();
    if (block !== undefined) spill.give(block);
    else if (config.get("max-spill") > 0) logger.child("server").warn({ dir: directory }, NO_SPILL);
  }

  get #isReady(): boolean {
    const set = this.#cluster.topology.value.ownerOf(PLAIN_SLOT);
    const isServed = set !== undefined && this.#servedSets.isServed(set);
    return isServed && this.#users.held.isCurrent && this.#nodes.knowsPrimary;
  }

  /** Why this gateway would admit clients that the nodes refuse, with what to do; undefined if it would admit none. */
  get #weakness(): string | undefined {
    const { users } = this.server.context;
    if (this.#nodes.login?.needsPassword !== true) return undefined;
    if (users.newcomer !== NO_USER) return NO_PASSWORD;
    return users.lines.size > 0 && !this.#users.held.hasDocument ? OWN_USERS : undefined;
  }

  get #obstacle(): string | undefined {
    return this.#isServing ? this.#weakness : undefined;
  }

  #openSockets(clusterId: string, { peerTls }: LinkSettings): SocketTransport {
    const { clock, config, random, tls, onFatal } = this.#parts;
    return new SocketTransport({
      identity: { clusterId, nodeId: this.#self.id, incarnation: 1 },
      secrets: () => linkSecrets(config).map((secret) => Buffer.from(secret)),
      // It never listens.
      address: { host: "", port: 0 },
      tls: peerTls && { ...peerTls, credentials: tls! },
      clock,
      logger: this.#log,
      onFatal,
      random: { bytes: random, fraction: () => Buffer.from(random(4)).readUInt32LE() / 2 ** 32 },
    });
  }

  #makeUsers(clusterId: string): NodeUsers {
    const { config, clock, onFatal } = this.#parts;
    const { coordinator, topology } = this.#cluster;
    return new NodeUsers({
      ...{ coordinator, topology, config, clock, clusterId, onFatal },
      fileSystem: this.#parts.fileSystem,
      directory: this.#parts.directory,
      isGateway: true,
      admitted: Promise.resolve(),
      logger: this.#log,
      nodeId: this.#self.id,
      port: this.#forwarding.userLinks,
      timeoutMs: () => config.get("cluster-quorum-timeout"),
      // A gateway takes the users' document after it has put them into effect.
      onInstalled: () => queueMicrotask(() => this.#followRules()),
    });
  }

  #link(addresses: ReadonlyMap<string, PeerEndpoint>): void {
    const targets = [...addresses].map(([id, endpoint]): [string, PeerTarget] => [
      id,
      { ...endpoint, purposes: ["forward"] },
    ]);
    this.#transport.setPeers(new Map(targets));
  }

  #followRules(): void {
    const { users } = this.server.context;
    this.#users.inherit(this.#nodes.login?.passwords ?? []);
    const obstacle = this.#obstacle;
    const isBarred = obstacle !== undefined;
    users.unconfirmed = isBarred ? `ERR ${obstacle}` : UNLINKED;
    if (isBarred === users.isBarred) return;
    users.isBarred = isBarred;
    if (!isBarred) return;
    this.#log.warn({}, `the gateway closes its clients, since ${obstacle}`);
    // Subscribers would wait in silence.
    this.server.killSessions();
  }

  #outageCauses(): string[] {
    const { topology, coordinator } = this.#cluster;
    const obstacle = this.#obstacle;
    if (obstacle !== undefined) return [obstacle];
    return outageCauses({
      topology,
      hasSession: () => coordinator.session.state === "connected",
      isServed: (set) => this.#servedSets.isServed(set),
      linkProblem: (nodeId) => this.#sockets.problemWith(nodeId),
    });
  }

  #run(request: Buffer): Promise<Buffer | undefined> {
    this.#loopback ??= this.server.peerLink();
    const loopback = this.#loopback;
    const here = { id: this.#self.id, host: "", port: 0, peerPort: 0, hostname: "" };
    return new Promise((resolve) =>
      askNode(
        { forward: (_, units) => loopback.execute(units) },
        { ...here, health: "online" },
        {
          slot: PLAIN_SLOT,
          database: 0,
          bytes: [request],
          settle: (outcome) => resolve(outcome.kind === "reply" ? outcome.bytes : undefined),
        },
      ),
    );
  }
}

/** Each process is another gateway. */
function describe({ config, random }: NodeParts): GatewayDescription {
  const host = config.get("cluster-machine") || hostname();
  return {
    id: Buffer.from(random(ID_BYTES)).toString("hex"),
    address: addressOf({ host, port: config.get("port") || config.get("tls-port") }),
    version: DKV_VERSION,
  };
}
