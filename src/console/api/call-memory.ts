/**
 * Bounds the calls of the console at one node: their number, and the memory of their bodies, replies and answers. A call counts
 * until the browser has taken its answer. Small calls pass whatever the others hold, so a page keeps its session.
 */

import type { MemoryAccount } from "../../base/memory/memory-account.ts";

const CALLS_MAX = 64;
const ALL_BYTES_MAX = 32 * 1024 * 1024;
export const SMALL_CALL_BYTES = 64 * 1024;

export interface CallShare {
  /** Counts the bytes. Returns false if the call has to end, because all calls hold too much. */
  add(bytes: number): boolean;
  /** May be called several times. */
  end(): void;
}

export class CallMemory {
  readonly #shares = new Set<CallShare>();
  #bytes = 0;

  /** Returns undefined if there are too many calls. */
  begin(account?: Pick<MemoryAccount, "count">): CallShare | undefined {
    if (this.#shares.size >= CALLS_MAX) return undefined;
    let ownBytes = 0;
    const share: CallShare = {
      add: (bytes) => {
        if (!this.#shares.has(share)) return false;
        ownBytes += bytes;
        this.#bytes += bytes;
        account?.count(bytes);
        return ownBytes <= SMALL_CALL_BYTES || this.#bytes <= ALL_BYTES_MAX;
      },
      end: () => {
        if (!this.#shares.delete(share)) return;
        this.#bytes -= ownBytes;
        account?.count(-ownBytes);
      },
    };
    this.#shares.add(share);
    return share;
  }
}
