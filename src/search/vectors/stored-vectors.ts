/**
 * The vectors of a field as clients have sent them, in pages of consecutive documents:
 *
 *     a bit for each slot that is in use (u32) │ the slots, up to the last one in use
 *
 * A field that is scanned has up to 32 slots a page. A field with lists reads vectors at random, and has one. A page that is longer
 * than a part continues in the next parts. The part EXTENT has a number that is above all documents.
 */
import { assert } from "../../base/assert.ts";
import { copyOf, putWord, wordAt } from "../../base/bytes/bytes.ts";
import { CHUNK_BYTES } from "../../base/record/record.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { DAMAGED_FIELD, type FieldParts, linked, PartNumber, resized } from "./field-parts.ts";

const SLOTS_AT = 4;
const SLOTS_MAX = 32;
const SCANNED_PAGE_BYTES = 24 * 1024;
const EXTENT_STEP = 1024;
const FULL = new Refusal(
  "ERR the vector field has reached its limit of 2^30 parts: divide the documents among several indexes",
);

export class StoredVectors {
  readonly #parts: FieldParts;
  readonly #vectorBytes: number;
  readonly #partsOfPage: number;
  /** A power of two. */
  readonly slotCount: number;

  constructor(parts: FieldParts, vectorBytes: number, isScanned: boolean) {
    this.#parts = parts;
    this.#vectorBytes = vectorBytes;
    this.#partsOfPage = Math.ceil((SLOTS_AT + vectorBytes) / CHUNK_BYTES);
    this.slotCount = isScanned ? SLOTS_MAX : 1;
    while (this.slotCount > 1 && this.slotCount * vectorBytes > SCANNED_PAGE_BYTES)
      this.slotCount >>= 1;
  }

  get extent(): number {
    return this.#parts.readWords(PartNumber.EXTENT)[0] ?? 0;
  }

  /** Returns the page with the document's slot, valid until the next use of a part. */
  pageOf(document: number): Uint8Array | undefined {
    const number = this.#numberOf(document);
    let page = this.#parts.read(number);
    if (page === undefined) return undefined;
    if (this.#partsOfPage > 1) {
      const readPart = (_: unknown, index: number) =>
        copyOf(linked(this.#parts.read(number + index)));
      page = Buffer.concat(Array.from({ length: this.#partsOfPage }, readPart));
    }
    if (page.length !== this.#pageBytesOf(wordAt(page, 0))) throw DAMAGED_FIELD;
    return page;
  }

  has(page: Uint8Array | undefined, document: number): page is Uint8Array {
    return page !== undefined && (wordAt(page, 0) & this.#bitOf(document)) !== 0;
  }

  /** Returns the offset of the document's slot in its page. */
  startOf(document: number): number {
    return SLOTS_AT + (document & (this.slotCount - 1)) * this.#vectorBytes;
  }

  /** The result is valid until the next use of a part. */
  get(document: number): Uint8Array | undefined {
    return this.vectorIn(this.pageOf(document), document);
  }

  vectorIn(page: Uint8Array | undefined, document: number): Uint8Array | undefined {
    const start = this.startOf(document);
    return this.has(page, document) ? page.subarray(start, start + this.#vectorBytes) : undefined;
  }

  add(document: number, vector: Uint8Array): void {
    if (this.#numberOf(document) + this.#partsOfPage > PartNumber.VECTORS_END) throw FULL;
    if (document >= this.extent)
      this.#parts.writeWords(PartNumber.EXTENT, [document + EXTENT_STEP]);
    const old = this.slotCount === 1 ? undefined : this.pageOf(document);
    assert(!this.has(old, document), "a document gets a second vector");
    const page = this.#toggle(old, document);
    page.set(vector, this.startOf(document));
    this.#write(document, page);
  }

  remove(document: number): void {
    const old = this.pageOf(document);
    if (!this.has(old, document)) throw DAMAGED_FIELD;
    const page = this.#toggle(old, document);
    const start = this.startOf(document);
    if (start < page.length) page.fill(0, start, start + this.#vectorBytes);
    this.#write(document, page);
  }

  /** Returns a copy of the page in which the document's bit is inverted. */
  #toggle(old: Uint8Array | undefined, document: number): Uint8Array {
    const used = (old === undefined ? 0 : wordAt(old, 0)) ^ this.#bitOf(document);
    const page = resized(old, this.#pageBytesOf(used));
    putWord(page, 0, used);
    return page;
  }

  #write(document: number, page: Uint8Array): void {
    for (let index = 0; index < this.#partsOfPage; index++) {
      const number = this.#numberOf(document) + index;
      if (page.length === SLOTS_AT) this.#parts.remove(number);
      else this.#parts.write(number, page.subarray(index * CHUNK_BYTES, (index + 1) * CHUNK_BYTES));
    }
  }

  #numberOf(document: number): number {
    return PartNumber.VECTORS + Math.floor(document / this.slotCount) * this.#partsOfPage;
  }

  #bitOf(document: number): number {
    return 1 << (document & (this.slotCount - 1));
  }

  #pageBytesOf(used: number): number {
    return SLOTS_AT + (SLOTS_MAX - Math.clz32(used)) * this.#vectorBytes;
  }
}
