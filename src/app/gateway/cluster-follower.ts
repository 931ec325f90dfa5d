/**
 * What a gateway knows of its cluster: the mode, the number of databases and the topology. It only reads ZooKeeper, so no node
 * sees it there, and it leaves nothing behind.
 */
import { type Clock, sleep } from "../../base/clock.ts";
import { StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import type { Coordinator } from "../../cluster/coordination/coordinator.ts";
import type { FoundDocument } from "../../cluster/coordination/document-folder.ts";
import {
  type ClusterDocument,
  clusterDocument,
  DocumentError,
  modeOf,
  type ReplicaSetDocument,
} from "../../cluster/coordination/documents.ts";
import { CLUSTER_PATH } from "../../cluster/coordination/paths.ts";
import { CurrentTopology } from "../../cluster/current-topology.ts";
import { TopologyReader } from "../../cluster/formation/topology-reader.ts";
import { ModeFollower } from "../../cluster/node/mode-follower.ts";
import {
  GENERATION_VERSIONS,
  GuardedCoordinator,
} from "../../cluster/orphan/guarded-coordinator.ts";
import { refuseDenied } from "../../cluster/start/join-cluster.ts";
import { Topology } from "../../cluster/topology.ts";
import type { PeerEndpoint } from "../../cluster/transport/transport.ts";
import type { Config } from "../../config/config.ts";

const RETRY_MS = 250;
const QUIET_MS = 3000;
const REPEAT_MS = 60_000;
const NO_SESSION =
  "the gateway waits: ZooKeeper does not answer. Check zookeeper, zookeeper-auth and zookeeper-tls";
const NO_CLUSTER =
  "the gateway waits: no cluster has formed at this ZooKeeper path. Start the nodes, or correct the directive zookeeper";
const LOST =
  "ZooKeeper no longer has this gateway's cluster. It follows the nodes that it knows; restart it if it is meant for a new cluster";

export interface ClusterFollowerParts {
  readonly coordinator: Coordinator;
  readonly config: Config;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Resolves when the cluster has a replica set: until then its nodes may begin another one. Throws StartupError if the gateway
 * cannot use it.
 */
export async function awaitCluster(parts: ClusterFollowerParts): Promise<ClusterDocument> {
  const { coordinator, clock, logger } = parts;
  for (let warnMs = clock.monotonicMs() + QUIET_MS; ; await sleep(clock, RETRY_MS)) {
    const read = await coordinator.read(CLUSTER_PATH);
    refuseDenied(read);
    const cluster = read.kind === "ok" ? parseCluster(read.data) : undefined;
    if (cluster !== undefined && cluster.setsFormed > 0) return cluster;
    if (clock.monotonicMs() < warnMs) continue;
    warnMs = clock.monotonicMs() + REPEAT_MS;
    logger.warn({}, read.kind === "unavailable" ? NO_SESSION : NO_CLUSTER);
  }
}

function parseCluster(data: Uint8Array): ClusterDocument {
  try {
    return clusterDocument.parse(CLUSTER_PATH, data);
  } catch (cause) {
    if (!(cause instanceof DocumentError)) throw cause;
    throw new StartupError(`cannot read the cluster's document: ${cause.message}`, { cause });
  }
}

export class ClusterFollower {
  readonly coordinator: Coordinator;
  readonly topology: CurrentTopology;
  readonly #reader: TopologyReader;
  readonly #mode: ModeFollower;

  /** `onAddresses` is as in TopologyReaderOptions. */
  constructor(
    parts: ClusterFollowerParts,
    cluster: ClusterDocument,
    onAddresses: (addresses: ReadonlyMap<string, PeerEndpoint>) => void,
  ) {
    const { config, clock, logger } = parts;
    const clusterId = cluster.id;
    const coordinator = new GuardedCoordinator({
      coordinator: parts.coordinator,
      clock,
      clusterId,
      isLost: false,
      kept: {
        ownPath: undefined,
        note: () => undefined,
        noteNames: () => undefined,
        propose: () => undefined,
        isAhead: () => false,
      },
      onStanding: (isLost) => (isLost ? logger.warn({}, LOST) : undefined),
    });
    const topology = new CurrentTopology(new Topology(0, []), modeOf(cluster));
    const takeDatabases = ({ databases }: ClusterDocument): void => {
      if (databases !== undefined) config.adopt("databases", databases);
    };
    takeDatabases(cluster);
    this.coordinator = coordinator;
    this.topology = topology;
    const common = { coordinator, clock, logger, topology };
    this.#reader = new TopologyReader({ ...common, onAddresses });
    this.#mode = new ModeFollower({
      ...common,
      clusterId,
      onDocument: ({ document }) => takeDatabases(document),
    });
  }

  /** Takes a node's word that a set has a new writer, which may come before that of ZooKeeper. */
  noteSet({ document, version }: FoundDocument<ReplicaSetDocument>): void {
    const known = this.#reader.sets?.find((set) => set.document.id === document.id);
    if (known === undefined || document.epoch < known.document.epoch) return;
    // The node has counted the generations of the ensemble since its own start.
    const generation = known.version - (known.version % GENERATION_VERSIONS);
    this.#reader.noteSets([{ document, version: generation + (version % GENERATION_VERSIONS) }]);
  }

  async stop(): Promise<void> {
    this.#reader.stop();
    this.#mode.stop();
    await this.coordinator.close();
  }
}
