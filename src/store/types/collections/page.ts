/**
 * The page: elements of a collection as one array of bytes, read and changed where it lies.
 *
 *   offset   size
 *        0      1  content   PageContent
 *        1      1  encoding  what OBJECT ENCODING says of the collection: EncodingFlag bits; and LINKED
 *        2      2  n         the number of elements
 *        4      2  c         places in the columns: a multiple of 4, n ≤ c
 *        6      2  bytes of the bodies
 *        8      2  bytes of them that no element uses
 *       10      2  zero
 *       12      4  only if LINKED: the page in which this one continues, or 0 (hashed-pages.ts)
 *        …      c  per element: the highest 8 bits of its name's hash; not in lists
 *        …     2c  per element: where its body begins, counted from the first body
 *        …      …  bodies, in any order
 *
 * All integers are little-endian. A page has at most PAGE_BYTES_MAX bytes. The columns are in the order of the elements:
 * a list's positions, a sorted set's order, and the order of arrival in hashes and sets. So an insert appends a body and
 * moves some bytes of the columns, and a lookup by name reads the column of hashes, not the elements.
 *
 * A body is made of strings, each a varint (length + 1) and its bytes. One that begins with 0 is a reference of REFERENCE_BYTES to
 * a string in records of its own (long-strings.ts). A list or set has the
 * element, a hash field and value, a sorted set the member and behind it its score, a double of 8 bytes. A field that expires
 * has the bytes 0x80 0x00, which begin no string, and its expiry (u48) between name and value.
 *
 * Format 3 adds LINKED, and cut strings in ordered pages (ordered-pages.ts). A cut string is the start of a longer one:
 *
 *     0x81 0x00   reference   string      in a leaf: the reference names the whole member
 *     0x82 0x00               string      in a node
 *
 * A varint never ends in 0x00, so the marks from 0x83 0x00 on are free. Marks and link are plain bytes of a body and of the
 * header: what copies or changes a page by bodies and offsets needs to know nothing of them.
 *
 * A page can note its changes as the operations of a patch (base/record/patch.ts), which other nodes repeat with the same methods. So what
 * insert(), rewrite(), remove(), move() and compact() do to the bytes is part of the format. Only they, setWord() and the writing of a
 * body that was just made room for may change a page that notes.
 *
 * Hot: allocates nothing.
 */
import {
  copyBytes,
  copyFewBytes,
  equalBytes,
  putWord,
  uint48At,
  wordAt,
} from "../../../base/bytes/bytes.ts";
import { readVarint, varintBytes, varintEnd, writeVarint } from "../../../base/bytes/varint.ts";
import { orderHash } from "../../../base/record/order-hash.ts";
import { Operations, PatchOp } from "../../../base/record/patch.ts";

export const PageContent = {
  LIST: 1,
  SET: 2,
  SORTED_SET: 3,
  HASH: 4,
  STREAM: 5,
  NODE: 6,
  JSON: 7,
  BLOOM: 8,
  /** These two are only in the system database (trees/index-root.ts, search/index/part-file.ts). */
  INDEX: 9,
  PARTS: 10,
  SERIES: 11,
  VECTOR_SET: 12,
  CUCKOO: 13,
  COUNT_MIN: 14,
  TOP_K: 15,
  DIGEST: 16,
} as const;
export type PageContent = (typeof PageContent)[keyof typeof PageContent];

export const EncodingFlag = {
  /** A limit such as hash-max-listpack-entries was passed: Redis does not convert back. */
  LARGE: 1,
  /** A set has had a member that is no integer. */
  NOT_INTEGERS: 2,
} as const;

export const PAGE_BYTES_MAX = 32 * 1024;
export const HEADER_BYTES = 12;
/** The highest bit of the encoding, in hashed pages only. */
const LINKED = 0x80;
const LINK_BYTES = 4;
export const CutMark = { MEMBER: 0x81, KEY: 0x82 } as const;
export const MARK_BYTES = 2;
export const SCORE_BYTES = 8;
/** The mark and the expiry of a field. */
export const FIELD_EXPIRY_BYTES = 8;
const EXPIRY_MARK = 0x80;
/** A string below this length has a varint of one byte. */
const SHORT_BYTES = 0x7f;
const PLACES = 4;
/** Logging so many unused bytes costs less than dropping them. */
const UNUSED_BYTES_FREE = 64;
export const REFERENCE_BYTES = 15;
/** Returned by insert() and rewrite() when the page would grow beyond PAGE_BYTES_MAX. */
export const NO_ROOM = -1;

