/**
 * The pages of one large collection: records beside the key's own, found by number. Pages that a command changes are kept here
 * until save(), so that one that ends with an error leaves no trace.
 *
 * The pages that were used last stay at hand for the next commands, as long as nothing else writes parts.
 *
 * Hot: a page in the log's memory is read where it lies, and copies of pages use the memory of earlier commands.
 */
import { copyBytes, wordAt } from "../../../base/bytes/bytes.ts";
import { notePassing } from "../../../base/memory/passing-buffer.ts";
import { countWork } from "../../../base/progress.ts";
import { CommandError } from "../../../base/reply-errors.ts";
import { ANY_WORD, NOT_PATCHED } from "../../records/patches.ts";
import { NO_BYTES, NO_ROOM, PAGE_BYTES_MAX, Page, type PageContent } from "./page.ts";

/** The value of a record: bytes[start, end). */
export interface PartValue {
  bytes: Uint8Array;
  start: number;
  end: number;
  /** The record's position in the memtable. 0: it is in a table, and its bytes are valid only until the next lookup. */
  position: number;
}

/** Where the records are. */
export interface PartRecords {
  /** Changes whenever a part of any key is written or taken back, or leaves memory. */
  readonly stamp: number;
  /** Returns how many of `wanted` short records a unit may write for work that can also be done later. */
  optionalCount(wanted: number): number;
  /** Value of the record `number` of this version; undefined: there is none. Valid until the next call. */
  read(version: number, number: number): PartValue | undefined;
  write(version: number, number: number, bytes: Uint8Array, start: number, end: number): void;
  /** Writes a page that begins at page.bytes[0]; what read() shows may be longer. `position` is that of read(), or 0, and has a page of `oldLength`. Returns the new one. */
  writePage(
    version: number,
    number: number,
    page: Page,
    position: number,
    oldLength: number,
  ): number;
  /** Changes four bytes at offset `at` of the page at `position`. Returns false if the page has to be written as a whole. */
  writeWord(position: number, at: number, word: number): boolean;
  /** Returns false if changes of the page at `position` cannot be a patch. */
  mayPatch(position: number): boolean;
  /** As Patches.addPage(), for the patch that the owner of the parts has begun. */
  patchPage(number: number, page: Page, position: number, wordAt: number): number;
  /** Writes that patch. */
  endPatch(): void;
  /** The position of an entry's page after that. */
  patchedAt(entry: number): number;
}

/** Refuses to add to a page that is as full as a page may be, while a node of the cluster reads no page that continues. */
export const TOO_LONG = new CommandError(
  "ERR a page of the collection is full: write elements in another order than that of a scan, or write the key again with DUMP and RESTORE",
);

const MEMORY_BYTES_MIN = 1024;
/** So many copies of pages are kept for later commands, each with at most so much memory. */
const SPARE_PARTS_MAX = 256;
const KEPT_BYTES_MAX = 4096;
/** Places for pages at hand. Hashed pages are met at random, so they get few. Powers of two. */
const ORDERED_PLACES = 64;
const HASHED_PLACES = 4;
const SHARED_PLACES = ORDERED_PLACES + HASHED_PLACES;
/** After keepMore() the first hashed pages have a place each. They are all pages of a hash with some thousand fields. */
const OWN_PLACES = 256;
/** For Part.changedAt. */
const UNCHANGED = -2;
const ANYWHERE = ANY_WORD;
/** More changed parts than these are found by a map. */
const SEARCHED_MAX = 16;
/** So many changed parts take 4 to 8 MB. */
const MANY_CHANGED = 2048;
/** Room for more columns, beside what is asked for. */
const SPARE_BYTES = 256;
const NUMBER_BYTES = 4;
const NO_LINK = -1;
const linked = Buffer.alloc(PAGE_BYTES_MAX);

