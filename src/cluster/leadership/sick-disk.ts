/**
 * Reports the health of this node's disk (store/upkeep/disk-health.ts) to Candidacy. A sick node announces priority 0, and a sick
 * writer hands over to a member that does not. So the role stays where it is if all are sick.
 *
 * A writer whose sync hangs needs proof that other disks do better: enough members to elect a writer and to commit without it
 * have had the frames of that sync for OUTRUN_MS. With appendfsync everysec or no they acknowledge without a sync, which proves
 * nothing. That time then begins when the disk counts as stalled, so that members on the same disk can say so, too.
 *
 * The others do not repeat a read or a flush, so their frames prove less about it. It must also have run many times longer than
 * any call that has ended lately, and clients must wait for it. Otherwise it is treated as a sync with everysec.
 *
 * A store that was set aside (damaged-start.ts) is removed from here.
 */

import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { LAST_RESORT } from "../../base/placement/replica-priority.ts";
import { type DiskWait, STALLED_MS } from "../../store/upkeep/disk-health.ts";
import type { ClusterNode } from "../node/cluster-node.ts";
import { isListed, sealQuorum } from "../replication/quorum.ts";

const LOOK_MS = 100;
const OUTRUN_MS = 4000;
/** After so long a read or a flush makes the writer send a frame. The others must have had that for the second time. */
const PROBE_MS = 2000;
const PROBE_LEAD_MS = 1000;
const USUAL_WAITS_MAX = 8;
const REMOVED_FILES_MAX = 16;

export interface SickDiskOptions {
  readonly node: Pick<
    ClusterNode,
    | "aside"
    | "candidacy"
    | "checkpoints"
    | "document"
    | "identity"
    | "mayDropData"
    | "member"
    | "store"
    | "topology"
  >;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class SickDiskWatch {
  readonly #options: SickDiskOptions;
  readonly #timer: Timer;
  /** For each running call: a frame that is no older, and the call's wait when the others were last seen without that frame. */
  readonly #races = new WeakMap<DiskWait, { readonly index: number; evenMs: number }>();

  constructor(options: SickDiskOptions) {
    this.#options = options;
    this.#timer = options.clock.every(LOOK_MS, () => this.#look());
  }

  stop(): void {
    this.#timer.cancel();
  }

  #look(): void {
    const { node, logger } = this.#options;
    const { health } = node.store.housekeeping;
    // A store that waits for its last sync before it opens again has no timers.
    health.look();
    const isOutrun = health.waits.filter((wait) => this.#isOutrun(wait)).length > 0;
    node.candidacy.report("stalled disk", isOutrun || health.state === "stalled");
    node.candidacy.report("corrupt disk", health.isCorrupt);
    if (isOutrun || health.isCorrupt) {
      const cause = isOutrun ? "the disk does not answer" : "this node's data is corrupt";
      node.candidacy.handOver({
        reason: isOutrun ? "stalled disk" : "corrupt disk",
        onBegin: () =>
          logger.warn({}, `${cause}: another node becomes the primary. Check this node's disk`),
      });
    }
    if (node.aside.isKept && this.#isAsideDispensable()) node.aside.remove(REMOVED_FILES_MAX);
  }

  /** Returns true if a sound copy has taken the place of this node's former one, or needs its room. */
  #isAsideDispensable(): boolean {
    const { node } = this.#options;
    const { document, topology } = node;
    const { health } = node.store.housekeeping;
    if (document?.phase !== "ACTIVE" || health.isCorrupt) return false;
    if (isListed(document.members, node.identity)) return true;
    if (!node.mayDropData(document.epoch)) return false;
    if (topology.value.priorityOf(document.writer!) === LAST_RESORT) return false;
    const lacksRoom = health.state === "full" || node.checkpoints.refusal !== undefined;
    return lacksRoom || document.members.length >= document.replicationFactor;
  }

  #isOutrun(wait: DiskWait): boolean {
    const { member, document, store } = this.#options.node;
    const { housekeeping, pipeline } = store;
    if (member?.isServing !== true || document === undefined) return false;
    const isSync = wait.kind === "sync";
    if (!isSync && wait.ms < PROBE_MS) return false;
    if (!this.#races.has(wait)) {
      // An idle set would not show whether the other disks work.
      if (!isSync && member.admission === "accept") housekeeping.tellTime();
      this.#races.set(wait, { index: member.lastIndex, evenMs: wait.ms });
    }
    const race = this.#races.get(wait)!;
    const holders = member.status().peers.filter(({ durable }) => durable >= race.index);
    const ahead = document.members.filter(({ nodeId }) =>
      holders.some((each) => each.nodeId === nodeId),
    );
    const areEnough = ahead.length >= Math.max(document.writeQuorum, sealQuorum(document));
    if (!areEnough) race.evenMs = wait.ms;
    if (wait.ms - race.evenMs < (isSync ? OUTRUN_MS : PROBE_LEAD_MS)) return false;
    if (wait.ms >= STALLED_MS + OUTRUN_MS) return true;
    if (pipeline.policy !== "always") return false;
    if (isSync) return true;
    const { isFlushAwaited, usualWaitMs } = housekeeping.health;
    return (
      (wait.kind === "read" || isFlushAwaited) &&
      wait.ms >= Math.max(OUTRUN_MS, USUAL_WAITS_MAX * usualWaitMs)
    );
  }
}
