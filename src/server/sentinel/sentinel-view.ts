/**
 * The topology of a plain cluster in the terms of Redis Sentinel: one master, its replicas, and the other sentinels. Events
 * are the differences between two views (https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/).
 *
 *     topology, links, "the writer serves" ──► MonitoredSet ──► eventsBetween(the last one, this one) ──► subscribers
 *
 * A writer becomes the master only once it serves: clients check its ROLE. Until then the last one stays the master. The view
 * decides nothing. A client that follows an outdated one reaches a node that forwards its commands, or no node.
 */
import type { Clock } from "../../base/clock.ts";
import { addressOf } from "../../base/text/typed-words.ts";
import type { CurrentTopology } from "../../cluster/current-topology.ts";
import { type Audience, hostFor, portFor } from "../../cluster/endpoint.ts";
import { nodesOf, type TopologyNode, type TopologySet } from "../../cluster/topology.ts";

/** A master that is reachable and serves nothing counts as down after this time. A handover takes far less. */
const UNSERVED_MS_MAX = 3000;

export interface SentinelInstance {
  readonly nodeId: string;
  readonly host: string;
  readonly port: number;
  readonly isDown: boolean;
}

export interface MonitoredReplica extends SentinelInstance {
  /** True for a node that catches up, and cannot be the writer yet. */
  readonly isLearner: boolean;
  readonly priority: number;
}

export interface MonitoredSet {
  readonly name: string;
  readonly master: SentinelInstance;
  /** False between two writers. */
  readonly isServed: boolean;
  /** The epoch in which the master last served. */
  readonly epoch: number;
  readonly writeQuorum: number;
  readonly replicas: readonly MonitoredReplica[];
  /** The other nodes that have a Sentinel port, with that port. */
  readonly sentinels: readonly SentinelInstance[];
}

export interface SentinelEvent {
  readonly channel: string;
  readonly message: string;
}

export interface SentinelViewOptions {
  readonly name: string;
  readonly nodeId: string;
  readonly topology: CurrentTopology;
  readonly clock: Clock;
  /** Returns how nodes are named to the clients of the port. */
  audience(): Audience;
  /** Returns true if the set's writer is known to serve. */
  isServed(set: TopologySet): boolean;
  /** Returns true if this node has a connection to the other one. */
  isLinked(nodeId: string): boolean;
  /** Returns the Sentinel port that a node announces; undefined if it has none, or is not present. */
  sentinelPortOf(nodeId: string): number | undefined;
  onEvent(event: SentinelEvent): void;
}

export class SentinelView {
  readonly #options: SentinelViewOptions;
  #monitored: MonitoredSet | undefined = undefined;
  /** The writer that served last. */
  #served: { readonly writer: TopologyNode; readonly epoch: number; atMs: number } | undefined;

  constructor(options: SentinelViewOptions) {
    this.#options = options;
  }

