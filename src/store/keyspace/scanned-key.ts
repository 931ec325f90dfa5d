/**
 * A key that a scan has found.
 *
 * Hot: the names of many keys share a buffer, since a Buffer for each costs more than finding it (`bench tables`).
 * The fields are only declared, which saves a call of their initializer.
 */
import { bufferOf, copyFewBytes } from "../../base/bytes/bytes.ts";
import type { RecordView } from "../../lsm/keys/order-key.ts";
import { contentOf } from "../types/collections/root.ts";

const SHARED_BYTES = 8 * 1024;
let shared = Buffer.alloc(0);
let sharedEnd = 0;

export class ScannedKey {
  /** The name is bytes[start, end), which never change. */
  declare readonly bytes: Buffer;
  declare readonly start: number;
  declare readonly end: number;
  declare position: number;
  /** PageContent of a collection; 0: a string. */
  declare readonly content: number;
  /** The place of its record among the copies of KeyScan.pageWithCopies(). */
  declare copyStart?: number;
  declare copyEnd?: number;

  constructor(view: RecordView, position: number) {
    const length = view.keyEnd - view.keyStart;
    if (sharedEnd + length > shared.length) {
      shared = Buffer.allocUnsafeSlow(Math.max(length, SHARED_BYTES));
      sharedEnd = 0;
    }
    copyFewBytes(view.bytes, view.keyStart, view.keyEnd, shared, sharedEnd);
    this.bytes = shared;
    this.start = sharedEnd;
    sharedEnd += length;
    this.end = sharedEnd;
    this.position = position;
    this.content = contentOf(view);
  }

  /** A new copy of the name. */
  get key(): Buffer {
    return bufferOf(this.bytes, this.start, this.end);
  }

  /** The bytes that the key adds to its page. */
  get pageBytes(): number {
    return this.copyEnd === undefined ? this.end - this.start : this.copyEnd - this.copyStart!;
  }
}
