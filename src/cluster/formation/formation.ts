/**
 * Forms replica sets, and finds the set of this node.
 *
 *     listed in a set ────────────────────────────────────► that is its set
 *     no set yet ──► S × N nodes present ──► all sets in one multi: the first node to write it decides
 *     a set lacks nodes that are present ──► this node becomes its learner
 *     CLUSTER JOIN ───────────────────────────────────────► this node becomes a learner of that set
 *     N spares, where that is allowed ────────────────────► one more set, without slots: it gets its share by moves
 *     otherwise ──────────────────────────────────────────► a spare, which checks again after each change
 *
 * A node decides from the documents that its TopologyReader follows anyway, so a spare asks the coordinator nothing at rest.
 * The spare with the lowest id forms sets. The others do if it has not after a while: it may be dead, slow or not allowed to.
 *
 * Those documents may be stale, and of different times. So a step is decided a second time before it is written:
 *
 *     fresh read of the cluster's document ──► the reader catches up ──► decide ──► one multi, which writes that document, too
 *
 * Every step writes the cluster's document. So if the multi succeeds, no node has entered a set since the read, the decision
 * has seen all that had before, and no spare ends in two sets.
 *
 * The id of a set follows from the cluster's id and the number of sets formed before. The cluster's document counts them in
 * the same multi. So the id of a retired set is never used again, and sets are not formed a second time if their documents
 * are lost.
 *
 * A plain cluster has one set. After a change to sharded, a second one waits until every node has seen that (mode-follower.ts).
 *
 * A node whose directory has data of a set joins only that set. Its presence document shows this, so no other node puts it
 * elsewhere.
 */

import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { Coordinator, Operation } from "../coordination/coordinator.ts";
import type { FoundDocument } from "../coordination/document-folder.ts";
import {
  type ClusterDocument,
  clusterDocument,
  type ReplicaSetDocument,
  replicaSetDocument,
} from "../coordination/documents.ts";
import { CLUSTER_PATH, setPath } from "../coordination/paths.ts";
import type { CurrentTopology } from "../current-topology.ts";
import { LEARNERS_MAX } from "../replication/membership.ts";
import type { NodeLife } from "../replication/quorum.ts";
import {
  crowdsMachine,
  firstFittingSet,
  firstSets,
  hasVacancy,
  nextSet,
  type PresentNode,
  type SetShape,
  setOf,
  setsInNeed,
  setsToJoin,
  sparesOf,
  usefulNodes,
} from "./placement.ts";
import { awaitedMemberOf } from "./restored-set.ts";
import { countSets, fateOfSet, readCluster } from "./retired-set.ts";
import { SpreadWait, type SpreadWaitOptions } from "./spread-wait.ts";
import type { TopologyReader } from "./topology-reader.ts";

export interface FormationOptions extends SpreadWaitOptions {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly reader: TopologyReader;
  /** It tells of each change of the reader's documents. Its mode only saves reads and waits: the cluster's document decides. */
  readonly topology: CurrentTopology;
  readonly clusterId: string;
  readonly node: NodeLife;
  readonly shape: SetShape;
  /** The set whose data the node has; empty if it has none. The node joins no other set. */
  readonly formerSet: string;
  /** Returns true if spares may form one more set. */
  formsMoreSets(): boolean;
  /** Called once, with the node's set. */
  onSet(setId: string): void;
}

type KnownSet = FoundDocument<ReplicaSetDocument>;
type KnownCluster = FoundDocument<ClusterDocument>;

/** A change of the sets that this node wants to write. */
type Step =
  | { readonly kind: "join"; readonly set: KnownSet }
  | {
      readonly kind: "form";
      readonly sets: readonly ReplicaSetDocument[];
      /** The number of sets that exist already. */
      readonly setCount: number;
    };

const FOREIGN_DATA =
  "the directory holds data of a replica set that this node has no place in: it stays a spare that is put into no set; to use it again, stop it, empty its directory and start it";
const LOST_SETS =
  "documents of replica sets are missing that were not retired: is this the right coordinator, with all of its data? No set is formed";
const LACKS_MACHINES =
  "this node stays a spare, since a new replica set needs spares on more machines: start the nodes of the other machines, or add machines";

/** Waits end, settings change and writes fail without a change of the documents. */
const LOOK_MS = 1000;
/** A set lacks a node only after this long: when the ensemble returns, all nodes seem absent for a moment. */
const LACK_MS = 5000;
/** A spare leaves a set to one in a better place for this long. */
const YIELD_MS = 10_000;
/** Spares on shared machines wait this much longer for a node that is to bring a restored set's data. */
const RESTORED_MS = 60_000;
/** Each time that this passes without a new set, twice as many spares try to form it. */
const TURN_MS = 1000;

