/** Copies a large value slice by slice for a reply, into memory of the account. */
import { type SlabPool, SlabWriter } from "../../../base/memory/slab-pool.ts";
import type { Fold } from "./values.ts";

/** A copy of one value, in slabs. */
export class PiecesFold implements Fold {
  readonly #pool: SlabPool;
  readonly #slabs: Buffer[] = [];
  readonly #writer: SlabWriter;

  constructor(pool: SlabPool) {
    this.#pool = pool;
    this.#writer = new SlabWriter(pool, this.#slabs);
  }

  get pieces(): readonly Buffer[] {
    return this.#writer.pieces;
  }

  take(slice: Buffer): boolean {
    this.#writer.write(slice, 0, slice.length);
    return true;
  }

  /** Passes the slabs to the caller, which must give them back to the pool. */
  giveAway(): Buffer[] {
    return this.#slabs.splice(0);
  }

  discard(): void {
    this.#writer.pieces.length = 0;
    this.#pool.giveAll(this.#slabs);
  }
}
