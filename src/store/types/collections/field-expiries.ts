/**
 * The fields of a hash that expire, earliest first: ordered pages whose keys are the expiry (u48, big-endian) and the name as its
 * hashed page holds it, a string or a reference. So one descent counts the fields that have expired.
 */
import { copyFewBytes } from "../../../base/bytes/bytes.ts";
import { OrderedPages } from "./ordered-pages.ts";
import { fieldExpiryAt, PAGE_BYTES_MAX, type Page } from "./page.ts";
import type { Parts } from "./parts.ts";
import type { Root } from "./root.ts";

export const TIME_BYTES = 6;

const key = Buffer.alloc(PAGE_BYTES_MAX);
const keyView = new DataView(key.buffer, key.byteOffset);

function writeTime(ms: number): void {
  keyView.setUint16(0, (ms / 2 ** 32) | 0);
  keyView.setInt32(2, ms | 0);
}

const keyTime = (): number => keyView.getUint16(0) * 2 ** 32 + keyView.getUint32(2);

/** Writes the key of a field, and returns its length. */
function writeKey(page: Page, index: number): number {
  const start = page.bodyAt(index);
  const end = page.readString(start);
  writeTime(fieldExpiryAt(page.bytes, end));
  copyFewBytes(page.bytes, start, end, key, TIME_BYTES);
  return TIME_BYTES + end - start;
}

export class FieldExpiries {
  readonly #ordered: OrderedPages;

  constructor(parts: Parts) {
    this.#ordered = new OrderedPages(parts, true);
  }

  /** Adds the field at `index` of a hashed page. REQUIRES: it has an expiry, and the page is being changed. */
  add(root: Root, page: Page, index: number): void {
    this.#ordered.openCounting(root.ordered);
    this.#ordered.add(key, 0, writeKey(page, index));
    const expiry = keyTime();
    if (root.earliestExpiry === 0 || expiry < root.earliestExpiry) root.earliestExpiry = expiry;
  }

  /** Takes add() back. */
  remove(root: Root, page: Page, index: number): void {
    this.#ordered.openCounting(root.ordered);
    this.#ordered.removeKey(key, 0, writeKey(page, index));
    if (keyTime() === root.earliestExpiry)
      root.earliestExpiry = this.#ordered.count === 0 ? 0 : this.expiryAt(0);
  }

  /** Returns the number of fields that have expired at `nowMs`. They have the lowest ranks. */
  countExpired(root: Root, nowMs: number): number {
    this.#ordered.openCounting(root.ordered);
    writeTime(nowMs + 1);
    return this.#ordered.rankOf(key, 0, TIME_BYTES);
  }

  /** Returns the earliest expiry after `nowMs`; 0 if there is none. */
  firstAfter(root: Root, nowMs: number): number {
    const rank = this.countExpired(root, nowMs);
    return rank < this.#ordered.count ? this.expiryAt(rank) : 0;
  }

  /** Returns the page with the key of this rank, which is its [from, to). REQUIRES: countExpired(). */
  keyAt(rank: number): Page {
    const { page, index } = this.#ordered.at(rank);
    page.readString(page.bodyAt(index));
    return page;
  }

  expiryAt(rank: number): number {
    const { bytes, from } = this.keyAt(rank);
    copyFewBytes(bytes, from, from + TIME_BYTES, key, 0);
    return keyTime();
  }
}
