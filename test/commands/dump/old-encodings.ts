/** Payloads as versions of Redis before 7.0 wrote them, for tests. Texts have a byte a character. */
import { checksumBytes, crc64 } from "../../../src/rdb/crc64.ts";

const bytesOf = (text: string): Buffer => Buffer.from(text, "latin1");

const uint32 = (value: number): Buffer => {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(value);
  return bytes;
};

/** With the footer of `version`. */
export const payload = (type: number, body: readonly Buffer[], version = 6): Buffer => {
  const covered = Buffer.concat([Buffer.from([type]), ...body, Buffer.from([version, 0])]);
  return Buffer.concat([covered, checksumBytes(crc64(covered))]);
};

/** A count, or the length of a string. */
export const length = (value: number): Buffer => {
  const bytes = Buffer.from([0x80, 0, 0, 0, 0]);
  bytes.writeUInt32BE(value, 1);
  return bytes;
};

export const string = (bytes: Buffer | string): Buffer =>
  Buffer.concat([length(bytes.length), typeof bytes === "string" ? bytesOf(bytes) : bytes]);

const INTEGERS: readonly [bytes: number, encoding: number][] = [
  [1, 0xfe],
  [2, 0xc0],
  [3, 0xf0],
  [4, 0xd0],
];

const ziplistElement = (element: string | number | bigint): Buffer => {
  if (typeof element === "string") {
    const text = bytesOf(element);
    const size = text.length;
    if (size < 0x40) return Buffer.concat([Buffer.from([size]), text]);
    if (size < 0x4000) return Buffer.concat([Buffer.from([0x40 | (size >> 8), size & 255]), text]);
    return string(text);
  }
  if (element >= 0 && element <= 12) return Buffer.from([0xf1 + Number(element)]);
  const [bytes, encoding] = INTEGERS.find(
    ([each]) => element >= -(2 ** (8 * each - 1)) && element < 2 ** (8 * each - 1),
  ) ?? [8, 0xe0];
  const value = Buffer.alloc(1 + bytes, encoding);
  if (bytes === 8) value.writeBigInt64LE(BigInt(element), 1);
  else value.writeIntLE(Number(element), 1, bytes);
  return value;
};

export const ziplist = (elements: readonly (string | number | bigint)[]): Buffer => {
  const parts: Buffer[] = [];
  let before = 0;
  let last = 10;
  let size = 10;
  for (const element of elements) {
    const head =
      before < 254 ? Buffer.from([before]) : Buffer.concat([Buffer.from([254]), uint32(before)]);
    const part = Buffer.concat([head, ziplistElement(element)]);
    last = size;
    before = part.length;
    size += before;
    parts.push(part);
  }
  const count = Buffer.from([elements.length & 255, elements.length >> 8]);
  return Buffer.concat([uint32(size + 1), uint32(last), count, ...parts, Buffer.from([255])]);
};

/** Each value has `unused` bytes behind it. */
export const zipmap = (pairs: readonly (readonly [string, string])[], unused: number): Buffer => {
  const size = (text: string) =>
    text.length < 254
      ? Buffer.from([text.length])
      : Buffer.concat([Buffer.from([254]), uint32(text.length)]);
  const parts = pairs.flatMap(([name, value]) => [
    ...[size(name), bytesOf(name), size(value), Buffer.from([unused]), bytesOf(value)],
    Buffer.alloc(unused),
  ]);
  return Buffer.concat([Buffer.from([pairs.length]), ...parts, Buffer.from([255])]);
};
