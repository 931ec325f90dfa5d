/** The key browser's reads without a browser. */
import { BrowsedDatabase } from "../../src/console/page/keys/database.ts";
import { Pager, type RowSource } from "../../src/console/page/keys/pager.ts";
import { ConsoleCalls } from "./calls.ts";

/** `login` is `name:password`. */
export function databaseAt(httpPort: number, number = 0, login?: string): BrowsedDatabase {
  const calls = new ConsoleCalls(httpPort, login);
  return new BrowsedDatabase((name, body) => calls.call(name, body), number);
}

/** Yields the rows of each page. Throws the error of a page. */
export async function* walk<Row>(source: RowSource<Row>, count: number) {
  const pager = new Pager(source, count, () => {});
  for (await pager.reload(); ; await pager.next()) {
    if (pager.state.status === "failed") throw new Error(pager.state.error);
    yield pager.state.rows;
    if (pager.state.next === undefined) return;
  }
}

export const pagesOf = <Row>(source: RowSource<Row>, count: number) =>
  Array.fromAsync(walk(source, count));

export const numbered = (count: number, prefix = "", first = 0): string[] =>
  Array.from({ length: count }, (_, index) => `${prefix}${first + index}`);
