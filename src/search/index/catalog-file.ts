/**
 * The catalog as text in the parts of the system key `indexes`:
 *
 *     all entries, as JSON     \n change     \n change     …
 *
 * A change is JSON, too: the entries that have come, and the names that have gone. It saves writing a long catalog again, and needs
 * CATALOG_CHANGES_FORMAT. All functions work within the open unit.
 */
import { latin1Of } from "../../base/bytes/bytes.ts";
import { CATALOG_CHANGES_FORMAT } from "../../base/record/formats.ts";
import type { Records } from "../../store/records/records.ts";
import { type IndexCatalog, newestEntries } from "./catalog.ts";
import { PartFile } from "./part-file.ts";

const KEY = "indexes";
const PART_BYTES = 16_384;
/** A catalog of fewer parts is always written whole, and any is once its changes have so many. */
const LONG_PARTS_MIN = 4;
const CHANGE_PARTS_MAX = 256;

export interface StoredCatalog {
  readonly catalog: IndexCatalog;
  readonly partCount: number;
  /** The number of parts before the first change. */
  readonly wholePartCount: number;
}

interface CatalogDifference {
  readonly added: IndexCatalog;
  readonly removed: readonly string[];
}

export const NO_CATALOG: StoredCatalog = { catalog: [], partCount: 0, wholePartCount: 0 };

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
    const { added, removed }: CatalogDifference = JSON.parse(change);
    for (const name of removed) entries.delete(name);
    for (const entry of added) entries.set(entry.name, entry);
  }
  return {
    catalog: newestEntries([...entries.values()]),
    partCount,
    wholePartCount: Math.ceil(whole!.length / PART_BYTES),
  };
}

/** `mayAppend`: all nodes read CATALOG_CHANGES_FORMAT. */
export function writeCatalog(
  records: Records,
  before: StoredCatalog,
  catalog: IndexCatalog,
  mayAppend: boolean,
): StoredCatalog {
  const { partCount, wholePartCount } = before;
  const file = new PartFile(records, KEY);
  if (
    mayAppend &&
    wholePartCount >= LONG_PARTS_MIN &&
    partCount - wholePartCount < CHANGE_PARTS_MAX
  ) {
    const gone = new Set(before.catalog);
    const added = catalog.filter((entry) => !gone.delete(entry));
    const change: CatalogDifference = { added, removed: [...gone].map(({ name }) => name) };
    records.raiseFormat(CATALOG_CHANGES_FORMAT);
    return {
      catalog,
      partCount: writeParts(file, partCount, `\n${JSON.stringify(change)}`),
      wholePartCount,
    };
  }
  file.create();
  const count = writeParts(file, 0, JSON.stringify(catalog));
  return { catalog, partCount: count, wholePartCount: count };
}

/** Returns the number of the next part. */
function writeParts(file: PartFile, first: number, text: string): number {
  let number = first;
  for (let at = 0; at < text.length; at += PART_BYTES)
    file.write(number++, Buffer.from(text.slice(at, at + PART_BYTES), "latin1"));
  return number;
}