const uint16At = (bytes: Uint8Array, at: number): number => bytes[at]! | (bytes[at + 1]! << 8);

const writeUint16 = (bytes: Uint8Array, at: number, value: number): void => {
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
};

export const writeUint48 = (bytes: Uint8Array, at: number, value: number): void => {
  putWord(bytes, at, value | 0);
  writeUint16(bytes, at + 4, (value / 2 ** 32) | 0);
};

/** For a few bytes a loop is faster than fill(). */
const zero = (bytes: Uint8Array, start: number, end: number): void => {
  for (let at = start; at < end; at++) bytes[at] = 0;
};

/** The hash by which a page of its own finds a name. It has no seed: a page goes from node to node as it is. */
export const nameHash = (bytes: Uint8Array, start: number, end: number): number =>
  orderHash(bytes, start, end, 0, 0);

/** Whether pages of this content find elements by name. */
const hasNames = (content: PageContent): boolean =>
  content !== PageContent.LIST && content !== PageContent.NODE;

/** Bytes of a string of `length` within a body. */
export const stringBytes = (length: number): number =>
  (length < SHORT_BYTES ? 1 : varintBytes(length + 1)) + length;

/** Writes bytes[start, end) as a string of a body; returns the offset behind it. */
export const writeString = (
  target: Uint8Array,
  at: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): number => {
  let textAt = at + 1;
  if (end - start < SHORT_BYTES) target[at] = end - start + 1;
  else textAt = writeVarint(target, at, end - start + 1);
  copyFewBytes(bytes, start, end, target, textAt);
  return textAt + end - start;
};

const scores = new Float64Array(1);
const scoreWords = new Int32Array(scores.buffer);

export const writeScore = (target: Uint8Array, at: number, score: number): number => {
  scores[0] = score;
  putWord(target, at, scoreWords[0]!);
  putWord(target, at + 4, scoreWords[1]!);
  return at + SCORE_BYTES;
};

export const scoreAt = (bytes: Uint8Array, at: number): number => {
  scoreWords[0] = wordAt(bytes, at);
  scoreWords[1] = wordAt(bytes, at + 4);
  return scores[0]!;
};

const hasExpiryAt = (bytes: Uint8Array, at: number): boolean =>
  bytes[at] === EXPIRY_MARK && bytes[at + 1] === 0;

/** The expiry of the field whose name ends at `at`; 0 if it has none. */
export const fieldExpiryAt = (bytes: Uint8Array, at: number): number =>
  hasExpiryAt(bytes, at) ? uint48At(bytes, at + 2) : 0;

/** Offset of the value of the field whose name ends at `at`. */
export const fieldValueAt = (bytes: Uint8Array, at: number): number =>
  hasExpiryAt(bytes, at) ? at + FIELD_EXPIRY_BYTES : at;

const fieldExpiry = Buffer.alloc(FIELD_EXPIRY_BYTES);

/** Writes the expiry behind a field's name, unless it is 0. Returns the offset of the value. */
export const writeFieldExpiry = (target: Uint8Array, at: number, expiry: number): number => {
  if (expiry === 0) return at;
  writeUint16(target, at, EXPIRY_MARK);
  writeUint48(target, at + 2, expiry);
  return at + FIELD_EXPIRY_BYTES;
};

/** Returns true if the string at `at` is cut. */
export const isCutAt = (bytes: Uint8Array, at: number): boolean =>
  bytes[at]! > EXPIRY_MARK && bytes[at + 1] === 0;

/** Writes a mark, and returns the offset after it. */
export const writeCutMark = (target: Uint8Array, at: number, mark: number): number => {
  writeUint16(target, at, mark);
  return at + MARK_BYTES;
};

