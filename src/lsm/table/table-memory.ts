/**
 * Keeps filters and indexes of tables within a budget. What does not fit goes in this order:
 *
 * 1. Filters of the last level, which has nine tenths of the keys. A key that is there needs none; one that is nowhere costs
 *    the read of a block. restoreFilter() brings them back when there is room. The Worker, which asks for many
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
  readonly filterBytes: number;
  /** Reads the filter without blocking, and calls addFilter() unless that fails. */
  restoreFilter(): Promise<void>;
}

/** Filters return up to this share of the budget, so that the next new table does not push them out again. */
const RESTORED_SHARE = 0.9;

export class TableMemory {
  bytesMax: number;
  #bytes = 0;
  readonly #filters = new Set<HeldTable>();
  readonly #withoutFilter = new Set<HeldTable>();
  #isRestoring = false;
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
    this.#withoutFilter.delete(table);
    if (table.canDropFilter) this.#filters.add(table);
    this.#add(bytes);
  }

  addWithoutFilter(table: HeldTable): void {
    this.#withoutFilter.add(table);
  }

  /** Reads one missing filter, if it fits the budget and `roomBytes`. Does nothing while another one is being read. */
  async restoreFilter(roomBytes: number): Promise<void> {
    const [table] = this.#withoutFilter;
    if (table === undefined || this.#isRestoring) return;
    this.#withoutFilter.delete(table);
    if (table.filterBytes > Math.min(roomBytes, this.bytesMax * RESTORED_SHARE - this.#bytes)) {
      // The next call tries another table.
      this.#withoutFilter.add(table);
      return;
    }
    this.#isRestoring = true;
    await table.restoreFilter();
    this.#isRestoring = false;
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
    this.#withoutFilter.delete(table);
    this.#filters.delete(table);
    this.#indexes.delete(table);
    this.#bytes -= table.dropFilter() + table.dropIndex();
  }

  #add(bytes: number): void {
    this.#bytes += bytes;
    for (const table of this.#filters) {
      if (this.hasRoom(0)) return;
      this.#filters.delete(table);
      this.#withoutFilter.add(table);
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
