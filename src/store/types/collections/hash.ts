/**
 * A hash: fields with their values. A small one keeps the order in which they came.
 *
 * A hash with fields that expire is always a large one. Expired fields are hidden, and stay in the pages until removeExpired().
 *
 * Hot: select and put allocate nothing unless a string is long.
 */
import { copyBytes, latin1Of } from "../../../base/bytes/bytes.ts";
import { type CollectionParts, LONG_PACKED_BYTES_MAX, PACKED_BYTES_MAX } from "./collection.ts";
import { FieldExpiries, TIME_BYTES } from "./field-expiries.ts";
import { INLINE_BYTES_MAX, referredLength } from "./long-strings.ts";
import { NamedCollection } from "./named-collection.ts";
import {
  EncodingFlag,
  FIELD_EXPIRY_BYTES,
  fieldExpiryAt,
  fieldValueAt,
  NO_BYTES,
  nameHash,
  PAGE_BYTES_MAX,
  type Page,
  PageContent,
  REFERENCE_BYTES,
  stringBytes,
  writeFieldExpiry,
  writeString,
} from "./page.ts";
import type { Root } from "./root.ts";

/** Holds a value as its page has it, while the field gets another expiry. */
const storedValue = Buffer.alloc(PAGE_BYTES_MAX);

export class Hash extends NamedCollection {
  /** The shown field's value is valueBytes[valueFrom, valueTo), until the next call. */
  valueBytes: Uint8Array = NO_BYTES;
  valueFrom = 0;
  valueTo = 0;
  /** When the shown or selected field expires; 0: never, or there is no such field. */
  expiry = 0;
  /** While true, a long value is shown by its length alone, until readValue(). open() makes it false. */
  skipsLongValues = false;
  /** Where the page refers to the shown value, if that was skipped. */
  #skippedAt = -1;
  /** Holds the shown value if that has records of its own, and fits. */
  #longValue: Buffer | undefined = undefined;
  readonly #expiries = new FieldExpiries(this.pages);

  constructor(parts: CollectionParts) {
    super(parts, PageContent.HASH);
  }

  override open(): void {
    this.skipsLongValues = false;
    super.open();
  }

  protected openLarge(root: Root): void {
    this.hashed.open(root.hashed, root.count);
    if (root.earliestExpiry === 0) return;
    const nowMs = this.store.expiryMs();
    if (root.earliestExpiry > nowMs) return;
    this.hashed.expiredAt = nowMs;
    this.expiredCount = this.#expiries.countExpired(root, nowMs);
    this.store.noteExpired(this.#expiries.expiryAt(this.expiredCount - 1));
  }

  /** The earliest expiry of a field that has not expired; 0 if there is none. */
  get nextExpiry(): number {
    const { root } = this;
    if (root === undefined) return 0;
    return this.expiredCount === 0
      ? root.earliestExpiry
      : this.#expiries.firstAfter(root, this.hashed.expiredAt);
  }

  protected fillLarge(page: Page): void {
    this.hashed.begin();
    for (let index = 0; index < page.count; index++) {
      this.showIn(page, index);
      this.find(page.bytes, this.from, this.to);
      this.#putLarge(page.bytes, this.valueFrom, this.valueTo, 0);
    }
  }

  protected elements(): { body: Buffer; hash: number }[] {
    return Array.from({ length: this.count }, (_, index) => {
      this.show(index);
      const { from, to, valueFrom, valueTo } = this;
      const body = Buffer.alloc(stringBytes(to - from) + stringBytes(valueTo - valueFrom));
      const at = writeString(body, 0, this.bytes, from, to);
      writeString(body, at, this.valueBytes, valueFrom, valueTo);
      return { body, hash: nameHash(this.bytes, from, to) };
    });
  }

  protected showIn(page: Page, index: number): void {
    const behind = this.showString(page, page.bodyAt(index));
    this.expiry = fieldExpiryAt(page.bytes, behind);
    this.#showValue(page, behind);
  }

  #showValue(page: Page, nameEnd: number): void {
    this.valueTo = page.readString(fieldValueAt(page.bytes, nameEnd));
    this.valueFrom = page.from;
    this.valueBytes = page.bytes;
    this.#skippedAt = page.isReference ? page.from : -1;
    if (!page.isReference) return;
    this.valueFrom = 0;
    this.valueTo = referredLength(page.bytes, page.from);
    if (!this.skipsLongValues) this.readValue();
  }

