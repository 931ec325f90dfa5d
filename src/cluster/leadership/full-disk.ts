/**
 * Reports to Candidacy whether this node's disk is too full for writes. A full primary hands over to a member that has room.
 * Without that, the set would refuse writes until the disk has room again.
 *
 * A priority of 0 does not tell a full member from one that is configured so. The reports of the links do (step-down-policy.ts).
 */

import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { DATA_FULL } from "../../store/upkeep/eviction.ts";
import type { ClusterNode } from "../node/cluster-node.ts";
import type { StepDownPolicy } from "./step-down-policy.ts";

/** The disk must be full at two looks in a row: a running merge may free space by itself. */
const LOOK_MS = 2000;
const HANDS_OVER =
  "the disk is nearly full: another node that has room becomes the primary. Free space on this node's disk, or enlarge it";

export interface FullDiskOptions {
  readonly node: Pick<ClusterNode, "candidacy" | "member" | "store">;
  readonly policy: Pick<StepDownPolicy, "fitMembers">;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class FullDiskWatch {
  readonly #options: FullDiskOptions;
  readonly #timer: Timer;
  #wasFullPrimary = false;

  constructor(options: FullDiskOptions) {
    this.#options = options;
    this.#timer = options.clock.every(LOOK_MS, () => this.#look());
  }

  stop(): void {
    this.#timer.cancel();
  }

  #look(): void {
    const { node, policy, logger } = this.#options;
    // Replicas hold the same data, so a handover does not help at max-data.
    const isFull = (node.store.housekeeping.refusal ?? DATA_FULL) !== DATA_FULL;
    node.candidacy.report("full disk", isFull);
    const isFullPrimary = isFull && node.member?.isServing === true;
    if (isFullPrimary && this.#wasFullPrimary)
      node.candidacy.handOver({
        reason: "full disk",
        among: policy.fitMembers,
        onBegin: (successor) => logger.warn({ successor }, HANDS_OVER),
      });
    this.#wasFullPrimary = isFullPrimary;
  }
}
