/**
 * The Bloom filter that the current command works on. A store has one such object. bloom-record.ts has its records.
 *
 *     select(key) ─► open() ─► create(), has(), add(), read(), write() ─► save()
 *
 * No other key may be selected in between. Parts may reach the log before save(), so a command checks its arguments first.
 *
 * Hot: has() and add() allocate only for the hash, and for a new layer.
 */
import { copyBytes, uint48At, wordAt } from "../../../base/bytes/bytes.ts";
import { BloomShape, emptyLayer, SHAPE_BYTES_MAX } from "../../../base/record/bloom-shape.ts";
import { RecordType, VERSION_BYTES } from "../../../base/record/record.ts";
import type { RecordView } from "../../../lsm/keys/order-key.ts";
import { refuseMoreParts } from "../../records/long-keys.ts";
import type { Records } from "../../records/records.ts";
import { wrongTypeOf } from "../collections/collection.ts";
import { PageContent } from "../collections/page.ts";
import { contentOf, decodeRoot, ROOT_PAGE_COUNT_OFFSET } from "../collections/root.ts";
import { BitParts } from "./bit-parts.ts";
import {
  filterRoot,
  fitsOneRecord,
  PACKED_SHAPE_OFFSET,
  packedFilter,
  partsFor,
  ROOT_SHAPE_OFFSET,
} from "./bloom-record.ts";
import { ItemBits } from "./item-bits.ts";

/** A filter is `full` if it does not scale, and `at limit` if it may not have another layer. */
export type Addition = "added" | "present" | "full" | "at limit";

export interface FilterHost {
  readonly found: RecordView;
  findAny(): boolean;
}

const NO_BITS = new Uint8Array(0);
/** An item usually has a dozen bits, but loaded layers can make that half a million. */
const STEP_BITS = 1024;

export class BloomFilter {
  readonly #records: Records;
  readonly #host: FilterHost;
  readonly #parts: BitParts;
  readonly #item = new ItemBits();
  /** The value of the key's record is [0, #length) of these bytes. */
  readonly #bytes = Buffer.alloc(ROOT_SHAPE_OFFSET + SHAPE_BYTES_MAX);
  readonly #value = {
    bytes: this.#bytes,
    view: new DataView(this.#bytes.buffer, this.#bytes.byteOffset),
    fieldBytes: this.#bytes.length,
  };
  #length = 0;
  readonly #packedShape = new BloomShape(this.#bytes.subarray(PACKED_SHAPE_OFFSET));
  readonly #rootShape = new BloomShape(this.#bytes.subarray(ROOT_SHAPE_OFFSET));
  #isPacked = true;
  #expiry = 0;
  /** Position of the record in the memtable; 0 if it has to be written whole. */
  #position = 0;
  #hasChanged = false;
  #usedBits = 0;
  /** While this is false, only create() may be called. */
  exists = false;

  constructor(records: Records, host: FilterHost) {
    this.#records = records;
    this.#host = host;
    this.#parts = new BitParts(records);
  }

  /** Valid until the next change, or the next open(). */
  get shape(): BloomShape {
    return this.#isPacked ? this.#packedShape : this.#rootShape;
  }

  /** Bytes of the record and of all bits, stored or not. */
  get byteLength(): number {
    return this.#length + (this.#isPacked ? 0 : this.shape.bitBytes);
  }

  /** Whether so many bits were tested or set since open() that other work may be due. */
  get isStepOver(): boolean {
    return this.#usedBits >= STEP_BITS;
  }

  /** Saves the filter, ends a step, and opens the filter again. */
  *pause(): Generator<undefined> {
    this.save();
    this.#records.selectKey();
    yield;
    this.open();
  }

