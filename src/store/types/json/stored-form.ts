/**
 * The records of a JSON document. All text is in normal form (json-text.ts). Numbers are little-endian, except in keys.
 *
 * A small document is a PACKED record: the content 7, then the text. A large one is a PAGED record that begins as the root of any
 * collection (collections/root.ts), so merges, copies and slot moves need not know documents. Bytes that are not listed are 0.
 *
 *   root  size
 *      0     6  count of the document's value
 *      6     6  version of the pages
 *     12     6  its version at the replica set that it came from, or 0
 *     18     1  content: 7
 *     32     4  page numbers given out
 *     36     4  the first free page, which names the next
 *     68     4  number of changes, modulo 2^32
 *     72     4  a page that is waiting to be freed with all that it links to, or 0
 *     76     6  bytes of the pages in use
 *     84    25  the reference to the document's value
 *
 * Pages, trees and free pages are those of streams (trees/item-page.ts, item-tree.ts, tree-pages.ts). A value is either text of
 * up to 4,096 bytes, or a tree. Text refers to nothing, so the parent of a tree is a tree. A tree may be short, but never empty.
 *
 *   tree of         key of an item                                  value of an item
 *   an array        none; the nodes count                           an entry
 *   an object       a place: u48 BE, above that of all before it    an entry
 *   its names       the name; beyond 64 bytes 0xff and its SHA-256  the member's place
 *   a string        a place                                         a piece of the text within the quotes; no escape is cut
 *
 *   reference  size                                                 entry
 *           0     4  link: top of the tree; 0 if the value is text    the reference, if the item has links: then it has three
 *           4     4  link: top of an object's names, or 0             in an object: length of the name (u16), and the name
 *           8     4  link: top of a long name, or 0                   the value, if that is text
 *          12     1  first byte of the text: [ { or "
 *          13     6  count: elements, members, or bytes without escapes
 *          19     6  bytes of the text
 *
 * A name has its escapes, but no quotes. Beyond 512 bytes it is a tree like that of a string, and its entry has the length 0.
 */
import { copyBytes, putWord, uint48At, wordAt } from "../../../base/bytes/bytes.ts";
import { countOfText, JsonKind, type JsonText } from "../../../base/json/json-text.ts";
import { PageContent } from "../collections/page.ts";
import { ROOT_CONTENT_OFFSET } from "../collections/root.ts";
import { viewOf } from "../trees/tree-key.ts";
import type { PagesRoot } from "../trees/tree-pages.ts";

export const REFERENCE_LINKS = 3;
export const LONG_NAME_LINK = 2;
export const TREE_REFERENCE_BYTES = 25;
export const NAME_LENGTH_BYTES = 2;
export const PLACE_BYTES = 6;
export const KEY_NAME_BYTES_MAX = 64;
export const ENTRY_NAME_BYTES_MAX = 512;
const REFERENCE_OFFSET = 84;
export const DOCUMENT_ROOT_BYTES = REFERENCE_OFFSET + TREE_REFERENCE_BYTES;

function putUint48(bytes: Uint8Array, at: number, value: number): void {
  const high = Math.floor(value / 2 ** 32);
  putWord(bytes, at, value | 0);
  bytes[at + 4] = high;
  bytes[at + 5] = high >>> 8;
}

/** A decoded reference. Changes of the tree update it, and its owner then stores it again. */
export class JsonTree {
  readonly kind: number;
  top = 0;
  namesTop = 0;
  count = 0;
  textBytes: number;

  constructor(kind: number) {
    this.kind = kind;
    // Each entry adds the comma or bracket after it.
    this.textBytes = kind === JsonKind.STRING ? 2 : 1;
  }

  static read(bytes: Uint8Array, at: number): JsonTree {
    const tree = new JsonTree(bytes[at + 12]!);
    tree.top = wordAt(bytes, at);
    tree.namesTop = wordAt(bytes, at + 4);
    tree.count = uint48At(bytes, at + 13);
    tree.textBytes = uint48At(bytes, at + 19);
    return tree;
  }

  copy(): JsonTree {
    const tree = new JsonTree(this.kind);
    tree.top = this.top;
    tree.namesTop = this.namesTop;
    tree.count = this.count;
    tree.textBytes = this.textBytes;
    return tree;
  }

  equals({ top, namesTop, count, textBytes }: JsonTree): boolean {
    return (
      top === this.top &&
      namesTop === this.namesTop &&
      count === this.count &&
      textBytes === this.textBytes
    );
  }

  /** Leaves the link to a long name as it is. */
  write(bytes: Uint8Array, at: number): void {
    putWord(bytes, at, this.top);
    putWord(bytes, at + 4, this.namesTop);
    bytes[at + 12] = this.kind;
    putUint48(bytes, at + 13, this.count);
    putUint48(bytes, at + 19, this.textBytes);
  }
}

export type JsonValue = JsonText | JsonTree;

/** Returns the number of elements, of members, or of the bytes of a string. */
export const countOf = (value: JsonValue): number =>
  value instanceof JsonTree ? value.count : countOfText(value);

export class DocumentRoot implements PagesRoot {
  readonly bytes = Buffer.alloc(DOCUMENT_ROOT_BYTES);
  readonly view = viewOf(this.bytes);
  readonly fieldBytes = DOCUMENT_ROOT_BYTES;
  version = 0;
  given = 0;
  free = 0;
  changes = 0;
  garbage = 0;
  pageBytes = 0;

  /** Becomes a root without pages. */
  clear(version: number): void {
    this.version = version;
    this.given = this.free = this.changes = this.garbage = this.pageBytes = 0;
    putUint48(this.bytes, 12, 0);
  }

  /** Returns the document's value. */
  load(source: Uint8Array, start: number): JsonTree {
    const { bytes } = this;
    copyBytes(source, start, start + DOCUMENT_ROOT_BYTES, bytes, 0);
    this.version = uint48At(bytes, 6);
    this.given = wordAt(bytes, 32);
    this.free = wordAt(bytes, 36);
    this.changes = wordAt(bytes, 68);
    this.garbage = wordAt(bytes, 72);
    this.pageBytes = uint48At(bytes, 76);
    return JsonTree.read(bytes, REFERENCE_OFFSET);
  }

  encode(value: JsonTree): void {
    const { bytes } = this;
    putUint48(bytes, 0, value.count);
    putUint48(bytes, 6, this.version);
    bytes[ROOT_CONTENT_OFFSET] = PageContent.JSON;
    putWord(bytes, 32, this.given);
    putWord(bytes, 36, this.free);
    putWord(bytes, 68, this.changes);
    putWord(bytes, 72, this.garbage);
    putUint48(bytes, 76, this.pageBytes);
    value.write(bytes, REFERENCE_OFFSET);
  }
}
