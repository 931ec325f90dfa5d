/**
 * Lists of codes. A list is a head and a chain of pages, each a part; all pages but the last are full.
 *
 *     head   last page, or 0 (u32) │ length of its parent, or 0 once that split has succeeded (u32) │ centre
 *     page   head (u32) │ previous page, or 0 (u32) │ entries in this page and all before it (u32) │ blocks of codes
 *
 * So an append changes one page, as a rule. A removal fills its hole with the last entry. Entries therefore move only towards
 * the front, and a reader that walks there over several units misses none.
 *
 * Parts get their numbers from a counter that wraps after 10⁹. So a number that such a reader holds names the same part or none.
 */
import { putWord, wordAt } from "../../base/bytes/bytes.ts";
import { CodeBlocks, codeBytesOf, codeOf } from "./codes.ts";
import { DAMAGED_FIELD, type FieldParts, linked, PartNumber, resized } from "./field-parts.ts";
import { Block } from "./kernel-source.ts";
import type { Point } from "./points.ts";

const Head = { LAST_PAGE_AT: 0, PARENT_LENGTH_AT: 4, CENTRE_AT: 8 } as const;
const Page = { LIST_AT: 0, PREVIOUS_AT: 4, END_AT: 8, BLOCKS_AT: 12 } as const;
/** A page of this length can become an image (docs/internals/images.md). */
const PAGE_BYTES = 4096;

export interface ListHead {
  readonly lastPage: number;
  readonly parentLength: number;
  /** Valid until the next use of a part. */
  readonly centre: Point;
}

export interface ListPage {
  readonly number: number;
  readonly list: number;
  readonly previous: number;
  /** The number of entries in this page and all before it. */
  readonly end: number;
  readonly count: number;
  /** Valid until the next use of a part. */
  readonly codes: CodeBlocks;
}

export function idsOf({ count, codes }: ListPage): number[] {
  const ids = [];
  for (let index = 0; index < count; index++) ids.push(codes.idAt(index));
  return ids;
}

export class ListPages {
  readonly pointBytes: number;
  /** The length of the blocks of a full page. */
  readonly blocksBytesMax: number;
  readonly #parts: FieldParts;
  readonly #headBytes: number;
  readonly #codeBytes: number;
  readonly #pageEntries: number;

