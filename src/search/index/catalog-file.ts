/**
 * The catalog as text in the parts of the system key `indexes`:
 *
 *     all entries, as JSON     \n change     \n change     …
 *
 * A change is JSON, too: the entries that have come, and the names that have gone. It saves writing a long catalog again.
 * All functions work within the open unit.
 */
import { latin1Of } from "../../base/bytes/bytes.ts";
import type { Records } from "../../store/records/records.ts";
import {
  type CatalogDifference,
  type CatalogSize,
  changedCatalog,
  changedSize,
  type IndexCatalog,
  NO_SIZE,
  newestEntries,
} from "./catalog.ts";
import { PartFile } from "./part-file.ts";

const KEY = "indexes";
const PART_BYTES = 16_384;
/** A catalog of fewer parts is always written whole. */
const LONG_PARTS_MIN = 4;
/** A file is written again once it has so many times the parts that its entries need. */
const WASTE_FACTOR_MAX = 3;

export interface StoredCatalog {
  readonly catalog: IndexCatalog;
  readonly partCount: number;
  readonly size: CatalogSize;
}

interface StoredChange {
  readonly added: IndexCatalog;
  readonly removed: readonly string[];
}

export const NO_CATALOG: StoredCatalog = { catalog: [], partCount: 0, size: NO_SIZE };

export function readCatalog(records: Records): StoredCatalog {
  const file = new PartFile(records, KEY);
  let text = "";
  let partCount = 0;
  for (let part = file.read(0); part !== undefined; part = file.read(++partCount))
    text += latin1Of(part, 0, part.length);
  if (text === "") return NO_CATALOG;
  const [whole, ...changes] = text.split("\n");
  const entries = new Map((JSON.parse(whole!) as IndexCatalog).map((entry) => [entry.name, entry]));
  for (const change of changes) {
    const { added, removed }: StoredChange = JSON.parse(change);
    for (const name of removed) entries.delete(name);
    for (const entry of added) entries.set(entry.name, entry);
  }
  const catalog = newestEntries([...entries.values()]);
  return { catalog, partCount, size: changedSize(NO_SIZE, { added: catalog, removed: [] }) };
}

export function writeCatalog(
  records: Records,
  before: StoredCatalog,
  difference: CatalogDifference,
): StoredCatalog {
  const { partCount } = before;
  const catalog = changedCatalog(before.catalog, difference);
  const size = changedSize(before.size, difference);
  const file = new PartFile(records, KEY);
  const isWasteful = partCount * PART_BYTES > WASTE_FACTOR_MAX * size.bytes;
  if (partCount < LONG_PARTS_MIN || isWasteful) {
    file.create();
    return { catalog, size, partCount: writeParts(file, 0, JSON.stringify(catalog)) };
  }
  const { added, removed } = difference;
  const change: StoredChange = { added, removed: removed.map(({ name }) => name) };
  const last = file.read(partCount - 1)!;
  const text = `${latin1Of(last, 0, last.length)}\n${JSON.stringify(change)}`;
  return { catalog, size, partCount: writeParts(file, partCount - 1, text) };
}

/** Returns the number of the next part. */
function writeParts(file: PartFile, first: number, text: string): number {
  let number = first;
  for (let at = 0; at < text.length; at += PART_BYTES)
    file.write(number++, Buffer.from(text.slice(at, at + PART_BYTES), "latin1"));
  return number;
}
