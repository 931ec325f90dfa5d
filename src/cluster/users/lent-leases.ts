/**
 * The leases that a node lends to gateways (user-lease.ts). A gateway is no holder and no witness: the users document never names it.
 *
 *     gateway asks ──► the node lends what is left of its own lease, with its users
 *     the users change ──► the node offers them to its borrowers, and confirms the change once each has it, or its loan is over
 *
 * A loan ends no later than the lender's lease. So a change that fences the lender has outlasted the loan, too.
 */
import type { Clock } from "../../base/clock.ts";
import { FENCE_MS } from "./user-lease.ts";

export class LentLeases {
  readonly #clock: Clock;
  /** When each gateway's last loan is surely over, the earliest first. */
  readonly #endMs = new Map<string, number>();
  /** The same for the loans that began before the last change, until their gateways confirm it. */
  readonly #outdated = new Map<string, number>();
  /** All gateways that have asked over their present links. A frozen one finds a change there before any later message. */
  readonly linked = new Set<string>();
  #settledVersion = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The gateways that may still admit clients by former users. */
  get laggards(): string[] {
    return [...this.#outdated.keys()];
  }

  /** Returns the newest version that this node may confirm, if it has `version` itself. */
  confirmable(version: number): number {
    return this.#outdated.size === 0 ? version : this.#settledVersion;
  }

  lend(gatewayId: string): void {
    const nowMs = this.#clock.monotonicMs();
    this.#endMs.delete(gatewayId);
    this.#endMs.set(gatewayId, nowMs + FENCE_MS);
    for (const [id, endMs] of this.#endMs) {
      if (endMs > nowMs) break;
      this.#endMs.delete(id);
    }
  }

  /** Called when the node has taken other users in place of those of the document `formerVersion`. */
  onChange(formerVersion: number): void {
    if (this.#outdated.size === 0) this.#settledVersion = formerVersion;
    for (const [id, endMs] of this.#endMs) this.#outdated.set(id, endMs);
    this.expire();
  }

  /** Called when a gateway has the node's users. */
  onConfirmed(gatewayId: string): void {
    this.#outdated.delete(gatewayId);
  }

  expire(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [id, endMs] of this.#outdated) if (endMs <= nowMs) this.#outdated.delete(id);
  }
}
