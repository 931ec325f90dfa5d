/**
 * The record of an index: a PAGED record of the system database that begins as the root of any collection (collections/root.ts).
 * Its pages are those of a stream (trees/tree-pages.ts). All numbers are little-endian.
 *
 *   offset  size
 *        0     6  number of documents that are not dead
 *        6     6  version of the pages
 *       18     1  PageContent.INDEX
 *       32     4  page numbers given out
 *       36     4  the first free page
 *       68     4  number of changes, modulo 2^32
 *       72     4  a page that is waiting to be freed, or 0
 *       76    20  tops of the trees: names, heads, term lists, postings, lengths (index-trees.ts)
 *       96     4  document numbers given out
 *      100     4  number of dead documents
 *      104     8  bytes of the pages in use; a double, as are the next three
 *      112     8  sum of the lengths of the documents that are not dead
 *      120     8  number of times that a document did not fit the schema
 *      128     8  SCAN cursor of the backfill, or FILLED
 *      136     …  the name at which the sweep of emptied slots continues
 */
import { copyBytes } from "../../../base/bytes/bytes.ts";
import { PageContent } from "../collections/page.ts";
import { ROOT_CONTENT_OFFSET } from "../collections/root.ts";
import { viewOf } from "./tree-key.ts";
import type { PagesRoot } from "./tree-pages.ts";

export const FILLED = -1;
const FIELD_BYTES = 136;
const ROOT_BYTES_MAX = 512;

export class IndexRoot implements PagesRoot {
  readonly bytes = Buffer.alloc(ROOT_BYTES_MAX);
  readonly view = viewOf(this.bytes);
  readonly fieldBytes = FIELD_BYTES;
  count = 0;
  version = 0;
  given = 0;
  free = 0;
  changes = 0;
  garbage = 0;
  readonly tops = [0, 0, 0, 0, 0];
  numbersGiven = 0;
  deadCount = 0;
  pageBytes = 0;
  lengthSum = 0;
  failures = 0;
  fillCursor = FILLED;
  sweptName = "";

  load(source: Uint8Array, start: number, end: number): void {
    const { bytes, view, tops } = this;
    copyBytes(source, start, Math.min(end, start + ROOT_BYTES_MAX), bytes, 0);
    this.count = bytes.readUIntLE(0, 6);
    this.version = bytes.readUIntLE(6, 6);
    this.given = view.getInt32(32, true);
    this.free = view.getInt32(36, true);
    this.changes = view.getInt32(68, true);
    this.garbage = view.getInt32(72, true);
    for (let tree = 0; tree < tops.length; tree++) tops[tree] = view.getInt32(76 + 4 * tree, true);
    this.numbersGiven = view.getInt32(96, true);
    this.deadCount = view.getInt32(100, true);
    this.pageBytes = view.getFloat64(104, true);
    this.lengthSum = view.getFloat64(112, true);
    this.failures = view.getFloat64(120, true);
    this.fillCursor = view.getFloat64(128, true);
    this.sweptName = bytes.toString("latin1", FIELD_BYTES, end - start);
  }

  /** Writes the fields into `bytes`. Returns the length of the record's value. */
  encode(): number {
    const { bytes, view, tops } = this;
    bytes.writeUIntLE(this.count, 0, 6);
    bytes.writeUIntLE(this.version, 6, 6);
    bytes[ROOT_CONTENT_OFFSET] = PageContent.INDEX;
    view.setInt32(32, this.given, true);
    view.setInt32(36, this.free, true);
    view.setInt32(68, this.changes, true);
    view.setInt32(72, this.garbage, true);
    for (let tree = 0; tree < tops.length; tree++) view.setInt32(76 + 4 * tree, tops[tree]!, true);
    view.setInt32(96, this.numbersGiven, true);
    view.setInt32(100, this.deadCount, true);
    view.setFloat64(104, this.pageBytes, true);
    view.setFloat64(112, this.lengthSum, true);
    view.setFloat64(120, this.failures, true);
    view.setFloat64(128, this.fillCursor, true);
    return FIELD_BYTES + bytes.write(this.sweptName, FIELD_BYTES, "latin1");
  }
}
