/**
 * What has happened to the cluster lately, as one node has seen its topology change. The list is in memory only.
 *
 * Changes of one kind that follow each other closely become one event, so that the start of sixty nodes or a rebalance of
 * a thousand slots does not push a failover out of the list.
 */
import { addSlots, rangesOfSlots } from "../../base/slots/slot-ranges.ts";
import { addressOf } from "../../base/text/typed-words.ts";
import type { Topology, TopologyNode, TopologySet } from "../../cluster/topology.ts";
import type { ClusterChange, ClusterEvent } from "./overview-answer.ts";

export const EVENTS_MAX = 50;
const MERGE_MS_MAX = 10_000;
const NAMES_MAX = 100;

type NamedKind = Extract<ClusterChange, { names: unknown }>["kind"];

function nodesById({ nodes, spares }: Topology): Map<string, TopologyNode> {
  return new Map([...nodes, ...spares].map((node) => [node.id, node]));
}

function kindOfNodeChange(was: TopologyNode | undefined, is: TopologyNode): NamedKind | undefined {
  if (was?.health === is.health) return undefined;
  // A node's document may be read before its presence.
  if (was === undefined) return is.health === "fail" ? undefined : "joined";
  if (is.health === "fail") return "gone";
  return was.health === "fail" ? "back" : undefined;
}

function setChanges(before: Topology, after: Topology): ClusterChange[] {
  const left = new Map(before.sets.map((set) => [set.id, set]));
  const changes: ClusterChange[] = [];
  for (const { id, isDraining } of after.sets) {
    const was = left.get(id);
    left.delete(id);
    if (was === undefined) changes.push({ kind: "formed", names: [id] });
    else if (isDraining && !was.isDraining) changes.push({ kind: "draining", names: [id] });
  }
  for (const id of left.keys()) changes.push({ kind: "retired", names: [id] });
  return changes;
}

function memberChanges(before: Topology, after: Topology): ClusterChange[] {
  const learners = before.layout.sets.flatMap((set) => set.learners.map(({ nodeId }) => nodeId));
  if (learners.length === 0) return [];
  const members = after.layout.sets.flatMap((set) => set.members.map(({ nodeId }) => nodeId));
  return after.nodes
    .filter(({ id }) => learners.includes(id) && members.includes(id))
    .map((node) => ({ kind: "member", names: [addressOf(node)] }));
}

function slotChanges(before: Topology, after: Topology): ClusterChange[] {
  const moved: { slot: number; source: string; destination: string }[] = [];
  for (const { start, end, set } of after.runs) {
    for (let slot = start; slot <= end; slot++) {
      const source = before.ownerOf(slot)?.id ?? set.id;
      if (source !== set.id) moved.push({ slot, source, destination: set.id });
    }
  }
  const pairs = Map.groupBy(moved, ({ source, destination }) => source + destination);
  return [...pairs.values()].map((all) => ({
    kind: "moved",
    source: all[0]!.source,
    destination: all[0]!.destination,
    slots: rangesOfSlots(all.map(({ slot }) => slot)),
  }));
}

/** Returns one change for both, or undefined if they are different things. */
function merged(first: ClusterChange, next: ClusterChange): ClusterChange | undefined {
  if (first.kind === "moved" && next.kind === "moved") {
    const isSame = first.source === next.source && first.destination === next.destination;
    return isSame ? { ...next, slots: addSlots(first.slots, next.slots) } : undefined;
  }
  if (first.kind !== next.kind || !("names" in first && "names" in next)) return undefined;
  const names = [...new Set([...first.names, ...next.names])];
  return names.length > NAMES_MAX ? undefined : { ...next, names };
}

export class ClusterHistory {
  /** The newest first. */
  #events: ClusterEvent[] = [];
  #topology: Topology | undefined = undefined;
  /** The last set with a writer, by its id. A set has none in the middle of a failover. */
  readonly #served = new Map<string, TopologySet>();
  /** The ids of the known nodes that have been seen present. */
  readonly #seen = new Set<string>();

  get events(): readonly ClusterEvent[] {
    return this.#events;
  }

  add(change: ClusterChange, atMs: number): void {
    let event = { ...change, atMs };
    for (const [at, earlier] of this.#events.entries()) {
      if (atMs - earlier.atMs > MERGE_MS_MAX) break;
      const both = merged(earlier, change);
      if (both === undefined) continue;
      event = { ...both, atMs };
      this.#events.splice(at, 1);
      break;
    }
    this.#events = [event, ...this.#events.slice(0, EVENTS_MAX - 1)];
  }

  /** Notes what differs from the topology before. The first one is no change. */
  see(topology: Topology, atMs: number): void {
    if (topology.version === 0) return;
    const before = this.#topology ?? topology;
    this.#topology = topology;
    const changes = [
      ...this.#nodeChanges(before, topology),
      ...memberChanges(before, topology),
      ...this.#writerChanges(topology),
      ...slotChanges(before, topology),
      ...setChanges(before, topology),
    ];
    for (const change of changes) this.add(change, atMs);
  }

  /** Gives the cause to the events since `sinceMs` in which the node became a writer. */
  explain(nodeId: string, cause: "failover" | "handover", sinceMs: number): void {
    this.#events = this.#events.map((event) => {
      const isMeant = event.kind === "writer" && event.nodeId === nodeId && event.atMs >= sinceMs;
      return isMeant && event.cause === undefined ? { ...event, cause } : event;
    });
  }

  #nodeChanges(before: Topology, after: Topology): ClusterChange[] {
    const left = nodesById(before);
    const changes: ClusterChange[] = [];
    for (const [id, node] of nodesById(after)) {
      const kind = kindOfNodeChange(left.get(id), node);
      const isNew = kind === "back" && !this.#seen.has(id);
      if (kind) changes.push({ kind: isNew ? "joined" : kind, names: [addressOf(node)] });
      if (node.health !== "fail" || (before === after && after.setOf(id))) this.#seen.add(id);
      left.delete(id);
    }
    for (const node of left.values()) {
      this.#seen.delete(node.id);
      changes.push({ kind: "forgotten", names: [addressOf(node)] });
    }
    return changes;
  }

  #writerChanges({ sets }: Topology): ClusterChange[] {
    const changes: ClusterChange[] = [];
    const ids = new Set(sets.map(({ id }) => id));
    for (const id of this.#served.keys()) if (!ids.has(id)) this.#served.delete(id);
    for (const set of sets) {
      const was = this.#served.get(set.id);
      if (set.writer === undefined || set.epoch < (was?.epoch ?? 0)) continue;
      this.#served.set(set.id, set);
      if (was === undefined || was.epoch === set.epoch) continue;
      changes.push({
        kind: "writer",
        setId: set.id,
        nodeId: set.writer.id,
        address: addressOf(set.writer),
        formerAddress: addressOf(was.writer!),
        cause: undefined,
      });
    }
    return changes;
  }
}
