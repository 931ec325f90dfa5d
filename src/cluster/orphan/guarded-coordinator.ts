/**
 * The coordinator as the parts of a node see it. It shows them one history of one cluster, also if the ensemble loses its data.
 *
 *     found ── /cluster is missing, or is another cluster's ──► lost ── /cluster is back, with the same id ──► found
 *
 * - The cluster is lost, too, while a document is older than one that the node has seen. An ensemble that has gone back may keep
 *   its sessions, so the own set's document is read first after each new connection. Any other read may show it as well.
 *   A server that merely lags is told apart by a fresh read.
 * - While the cluster is lost, every request is `unavailable`, as in an outage of the ensemble.
 * - An ensemble that has lost its data has lost its sessions. So /cluster is read first in each new session, and requests wait
 *   for that. Within a session the node's own watch of /cluster shows a deletion.
 * - A /cluster that was created again begins a new *generation*. Its versions are shown GENERATION_VERSIONS higher than
 *   those before. So a cached version is older than every new one, and a write that depends on it fails.
 * - Documents pass through KeptDocuments, which may delay a result or a write until it is on the disk.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type {
  Coordinator,
  Document,
  Lifetime,
  ListOutcome,
  MultiOutcome,
  Operation,
  ReadOptions,
  ReadOutcome,
  RemoveOutcome,
  SessionEvent,
  SessionStatus,
  Subscription,
  Unavailable,
  WriteOutcome,
} from "../coordination/coordinator.ts";
import { clusterDocument, DocumentError } from "../coordination/documents.ts";
import { CLUSTER_PATH, PRESENCE_PATH } from "../coordination/paths.ts";
import { isPlacePath } from "../coordination/places.ts";
import type { KeptDocuments } from "./kept-documents.ts";
import type { ClusterStanding } from "./node-report.ts";

/** ZooKeeper's versions have 31 bits. */
export const GENERATION_VERSIONS = 2 ** 32;
/** Sent in place of a version of another generation, so that the ensemble reports the conflict. */
const UNREACHED_VERSION = 2 ** 31 - 1;
/** Between two looks for a cluster that is lost. */
const LOOK_MS = 250;
const HIDDEN: Unavailable = { kind: "unavailable", reason: "not connected" };

export interface GuardOptions {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly clusterId: string;
  readonly kept: Pick<KeptDocuments, "note" | "noteNames" | "propose" | "isAhead" | "ownPath">;
  /** True if the node has not found its cluster at its start. */
  readonly isLost: boolean;
  /** Called when the cluster is lost, is lost for another reason than before, or is found again. */
  onStanding(isLost: boolean): void;
}

export class GuardedCoordinator implements Coordinator {
  readonly #options: GuardOptions;
  readonly #inner: Coordinator;
  readonly #listeners = new Set<(event: SessionEvent) => void>();
  #isLost: boolean;
  /** The number of the session in which /cluster was last read. */
  #checkedIn = 0;
  /** True from a new connection until the documents have been compared with the kept ones. */
  #isComparisonDue = true;
  /** A document that has looked older than the kept one. */
  #suspectPath: string | undefined = undefined;
  /** A document that is older; undefined if none is known to be. */
  #olderPath: string | undefined = undefined;
  /** The highest version of the cluster's document in this generation. */
  #clusterVersion = 0;
  /** Requests that wait for that read; undefined if none is under way. They get its outcome if it fails. */
  #waiting: ((failure: Unavailable | undefined) => void)[] | undefined = undefined;
  /** The creationId of the cluster's document; undefined until it has been found. */
  #creationId: string | undefined = undefined;
  #generation = 0;
  #ticker: Timer | undefined = undefined;

  constructor(options: GuardOptions) {
    this.#options = options;
    this.#inner = options.coordinator;
    this.#isLost = options.isLost;
    this.#inner.onSession((event) => {
      if (event.state !== "connected") this.#isComparisonDue = true;
      if (!this.#isLost || event.state === "closed") this.#tell(event);
    });
    if (this.#isLost) this.#keepLooking();
  }

  get session(): SessionStatus {
    const { session } = this.#inner;
    return this.#isLost && session.state !== "closed" ? { ...session, state: "expired" } : session;
  }

