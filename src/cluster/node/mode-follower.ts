/**
 * Keeps this node in the mode of the cluster's document. mode-change.ts writes that.
 *
 *     the document changes ──► read ──► CurrentTopology.setMode: the server closes its clients ──► the node's mark follows
 *
 * A plain node routes all keys as one slot, which is wrong once slots move. So it shows a mark beside its presence, and no second
 * set is formed while there is a mark (formation.ts). A node that is cut off loses its mark with its session, and is still harmless:
 *
 * - A sharded writer refuses the units that it forwards (peer-link.ts).
 * - It reads nothing by itself once its log has a move of slots (slot-mover.ts).
 * - It does not become a writer before it has read the mode again: see guard().
 */

import { type Clock, sleep, type Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { Coordinator, Document, Subscription } from "../coordination/coordinator.ts";
import type { FoundDocument } from "../coordination/document-folder.ts";
import {
  type ClusterDocument,
  type ClusterMode,
  clusterDocument,
  DocumentError,
  modeOf,
} from "../coordination/documents.ts";
import { CLUSTER_PATH, plainMarkPath } from "../coordination/paths.ts";
import type { CurrentTopology } from "../current-topology.ts";
import type { MemberCoordinator } from "../member/set-document.ts";

const RETRY_MS = 500;
const NO_BYTES = new Uint8Array(0);
const OTHER_MODE =
  "this node follows the mode of its cluster: cluster-mode applies only to a new cluster, and `dkv cluster mode` changes a running one";

export interface ModeFollowerOptions {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly clusterId: string;
  /** Undefined for a gateway, which shows no mark: it reads nothing by itself, and never writes. */
  readonly nodeId?: string;
  /** REQUIRES: it has the mode that the node has read at its start. */
  readonly topology: CurrentTopology;
  /** The value of cluster-mode; undefined for a gateway. */
  readonly configured?: ClusterMode;
  /** Called with each new version of the cluster's document. */
  onDocument?(known: FoundDocument<ClusterDocument>): void;
}

export class ModeFollower {
  readonly #options: ModeFollowerOptions;
  readonly #subscription: Subscription;
  #retry: Timer | undefined = undefined;
  /** The cluster's document, as last taken. */
  #known: Document | undefined = undefined;
  /** The number of the session that has made the mark; 0 without one. */
  #markedIn = 0;
  /** True from the first attempt to make the mark until it is known to be gone. */
  #mayBeMarked = false;
  #isLooking = false;
  #isChanged = false;
  #isStopped = false;
  #hasWarned = false;

  constructor(options: ModeFollowerOptions) {
    this.#options = options;
    this.#subscription = options.coordinator.onSession(({ isNew }) => {
      if (!isNew) return;
      this.#markedIn = 0;
      this.#look();
    });
    this.#compare();
    this.#look();
  }

  stop(): void {
    this.#isStopped = true;
    this.#subscription.cancel();
    this.#retry?.cancel();
  }

  /** Resolves when the node has the mode of a fresh read, or has stopped. */
  async catchUp(): Promise<void> {
    while (!this.#isStopped && !(await this.#read(true)))
      await sleep(this.#options.clock, RETRY_MS);
  }

  /**
   * Returns the coordinator for this node's member. A plain node reads the mode before each write of its set's document, such as a
   * claim. The change to sharded writes that document, too. So either the read sees the change, or the write fails.
   */
  guard(): MemberCoordinator {
    const { coordinator, topology } = this.#options;
    const writeInMode: Coordinator["write"] = async (path, data, version) =>
      (await this.#read(false))
        ? await coordinator.write(path, data, version)
        : { kind: "unavailable", reason: "not connected" };
    return {
      get session() {
        return coordinator.session;
      },
      read: (path, options) => coordinator.read(path, options),
      write: (path, data, version) =>
        topology.isPlain
          ? writeInMode(path, data, version)
          : coordinator.write(path, data, version),
    };
  }

  readonly #look = (): void => {
    if (this.#isLooking) this.#isChanged = true;
    else if (!this.#isStopped) void this.#lookAll();
  };

  async #lookAll(): Promise<void> {
    this.#isLooking = true;
    this.#retry?.cancel();
    let isDone: boolean;
    do {
      this.#isChanged = false;
      isDone = (await this.#read(false)) && (await this.#mark());
    } while (this.#isChanged && !this.#isStopped);
    this.#isLooking = false;
    if (!isDone && !this.#isStopped) this.#retry = this.#options.clock.after(RETRY_MS, this.#look);
  }

  /** Returns false if the document cannot be read now. Without a document the mode stays. */
  async #read(fresh: boolean): Promise<boolean> {
    const onChange = this.#look;
    const read = await this.#options.coordinator.read(CLUSTER_PATH, { fresh, onChange });
    if (read.kind === "unavailable" || this.#isStopped) return false;
    if (read.kind === "ok") this.#take(read);
    return true;
  }

  #take(read: Document): void {
    const { clusterId, topology, logger } = this.#options;
    if (this.#known?.creationId === read.creationId && this.#known.version >= read.version) return;
    this.#known = read;
    try {
      const document = clusterDocument.parse(CLUSTER_PATH, read.data);
      if (document.id !== clusterId) return;
      this.#options.onDocument?.({ document, version: read.version });
      const mode = modeOf(document);
      if (mode === topology.mode) return;
      logger.info({ mode }, "the cluster has changed its mode: this node closes its clients");
      topology.setMode(mode);
      this.#compare();
    } catch (error) {
      if (!(error instanceof DocumentError)) throw error;
      logger.error({ error }, "document not understood");
    }
  }

  #compare(): void {
    const { topology, logger, configured = topology.mode } = this.#options;
    if (configured === topology.mode || this.#hasWarned) return;
    this.#hasWarned = true;
    logger.warn({ configured, mode: topology.mode }, OTHER_MODE);
  }

  /** Makes or removes the mark, as the mode demands. Returns false if that has to be tried again. */
  async #mark(): Promise<boolean> {
    const { coordinator, topology, nodeId } = this.#options;
    if (nodeId === undefined) return true;
    if (!topology.isPlain) return !this.#mayBeMarked || (await this.#unmark(nodeId));
    const { number } = coordinator.session;
    if (this.#markedIn === number || this.#known === undefined) return true;
    this.#mayBeMarked = true;
    const outcome = await coordinator.multi([
      { kind: "check", path: CLUSTER_PATH, version: this.#known.version },
      { kind: "create", path: plainMarkPath(nodeId), data: NO_BYTES, lifetime: "ephemeral" },
    ]);
    if (outcome.kind === "ok") this.#markedIn = number;
    // The mark may be that of the node's last process, and would end with its session.
    if (outcome.kind === "conflict" && outcome.cause === "exists" && (await this.#unmark(nodeId)))
      this.#isChanged = true;
    return outcome.kind === "ok";
  }

  async #unmark(nodeId: string): Promise<boolean> {
    const { coordinator } = this.#options;
    this.#markedIn = 0;
    const outcome = await coordinator.remove(plainMarkPath(nodeId), 0);
    const isGone =
      outcome.kind === "ok" || (outcome.kind === "conflict" && outcome.cause === "missing");
    this.#mayBeMarked = !isGone;
    return isGone;
  }
}
