/**
 * The parts of the selected key, by version and number: chunks of a string, pages of a collection or of a stream. Nothing else in
 * the store encodes their sub-key (base/record.ts).
 *
 * Each call leaves its part selected. selectKey() returns to the key's own record.
 *
 * Hot: allocates nothing.
 */
import { MARKER_NUMBER, MARKER_VALUE } from "../../base/part-groups.ts";
import { CHUNK_SUB_KEY_BYTES, RecordType, VERSION_BYTES } from "../../base/record.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import type { Records } from "./records.ts";

export class KeyParts {
  readonly #records: Records;
  readonly #found = new RecordView();
  readonly #subKey = Buffer.alloc(CHUNK_SUB_KEY_BYTES);
  readonly #subKeyView = new DataView(this.#subKey.buffer, this.#subKey.byteOffset);

  constructor(records: Records) {
    this.#records = records;
  }

  /** REQUIRES: the version has 48 bits at most, and the number 32. */
  #select(version: number, number: number): void {
    this.#subKeyView.setUint16(0, (version / 2 ** 32) | 0);
    this.#subKeyView.setInt32(2, version | 0);
    this.#subKeyView.setInt32(VERSION_BYTES, number | 0);
    this.#records.selectPart(this.#subKey, 0, CHUNK_SUB_KEY_BYTES);
  }

  selectKey(): void {
    this.#records.selectPart(this.#subKey, 0, 0);
  }

  /** Returns a part, valid until the next lookup; undefined if there is none. */
  find(version: number, number: number): RecordView | undefined {
    this.#select(version, number);
    const found = this.#found;
    return this.#records.find(found) && found.type === RecordType.CHUNK ? found : undefined;
  }

  write(version: number, number: number, bytes: Uint8Array, start: number, end: number): void {
    this.#select(version, number);
    this.#records.append(RecordType.CHUNK, 0, bytes, start, end, 0);
  }

  /** Writes the marker of a version (base/part-groups.ts). */
  writeMarker(version: number): void {
    this.write(version, MARKER_NUMBER, MARKER_VALUE, 0, MARKER_VALUE.length);
  }

  /** Writes page[0, length), in place if its record lies in the open frame. With `hasRoom` the page may grow there. */
  putPage(
    version: number,
    number: number,
    page: Uint8Array,
    length: number,
    hasRoom: boolean,
  ): void {
    this.#select(version, number);
    this.#records.putPage(RecordType.CHUNK, page, 0, length, 0, hasRoom);
  }

  /** As putPage() with room, for a page whose `position` in the memtable is known, or 0. Returns its new position. */
  putPageAt(
    version: number,
    number: number,
    page: Uint8Array,
    length: number,
    position: number,
  ): number {
    const records = this.#records;
    if (records.changePage(position, RecordType.CHUNK, page, 0, length, 0, true)) return position;
    this.#select(version, number);
    return records.appendPage(position, RecordType.CHUNK, page, 0, length, 0, true);
  }
}
