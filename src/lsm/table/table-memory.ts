/**
 * Keeps filters and indexes of tables within a budget. What does not fit goes in this order:
 *
 * 1. Filters of the last level, which has nine tenths of the keys. A key that is there needs none; one that is nowhere costs
 *    the read of a block. They do not come back: a merge writes the table anew some day. The Worker, which asks for many
 *    keys at once, drops any filter and reads it again.
 * 2. Indexes, with the places of the table's cached blocks: first those of tables that have not been read for a while. The next
 *    lookup reads them again.
 *
 * On the event loop filters of the levels above stay.
 */
export interface HeldTable {
  readonly canDropFilter: boolean;
  /** Set by each lookup, cleared here. */
  wasRead: boolean;
  /** Both return the bytes that they have freed. */
  dropFilter(): number;
  dropIndex(): number;
}

export class TableMemory {
  bytesMax: number;
  #bytes = 0;
  readonly #filters = new Set<HeldTable>();
  /** In the order in which they are looked at when one must go. */
  readonly #indexes = new Set<HeldTable>();

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  hasRoom(bytes: number): boolean {
    return this.#bytes + bytes <= this.bytesMax;
  }

  addFilter(table: HeldTable, bytes: number): void {
    if (table.canDropFilter) this.#filters.add(table);
    this.#add(bytes);
  }

  addIndex(table: HeldTable, bytes: number): void {
    // Behind all others, and not looked at below.
    this.#add(bytes);
    this.#indexes.add(table);
  }

  limit(bytesMax: number): void {
    this.bytesMax = bytesMax;
    this.#add(0);
  }

  /** The table is closed. */
  forget(table: HeldTable): void {
    this.#filters.delete(table);
    this.#indexes.delete(table);
    this.#bytes -= table.dropFilter() + table.dropIndex();
  }

  #add(bytes: number): void {
    this.#bytes += bytes;
    for (const table of this.#filters) {
      if (this.hasRoom(0)) return;
      this.#filters.delete(table);
      this.#bytes -= table.dropFilter();
    }
    // One that was read comes again at the end, and goes then. A set shows what is added while it is gone through.
    for (const table of this.#indexes) {
      if (this.hasRoom(0)) return;
      this.#indexes.delete(table);
      if (table.wasRead) this.#indexes.add(table);
      else this.#bytes -= table.dropIndex();
      table.wasRead = false;
    }
  }
}

/** For those who hold few tables. */
export const unboundedMemory = (): TableMemory => new TableMemory(Number.POSITIVE_INFINITY);
