/**
 * The sketch that one command works on: its shape, and its body as an array of bytes. sketch-record.ts has the records.
 *
 *     select(key) ─► SketchKeys.open() or create() ─► reads and changes, on copies of the parts ─► save(): patches
 *
 * Its key has to be selected for each call. Only save() and pause() write.
 */
import { copyBytes, uint48At } from "../../../base/bytes/bytes.ts";
import { RecordType, VERSION_BYTES } from "../../../base/record/record.ts";
import {
  isSoundShape,
  readShape,
  type SketchKind,
  type SketchShape,
  shapeBytesOf,
  writeShape,
} from "../../../base/record/sketch-shape.ts";
import { Refusal } from "../../../base/reply-errors.ts";
import type { RecordView } from "../../../lsm/keys/order-key.ts";
import { refuseMoreParts } from "../../records/long-keys.ts";
import type { Records } from "../../records/records.ts";
import { BitParts, eachPart } from "../bloom/bit-parts.ts";
import type { FilterHost } from "../bloom/bloom-filter.ts";
import {
  filterRoot,
  fitsOneRecord,
  PACKED_BYTES_MAX,
  PACKED_SHAPE_OFFSET,
  PART_BYTES,
  packedFilter,
  partsFor,
  ROOT_SHAPE_OFFSET,
} from "../bloom/bloom-record.ts";
import { wrongTypeOf } from "../collections/collection.ts";
import { NO_BYTES } from "../collections/page.ts";
import { contentOf, decodeRoot } from "../collections/root.ts";
import { SKETCH_CONTENTS, storedShape } from "./sketch-record.ts";

export const DAMAGED_SKETCH = new Refusal(
  "ERR this sketch is damaged: delete the key, or restore it from a backup",
);

/** Work is counted in accesses of the body. */
const STEP_WORK = 4096;
const PART_WORK = 16;
/** A pause writes and drops the copies of parts once there are more. */
const COPIES_MAX = 4096;
const ROOT_ROOM_OFFSET = 22;

const written = Buffer.alloc(PACKED_BYTES_MAX);
const WRITTEN = {
  bytes: written,
  view: new DataView(written.buffer, written.byteOffset),
  fieldBytes: written.length,
};

interface SketchStore {
  readonly records: Records;
  readonly host: FilterHost;
  readonly parts: BitParts;
}

interface PartCopy {
  readonly number: number;
  readonly bytes: Buffer;
  hasChanged: boolean;
}

export class SketchKeys {
  readonly #store: SketchStore;

  constructor(records: Records, host: FilterHost) {
    this.#store = { records, host, parts: new BitParts(records) };
  }

  /** Returns the sketch of the selected key; undefined if the key is missing. Throws WRONG_TYPE. */
  open<Field extends string>(kind: SketchKind<Field>): Sketch<Field> | undefined {
    const { host } = this.#store;
    if (!host.findAny()) return undefined;
    const sketch = this.openFound(kind);
    if (sketch === undefined) throw wrongTypeOf(host.found);
    return sketch;
  }

  /** Returns undefined if the key that was just found has another type. */
  openFound<Field extends string>(kind: SketchKind<Field>): Sketch<Field> | undefined {
    const { found } = this.#store.host;
    return contentOf(found) === SKETCH_CONTENTS[kind.type]
      ? new Sketch(this.#store, kind, found)
      : undefined;
  }

  /** Returns a sketch whose body is all zeros. Its save() replaces the selected key. REQUIRES: the shape is sound. */
  create<Field extends string>(kind: SketchKind<Field>, shape: SketchShape<Field>): Sketch<Field> {
    const bytes = packedFilter(storedShape(kind, shape, 0), NO_BYTES);
    const sketch = new Sketch(this.#store, kind, {
      type: RecordType.PACKED,
      bytes,
      valueStart: 0,
      valueEnd: bytes.length,
      expiry: 0,
    });
    sketch.grow({});
    return sketch;
  }
}

export class Sketch<Field extends string = string> {
  readonly kind: SketchKind<Field>;
  /** The caller changes it, but uses grow() for a longer body. */
  readonly shape: SketchShape<Field>;
  readonly expiry: number;
  readonly #store: SketchStore;
  /** A copy of the value of the key's record. A root has version 0 until it is saved. */
  #value: Buffer;
  #isPacked: boolean;
  readonly #packedStart: number;
  /** False if the record has to be written whole. */
  #canPatch = true;
  readonly #copies = new Map<number, PartCopy>();
  readonly #changed: PartCopy[] = [];
  #last: PartCopy | undefined;
  #pausedWork = 0;
  /** The work so far. The caller adds that which is no access of the body. */
  work = 0;

