/**
 * The sizes of tables before compression. Work and memory grow with these, so they shape the levels and bound the merges.
 * A manifest has only the sizes of the files: the rest is noted here when a table is opened.
 */
import type { TableMeta } from "../manifest/version-edit.ts";

const noted = new WeakMap<TableMeta, number>();

export function notePlainBytes(table: TableMeta, bytes: number): void {
  if (bytes !== table.bytes) noted.set(table, bytes);
}

export function plainBytes(table: TableMeta): number {
  return noted.get(table) ?? table.bytes;
}

export function totalPlainBytes(tables: readonly TableMeta[]): number {
  let sum = 0;
  for (const table of tables) sum += plainBytes(table);
  return sum;
}