/** Returns the offset of the length of the string at `at`: that is `at`, unless the string is cut. */
export const lengthOffsetAt = (bytes: Uint8Array, at: number): number => {
  if (!isCutAt(bytes, at)) return at;
  return at + MARK_BYTES + (bytes[at] === CutMark.MEMBER ? REFERENCE_BYTES : 0);
};

const stringEnd = (bytes: Uint8Array, at: number): number => {
  const first = bytes[at]!;
  if (first > SHORT_BYTES) return longStringEnd(bytes, lengthOffsetAt(bytes, at));
  return at + (first === 0 ? REFERENCE_BYTES : first);
};

const longStringEnd = (bytes: Uint8Array, at: number): number =>
  varintEnd(bytes, at) + readVarint(bytes, at) - 1;

const headerBytes = (encoding: number): number => HEADER_BYTES + (encoding >>> 7) * LINK_BYTES;

/** Offset behind the body at `at`. */
const bodyEnd = (bytes: Uint8Array, at: number, content: PageContent): number => {
  const end = stringEnd(bytes, at);
  if (content === PageContent.SORTED_SET) return end + SCORE_BYTES;
  return content === PageContent.HASH ? stringEnd(bytes, fieldValueAt(bytes, end)) : end;
};

export const NO_BYTES: Buffer = Buffer.alloc(0);
const compacted = Buffer.alloc(PAGE_BYTES_MAX);

export class Page {
  bytes: Uint8Array = NO_BYTES;
  #start = 0;
  content: PageContent = PageContent.LIST;
  encoding = 0;
  count = 0;
  #places = 0;
  #bodyBytes = 0;
  #unusedBytes = 0;
  /** Where the columns and the first body begin. */
  #hashes = 0;
  #offsets = 0;
  #bodies = 0;
  /** The string that readString() or find() has met: bytes[from, to). */
  from = 0;
  to = 0;
  /** The page has a reference in place of that string (long-strings.ts). */
  isReference = false;
  /** The changes since noteChanges(), after seal(). */
  readonly operations = new Operations();
  /** The body that the caller is writing for the last operation: its offset among the bodies, and its size or 0. */
  #openBody = 0;
  #openBodyBytes = 0;

  /** Begins to note changes if that `isUseful`, until another page is shown. */
  noteChanges(isUseful = true): void {
    this.operations.begin();
    this.operations.isComplete = isUseful;
    this.#openBodyBytes = 0;
  }

