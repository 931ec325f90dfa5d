/** Keeps the first rows of an order, out of any number. They are a heap with the last one on top. */
import type { Steps } from "../../store/jobs/job.ts";
import type { QueryMemory } from "./query-memory.ts";

const STEP_ROWS = 256;

export interface RowOrder<Row> {
  compare(one: Row, other: Row): number;
  bytesOf(row: Row): number;
}

export function compareValues<T extends string | number>(one: T, other: T): number {
  return one < other ? -1 : Number(one > other);
}

export class BestRows<Row> {
  readonly #rows: Row[] = [];
  readonly #count: number;
  readonly #order: RowOrder<Row>;
  readonly #memory: QueryMemory;

  constructor(count: number, order: RowOrder<Row>, memory: QueryMemory) {
    this.#count = count;
    this.#order = order;
    this.#memory = memory;
  }

  /** The row that a better one would replace; undefined while there is room. */
  get last(): Row | undefined {
    return this.#rows.length < this.#count ? undefined : this.#rows[0];
  }

  add(row: Row): void {
    const rows = this.#rows;
    const { compare, bytesOf } = this.#order;
    if (rows.length < this.#count) {
      this.#memory.use(bytesOf(row));
      let at = rows.length;
      for (; at > 0 && compare(rows[(at - 1) >> 1]!, row) < 0; at = (at - 1) >> 1)
        rows[at] = rows[(at - 1) >> 1]!;
      rows[at] = row;
    } else if (rows.length > 0 && compare(row, rows[0]!) < 0) {
      this.#memory.use(bytesOf(row) - bytesOf(rows[0]!));
      this.#replaceTop(row, rows.length);
    }
  }

  /** Returns the rows in order. No row may be added afterwards. */
  *sorted(): Steps<Row[]> {
    const rows = this.#rows;
    for (let end = rows.length - 1; end > 0; end--) {
      const top = rows[0]!;
      this.#replaceTop(rows[end]!, end);
      rows[end] = top;
      if (end % STEP_ROWS === 0) yield;
    }
    return rows;
  }

  #replaceTop(row: Row, end: number): void {
    const rows = this.#rows;
    const { compare } = this.#order;
    let at = 0;
    for (let child = 1; child < end; at = child, child = 2 * at + 1) {
      if (child + 1 < end && compare(rows[child + 1]!, rows[child]!) > 0) child++;
      if (compare(rows[child]!, row) <= 0) break;
      rows[at] = rows[child]!;
    }
    rows[at] = row;
  }
}

/** As BestRows, for rows that mostly come in order: each of those costs one comparison (`bench search`). */
export class SortedRows<Row> {
  readonly rows: Row[] = [];
  readonly #count: number;
  readonly #order: RowOrder<Row>;
  readonly #memory: QueryMemory;

  constructor(count: number, order: RowOrder<Row>, memory: QueryMemory) {
    this.#count = count;
    this.#order = order;
    this.#memory = memory;
  }

  get last(): Row | undefined {
    return this.rows.length < this.#count ? undefined : this.rows.at(-1);
  }

  /** REQUIRES: there is room, and the row comes after all others. */
  append(row: Row): void {
    this.#memory.use(this.#order.bytesOf(row));
    this.rows.push(row);
  }

  add(row: Row): void {
    const { rows } = this;
    const { compare, bytesOf } = this.#order;
    this.#memory.use(bytesOf(row));
    let low = 0;
    for (let high = rows.length, at = high - 1; low < high; at = (low + high) >>> 1)
      if (compare(rows[at]!, row) <= 0) low = at + 1;
      else high = at;
    if (low === rows.length) rows.push(row);
    else rows.splice(low, 0, row);
    if (rows.length > this.#count) this.#memory.use(-bytesOf(rows.pop()!));
  }
}
