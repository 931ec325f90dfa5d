/**
 * Forgets nodes that are gone and whose address this node has now, for example after a machine got a new disk or a
 * container was made again. No node can reach them at the address in their documents, so they are removed as by CLUSTER
 * FORGET.
 *
 * A predecessor whose copy still counts stays until its set's writer has replaced or dropped it. It is not reported before that
 * (topology-reader.ts), since each attempt reads the documents of all sets.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import { forgetNode } from "./forget-node.ts";

const RETRY_MS = 2000;

export interface PredecessorsOptions {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns true if this node is registered. Before that, the address may not be its own. */
  isRegistered(): boolean;
  onFatal(error: Error): void;
}

export class Predecessors {
  readonly #options: PredecessorsOptions;
  #nodeIds: readonly string[] = [];
  #timer: Timer | undefined = undefined;

  constructor(options: PredecessorsOptions) {
    this.#options = options;
  }

  /** Sets the predecessors that are known now. */
  update(nodeIds: readonly string[]): void {
    this.#nodeIds = nodeIds;
    if (nodeIds.length > 0) this.#forgetLater();
  }

  stop(): void {
    this.#nodeIds = [];
    this.#timer?.cancel();
  }

  #forgetLater(): void {
    this.#timer ??= this.#options.clock.after(RETRY_MS, () => {
      this.#forgetAll().catch(this.#options.onFatal);
    });
  }

  async #forgetAll(): Promise<void> {
    const { coordinator, logger, isRegistered } = this.#options;
    const nodeIds = isRegistered() ? this.#nodeIds : [];
    for (const nodeId of nodeIds) {
      const problem = await forgetNode(coordinator, nodeId);
      if (problem === undefined)
        logger.info({ node: nodeId }, "forgot a node that is gone: this one has its address");
    }
    this.#timer = undefined;
    if (this.#nodeIds.length > 0) this.#forgetLater();
  }
}