  /** Reads the shown value if it was skipped. */
  readValue(): void {
    if (this.#skippedAt < 0) return;
    this.#longValue ??= Buffer.allocUnsafeSlow(PAGE_BYTES_MAX);
    const target = this.valueTo <= PAGE_BYTES_MAX ? this.#longValue : undefined;
    this.valueBytes = this.strings.read(this.valueBytes, this.#skippedAt, target);
    this.#skippedAt = -1;
  }

  /** Makes bytes[start, end) the field that the next change means. Returns whether there is one. Borrows the name. */
  has(bytes: Uint8Array, start: number, end: number): boolean {
    return this.#isLive(this.find(bytes, start, end));
  }

  /** As has(), and shows the value. */
  select(bytes: Uint8Array, start: number, end: number): boolean {
    const page = this.find(bytes, start, end);
    if (!this.#isLive(page)) return false;
    this.#showValue(page, page.to);
    return true;
  }

  #isLive(page: Page): boolean {
    const isLive =
      this.index >= 0 && (this.root === undefined || !this.hashed.isExpired(page, this.index));
    this.expiry = isLive ? fieldExpiryAt(page.bytes, page.to) : 0;
    return isLive;
  }

  /** Gives the selected field the value[start, end). `expiry` is 0 or lies in the future. */
  put(value: Uint8Array, start: number, end: number, expiry = 0): void {
    const nameBytes = this.nameEnd - this.nameStart;
    const { hashEntries, hashBytes } = this.store.limits;
    const isTooLong = end - start > hashBytes || nameBytes > hashBytes;
    if (this.root === undefined)
      this.#makeRoom(stringBytes(nameBytes) + stringBytes(end - start), isTooLong);
    if (expiry !== 0 && this.root === undefined) this.becomeLarge();
    if (this.root === undefined) this.#putSmall(value, start, end);
    else this.#putLarge(value, start, end, expiry);
    if (this.count > hashEntries || isTooLong) this.addEncoding(EncodingFlag.LARGE);
  }

  /** Hashed pages lose the order of the fields. So a `listpack` stays one page for longer, and is a `hashtable` after that. */
  #makeRoom(size: number, isTooLong: boolean): void {
    const { page } = this;
    this.makeRoom(
      size,
      page.encoding === 0 && !isTooLong ? LONG_PACKED_BYTES_MAX : PACKED_BYTES_MAX,
    );
    const isBeyond =
      page.length + size > LONG_PACKED_BYTES_MAX &&
      page.compactLength + size > LONG_PACKED_BYTES_MAX;
    if (this.root !== undefined || isBeyond) this.addEncoding(EncodingFlag.LARGE);
  }

  /** Gives a small hash pages of its own. */
  divide(): void {
    this.has(NO_BYTES, 0, 0);
    this.becomeLarge();
    this.addEncoding(EncodingFlag.LARGE);
  }

  #putSmall(value: Uint8Array, start: number, end: number): void {
    const { page, name, nameStart, nameEnd } = this;
    const size = stringBytes(end - start);
    let at: number;
    if (this.index < 0) at = this.insertName(page.count, size);
    else {
      at = page.rewrite(this.index, stringBytes(nameEnd - nameStart) + size);
      at = writeString(page.bytes, at, name, nameStart, nameEnd);
    }
    writeString(page.bytes, at, value, start, end);
  }

