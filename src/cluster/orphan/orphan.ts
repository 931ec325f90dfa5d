/**
 * A node's part in the loss of its ensemble's data. An *orphan* is a node whose ensemble lacks its cluster, or
 * has gone back to older documents than the node has seen.
 *
 *     found ──► orphan ── report ── fence ──► the documents are back ──► found
 *               shows itself in /orphans      an epoch above the fence elects a writer
 *
 * An orphan behaves as in an outage of the ensemble (guarded-coordinator.ts): a writer continues to serve until it is fenced.
 * docs/internals/lost-ensemble.md has the protocol and its proof.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import type { Logger } from "../../base/logger.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { readIdentity } from "../../store/directory/identity.ts";
import { readUsersFile, UsersFileError } from "../../store/directory/users-file.ts";
import { type Coordinator, GONE_BACK } from "../coordination/coordinator.ts";
import { type NodeDocument, nodeDocument, type UsersDocument } from "../coordination/documents.ts";
import { ensurePath } from "../coordination/ensure-path.ts";
import { ORPHANS_PATH, orphanPath, RECOVERY_PATH } from "../coordination/paths.ts";
import type { CurrentTopology } from "../current-topology.ts";
import type { SetShape } from "../formation/placement.ts";
import type { SetMember } from "../member/set-member.ts";
import type { StoreLog } from "../member/store-log.ts";
import type { JoinedCluster } from "../start/join-cluster.ts";
import { GuardedCoordinator } from "./guarded-coordinator.ts";
import { KeptDocuments } from "./kept-documents.ts";
import { readLogEnd } from "./log-end.ts";
import { type NodeReport, REPORT_FORMAT, type RecoverableNode } from "./node-report.ts";

const ANNOUNCE_MS = 500;
const LOST =
  "ZooKeeper does not have this node's cluster. If this is the wrong ensemble or path, correct the directive zookeeper. If the ensemble has lost its data, start all nodes and run `dkv cluster recover`. The data on this node stays as it is";
const FOUND = "ZooKeeper has this node's cluster again";
const FENCED =
  "fenced for a recovery: this node serves no data until `dkv cluster recover` has ended";
const NOT_LOST = "ERR this node's ZooKeeper has its cluster: there is nothing to recover";
const NOT_ASKED = "TRYAGAIN this node cannot reach its ZooKeeper now";
const OTHER_ENSEMBLE =
  "TRYAGAIN no recovery runs in this node's ZooKeeper: give `dkv cluster recover` the ensemble and path of the node's directive zookeeper";
const CHANGING = "TRYAGAIN this node's log is being replaced";

export interface OrphanOptions {
  /** The ensemble as it is. */
  readonly coordinator: Coordinator;
  readonly zookeeper?: NodeReport["zookeeper"];
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly joined: JoinedCluster;
  readonly log: StoreLog;
  readonly node: NodeDocument;
  readonly topology: CurrentTopology;
  readonly shape: SetShape;
  readonly databases: number | undefined;
  member(): SetMember | undefined;
  onFatal(error: Error): void;
}

export class Orphan implements RecoverableNode {
  readonly #options: OrphanOptions;
  readonly #kept: KeptDocuments;
  /** The coordinator for all other parts of the node. */
  readonly coordinator: GuardedCoordinator;
  readonly #lost = Promise.withResolvers<void>();
  /** Runs while the node is an orphan, and until its document in /orphans is gone. */
  #ticker: Timer | undefined = undefined;
  #isAnnouncing = false;
  /** The number of the session in which the node has shown itself. */
  #shownIn = 0;
  #isStopped = false;

  constructor(options: OrphanOptions) {
    this.#options = options;
    const { coordinator, clock, joined } = options;
    const setId = () => joined.file.state.setId;
    this.#kept = new KeptDocuments({ ...options, setId }, joined.kept);
    this.coordinator = new GuardedCoordinator({
      coordinator,
      clock,
      clusterId: joined.clusterId,
      kept: this.#kept,
      isLost: joined.isLost,
      onStanding: (isLost) => this.#onStanding(isLost),
    });
    if (joined.isLost) this.#onStanding(true);
  }

  /** Resolves when the node is an orphan for the first time. */
  get lost(): Promise<void> {
    return this.#lost.promise;
  }

  /** The words for the operator if the ensemble has gone back. */
  get finding(): string | undefined {
    const isRefused = this.#options.coordinator.hasGoneBack === true;
    return isRefused || this.coordinator.olderPath !== undefined ? GONE_BACK : undefined;
  }