  /** Begins an operation that has `size` bytes after its numbers. Returns false if changes are not noted. */
  #note(operation: number, size: number): boolean {
    return this.operations.isComplete && this.operations.add(operation, size);
  }

  /** Notes the size of a body that the caller will write at `at`. */
  #noteBody(at: number, size: number): void {
    this.operations.addNumber(size);
    this.#openBody = at - this.#bodies;
    this.#openBodyBytes = size;
  }

  /** Called before any change: the last body has been written by now. */
  #endBody(): void {
    const size = this.#openBodyBytes;
    if (size === 0) return;
    const at = this.#bodies + this.#openBody;
    this.#openBodyBytes = 0;
    if (this.operations.isComplete) this.operations.addBytes(this.bytes, at, at + size);
  }

  /** Shows the page that begins at bytes[start]. Borrows the bytes. */
  open(bytes: Uint8Array, start: number): void {
    this.bytes = bytes;
    this.#start = start;
    this.operations.isComplete = false;
    this.content = bytes[start] as PageContent;
    this.encoding = bytes[start + 1]!;
    this.count = uint16At(bytes, start + 2);
    this.#places = uint16At(bytes, start + 4);
    this.#bodyBytes = uint16At(bytes, start + 6);
    this.#unusedBytes = uint16At(bytes, start + 8);
    this.#layOut();
  }

  /** Begins an empty page at bytes[start], which has room for PAGE_BYTES_MAX. */
  begin(content: PageContent, bytes: Uint8Array, start: number): void {
    this.bytes = bytes;
    this.#start = start;
    this.operations.isComplete = false;
    this.content = content;
    this.encoding = this.count = this.#places = this.#bodyBytes = this.#unusedBytes = 0;
    this.#layOut();
  }

  #layOut(): void {
    this.#hashes = this.#start + headerBytes(this.encoding);
    this.#offsets = this.#hashes + (hasNames(this.content) ? this.#places : 0);
    this.#bodies = this.#offsets + 2 * this.#places;
  }

  /** Where the page begins in `bytes`. */
  get start(): number {
    return this.#start;
  }

  /** Bytes of the whole page. */
  get length(): number {
    return this.#bodies + this.#bodyBytes - this.#start;
  }

  /** The page in which this one continues; 0 if there is none. */
  get next(): number {
    return this.encoding < LINKED ? 0 : wordAt(this.bytes, this.#start + HEADER_BYTES);
  }

  /** Returns true if the page has a link, or may grow by one. */
  get canLink(): boolean {
    return this.encoding >= LINKED || this.length + LINK_BYTES <= PAGE_BYTES_MAX;
  }

  /** Sets `next`. The page may move to other memory. REQUIRES: canLink. */
  link(next: number): void {
    this.operations.isComplete = false;
    if (this.encoding < LINKED) {
      const { bytes, length } = this;
      const start = this.#start;
      if (start + length + LINK_BYTES > bytes.length) {
        this.bytes = Buffer.alloc(length + LINK_BYTES);
        this.#start = 0;
      }
      this.encoding |= LINKED;
      this.#layOut();
      copyBytes(bytes, start + HEADER_BYTES, start + length, this.bytes, this.#hashes);
    }
    putWord(this.bytes, this.#start + HEADER_BYTES, next);
  }

  /** Sets EncodingFlag bits. */
  addEncoding(flags: number): void {
    if ((this.encoding & flags) === flags) return;
    this.#endBody();
    this.encoding |= flags & ~LINKED;
    if (this.#note(PatchOp.ENCODING, 0)) this.operations.addByte(flags);
  }

  /** Writes four bytes at bytes[at], within a body. */
  setWord(at: number, word: number): void {
    this.#endBody();
    if (this.operations.isComplete)
      this.operations.addWord(at - this.#start, word, wordAt(this.bytes, at));
    putWord(this.bytes, at, word);
  }

  /** Changes the expiry that follows a field's name at bytes[at]. REQUIRES: there is one, and `expiry` is not 0. */
  setFieldExpiry(at: number, expiry: number): void {
    writeFieldExpiry(fieldExpiry, 0, expiry);
    this.setWord(at, wordAt(fieldExpiry, 0));
    this.setWord(at + 4, wordAt(fieldExpiry, 4));
  }

  /** Writes a score at bytes[at], within a body. */
  setScore(at: number, score: number): void {
    scores[0] = score;
    if (scoreWords[0] !== wordAt(this.bytes, at)) this.setWord(at, scoreWords[0]!);
    this.setWord(at + 4, scoreWords[1]!);
  }

  /** Where the body of an element begins. */
  bodyAt(index: number): number {
    return this.#bodies + uint16At(this.bytes, this.#offsets + (index << 1));
  }

  /** Offset behind the body of an element. */
  bodyEndAt(index: number): number {
    return bodyEnd(this.bytes, this.bodyAt(index), this.content);
  }

  /** Sets [from, to) to the string at `at`, or to the start that a cut one has, and returns the offset behind it. */
  readString(at: number): number {
    const first = this.bytes[at]!;
    this.isReference = first === 0;
    if (first === 0 || first > SHORT_BYTES) return this.#readLongString(at);
    this.from = at + 1;
    this.to = at + first;
    return at + first;
  }

  #readLongString(at: number): number {
    this.from = this.isReference ? at : varintEnd(this.bytes, lengthOffsetAt(this.bytes, at));
    this.to = stringEnd(this.bytes, at);
    return this.to;
  }

  /** Returns as much of the hash of an element's name as insert() needs. */
  storedHashAt(index: number): number {
    return this.bytes[this.#hashes + index]! << 24;
  }

  /** Whether the name of an element may have this hash. */
  mayHaveHash(index: number, hash: number): boolean {
    return this.bytes[this.#hashes + index] === hash >>> 24;
  }

  /**
   * Index of the element with the name bytes[start, end), whose nameHash() is `hash`; −1: there is none. [from, to) is the
   * name then. Passes over references. REQUIRES: no list.
   */
  find(bytes: Uint8Array, start: number, end: number, hash: number): number {
    const mine = this.bytes;
    const wanted = hash >>> 24;
    const first = this.#hashes;
    const last = first + this.count;
    const length = end - start;
    for (let at = first; at < last; at++) {
      if (mine[at] !== wanted) continue;
      const index = at - first;
      this.readString(this.bodyAt(index));
      if (this.to - this.from !== length || this.isReference) continue;
      if (equalBytes(mine, this.from, bytes, start, length)) return index;
    }
    return -1;
  }

  /**
   * Makes room for an element at `place`, whose body has `size` bytes, and returns where the caller writes the body; NO_ROOM:
   * nothing has changed. `hash`: of its name; lists have none.
   */
  insert(place: number, size: number, hash: number): number {
    const index = place | 0;
    const morePlaces = this.count === this.#places ? this.#morePlaces(size) : 0;
    if (!this.#hasRoom(size, morePlaces)) return NO_ROOM;
    this.#endBody();
    if (morePlaces > 0) this.#addPlaces(morePlaces);
    const { bytes } = this;
    const moved = this.count - index;
    if (hasNames(this.content)) {
      const at = this.#hashes + index;
      if (moved > 0) bytes.copyWithin(at + 1, at, at + moved);
      bytes[at] = hash >>> 24;
    }
    const at = this.#offsets + 2 * index;
    if (moved > 0) bytes.copyWithin(at + 2, at, at + 2 * moved);
    writeUint16(bytes, at, this.#bodyBytes);
    this.count++;
    const bodyAt = this.#append(size);
    if (!this.#note(PatchOp.INSERT, size)) return bodyAt;
    this.operations.addNumber(index);
    this.operations.addByte(hash >>> 24);
    this.#noteBody(bodyAt, size);
    return bodyAt;
  }

  /** Gives the element another body of `size` bytes, as insert(); the name must stay. One that is no longer always fits. */
  rewrite(index: number, size: number): number {
    this.#endBody();
    const at = this.#placeBody(index, size);
    if (at === NO_ROOM || !this.#note(PatchOp.REWRITE, size)) return at;
    this.operations.addNumber(index);
    this.#noteBody(at, size);
    return at;
  }

  #placeBody(index: number, size: number): number {
    const old = this.bodyAt(index);
    const oldSize = bodyEnd(this.bytes, old, this.content) - old;
    if (size <= oldSize) {
      this.#unusedBytes += oldSize - size;
      return old;
    }
    if (!this.#hasRoom(size, 0)) return NO_ROOM;
    this.#unusedBytes += oldSize;
    writeUint16(this.bytes, this.#offsets + 2 * index, this.#bodyBytes);
    return this.#append(size);
  }

  /** Removes elements [first, first + length). */
  remove(first: number, length: number): void {
    const index = first | 0;
    const count = length | 0;
    this.#noteIndexes(PatchOp.REMOVE, index, count);
    const { bytes } = this;
    for (let i = index; i < index + count; i++) {
      const at = this.bodyAt(i);
      this.#unusedBytes += bodyEnd(bytes, at, this.content) - at;
    }
    if (hasNames(this.content)) this.#close(this.#hashes + index, count, this.#hashes + this.count);
    this.#close(this.#offsets + 2 * index, 2 * count, this.#offsets + 2 * this.count);
    this.count -= count;
  }

  #noteIndexes(operation: number, one: number, other: number): void {
    this.#endBody();
    if (!this.#note(operation, 0)) return;
    this.operations.addNumber(one);
    this.operations.addNumber(other);
  }

  /** Removes `length` bytes at `at` from the column that ends at `end`. */
  #close(at: number, length: number, end: number): void {
    const { bytes } = this;
    if (at + length < end) bytes.copyWithin(at, at + length, end);
    zero(bytes, end - length, end);
  }

  /** Moves the element at `from` to `to`, between the others. */
  move(from: number, to: number): void {
    this.#noteIndexes(PatchOp.MOVE, from, to);
    const { bytes } = this;
    const hash = bytes[this.#hashes + from]!;
    const offset = uint16At(bytes, this.#offsets + 2 * from);
    const step = from < to ? 1 : -1;
    for (let i = from; i !== to; i += step) {
      bytes[this.#hashes + i] = bytes[this.#hashes + i + step]!;
      const at = this.#offsets + 2 * i;
      writeUint16(bytes, at, uint16At(bytes, at + 2 * step));
    }
    bytes[this.#hashes + to] = hash;
    writeUint16(bytes, this.#offsets + 2 * to, offset);
  }

  #hasRoom(size: number, morePlaces: number): boolean {
    const room = Math.min(PAGE_BYTES_MAX, this.bytes.length - this.#start);
    return this.length + size + this.#placeBytes * morePlaces <= room;
  }

  get #placeBytes(): number {
    return hasNames(this.content) ? 3 : 2;
  }

  /**
   * A quarter more, so that a growing page does not move its bodies with each fourth element. A nearly full page gets the fewest:
   * so all elements of one page fit another.
   */
  #morePlaces(size: number): number {
    const more = Math.max(PLACES, (this.#places >>> 2) & ~(PLACES - 1));
    return this.length + size + this.#placeBytes * more <= PAGE_BYTES_MAX ? more : PLACES;
  }

  #append(size: number): number {
    const at = this.#bodies + this.#bodyBytes;
    this.#bodyBytes += size | 0;
    return at;
  }

  /** Makes the columns for `count` elements at once. REQUIRES: the page has just begun. */
  reserve(count: number): void {
    this.#addPlaces((count + PLACES - 1) & ~(PLACES - 1));
  }

  #addPlaces(count: number): void {
    const { bytes } = this;
    const offsets = this.#offsets;
    const bodies = this.#bodies;
    this.#places += count;
    this.#layOut();
    copyBytes(bytes, bodies, bodies + this.#bodyBytes, bytes, this.#bodies);
    copyBytes(bytes, offsets, offsets + 2 * this.count, bytes, this.#offsets);
    this.#zeroFreePlaces();
  }

  #zeroFreePlaces(): void {
    zero(this.bytes, this.#hashes + this.count, this.#offsets);
    zero(this.bytes, this.#offsets + 2 * this.count, this.#bodies);
  }

  /** Writes the header: the page is bytes[start, start + length) then. */
  seal(): void {
    this.#endBody();
    const { bytes } = this;
    const start = this.#start;
    bytes[start] = this.content;
    bytes[start + 1] = this.encoding;
    writeUint16(bytes, start + 2, this.count);
    writeUint16(bytes, start + 4, this.#places);
    writeUint16(bytes, start + 6, this.#bodyBytes);
    writeUint16(bytes, start + 8, this.#unusedBytes);
    writeUint16(bytes, start + 10, 0);
  }

  /** Whether a copy without what is unused is worth its while. */
  get isSparse(): boolean {
    return this.#unusedBytes > UNUSED_BYTES_FREE
      ? this.#unusedBytes * 4 > this.#bodyBytes
      : this.count === 0;
  }

  /** Copies the page to target[start…], and shows it there from then on. */
  moveTo(target: Uint8Array, start: number): void {
    copyBytes(this.bytes, this.#start, this.#start + this.length, target, start);
    this.bytes = target;
    this.#start = start;
    this.#layOut();
  }

  /** Bytes of the page after compact(). */
  get compactLength(): number {
    const places = (this.count + PLACES - 1) & ~(PLACES - 1);
    return this.length - this.#unusedBytes - this.#placeBytes * (this.#places - places);
  }

  /**
   * Prepares an edit of `base`, from which this page was copied. If the columns have grown, the old bodies have moved. An edit can
   * move only the end of a value, so the new bodies are put in front of them. Returns the length of that end, or 0.
   */
  endWithBodiesOf(base: Page): number {
    const oldBytes = base.#bodyBytes;
    const addedBytes = this.#bodyBytes - oldBytes;
    if (this.#places <= base.#places || addedBytes < 0) return 0;
    const { bytes } = this;
    const bodies = this.#bodies;
    this.operations.isComplete = false;
    // A body that begins before the cut has to end there.
    for (let index = 0; index < this.count; index++)
      if (this.bodyAt(index) < bodies + oldBytes && this.bodyEndAt(index) > bodies + oldBytes)
        return 0;
    copyBytes(bytes, bodies + oldBytes, bodies + this.#bodyBytes, compacted, 0);
    bytes.copyWithin(bodies + addedBytes, bodies, bodies + oldBytes);
    copyBytes(compacted, 0, addedBytes, bytes, bodies);
    for (let at = this.#offsets; at < this.#offsets + 2 * this.count; at += 2) {
      const offset = uint16At(bytes, at);
      writeUint16(bytes, at, offset < oldBytes ? offset + addedBytes : offset - oldBytes);
    }
    return oldBytes;
  }

  /** Drops the unused bytes. */
  compact(): void {
    const { bytes } = this;
    const start = this.#start;
    this.rebuildIn(compacted);
    this.moveTo(bytes, start);
  }

  /** Makes a page of the same elements without unused bytes at the start of `target`, and shows it from then on. */
  rebuildIn(target: Buffer): void {
    this.#endBody();
    this.#note(PatchOp.COMPACT, 0);
    const { bytes, content, next } = this;
    const hashes = this.#hashes;
    const offsets = this.#offsets;
    const bodies = this.#bodies;
    this.bytes = target;
    this.#start = 0;
    this.#places = (this.count + PLACES - 1) & ~(PLACES - 1);
    this.#bodyBytes = this.#unusedBytes = 0;
    this.#layOut();
    if (this.encoding >= LINKED) putWord(target, HEADER_BYTES, next);
    if (hasNames(content)) copyBytes(bytes, hashes, hashes + this.count, target, this.#hashes);
    this.#zeroFreePlaces();
    // Bodies that follow each other are copied together: bytes[from, to) to `runAt`.
    let from = 0;
    let to = 0;
    let runAt = 0;
    for (let index = 0; index < this.count; index++) {
      const at = bodies + uint16At(bytes, offsets + 2 * index);
      if (at !== to) {
        if (from < to) copyFewBytes(bytes, from, to, target, runAt);
        from = at;
        runAt = this.#bodies + this.#bodyBytes;
      }
      to = bodyEnd(bytes, at, content);
      writeUint16(target, this.#offsets + 2 * index, this.#bodyBytes);
      this.#bodyBytes += to - at;
    }
    copyBytes(bytes, from, to, target, runAt);
  }
}

/** An element of a page. The object is used again by the next call that returns one. */
export interface PagePlace {
  page: Page;
  index: number;
}

/** What is wrong with the page bytes[start, end); undefined: nothing. Only a hashed page may be empty or linked. */
export const pageProblem = (
  bytes: Uint8Array,
  start: number,
  end: number,
  isHashed = false,
): string | undefined => {
  const length = end - start;
  if (length < HEADER_BYTES || length > PAGE_BYTES_MAX)
    return "a collection of an impossible length";
  const content = bytes[start]!;
  if (!(Object.values(PageContent) as number[]).includes(content))
    return "a collection of no known type";
  const [count, places] = [uint16At(bytes, start + 2), uint16At(bytes, start + 4)];
  const bodyBytes = uint16At(bytes, start + 6);
  const columns = places * (hasNames(content as PageContent) ? 3 : 2);
  const header = headerBytes(bytes[start + 1]!);
  const isPlain = count > 0 && header === HEADER_BYTES;
  if (!(isPlain || isHashed) || count > places || header + columns + bodyBytes > length)
    return "a collection whose lengths do not fit";
  const bodies = start + header + columns;
  const offsets = bodies - 2 * places;
  for (let index = 0; index < count; index++) {
    const at = bodies + uint16At(bytes, offsets + 2 * index);
    if (at >= end || bodyEnd(bytes, at, content as PageContent) > end)
      return "a collection with an element outside of it";
  }
  return undefined;
};
