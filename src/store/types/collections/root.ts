/**
 * The record of a key whose collection is too large for one page. The first 18 bytes are those of a CHUNKED record, so that merges,
 * recovery and moves treat the pages as they treat chunks:
 *
 *   offset  size
 *        0     6  number of elements
 *        6     6  version: names the pages, and hides those of older ones
 *       12     6  its version at the replica set that it came from, or 0
 *       18     1  content, PageContent; or LOST_CONTENT
 *       19     1  encoding, EncodingFlag bits
 *       20     2  zero
 *       22     6  bytes of the hashed pages
 *       28     4  number of hashed pages
 *       32     4  ordered pages: numbers given out
 *       36     4  the first free one of them, which names the next
 *       40     4  top of the ordered pages, or 0
 *       44     4  records of long strings: numbers given out
 *       48     4  the first free one of them
 *       52     8  seed of the names' hash
 *       60     6  the earliest expiry of a field, or 0
 *       66    12  only of a list: first and last page (number u32, elements u16), which the tree does not count
 *
 * Parts are numbered from 0 (hashed pages), ORDERED_BASE (ordered ones, and those in which hashed pages continue) and
 * STRINGS_BASE (long strings) on.
 *
 * Hot: readRoot, writeRoot and putCounts.
 */

import { assert, INVARIANTS } from "../../../base/assert.ts";
import { copyBytes, equalBytes } from "../../../base/bytes/bytes.ts";
import { EARLIEST_EXPIRY_OFFSET, RecordType } from "../../../base/record/record.ts";
import type { RecordView } from "../../../lsm/keys/order-key.ts";
import type { HashedState } from "./hashed-pages.ts";
import { STRINGS_BASE, type StringsState } from "./long-strings.ts";
import { ORDERED_BASE, type OrderedState } from "./ordered-pages.ts";
import { PageContent } from "./page.ts";

export const ROOT_CONTENT_OFFSET = 18;
export const ROOT_ENCODING_OFFSET = 19;
export const ROOT_PAGE_COUNT_OFFSET = 28;
export const ROOT_SEED_OFFSET = 52;
const ROOT_BYTES = 66;
export const LIST_ROOT_BYTES = 78;

/** A page at one end of a list; number 0: there is none. */
export interface ListEnd {
  number: number;
  count: number;
}

export interface Root {
  count: number;
  version: number;
  origin: number;
  content: PageContent;
  earliestExpiry: number;
  encoding: number;
  readonly hashed: HashedState;
  readonly ordered: OrderedState;
  readonly strings: StringsState;
  readonly first: ListEnd;
  readonly last: ListEnd;
}

export const newRoot = (content: PageContent, encoding: number, seed: number): Root => ({
  count: 0,
  version: 0,
  origin: 0,
  content,
  earliestExpiry: 0,
  encoding,
  hashed: { pageCount: 1, bytes: 0, seedLow: seed | 0, seedHigh: ~seed },
  ordered: { top: 0, given: 0, free: 0 },
  strings: { given: 0, free: 0 },
  first: { number: 0, count: 0 },
  last: { number: 0, count: 0 },
});

/** How many numbers of parts a collection has used. Those that are free have a record, too, or an empty one. */
export const partCount = ({ hashed, ordered, strings, content }: Root): number =>
  (content === PageContent.LIST ? 0 : hashed.pageCount) + ordered.given + strings.given;

/** Returns true for Bloom filters and sketches. Their parts get a record only once they are not all zeros. */
export const hasSparseParts = (content: number): boolean =>
  content === PageContent.BLOOM || (content >= PageContent.CUCKOO && content <= PageContent.DIGEST);

/** The number of the part at `index` of them. */
export const partNumberAt = (root: Root, index: number): number => {
  const { hashed, ordered, content } = root;
  const hashedCount = content === PageContent.LIST ? 0 : hashed.pageCount;
  if (index < hashedCount) return index;
  const orderedIndex = index - hashedCount;
  // Their numbers begin with 1.
  return orderedIndex < ordered.given
    ? ORDERED_BASE + orderedIndex + 1
    : STRINGS_BASE + orderedIndex - ordered.given + 1;
};

export const rootBytes = (content: number): number =>
  content === PageContent.LIST ? LIST_ROOT_BYTES : ROOT_BYTES;

const encoded = Buffer.alloc(LIST_ROOT_BYTES);
const view = new DataView(encoded.buffer, encoded.byteOffset, encoded.length);

/** What writeRoot() has written, for a patch. */
export const WRITTEN_ROOT = { bytes: encoded, view, fieldBytes: LIST_ROOT_BYTES };

/** The content of a root that stands for a record which a patch could not be applied to. No command takes it for a collection. */
export const LOST_CONTENT = 0x7f;
export const LOST_ROOT = Buffer.alloc(ROOT_BYTES).fill(
  LOST_CONTENT,
  ROOT_CONTENT_OFFSET,
  ROOT_ENCODING_OFFSET,
);

const get48 = (at: number): number =>
  view.getUint16(at + 4, true) * 2 ** 32 + view.getUint32(at, true);

/** As get48(), which returns doubles. Counts become indexes, so they have to stay integers for the compiler. */
const getCount = (at: number): number => {
  const low = view.getInt32(at, true);
  return low >= 0 && view.getUint16(at + 4, true) === 0 ? low : get48(at);
};

const set48 = (at: number, value: number): void => {
  view.setInt32(at, value | 0, true);
  view.setUint16(at + 4, (value / 2 ** 32) | 0, true);
};

