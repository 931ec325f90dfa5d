/**
 * The pages of the open stream, series, JSON document or index, by number: CHUNK records beside its root. Commands work on copies, which flush() writes.
 *
 * The copies stay for the next command. They are still right if the root has the same version and number of changes, so a busy
 * stream costs one lookup a command, however deep its trees are.
 *
 * A free page is a record of 4 bytes: ORDERED_BASE plus the number of the next free one, which no empty page looks like.
 * Removing an item only notes the pages that it links to. collect() frees some of them, and leaves the rest linked from the root.
 * So any removal takes a bounded time.
 *
 * Hot: allocates nothing once its slots are made.
 */
import { assert } from "../../../base/assert.ts";
import { wordAt } from "../../../base/bytes/bytes.ts";
import { countWork } from "../../../base/progress.ts";
import { Refusal } from "../../../base/reply-errors.ts";
import { optionalParts, refuseMoreParts } from "../../records/long-keys.ts";
import type { Records } from "../../records/records.ts";
import { ORDERED_BASE } from "../collections/ordered-pages.ts";
import { ItemPage, ItemPageKind, LINK_BYTES } from "./item-page.ts";

const SLOT_COUNT = 256;
/** A page object stays valid while so many other pages are asked for. */
const VALID_USES = 64;
const HINT_MASK = 4095;
const GARBAGE_LINKS_MAX = 200;
const PAGES_MAX = 2 ** 30 - 1;
const TOO_MANY_PAGES = new Refusal("ERR the stream has reached its limit of 2^30 pages: trim it");

/** The fields of a root that describe its pages (as in streams/stream-root.ts). */
export interface PagesRoot {
  readonly version: number;
  given: number;
  free: number;
  garbage: number;
  changes: number;
  pageBytes: number;
  isWritten?: boolean;
}

class Slot {
  readonly page = new ItemPage();
  number = 0;
  usedAt = 0;
  isChanged = false;
  isFree = false;
  /** The share of this page in the root's pageBytes. */
  countedBytes = 0;
}

export class TreePages {
  readonly #records: Records;
  readonly #root: PagesRoot;
  readonly #slots: Slot[] = [];
  #slotsUsed = 0;
  /** Repeats the numbers of the slots, for a quick search (`bench search`). */
  readonly #numbers = new Int32Array(SLOT_COUNT);
  /** By the low bits of a page's number: the slot where it probably is. */
  readonly #hints = new Uint8Array(HINT_MASK + 1);
  #lastTaken = 0;
  #uses = 0;
  readonly #changed: Slot[] = [];
  /** Pages that have lost their link. */
  readonly #dropped: number[] = [];
  /** The root that the copies belong to; version 0 if they belong to none. */
  #version = 0;
  #changes = 0;
  /** Number of pages that the current command has created. */
  createdCount = 0;

  constructor(records: Records, root: PagesRoot) {
    this.#records = records;
    this.#root = root;
  }

