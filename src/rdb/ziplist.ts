/**
 * What older versions of Redis have in the place of a listpack: ziplists before 7.0, and zipmaps for hashes before 2.6.
 *
 *     ziplist: bytes in all (4)  offset of the last element (4)  number of elements (2), 65535: more than that  elements  ff
 *
 * An element is the length of the one before it (1 byte, or fe and 4), its encoding, and its bytes.
 *
 *     00nnnnnn            string of n bytes             c0 f0 d0 e0    integer of 2, 3, 4, 8 bytes
 *     01nnnnnn nnnnnnnn   string of n bytes             fe             integer of 1 byte
 *     80 n (4)            string of n bytes             f1 to fd       integer 0 to 12
 *
 *     zipmap: number of fields (1), 254: more than that  fields  ff
 *
 * A field is the length of its name, the name, the length of its value, the number of unused bytes (1), the value, and the unused
 * bytes. A length has 1 byte, or fe and 4. All integers are little-endian, but for lengths within a ziplist's encoding.
 */
import { BAD_FORMAT, ByteReader, textOf } from "./byte-reader.ts";

const COUNT_MAX = 0xffff;
const LONG = 0xfe;
const END = 0xff;

const INTEGER_BYTES: Readonly<Record<number, number>> = {
  192: 2,
  208: 4,
  240: 3,
  254: 1,
};

function readElement(reader: ByteReader): Buffer {
  const first = reader.byte();
  if (first < 0x40) return reader.take(first);
  if (first < 0x80) return reader.take(((first & 0x3f) << 8) | reader.byte());
  if (first === 0x80) return reader.take(reader.bytes.readUInt32BE(reader.skip(4)));
  if (first === 0xe0) return reader.longText();
  if (first > 0xf0 && first < LONG) return textOf(first - 0xf1);
  const bytes = INTEGER_BYTES[first];
  if (bytes === undefined) throw BAD_FORMAT;
  return reader.integerText(bytes);
}

/** A length of which the first byte has been read. */
const lengthFrom = (reader: ByteReader, first: number): number =>
  first === LONG ? reader.bytes.readUInt32LE(reader.skip(4)) : first;

/** The elements of a ziplist; strings where they lie. */
export function* readZiplist(bytes: Buffer): Generator<Buffer> {
  const reader = new ByteReader(bytes);
  const length = bytes.readUInt32LE(reader.skip(4));
  const last = bytes.readUInt32LE(reader.skip(4));
  const count = bytes.readUInt16LE(reader.skip(2));
  let start = reader.at;
  let before = 0;
  let seen = 0;
  for (let first = reader.byte(); first !== END; first = reader.byte(), seen++) {
    if (lengthFrom(reader, first) !== before) throw BAD_FORMAT;
    yield readElement(reader);
    before = reader.at - start;
    start = reader.at;
  }
  const isWhole = length === bytes.length && reader.at === length && last === start - before;
  if (!isWhole || (count !== COUNT_MAX && count !== seen)) throw BAD_FORMAT;
}

/** Fields and values of a zipmap, by turns. */
export function* readZipmap(bytes: Buffer): Generator<Buffer> {
  const reader = new ByteReader(bytes);
  const count = reader.byte();
  let seen = 0;
  for (let first = reader.byte(); first !== END; first = reader.byte(), seen++) {
    yield reader.take(lengthFrom(reader, first));
    const length = reader.byte();
    if (length === END) throw BAD_FORMAT;
    const valueBytes = lengthFrom(reader, length);
    const unused = reader.byte();
    yield reader.take(valueBytes);
    reader.skip(unused);
  }
  if (reader.at !== bytes.length || (count < LONG && count !== seen)) throw BAD_FORMAT;
}
