/**
 * The intset, in which Redis keeps small sets of integers: ascending ones, all of the same width.
 *
 *     bytes of an integer: 2, 4 or 8 (4)  number of integers (4)  integers
 *
 * All are little-endian.
 */
import { exactInteger } from "../base/text/integer.ts";
import { BAD_FORMAT, ByteReader, textOf } from "./byte-reader.ts";
import { fits } from "./listpack.ts";

const HEADER_BYTES = 8;
const WIDTHS = [2, 4, 8];

export function* readIntset(bytes: Buffer): Generator<Buffer> {
  const reader = new ByteReader(bytes);
  const width = bytes.readUInt32LE(reader.skip(4));
  const count = bytes.readUInt32LE(reader.skip(4));
  if (!WIDTHS.includes(width) || bytes.length !== HEADER_BYTES + width * count) throw BAD_FORMAT;
  let last: number | bigint = Number.NEGATIVE_INFINITY;
  while (reader.at < bytes.length) {
    const at = reader.skip(width);
    const value = width === 8 ? bytes.readBigInt64LE(at) : bytes.readIntLE(at, width);
    if (value <= last) throw BAD_FORMAT;
    last = value;
    yield textOf(value);
  }
}

/** REQUIRES: texts of integers, at least one. They may come in any order. */
export const writeIntset = (elements: Iterable<Buffer>): Buffer => {
  const values = Array.from(elements, (text) => exactInteger(text, 0, text.length)!);
  values.sort((a, b) => (a < b ? -1 : 1));
  const width = WIDTHS.find((bytes) => fits(values[0]!, bytes) && fits(values.at(-1)!, bytes))!;
  const bytes = Buffer.alloc(HEADER_BYTES + width * values.length);
  bytes.writeUInt32LE(width, 0);
  bytes.writeUInt32LE(values.length, 4);
  let at = HEADER_BYTES;
  for (const value of values)
    at =
      width === 8
        ? bytes.writeBigInt64LE(BigInt(value), at)
        : bytes.writeIntLE(Number(value), at, width);
  return bytes;
};
