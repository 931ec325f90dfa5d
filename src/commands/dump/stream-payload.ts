/** Packs the entries of a stream into the listpacks of its payload. rdb/rdb-stream.ts has the format. */

import { equalBytes } from "../../base/bytes/bytes.ts";
import { ListpackWriter } from "../../rdb/listpack.ts";
import type { StreamEntries } from "../../store/types/streams/entries.ts";
import { ID_BYTES, MS, SEQUENCE, StreamId } from "../../store/types/streams/keys.ts";

const SAME_FIELDS = 2;
export const ID_PARTS = [MS, SEQUENCE];

/** Returns the difference of one part of two IDs, modulo 2^64. */
function distanceAt(at: number, { view: from }: StreamId, { view: to }: StreamId): number | bigint {
  if (from.getInt32(at) === to.getInt32(at)) return to.getUint32(at + 4) - from.getUint32(at + 4);
  return BigInt.asIntN(64, to.getBigUint64(at) - from.getBigUint64(at));
}

/** Packs entries into the listpack of one node after the other. */
export class NodeWriter {
  readonly firstId = new StreamId();
  count = 0;
  /** The size of the entries: their IDs, and each string with one more byte. */
  byteLength = 0;
  readonly #listpack = new ListpackWriter();
  /** The fields of the node's first entry. */
  #fields: Buffer[] = [];
  /** Start and end of each string of the current entry: four numbers for a field and its value. */
  readonly #bounds: number[] = [];

  /** Adds the entry at the position of `entries`. If the read is interrupted, nothing has been added. */
  add(entries: StreamEntries): void {
    const bounds = this.#bounds;
    const listpack = this.#listpack;
    const fieldCount = entries.openBody() / 2;
    const end = 4 * fieldCount;
    for (let at = 0; at < end; at += 2) {
      entries.nextString();
      bounds[at] = entries.from;
      bounds[at + 1] = entries.to;
      this.byteLength += entries.to - entries.from + 1;
    }
    const { id, bytes } = entries;
    this.byteLength += ID_BYTES;
    if (this.count++ === 0) this.#begin(id, bytes, fieldCount);
    const isSame = this.#hasSameFields(bytes, fieldCount);
    listpack.addInteger(isSame ? SAME_FIELDS : 0);
    listpack.addInteger(distanceAt(MS, this.firstId, id));
    listpack.addInteger(distanceAt(SEQUENCE, this.firstId, id));
    if (!isSame) listpack.addInteger(fieldCount);
    for (let at = 0; at < end; at += 4) {
      if (!isSame) listpack.add(bytes, bounds[at], bounds[at + 1]);
      listpack.add(bytes, bounds[at + 2], bounds[at + 3]);
    }
    listpack.addInteger(isSame ? fieldCount + 3 : 2 * fieldCount + 4);
  }

  /** Returns the listpack. The next node begins. REQUIRES: 1 to 127 entries. */
  finish(): Buffer {
    this.#listpack.replaceFirst(this.count);
    this.count = 0;
    this.byteLength = 0;
    return this.#listpack.finish();
  }

  #begin(id: StreamId, bytes: Buffer, fieldCount: number): void {
    const listpack = this.#listpack;
    this.firstId.set(id);
    this.#fields = Array.from({ length: fieldCount }, (_, index) =>
      Buffer.from(bytes.subarray(this.#bounds[4 * index], this.#bounds[4 * index + 1])),
    );
    // finish() sets the number of entries.
    for (const value of [0, 0, fieldCount]) listpack.addInteger(value);
    for (const field of this.#fields) listpack.add(field);
    listpack.addInteger(0);
  }

  #hasSameFields(bytes: Buffer, fieldCount: number): boolean {
    if (fieldCount !== this.#fields.length) return false;
    for (let index = 0; index < fieldCount; index++) {
      const field = this.#fields[index]!;
      const from = this.#bounds[4 * index]!;
      if (this.#bounds[4 * index + 1]! - from !== field.length) return false;
      if (!equalBytes(bytes, from, field, 0, field.length)) return false;
    }
    return true;
  }
}
