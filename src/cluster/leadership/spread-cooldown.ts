/**
 * Tells the cluster for a while that this node has handed over for a reason: an operator's command, or its disk or links.
 * Spreading then does not undo that. The mark is ephemeral, so it ends with a restart, such as the one that the operator had in mind.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import { spreadCooldownPath } from "../coordination/paths.ts";

const RETRY_MS = 500;
/** An expired session takes the mark with it. Its node counts as unsteady for longer than this. */
const RENEWAL_MS = 10_000;

export class SpreadCooldown {
  readonly #coordinator: Coordinator;
  readonly #clock: Clock;
  readonly #path: string;
  /** Defined while the mark is wanted. */
  #expiry: Timer | undefined = undefined;
  #retry: Timer | undefined = undefined;
  #isStopped = false;

  constructor(coordinator: Coordinator, clock: Clock, nodeId: string) {
    this.#coordinator = coordinator;
    this.#clock = clock;
    this.#path = spreadCooldownPath(nodeId);
  }

  setFor(ms: number): void {
    if (this.#isStopped) return;
    this.#expiry?.cancel();
    this.#expiry = this.#clock.after(ms, () => this.clear());
    void this.#announce();
  }

  clear(): void {
    if (this.#expiry === undefined || this.#isStopped) return;
    this.#expiry.cancel();
    this.#expiry = undefined;
    void this.#announce();
  }

  stop(): void {
    this.#isStopped = true;
    this.#expiry?.cancel();
    this.#retry?.cancel();
  }

  async #announce(): Promise<void> {
    const isWanted = this.#expiry !== undefined;
    const { kind } = isWanted
      ? await this.#coordinator.create(this.#path, new Uint8Array(0), "ephemeral")
      : await this.#coordinator.remove(this.#path, 0);
    const isCurrent = isWanted === (this.#expiry !== undefined);
    const isDone = isCurrent && (kind === "ok" || kind === "conflict");
    if (this.#isStopped || (isDone && !isWanted)) return;
    this.#retry?.cancel();
    this.#retry = this.#clock.after(isDone ? RENEWAL_MS : RETRY_MS, () => void this.#announce());
  }
}