/** Returns the value of a changed part that is no page, valid until the next call. */
const recordOf = ({ bytes, link }: Part): Uint8Array | undefined => {
  if (bytes === undefined || link === NO_LINK) return bytes;
  linked.set(bytes, linked.writeUInt32LE(link));
  return linked.subarray(0, NUMBER_BYTES + bytes.length);
};

/** As Page.insert(), in more memory where that is needed. The page is in memory of its own. */
export const insertInto = (page: Page, index: number, size: number, hash: number): number => {
  const at = page.insert(index, size, hash);
  if (at !== NO_ROOM) return at;
  grow(page, size);
  const next = page.insert(index, size, hash);
  if (next === NO_ROOM) throw TOO_LONG;
  return next;
};

/** As Page.rewrite(), likewise. */
export const rewriteIn = (page: Page, index: number, size: number): number => {
  const at = page.rewrite(index, size);
  if (at !== NO_ROOM) return at;
  grow(page, size);
  const next = page.rewrite(index, size);
  if (next === NO_ROOM) throw TOO_LONG;
  return next;
};

const grow = (page: Page, size: number): void => {
  const wanted = 2 * (page.length + size) + SPARE_BYTES;
  page.rebuildIn(Buffer.alloc(Math.min(PAGE_BYTES_MAX, wanted)));
};

/** Appends the element at `index` of `source` to `target`. */
export const appendElement = (source: Page, index: number, target: Page, hash: number): void => {
  const from = source.bodyAt(index);
  const to = source.bodyEndAt(index);
  const at = insertInto(target, target.count, to - from, hash);
  copyBytes(source.bytes, from, to, target.bytes, at);
};

/** A record that has been read or changed. */
class Part {
  number = 0;
  position = 0;
  /** The length of the page at `position`. */
  storedLength = 0;
  /** The part is valid while this is the era of its Parts. */
  era = 0;
  /** False while the page lies in the log's memory. */
  isCopy = false;
  /** UNCHANGED, ANYWHERE, or the offset of the only four bytes that have changed. */
  changedAt = UNCHANGED;
  /** Within save(): its entry in the patch, or NOT_PATCHED. */
  entry = NOT_PATCHED;
  readonly page = new Page();
  /** The value of a record that is no page. */
  bytes: Uint8Array | undefined = undefined;
  /** The number that precedes `bytes` in the record; NO_LINK if there is none. */
  link = NO_LINK;
  #memory = NO_BYTES;

  copyPage(): void {
    this.page.moveTo(this.memoryFor(this.page.length), 0);
    this.isCopy = true;
  }

  /** Makes the part invalid, and lets go of long values. */
  empty(): void {
    this.era = 0;
    this.bytes = undefined;
    this.page.bytes = NO_BYTES;
  }

  /** Returns memory for a page of `length` bytes that may grow. */
  memoryFor(length: number): Buffer {
    if (this.#memory.length >= length + SPARE_BYTES) return this.#memory;
    const memory = Buffer.alloc(Math.max(MEMORY_BYTES_MIN, length + 2 * SPARE_BYTES));
    notePassing(memory.length);
    if (memory.length <= KEPT_BYTES_MAX) this.#memory = memory;
    return memory;
  }
}

const spareParts: Part[] = [];

const NO_PART = new Part();

export class Parts {
  readonly #records: PartRecords;
  #version = 0;
  /** The first `#changedCount` have changed since open(). The map has them too if there are more than SEARCHED_MAX. */
  #changed: Part[] = [];
  #changedCount = 0;
  #changedByNumber: Map<number, Part> | undefined = undefined;
  /** Pages at hand, by #placeOf(). A new era makes all of them invalid. */
  readonly #atHand: Part[] = new Array(SHARED_PLACES).fill(NO_PART);
  #era = 1;
  /** The stamp of the records up to which they are valid; −1: only for the current command. */
  #stamp = -1;
  /** Those of them that have had more memory than is kept. */
  readonly #longParts = new Set<Part>();
  /** Grows with each call that may change a page. */
  changes = 0;

