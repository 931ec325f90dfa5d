/** The memory of one query: its sets, rows and groups. A query never waits for memory, and fails with OOM instead. */
import type { MemoryAccount, MemoryHolder } from "../../base/memory/memory-account.ts";
import { OUT_OF_MEMORY } from "../../base/reply-errors.ts";

/** The first so many bytes need no account, and further ones are taken in such steps. */
const STEP_BYTES = 64 * 1024;
/** An estimate for an object or an entry of a map, without its texts. */
export const OBJECT_BYTES = 96;

export class QueryMemory implements MemoryHolder {
  readonly kind = "client";
  heldBytes = 0;
  readonly #account: MemoryAccount;
  #usedBytes = 0;

  constructor(account: MemoryAccount) {
    this.#account = account;
  }

  /** Counts bytes that are about to be allocated; a negative number, those that were freed. */
  use(bytes: number): void {
    this.admit(bytes);
    this.#usedBytes += bytes;
  }

  /** Makes room for bytes that only the current step needs. */
  admit(bytes: number): void {
    const missing = this.#usedBytes + bytes - this.heldBytes;
    if (missing <= STEP_BYTES) return;
    if (!this.#account.couldFit(this, missing) || !this.#account.tryForce(this, missing))
      throw OUT_OF_MEMORY;
  }

  release(): void {
    this.#account.give(this, this.heldBytes);
  }
}
