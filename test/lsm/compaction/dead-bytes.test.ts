import { expect, test } from "bun:test";
import { DeadBytes } from "../../../src/lsm/compaction/dead-bytes.ts";

const TABLE_BYTES = 1000;
const tableOf = (id: number) => ({ id, bytes: TABLE_BYTES, recordCount: 10, tombstoneCount: 0 });

/** Merges three tables into three new ones, again and again. Returns the last ones. */
function mergeOften(dead: DeadBytes, generations: number, isClean: boolean) {
  let tables = [1, 2, 3].map(tableOf);
  dead.update([[], tables], () => []);
  for (let generation = 0; generation < generations; generation++) {
    const outputs = tables.map(({ id }) => tableOf(id + 3));
    dead.noteMerge(tables, outputs, isClean);
    tables = outputs;
    dead.update([[], tables], () => []);
  }
  return tables;
}

test("DeadBytes passes bytes on through 60 merges, not once for each of their 3^60 paths", () => {
  const dead = new DeadBytes();
  const tables = mergeOften(dead, 60, false);
  dead.update([[tableOf(1000)], tables], () => [[1, 300]]);
  expect(tables.map((table) => Math.round(dead.of(table)))).toEqual([100, 100, 100]);
  dead.update([[], tables], () => []);
  expect(tables.map((table) => Math.round(dead.of(table)))).toEqual([0, 0, 0]);
});

test("DeadBytes takes nothing back from the tables of a merge that has dropped the replaced bytes", () => {
  const dead = new DeadBytes();
  const tables = mergeOften(dead, 2, true);
  dead.update([[tableOf(1000)], tables], () => [[1, 300]]);
  dead.update([[], tables], () => []);
  expect(tables.map((table) => Math.round(dead.of(table)))).toEqual([100, 100, 100]);
});

test("DeadBytes reads only the tables that an edit has changed", () => {
  let reads = 0;
  const get = (table: object, name: string) => {
    reads++;
    return Reflect.get(table, name);
  };
  const tables = Array.from({ length: 1000 }, (_, id) => new Proxy(tableOf(id), { get }));
  const dead = new DeadBytes();
  dead.update([[], tables], () => []);
  reads = 0;
  dead.update([[], tables.toSpliced(500, 2, tableOf(1000))], () => []);
  dead.inherited([tables[0]]);
  expect(reads).toBeLessThan(10);
});
