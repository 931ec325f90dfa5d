/**
 * An RDB file of Redis or Valkey, item by item, in the words of rdb-reader.ts.
 *
 *     file  "REDIS" and 4 digits, or "VALKEY" and 3: the version;  items;  255;  from version 5 on a CRC-64 of all before, or zeros
 *     key   [expiry]  [use]  [modules' data]  type (1)  key  value (rdb-values.ts)
 *
 *     254  the database of the next keys     250  auxiliary field: name, value     247  a module's own data
 *     253  expiry in seconds (4)             249  use: frequency (1)               245  a library: its code
 *     252  expiry in milliseconds (8)        248  use: idle time                   244  a slot, and its two sizes
 *     251  the database's two sizes          107, 121  a length (Redis Enterprise)
 *     243  Redis: modules' data of the key.  Valkey: an import of slots: name, count, first and last slot of each range
 *
 * The checksum comes last: no item can be trusted before next() has returned undefined.
 */

import type { File } from "../base/disk/file-system.ts";
import { CHUNK_BYTES, KEY_BYTES_MAX } from "../base/record/record.ts";
import { BAD_FORMAT, BeyondLimit } from "./byte-reader.ts";
import { checksumBytes, crc64 } from "./crc64.ts";
import { CUT, FileWindow } from "./file-window.ts";
import { isForeign, passForeignValue, passKeyData, passModuleData } from "./foreign-values.ts";
import type { ImportReport } from "./import-report.ts";
import { isRedis8Type, type Obstacle, shownKey, unheldModuleValue } from "./obstacles.ts";
import {
  CHECKSUM_BYTES,
  FOOTER_BYTES,
  RdbOpcode,
  RdbReader,
  RdbType,
  VALKEY_VERSION,
  VERSION_MAX,
} from "./rdb-reader.ts";
import type { StreamPart } from "./rdb-stream.ts";
import {
  expiryOf,
  formOf,
  type RdbValue,
  readModuleForm,
  unknownType,
  type ValueForm,
} from "./rdb-values.ts";
import {
  decodeIndexes,
  INDEXES_FIELD,
  indexObstacle,
  type RdbIndex,
  readIndexes,
} from "./search-indexes.ts";

const MAGIC = /^(?:REDIS(\d{4})|VALKEY(\d{3}))$/;
const MAGIC_BYTES = 9;
/** The release is among the first auxiliary fields. */
const HEAD_BYTES = 1024;
const CHECKSUM_VERSION_MIN = 5;
/** A source without a disk ends its RDB with a mark, which some tools leave in the file. */
const END_MARK_BYTES = 40;
/** The longest string that Redis takes by default. */
const TEXT_BYTES_MAX = 512 << 20;
const COPY_AGAIN = "check the file with redis-check-rdb, or copy it again";

/** What follows the opcodes that mean nothing to dkv, for RdbReader.passEach(). */
const HINTS: Readonly<Record<number, string>> = {
  [RdbOpcode.FLASH_USE]: "n",
  [RdbOpcode.FLASH_SIZE]: "n",
  [RdbOpcode.SLOT_SIZES]: "nnn",
  [RdbOpcode.IDLE]: "n",
  [RdbOpcode.SIZES]: "nn",
};

/** The file is cut, changed, or of a kind that dkv does not read. */
export class RdbError extends Error {
  override readonly name = "RdbError";
  readonly path: string;
  readonly offset: number;

  constructor(cause: string, path: string, offset: number) {
    super(`${path} at offset ${offset}: ${cause}`);
    this.path = path;
    this.offset = offset;
  }
}

export interface RdbKey {
  readonly kind: "key";
  readonly database: number;
  readonly key: Buffer;
  /** 0: never. */
  readonly expiresAtMs: number;
  readonly type: RdbValue["type"];
}

export type RdbItem =
  /** Texts have one character per byte. */
  | { readonly kind: "aux"; readonly name: string; readonly value: string }
  | { readonly kind: "library"; readonly code: Buffer }
  | { readonly kind: "indexes"; readonly indexes: readonly RdbIndex[] }
  | RdbKey;

