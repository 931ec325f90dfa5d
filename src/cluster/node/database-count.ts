/**
 * Keeps the number of databases equal on all nodes of a plain cluster. Otherwise SELECT would work at one node and fail at the next.
 *
 * The cluster's document has the number, and it only grows: a node that is configured with more writes its own, and every node
 * takes the document's. So the restart of one node raises it, and no node's configuration hides keys.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { DATABASE_COUNT_MAX } from "../../base/slots/database.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import type { FoundDocument } from "../coordination/document-folder.ts";
import { type ClusterDocument, clusterDocument } from "../coordination/documents.ts";
import { CLUSTER_PATH } from "../coordination/paths.ts";

const RETRY_MS = 1000;
const MORE_DATABASES =
  "the cluster has more databases than this node is configured with, and this node follows: set `databases` to the cluster's number";

/** The directive `databases` of this node. */
export interface DatabaseSetting {
  readonly configured: number;
  /** Called when the cluster has more databases than this node had so far. */
  onRaised(count: number): void;
}

export interface DatabaseCountOptions extends DatabaseSetting {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class DatabaseCount {
  readonly #options: DatabaseCountOptions;
  #count: number;
  /** The newest document; undefined after stop(). */
  #known: FoundDocument<ClusterDocument> | undefined = undefined;
  #retry: Timer | undefined = undefined;

  /** `count`: the cluster's number when this node joined. */
  constructor(options: DatabaseCountOptions, count: number | undefined) {
    this.#options = options;
    this.#count = Math.min(DATABASE_COUNT_MAX, Math.max(1, options.configured));
    this.#follow(count);
  }

  /** Called with each new version of the cluster's document. */
  take(known: FoundDocument<ClusterDocument>): void {
    this.#retry?.cancel();
    this.#known = known;
    const { mode, databases } = known.document;
    this.#follow(databases);
    if (mode === "plain" && databases !== this.#count) void this.#raise(known);
  }

  stop(): void {
    this.#retry?.cancel();
    this.#known = undefined;
  }

  #follow(count = 0): void {
    if (count <= this.#count) return;
    const { configured, logger, onRaised } = this.#options;
    this.#count = count;
    logger.warn({ configured, databases: count }, MORE_DATABASES);
    onRaised(count);
  }

  /** After a conflict, take() gets the document that came first. */
  async #raise(known: FoundDocument<ClusterDocument>): Promise<void> {
    const { coordinator, clock } = this.#options;
    const data = clusterDocument.encode({ ...known.document, databases: this.#count });
    const { kind } = await coordinator.write(CLUSTER_PATH, data, known.version);
    if (kind === "ok" || kind === "conflict" || this.#known !== known) return;
    this.#retry = clock.after(RETRY_MS, () => this.take(known));
  }
}
