/**
 * All nodes begin with the program of an earlier release, and are upgraded one by one in a random order, as docs/upgrading.md says.
 * An old replica answers READONLY connections from its own state. Those reads may be stale, and no others.
 *
 * Caches are checked once no node is old. In 0.4 an invalidation may follow the reply to a forwarded write. A new writer also invalidates
 * all keys without naming them, and node-redis keeps a reply that arrives together with such a message.
 */
import type { SimRandom } from "../sim/random.ts";
import type { Fault } from "./faults.ts";
import type { Lab } from "./lab.ts";
import { ANY_HOST, type OperationRecord } from "./operation-record.ts";
import { sharedMicros } from "./shared-clock.ts";
import type { LabNode } from "./target.ts";

export class RollingUpgrade {
  /** Upgrades the next node. */
  readonly step: Fault = {
    name: "upgrade",
    on: ["dkv"],
    weight: 0,
    overlaps: false,
    isAlone: true,
    run: (lab) => this.#upgradeNext(lab),
  };
  readonly #order: readonly LabNode[];
  /** By address, when a node's old program has ended. */
  readonly #endMicros = new Map<string, number>();

  constructor(nodes: readonly LabNode[], random: SimRandom) {
    this.#order = random.shuffle(nodes);
  }

  get isDone(): boolean {
    return this.#endMicros.size === this.#order.length;
  }

  /** Returns true if a node is due when `share` of the campaign is over. Each mix of versions gets the same time. */
  isDueAt(share: number): boolean {
    return !this.isDone && share >= (this.#endMicros.size + 1) / (this.#order.length + 1);
  }

  /** Returns true if an old program may have answered the read on a READONLY connection, or has had to invalidate it. */
  mayBeStale({ readonlyAt, isCached, callMicros }: OperationRecord): boolean {
    return this.#order.some(({ address: { host } }) => {
      const isOld = callMicros < (this.#endMicros.get(host) ?? Number.POSITIVE_INFINITY);
      return isOld && (readonlyAt === host || readonlyAt === ANY_HOST || isCached === true);
    });
  }

  /** Leaves the start to Lab.heal(). */
  async #upgradeNext(lab: Pick<Lab, "terminate">): Promise<void> {
    const node = this.#order[this.#endMicros.size]!;
    const hasEnded = await lab.terminate(node);
    node.program = undefined;
    this.#endMicros.set(node.address.host, sharedMicros());
    if (!hasEnded) throw new Error(`${node.host} does not end at SIGTERM`);
  }
}
