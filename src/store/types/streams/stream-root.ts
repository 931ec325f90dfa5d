/**
 * The record of a stream's key: a PAGED record that begins as the root of any collection (collections/root.ts), so merges, copies
 * and slot moves need not know streams. The newest entries lie in it, too: most XADDs read and write this one record.
 *
 *   offset  size
 *        0     6  number of entries
 *        6     6  version of the pages
 *       18     1  content: 5
 *       32     4  page numbers given out
 *       36     4  the first free page, which names the next
 *       40     4  top of the tree of entries, or 0
 *       52     4  top of the tree of producers, or 0
 *       66     2  size of the newest entry, for approximate trimming
 *       68     4  number of changes, modulo 2^32
 *       72     4  top of the tree of groups, or 0
 *       76     4  a page that is waiting to be freed with all that it links to, or 0
 *       80     6  bytes of the pages in use
 *       86     6  number of groups
 *       92     8  entries ever added, a double
 *      100    16  last ID given out
 *      116    16  ID of the first entry, or 0-0
 *      132    16  highest ID that XDEL has deleted
 *      148     …  the tail: a page of the newest entries (item-page.ts)
 *
 * Hot: one object shows the root of each command's stream.
 */
import { uint48At, wordAt } from "../../../base/bytes/bytes.ts";
import { CHUNK_BYTES } from "../../../base/record/record.ts";
import { PageContent } from "../collections/page.ts";
import { ROOT_CONTENT_OFFSET } from "../collections/root.ts";
import { ItemPage, ItemPageKind } from "../trees/item-page.ts";
import { ID_BYTES, StreamId } from "./keys.ts";

export const TAIL_OFFSET = 148;
const TWO_32 = 0x1_0000_0000;

export class StreamRoot {
  readonly bytes = Buffer.alloc(CHUNK_BYTES);
  readonly tail = new ItemPage(this.bytes, TAIL_OFFSET);
  readonly lastId = this.#idAt(100);
  readonly firstId = this.#idAt(116);
  readonly deletedIdMax = this.#idAt(132);
  count = 0;
  version = 0;
  given = 0;
  free = 0;
  entriesTop = 0;
  newestBytes = 0;
  changes = 0;
  groupsTop = 0;
  producersTop = 0;
  garbage = 0;
  pageBytes = 0;
  groupCount = 0;
  entriesAdded = 0;
  /** Whether the last command has written this root. The next one need not read it then. */
  isWritten = false;

  #idAt(offset: number): StreamId {
    return new StreamId(this.bytes.subarray(offset, offset + ID_BYTES));
  }

  /** Becomes the root of a new stream, which has no version yet. */
  clear(): void {
    this.isWritten = false;
    this.bytes.fill(0, 0, TAIL_OFFSET);
    this.bytes[ROOT_CONTENT_OFFSET] = PageContent.STREAM;
    this.tail.clear(ItemPageKind.LEAF);
    this.#decode();
  }

  load(source: Uint8Array, start: number, end: number): void {
    const isKnown =
      this.isWritten &&
      wordAt(source, start + 68) === this.changes &&
      uint48At(source, start + 6) === this.version;
    this.isWritten = false;
    if (isKnown) return;
    this.tail.load(source, start, end);
    this.tail.index();
    this.#decode();
  }

  /** Gives up all pages at once: the new version hides them. REQUIRES: no tree has a page. */
  renew(version: number): void {
    this.version = version;
    this.#setUint48(12, 0);
    this.given = this.free = this.garbage = this.pageBytes = 0;
  }

  #decode(): void {
    const { bytes, view } = this.tail;
    this.count = uint48At(bytes, 0);
    this.version = uint48At(bytes, 6);
    this.given = view.getInt32(32, true);
    this.free = view.getInt32(36, true);
    this.entriesTop = view.getInt32(40, true);
    this.producersTop = view.getInt32(52, true);
    this.newestBytes = view.getUint16(66, true);
    this.changes = view.getInt32(68, true);
    this.groupsTop = view.getInt32(72, true);
    this.garbage = view.getInt32(76, true);
    this.pageBytes = uint48At(bytes, 80);
    this.groupCount = uint48At(bytes, 86);
    this.entriesAdded = view.getFloat64(92, true);
  }

  /** Writes the fields. The record's value is bytes[0, tail.end) then. */
  encode(): void {
    const { view } = this.tail;
    this.#setUint48(0, this.count);
    this.#setUint48(6, this.version);
    view.setInt32(32, this.given, true);
    view.setInt32(36, this.free, true);
    view.setInt32(40, this.entriesTop, true);
    view.setInt32(52, this.producersTop, true);
    view.setUint16(66, this.newestBytes, true);
    view.setInt32(68, this.changes, true);
    view.setInt32(72, this.groupsTop, true);
    view.setInt32(76, this.garbage, true);
    this.#setUint48(80, this.pageBytes);
    this.#setUint48(86, this.groupCount);
    view.setFloat64(92, this.entriesAdded, true);
  }

  #setUint48(at: number, value: number): void {
    this.tail.view.setUint32(at, value >>> 0, true);
    this.tail.view.setUint16(at + 4, Math.floor(value / TWO_32), true);
  }
}
