/**
 * Applies an edit (base/record/byte-edit.ts) to an image: in the writer, in replicas and at recovery alike.
 *
 *     open() ─► copy(), unless the base is an image that `fits` ─► apply()
 *
 * Hot: allocates nothing.
 */
import { copyBytes } from "../../base/bytes/bytes.ts";
import { countBytes } from "../../base/progress.ts";
import { applyEdit, type EncodedEdit } from "../../base/record/byte-edit.ts";
import { RecordFlag, valueStartAt } from "../../base/record/record.ts";
import { type KeyQuery, RecordView } from "../keys/order-key.ts";
import type { Memtable } from "./memtable.ts";
import { IMAGE_ORIGIN } from "./region.ts";

export class ImageEditor {
  readonly #memtable: Memtable;
  #base = new RecordView();
  #position = 0;
  #length = 0;
  #setsExpiry = false;
  /** Whether the base may change in place. */
  fits = false;

  constructor(memtable: Memtable) {
    this.#memtable = memtable;
  }

  /** `position` is that of the base, or 0. `length` is that of the new value. Borrows the base, and gives it the new flags. */
  open(base: RecordView, position: number, length: number, patchFlags: number): void {
    const flags = patchFlags === 0 ? base.flags : patchFlags & RecordFlag.EXPIRES;
    this.#base = base;
    this.#position = position;
    this.#length = length;
    this.#setsExpiry = patchFlags !== 0;
    // An expiry lengthens the header.
    this.fits =
      position !== 0 &&
      flags === base.flags &&
      this.#memtable.imageWriter.hasRoomAt(position, length);
    base.flags = flags;
  }

  /** Makes a new image the newest record of the query. */
  copy(query: KeyQuery, indexHash: number): void {
    const memtable = this.#memtable;
    const { bytes, valueStart, valueEnd } = this.#base;
    const room = Math.max(this.#length, valueEnd - valueStart);
    const image = memtable.imageWriter.addDirty(query, indexHash, this.#base, room, this.#position);
    const region = memtable.regionAt(image);
    const start = valueStartAt(region.words, region.offsetOf(image));
    copyBytes(bytes, valueStart, valueEnd, region.bytes, start);
    countBytes(room);
    memtable.copiedBytes += room;
    memtable.active.copiedBytes += room;
    this.#position = image;
  }

  /** Applies the PATCH record that comes next, at `patchOffset` of the active segment. Returns the position of the image. */
  apply(edit: EncodedEdit, patchOffset: number, expiry: number): number {
    const { active, imageWriter } = this.#memtable;
    const image = this.#position;
    const region = this.#memtable.regionAt(image);
    const { words, bytes } = region;
    const offset = region.offsetOf(image);
    const word = offset >>> 2;
    applyEdit(
      edit,
      bytes,
      valueStartAt(words, offset),
      this.#base.valueEnd - this.#base.valueStart,
    );
    imageWriter.stamp(image, this.#length, patchOffset);
    if (this.#setsExpiry) words[word + IMAGE_ORIGIN] = active.positionOf(patchOffset);
    if (expiry !== 0) {
      words[word + 4] = expiry | 0;
      words[word + 5] = (expiry / 2 ** 32) | 0;
      active.noteExpiry(expiry);
    }
    return image;
  }
}