  constructor(records: PartRecords) {
    this.#records = records;
  }

  /** Keeps up to a megabyte more. REQUIRES: no page has been read. */
  keepMore(): void {
    this.#atHand.push(...new Array<Part>(OWN_PLACES).fill(NO_PART));
  }

  #placeOf(number: number): number {
    if (number >> 30 !== 0) return number & (ORDERED_PLACES - 1);
    const own = SHARED_PLACES + (number | 0);
    return own < this.#atHand.length ? own : ORDERED_PLACES + (number & (HASHED_PLACES - 1));
  }

  /** Drops all changes. Each unit calls it before it reads: the log's memory is used again later. */
  open(version: number): void {
    const { stamp } = this.#records;
    if (version !== this.#version || stamp !== this.#stamp || this.#changedCount > 0) this.#era++;
    this.#version = version;
    this.#stamp = stamp;
    this.#endChanges();
  }

  #endChanges(): void {
    this.#noteChange();
    for (let i = 0; i < this.#changedCount; i++) {
      const part = this.#changed[i]!;
      part.changedAt = UNCHANGED;
      if (part.bytes !== undefined || part.page.bytes.length > KEPT_BYTES_MAX) part.empty();
      if (this.#atHand[this.#placeOf(part.number)] !== part && spareParts.length < SPARE_PARTS_MAX)
        spareParts.push(part);
    }
    if (this.#changedCount > SEARCHED_MAX) {
      this.#changed = [];
      this.#changedByNumber = undefined;
    }
    this.#changedCount = 0;
    if (this.#longParts.size > 0) this.#emptyLongParts();
  }

  #emptyLongParts(): void {
    for (const part of this.#longParts) part.empty();
    this.#longParts.clear();
  }

  #noteChange(): void {
    this.changes = (this.changes + 1) | 0;
  }

  /** As that of PartRecords, less the parts that have changed already. It may be negative. */
  optionalCount(wanted: number): number {
    return this.#records.optionalCount(wanted) - this.#changedCount;
  }

  /** True if a command that can no longer fail should save before it changes more. */
  get hasManyChanges(): boolean {
    return this.#changedCount >= MANY_CHANGED;
  }

  /** The page `number`, until the next call. Other keys may be looked up meanwhile. */
  read(number: number): Page {
    return (this.#known(number) ?? this.#load(number)).page;
  }

  /** As read(), for a page that is searched and then changed. Its copy fetches all its memory at once, a search line by line. */
  readCopy(number: number): Page {
    const part = this.#known(number) ?? this.#load(number);
    if (!part.isCopy) part.copyPage();
    return part.page;
  }

  #known(number: number): Part | undefined {
    countWork(1);
    const part = this.#atHand[this.#placeOf(number)]!;
    return part.number === number && part.era === this.#era ? part : this.#changedPart(number);
  }

  #changedPart(number: number): Part | undefined {
    if (this.#changedByNumber !== undefined) return this.#changedByNumber.get(number);
    const changed = this.#changed;
    for (let i = 0; i < this.#changedCount; i++)
      if (changed[i]!.number === number) return changed[i];
    return undefined;
  }

  #load(number: number): Part {
    const { bytes, start, position } = this.#find(number);
    const part = this.#take(number, position);
    part.page.open(bytes, start);
    part.storedLength = part.page.length;
    if (position !== 0) return part;
    part.copyPage();
    if (part.page.bytes.length > KEPT_BYTES_MAX) this.#longParts.add(part);
    return part;
  }

  /** Returns a part at hand for a number that has none. */
  #take(number: number, position: number): Part {
    const place = this.#placeOf(number);
    let part = this.#atHand[place]!;
    if (part === NO_PART || part.changedAt !== UNCHANGED) {
      part = spareParts.pop() ?? new Part();
      this.#atHand[place] = part;
    }
    part.number = number;
    part.position = position;
    part.era = this.#era;
    part.isCopy = false;
    return part;
  }