  #putLarge(value: Uint8Array, start: number, end: number, expiry: number): void {
    const isExpiryNew = this.index < 0 || this.#release(expiry);
    if (end - start > INLINE_BYTES_MAX) {
      const reference = this.strings.write(value, start, end);
      const at = this.#beginField(REFERENCE_BYTES, expiry);
      copyBytes(reference, 0, REFERENCE_BYTES, this.hashed.changed.bytes, at);
    } else {
      const at = this.#beginField(stringBytes(end - start), expiry);
      writeString(this.hashed.changed.bytes, at, value, start, end);
    }
    this.#endField(isExpiryNew && expiry !== 0);
  }

  /** Writes the selected field up to its value of `size` bytes, and returns the offset for that. */
  #beginField(size: number, expiry: number): number {
    const at = this.hashed.put(expiry === 0 ? size : size + FIELD_EXPIRY_BYTES);
    return writeFieldExpiry(this.hashed.changed.bytes, at, expiry);
  }

  #endField(hasNewExpiry: boolean): void {
    const { hashed } = this;
    if (hasNewExpiry) this.#expiries.add(this.root!, hashed.changed, hashed.index);
    hashed.settle();
    this.root!.count = hashed.count;
  }

  /** Frees the value of the selected field, and forgets its expiry unless that is `next`. Returns true if it is not. */
  #release(next: number): boolean {
    const page = this.pages.change(this.hashed.number);
    const behind = page.readString(page.bodyAt(this.index));
    page.readString(fieldValueAt(page.bytes, behind));
    if (page.isReference) this.strings.free(page.bytes, page.from);
    const expiry = fieldExpiryAt(page.bytes, behind);
    if (expiry === next) return false;
    if (expiry === 0) return true;
    if (expiry <= this.hashed.expiredAt) this.expiredCount--;
    this.#expiries.remove(this.root!, page, this.index);
    return true;
  }

  /** Gives the selected field an expiry in the future; 0: none. A long value stays where it is. REQUIRES: has() was true. */
  setExpiry(expiry: number): void {
    const before = this.expiry;
    if (expiry === before) return;
    if (this.root === undefined) this.becomeLarge();
    const page = this.pages.change(this.hashed.number);
    if (before !== 0) this.#expiries.remove(this.root!, page, this.index);
    const nameEnd = page.readString(page.bodyAt(this.index));
    if (before !== 0 && expiry !== 0) {
      page.setFieldExpiry(nameEnd, expiry);
      this.#expiries.add(this.root!, page, this.index);
      return;
    }
    const start = fieldValueAt(page.bytes, nameEnd);
    const size = page.readString(start) - start;
    copyBytes(page.bytes, start, start + size, storedValue, 0);
    const at = this.#beginField(size, expiry);
    copyBytes(storedValue, 0, size, this.hashed.changed.bytes, at);
    this.#endField(expiry !== 0);
  }

  /** Removes the selected field. REQUIRES: has() or select() was true. */
  remove(): void {
    if (this.root === undefined) {
      this.edit();
      this.page.remove(this.index, 1);
      return;
    }
    this.#release(0);
    this.hashed.remove();
    this.root.count = this.hashed.count;
  }

  /** Removes the field that has expired first from the pages. REQUIRES: the hash exists, and expiredCount > 0. */
  removeExpired(): void {
    const page = this.#expiries.keyAt(0);
    this.showString(page, page.from + TIME_BYTES);
    const name = Buffer.from(this.bytes.subarray(this.from, this.to));
    this.find(name, 0, name.length);
    this.remove();
  }

  /** Returns the first expired fields in the order of removeExpired(), with one character per byte. */
  expiredNames(countMax: number): string[] {
    return Array.from({ length: Math.min(countMax, this.expiredCount) }, (_, rank) => {
      const page = this.#expiries.keyAt(rank);
      this.showString(page, page.from + TIME_BYTES);
      return latin1Of(this.bytes, this.from, this.to);
    });
  }
}
