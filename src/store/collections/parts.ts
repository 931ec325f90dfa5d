/**
 * The pages of one large collection: records beside the key's own, found by number. Pages that a command changes are kept here
 * until save(), so that one that ends with an error leaves no trace.
 *
 * Hot: a page in the log's memory is read where it lies, and copies of pages use the memory of earlier commands.
 */
import { copyBytes, wordAt } from "../../base/bytes.ts";
import { CommandError } from "../interrupt.ts";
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
  /** Value of the record `number` of this version; undefined: there is none. Valid until the next call. */
  read(version: number, number: number): PartValue | undefined;
  write(version: number, number: number, bytes: Uint8Array, start: number, end: number): void;
  /** Writes a page that begins at page.bytes[0]; what read() shows may be longer. `position` is that of read(), or 0. */
  writePage(version: number, number: number, page: Page, position: number): void;
}

/** An element of a page that is as full as a page may be. */
export const TOO_LONG = new CommandError(
  "ERR the collection has too many long names for one page: shorten them",
);

const MEMORY_BYTES_MIN = 1024;
/** So many copies of pages are kept for later commands, each with at most so much memory. */
const SPARE_PARTS_MAX = 256;
const KEPT_BYTES_MAX = 4096;
/** Pages that stay at hand after read(): a way down a tree, and a hashed page. A power of two. */
const RECENT_MAX = 8;
/** More changed parts than these are found by a map. */
const SEARCHED_MAX = 16;
/** Room for more columns, beside what is asked for. */
const SPARE_BYTES = 256;
const NUMBER_BYTES = 4;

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

/** A record that the current command has read or changed. */
class Part {
  number = 0;
  position = 0;
  readonly page = new Page();
  /** The value of a record that is no page. */
  bytes: Buffer | undefined = undefined;
  #memory = NO_BYTES;

  /** Returns memory for a page of `length` bytes that may grow. */
  memoryFor(length: number): Buffer {
    if (this.#memory.length >= length + SPARE_BYTES) return this.#memory;
    const memory = Buffer.alloc(Math.max(MEMORY_BYTES_MIN, length + 2 * SPARE_BYTES));
    if (memory.length <= KEPT_BYTES_MAX) this.#memory = memory;
    return memory;
  }
}

const spareParts: Part[] = [];

export class Parts {
  readonly #records: PartRecords;
  #version = 0;
  /** Parts that have changed since open(). The map has them too if there are more than SEARCHED_MAX. */
  readonly #changed: Part[] = [];
  #changedByNumber: Map<number, Part> | undefined = undefined;
  /** A ring of the pages that were looked up last, and the number of lookups. */
  readonly #recent: Part[] = [];
  #lookups = 0;
  /** The part that read() has returned last; undefined if it may have changed since. */
  #shown: Part | undefined = undefined;
  /** Grows with each call that may change a page. */
  changes = 0;

  constructor(records: PartRecords) {
    this.#records = records;
  }

  /** Drops all changes. Each unit calls it before it reads: the log's memory is used again later. */
  open(version: number): void {
    this.#version = version;
    this.#lookups = 0;
    this.#changedByNumber = undefined;
    this.#forget();
    while (this.#changed.length > 0) {
      const part = this.#changed.pop()!;
      part.bytes = undefined;
      part.page.bytes = NO_BYTES;
      if (spareParts.length < SPARE_PARTS_MAX) spareParts.push(part);
    }
  }

  #forget(): void {
    this.#shown = undefined;
    this.changes = (this.changes + 1) | 0;
  }

  get hasChanges(): boolean {
    return this.#changed.length > 0;
  }

  /** The page `number`, until the next call. Other keys may be looked up meanwhile. */
  read(number: number): Page {
    const shown = this.#shown;
    if (shown !== undefined && shown.number === number) return shown.page;
    this.#shown = this.#changedPart(number) ?? this.#storedPart(number);
    return this.#shown.page;
  }

  #changedPart(number: number): Part | undefined {
    if (this.#changedByNumber !== undefined) return this.#changedByNumber.get(number);
    const changed = this.#changed;
    for (let i = 0; i < changed.length; i++) if (changed[i]!.number === number) return changed[i];
    return undefined;
  }

  #storedPart(number: number): Part {
    const recent = this.#recent;
    for (let i = Math.min(this.#lookups, RECENT_MAX) - 1; i >= 0; i--)
      if (recent[i]!.number === number) return recent[i]!;
    const { bytes, start, position } = this.#find(number);
    const place = this.#lookups++ & (RECENT_MAX - 1);
    if (place === recent.length) recent.push(new Part());
    const part = recent[place]!;
    part.number = number;
    part.position = position;
    part.page.open(bytes, start);
    if (position === 0) part.page.moveTo(part.memoryFor(part.page.length), 0);
    return part;
  }

  #add(number: number, position: number): Part {
    const part = spareParts.pop() ?? new Part();
    part.number = number;
    part.position = position;
    this.#changed.push(part);
    if (this.#changed.length > SEARCHED_MAX) {
      this.#changedByNumber ??= new Map(this.#changed.map((each) => [each.number, each]));
      this.#changedByNumber.set(number, part);
    }
    return part;
  }

  /** The page `number`, to be changed. It is valid until save(). */
  change(number: number): Page {
    this.#forget();
    const changed = this.#changedPart(number);
    if (changed !== undefined) return changed.page;
    const { page, position } = this.#storedPart(number);
    const part = this.#add(number, position);
    part.page.copy(page, part.memoryFor(page.length));
    return part.page;
  }

  create(number: number, content: PageContent): Page {
    this.#forget();
    const part = this.#changedPart(number) ?? this.#add(number, 0);
    part.bytes = undefined;
    part.page.begin(content, part.memoryFor(0), 0);
    return part.page;
  }

  /** A record that is no page. It is valid until the next lookup. */
  readBytes(number: number): Uint8Array {
    const changed = this.#changedPart(number)?.bytes;
    if (changed !== undefined) return changed;
    const { bytes, start, end } = this.#find(number);
    return bytes.subarray(start, end);
  }

  /** The number that a free record names as the next one. */
  nextFree(number: number): number {
    return wordAt(this.readBytes(number), 0);
  }

  writeBytes(number: number, bytes: Buffer): void {
    (this.#changedPart(number) ?? this.#add(number, 0)).bytes = bytes;
  }

  /** Puts `number` into a list of free ones, of which `next` was the first. */
  free(number: number, next: number): void {
    this.#forget();
    const bytes = Buffer.alloc(NUMBER_BYTES);
    bytes.writeUInt32LE(next);
    this.writeBytes(number, bytes);
  }

  #find(number: number): PartValue {
    const found = this.#records.read(this.#version, number);
    if (found === undefined) throw new Error(`page ${number} of a collection is missing`);
    return found;
  }

  /** Writes what has changed, as pages of `version` from now on. */
  save(version: number): void {
    const changed = this.#changed;
    for (let i = 0; i < changed.length; i++) {
      const { number, position, page, bytes } = changed[i]!;
      if (bytes !== undefined) {
        this.#records.write(version, number, bytes, 0, bytes.length);
        continue;
      }
      if (page.isSparse) page.compact();
      page.seal();
      this.#records.writePage(version, number, page, version === this.#version ? position : 0);
    }
    this.open(version);
  }
}