  #mark(part: Part, at: number): void {
    this.#noteChange();
    if (part.changedAt !== UNCHANGED) {
      if (part.changedAt !== at) part.changedAt = ANYWHERE;
      return;
    }
    part.changedAt = at;
    this.#changed[this.#changedCount++] = part;
    if (this.#changedCount <= SEARCHED_MAX) return;
    this.#changedByNumber ??= new Map(this.#changed.map((each) => [each.number, each]));
    this.#changedByNumber.set(part.number, part);
  }

  /** The page `number`, to be changed: anywhere, or only in the four bytes at offset `at` of it. It is valid until save(). */
  change(number: number, at = ANYWHERE): Page {
    const part = this.#known(number) ?? this.#load(number);
    if (!part.isCopy) part.copyPage();
    if (part.changedAt === UNCHANGED) part.page.noteChanges(this.#records.mayPatch(part.position));
    this.#mark(part, at);
    return part.page;
  }

  #replace(number: number, bytes: Uint8Array | undefined): Part {
    const part = this.#known(number) ?? this.#take(number, 0);
    part.bytes = bytes;
    part.isCopy = true;
    this.#mark(part, ANYWHERE);
    return part;
  }

  create(number: number, content: PageContent): Page {
    const part = this.#replace(number, undefined);
    part.page.begin(content, part.memoryFor(0), 0);
    return part.page;
  }

  /** A record that is no page. It is valid until the next lookup. */
  readBytes(number: number): Uint8Array {
    const part = this.#changedPart(number);
    const changed = part && recordOf(part);
    if (changed !== undefined) return changed;
    const { bytes, start, end } = this.#find(number);
    return bytes.subarray(start, end);
  }

  /** The number that a free record names as the next one. */
  nextFree(number: number): number {
    return wordAt(this.readBytes(number), 0);
  }

  /** Writes `link`, if there is one, and `bytes`. Borrows them until save(). */
  writeBytes(number: number, bytes: Uint8Array, link = NO_LINK): void {
    this.#replace(number, bytes).link = link;
  }

  /** Puts `number` into a list of free ones, of which `next` was the first. */
  free(number: number, next: number): void {
    const bytes = Buffer.alloc(NUMBER_BYTES);
    bytes.writeUInt32LE(next);
    this.writeBytes(number, bytes);
  }

  #find(number: number): PartValue {
    const found = this.#records.read(this.#version, number);
    if (found === undefined) throw new Error(`page ${number} of a collection is missing`);
    return found;
  }

  /** Writes what has changed, and ends the patch, as pages of `version` from now on. REQUIRES: that is the version of open(), or all pages are new. */
  save(version: number): void {
    const records = this.#records;
    const isCurrent = records.stamp === this.#stamp;
    this.#version = version;
    for (let i = 0; i < this.#changedCount; i++) this.#savePart(this.#changed[i]!);
    records.endPatch();
    for (let i = 0; i < this.#changedCount; i++) {
      const part = this.#changed[i]!;
      if (part.entry !== NOT_PATCHED) part.position = records.patchedAt(part.entry);
    }
    this.#stamp = isCurrent ? records.stamp : -1;
    this.#endChanges();
  }

  #savePart(part: Part): void {
    const records = this.#records;
    const { number, position, page, changedAt } = part;
    const bytes = recordOf(part);
    part.entry = NOT_PATCHED;
    if (bytes !== undefined) {
      records.write(this.#version, number, bytes, 0, bytes.length);
      return;
    }
    if (changedAt === ANYWHERE) {
      if (page.isSparse) page.compact();
      page.seal();
    } else if (records.writeWord(position, changedAt, wordAt(page.bytes, changedAt))) return;
    if (page.operations.isComplete)
      part.entry = records.patchPage(number, page, position, changedAt);
    if (part.entry === NOT_PATCHED)
      part.position = records.writePage(this.#version, number, page, position, part.storedLength);
    part.storedLength = page.length;
  }
}
