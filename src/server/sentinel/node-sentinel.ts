/**
 * The sentinel of one node, put together:
 *
 *     topology, links, the other nodes' ports ─► SentinelView ─► SentinelPort ─► PlannedFailover
 *                                                     └────────► FormerClients
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { TlsCredentials } from "../../base/net/tls-credentials.ts";
import type { Coordinator } from "../../cluster/coordination/coordinator.ts";
import { DocumentFolder } from "../../cluster/coordination/document-folder.ts";
import { type SentinelDocument, sentinelDocument } from "../../cluster/coordination/documents.ts";
import { PRESENCE_PATH, SENTINEL_SUFFIX } from "../../cluster/coordination/paths.ts";
import type { Config } from "../../config/config.ts";
import { audienceOf } from "../../execution/cluster-context.ts";
import type { RoutedNode } from "../../routing/forward-unit.ts";
import type { Server } from "../server.ts";
import { FormerClients } from "./former-clients.ts";
import { PlannedFailover } from "./planned-failover.ts";
import { SentinelPort } from "./sentinel-port.ts";
import { SentinelView } from "./sentinel-view.ts";

/** Links and the answers of a new writer have no listeners. Clients hear of them at most this much later. */
const LOOK_MS = 50;
const FORMER_CLIENTS_MS = 1000;
const USERS_MS = 1000;
/** Many nodes may start at once. */
const PORTS_DELAY_MS = 50;
const SHARDED =
  "the cluster is sharded, so the Sentinel port names no master: use a cluster client, or make the cluster plain";

export interface NodeSentinelOptions {
  readonly config: Config;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tls?: TlsCredentials | undefined;
  readonly coordinator: Coordinator;
  readonly node: RoutedNode;
  readonly server: Pick<Server, "admission" | "clientSessions" | "context">;
  /** Returns true if this node has a connection to the other one. */
  isLinked(nodeId: string): boolean;
}

export class NodeSentinel {
  readonly #options: NodeSentinelOptions;
  readonly #view: SentinelView;
  readonly #port: SentinelPort;
  readonly #folder: DocumentFolder<SentinelDocument>;
  readonly #former: FormerClients;
  readonly #timers: readonly Timer[];
  /** The Sentinel ports of the nodes that are present, by id. */
  #ports: ReadonlyMap<string, number> = new Map();

  /** Throws StartupError if the port cannot be used. REQUIRES: sentinel-port is set. */
  constructor(options: NodeSentinelOptions) {
    this.#options = options;
    const { config, clock, logger, coordinator, node, server } = options;
    this.#view = new SentinelView({
      name: config.get("sentinel-master-name"),
      nodeId: node.id,
      topology: node.topology,
      clock,
      audience: () => audienceOf({ isOnTls: config.get("sentinel-tls") }, config),
      isServed: (set) => node.unservedMs(set) === 0,
      isLinked: options.isLinked,
      sentinelPortOf: (nodeId) => this.#ports.get(nodeId),
      onEvent: (event) => this.#port.publish(event),
    });
    const failover = new PlannedFailover(node, clock);
    this.#port = new SentinelPort({
      config,
      clock,
      logger,
      nodeId: node.id,
      tls: options.tls,
      admission: server.admission,
      users: server.context.users,
      commandNames: server.context.commandNames,
      followers: server.context.cluster!.sentinelFollowers,
      monitored: () => this.#view.refresh(),
      failOver: (set) => failover.begin(set),
    });
    this.#folder = new DocumentFolder({
      coordinator,
      clock,
      logger,
      folder: PRESENCE_PATH,
      suffix: SENTINEL_SUFFIX,
      codec: sentinelDocument,
      delayMs: PORTS_DELAY_MS,
      onChange: () => this.#readPorts(),
    });
    this.#former = new FormerClients(clock);
    this.#timers = [
      clock.every(LOOK_MS, () => this.#view.refresh()),
      clock.every(FORMER_CLIENTS_MS, () => this.#checkFormerClients()),
      clock.every(USERS_MS, () => this.#port.checkUsers()),
    ];
    if (!node.topology.isPlain) logger.warn({}, SHARDED);
  }

  /** Called when this node has lost the writer's role. */
  onStepDown(): void {
    if (this.#options.node.topology.isPlain) this.#former.add(this.#options.server.clientSessions);
  }

  /** Called when this node serves as the writer. */
  onServe(): void {
    this.#former.clear();
  }

  stop(): void {
    for (const timer of this.#timers) timer.cancel();
    this.#folder.stop();
    this.#port.stop();
  }

  #readPorts(): void {
    const documents = this.#folder.documents.map(({ document }) => document);
    this.#ports = new Map(documents.map(({ nodeId, port }) => [nodeId, port]));
  }

  #checkFormerClients(): void {
    const set = this.#view.refresh();
    const isElsewhere = set !== undefined && set.master.nodeId !== this.#options.node.id;
    this.#former.check(isElsewhere && set.isServed && !set.master.isDown);
  }
}
