/**
 * Writes the pages of a new large collection from elements that come in the pages' order, each page once. Inserting a million
 * members one by one would log a page for each. The formats are those of store/collections.
 */

import { bufferOf, copyBytes, copyFewBytes } from "../../base/bytes/bytes.ts";
import { writeVarint } from "../../base/bytes/varint.ts";
import { giveBuffer, takeBuffer } from "../../base/memory/buffer-pool.ts";
import { CHUNK_BYTES } from "../../base/record/record.ts";
import { TIME_BYTES } from "../types/collections/field-expiries.ts";
import { CONTINUED_BYTES, NAME_BYTES_MAX, reverseBits } from "../types/collections/hashed-pages.ts";
import { INLINE_BYTES_MAX, STRINGS_BASE } from "../types/collections/long-strings.ts";
import {
  beginCutElement,
  cutElementBytes,
  entryBytes,
  LEAF_BYTES,
  NO_KEY,
  ORDERED_BASE,
  writeEntry,
} from "../types/collections/ordered-pages.ts";
import {
  FIELD_EXPIRY_BYTES,
  NO_BYTES,
  NO_ROOM,
  PAGE_BYTES_MAX,
  Page,
  PageContent,
  REFERENCE_BYTES,
  SCORE_BYTES,
  stringBytes,
  writeFieldExpiry,
  writeScore,
  writeString,
} from "../types/collections/page.ts";
import { TOO_LONG } from "../types/collections/parts.ts";
import type { Root } from "../types/collections/root.ts";
import { HELD_BYTES } from "../types/collections/sorted-set.ts";
import type { JobElement } from "./element.ts";
import type { StagedParts } from "./staged-parts.ts";

const LINK_BYTES = 4;
const PIECE_BYTES = CHUNK_BYTES - 64;
/** Pages are not filled to the size at which they are split: the first inserts find room. */
const ORDERED_BYTES = LEAF_BYTES - (LEAF_BYTES >> 3);
const HASHED_BODY_BYTES = 224;
/** Longer elements have a page each on average, so that no page overflows. */
const LONG_BODY_BYTES = 512;
/** Bytes of an element in the columns of a page. */
export const COLUMN_BYTES = 3;

/** A page that is being filled. */
class OpenPage {
  readonly page = new Page();
  readonly bytes = takeBuffer(PAGE_BYTES_MAX);
  /** In a tree: the elements in or below the page, and their least key. */
  below = 0;
  key = NO_KEY;

  constructor(content: PageContent) {
    this.page.begin(content, this.bytes, 0);
  }

  /** Appends an element. Returns where the caller writes its body. */
  append(size: number, hash: number): number {
    const at = this.page.insert(this.page.count, size, hash);
    if (at === NO_ROOM) throw TOO_LONG;
    return at;
  }

  /** Stages the page, and begins the next one. */
  close(parts: StagedParts, number: number): void {
    const { page, bytes } = this;
    page.seal();
    parts.add(number, bytes, 0, page.length);
    page.begin(page.content, bytes, 0);
    this.below = 0;
  }
}

/** Bytes that a page holds of a string. */
const storedBytes = (length: number, inlineMax = INLINE_BYTES_MAX): number =>
  length > inlineMax ? REFERENCE_BYTES : stringBytes(length);

/** Bytes of the element's body in a hashed page. */
export function hashedBodyBytes(content: PageContent, element: JobElement): number {
  const nameBytes = storedBytes(element.to - element.from, NAME_BYTES_MAX);
  if (content === PageContent.SET) return nameBytes;
  if (content === PageContent.SORTED_SET) return nameBytes + SCORE_BYTES;
  const expiryBytes = element.score === 0 ? 0 : FIELD_EXPIRY_BYTES;
  return nameBytes + expiryBytes + storedBytes(element.valueTo - element.valueFrom);
}

abstract class PageWriter {
  protected readonly parts: StagedParts;
  protected readonly root: Root;
  #piece: Buffer | undefined = undefined;

  /** Keeps the fields of `root` that describe its pages. */
  constructor(parts: StagedParts, root: Root) {
    this.parts = parts;
    this.root = root;
  }

