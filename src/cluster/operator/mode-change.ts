/**
 * Changes the mode in the cluster's document. No data moves: database 0 is stored by its slots in either mode.
 *
 *     to plain, at any node       one set, no move ──► write
 *     to sharded, at the writer   close the other databases ──► count their keys ──► wait for the commit ──► write
 *
 * A sharded cluster shows database 0 only, so the change to it must not leave a key in another one:
 *
 * - The count may depend on a deletion that a failover would take back. So the writer waits until its log is committed.
 * - The multi also writes the set's document, which must still name this writer and its epoch. So no other node has written keys
 *   since the count. A later writer knows the mode before it serves (mode-follower.ts).
 * - The databases stay closed until the outcome of the write is known. They are closed in memory only: after a crash or a
 *   failover the cluster has one mode or the other, and there is nothing to clean up.
 */

import { type Clock, sleep } from "../../base/clock.ts";
import { Refusal } from "../../base/reply-errors.ts";
import type { Databases } from "../../store/keyspace/databases.ts";
import type { Coordinator, Operation } from "../coordination/coordinator.ts";
import type { FoundDocument } from "../coordination/document-folder.ts";
import {
  type ClusterDocument,
  type ClusterMode,
  clusterDocument,
  type DocumentCodec,
  DocumentError,
  modeOf,
  replicaSetDocument,
  withMode,
} from "../coordination/documents.ts";
import { CLUSTER_PATH, idsOf, MOVES_PATH, setPath } from "../coordination/paths.ts";
import type { CurrentTopology } from "../current-topology.ts";
import { countSets, readCluster } from "../formation/retired-set.ts";
import type { ModeFollower } from "../node/mode-follower.ts";

/** Attempts. A document may change at the same time. */
const TRIES_MAX = 8;
/** The longest wait for the commit, and for the outcome of the write. */
const WAIT_MS_MAX = 10_000;
const POLL_MS = 5;

const UNREACHABLE = "TRYAGAIN the coordinator cannot be asked now: the mode is unchanged";
const CONTENDED = "TRYAGAIN the cluster's documents change all the time: the mode is unchanged";
const UNDER_WAY = "TRYAGAIN another change of the mode is under way";
const DEPOSED = "TRYAGAIN this node is not the primary any more: the mode is unchanged";
const NO_QUORUM = "NOREPLICAS the primary has no quorum: the mode is unchanged";
const IS_FED =
  "ERR the cluster follows a master or an import, which may write to any database: end that first";
const IN_DOUBT =
  "UNKNOWN the coordinator has not answered, so the mode may have changed: ask CLUSTER MODE later";
const CLOSED = new Refusal(
  "ERR the cluster is changing to the sharded mode, which has database 0 only: use that",
);
/** No change leaves a cluster so; a coordinator that was put back to older data does. */
const SWAPPED = new Refusal(
  "ERR the cluster is sharded, but its database 0 has been swapped in the plain mode: send CLUSTER MODE PLAIN",
);

/** The part of the writer's store that a change looks at. */
export interface CountedStore {
  readonly databases: Pick<Databases, "inUse" | "numberOf" | "guardOthers">;
  readonly feeds: { readonly sources: { readonly areSome: boolean } };
  readonly log: { readonly newestIndex: number };
  readonly committed: number;
}

/** The time in which this node serves as the writer. */
export interface CountedTerm {
  readonly setId: string;
  readonly epoch: number;
  readonly store: CountedStore;
}

export interface ModeChangeOptions {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly nodeId: string;
  readonly topology: CurrentTopology;
  readonly follower: Pick<ModeFollower, "catchUp">;
}

/** Returns the further operations of the multi that writes the mode. Throws a Refusal if the mode must not change. */
type Conditions = (cluster: ClusterDocument) => Promise<Operation[]>;

export class ModeChange {
  readonly #options: ModeChangeOptions;
  #term: CountedTerm | undefined = undefined;
  #isChanging = false;
  /** True while a change keeps new keys out of the databases other than 0. */
  #isClosed = false;
  /** Resolves when the node has the mode that its last write has left. */
  #settled: Promise<void> = Promise.resolve();

  constructor(options: ModeChangeOptions) {
    this.#options = options;
  }

  /** Called before this node serves its first command as the writer. */
  serve(term: CountedTerm): void {
    this.#term = term;
    // Work that has begun in the plain mode may write after the change.
    const { databases } = term.store;
    databases.guardOthers(() => {
      if (this.#options.topology.isPlain) return this.#isClosed ? CLOSED : undefined;
      return databases.numberOf(0) === 0 ? CLOSED : SWAPPED;
    });
  }

  /** Called when this node is no longer the writer. */
  stop(): void {
    this.#term = undefined;
  }

  /** Returns undefined if the cluster has the mode now, otherwise an error reply. */
  async change(mode: ClusterMode): Promise<string | undefined> {
    if (this.#isChanging) return UNDER_WAY;
    this.#isChanging = true;
    try {
      await this.#change(mode);
      return undefined;
    } catch (error) {
      if (error instanceof DocumentError) return `ERR ${error.message}`;
      if (error instanceof Refusal) return error.reply;
      throw error;
    } finally {
      void this.#settled.then(() => {
        this.#isClosed = false;
        this.#isChanging = false;
      });
    }
  }