  constructor(parts: FieldParts, pointBytes: number) {
    this.#parts = parts;
    this.#headBytes = Head.CENTRE_AT + pointBytes;
    this.#codeBytes = codeBytesOf(pointBytes);
    const blockCount = Math.floor(PAGE_BYTES / (Block.ENTRIES * this.#codeBytes));
    this.#pageEntries = Block.ENTRIES * Math.max(1, blockCount);
    this.pointBytes = pointBytes;
    this.blocksBytesMax = this.#pageEntries * this.#codeBytes;
  }

  head(list: number): ListHead | undefined {
    const bytes = this.#parts.read(list);
    if (bytes === undefined) return undefined;
    if (bytes.length !== this.#headBytes) throw DAMAGED_FIELD;
    return {
      lastPage: wordAt(bytes, Head.LAST_PAGE_AT),
      parentLength: wordAt(bytes, Head.PARENT_LENGTH_AT),
      centre: bytes.subarray(Head.CENTRE_AT),
    };
  }

  page(number: number): ListPage | undefined {
    const bytes = number === 0 ? undefined : this.#parts.read(number);
    if (bytes === undefined) return undefined;
    const end = wordAt(bytes, Page.END_AT);
    const count = ((end - 1) % this.#pageEntries) + 1;
    if (bytes.length !== this.#pageBytesOf(count)) throw DAMAGED_FIELD;
    return {
      number,
      list: wordAt(bytes, Page.LIST_AT),
      previous: wordAt(bytes, Page.PREVIOUS_AT),
      end,
      count,
      codes: new CodeBlocks(bytes, Page.BLOCKS_AT, this.#codeBytes),
    };
  }

  /** Returns undefined if the list is empty. */
  lastPage(list: number): ListPage | undefined {
    const { lastPage } = linked(this.head(list));
    return lastPage === 0 ? undefined : linked(this.page(lastPage));
  }

  pageBefore({ previous, end, count }: ListPage): ListPage | undefined {
    const page = this.page(previous);
    if ((page?.end ?? 0) !== end - count) throw DAMAGED_FIELD;
    return page;
  }

  /** Yields the pages from the last to the first. */
  *pagesOf(list: number): Generator<ListPage> {
    for (let page = this.lastPage(list); page !== undefined; page = this.pageBefore(page))
      yield page;
  }

  lengthOf(list: number): number {
    return this.lastPage(list)?.end ?? 0;
  }

  /** Writes the head of an empty list. Returns its number. */
  create(centre: Point, parentLength: number, list = this.#takeNumber(true)): number {
    const bytes = resized(undefined, this.#headBytes);
    putWord(bytes, Head.PARENT_LENGTH_AT, parentLength);
    bytes.set(centre, Head.CENTRE_AT);
    this.#parts.write(list, bytes);
    return list;
  }

  forgetParent(list: number): void {
    this.#changeHead(list, Head.PARENT_LENGTH_AT, 0);
  }

  /** Returns the page of the new entry, and the new length of the list. */
  append(list: number, id: number, point: Point): { page: number; length: number } {
    const { lastPage, centre } = linked(this.head(list));
    const code = codeOf(id, point, centre);
    const last = lastPage === 0 ? undefined : linked(this.page(lastPage));
    const end = last?.end ?? 0;
    const index = end % this.#pageEntries;
    const isNew = index === 0;
    const page = isNew ? this.#takeNumber(false) : lastPage;
    const bytes = resized(isNew ? undefined : last!.codes.bytes, this.#pageBytesOf(index + 1));
    putWord(bytes, Page.LIST_AT, list);
    if (isNew) putWord(bytes, Page.PREVIOUS_AT, lastPage);
    putWord(bytes, Page.END_AT, end + 1);
    this.#writeCode(page, bytes, index, code);
    if (isNew) this.#changeHead(list, Head.LAST_PAGE_AT, page);
    return { page, length: end + 1 };
  }

  /** Removes an entry of a page that was just read. Returns the id of the list's last entry, which takes its place. */
  remove(page: ListPage, id: number): number {
    const index = idsOf(page).indexOf(id);
    if (index < 0) throw DAMAGED_FIELD;
    const last = linked(this.lastPage(page.list));
    const lastId = last.codes.idAt(last.count - 1);
    const code = last.codes.codeAt(last.count - 1);
    this.shorten(last, 1);
    if (lastId === id) return id;
    const old = linked(this.#parts.read(page.number));
    this.#writeCode(page.number, resized(old, old.length), index, code);
    return lastId;
  }

  /** Removes the last entries of a list's last page. */
  shorten({ number, list, previous, end, count }: ListPage, removedCount: number): void {
    if (removedCount === count) {
      this.#parts.remove(number);
      this.#changeHead(list, Head.LAST_PAGE_AT, previous);
      return;
    }
    const bytes = resized(this.#parts.read(number), this.#pageBytesOf(count - removedCount));
    putWord(bytes, Page.END_AT, end - removedCount);
    this.#parts.write(number, bytes);
  }

  #writeCode(page: number, bytes: Uint8Array, index: number, code: Uint8Array): void {
    new CodeBlocks(bytes, Page.BLOCKS_AT, this.#codeBytes).put(index, code);
    this.#parts.write(page, bytes);
  }

  #changeHead(list: number, at: number, word: number): void {
    const bytes = resized(this.#parts.read(list), this.#headBytes);
    putWord(bytes, at, word);
    this.#parts.write(list, bytes);
  }

  #pageBytesOf(count: number): number {
    return Page.BLOCKS_AT + Math.ceil(count / Block.ENTRIES) * Block.ENTRIES * this.#codeBytes;
  }

  #takeNumber(isHead: boolean): number {
    const given = this.#parts.takeNumber(isHead);
    if (given !== undefined) return given;
    const { COUNTER, LISTS, LISTS_END } = PartNumber;
    let number = this.#parts.readWords(COUNTER)[0] ?? LISTS_END;
    do number = number + 1 < LISTS_END ? number + 1 : LISTS;
    while (this.#parts.read(number) !== undefined);
    this.#parts.writeWords(COUNTER, [number]);
    return number;
  }
}
