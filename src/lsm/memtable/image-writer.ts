/**
 * Lays records out as images, and indexes them. images.ts has their memory and their life cycle, region.ts their prefix.
 *
 * Hot: allocates nothing.
 */
import { copyBytes, copyFewBytes } from "../../base/bytes/bytes.ts";
import {
  alignRecord,
  CHUNK_BYTES,
  keyStartAt,
  RecordFlag,
  RecordType,
  recordBytes,
  valueStartAt,
} from "../../base/record/record.ts";
import type { KeyQuery, RecordView } from "../keys/order-key.ts";
import type { Images } from "./images.ts";
import type { MemorySegment, Region } from "./memory-segment.ts";
import { type PositionIndex, SWEPT_PER_RECORD } from "./position-index.ts";
import {
  IMAGE_DEAD,
  IMAGE_ORDINAL,
  IMAGE_ORIGIN,
  IMAGE_PATCH,
  IMAGE_ROOM,
  IMAGE_ROOM_MASK,
} from "./region.ts";

/** An image gets room for a quarter more, and for some elements at least, if the active segment has written its base. */
const ROOM_SHIFT = 2;
const ROOM_BYTES_MIN = 48;

/** The methods of Memtable that images use. */
interface ImageHost {
  readonly active: MemorySegment;
  partsStamp: number;
  regionAt(position: number): Region;
  isActive(position: number): boolean;
  originOf(position: number): number;
  replace(query: KeyQuery, indexHash: number, position: number): number;
}

export class ImageWriter {
  readonly #memtable: ImageHost;
  readonly #images: Images;
  readonly #index: PositionIndex;

  constructor(memtable: ImageHost, images: Images, index: PositionIndex) {
    this.#memtable = memtable;
    this.#images = images;
    this.#index = index;
  }

  /**
   * Copies a record that a table has for the query to a clean image, if that is worth it. Returns its position, or 0.
   * REQUIRES: the memtable has no record of the query; no open unit has written.
   */
  addClean(query: KeyQuery, indexHash: number, record: RecordView): number {
    const { bytes, valueStart, valueEnd, flags } = record;
    const keyBytes = query.keyEnd - query.keyStart;
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    const size = recordBytes(flags, keyBytes, subKeyBytes, valueEnd - valueStart);
    if (!this.#images.isWanted(indexHash, size, record.type === RecordType.PACKED)) return 0;
    if (this.#index.isFull) return 0;
    const position = this.#images.addClean(size);
    if (position === 0) return 0;
    const region = this.#memtable.regionAt(position);
    const valueAt = layRecord(region, position, query, record);
    copyBytes(bytes, valueStart, valueEnd, region.bytes, valueAt);
    this.#index.add(indexHash, position);
    this.#index.sweep(SWEPT_PER_RECORD, size);
    return position;
  }

  /** Whether the record at `position` is an image that may get a value of `valueBytes` where it lies. Hot. */
  hasRoomAt(position: number, valueBytes: number): boolean {
    const region = this.#memtable.regionAt(position);
    if (!region.hasImages || region.segment !== this.#memtable.active) return false;
    const offset = region.offsetOf(position);
    const room = region.words[(offset >>> 2) + IMAGE_ROOM]!;
    return (
      (room & IMAGE_DEAD) === 0 &&
      valueStartAt(region.words, offset) + valueBytes <= offset + (room & IMAGE_ROOM_MASK)
    );
  }

  /**
   * Makes a dirty image the newest record of the query, with the type and expiry of `base`, and room for `valueBytes`.
   * `basePosition` is that of the record which it replaces, or 0. Returns its position. The caller writes the value, and calls stamp().
   */
  addDirty(
    query: KeyQuery,
    indexHash: number,
    base: RecordView,
    valueBytes: number,
    basePosition: number,
  ): number {
    const isGrowing = this.#memtable.isActive(basePosition);
    const keyBytes = query.keyEnd - query.keyStart;
    const subKeyBytes = query.subKeyEnd - query.subKeyStart;
    const spareBytes = isGrowing
      ? alignRecord(
          Math.max(ROOM_BYTES_MIN, Math.min(valueBytes >>> ROOM_SHIFT, CHUNK_BYTES - valueBytes)),
        )
      : 0;
    const room = recordBytes(base.flags, keyBytes, subKeyBytes, valueBytes) + spareBytes;
    const position = this.#images.addDirty(this.#memtable.active, room);
    const region = this.#memtable.regionAt(position);
    const word = region.offsetOf(position) >>> 2;
    layRecord(region, position, query, base);
    region.words[word + IMAGE_ROOM] = room;
    region.words[word + IMAGE_ORIGIN] = this.#memtable.originOf(
      this.#memtable.replace(query, indexHash, position),
    );
    return position;
  }

  /** Notes that the image at `position` has `valueBytes` now, by the PATCH record that comes next, at `offset` of the active segment. */
  stamp(position: number, valueBytes: number, offset: number): void {
    const active = this.#memtable.active;
    const region = this.#memtable.regionAt(position);
    const { words } = region;
    const word = region.offsetOf(position) >>> 2;
    words[word + IMAGE_PATCH] = active.positionOf(offset);
    words[word + IMAGE_ORDINAL] = active.recordCount;
    words[word + 2] = valueBytes;
    if (words[word + 3]! >>> 16 !== 0) this.#memtable.partsStamp++;
  }
}

/** Writes a record of the query like `model` at `position`, up to its value. Returns the offset of that. */
const layRecord = (
  region: Region,
  position: number,
  query: KeyQuery,
  model: RecordView,
): number => {
  const { words, bytes } = region;
  const offset = region.offsetOf(position);
  const word = offset >>> 2;
  const keyBytes = query.keyEnd - query.keyStart;
  const subKeyBytes = query.subKeyEnd - query.subKeyStart;
  words[word] = model.type | (model.flags << 8) | (query.slot << 16);
  words[word + 1] = query.hash;
  words[word + 2] = model.valueEnd - model.valueStart;
  words[word + 3] = keyBytes | (subKeyBytes << 16);
  if ((model.flags & RecordFlag.EXPIRES) !== 0) {
    words[word + 4] = model.expiry | 0;
    words[word + 5] = (model.expiry / 2 ** 32) | 0;
  }
  const keyAt = keyStartAt(words, offset);
  copyFewBytes(query.bytes, query.keyStart, query.keyEnd, bytes, keyAt);
  copyFewBytes(query.subBytes, query.subKeyStart, query.subKeyEnd, bytes, keyAt + keyBytes);
  return keyAt + keyBytes + subKeyBytes;
};