export class Formation {
  readonly #options: FormationOptions;
  readonly #ticker: Timer;
  readonly #spreadWait: SpreadWait;
  readonly #unsubscribe: () => void;
  #isLooking = false;
  #isChanged = false;
  #isOver = false;
  #isSpare = false;
  #hasPresences = false;
  #hasComplained = false;
  #hasMissedSets = false;
  #hasMissedMachines = false;
  /** The id of the set that an operator wants this node to join. */
  #invitedTo: string | undefined = undefined;
  /** The sets that lack nodes, and since when. */
  #lacking: ReadonlyMap<string, number> = new Map();
  /** The nodes that have been present while sets lack nodes, and when the last one arrived. */
  readonly #arrived = new Set<string>();
  #arrivedMs = 0;
  /** Since when a set could be formed beside so many others. */
  #formable: { readonly setCount: number; readonly sinceMs: number } | undefined = undefined;

  constructor(options: FormationOptions) {
    this.#options = options;
    this.#spreadWait = new SpreadWait(options);
    this.#ticker = options.clock.every(LOOK_MS, this.#look);
    this.#unsubscribe = options.topology.onChange(this.#look);
    options.clock.immediate(this.#look);
  }

  /** True if the documents, as last read, have no place for this node. */
  get isSpare(): boolean {
    return this.#isSpare;
  }

  /** Makes this node a learner of the set, even if that lacks no node. */
  invite(setId: string): void {
    this.#invitedTo = setId;
    this.#look();
  }

  stop(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#ticker.cancel();
    this.#unsubscribe();
    this.#options.reader.readPresences(false);
  }

  readonly #look = (): void => {
    if (this.#isLooking) this.#isChanged = true;
    else if (!this.#isOver) void this.#lookAll();
  };

  async #lookAll(): Promise<void> {
    this.#isLooking = true;
    do {
      this.#isChanged = false;
      const setId = await this.#find();
      if (this.#isOver) return;
      if (setId !== undefined) {
        this.stop();
        this.#options.onSet(setId);
        return;
      }
    } while (this.#isChanged);
    this.#isLooking = false;
  }

  get #sets(): ReplicaSetDocument[] {
    return (this.#options.reader.sets ?? []).map(({ document }) => document);
  }

  async #find(): Promise<string | undefined> {
    const { coordinator, reader, node, clusterId, formerSet } = this.#options;
    if (reader.sets === undefined || coordinator.session.state !== "connected")
      return this.#seeNothing();
    const own = setOf(this.#sets, node.nodeId);
    if (own !== undefined) {
      this.#isSpare = !this.#isOpenTo(own.id);
      return this.#isSpare ? undefined : own.id;
    }
    if (!this.#hasPresences) {
      reader.readPresences(true);
      this.#hasPresences = await reader.catchUp();
      this.#isChanged = this.#hasPresences;
      return undefined;
    }
    // The count only names a new set, and this one is not written.
    if (this.#decide({ id: clusterId, setsFormed: 0 }) !== undefined) return await this.#act();
    if (formerSet !== "") await this.#askFate(formerSet);
    return undefined;
  }

  /** Without documents it is unknown how long nodes have been missing, so that is forgotten. */
  #seeNothing(): undefined {
    this.#lacking = new Map();
    this.#formable = undefined;
  }

  /** Decides again from the newest documents, and writes the step. Returns the set that this has put the node into. */
  async #act(): Promise<string | undefined> {
    const { coordinator, reader, clusterId } = this.#options;
    const cluster = await readCluster(coordinator);
    if (cluster?.document.id !== clusterId || !(await reader.catchUp())) return this.#seeNothing();
    const step = this.#isOver ? undefined : this.#decide(cluster.document);
    if (step === undefined) return undefined;
    return await (step.kind === "join" ? this.#join(cluster, step.set) : this.#form(cluster, step));
  }

  /** Asks the coordinator nothing. */
  #decide(cluster: Pick<ClusterDocument, "id" | "setsFormed">): Step | undefined {
    const { reader, node, formerSet, shape } = this.#options;
    const { sets: known = [], presentNodes: present } = reader;
    const sets = known.map(({ document }) => document);
    if (setOf(sets, node.nodeId) !== undefined) return undefined;
    const needy = this.#setToJoin(sets, present);
    this.#isSpare = needy === undefined && (sets.length > 0 || formerSet !== "");
    const mayForm = needy === undefined && formerSet === "";
    const formed = mayForm ? this.#setsToForm(cluster, sets, present) : undefined;
    const isCrowded = shape.sharesMachines && formed?.some((set) => crowdsMachine(set, present));
    const lacksSpares = mayForm && formed === undefined && sets.length > 0 && this.#mayAddSet;
    if (isCrowded || (shape.sharesMachines && lacksSpares)) this.#missMachines();
    if (this.#spreadWait.holdsBack(formed ?? [], present) || formed === undefined || isCrowded) {
      this.#formable = undefined;
      const set = known.find(({ document }) => document === needy);
      return set && { kind: "join", set };
    }
    if (!this.#hasTurn(sets, present)) return undefined;
    return { kind: "form", sets: formed, setCount: sets.length };
  }

  /** Returns the set to join. "wait": a set seems to lack a node, but not for long enough. */
  #setToJoin(
    sets: readonly ReplicaSetDocument[],
    present: readonly PresentNode[],
  ): ReplicaSetDocument | "wait" | undefined {
    const { formerSet, clock, topology, node, shape } = this.#options;
    if (formerSet !== "") return sets.find(({ id }) => id === formerSet);
    const invited = sets.find(({ id }) => id === this.#invitedTo);
    if (invited !== undefined) return invited;
    const needy = setsInNeed(sets, usefulNodes(sets, present, node.nodeId));
    const nowMs = clock.monotonicMs();
    const since = (id: string) => this.#lacking.get(id) ?? nowMs;
    this.#lacking = new Map(needy.map(({ id }) => [id, since(id)]));
    const completeMs = shape.sharesMachines ? this.#completeMs(needy, present, nowMs) : -Infinity;
    const waitedMs = ({ id }: ReplicaSetDocument) => nowMs - Math.max(since(id), completeMs);
    const due = needy.filter(
      (set) => waitedMs(set) >= LACK_MS || (topology.isPlain && hasVacancy(set)),
    );
    const isOverdue = (set: ReplicaSetDocument) => waitedMs(set) >= LACK_MS + YIELD_MS;
    const open = setsToJoin(node.nodeId, due, { sets, present }, isOverdue);
    const found = shape.sharesMachines
      ? firstFittingSet(node.nodeId, open, needy, { sets, present })
      : open[0];
    return found ?? (needy.length > 0 ? "wait" : undefined);
  }

  /** Returns the time from which all nodes are taken to be there. Machines start in turn, and firstFittingSet has to know the last one. */
  #completeMs(
    needy: readonly ReplicaSetDocument[],
    present: readonly PresentNode[],
    nowMs: number,
  ): number {
    if (needy.length === 0) this.#arrived.clear();
    const countBefore = this.#arrived.size;
    for (const { nodeId } of present) this.#arrived.add(nodeId);
    if (this.#arrived.size > countBefore) this.#arrivedMs = nowMs;
    const awaited = needy.flatMap((set) => awaitedMemberOf(set) ?? []);
    const isAwaiting = awaited.some(({ nodeId }) => !this.#arrived.has(nodeId));
    return this.#arrivedMs + (isAwaiting ? RESTORED_MS : 0);
  }

  /** No mark appears while the document of a sharded cluster stays. */
  get #isSharded(): boolean {
    return !this.#options.topology.isPlain && !this.#options.reader.hasPlainNode;
  }

  get #mayAddSet(): boolean {
    return this.#isSharded && this.#options.formsMoreSets();
  }

  #setsToForm(
    cluster: Pick<ClusterDocument, "id" | "setsFormed">,
    sets: readonly ReplicaSetDocument[],
    present: readonly PresentNode[],
  ): ReplicaSetDocument[] | undefined {
    const { shape, topology } = this.#options;
    const initialSets = topology.isPlain ? 1 : shape.initialSets;
    if (sets.length === 0) {
      const mayForm = initialSets === 1 || this.#isSharded;
      return mayForm ? firstSets(cluster.id, present, { ...shape, initialSets }) : undefined;
    }
    const set = this.#mayAddSet ? nextSet(cluster, sets, present, shape) : undefined;
    return set && [set];
  }

  /** Returns true if the spares with lower ids have had their time to form the set. */
  #hasTurn(sets: readonly ReplicaSetDocument[], present: readonly PresentNode[]): boolean {
    const { clock, node } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#formable?.setCount !== sets.length)
      this.#formable = { setCount: sets.length, sinceMs: nowMs };
    const lower = present.filter(({ nodeId }) => nodeId < node.nodeId);
    const turn = Math.ceil(Math.log2(sparesOf(sets, lower).length + 1));
    return nowMs - this.#formable.sinceMs >= turn * TURN_MS;
  }

