/**
 * Hands over the writer role if this node's disk is nearly full and another member has room. Without that, the set would
 * refuse writes until the disk has room again.
 *
 *     writes refused for a while ──► ask each replica for INFO persistence ──► hand over to the best one with room
 */

import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { comparePriorities } from "../../base/placement/replica-priority.ts";
import type { ClusterNode } from "../../cluster/node/cluster-node.ts";
import type { TopologyNode } from "../../cluster/topology.ts";
import { askNode, type Forwarder } from "../../routing/forward-unit.ts";
import { DATA_FULL } from "../../store/upkeep/eviction.ts";

/** The disk must be full at two checks in a row: a running merge may free space by itself. */
const CHECK_MS = 2000;
const TAKES_WRITES = "aof_last_write_status:ok";

export interface FullDiskOptions {
  readonly node: Pick<
    ClusterNode,
    "candidacy" | "document" | "handOver" | "identity" | "member" | "store" | "topology"
  >;
  readonly forwarder: Forwarder;
  readonly clock: Clock;
  readonly logger: Logger;
  onFatal(error: Error): void;
}

export class FullDiskHandover {
  readonly #options: FullDiskOptions;
  readonly #timer: Timer;
  #isStopped = false;
  #wasFull = false;
  #isAtWork = false;

  constructor(options: FullDiskOptions) {
    this.#options = options;
    this.#timer = options.clock.every(CHECK_MS, () => this.#check());
  }

  stop(): void {
    this.#timer.cancel();
    this.#isStopped = true;
  }

  #check(): void {
    const { node, onFatal } = this.#options;
    // Replicas hold the same data, so a handover does not help at max-data.
    const hasNoRoom = (node.store.housekeeping.refusal ?? DATA_FULL) !== DATA_FULL;
    node.candidacy.setFull(hasNoRoom);
    const isFull = hasNoRoom && node.member?.isServing === true;
    if (isFull && this.#wasFull && !this.#isAtWork) {
      this.#isAtWork = true;
      this.#giveAway()
        .finally(() => {
          this.#isAtWork = false;
        })
        .catch(onFatal);
    }
    this.#wasFull = isFull;
  }

  async #giveAway(): Promise<void> {
    const { node, logger } = this.#options;
    const successor = await this.#findSuccessor();
    if (successor === undefined || this.#isStopped) return;
    logger.warn(
      { successor },
      "the disk is nearly full: another node that has room becomes the primary",
    );
    await node.handOver(successor);
  }

  /** Returns the best member by priority and log among those whose disk has room. */
  async #findSuccessor(): Promise<string | undefined> {
    const { node } = this.#options;
    const set = node.topology.value.setOf(node.identity.nodeId);
    const slot = set?.slots[0]?.start;
    if (set === undefined || slot === undefined) return undefined;
    const members = new Set(node.document?.members.map(({ nodeId }) => nodeId));
    const replicas = set.replicas.filter(
      ({ id, health }) => members.has(id) && health === "online",
    );
    const haveRoom = await Promise.all(replicas.map((replica) => this.#takesWrites(replica, slot)));
    const durableOf = new Map(
      node.member?.status().peers.map(({ nodeId, durable }) => [nodeId, durable]),
    );
    const priorityOf = (id: string) => node.topology.value.priorityOf(id);
    return replicas
      .filter((_, at) => haveRoom[at])
      .map(({ id }) => id)
      .sort(
        (a, b) =>
          comparePriorities(priorityOf(a), priorityOf(b)) ||
          (durableOf.get(b) ?? 0) - (durableOf.get(a) ?? 0),
      )[0];
  }

  #takesWrites(replica: TopologyNode, slot: number): Promise<boolean> {
    return new Promise((resolve) => {
      askNode(this.#options.forwarder, replica, {
        slot,
        words: ["INFO", "persistence"],
        settle: (outcome) =>
          resolve(outcome.kind === "reply" && outcome.bytes.includes(TAKES_WRITES)),
      });
    });
  }
}
