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
import { exactlyIntegerAt } from "../../base/integer.ts";
import { BAD_FORMAT, textOf } from "../../rdb/byte-reader.ts";
import { ListpackWriter, readListpack } from "../../rdb/listpack.ts";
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

const fieldsOf = ({ strings }: PayloadEntry) => strings.filter((_, index) => index % 2 === 0);
export const bytesOf = ({ strings }: PayloadEntry) =>
  strings.reduce((sum, each) => sum + each.length + 1, ID_BYTES);

export function packNode(node: readonly PayloadEntry[]): Buffer {
  const listpack = new ListpackWriter();
  const add = (elements: readonly (Buffer | number | bigint)[]) => {
    for (const each of elements) listpack.add(typeof each === "object" ? each : textOf(each));
  };
  const first = node[0]!;
  const shared = fieldsOf(first);
  add([node.length, 0, shared.length, ...shared, 0]);
  for (const entry of node) {
    const fields = fieldsOf(entry);
    const isSame =
      fields.length === shared.length &&
      fields.every((field, index) => field.equals(shared[index]!));
    const distance = ID_PARTS.map((at) =>
      BigInt.asIntN(64, entry.id.view.getBigUint64(at) - first.id.view.getBigUint64(at)),
    );
    const body = isSame
      ? entry.strings.filter((_, index) => index % 2 === 1)
      : [fields.length, ...entry.strings];
    add([isSame ? SAME_FIELDS : 0, ...distance, ...body, body.length + 3]);
  }
  return listpack.finish();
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
