/**
 * Gives the store to one piece of work for several turns of the event loop: a long command, or a replica that indexes a long frame.
 *
 *     Store.held.take() ─► turns … ─► Store.held.release()
 *
 * Meanwhile other units wait, no frame is closed and no segment begins. Sweeps, counts and a writer's flushes wait as well: they
 * would see records that may be taken back. A replica logs and acknowledges frames, and applies them after the hold. While
 * it indexes, it takes no frames (cluster/member/set-member.ts).
 */
import { assert } from "../../base/assert.ts";
import type { Refusal } from "../../base/reply-errors.ts";

/** Asks the holder to take its work back and to release the hold. The work may begin again later, unless there is a `refusal`. */
export type RevokeHold = (refusal?: Refusal) => void;

export class Hold {
  /** Resolves when the hold ends; undefined if there is none. Another one may have begun by then, so wait in a loop. */
  released: Promise<void> | undefined = undefined;
  #resolve: (() => void) | undefined = undefined;
  /** Undefined without a hold, and if the holder always runs to its end. */
  revoke: RevokeHold | undefined = undefined;

  get isTaken(): boolean {
    return this.released !== undefined;
  }

  /** Returns `released`. */
  take(revoke: RevokeHold | undefined): Promise<void> {
    assert(!this.isTaken, "the store is held twice");
    const { promise, resolve } = Promise.withResolvers<void>();
    this.released = promise;
    this.#resolve = resolve;
    this.revoke = revoke;
    return promise;
  }

  release(): void {
    this.#resolve!();
    this.released = undefined;
    this.revoke = undefined;
  }
}