  /** Writes bytes[from, to) at target[at], or a reference to records of their own. */
  protected writeStored(target: Buffer, at: number, bytes: Uint8Array, from: number, to: number) {
    if (to - from <= INLINE_BYTES_MAX) writeString(target, at, bytes, from, to);
    else this.writeLong(target, at, bytes, from, to);
  }

  /** Stages bytes[from, to) as a long string, and writes the reference at target[at]. Returns the offset behind it. */
  protected writeLong(target: Buffer, at: number, bytes: Uint8Array, from: number, to: number) {
    const { strings } = this.root;
    this.#piece ??= Buffer.alloc(CHUNK_BYTES);
    target[at] = 0;
    target.writeUIntLE(to - from, at + 1, 6);
    target.writeUInt32LE(strings.given + 1, at + 7);
    for (let start = from; start < to; start += PIECE_BYTES) {
      const end = Math.min(to, start + PIECE_BYTES);
      const number = ++strings.given;
      this.#piece.writeUInt32LE(end === to ? 0 : number + 1);
      copyBytes(bytes, start, end, this.#piece, LINK_BYTES);
      this.parts.add(STRINGS_BASE + number, this.#piece, 0, LINK_BYTES + end - start);
    }
    return target.writeUInt32LE(strings.given, at + 11);
  }
}

/** Takes elements in the order of DistinctNames. */
export class HashedWriter extends PageWriter {
  readonly #open: OpenPage;
  /** Orders that one page has. A page whose counterpart has not been split off has twice as many. */
  readonly #span: number;
  /** The open page has the orders [start, end). */
  #start = 0;
  #end = 0;
  /** Where the open page has the last name, or its reference. */
  #nameStart = 0;
  #nameEnd = 0;

  /** `bodyBytes`: the sum of hashedBodyBytes() over all root.count elements. */
  constructor(parts: StagedParts, root: Root, bodyBytes: number) {
    super(parts, root);
    const wanted = Math.ceil((bodyBytes + COLUMN_BYTES * root.count) / HASHED_BODY_BYTES);
    const elementsMin = bodyBytes > root.count * LONG_BODY_BYTES ? 1 : 2;
    root.hashed.pageCount = Math.min(wanted, Math.ceil(root.count / elementsMin));
    this.#span = 2 ** Math.clz32(root.hashed.pageCount - 1);
    this.#open = new OpenPage(root.content);
    this.#beginPage();
  }

  #beginPage(): void {
    this.#start = this.#end;
    this.#end += this.#span;
    if (reverseBits(this.#end) >= this.root.hashed.pageCount) this.#end += this.#span;
  }

  #closePage(): void {
    this.root.hashed.bytes += this.#open.page.length;
    this.#open.close(this.parts, reverseBits(this.#start));
    this.#beginPage();
  }

  /** Stages the open page as a later one of its chain. */
  #continuePage(): void {
    const link = ++this.root.ordered.given;
    this.root.hashed.bytes += this.#open.page.length;
    this.#open.close(this.parts, ORDERED_BASE + link);
    this.#open.page.link(link);
  }

  /** Returns the reference to the element's name, until the next call. It is empty if the page holds the name. */
  add(element: JobElement): Uint8Array {
    while (element.order >= this.#end) this.#closePage();
    const { content } = this.root;
    const { bytes, page } = this.#open;
    const size = hashedBodyBytes(content, element);
    if (page.length > CONTINUED_BYTES) this.#continuePage();
    const start = this.#open.append(size, reverseBits(element.order));
    const { from, to } = element;
    const at =
      to - from > NAME_BYTES_MAX
        ? this.writeLong(bytes, start, element.bytes, from, to)
        : writeString(bytes, start, element.bytes, from, to);
    if (content === PageContent.SORTED_SET) writeScore(bytes, at, element.score);
    if (content === PageContent.HASH) {
      const valueAt = writeFieldExpiry(bytes, at, element.score);
      this.writeStored(bytes, valueAt, element.valueBytes, element.valueFrom, element.valueTo);
    }
    this.#nameStart = start;
    this.#nameEnd = at;
    return to - from > NAME_BYTES_MAX ? bytes.subarray(start, at) : NO_BYTES;
  }

  /** Gives the element that was added last its name as the page holds it, and no value. Valid until the next add(). */
  showStoredName(element: JobElement): JobElement {
    const { bytes } = this.#open;
    return element.setName(bytes, this.#nameStart, this.#nameEnd).setValue(bytes, 0, 0);
  }

  finish(): void {
    while (this.#start < 2 ** 32) this.#closePage();
    giveBuffer(this.#open.bytes);
  }
}

/** Takes the elements of a list or sorted set in their order, and builds the tree from its leaves up. */
export class OrderedWriter extends PageWriter {
  /** The last page of each level, the leaf first. */
  readonly #levels = [new OpenPage(PageContent.LIST)];

  addToList({ bytes, from, to }: JobElement): void {
    const at = this.#append(0, storedBytes(to - from), 1);
    this.writeStored(this.#levels[0]!.bytes, at, bytes, from, to);
  }

  /** The element's order is its score, and its value what HashedWriter.add() has returned. */
  addToSortedSet({ bytes, from, to, order, valueBytes, valueFrom, valueTo }: JobElement): void {
    const leaf = this.#levels[0]!;
    const isCut = valueTo > valueFrom;
    const end = isCut ? from + HELD_BYTES : to;
    const length = SCORE_BYTES + end - from;
    let at = this.#append(0, isCut ? cutElementBytes(length) : stringBytes(length), 1);
    if (isCut) at = beginCutElement(leaf.bytes, at, valueBytes.subarray(valueFrom, valueTo));
    at = writeVarint(leaf.bytes, at, length + 1);
    leaf.bytes.writeDoubleBE(order, at);
    if (order >= 0) leaf.bytes[at]! |= 0x80;
    else for (let i = at; i < at + SCORE_BYTES; i++) leaf.bytes[i]! ^= 0xff;
    copyFewBytes(bytes, from, end, leaf.bytes, at + SCORE_BYTES);
    if (leaf.below === 1) leaf.key = { bytes: bufferOf(leaf.bytes, at, at + length), isCut };
  }

  /** The element's order is the expiry of a field, and its name is from HashedWriter.showStoredName(). */
  addToExpiries({ bytes, from, to, order }: JobElement): void {
    const leaf = this.#levels[0]!;
    const length = TIME_BYTES + to - from;
    const at = writeVarint(leaf.bytes, this.#append(0, stringBytes(length), 1), length + 1);
    copyBytes(bytes, from, to, leaf.bytes, leaf.bytes.writeUIntBE(order, at, TIME_BYTES));
    if (leaf.below === 1) leaf.key = { bytes: bufferOf(leaf.bytes, at, at + length), isCut: false };
  }

  /** Appends a body that stands for `count` elements. Returns where the caller writes it. */
  #append(level: number, size: number, count: number): number {
    this.#levels[level] ??= new OpenPage(PageContent.NODE);
    const open = this.#levels[level];
    const countMin = level === 0 ? 1 : 2;
    if (open.page.count >= countMin && open.page.length + size > ORDERED_BYTES) this.#close(level);
    open.below += count;
    return open.append(size, 0);
  }

  /** Stages the last page of a level, and enters it in the level above. */
  #close(level: number): void {
    const { below, key } = this.#levels[level]!;
    const number = this.#stage(level);
    const at = this.#append(level + 1, entryBytes(key), below);
    const node = this.#levels[level + 1]!;
    writeEntry(node.bytes, at, number, below, key);
    if (node.page.count === 1) node.key = key;
  }

  #stage(level: number): number {
    const number = ++this.root.ordered.given;
    this.#levels[level]!.close(this.parts, ORDERED_BASE + number);
    return number;
  }

  /** REQUIRES: an element has been added. */
  finish(): void {
    for (let level = 0; level < this.#levels.length - 1; level++) this.#close(level);
    this.root.ordered.top = this.#stage(this.#levels.length - 1);
    for (const { bytes } of this.#levels) giveBuffer(bytes);
  }
}