  /** Returns the present view, after the events that lead to it. Undefined: the cluster is sharded, or no writer has served. */
  refresh(): MonitoredSet | undefined {
    const before = this.#monitored;
    this.#monitored = this.#look();
    for (const event of eventsBetween(before, this.#monitored)) this.#options.onEvent(event);
    return this.#monitored;
  }

  #look(): MonitoredSet | undefined {
    const { name, topology, clock } = this.#options;
    const [set] = topology.value.sets;
    if (!topology.isPlain || set === undefined) {
      this.#served = undefined;
      return undefined;
    }
    const nowMs = clock.monotonicMs();
    const isServed = set.writer !== undefined && this.#options.isServed(set);
    if (isServed) this.#served = { writer: set.writer, epoch: set.epoch, atMs: nowMs };
    if (this.#served === undefined) return undefined;
    const { writer, epoch, atMs } = this.#served;
    const nodes = nodesOf(set);
    const health = nodes.find(({ id }) => id === writer.id)?.health ?? "fail";
    const master = this.#instanceOf({ ...writer, health });
    return {
      name,
      master: { ...master, isDown: master.isDown || nowMs - atMs > UNSERVED_MS_MAX },
      isServed,
      epoch,
      writeQuorum: set.writeQuorum,
      replicas: nodes
        .filter(({ id }) => id !== writer.id)
        .map((node) => ({
          ...this.#instanceOf(node),
          isLearner: node.health === "loading",
          priority: topology.value.priorityOf(node.id),
        })),
      sentinels: this.#sentinelsAmong(nodes, topology.value.spares),
    };
  }

  /** A killed node keeps its presence until its session ends, but loses its links at once. */
  #instanceOf(node: TopologyNode): SentinelInstance {
    const { id, health } = node;
    const audience = this.#options.audience();
    const { nodeId, isLinked } = this.#options;
    const isDown = id !== nodeId && (health === "fail" || !isLinked(id));
    return { nodeId: id, host: hostFor(node, audience), port: portFor(node, audience), isDown };
  }

  /** A node of the set that is down stays in the list with its last port. A failed spare may be gone for good. */
  #sentinelsAmong(
    nodes: readonly TopologyNode[],
    spares: readonly TopologyNode[],
  ): SentinelInstance[] {
    const { nodeId, sentinelPortOf } = this.#options;
    const known = this.#monitored?.sentinels ?? [];
    return [...nodes, ...spares.filter(({ health }) => health !== "fail")].flatMap((node) => {
      const instance = this.#instanceOf(node);
      const last = instance.isDown ? known.find((each) => each.nodeId === node.id) : undefined;
      const port = sentinelPortOf(node.id) ?? last?.port;
      return port === undefined || node.id === nodeId ? [] : [{ ...instance, port }];
    });
  }
}

function placeOf({ host, port }: SentinelInstance): string {
  return `${host} ${port}`;
}

/** A master or a list of instances, as events describe them: whether each is down, by its description. */
type Described = ReadonlyMap<string, boolean>;

function describeMaster({ name, master }: MonitoredSet): string {
  return `master ${name} ${placeOf(master)}`;
}

function describeReplicas({ name, master, replicas }: MonitoredSet): Described {
  const describe = (each: SentinelInstance) =>
    `slave ${addressOf(each)} ${placeOf(each)} @ ${name} ${placeOf(master)}`;
  return new Map(replicas.map((each) => [describe(each), each.isDown]));
}

function describeSentinels({ name, master, sentinels }: MonitoredSet): Described {
  const describe = (each: SentinelInstance) =>
    `sentinel ${each.nodeId} ${placeOf(each)} @ ${name} ${placeOf(master)}`;
  return new Map(sentinels.map((each) => [describe(each), each.isDown]));
}

/** `added` is the channel for an instance that is new. */
function changesOf(before: Described, now: Described, added: string): SentinelEvent[] {
  const events: SentinelEvent[] = [];
  for (const [message, isDown] of now) {
    if (!before.has(message)) events.push({ channel: added, message });
    if (isDown !== (before.get(message) ?? false))
      events.push({ channel: isDown ? "+sdown" : "-sdown", message });
  }
  return events;
}

/** After a switch all replicas are new, as in Redis: some clients do not listen to +switch-master, only to +slave. */
function eventsBetween(
  before: MonitoredSet | undefined,
  now: MonitoredSet | undefined,
): SentinelEvent[] {
  if (now === undefined)
    return before === undefined ? [] : [{ channel: "-monitor", message: describeMaster(before) }];
  const events: SentinelEvent[] = [];
  const isSame = before !== undefined && placeOf(before.master) === placeOf(now.master);
  if (before === undefined) {
    const message = `${describeMaster(now)} quorum ${now.writeQuorum}`;
    events.push({ channel: "+monitor", message });
  } else if (!isSame) {
    const message = `${now.name} ${placeOf(before.master)} ${placeOf(now.master)}`;
    events.push({ channel: "+switch-master", message });
  }
  if (now.master.isDown !== (isSame && before.master.isDown))
    events.push({ channel: now.master.isDown ? "+sdown" : "-sdown", message: describeMaster(now) });
  const replicas = describeReplicas({ ...now, replicas: isSame ? before.replicas : [] });
  const sentinels = describeSentinels({ ...now, sentinels: before?.sentinels ?? [] });
  return [
    ...events,
    ...changesOf(replicas, describeReplicas(now), "+slave"),
    ...changesOf(sentinels, describeSentinels(now), "+sentinel"),
  ];
}