  /** Shows the selected key. Throws WRONG_TYPE. */
  open(): this {
    if (!this.tryOpen()) throw wrongTypeOf(this.#host.found);
    return this;
  }

  /** As open(), but returns false for a key of another type, and shows it as one that does not exist. */
  tryOpen(): boolean {
    const { found } = this.#host;
    const isThere = this.#host.findAny();
    this.exists = isThere && contentOf(found) === PageContent.BLOOM;
    this.#hasChanged = false;
    this.#usedBits = 0;
    if (!this.exists) return !isThere;
    this.#expiry = found.expiry;
    this.#position = this.#records.foundPosition;
    this.#load(found.type === RecordType.PACKED, found.bytes, found.valueStart, found.valueEnd);
    return true;
  }

  #load(isPacked: boolean, source: Uint8Array, start = 0, end = source.length): void {
    const bytes = this.#bytes;
    copyBytes(source, start, end, bytes, 0);
    this.#length = end - start;
    this.#isPacked = isPacked;
    if (isPacked) this.#parts.open(0, 0, 0);
    else
      this.#parts.open(
        uint48At(bytes, VERSION_BYTES),
        uint48At(bytes, 0),
        wordAt(bytes, ROOT_PAGE_COUNT_OFFSET),
      );
  }

  /** Makes the missing key a filter without a set bit. REQUIRES: the shape is sound. */
  create(shape: BloomShape): void {
    this.#refuseLongKey(shape);
    this.exists = true;
    this.#expiry = 0;
    this.#replace(shape, NO_BITS);
  }

  #refuseLongKey(shape: BloomShape): void {
    const { keyStart, keyEnd } = this.#records.query;
    refuseMoreParts(keyEnd - keyStart, 0, partsFor(shape.bitBytes));
  }

  /** Begins a new value, whose bits begin with `bits`. */
  #replace(shape: BloomShape, bits: Uint8Array): void {
    this.#position = 0;
    this.#hasChanged = true;
    if (fitsOneRecord(shape)) {
      this.#load(true, packedFilter(shape, bits));
      return;
    }
    const version = this.#records.nextSequence;
    this.#load(false, filterRoot(shape, { count: 0, version, origin: 0 }));
    this.#parts.write(0, bits);
  }

  /** Offset of the first bit: in the record of a packed filter, or else in the parts. */
  get #bitsOffset(): number {
    return this.#isPacked ? PACKED_SHAPE_OFFSET + this.shape.length : 0;
  }

  /** Returns false if the item was never added. */
  has(item: Uint8Array): boolean {
    const { shape } = this;
    this.#parts.flush();
    this.#item.hash(item);
    let offset = this.#bitsOffset + shape.bitBytes;
    // Later layers have more items.
    for (let layer = shape.layerCount - 1; layer >= 0; layer--) {
      offset -= shape.bytesOf(layer);
      if (this.#hasAllBits(8 * offset, shape.bitsOf(layer), shape.hashesOf(layer))) return true;
    }
    return false;
  }

  #hasAllBits(first: number, bits: number, hashes: number): boolean {
    for (let index = 0; index < hashes; index++) {
      const bit = first + this.#item.at(index, bits);
      this.#usedBits++;
      const isSet = this.#isPacked
        ? (this.#bytes[bit >> 3]! & (1 << (bit & 7))) !== 0
        : this.#parts.has(bit);
      if (!isSet) return false;
    }
    return true;
  }

  add(item: Uint8Array): Addition {
    if (this.has(item)) return "present";
    if (this.shape.isLastLayerFull) {
      if (!this.shape.isScaling) return "full";
      if (!this.#addLayer()) return "at limit";
    }
    const { shape } = this;
    const layer = shape.layerCount - 1;
    const first = 8 * (this.#bitsOffset + shape.bitBytes - shape.bytesOf(layer));
    const bits = shape.bitsOf(layer);
    for (let index = shape.hashesOf(layer) - 1; index >= 0; index--) {
      const bit = first + this.#item.at(index, bits);
      if (this.#isPacked) this.#bytes[bit >> 3]! |= 1 << (bit & 7);
      else this.#parts.set(bit);
    }
    this.#usedBits += shape.hashesOf(layer);
    shape.countItem();
    this.#hasChanged = true;
    return "added";
  }

  /** Returns false, and changes nothing, if the layer would pass a limit. */
  #addLayer(): boolean {
    const { shape } = this;
    const { capacity, errorRate } = shape.layers().at(-1)!;
    const layer = emptyLayer(capacity * shape.expansion, errorRate / 2);
    if (!shape.canAdd(layer)) return false;
    // The longer shape overwrites the first of them.
    const bits = this.#isPacked
      ? Buffer.from(this.#bytes.subarray(this.#bitsOffset, this.#length))
      : undefined;
    shape.add(layer);
    this.#refuseLongKey(shape);
    if (bits !== undefined) this.#replace(shape, bits);
    else {
      const { count } = this.#parts;
      this.#load(false, filterRoot(shape, { ...decodeRoot(this.#bytes, 0), count }));
      this.#position = 0;
    }
    return true;
  }

  /** Fills `target` with the bits from byte `offset` on. REQUIRES: the filter has so many, and no item was added since open(). */
  read(offset: number, target: Uint8Array): void {
    const start = this.#bitsOffset + offset;
    if (this.#isPacked) copyBytes(this.#bytes, start, start + target.length, target, 0);
    else this.#parts.read(start, target);
  }

  /** Replaces the bits from byte `offset` on. REQUIRES: as for read(). */
  write(offset: number, source: Uint8Array): void {
    if (this.#isPacked) this.#bytes.set(source, this.#bitsOffset + offset);
    else this.#parts.write(offset, source);
    this.#position = 0;
    this.#hasChanged = true;
  }

  save(): void {
    if (!this.#hasChanged) return;
    if (!this.#isPacked) this.#value.view.setUint32(0, this.#parts.count, true);
    this.#parts.saveWithKey(
      this.#isPacked,
      this.#position,
      this.#expiry,
      this.#value,
      this.#length,
    );
  }
}
