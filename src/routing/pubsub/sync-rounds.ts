/**
 * Finds out when the other nodes know what this node wants. All wishes of a turn belong to one round, which each node confirms.
 * A node that lets a round wait for STALL_MS is late: rounds end without it until it has confirmed all that it was sent.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import { type MeshSender, STALL_MS } from "./mesh-sender.ts";

const WAIT_STEPS = 10;

interface Standing {
  /** The rounds that the node was sent and has not confirmed, oldest first. */
  readonly open: number[];
  isLate: boolean;
}

export class SyncRounds {
  readonly #clock: Clock;
  readonly #nodes = new Map<MeshSender, Standing>();
  readonly #waits: { readonly round: number; done(): void }[] = [];
  #round = 0;
  /** Whether #round still gathers wishes. */
  #isGathering = false;
  #timer: Timer | undefined = undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get areConfirmed(): boolean {
    return this.#confirmed === this.#round;
  }

  add(node: MeshSender): void {
    this.#nodes.set(node, { open: [], isLate: false });
  }

  remove(node: MeshSender): void {
    this.#nodes.delete(node);
    this.#endWaits();
  }

  /** Called after a wish was added to a sender. */
  noteWish(): void {
    if (!this.#isGathering) this.#round++;
    this.#isGathering = true;
  }

  /** Asks the nodes to confirm the wishes since the last call. */
  send(): void {
    if (!this.#isGathering) return;
    this.#isGathering = false;
    for (const [node, { open }] of this.#nodes) {
      open.push(this.#round);
      node.add("sync", 0);
    }
    this.#endWaits();
  }

  onConfirmed(node: MeshSender): void {
    const standing = this.#nodes.get(node)!;
    standing.open.shift();
    if (standing.open.length === 0) standing.isLate = false;
    this.#endWaits();
  }

  /** REQUIRES: !areConfirmed. */
  whenConfirmed(done: () => void): void {
    this.#waits.push({ round: this.#round, done });
    this.#watchOldest();
  }

  get #confirmed(): number {
    let round = this.#isGathering ? this.#round - 1 : this.#round;
    for (const { open, isLate } of this.#nodes.values())
      if (!isLate && open.length > 0) round = Math.min(round, open[0]! - 1);
    return round;
  }

  #endWaits(): void {
    const confirmed = this.#confirmed;
    const count = this.#waits.findLastIndex(({ round }) => round <= confirmed) + 1;
    if (count === 0) return;
    const ended = this.#waits.splice(0, count);
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#watchOldest();
    // A reply that leaves lets its client's next commands run, which must not happen within a flush.
    this.#clock.immediate(() => {
      for (const { done } of ended) done();
    });
  }

  /** Waits in steps, so that a pause of this process does not make the other nodes late. */
  #watchOldest(steps = WAIT_STEPS): void {
    const [oldest] = this.#waits;
    if (oldest === undefined) return;
    this.#timer ??= this.#clock.after(STALL_MS / WAIT_STEPS, () => {
      this.#timer = undefined;
      if (steps > 1) {
        this.#watchOldest(steps - 1);
        return;
      }
      for (const standing of this.#nodes.values())
        standing.isLate ||= standing.open.length > 0 && standing.open[0]! <= oldest.round;
      this.#endWaits();
      this.#watchOldest();
    });
  }
}
