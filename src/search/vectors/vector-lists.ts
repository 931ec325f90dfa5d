/**
 * The approximate index of a field. After every unit, each vector has its code in exactly one list (list-pages.ts).
 *
 *     DIRECTORY   a list whose entries are the centres of all other lists
 *     PLACES      for 64 documents a part: the page with each one's code, or 0 (u32)
 *     HEADER      the closed list, or 0 │ its two heirs, or 0 │ the lists that are due (u32 each)
 *
 * A write only notes that a list is due. list-sweep.ts splits or joins it.
 */

import { copyOf, putWord, wordAt } from "../../base/bytes/bytes.ts";
import { type FieldParts, linked, PartNumber, resized } from "./field-parts.ts";
import { ListCache } from "./list-cache.ts";
import { idsOf, ListPages } from "./list-pages.ts";
import { NearestLists } from "./nearest-lists.ts";
import type { Point } from "./points.ts";
import type { Slabs } from "./slabs.ts";

const { DIRECTORY, HEADER, PLACES } = PartNumber;
const PLACES_OF_PART = 64;
/** A list that finds no room among these is noted at its next change. */
const DUE_MAX = 1024;
/** A list is short below this share of the greatest length. */
const SHORT_SHARE = 1 / 8;
/** A split has failed if an heir has about the length of its parent, as with equal vectors. The next attempt waits for growth. */
const FAILED_SHARE = 0.95;
const RETRY_GROWTH = 1.5;
const JOURNAL_LENGTH = 8192;

export interface ListsHeader {
  /** The list that is being emptied, or 0. It takes no entries, but searches read it. */
  readonly closed: number;
  /** The two lists that replace it in a split; none in a join. */
  readonly heirs: readonly number[];
  /** Lists that may be too long or too short. */
  readonly due: readonly number[];
}

/** The documents that have changed their list lately, in memory. An entry of an aborted unit only costs a search one distance. */
class MoveJournal {
  readonly #documents: number[] = [];
  position = 0;

  note(document: number): void {
    if (this.#documents.push(document) === 2 * JOURNAL_LENGTH)
      this.#documents.splice(0, JOURNAL_LENGTH);
    this.position++;
  }

  clear(): void {
    this.#documents.length = 0;
  }

  /** Returns undefined if the journal no longer reaches back to `position`. */
  since(position: number): number[] | undefined {
    const start = this.#documents.length - (this.position - position);
    return start < 0 ? undefined : this.#documents.slice(start);
  }
}

export class VectorLists {
  readonly pages: ListPages;
  readonly cache: ListCache;
  readonly journal = new MoveJournal();
  readonly lengthMax: number;
  readonly #parts: FieldParts;

  constructor(parts: FieldParts, pointBytes: number, lengthMax: number, slabs: Slabs) {
    this.pages = new ListPages(parts, pointBytes);
    this.cache = new ListCache(parts, this.pages, slabs);
    this.lengthMax = lengthMax;
    this.#parts = parts;
  }

  countLists(): number {
    return this.#parts.read(HEADER) === undefined ? 0 : this.pages.lengthOf(DIRECTORY);
  }

  readHeader(): ListsHeader {
    const [closed = 0, first = 0, second = 0, ...due] = this.#parts.readWords(HEADER);
    return { closed, heirs: first === 0 ? [] : [first, second], due };
  }

  writeHeader({ closed, heirs: [first = 0, second = 0], due }: ListsHeader): void {
    this.#parts.writeWords(HEADER, [closed, first, second, ...due]);
  }

  /** Returns the new length of the document's list, as append() does. */
  add(document: number, point: Point): number {
    if (this.#parts.read(HEADER) === undefined) {
      this.writeHeader({ closed: 0, heirs: [], due: [] });
      this.pages.create(point, 0, DIRECTORY);
      this.createList(point, 0);
    }
    const [list] = this.nearest(point, 1, [this.readHeader().closed]);
    return this.append(linked(list), document, point);
  }

  /** Returns the list that had the document. */
  remove(document: number): number {
    const list = this.detach(document);
    if (this.isShort(list)) this.noteDue(list);
    return list;
  }

  append(list: number, document: number, point: Point): number {
    const { page, length } = this.pages.append(list, document, point);
    this.#setPlace(document, page);
    if (length > this.lengthMax) this.noteDue(list);
    return length;
  }

  /** Takes a document out of its list. Returns the list. */
  detach(document: number): number {
    const page = linked(this.pages.page(this.placeOf(document)));
    this.#setPlace(this.pages.remove(page, document), page.number);
    this.#setPlace(document, 0);
    return page.list;
  }

  /** Points belong to centres by L2, whatever the metric of the field is. */
  nearest(point: Point, count: number, excluded: readonly number[]): number[] {
    return new NearestLists(this.cache, point, "L2").take(count, excluded);
  }

  centreOf(list: number): Point {
    return copyOf(linked(this.pages.head(list)).centre);
  }

  isShort(list: number): boolean {
    return this.pages.lengthOf(list) < this.lengthMax * SHORT_SHARE;
  }

  isLong(list: number): boolean {
    const { parentLength } = linked(this.pages.head(list));
    return this.pages.lengthOf(list) > Math.max(this.lengthMax, RETRY_GROWTH * parentLength);
  }

  /** Called when the heir's parent is empty. A short heir stays: it may hold outliers that would spoil the next split, too. */
  endSplit(heir: number): void {
    const { parentLength } = linked(this.pages.head(heir));
    const length = this.pages.lengthOf(heir);
    if (length < FAILED_SHARE * parentLength) this.pages.forgetParent(heir);
    if (length === 0) this.noteDue(heir);
  }

  noteDue(list: number): void {
    const header = this.readHeader();
    if (header.due.length < DUE_MAX && !header.due.includes(list))
      this.writeHeader({ ...header, due: [...header.due, list] });
  }

  createList(centre: Point, parentLength: number): number {
    const list = this.pages.create(centre, parentLength);
    this.pages.append(DIRECTORY, list, centre);
    return list;
  }

  /** REQUIRES: the list is empty. */
  dropList(list: number): void {
    this.#unlist(list);
    this.#parts.remove(list);
  }

  /** Moves the directory's own centre. Its codes are the better, the nearer that is to the data. REQUIRES: there is no other list. */
  centreDirectory(centre: Point, onlyList: number): void {
    this.#unlist(onlyList);
    this.pages.create(centre, 0, DIRECTORY);
    this.pages.append(DIRECTORY, onlyList, this.centreOf(onlyList));
  }

  #unlist(list: number): void {
    const page = this.pages.pagesOf(DIRECTORY).find((each) => idsOf(each).includes(list));
    this.pages.remove(linked(page), list);
  }

  /** Returns the page with the document's code, or 0. */
  placeOf(document: number): number {
    const bytes = this.#parts.read(PLACES + Math.floor(document / PLACES_OF_PART));
    return bytes === undefined ? 0 : wordAt(bytes, 4 * (document % PLACES_OF_PART));
  }

  #setPlace(document: number, page: number): void {
    const number = PLACES + Math.floor(document / PLACES_OF_PART);
    const bytes = resized(this.#parts.read(number), 4 * PLACES_OF_PART);
    putWord(bytes, 4 * (document % PLACES_OF_PART), page);
    if (page === 0 && bytes.every((byte) => byte === 0)) this.#parts.remove(number);
    else this.#parts.write(number, bytes);
  }
}
