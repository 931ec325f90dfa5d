/**
 * The memory of one query: its sets, rows and groups. A query that runs by itself waits for more between two steps, and its client
 * holds that until the reply is written. In a transaction or a script a query cannot wait, and fails with OOM instead.
 */

import type { MemoryAccount, MemoryHolder } from "../../base/memory/memory-account.ts";
import { OUT_OF_MEMORY } from "../../base/reply-errors.ts";
import { Interrupt, type UnitWork } from "../../store/units/interrupt.ts";
import { holdLarge } from "../../store/units/large-hold.ts";
import { type RowValue, ShownValue, type ValueRow } from "../expressions/row-values.ts";

/** The first so many bytes need no account, and further ones are taken in such steps at least. */
const STEP_BYTES = 64 * 1024;
/** An estimate for an object or an entry of a map, without its texts. */
export const OBJECT_BYTES = 96;
export const LACKS_MEMORY = new Interrupt("the step of a query runs again with more memory");

export class QueryMemory {
  readonly #account: MemoryAccount;
  readonly #work: UnitWork | undefined;
  readonly #holder: MemoryHolder;
  #takenBytes = 0;
  #usedBytes = 0;
  #lackedBytes = 0;

  /** Without the client's `work`, the query never waits. */
  constructor(account: MemoryAccount, work?: UnitWork) {
    this.#account = account;
    this.#work = work;
    this.#holder = work ?? { kind: "client", heldBytes: 0 };
  }

  /** Whether grow() has to come before the next step. */
  get isShort(): boolean {
    return this.#lackedBytes > 0;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** Counts bytes that are about to be allocated; a negative number, those that were freed. */
  use(bytes: number): void {
    this.admit(bytes);
    this.#usedBytes += bytes;
  }

  /** Asks for bytes that only the current step needs. */
  admit(bytes: number): void {
    const missing = this.#usedBytes + bytes - this.#takenBytes;
    if (missing <= STEP_BYTES) return;
    if (!this.#account.couldFit(this.#holder, missing)) throw OUT_OF_MEMORY;
    if (this.#work !== undefined) this.#lackedBytes = Math.max(this.#lackedBytes, missing);
    else if (this.#account.tryForce(this.#holder, missing)) this.#takenBytes += missing;
    else throw OUT_OF_MEMORY;
  }

  /** As admit(), in a step that can run again. Throws LACKS_MEMORY unless the bytes are there. */
  reserve(bytes: number): void {
    this.admit(bytes);
    if (this.isShort) throw LACKS_MEMORY;
  }

  /** Waits for the bytes that are lacking, and for some to grow. REQUIRES: isShort, and no unit is open. */
  async grow(): Promise<void> {
    const roomBytes = this.#account.holderBytesMax - this.#holder.heldBytes;
    const bytes = Math.max(this.#lackedBytes, Math.min(this.#takenBytes, roomBytes));
    await holdLarge(this.#account, this.#work!, bytes);
    this.#takenBytes += bytes;
    this.#lackedBytes = 0;
  }

  /** Called after the last step. */
  release(): void {
    if (this.#takenBytes === 0) return;
    this.#keep(this.#work === undefined ? 0 : this.#usedBytes);
    this.#work?.atEnd(() => this.#keep(0));
  }

  #keep(bytes: number): void {
    const surplus = Math.max(0, this.#takenBytes - bytes);
    this.#takenBytes -= surplus;
    // The wait of a client that has gone ends without its bytes.
    this.#account.give(this.#holder, Math.min(surplus, this.#holder.heldBytes));
  }
}

export function bytesOfValue(value: RowValue): number {
  if (value instanceof ShownValue) return value.text.length + bytesOfValue(value.value);
  if (typeof value === "object")
    return value.reduce((sum: number, each) => sum + bytesOfValue(each), OBJECT_BYTES);
  return OBJECT_BYTES + (typeof value === "string" ? value.length : 0);
}

export function bytesOfValues(row: ValueRow): number {
  return row.values().reduce((sum: number, value) => sum + bytesOfValue(value), 2 * OBJECT_BYTES);
}
