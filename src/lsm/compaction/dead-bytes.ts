/**
 * How much of each table newer tables have replaced or deleted: what a merge would give back. An estimate, kept from the
 * properties of tables (replaced-bytes.ts). What they say of a table that has been merged meanwhile goes to the tables that took its
 * place. After a restart that part is forgotten, until merges come by.
 */

import { levelSum, tablesNotIn } from "../manifest/level-pieces.ts";
import type { TableMeta } from "../manifest/version-edit.ts";
import { totalBytes } from "../manifest/version-edit.ts";
import type { ReplacedList, ReplacedPart } from "../table/replaced-bytes.ts";

/** Merged tables of which the successors are known: those that a flush may name which began before the merge ended. */
const SUCCESSORS_MAX = 4096;

const fileBytes = levelSum((table: TableMeta) => table.bytes);
const recordCounts = levelSum((table: TableMeta) => table.recordCount);

interface Successors {
  readonly tables: readonly TableMeta[];
  /** What newer tables had replaced by then is in none of them. */
  readonly isClean: boolean;
}

export class DeadBytes {
  /** By table id. */
  readonly #dead = new Map<number, number>();
  /** What each table of the version has replaced; undefined: its writer did not say. */
  readonly #replaced = new Map<number, ReplacedList | undefined>();
  readonly #successors = new Map<number, Successors>();
  /** What replacedBy() has answered for the tables that there are now. */
  readonly #sums = new Map<number, number>();
  #levels: readonly (readonly TableMeta[])[] = [];
  /** By table id. */
  readonly #minPositions = new Map<number, number>();
  /** By table id: the tables whose entry of #sums includes it. */
  readonly #summedBy = new Map<number, Set<number>>();

  /** Bytes of the table that newer ones have replaced. */
  of(table: TableMeta): number {
    return Math.min(table.bytes, this.#dead.get(table.id) ?? 0);
  }

  /** Bytes of the tables that are there now which this one has replaced. */
  replacedBy(table: TableMeta): number {
    const known = this.#sums.get(table.id);
    if (known !== undefined) return known;
    const replaced = this.#replaced.get(table.id);
    let sum = 0;
    for (const [id, bytes] of replaced ?? []) {
      if (!this.#replaced.has(id)) continue;
      sum += bytes;
      this.#summedBy.set(id, (this.#summedBy.get(id) ?? new Set<number>()).add(table.id));
    }
    // An earlier version wrote it: each tombstone stands for a record like the others.
    if (replaced === undefined) sum = table.tombstoneCount * this.#meanRecordBytes();
    this.#sums.set(table.id, sum);
    return sum;
  }

  #meanRecordBytes(): number {
    const last = this.#levels.findLast((level) => level.length > 0) ?? [];
    return fileBytes.of(last) / Math.max(1, recordCounts.of(last));
  }

  /** What the inputs of a merge have replaced in tables that are none of them, by position. */
  inherited(inputs: readonly TableMeta[]): ReplacedPart[] {
    const own = new Set(inputs.map(({ id }) => id));
    const parts: ReplacedPart[] = [];
    for (const { id } of inputs) {
      for (const [tableId, bytes] of this.#replaced.get(id) ?? []) {
        const position = this.#minPositions.get(tableId);
        if (position !== undefined && !own.has(tableId)) parts.push({ tableId, bytes, position });
      }
    }
    return parts.sort((a, b) => a.position - b.position);
  }

  /** A merge is about to put `outputs` in the place of `inputs`. */
  noteMerge(inputs: readonly TableMeta[], outputs: readonly TableMeta[], isClean: boolean): void {
    for (const { id } of inputs) this.#successors.set(id, { tables: outputs, isClean });
    while (this.#successors.size > SUCCESSORS_MAX)
      this.#successors.delete(this.#successors.keys().next().value!);
  }

  /** The tables are these now; `replacedOf` reads the properties of one. Returns the positions of tables with new figures. */
  update(
    levels: readonly (readonly TableMeta[])[],
    replacedOf: (table: TableMeta) => ReplacedList | undefined,
  ): number[] {
    const before = this.#levels;
    const tables = levels.flatMap((each, at) => tablesNotIn(each, before[at] ?? []));
    this.#levels = levels;
    const added = tables.filter(({ id }) => !this.#replaced.has(id));
    const gone = new Set(
      before.flatMap((each, at) => tablesNotIn(each, levels[at]!)).map(({ id }) => id),
    );
    for (const { id } of tables) gone.delete(id);
    // First what merged tables had replaced in one another, so that only what is still true goes on.
    const undone = this.#replacedIn([...gone]);
    this.#change(undone, -1);
    const resummed = [...gone].flatMap((id) => this.#forgetSums(id));
    for (const table of added) this.#replaced.set(table.id, replacedOf(table));
    for (const table of added) this.#minPositions.set(table.id, table.minPosition);
    const changes = this.#replacedIn(added.map(({ id }) => id));
    for (const id of gone) {
      this.#replaced.delete(id);
      this.#minPositions.delete(id);
      const dead = this.#dead.get(id) ?? 0;
      this.#dead.delete(id);
      if (dead > 0 && this.#successors.get(id)?.isClean === false) add(changes, id, dead);
    }
    this.#change(changes, 1);
    const changed = new Set([...undone.keys(), ...changes.keys(), ...resummed]);
    return [...changed].flatMap((id) => this.#minPositions.get(id) ?? []);
  }

  /** Forgets the sum of a table that has gone, and the sums that include it. Returns the ids of their tables. */
  #forgetSums(goneId: number): number[] {
    const ids = [goneId, ...(this.#summedBy.get(goneId) ?? [])];
    for (const id of ids) this.#sums.delete(id);
    this.#summedBy.delete(goneId);
    for (const [older] of this.#replaced.get(goneId) ?? [])
      this.#summedBy.get(older)?.delete(goneId);
    return ids;
  }

  /** Returns the bytes that these tables have replaced, by the id of the older table. */
  #replacedIn(ids: readonly number[]): Map<number, number> {
    const sums = new Map<number, number>();
    for (const id of ids)
      for (const [older, bytes] of this.#replaced.get(id) ?? []) add(sums, older, bytes);
    return sums;
  }

  /**
   * Adds or subtracts bytes of tables, or of those that took their place. Merges are visited once each, oldest first: the paths
   * from an old table to today's multiply with every merge.
   */
  #change(changes: Map<number, number>, sign: 1 | -1): void {
    for (const [id, { tables, isClean }] of this.#successors) {
      const bytes = changes.get(id);
      if (bytes === undefined || this.#replaced.has(id) || (isClean && sign < 0)) continue;
      const total = totalBytes(tables);
      for (const table of tables) add(changes, table.id, (bytes * table.bytes) / total);
    }
    for (const [id, bytes] of changes)
      if (this.#replaced.has(id))
        this.#dead.set(id, Math.max(0, (this.#dead.get(id) ?? 0) + sign * bytes));
  }
}

function add(sums: Map<number, number>, id: number, bytes: number): void {
  sums.set(id, (sums.get(id) ?? 0) + bytes);
}