  async report(): Promise<NodeReport> {
    const { joined, log, node, shape, databases, fileSystem, directory } = this.#options;
    await this.#options.member()?.settled();
    const end = await readLogEnd(log);
    if (end === undefined) throw new CommandError(CHANGING);
    const { setId, promise, marksFrom } = joined.file.state;
    const [low, high] = readIdentity(fileSystem, directory).hashSeed;
    return {
      format: REPORT_FORMAT,
      node,
      clusterId: joined.clusterId,
      standing: this.coordinator.standing,
      ...(this.finding !== undefined && { isAhead: true }),
      zookeeper: this.#options.zookeeper,
      setId,
      promisedEpoch: promise.epoch,
      wasMember: marksFrom !== null,
      ...end,
      settings: {
        hashSeed: { low: low >>> 0, high: high >>> 0 },
        slotHash: log.store.slotHash,
        segmentBytes: joined.segmentBytes,
        shape,
        databases,
      },
      kept: this.#kept.view,
      users: this.#users(),
      heardUsersVersion: this.#kept.users?.usersVersion,
    };
  }

  async fence(epoch: number): Promise<NodeReport> {
    const { coordinator, joined, log, logger, member } = this.#options;
    const marker = await coordinator.read(RECOVERY_PATH, { fresh: true });
    const standing = await this.coordinator.confirmStanding();
    if (standing === "found") throw new CommandError(NOT_LOST);
    if (standing === "unknown" || marker.kind === "unavailable") throw new CommandError(NOT_ASKED);
    if (marker.kind === "missing") throw new CommandError(OTHER_ENSEMBLE);
    if (epoch > joined.file.state.promise.epoch) logger.warn({ epoch }, FENCED);
    member()?.fence(epoch);
    // A node without a member makes the promise here. For the others this waits until it is durable.
    const { promise } = joined.file.state;
    await joined.file.persist({ ...promise, epoch: Math.max(epoch, promise.epoch) });
    await member()?.settled();
    await log.synced();
    return await this.report();
  }

  /** Writes the kept documents. REQUIRES: the coordinator is closed, or about to be. */
  stop(): Promise<void> {
    this.#isStopped = true;
    this.#ticker?.cancel();
    return this.#kept.close();
  }

  #users(): UsersDocument | undefined {
    const { fileSystem, directory, joined } = this.#options;
    try {
      const stored = readUsersFile(fileSystem, directory);
      if (stored?.clusterId !== joined.clusterId) return undefined;
      const head = this.#kept.users ?? { format: 1, version: 0, holders: [] };
      return { ...head, usersVersion: stored.version ?? 0, users: [...stored.lines] };
    } catch (error) {
      if (!(error instanceof UsersFileError)) throw error;
      return undefined;
    }
  }

  #onStanding(isLost: boolean): void {
    const { clock, logger, topology, joined } = this.#options;
    topology.isLost = isLost;
    if (this.#isStopped) return;
    const { olderPath: path } = this.coordinator;
    if (isLost) logger.error({ cluster: joined.clusterId, path }, this.finding ?? LOST);
    else logger.warn({ cluster: joined.clusterId }, FOUND);
    if (isLost) this.#lost.resolve();
    this.#shownIn = 0;
    this.#ticker ??= clock.every(ANNOUNCE_MS, () => void this.#announce());
    void this.#announce();
  }

  /** Makes or removes the document by which the recovery finds this node, and which keeps empty nodes from founding a cluster. */
  async #announce(): Promise<void> {
    if (this.#isAnnouncing) return;
    this.#isAnnouncing = true;
    await (this.#options.topology.isLost ? this.#show() : this.#hide());
    this.#isAnnouncing = false;
  }

  async #show(): Promise<void> {
    const { coordinator, node } = this.#options;
    const { number } = coordinator.session;
    // A node that has just started does not wait for the guard's next look: the recovery may be on its way.
    if (number === this.#shownIn || (await this.coordinator.confirmStanding()) !== "lost") return;
    if ((await ensurePath(coordinator, ORPHANS_PATH)).kind !== "ok") return;
    const path = orphanPath(node.id);
    // The document of the node's last process may have another address, and ends with that session.
    await coordinator.remove(path, 0);
    const { kind } = await coordinator.create(path, nodeDocument.encode(node), "ephemeral");
    if (kind === "ok") this.#shownIn = number;
  }

  async #hide(): Promise<void> {
    const { coordinator, node, topology } = this.#options;
    const { kind } = await coordinator.remove(orphanPath(node.id), 0);
    if (topology.isLost || (kind !== "ok" && kind !== "conflict")) return;
    this.#ticker?.cancel();
    this.#ticker = undefined;
  }
}