  constructor(
    store: SketchStore,
    kind: SketchKind<Field>,
    record: Pick<RecordView, "type" | "bytes" | "valueStart" | "valueEnd" | "expiry">,
  ) {
    this.#store = store;
    this.kind = kind;
    this.expiry = record.expiry;
    this.#isPacked = record.type === RecordType.PACKED;
    this.#packedStart = PACKED_SHAPE_OFFSET + shapeBytesOf(kind);
    this.#value = Buffer.allocUnsafe(record.valueEnd - record.valueStart);
    copyBytes(record.bytes, record.valueStart, record.valueEnd, this.#value, 0);
    this.shape = readShape(kind, this.#value, this.#shapeStart);
  }

  get #shapeStart(): number {
    return this.#isPacked ? PACKED_SHAPE_OFFSET : ROOT_SHAPE_OFFSET;
  }

  get #roomBytes(): number {
    return this.#isPacked
      ? this.#value.length - this.#packedStart
      : uint48At(this.#value, ROOT_ROOM_OFFSET);
  }

  get bodyBytes(): number {
    return this.kind.bodyBytes(this.shape);
  }

  /** Bytes of the record and of all parts, stored or not. */
  get byteLength(): number {
    return this.#value.length + (this.#isPacked ? 0 : this.#roomBytes);
  }

  /** The number of parts in use since the last save(). */
  get copyCount(): number {
    return this.#copies.size;
  }

  get isStepOver(): boolean {
    return this.work - this.#pausedWork >= STEP_WORK;
  }

  *pause(): Generator<undefined> {
    if (this.#copies.size > COPIES_MAX) {
      if (this.#changed.length > 0) this.save();
      else this.#dropCopies();
    }
    this.#pausedWork = this.work;
    this.#store.records.selectKey();
    yield;
  }

  #dropCopies(): void {
    this.#copies.clear();
    this.#changed.length = 0;
    this.#last = undefined;
  }

  #openParts(): BitParts {
    const { parts } = this.#store;
    if (this.#isPacked) parts.open(0, 0, 0);
    else
      parts.open(
        uint48At(this.#value, VERSION_BYTES),
        uint48At(this.#value, 0),
        partsFor(this.#roomBytes),
      );
    return parts;
  }

  #part(number: number, willChange: boolean): Buffer {
    let copy = this.#last?.number === number ? this.#last : this.#copies.get(number);
    if (copy === undefined) {
      copy = { number, bytes: Buffer.allocUnsafe(PART_BYTES), hasChanged: false };
      this.#openParts().copy(number, copy.bytes);
      this.#copies.set(number, copy);
      this.work += PART_WORK;
    }
    if (willChange && !copy.hasChanged) {
      copy.hasChanged = true;
      this.#changed.push(copy);
    }
    this.#last = copy;
    return copy.bytes;
  }

  /** Byte `offset` of the body is at #indexOf() of the result. */
  #bytesWith(offset: number, willChange: boolean): Buffer {
    this.work++;
    return this.#isPacked ? this.#value : this.#part((offset / PART_BYTES) | 0, willChange);
  }

  #indexOf(offset: number): number {
    return this.#isPacked ? this.#packedStart + offset : offset & (PART_BYTES - 1);
  }

  byte(offset: number): number {
    return this.#bytesWith(offset, false)[this.#indexOf(offset)]!;
  }

  setByte(offset: number, value: number): void {
    this.#bytesWith(offset, true)[this.#indexOf(offset)] = value;
  }

  /** Unsigned. REQUIRES: `offset` is a multiple of 4. */
  word(offset: number): number {
    return this.#bytesWith(offset, false).readUInt32LE(this.#indexOf(offset));
  }

  setWord(offset: number, value: number): void {
    this.#bytesWith(offset, true).writeUInt32LE(value, this.#indexOf(offset));
  }

  read(offset: number, length: number): Buffer {
    const target = Buffer.allocUnsafe(length);
    eachPart(offset, length, (_number, _at, from, to) => {
      const start = this.#indexOf(offset + from);
      copyBytes(this.#bytesWith(offset + from, false), start, start + to - from, target, from);
    });
    return target;
  }

  write(offset: number, source: Uint8Array): void {
    eachPart(offset, source.length, (_number, _at, from, to) =>
      copyBytes(
        source,
        from,
        to,
        this.#bytesWith(offset + from, true),
        this.#indexOf(offset + from),
      ),
    );
  }

  /** Changes the shape, and adds zeros to the body. Returns false, and changes nothing, if that would pass a limit. */
  grow(changes: Partial<SketchShape<Field>>): boolean {
    if (!isSoundShape(this.kind, { ...this.shape, ...changes })) return false;
    const stored = storedShape(this.kind, Object.assign(this.shape, changes));
    if (stored.bitBytes <= this.#roomBytes) return true;
    const { keyStart, keyEnd } = this.#store.records.query;
    refuseMoreParts(keyEnd - keyStart, 0, partsFor(stored.bitBytes));
    if (!this.#isPacked) {
      this.#value = filterRoot(stored, decodeRoot(this.#value, 0));
      return true;
    }
    const body = this.#value.subarray(this.#packedStart);
    this.#isPacked = fitsOneRecord(stored);
    this.#canPatch &&= this.#isPacked && body.length > 0;
    this.#value = this.#isPacked
      ? packedFilter(stored, body)
      : filterRoot(stored, { count: 0, version: 0, origin: 0 });
    if (!this.#isPacked) this.write(0, body);
    return true;
  }

  save(): void {
    const { records, host } = this.#store;
    const value = writeShape(this.kind, this.shape, this.#value, this.#shapeStart);
    if (!this.#isPacked && uint48At(value, VERSION_BYTES) === 0)
      value.writeUIntLE(records.nextSequence, VERSION_BYTES, VERSION_BYTES);
    records.selectKey();
    const position = host.findAny() && this.#canPatch ? records.foundPosition : 0;
    const parts = this.#openParts();
    for (const { number, bytes } of this.#changed) parts.replace(number, bytes);
    if (!this.#isPacked) value.writeUInt32LE(parts.count, 0);
    written.set(value);
    parts.saveWithKey(this.#isPacked, position, this.expiry, WRITTEN, value.length);
    this.#dropCopies();
  }
}
