/** Warns of settings that weaken a cluster's promises, and of a replica set that differs from the settings. */
import type { Logger } from "../../base/logger.ts";
import type { ReplicaSetDocument } from "../../cluster/coordination/documents.ts";
import type { SetShape } from "../../cluster/formation/placement.ts";
import type { Config } from "../../config/config.ts";
import type { NodeSettings } from "../node/cluster-settings.ts";

const SECRET_OPTIONAL =
  "cluster-secret-optional yes: any process that reaches the peer port is accepted as a node. Remove the directive once all nodes and gateways have the secret";
const SOME_IN_CLEAR =
  "tls-cluster optional: replication and commands go in clear to nodes without TLS. Set tls-cluster yes once all nodes have optional";
const OTHER_SHAPE =
  "its replica set was formed with other values of replication-factor and write-quorum, and keeps them";
const GROWING =
  "its replica set began with one directory and has not reached its write quorum: an answered write can be lost with that directory. Start the other nodes with empty directories";
const SERVES_STALE =
  "replica-serve-stale-data is yes: a replica that does not hear its primary answers READONLY connections with old data, and client libraries send READONLY unasked. Remove the directive, or add replica-reads confirmed";

type Copies = Pick<SetShape, "replicationFactor" | "writeQuorum">;

function copiesOf({ replicationFactor, writeQuorum }: Copies): Copies {
  return { replicationFactor, writeQuorum };
}

export class ClusterWarnings {
  readonly #settings: NodeSettings;
  readonly #log: Logger;
  #hasCompared = false;
  #isGrowing = false;

  constructor(settings: NodeSettings, log: Logger) {
    this.#settings = settings;
    this.#log = log;
  }

  onStart(config: Config): void {
    this.#warnOfCopies();
    this.#warnOfOpenLinks(config);
    if (config.get("replica-serve-stale-data") && !config.isSet("replica-reads"))
      this.#log.warn({}, SERVES_STALE);
  }

  onDocument(document: ReplicaSetDocument): void {
    const { replicationFactor, writeQuorum, targetQuorum = writeQuorum } = document;
    this.#compareShape(this.#settings.shape, { replicationFactor, writeQuorum: targetQuorum });
    this.#noteGrowth(writeQuorum, targetQuorum);
  }

  /** Logs which failures the configured number of copies does not cover. */
  #warnOfCopies(): void {
    const { replicationFactor, writeQuorum } = this.#settings.shape;
    if (replicationFactor === 1) {
      this.#log.warn(
        { replicationFactor },
        "no replicas: what is on a lost disk is lost, and no other node can take over",
      );
    } else if (writeQuorum === 1) {
      this.#log.warn(
        { replicationFactor, writeQuorum },
        "a write that was answered can be lost with its primary, and a failed primary is not replaced automatically",
      );
    }
  }

  #warnOfOpenLinks(config: Config): void {
    const { peerTls, peerAddress } = this.#settings;
    const fields = { port: peerAddress.port };
    if (config.get("cluster-secret-optional")) this.#log.warn(fields, SECRET_OPTIONAL);
    if (peerTls?.secondPort !== undefined) this.#log.warn(fields, SOME_IN_CLEAR);
  }

  /** Warns once if the replica set was formed with other values than are configured now: these apply to new sets only. */
  #compareShape(configured: Copies, formed: Copies): void {
    const isSame =
      configured.replicationFactor === formed.replicationFactor &&
      configured.writeQuorum === formed.writeQuorum;
    if (isSame || this.#hasCompared) return;
    this.#hasCompared = true;
    this.#log.warn({ configured: copiesOf(configured), formed: copiesOf(formed) }, OTHER_SHAPE);
  }

  /** Logs that a set has less than its write quorum since it began with one directory, and when that ends. */
  #noteGrowth(writeQuorum: number, targetQuorum: number): void {
    const isGrowing = writeQuorum < targetQuorum;
    if (isGrowing === this.#isGrowing) return;
    this.#isGrowing = isGrowing;
    if (isGrowing) this.#log.warn({ writeQuorum, targetQuorum }, GROWING);
    else this.#log.info({ writeQuorum }, "its replica set has reached its write quorum");
  }
}