export interface RdbFileOptions {
  /** The offset at which the RDB begins, and one that it does not pass. */
  readonly start?: number | undefined;
  readonly end?: number | undefined;
  /** A longer string is BeyondLimit, and takes no memory. */
  readonly textBytesMax?: number;
}

/** Short strings with their keys, of one database. String i has the key bytes[starts[i], ends[i]), and its value up to starts[i + 1]. */
export class StringBatch {
  readonly bytes: Buffer;
  readonly starts: Int32Array;
  readonly ends: Int32Array;
  /** 0: never. */
  readonly expiries: Float64Array;
  count = 0;
  database = 0;

  constructor(countMax: number, bytesMax: number) {
    this.bytes = Buffer.allocUnsafeSlow(bytesMax);
    this.starts = new Int32Array(countMax + 1);
    this.ends = new Int32Array(countMax);
    this.expiries = new Float64Array(countMax);
  }
}

/** The value of the last key. */
interface CurrentValue {
  readonly item: RdbKey;
  readonly rdbType: number;
  readonly form: ValueForm;
  readonly start: number;
  /** Undefined until the value has been read or passed. */
  end: number | undefined;
  /** Whether the report has the counts and warnings of a stream. */
  isReported: boolean;
  isLengthWrong: boolean;
}

/** Whether an RDB begins at this offset. */
export function isRdbAt(file: File, offset: number): boolean {
  const magic = Buffer.alloc(MAGIC_BYTES);
  file.read(magic, offset);
  return MAGIC.test(magic.toString("latin1"));
}

/** Returns the auxiliary fields at the start of a file; none if it does not begin with an RDB. */
export function headFieldsOf(file: File): Map<string, string> {
  const fields = new Map<string, string>();
  if (!isRdbAt(file, 0)) return fields;
  const head = Buffer.alloc(HEAD_BYTES);
  const reader = new RdbReader(head.subarray(MAGIC_BYTES, file.read(head, 0)), () => undefined);
  try {
    while (reader.byte() === RdbOpcode.AUX) fields.set(`${reader.text()}`, `${reader.text()}`);
  } catch (error) {
    if (error !== BAD_FORMAT) throw error;
  }
  return fields;
}

/** Returns the release of Redis that has written the RDB at the start of a file; empty if the file does not name one. */
export function releaseOf(file: File): string {
  return /^[\d.]{1,32}$/.exec(headFieldsOf(file).get("redis-ver") ?? "")?.[0] ?? "";
}

export class RdbFile {
  readonly version: number;
  readonly #file: File;
  readonly #end: number;
  readonly #report: ImportReport;
  readonly #window: FileWindow;
  #database = 0;
  #current: CurrentValue | undefined = undefined;
  /** What has been read of the next key. */
  #expiresAtMs = 0;
  #hasEnded = false;
  /** Is called before memory is allocated for a long string, which is within the limit. May throw. */
  onLongText: ((bytes: number) => void) | undefined = undefined;

