/**
 * Bounds the way of a request from writer to writer. The request may be the reason why they lose their role, so it is given up at
 * the second loss. One loss is an ordinary failover.
 *
 * A writer counts as lost under a request if it gives no outcome of a costly read, if no log has a write that it got, or if it refuses any request after it has had it for
 * cluster-writer-timeout. A quicker refusal comes from a handover or an old topology. A slow handover shows only in the next epoch.
 */
import type { TopologySet } from "../cluster/topology.ts";

export const LOST_READ_REPLY = Buffer.from(
  "-UNKNOWN two primaries were lost while they had this read, so it is not repeated: look at their logs before you send it again\r\n",
);
/** Not TRYAGAIN: clients would carry the write to the next writers themselves. */
export const LOST_WRITE_REPLY = Buffer.from(
  "-ERR two primaries were lost while they had this command, so it is not repeated, and nothing was written: look at their logs before you send it again\r\n",
);

/** Returns true if both show the same set with the same writer in the same epoch. */
export const isSameOwner = (a: TopologySet | undefined, b: TopologySet | undefined): boolean => {
  return a?.id === b?.id && a?.epoch === b?.epoch && a?.writer?.id === b?.writer?.id;
};

/** The owners that were lost while they had one request. */
export class LostOwners {
  #first: TopologySet | undefined = undefined;
  /** The owner that has last refused the request. */
  #refuser: TopologySet | undefined = undefined;
  #wasLostHere = false;

  /** Notes that this node has lost its role while it ran the request. */
  addOwnNode(): void {
    this.#wasLostHere = true;
  }

  /** Notes that `set` has not answered. Returns true if another owner has not answered before. */
  add(set: TopologySet): boolean {
    if (set.wasHandedOver && this.#first === this.#refuser) this.#first = set;
    this.#first ??= set;
    return this.#wasLostHere || !isSameOwner(this.#first, set);
  }

  /** As add(), for a late refusal. The move of a slot ends with one, too, and leads to another set. */
  addRefusal(set: TopologySet): boolean {
    if (set.wasHandedOver) this.#wasLostHere = false;
    if (set.wasHandedOver || this.#first?.id !== set.id) this.#first = set;
    this.#refuser = set;
    return this.add(set);
  }
}