  get standing(): ClusterStanding {
    const { state, number } = this.#inner.session;
    if (state !== "connected" || number !== this.#checkedIn) return "unknown";
    return this.#isLost ? "lost" : "found";
  }

  /** The path of a document that shows that the ensemble has gone back; undefined if there is none. */
  get olderPath(): string | undefined {
    return this.#olderPath;
  }

  onSession(listener: (event: SessionEvent) => void): Subscription {
    this.#listeners.add(listener);
    return { cancel: () => this.#listeners.delete(listener) };
  }

  /** Resolves with the standing by a read that sees all earlier writes. */
  async confirmStanding(): Promise<ClusterStanding> {
    return (await this.#look({ fresh: true })) === undefined ? this.standing : "unknown";
  }

  read(path: string, options: ReadOptions = {}): Promise<ReadOutcome> {
    return this.#whenFound(async () => {
      const isCluster = path === CLUSTER_PATH;
      const generation = this.#generation;
      const read = await (isCluster ? this.#readCluster(options) : this.#inner.read(path, options));
      if (!this.#isStill(generation)) return HIDDEN;
      if (read.kind !== "ok") return read;
      if (this.#isAhead(path, read)) {
        this.#suspectPath = path;
        this.#isComparisonDue = true;
        return this.read(path, options);
      }
      const version = read.version + this.#offsetOf(path);
      const stored = this.#options.kept.note(path, read.data, read.version);
      if (stored !== undefined) await stored;
      return { ...read, version };
    });
  }

  list(path: string, options: ReadOptions = {}): Promise<ListOutcome> {
    return this.#whenFound(async () => {
      const generation = this.#generation;
      const listed = await this.#inner.list(path, options);
      if (!this.#isStill(generation)) return HIDDEN;
      if (listed.kind === "ok") this.#options.kept.noteNames(path, listed.names);
      return listed;
    });
  }

  async create(path: string, data: Uint8Array, lifetime: Lifetime): Promise<WriteOutcome> {
    let version = 0;
    const outcome = await this.#change([{ kind: "create", path, data, lifetime }], () => {
      version = this.#offsetOf(path);
      return this.#inner.create(path, data, lifetime);
    });
    return outcome.kind === "ok" ? { kind: "ok", version } : outcome;
  }