  /** Data of other modules, arrays and keys that are too long go to the report's obstacles, and are no items. */
  constructor(file: File, report: ImportReport, options: RdbFileOptions = {}) {
    const { start = 0, end = file.size(), textBytesMax = TEXT_BYTES_MAX } = options;
    this.#file = file;
    this.#end = end;
    this.#report = report;
    this.#window = new FileWindow(file, start, end, (bytes) => {
      if (bytes > textBytesMax)
        throw new BeyondLimit(`ERR a string of ${bytes} bytes, where ${textBytesMax} are the most`);
      this.onLongText?.(bytes);
    });
    const magic = this.#explained(() => this.#window.take(MAGIC_BYTES).toString("latin1"));
    const [, ofRedis, ofValkey] = MAGIC.exec(magic) ?? [];
    this.version = Number(ofRedis ?? ofValkey ?? 0);
    if (this.version === 0) throw new RdbError("this is no RDB file", file.path, start);
    if (this.version > VERSION_MAX || this.isValkey !== (ofValkey !== undefined))
      throw new RdbError(`the format ${magic} is unknown to this version of dkv`, file.path, start);
  }

  get isValkey(): boolean {
    return this.version >= VALKEY_VERSION;
  }

  /** How far the file has been read. After the last next(), the RDB ends here. */
  get offset(): number {
    return this.#window.offset;
  }

  /** Returns undefined at the end, if the checksum has matched. Passes what is unread of the last key's value. */
  next(): RdbItem | undefined {
    this.#leaveValue();
    return this.#explained(() => {
      while (!this.#hasEnded) {
        const item = this.#readItem(this.#window.byte());
        if (item !== undefined) return item;
      }
      return undefined;
    });
  }

  /**
   * Takes the next items into the batch while they are short strings and fit. next() continues with the first one that is not.
   * Allocates nothing per key: bench/import.ts.
   */
  nextStrings(batch: StringBatch): void {
    this.#leaveValue();
    batch.count = 0;
    batch.database = this.#database;
    if (this.#hasEnded) return;
    this.#explained(() => {
      const window = this.#window;
      while (batch.count < batch.ends.length) {
        const { offset } = window;
        if (this.#addString(batch, window.byte())) continue;
        window.seek(offset);
        return;
      }
    });
  }

  #addString(batch: StringBatch, first: number): boolean {
    if (first !== RdbType.STRING) return this.#readKeyPrefix(first);
    const { bytes, starts, count } = batch;
    const start = starts[count]!;
    const limit = Math.min(bytes.length, start + CHUNK_BYTES);
    const keyEnd = this.#window.textInto(bytes, start, limit);
    const end = keyEnd < 0 ? -1 : this.#window.textInto(bytes, keyEnd, limit);
    if (end < 0) return false;
    batch.ends[count] = keyEnd;
    batch.expiries[count] = this.#expiresAtMs;
    starts[++batch.count] = end;
    this.#expiresAtMs = 0;
    return true;
  }

  /** Reads the value of the last key from its start. An earlier result of this call must not be iterated further. */
  value(): RdbValue {
    const current = this.#current!;
    this.#window.seek(current.start);
    const value = this.#explained(() => current.form.read(this.#window));
    if (value.type === "string") {
      current.end = this.offset;
      return value;
    }
    const elements = value.type === "stream" ? this.#reported(value.elements) : value.elements;
    return { type: value.type, elements: this.#untilEnd<unknown>(elements) } as RdbValue;
  }

  /** Returns where the file has the value of the last key, without its type. */
  valueRange(): { start: number; end: number } {
    this.isValueWithin(Infinity);
    return { start: this.#current!.start, end: this.#current!.end! };
  }

  /** Whether the value of the last key has at most `bytesMax` bytes in the file. Reads little more than that. */
  isValueWithin(bytesMax: number): boolean {
    const current = this.#current!;
    const window = this.#window;
    if (current.end !== undefined) return current.end - current.start <= bytesMax;
    window.seek(current.start);
    const isWithin = this.#explained(() =>
      window.isWithin(bytesMax, () => current.form.pass(window)),
    );
    if (isWithin) current.end = this.offset;
    return isWithin;
  }

  /** Returns the last key's value for RESTORE; undefined if the file has more than `bytesMax` of it, or if RESTORE would refuse it. */
  payload(bytesMax: number): Buffer | undefined {
    const current = this.#current!;
    if (!this.isValueWithin(bytesMax)) return undefined;
    const { start, end } = this.valueRange();
    if (current.form.type === "stream" && !current.isReported)
      for (const _ of (this.value() as RdbValue & { type: "stream" }).elements);
    if (current.isLengthWrong) return undefined;
    this.#window.seek(start);
    const body = this.#explained(() => this.#window.take(end - start));
    const payload = Buffer.allocUnsafe(1 + body.length + FOOTER_BYTES);
    payload[0] = current.rdbType;
    const summed = payload.writeUInt16LE(this.version, 1 + body.copy(payload, 1));
    checksumBytes(crc64(payload.subarray(0, summed))).copy(payload, summed);
    return payload;
  }

  /** Tells that no key, string or element from before this call is used again. Their memory then holds later ones. */
  recycle(): void {
    this.#window.recycle();
  }

  #leaveValue(): void {
    if (this.#current === undefined) return;
    this.#window.seek(this.valueRange().end);
    this.#current = undefined;
  }

  *#untilEnd<T>(elements: Iterable<T>): Generator<T> {
    try {
      yield* elements;
    } catch (error) {
      const { type } = this.#current!.form;
      // Its items can still be passed, and the checksum tells whether the file has changed.
      if (error === BAD_FORMAT && (type === "time series" || isRedis8Type(type)))
        throw unheldModuleValue(type, "that is malformed");
      throw this.explain(error);
    }
    this.#current!.end = this.offset;
  }

  *#reported(parts: Iterable<StreamPart>): Generator<StreamPart> {
    const current = this.#current!;
    let released = 0;
    let lengths = "";
    for (const part of parts) {
      if (part.kind === "released") released++;
      if (part.kind === "state" && part.count !== part.statedCount)
        lengths = `has ${part.count} entries, and the file says ${part.statedCount}`;
      yield part;
    }
    if (current.isReported) return;
    current.isReported = true;
    current.isLengthWrong = lengths !== "";
    this.#report.releasedEntries += released;
    if (lengths !== "") this.#report.warn(`the stream ${shownKey(current.item.key)} ${lengths}`);
  }

  #explained<T>(read: () => T): T {
    try {
      return read();
    } catch (error) {
      throw this.explain(error);
    }
  }

  /** Turns BAD_FORMAT into an RdbError with the offset and the key. Returns other errors as they are. */
  explain(error: unknown): unknown {
    const item = this.#current?.item;
    const place = item === undefined ? "an item" : `the ${item.type} of key ${shownKey(item.key)}`;
    if (error === CUT) return this.#error(`the file ends within ${place}: ${COPY_AGAIN}`);
    if (error === BAD_FORMAT) return this.#error(`${place} is malformed: ${COPY_AGAIN}`);
    // Only a value can be skipped.
    const isStuck = error instanceof BeyondLimit && item === undefined;
    return isStuck ? this.#error(`an item has ${error.reason}: ${COPY_AGAIN}`) : error;
  }

  #error(cause: string): RdbError {
    return new RdbError(cause, this.#file.path, this.offset);
  }

  /** Reads an expiry or a hint. Returns false, and reads nothing, for any other opcode. */
  #readKeyPrefix(opcode: number): boolean {
    const window = this.#window;
    if (opcode === RdbOpcode.EXPIRY_MS)
      this.#expiresAtMs = expiryOf((window.integer(4) >>> 0) + window.integer(4) * 2 ** 32);
    else if (opcode === RdbOpcode.EXPIRY_SECONDS)
      this.#expiresAtMs = expiryOf(window.integer(4) * 1000);
    else if (opcode === RdbOpcode.FREQUENCY) window.pass(1);
    else if (HINTS[opcode] === undefined) return false;
    else window.passEach(1, HINTS[opcode]);
    return true;
  }

  #readItem(opcode: number): RdbItem | undefined {
    const window = this.#window;
    if (opcode === RdbOpcode.LIBRARY) return { kind: "library", code: window.text() };
    if (opcode === RdbOpcode.AUX) {
      const name = window.text().toString("latin1");
      const value = window.text().toString("latin1");
      return name === INDEXES_FIELD
        ? this.#admitIndexes(decodeIndexes(value))
        : { kind: "aux", name, value };
    }
    if (opcode === RdbOpcode.DATABASE) this.#database = window.length();
    else if (opcode === RdbOpcode.MODULE_DATA) return this.#readModuleData();
    else if (opcode === RdbOpcode.END) this.#readEnd();
    else if (opcode === RdbOpcode.KEY_DATA_OR_SLOT_IMPORT) return this.#readKeyData();
    else if (!this.#readKeyPrefix(opcode)) return this.#readKey(opcode);
    return undefined;
  }

  #readModuleData(): RdbItem | undefined {
    const { offset } = this;
    const indexes = readIndexes(this.#window);
    if (indexes !== undefined) return this.#admitIndexes(indexes);
    this.#window.seek(offset);
    const obstacle = passModuleData(this.#window);
    if (obstacle !== undefined) this.#report.obstacles.meet(obstacle);
    return undefined;
  }

  #admitIndexes(indexes: readonly RdbIndex[]): RdbItem {
    return { kind: "indexes", indexes: indexes.filter((index) => this.#admitIndex(index)) };
  }

  /** If the kind is skipped, so are the commands that would keep any index up to date. */
  #admitIndex(index: RdbIndex): boolean {
    const { obstacles } = this.#report;
    const problem = index.lacking.length > 0 ? `dkv lacks ${index.lacking.join(", ")}` : undefined;
    if (problem === undefined && !obstacles.skips("indexes")) return true;
    obstacles.meet(indexObstacle(index, problem));
    return false;
  }

  #peekModuleForm(): ValueForm | undefined {
    const { offset } = this;
    const form = readModuleForm(this.#window);
    this.#window.seek(offset);
    return form;
  }

  #readKeyData(): RdbItem | undefined {
    const window = this.#window;
    if (!this.isValkey) {
      const keyData = passKeyData(window);
      return this.#readKey(window.byte(), keyData);
    }
    throw this.#error(
      "Valkey was importing slots, so the file has only some of their keys: let that migration end, and save again",
    );
  }

  #readKey(rdbType: number, keyData?: Obstacle): RdbKey | undefined {
    const window = this.#window;
    const { obstacles } = this.#report;
    let form = formOf(rdbType, this.version);
    if (form === undefined && !isForeign(rdbType, this.version)) {
      const cause = `${unknownType(rdbType, this.version)}: upgrade dkv, or ${COPY_AGAIN}`;
      throw new RdbError(cause, this.#file.path, this.offset - 1);
    }
    const database = this.#database;
    const expiresAtMs = this.#expiresAtMs;
    this.#expiresAtMs = 0;
    const key = Buffer.from(window.text());
    if (rdbType === RdbType.MODULE) form = this.#peekModuleForm();
    if (keyData !== undefined) obstacles.meet({ ...keyData, key, database });
    if (form === undefined) {
      obstacles.meet({ ...passForeignValue(window, rdbType, this.version)!, key, database });
      return undefined;
    }
    if (key.length > KEY_BYTES_MAX) {
      form.pass(window);
      const reason = `a key of ${key.length} bytes, where ${KEY_BYTES_MAX} are the most`;
      obstacles.meet({ kind: "oversized", reason, key, database, type: form.type });
      return undefined;
    }
    const item: RdbKey = { kind: "key", database, key, expiresAtMs, type: form.type };
    this.#current = {
      item,
      rdbType,
      form,
      start: this.offset,
      end: undefined,
      isReported: false,
      isLengthWrong: false,
    };
    return item;
  }

  #readEnd(): void {
    const computed = checksumBytes(this.#window.checksum);
    const stated = this.#window.take(this.version >= CHECKSUM_VERSION_MIN ? CHECKSUM_BYTES : 0);
    if (stated.every((byte) => byte === 0)) this.#checkRest();
    else if (!stated.equals(computed))
      throw this.#error(`the checksum does not match, so the file has changed: ${COPY_AGAIN}`);
    this.#hasEnded = true;
  }

  /** A changed byte may look like the end of a file without a checksum. Only commands, or the mark of a transfer, follow a true one. */
  #checkRest(): void {
    const restBytes = this.#end - this.offset;
    if (restBytes === 0 || restBytes === END_MARK_BYTES) return;
    const rest = Buffer.alloc(Math.min(restBytes, 2));
    this.#file.read(rest, this.offset);
    if (!/^(\*\d?|#[A-Z]?)$/.test(rest.toString("latin1")))
      throw this.#error(`${restBytes} bytes follow an end without a checksum: ${COPY_AGAIN}`);
  }
}
