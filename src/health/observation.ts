/**
 * A server or a cluster as one observer sees it. The rules read nothing else, so all observers come to the same findings.
 *
 *     the console     its node's topology, INFO summary of every node
 *     the tools       CLUSTER SHARDS and PLACES of one node, INFO of every node
 *     /metrics        its node's topology, and that node's own INFO summary
 */
import type { NodePlace, SetRisk } from "../base/placement/failure-domains.ts";
import type { SlotRange } from "../base/slots/slot-ranges.ts";
import type { NodeFigures } from "./node-figures.ts";
import type { NodeReading } from "./node-reading.ts";

/** A replica that lacks more frames is not current. */
export const LAG_FRAMES_MAX = 1000;

/** A node as the cluster's documents show it. */
export interface PlacedNode extends NodePlace {
  readonly id: string;
  readonly address: string;
  /** Undefined for a spare. */
  readonly setId: string | undefined;
  readonly role: "writer" | "replica" | "learner" | "spare";
  /** Empty if it is not known. */
  readonly version: string;
  /** Its `replica-priority`; undefined for the default. */
  readonly priority?: number | undefined;
  /**
   *     up        it answers; if it was not asked: ZooKeeper has its session
   *     silent    it has not answered in time, though ZooKeeper has its session
   *     down      it does not answer, and has no session
   */
  readonly health: "up" | "silent" | "down";
}

export interface ObservedNode extends PlacedNode {
  /** The error that came in place of an answer, if any. */
  readonly problem: string | undefined;
  /** Frames that it lacks, as its writer has just reported. */
  readonly lagFrames: number | undefined;
  /** True if its writer has just reported that it does not hear this node. */
  readonly isUnheard: boolean;
  /** Both are undefined unless the node has just answered. `info` has all fields of INFO summary; an older node has fewer. */
  readonly figures: NodeFigures | undefined;
  readonly info: NodeReading | undefined;
}

export interface AnsweringNode extends ObservedNode {
  readonly figures: NodeFigures;
  readonly info: NodeReading;
}

export interface PlacedSet {
  readonly id: string;
  readonly epoch: number;
  readonly slots: readonly SlotRange[];
  readonly isDraining: boolean;
  /** Undefined while none is elected. */
  readonly writerId: string | undefined;
  readonly writeQuorum: number;
  readonly replicationFactor: number;
  readonly risks: readonly SetRisk[];
}

export interface Placement {
  readonly sets: readonly PlacedSet[];
  readonly nodes: readonly PlacedNode[];
}

export interface ObservedSet extends PlacedSet {
  readonly nodes: readonly ObservedNode[];
  readonly writer: ObservedNode | undefined;
}

/** The machine or node that `cluster check --without` names. */
export interface Absence {
  readonly nodeIds: ReadonlySet<string>;
  /** The names and addresses of its machine, as far as they are known. Empty if other nodes stay on that machine. */
  readonly hosts: ReadonlySet<string>;
}

export interface Observation {
  readonly isStandalone: boolean;
  /** The observer's wall clock. */
  readonly nowMs: number;
  /** The node whose map of the cluster this is. */
  readonly guideId: string;
  /** The guide's session, if the observer knows it without INFO. `lost`: ZooKeeper lacks this cluster. */
  readonly coordination?: "connected" | "away" | "lost";
  /** False if the observer may not see the sets and the other nodes. */
  readonly hasMap: boolean;
  readonly sets: readonly ObservedSet[];
  /** Spares included. */
  readonly nodes: readonly ObservedNode[];
  /** Rules for nodes skip its nodes by themselves. Other rules leave out what concerns only this machine. */
  readonly without?: Absence | undefined;
  /** The ids of changing sets, and the addresses of their nodes. Only rules with `comesWithChange` get it. */
  readonly excused?: ReadonlySet<string>;
}

interface NodeAnswer {
  readonly info?: NodeReading | undefined;
  readonly problem?: string | undefined;
}

/** Adds what the nodes have reported. `answerOf` returns undefined for a node that was not asked. */
export function withAnswers(
  placed: Placement,
  answerOf: (nodeId: string) => NodeAnswer | undefined,
): Pick<Observation, "sets" | "nodes"> {
  const writers = placed.nodes.filter(({ role }) => role === "writer");
  const replicas = writers.flatMap(({ id }) => answerOf(id)?.info?.list("cluster_replica") ?? []);
  const seenByWriter = new Map(replicas.map((replica) => [replica.get("id"), replica]));
  const nodes = placed.nodes.map((node): ObservedNode => {
    const answer = answerOf(node.id);
    const info = answer?.info;
    const seen = node.role === "writer" ? undefined : seenByWriter.get(node.id);
    const isSilent = node.health === "up" && answer !== undefined;
    const isUnheard = seen?.get("state") === "offline";
    return {
      ...node,
      health: info !== undefined ? "up" : isSilent ? "silent" : node.health,
      problem: info === undefined ? answer?.problem : undefined,
      lagFrames: seen && !isUnheard ? Math.max(0, Number(seen.get("lag_frames"))) : undefined,
      isUnheard,
      figures: info?.figures,
      info,
    };
  });
  const bySet = Map.groupBy(nodes, ({ setId }) => setId);
  const sets = placed.sets.map((set) => {
    const own = bySet.get(set.id) ?? [];
    return { ...set, nodes: own, writer: own.find(({ id }) => id === set.writerId) };
  });
  return { sets, nodes };
}

export function isAnswering(node: ObservedNode): node is AnsweringNode {
  return node.info !== undefined;
}

/** Returns true if a set's writer is there, and does not say otherwise itself. */
export function isServing(writer: Pick<ObservedNode, "health" | "figures"> | undefined): boolean {
  return writer?.health === "up" && writer.figures?.writes !== "not-writer";
}

/** Returns the ids of the sets that the node sees changing their primary. An older node names none. */
export function changesSeenBy({ info }: Pick<ObservedNode, "info">): string[] {
  return info?.has("cluster_changing_sets") ? info.text("cluster_changing_sets").split(",") : [];
}

/** Returns the sets that are changing their primary. A primary that is dead or silent needs a successor at work for that. */
export function changingSets({ sets, nodes }: Observation): ObservedSet[] {
  const ids = new Set(nodes.flatMap(changesSeenBy));
  const isSuccessor = ({ info }: ObservedNode) =>
    ["claimant", "writer"].includes(info?.text("cluster_role") ?? "");
  return sets.filter(
    (set) =>
      ids.has(set.id) && ((set.writer?.health ?? "up") === "up" || set.nodes.some(isSuccessor)),
  );
}

/** Returns true if no other node answers, though some seem to run. Then the fault is likely at the observer. */
export function isIsolated({ nodes, guideId }: Observation): boolean {
  const others = nodes.filter(({ id }) => id !== guideId).map(({ health }) => health);
  return !others.includes("up") && others.filter((health) => health === "silent").length > 1;
}

/** Returns the nodes whose own troubles count. */
export function countedNodes({ nodes, without }: Observation): readonly ObservedNode[] {
  return without === undefined ? nodes : nodes.filter(({ id }) => !without.nodeIds.has(id));
}

/** Returns the node's own wall clock, with which the times in its INFO compare. */
export function nowMsAt({ info }: AnsweringNode, { nowMs }: Observation): number {
  return (info.number("server_time_usec") ?? 1000 * nowMs) / 1000;
}
