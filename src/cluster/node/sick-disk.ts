/**
 * Acts on the health of this node's disk (store/upkeep/disk-health.ts). A sick node announces priority 0, and a sick writer hands
 * over to a member that does not. So the role stays where it is if all are sick.
 *
 * A writer whose sync hangs needs proof that other disks do better: enough members to elect a writer and to commit without it
 * have had the frames of that sync for OUTRUN_MS. With appendfsync everysec or no they acknowledge without a sync, which proves
 * nothing. That time then begins when the disk counts as stalled, so that members on the same disk can say so, too.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { STALLED_MS } from "../../store/upkeep/disk-health.ts";
import { sealQuorum } from "../replication/quorum.ts";
import type { ClusterNode } from "./cluster-node.ts";

const LOOK_MS = 200;
const OUTRUN_MS = 4000;
/** A disk that stalls now and then does not get the role back in between. */
const PROBATION_MS = 60_000;

export interface SickDiskOptions {
  readonly node: Pick<ClusterNode, "candidacy" | "document" | "member" | "store">;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class SickDiskWatch {
  readonly #options: SickDiskOptions;
  readonly #timer: Timer;
  /** The running sync, a frame at or after its last one, and its wait when the others were last seen without that frame. */
  #race: { readonly sync: unknown; readonly index: number; evenMs: number } | undefined = undefined;
  #probationEndMs = Number.NEGATIVE_INFINITY;

  constructor(options: SickDiskOptions) {
    this.#options = options;
    this.#timer = options.clock.every(LOOK_MS, () => this.#look());
  }

  stop(): void {
    this.#timer.cancel();
  }

  #look(): void {
    const { node, clock, logger } = this.#options;
    const { health } = node.store.housekeeping;
    // A store that waits for its last sync before it opens again has no timers.
    health.look();
    const nowMs = clock.monotonicMs();
    const isOutrun = this.#isOutrun(health.syncWaitMs);
    if (isOutrun || health.state === "stalled") this.#probationEndMs = nowMs + PROBATION_MS;
    node.candidacy.setSick(health.isCorrupt || nowMs < this.#probationEndMs);
    if ((isOutrun || health.isCorrupt) && node.candidacy.offerRole()) {
      const cause = isOutrun ? "a sync does not return" : "this node's data is corrupt";
      logger.warn({}, `${cause}: another node becomes the writer. Check this node's disk`);
    }
  }

  #isOutrun(waitMs: number): boolean {
    const { member, document, store } = this.#options.node;
    const { syncing: sync, policy } = store.pipeline;
    if (sync === undefined || member?.isServing !== true || document === undefined) return false;
    if (this.#race?.sync !== sync) this.#race = { sync, index: member.lastIndex, evenMs: waitMs };
    const race = this.#race;
    const holders = member.status().peers.filter(({ durable }) => durable >= race.index);
    const ahead = document.members.filter(({ nodeId }) =>
      holders.some((each) => each.nodeId === nodeId),
    );
    const areEnough = ahead.length >= Math.max(document.writeQuorum, sealQuorum(document));
    if (!areEnough || (policy !== "always" && waitMs < STALLED_MS)) race.evenMs = waitMs;
    return waitMs - race.evenMs >= OUTRUN_MS;
  }
}
