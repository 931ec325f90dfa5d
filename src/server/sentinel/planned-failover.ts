/**
 * SENTINEL FAILOVER: chooses a replica, which then asks the writer for its role, as it does for CLUSTER FAILOVER. As in Redis,
 * OK means that the failover has begun. The writer calls it off if the replica does not catch up.
 */
import { assert } from "../../base/assert.ts";
import type { Clock } from "../../base/clock.ts";
import { comparePriorities, LAST_RESORT } from "../../base/placement/replica-priority.ts";
import { DEFAULT_REPLICATION_OPTIONS } from "../../cluster/replication/options.ts";
import { askNode, type ForwardOutcome, type RoutedNode } from "../../routing/forward-unit.ts";
import type { MonitoredReplica, MonitoredSet } from "./sentinel-view.ts";

const IN_PROGRESS = "INPROG Failover already in progress";
const NO_REPLICA = "NOGOODSLAVE No suitable replica to promote";
const NO_ANSWER =
  "ERR the replica that was to take over did not answer: see with SENTINEL MASTER whether it has, and otherwise try again";

export class PlannedFailover {
  readonly #node: RoutedNode;
  readonly #clock: Clock;
  /** The last failover that was asked for here. It has ended with its epoch, or after the time for a handover. */
  #begun: { readonly epoch: number; readonly untilMs: number } | undefined = undefined;

  constructor(node: RoutedNode, clock: Clock) {
    this.#node = node;
    this.#clock = clock;
  }

  /** Resolves with the text of the error if the failover has not begun. */
  async begin(set: MonitoredSet): Promise<string | undefined> {
    const nowMs = this.#clock.monotonicMs();
    const isUnderWay = this.#begun?.epoch === set.epoch && nowMs < this.#begun.untilMs;
    const successor = this.#successorIn(set);
    if (successor === undefined) return NO_REPLICA;
    if (isUnderWay || !set.isServed || set.master.isDown) return IN_PROGRESS;
    this.#begun = { epoch: set.epoch, untilMs: nowMs + DEFAULT_REPLICATION_OPTIONS.handoverMs };
    const isHere = successor.nodeId === this.#node.id;
    const problem = isHere ? this.#node.requestHandover() : await this.#ask(successor);
    if (problem !== undefined) this.#begun = undefined;
    return problem;
  }

  /** Of the members with the best priority, returns this node, or else the one with most of the log, which only the writer knows. */
  #successorIn({ replicas }: MonitoredSet): MonitoredReplica | undefined {
    const members = replicas.filter(
      ({ isDown, isLearner, priority }) => !isDown && !isLearner && priority !== LAST_RESORT,
    );
    const { replicas: progress } = this.#node.replication.status();
    const rankOf = ({ nodeId }: MonitoredReplica): number => {
      if (nodeId === this.#node.id) return Number.MAX_SAFE_INTEGER;
      const known = progress.find((each) => each.nodeId === nodeId);
      return known?.state === "online" ? known.durable : -1;
    };
    return members.toSorted(
      (a, b) => comparePriorities(a.priority, b.priority) || rankOf(b) - rankOf(a),
    )[0];
  }

  #ask({ nodeId }: MonitoredReplica): Promise<string | undefined> {
    const { forwarder, topology } = this.#node;
    const node = topology.value.nodes.find(({ id }) => id === nodeId);
    assert(node !== undefined, "a replica of the view is not in the topology");
    return new Promise((resolve) => {
      askNode(forwarder, node, {
        slot: 0,
        words: ["CLUSTER", "FAILOVER"],
        settle: (outcome) => resolve(problemOf(outcome)),
      });
    });
  }
}

function problemOf(outcome: ForwardOutcome): string | undefined {
  if (outcome.kind !== "reply") return NO_ANSWER;
  const line = outcome.bytes.toString("latin1").trimEnd();
  return line.startsWith("-") ? line.slice(1) : undefined;
}