  async write(path: string, data: Uint8Array, version: number): Promise<WriteOutcome> {
    const outcome = await this.#change([{ kind: "write", path, data, version }], () =>
      this.#inner.write(path, data, this.#innerVersion(path, version)),
    );
    return outcome.kind === "ok" ? { kind: "ok", version: version + 1 } : outcome;
  }

  remove(path: string, version: number): Promise<RemoveOutcome> {
    return this.#whenFound(() => this.#inner.remove(path, this.#innerVersion(path, version)));
  }

  multi(operations: readonly Operation[]): Promise<MultiOutcome> {
    return this.#change(operations, (inner) => this.#inner.multi(inner));
  }

  close(): Promise<void> {
    this.#ticker?.cancel();
    return this.#inner.close();
  }

  /** `send` gets the operations with the ensemble's versions. */
  #change<T extends WriteOutcome | MultiOutcome>(
    operations: readonly Operation[],
    send: (inner: readonly Operation[]) => Promise<T>,
  ): Promise<T | Unavailable> {
    const { kept } = this.#options;
    const translated = () =>
      operations.map((each) =>
        each.kind === "create"
          ? each
          : { ...each, version: this.#innerVersion(each.path, each.version) },
      );
    const change = async (): Promise<T> => {
      const inner = translated();
      const outcome = await send(inner);
      if (outcome.kind !== "ok") return outcome;
      for (const each of inner) {
        if (each.kind !== "create" && each.kind !== "write") continue;
        const stored = kept.note(
          each.path,
          each.data,
          each.kind === "write" ? each.version + 1 : 0,
        );
        if (stored !== undefined) await stored;
      }
      return outcome;
    };
    return this.#whenFound(() => {
      const stored = translated().flatMap(
        (each) => (each.kind === "write" && kept.propose(each.path, each.data, each.version)) || [],
      );
      if (stored.length === 0) return change();
      return Promise.all(stored).then(() => this.#whenFound(change));
    });
  }

  /** Ephemeral documents end with their session, so no version of theirs is cached for longer. A place is never written again. */
  #offsetOf(path: string): number {
    return path.startsWith(`${PRESENCE_PATH}/`) || isPlacePath(path)
      ? 0
      : this.#generation * GENERATION_VERSIONS;
  }

  #innerVersion(path: string, version: number): number {
    const inner = version - this.#offsetOf(path);
    return inner < 0 ? UNREACHED_VERSION : inner;
  }

  #isStill(generation: number): boolean {
    return !this.#isLost && generation === this.#generation;
  }

  /** Sends the request, in the order of the calls, if this session has the node's cluster. */
  #whenFound<T>(send: () => Promise<T>): Promise<T | Unavailable> {
    if (this.#isLost) return Promise.resolve(HIDDEN);
    const { state, number } = this.#inner.session;
    const isDue = number !== this.#checkedIn || this.#isComparisonDue;
    if (state === "connected" && isDue) void this.#check();
    const waiting = this.#waiting;
    if (waiting === undefined) return send();
    return new Promise((resolve) =>
      waiting.push((failure) => resolve(failure ?? this.#whenFound(send))),
    );
  }

  async #check(): Promise<void> {
    if (this.#waiting !== undefined) return;
    this.#waiting = [];
    const failure = await this.#look({});
    const waiting = this.#waiting;
    this.#waiting = undefined;
    for (const release of waiting) release(failure);
  }

  /** Finds out whether the ensemble has the cluster, as new as the node has seen it. Returns the outcome of a read that has failed. */
  async #look(options: ReadOptions): Promise<Unavailable | undefined> {
    const { number } = this.#inner.session;
    const suspectPath = this.#suspectPath;
    const paths = new Set([this.#options.kept.ownPath, suspectPath, this.#olderPath]);
    const [cluster, ...others] = await Promise.all([
      this.#inner.read(CLUSTER_PATH, options),
      ...[...paths].flatMap((path) => (path === undefined ? [] : this.#findOlder(path))),
    ]);
    if (cluster.kind === "unavailable") return cluster;
    const failure = others.find((each) => typeof each === "object");
    if (failure !== undefined) return failure;
    this.#checkedIn = number;
    if (this.#suspectPath === suspectPath) {
      this.#suspectPath = undefined;
      this.#isComparisonDue = false;
    }
    const isOwn = this.#takeCluster(cluster);
    const wasOlder = this.#olderPath !== undefined;
    this.#olderPath = isOwn ? others.find((each) => typeof each === "string") : undefined;
    const isOlder = this.#olderPath !== undefined;
    if (isOwn && !isOlder) this.#noteCluster(cluster);
    const isLost = !isOwn || isOlder;
    if (isLost !== this.#isLost || isOlder !== wasOlder) this.#setLost(isLost);
    return undefined;
  }

  /** Returns the path if its document is older than the node has seen it. */
  async #findOlder(path: string): Promise<string | Unavailable | undefined> {
    for (const options of [{}, { fresh: true }]) {
      const read = await this.#inner.read(path, options);
      if (read.kind === "unavailable") return read;
      if (read.kind === "missing" || !this.#isAhead(path, read)) return undefined;
    }
    return path;
  }

  #isAhead(path: string, { data, version, creationId }: Document): boolean {
    if (path !== CLUSTER_PATH) return this.#options.kept.isAhead(path, data, version);
    return creationId === this.#creationId && version < this.#clusterVersion;
  }

  async #readCluster(options: ReadOptions): Promise<ReadOutcome> {
    const read = await this.#inner.read(CLUSTER_PATH, options);
    if (read.kind === "unavailable" || this.#isLost) return read;
    if (!this.#takeCluster(read)) this.#setLost(true);
    else if (!this.#isAhead(CLUSTER_PATH, read)) this.#noteCluster(read);
    return read;
  }

  /** Returns true if this is the node's cluster. Begins a generation if its document was created again. */
  #takeCluster(read: ReadOutcome): read is ReadOutcome & Document {
    if (read.kind !== "ok") return false;
    if (read.creationId === this.#creationId) return true;
    if (!this.#isOwn(read.data)) return false;
    if (this.#creationId !== undefined) this.#generation++;
    this.#creationId = read.creationId;
    this.#clusterVersion = 0;
    return true;
  }

  #noteCluster({ data, version }: Document): void {
    this.#clusterVersion = Math.max(this.#clusterVersion, version);
    void this.#options.kept.note(CLUSTER_PATH, data, version);
  }

  #isOwn(data: Uint8Array): boolean {
    try {
      return clusterDocument.parse(CLUSTER_PATH, data).id === this.#options.clusterId;
    } catch (error) {
      if (!(error instanceof DocumentError)) throw error;
      return false;
    }
  }

  #setLost(isLost: boolean): void {
    this.#isLost = isLost;
    this.#ticker?.cancel();
    if (isLost) this.#keepLooking();
    this.#options.onStanding(isLost);
    this.#tell({ ...this.session, isNew: !isLost });
  }

  #keepLooking(): void {
    if (this.#inner.session.state === "closed") return;
    this.#ticker = this.#options.clock.every(LOOK_MS, () => void this.#check());
  }

  #tell(event: SessionEvent): void {
    for (const listener of this.#listeners)
      queueMicrotask(() => {
        if (this.#listeners.has(listener)) listener(event);
      });
  }
}
