/**
 * Requests moves on behalf of this node's set, while this node is its writer. slot-mover.ts carries them out.
 *
 *     has never had slots ───────────────► its share, if new sets are to get that by themselves
 *     drains, has slots and no move ─────► more moves: some were aborted, or slots have arrived since
 *     drains, has no slots and no move ──► retirement (retired-set.ts), once the backup has the last frames
 *
 * A plan cannot take slots that are in a move, so sets that ask at the same time get unequal shares. Machines with several nodes
 * add their sets at once. Those sets wait until no slot moves, and then for the new sets with lower ids, but not for ever.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import { DocumentError, type ReplicaSetDocument } from "../coordination/documents.ts";
import type { CurrentTopology } from "../current-topology.ts";
import { retireSet } from "../formation/retired-set.ts";
import type { MoveReply, MoveRequests } from "./move-requests.ts";
import type { SlotMover } from "./slot-mover.ts";

const LOOK_MS = 1000;
/** The time that a set leaves to each new set before it. */
const TURN_MS = 10_000;

export interface SetBalanceOptions {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly topology: CurrentTopology;
  readonly requests: Pick<MoveRequests, "rebalance" | "goOnDraining" | "isCalm">;
  readonly mover: Pick<SlotMover, "isResting" | "hasNeverMoved">;
  /** The set's document, as last read. */
  document(): ReplicaSetDocument | undefined;
  /** Returns true if a new set gets its share by itself. */
  rebalances(): boolean;
  readonly takesTurns?: boolean | undefined;
  /** Returns false while the backup still needs the set's log. */
  mayRetire(): boolean;
  onFatal(error: Error): void;
}

export class SetBalance {
  readonly #options: SetBalanceOptions;
  #ticker: Timer | undefined = undefined;
  #isBusy = false;
  /** Since when no move has been seen. */
  #calmSinceMs: number | undefined = undefined;

  constructor(options: SetBalanceOptions) {
    this.#options = options;
  }

  /** Starts, since this node is the writer now. */
  serve(): void {
    this.stop();
    this.#ticker = this.#options.clock.every(LOOK_MS, () => this.#look());
  }

  stop(): void {
    this.#ticker?.cancel();
    this.#ticker = undefined;
    this.#calmSinceMs = undefined;
  }

  #look(): void {
    const { document, mover, logger, onFatal } = this.#options;
    const set = document();
    if (this.#isBusy || set === undefined || !mover.isResting) return;
    const wish = this.#wishOf(set);
    if (wish === undefined) return;
    this.#isBusy = true;
    wish()
      .catch((error: Error) => {
        if (error instanceof DocumentError) logger.error({ error }, "slots cannot be planned");
        else onFatal(error);
      })
      .finally(() => {
        this.#isBusy = false;
      });
  }

  #wishOf({ id, slots, isDraining }: ReplicaSetDocument): (() => Promise<void>) | undefined {
    const { coordinator, mover, requests, topology, rebalances, mayRetire } = this.#options;
    if (isDraining && slots.length === 0)
      return mayRetire() ? () => retireSet(coordinator, id) : undefined;
    if (isDraining) return () => this.#ask(requests.goOnDraining(id), "a drain goes on");
    if (slots.length > 0 || !rebalances() || !mover.hasNeverMoved) return undefined;
    // Other new sets request their shares themselves.
    const others = topology.value.sets.filter((set) => set.id !== id && set.slots.length === 0);
    const weights = new Map(others.map((set) => [set.id, 0]));
    const rank = others.filter((set) => set.id < id).length;
    return async () => {
      if (this.#options.takesTurns && !(await this.#hasTurn(rank))) return;
      await this.#ask(requests.rebalance(weights, false), "a new replica set gets its share");
    };
  }

  /** Even the first set waits for one more look, so that its topology has the slots of the last move. */
  async #hasTurn(rank: number): Promise<boolean> {
    const { requests, clock } = this.#options;
    const isCalm = await requests.isCalm();
    const nowMs = clock.monotonicMs();
    this.#calmSinceMs = isCalm ? (this.#calmSinceMs ?? nowMs) : undefined;
    return nowMs - (this.#calmSinceMs ?? nowMs) >= LOOK_MS + rank * TURN_MS;
  }

  async #ask(reply: Promise<MoveReply>, what: string): Promise<void> {
    const { logger } = this.#options;
    const result = await reply;
    if ("problem" in result) logger.warn({ problem: result.problem }, `not possible now: ${what}`);
    else logger.info({ moves: result.moves.length }, what);
  }
}