/** Returns a buffer that begins with the rootBytes() of the root. It is valid until the next root is read or written. */
export const writeRoot = (root: Root): Buffer => {
  const { hashed, ordered, strings, first, last } = root;
  set48(0, root.count);
  set48(6, root.version);
  set48(12, root.origin);
  view.setInt32(ROOT_CONTENT_OFFSET, root.content | (root.encoding << 8), true);
  set48(22, hashed.bytes);
  view.setInt32(28, hashed.pageCount, true);
  view.setInt32(32, ordered.given, true);
  view.setInt32(36, ordered.free, true);
  view.setInt32(40, ordered.top, true);
  view.setInt32(44, strings.given, true);
  view.setInt32(48, strings.free, true);
  view.setInt32(52, hashed.seedLow, true);
  view.setInt32(56, hashed.seedHigh, true);
  set48(EARLIEST_EXPIRY_OFFSET, root.earliestExpiry);
  view.setInt32(66, first.number, true);
  view.setUint16(70, first.count | 0, true);
  view.setInt32(72, last.number, true);
  view.setUint16(76, last.count | 0, true);
  return encoded;
};

export const COUNT_WORDS_MAX = 4;

interface OpenFrame {
  readonly openView: DataView;
  putOpenWord(view: DataView, at: number, word: number): void;
}

/**
 * Turns the stored root at `start` into `root` if they differ only in counts, as they mostly do for a hot key. Returns false
 * otherwise. One version has one origin and one seed.
 */
export const putCounts = (root: Root, frame: OpenFrame, start: number): boolean => {
  const { count, version, content, hashed, ordered, strings, first, last } = root;
  if ((count | 0) !== count || (hashed.bytes | 0) !== hashed.bytes || root.earliestExpiry !== 0)
    return false;
  const stored = frame.openView;
  const differs =
    (stored.getInt32(start + 4, true) ^ (version << 16)) |
    (stored.getInt32(start + 8, true) ^ (version / 0x10000)) |
    (stored.getInt32(start + ROOT_CONTENT_OFFSET, true) ^ (content | (root.encoding << 8))) |
    stored.getUint16(start + 26, true) |
    (stored.getInt32(start + 28, true) ^ hashed.pageCount) |
    (stored.getInt32(start + 32, true) ^ ordered.given) |
    (stored.getInt32(start + 36, true) ^ ordered.free) |
    (stored.getInt32(start + 40, true) ^ ordered.top) |
    (stored.getInt32(start + 44, true) ^ strings.given) |
    (stored.getInt32(start + 48, true) ^ strings.free) |
    stored.getInt32(start + EARLIEST_EXPIRY_OFFSET, true) |
    stored.getUint16(start + EARLIEST_EXPIRY_OFFSET + 4, true);
  if (differs !== 0) return false;
  frame.putOpenWord(stored, start, count);
  if (content === PageContent.LIST) {
    frame.putOpenWord(stored, start + 66, first.number);
    frame.putOpenWord(stored, start + 70, first.count | (last.number << 16));
    frame.putOpenWord(stored, start + 74, (last.number >>> 16) | (last.count << 16));
  } else frame.putOpenWord(stored, start + 22, hashed.bytes);
  if (INVARIANTS) {
    const length = rootBytes(content);
    const isSame = equalBytes(new Uint8Array(stored.buffer), start, writeRoot(root), 0, length);
    assert(isSame, "a root has changed in more than its counts");
  }
  return true;
};

/** Fills `root` from the record's value at source[start], and returns it. */
export const readRoot = (source: Uint8Array, start: number, root: Root): Root => {
  const { hashed, ordered, strings, first, last } = root;
  root.content = source[start + ROOT_CONTENT_OFFSET] as PageContent;
  root.encoding = source[start + ROOT_ENCODING_OFFSET]!;
  copyBytes(source, start, start + rootBytes(root.content), encoded, 0);
  root.count = getCount(0);
  root.version = get48(6);
  root.origin = get48(12);
  hashed.bytes = getCount(22);
  hashed.pageCount = view.getInt32(28, true);
  ordered.given = view.getInt32(32, true);
  ordered.free = view.getInt32(36, true);
  ordered.top = view.getInt32(40, true);
  strings.given = view.getInt32(44, true);
  strings.free = view.getInt32(48, true);
  hashed.seedLow = view.getInt32(52, true);
  hashed.seedHigh = view.getInt32(56, true);
  root.earliestExpiry = get48(EARLIEST_EXPIRY_OFFSET);
  if (root.content !== PageContent.LIST) return root;
  first.number = view.getInt32(66, true);
  first.count = view.getUint16(70, true);
  last.number = view.getInt32(72, true);
  last.count = view.getUint16(76, true);
  return root;
};

export const encodeRoot = (root: Root): Buffer =>
  Buffer.from(writeRoot(root).subarray(0, rootBytes(root.content)));

export const decodeRoot = (source: Uint8Array, start: number): Root =>
  readRoot(source, start, newRoot(PageContent.LIST, 0, 0));

/** PageContent of the collection that a key's record holds; 0: it is a string. */
export const contentOf = ({
  type,
  bytes,
  valueStart,
}: Pick<RecordView, "type" | "bytes" | "valueStart">): number => {
  if (type === RecordType.PACKED) return bytes[valueStart]!;
  return type === RecordType.PAGED ? bytes[valueStart + ROOT_CONTENT_OFFSET]! : 0;
};
