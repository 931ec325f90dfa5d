/**
 * What records of a table have replaced or deleted in older tables: bytes that a merge would free. The storage thread
 * estimates it while it writes a table, and the table's properties keep it. A table that is not there any more frees nothing.
 */

/** Ids of older tables, and how many bytes of each have been replaced. */
export type ReplacedList = readonly (readonly [tableId: number, bytes: number])[];

/** As a merge inherits it from its inputs, in the order of positions. */
export interface ReplacedPart {
  readonly tableId: number;
  readonly bytes: number;
  /** Where the older table begins. */
  readonly position: number;
}

/** Gathers for the table that is being written. */
export class ReplacedBytes {
  readonly #inherited: readonly ReplacedPart[];
  #nextInherited = 0;
  #byTable = new Map<number, number>();
  total = 0;

  constructor(inherited: readonly ReplacedPart[] = []) {
    this.#inherited = inherited;
  }

  add(tableId: number, bytes: number): void {
    this.total += bytes;
    this.#byTable.set(tableId, (this.#byTable.get(tableId) ?? 0) + bytes);
  }

  /** What belongs to a table that ends at `position`; it is not given again. */
  take(position: number): ReplacedList {
    for (; this.#nextInherited < this.#inherited.length; this.#nextInherited++) {
      const part = this.#inherited[this.#nextInherited]!;
      if (part.position > position) break;
      this.add(part.tableId, part.bytes);
    }
    const list = [...this.#byTable].map(([id, bytes]) => [id, Math.round(bytes)] as const);
    this.#byTable = new Map();
    return list;
  }
}
