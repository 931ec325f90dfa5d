/**
 * Holds back sets that would be crowded (placement.ts) until no further node has arrived for a while.
 *
 * Unless the operator names a time, only a cluster that is seen to have three zones waits. In any other, no better node may ever come.
 */
import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { ReplicaSetDocument } from "../coordination/documents.ts";
import { hasCrowdedSet, hasEnoughZones, type PresentNode } from "./placement.ts";

const WAIT_WITH_ZONES_MS = 60_000;
const WAITS =
  "a new replica set would have several copies in one zone or on one machine, so it waits for more nodes: start those of the other zones or machines, or set cluster-spread-wait 0";

export interface SpreadWaitOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the length of the wait, or -1 if the zones decide; by default there is none. */
  spreadWaitMs?(): number;
}

export class SpreadWait {
  readonly #options: SpreadWaitOptions;
  /** The nodes that have been present during this wait. One that restarts again and again arrives only once. */
  readonly #seen = new Set<string>();
  #arrivedMs = 0;

  constructor(options: SpreadWaitOptions) {
    this.#options = options;
  }

  /** Returns true if these new sets must not be formed yet. */
  holdsBack(sets: readonly ReplicaSetDocument[], present: readonly PresentNode[]): boolean {
    const { clock, logger, spreadWaitMs } = this.#options;
    let waitMs = spreadWaitMs?.() ?? 0;
    if (waitMs < 0) waitMs = hasEnoughZones(present) ? WAIT_WITH_ZONES_MS : 0;
    if (waitMs === 0 || !hasCrowdedSet(sets, present)) {
      this.#seen.clear();
      return false;
    }
    const seenBefore = this.#seen.size;
    if (seenBefore === 0) logger.warn({ waitMs }, WAITS);
    for (const { nodeId } of present) this.#seen.add(nodeId);
    if (this.#seen.size > seenBefore) this.#arrivedMs = clock.monotonicMs();
    return clock.monotonicMs() - this.#arrivedMs < waitMs;
  }
}