  /** Called after the root has been loaded. */
  open(): void {
    const { version, changes } = this.#root;
    this.createdCount = 0;
    if (version !== this.#version || changes !== this.#changes) this.forget();
    this.#version = version;
    this.#changes = changes;
  }

  /** Discards all copies, changed ones too. */
  forget(): void {
    this.#root.isWritten = false;
    this.#slotsUsed = 0;
    while (this.#changed.length > 0) this.#changed.pop()!.isChanged = false;
    while (this.#dropped.length > 0) this.#dropped.pop();
  }

  read(number: number): ItemPage {
    return this.#slotOf(number, false).page;
  }

  change(number: number): ItemPage {
    return this.#mark(this.#slotOf(number, false));
  }

  /** Returns the number of a new, empty page. */
  create(kind: number): number {
    const { free, given } = this.#root;
    const { keyStart, keyEnd } = this.#records.query;
    if (free === 0) refuseMoreParts(keyEnd - keyStart, given, given + 1);
    return this.#create(kind);
  }

  #create(kind: number): number {
    const root = this.#root;
    let slot: Slot;
    if (root.free === 0) {
      if (root.given === PAGES_MAX) throw TOO_MANY_PAGES;
      slot = this.#takeSlot();
      this.#assign(slot, ++root.given);
    } else {
      slot = this.#slotOf(root.free, true);
      root.free = wordAt(slot.page.bytes, 0) - ORDERED_BASE;
    }
    slot.isFree = false;
    this.#mark(slot).clear(kind);
    this.createdCount++;
    return slot.number;
  }

  /** Frees one page, and none that it links to. */
  free(number: number): void {
    const slot = this.#slotOf(number, false);
    slot.isFree = true;
    this.#mark(slot).view.setUint32(0, ORDERED_BASE + this.#root.free, true);
    this.#root.free = number;
  }

  /** Gives up a page with all that it links to. */
  drop(number: number): void {
    this.#version = 0;
    this.#dropped.push(number);
  }

  /** Removes items [from, to) of a page that is being changed, and gives up all that they link to. */
  dropItems(page: ItemPage, from: number, to: number): void {
    this.#version = 0;
    page.collectLinks(from, to, this.#dropped);
    page.remove(from, to);
  }

  get hasDropped(): boolean {
    return this.#dropped.length > 0;
  }

  /** Frees up to `pagesMax` of the pages that this command and earlier ones have given up. */
  collect(pagesMax: number): void {
    const root = this.#root;
    const dropped = this.#dropped;
    if (root.garbage !== 0) dropped.unshift(root.garbage);
    for (let left = pagesMax; left > 0 && dropped.length > 0; left--) {
      const number = dropped.pop()!;
      const page = this.read(number);
      page.collectLinks(0, page.count, dropped);
      this.free(number);
    }
    while (dropped.length > 1) {
      const number = this.#create(ItemPageKind.LEAF);
      const page = this.change(number);
      for (const link of dropped.splice(0, GARBAGE_LINKS_MAX, number)) {
        const at = page.insert(page.count, 0, 1, LINK_BYTES);
        page.view.setUint32(at, link, true);
      }
    }
    root.garbage = dropped.pop() ?? 0;
  }

  /** Frees as many pages as the command has created, and up to `wanted` more if the unit has room for them. */
  collectShare(wanted: number): void {
    const { query, unitBytesMax } = this.#records;
    const optionalCount = optionalParts(wanted, query.keyEnd - query.keyStart, unitBytesMax);
    this.collect(optionalCount + this.createdCount);
    this.createdCount = 0;
  }

  /** Writes the changed pages, and selects the key itself again. The caller writes the root next. */
  flush(): void {
    this.#writeChanged();
    this.#records.parts.selectKey();
    const root = this.#root;
    root.changes = (root.changes + 1) | 0;
    this.#version = root.version;
    this.#changes = root.changes;
  }

  #mark(slot: Slot): ItemPage {
    if (!slot.isChanged) {
      slot.isChanged = true;
      this.#changed.push(slot);
      this.#version = 0;
    }
    return slot.page;
  }

  #slotOf(number: number, isFree: boolean): Slot {
    countWork(1);
    const hint = this.#hints[number & HINT_MASK]!;
    const isHinted = hint < this.#slotsUsed && this.#slots[hint]!.number === number;
    const slot = isHinted ? this.#slots[hint]! : this.#search(number, isFree);
    slot.usedAt = ++this.#uses;
    return slot;
  }

  #search(number: number, isFree: boolean): Slot {
    const index = this.#numbers.indexOf(number);
    if (index >= 0 && index < this.#slotsUsed) {
      this.#hints[number & HINT_MASK] = index;
      return this.#slots[index]!;
    }
    const slot = this.#takeSlot();
    const found = this.#records.parts.find(this.#root.version, ORDERED_BASE + number);
    assert(found !== undefined, "a stream has each page that it links to");
    assert(found.valueEnd > found.valueStart, "no page of a stream is lost");
    slot.page.load(found.bytes, found.valueStart, found.valueEnd);
    this.#assign(slot, number);
    slot.isFree = isFree;
    if (isFree) return slot;
    slot.page.index();
    slot.countedBytes = slot.page.end;
    return slot;
  }

  /** Returns a slot without a page. It is the one at #lastTaken. */
  #takeSlot(): Slot {
    if (this.#slotsUsed < SLOT_COUNT) {
      if (this.#slotsUsed === this.#slots.length) this.#slots.push(new Slot());
      this.#lastTaken = this.#slotsUsed++;
    } else {
      do this.#lastTaken = (this.#lastTaken + 1) % SLOT_COUNT;
      while (this.#uses - this.#slots[this.#lastTaken]!.usedAt < VALID_USES);
    }
    const slot = this.#slots[this.#lastTaken]!;
    this.#write(slot);
    slot.number = this.#numbers[this.#lastTaken] = 0;
    slot.countedBytes = 0;
    return slot;
  }

  #assign(slot: Slot, number: number): void {
    slot.number = this.#numbers[this.#lastTaken] = number;
    slot.usedAt = ++this.#uses;
    this.#hints[number & HINT_MASK] = this.#lastTaken;
  }

  #writeChanged(): void {
    while (this.#changed.length > 0) this.#write(this.#changed.pop()!);
  }

  #write(slot: Slot): void {
    if (!slot.isChanged) return;
    slot.isChanged = false;
    const { page, isFree } = slot;
    const bytes = isFree ? 0 : page.end;
    this.#root.pageBytes += bytes - slot.countedBytes;
    slot.countedBytes = bytes;
    const length = isFree ? LINK_BYTES : bytes;
    const number = ORDERED_BASE + slot.number;
    this.#records.parts.putValue(this.#root.version, number, page, length, !isFree);
  }
}