  async #change(mode: ClusterMode): Promise<void> {
    const { coordinator, topology } = this.#options;
    let conditions: Conditions | undefined;
    for (let tried = 0; tried < TRIES_MAX; tried++) {
      const cluster = await readCluster(coordinator);
      if (cluster === undefined || cluster === null) throw new Refusal(UNREACHABLE);
      if (modeOf(cluster.document) === mode) {
        await this.#settle();
        return;
      }
      conditions ??=
        mode === "plain" ? (each) => this.#ofPlain(each) : await this.#closeDatabases();
      const data = clusterDocument.encode(withMode(cluster.document, mode));
      const { kind } = await coordinator.multi([
        { kind: "write", path: CLUSTER_PATH, version: cluster.version, data },
        ...(await conditions(cluster.document)),
      ]);
      if (kind === "conflict") continue;
      if (kind === "unavailable") throw new Refusal(UNREACHABLE);
      const isSettled = await this.#settle();
      if (kind === "ok") return;
      if (!isSettled) throw new Refusal(IN_DOUBT);
      if (topology.mode === mode) return;
    }
    throw new Refusal(CONTENDED);
  }

  /** Has this node read the mode. Returns false if that takes too long; it continues then. */
  #settle(): Promise<boolean> {
    const { follower, clock } = this.#options;
    this.#settled = follower.catchUp();
    return new Promise((resolve) => {
      const deadline = clock.after(WAIT_MS_MAX, () => resolve(false));
      void this.#settled.then(() => {
        deadline.cancel();
        resolve(true);
      });
    });
  }

  /** Makes sure that only database 0 has keys, for as long as this node is the writer. */
  async #closeDatabases(): Promise<Conditions> {
    const term = this.#term;
    if (term === undefined) throw new Refusal(this.#whereToAsk());
    const { store } = term;
    // The first count spares the users of other databases the errors of a change that is refused anyway.
    await this.#refuseKeys(term);
    this.#isClosed = true;
    await this.#refuseKeys(term);
    const { clock } = this.#options;
    const counted = store.log.newestIndex;
    const endMs = clock.monotonicMs() + WAIT_MS_MAX;
    await this.#until(term, () => store.committed >= counted || clock.monotonicMs() > endMs);
    if (store.committed < counted) throw new Refusal(NO_QUORUM);
    return () => this.#ofWriter(term);
  }

  #whereToAsk(): string {
    const writer = this.#options.topology.value.sets[0]?.writer;
    if (writer === undefined) return "TRYAGAIN The replica set has no primary at the moment";
    return `ERR only the primary can make the cluster sharded: send this to ${writer.host}:${writer.port}, or use \`dkv cluster mode sharded\``;
  }

  async #refuseKeys(term: CountedTerm): Promise<void> {
    const { databases, feeds } = term.store;
    if (feeds.sources.areSome) throw new Refusal(IS_FED);
    const counting = databases.inUse();
    let isCounted = false;
    const onCounted = () => {
      isCounted = true;
    };
    counting.then(onCounted, onCounted);
    await this.#until(term, () => isCounted);
    const others = (await counting).filter((database) => database !== 0);
    const first = databases.numberOf(0);
    if (first !== 0)
      throw new Refusal(
        `ERR database 0 has been swapped, and is not stored by slots: send SWAPDB 0 ${first}, then MOVE its keys from database ${first} to 0`,
      );
    if (others.length > 0)
      throw new Refusal(
        `ERR there are keys in database ${others.join(", ")}, and a sharded cluster has database 0 only: MOVE or delete them first`,
      );
  }

  /** Waits for `isDone`. Throws a Refusal when the term ends, since its store may never answer. */
  async #until(term: CountedTerm, isDone: () => boolean): Promise<void> {
    while (this.#term === term && !isDone()) await sleep(this.#options.clock, POLL_MS);
    if (this.#term !== term) throw new Refusal(DEPOSED);
  }

  async #ofWriter({ setId, epoch }: CountedTerm): Promise<Operation[]> {
    const path = setPath(setId);
    const set = await this.#read(path, replicaSetDocument);
    if (set?.document.epoch !== epoch || set.document.writer !== this.#options.nodeId)
      throw new Refusal(DEPOSED);
    if (set.document.targetQuorum !== undefined)
      throw new Refusal(
        "ERR the replica set is still growing to its write quorum: start its other nodes first",
      );
    const data = replicaSetDocument.encode(set.document);
    return [{ kind: "write", path, version: set.version, data }];
  }

  /** A second set would change the cluster's document, and a move needs a second set. */
  async #ofPlain(cluster: ClusterDocument): Promise<Operation[]> {
    const count = countSets(cluster);
    if (count > 1)
      throw new Refusal(
        `ERR a plain cluster has one replica set, and this one has ${count}: drain the others first`,
      );
    if ((await this.#list(MOVES_PATH)).length > 0)
      throw new Refusal("ERR slots are on the move: wait until CLUSTER MOVES shows none");
    return [];
  }

  async #list(folder: string): Promise<string[]> {
    const listed = await this.#options.coordinator.list(folder);
    if (listed.kind !== "ok") throw new Refusal(UNREACHABLE);
    return idsOf(listed.names);
  }

  async #read<T>(path: string, codec: DocumentCodec<T>): Promise<FoundDocument<T> | undefined> {
    const read = await this.#options.coordinator.read(path);
    if (read.kind === "unavailable") throw new Refusal(UNREACHABLE);
    if (read.kind === "missing") return undefined;
    return { document: codec.parse(path, read.data), version: read.version };
  }
}
