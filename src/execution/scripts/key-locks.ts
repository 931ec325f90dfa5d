/**
 * The keys that a long script has used. Commands of other clients for these keys wait until it has ended.
 *
 * A key is one bit, chosen by its hash, in any database. So the memory is fixed, and a command may wait without need.
 */
import { orderHash } from "../../base/order-hash.ts";
import type { Request } from "../../resp/request.ts";
import { keyIndexes } from "../table/command-keys.ts";
import { type CommandSpec, FLAG_WRITE } from "../table/command-table.ts";

const BITS = 1 << 22;

function bitsOf(spec: CommandSpec, request: Request): number[] {
  const { bytes, starts, ends } = request;
  return keyIndexes(spec, request)
    .filter((at) => !request.isLarge(at))
    .map((at) => orderHash(bytes, starts[at]!, ends[at]!, 0, 0) & (BITS - 1));
}

/** Whether the command uses keys that its arguments do not name. */
function usesAnyKey(spec: CommandSpec): boolean {
  return spec.hasKeys ? spec.readsKeysByPattern : spec.effect !== "none";
}

export class KeyLocks {
  readonly #bits = new Uint8Array(BITS / 8);
  #isEmpty = true;
  #hasAll = false;

  add(spec: CommandSpec, request: Request): void {
    this.#isEmpty &&= spec.effect === "none";
    this.#hasAll ||= usesAnyKey(spec);
    for (const bit of bitsOf(spec, request)) this.#bits[bit >> 3]! |= 1 << (bit & 7);
  }

  /** A read of such a key waits, too: it might find the key expired, which the script has seen alive and may still renew. */
  holdsUp(spec: CommandSpec, request: Request): boolean {
    if (this.#isEmpty) return false;
    if (spec.has(FLAG_WRITE) && (this.#hasAll || !spec.hasKeys)) return true;
    return bitsOf(spec, request).some((bit) => (this.#bits[bit >> 3]! & (1 << (bit & 7))) !== 0);
  }
}
