/**
 * A stream in a payload of DUMP, as Redis 7.0 writes it (type 19). Redis 5 and 6 (type 15) leave out what is in brackets.
 *
 *     stream    number of nodes, each an ID (a string of 16 bytes) and a listpack
 *               length, last ID, [first ID, highest deleted ID, entries added], number of groups, groups
 *     group     name, last ID, [entries read], number of pending entries, each: ID (16), time (8), deliveries
 *               number of consumers, each: name, time (8), number of its pending entries, their IDs (16)
 *     listpack  entries, deleted entries, number of fields, the fields of the first entry, 0
 *               each entry: flags, its ID less the node's (two integers), values or (number of fields, fields and values),
 *               the number of these elements
 *
 * Numbers without a size are lengths (rdb-reader.ts), and such IDs are two lengths. Times are little-endian.
 */
import { equalBytes } from "../../base/bytes.ts";
import { exactlyIntegerAt } from "../../base/integer.ts";
import { BAD_FORMAT } from "../../rdb/byte-reader.ts";
import { ListpackWriter, readListpack } from "../../rdb/listpack.ts";
import type { StreamEntries } from "../../store/streams/entries.ts";
import { ID_BYTES, MS, SEQUENCE, StreamId } from "../../store/streams/keys.ts";

/** As many as a command may have arguments. */
const STRINGS_MAX = 1_048_576;
const DELETED = 1;
const SAME_FIELDS = 2;
export const LENGTH_64 = 0x81;
export const ID_PARTS = [MS, SEQUENCE];

export interface PayloadEntry {
  readonly id: StreamId;
  /** Fields and values by turns. */
  readonly strings: readonly Buffer[];
}

export const bytesOf = ({ strings }: PayloadEntry) =>
  strings.reduce((sum, each) => sum + each.length + 1, ID_BYTES);

/** Packs entries into the listpack of one node after the other. */
export class NodeWriter {
  readonly firstId = new StreamId();
  count = 0;
  /** The size of the entries, as bytesOf() counts it. */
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
    for (const at of ID_PARTS)
      listpack.addInteger(
        BigInt.asIntN(64, id.view.getBigUint64(at) - this.firstId.view.getBigUint64(at)),
      );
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

export function ensure(isWellFormed: boolean): asserts isWellFormed {
  if (!isWellFormed) throw BAD_FORMAT;
}

/** Calls `read` so often. A count from a payload allocates nothing before the elements are there. */
function several<T>(count: number, read: () => T): T[] {
  ensure(count <= STRINGS_MAX);
  const all: T[] = [];
  while (all.length < count) all.push(read());
  return all;
}

/** The entries of a node that are not deleted. */
export function* unpackNode(base: StreamId, listpack: Buffer): Generator<PayloadEntry> {
  const elements = readListpack(listpack);
  const text = (): Buffer => {
    const { done, value } = elements.next();
    ensure(done !== true);
    return value;
  };
  const integer = (): bigint => {
    const digits = text();
    const value = exactlyIntegerAt(digits, 0, digits.length);
    ensure(value !== undefined);
    return value;
  };
  const count = integer() + integer();
  const shared = several(Number(integer()), text);
  ensure(integer() === 0n);
  for (let index = 0; index < count; index++) {
    const flags = Number(integer());
    const id = new StreamId();
    for (const at of ID_PARTS) id.view.setBigUint64(at, base.view.getBigUint64(at) + integer());
    const isSame = (flags & SAME_FIELDS) !== 0;
    const strings = isSame
      ? shared.flatMap((field) => [field, text()])
      : several(2 * Number(integer()), text);
    ensure(Number(integer()) === (isSame ? shared.length + 3 : strings.length + 4));
    if ((flags & DELETED) === 0) yield { id, strings };
  }
  ensure(elements.next().done === true);
}
