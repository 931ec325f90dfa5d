/**
 * The parts of the selected key, by version and number: chunks of a string, pages of a collection or of a stream. Nothing else in
 * the store encodes their sub-key (base/record/record.ts).
 *
 * Each call leaves its part selected. selectKey() returns to the key's own record.
 *
 * Hot: allocates nothing.
 */
import { MARKER_NUMBER, MARKER_VALUE } from "../../base/record/part-groups.ts";
import { CHUNK_SUB_KEY_BYTES, RecordType, VERSION_BYTES } from "../../base/record/record.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import { type ChangedValue, NOT_PATCHED, type Patches } from "./patches.ts";

// biome-ignore lint/complexity/useMaxParams: the signature of two hot methods of Records
type PageWrite<Result> = (
  position: number,
  type: number,
  page: Uint8Array,
  start: number,
  end: number,
  expiry: number,
  hasRoom: boolean,
) => Result;

/** The methods of Records that parts use. They are about the selected key or part. */
interface PartRecords {
  readonly patches: Patches;
  readonly changePage: PageWrite<boolean>;
  readonly appendPage: PageWrite<number>;
  selectKey(): void;
  selectPart(subBytes: Uint8Array, start: number, end: number): void;
  find(view: RecordView): boolean;
  findPosition(): number;
  append(
    type: number,
    flags: number,
    value: Uint8Array,
    start: number,
    end: number,
    expiry: number,
  ): void;
}

export class KeyParts {
  readonly #records: PartRecords;
  readonly #found = new RecordView();
  readonly #subKey = Buffer.alloc(CHUNK_SUB_KEY_BYTES);
  readonly #subKeyView = new DataView(this.#subKey.buffer, this.#subKey.byteOffset);

  constructor(records: PartRecords) {
    this.#records = records;
  }

  /** REQUIRES: the version has 48 bits at most, and the number 32. */
  select(version: number, number: number): void {
    this.#subKeyView.setUint16(0, (version / 2 ** 32) | 0);
    this.#subKeyView.setInt32(2, version | 0);
    this.#subKeyView.setInt32(VERSION_BYTES, number | 0);
    this.#records.selectPart(this.#subKey, 0, CHUNK_SUB_KEY_BYTES);
  }

  selectKey(): void {
    this.#records.selectKey();
  }

  /** Returns a part, valid until the next lookup; undefined if there is none. */
  find(version: number, number: number): RecordView | undefined {
    this.select(version, number);
    const found = this.#found;
    return this.#records.find(found) && found.type === RecordType.CHUNK ? found : undefined;
  }

  write(version: number, number: number, bytes: Uint8Array, start: number, end: number): void {
    this.select(version, number);
    this.#records.append(RecordType.CHUNK, 0, bytes, start, end, 0);
  }

  /** Writes the marker of a version (base/record/part-groups.ts). */
  writeMarker(version: number): void {
    this.write(version, MARKER_NUMBER, MARKER_VALUE, 0, MARKER_VALUE.length);
  }

  /** Writes `length` bytes of a value: in place if its record lies in the open frame, else as a patch if it can. With `hasRoom` it may grow there. */
  putValue(
    version: number,
    number: number,
    value: ChangedValue,
    length: number,
    hasRoom: boolean,
  ): void {
    const records = this.#records;
    const { patches } = records;
    this.select(version, number);
    const position = records.findPosition();
    if (records.changePage(position, RecordType.CHUNK, value.bytes, 0, length, 0, hasRoom)) return;
    patches.begin(version);
    if (patches.addValue(position, number, value, length) !== NOT_PATCHED) patches.end();
    else records.appendPage(position, RecordType.CHUNK, value.bytes, 0, length, 0, hasRoom);
  }

  /** Writes page[0, length) whole, with room to grow in the open frame. `position` is that in the memtable, or 0. Returns the new one. */
  putPageAt(
    version: number,
    number: number,
    page: Uint8Array,
    length: number,
    position: number,
  ): number {
    const records = this.#records;
    if (records.changePage(position, RecordType.CHUNK, page, 0, length, 0, true)) return position;
    this.select(version, number);
    return records.appendPage(position, RecordType.CHUNK, page, 0, length, 0, true);
  }
}