  /**
   * Logs what has happened to the node's former set. If its documents were lost, this data may be the only copy, so the log
   * must not advise to delete it.
   */
  async #askFate(formerSet: string): Promise<void> {
    if (this.#hasComplained || this.#hasMissedSets) return;
    const { coordinator, clusterId } = this.#options;
    const fate = await fateOfSet(coordinator, clusterId, formerSet);
    if (fate === "retired") this.#complain();
    if (fate === "lost") this.#missSets({ set: formerSet });
  }

  #isOpenTo(setId: string): boolean {
    const { formerSet } = this.#options;
    if (formerSet === "" || formerSet === setId) return true;
    this.#complain();
    return false;
  }

  #complain(): void {
    if (this.#hasComplained) return;
    this.#hasComplained = true;
    const { logger, formerSet } = this.#options;
    logger.error({ set: formerSet }, FOREIGN_DATA);
  }

  #missSets(context: Readonly<Record<string, unknown>>): void {
    if (this.#hasMissedSets) return;
    this.#hasMissedSets = true;
    this.#options.logger.error(context, LOST_SETS);
  }

  #missMachines(): void {
    if (this.#hasMissedMachines) return;
    this.#hasMissedMachines = true;
    this.#options.logger.info({}, LACKS_MACHINES);
  }

  async #form(
    cluster: KnownCluster,
    { sets, setCount }: Extract<Step, { kind: "form" }>,
  ): Promise<string | undefined> {
    const { coordinator, logger, node } = this.#options;
    const { document, version } = cluster;
    if (countSets(document) !== setCount) {
      // A set may have been formed or retired since the cluster's document was read.
      if ((await readCluster(coordinator))?.version === version)
        this.#missSets({ sets: setCount, expected: countSets(document) });
      return undefined;
    }
    const isFirst = setCount === 0;
    if (isFirst && document.setsFormed > 0) return undefined;
    if (document.mode === "plain" && setCount + sets.length > 1) return undefined;
    const counted = { ...document, setsFormed: document.setsFormed + sets.length };
    const creations = sets.map((set) => ({
      kind: "create" as const,
      path: setPath(set.id),
      lifetime: "durable" as const,
      data: replicaSetDocument.encode(set),
    }));
    if (!(await this.#commit({ document: counted, version }, creations))) return undefined;
    const nodes = sets.flatMap(({ members }) => members).length;
    if (isFirst) logger.info({ sets: sets.length, nodes }, "formed the cluster's replica sets");
    else logger.info({ set: sets[0]!.id, nodes }, "formed one more replica set");
    return setOf(sets, node.nodeId)?.id;
  }

  async #join(cluster: KnownCluster, { document, version }: KnownSet): Promise<string | undefined> {
    const { reader, node, logger } = this.#options;
    const present = usefulNodes([document], reader.presentNodes, node.nodeId);
    const learners = [...document.learners, node];
    // Removes absent learners, since a document has room for only LEARNERS_MAX.
    while (learners.length > LEARNERS_MAX) {
      const absent = learners.findIndex(({ nodeId }) => !present.has(nodeId));
      if (absent < 0 || learners[absent] === node) break;
      learners.splice(absent, 1);
    }
    const joined = writeOf({ document: { ...document, learners }, version });
    if (!(await this.#commit(cluster, [joined]))) return undefined;
    const reason = document.id === this.#invitedTo ? "by CLUSTER JOIN" : "that lacks nodes";
    logger.info({ set: document.id }, `a learner of a set ${reason}`);
    return document.id;
  }

  /** Writes the cluster's document together with `operations`. Returns true if that succeeded. */
  async #commit(
    { document, version }: KnownCluster,
    operations: readonly Operation[],
  ): Promise<boolean> {
    const outcome = await this.#options.coordinator.multi([
      { kind: "write", path: CLUSTER_PATH, version, data: clusterDocument.encode(document) },
      ...operations,
    ]);
    // Another node was first: decide again at once. An unknown outcome is found by the next look.
    if (outcome.kind === "conflict" && outcome.cause === "version") this.#isChanged = true;
    return outcome.kind === "ok";
  }
}

function writeOf({ document, version }: KnownSet): Operation {
  const data = replicaSetDocument.encode(document);
  return { kind: "write", path: setPath(document.id), version, data };
}
