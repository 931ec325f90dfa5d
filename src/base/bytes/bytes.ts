/**
 * Comparing and copying byte ranges in place.
 *
 * Hot: offsets instead of views (a subarray costs 45 ns) and at most five primitive arguments, so two ranges
 * share one length and the caller compares the lengths. `>>> 0` keeps offsets integers (docs/internals/execution.md#hot-files).
 */

const TWO_32 = 0x1_0000_0000;

/** Order of a[aStart, aStart + length) and b[bStart, bStart + length): negative, 0 or positive. */
export const compareBytes = (
  a: Uint8Array,
  aStart: number,
  b: Uint8Array,
  bStart: number,
  length: number,
): number => {
  for (let i = 0; i < length; i++) {
    const difference = a[aStart + i]! - b[bStart + i]!;
    if (difference !== 0) return difference;
  }
  return 0;
};

const bufferCompare = Buffer.prototype.compare;
const LOOPED_COMPARISON_MAX = 64;

/** As compareBytes(), for ranges that may have a long common start. */
export const compareLongBytes: typeof compareBytes = (a, aStart, b, bStart, length) =>
  length > LOOPED_COMPARISON_MAX
    ? bufferCompare.call(a, b, bStart, bStart + length, aStart, aStart + length)
    : compareBytes(a, aStart, b, bStart, length);

/** Whether the two ranges hold the same bytes. */
export const equalBytes = (
  a: Uint8Array,
  aStart: number,
  b: Uint8Array,
  bStart: number,
  length: number,
): boolean => {
  for (let i = 0; i < length; i++) {
    if (a[aStart + i] !== b[bStart + i]) return false;
  }
  return true;
};

/** The four bytes at `at` as a little-endian word, signed. */
export const wordAt = (bytes: Uint8Array, at: number): number =>
  bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);

/** Writes the low 32 bits of `word` at `at`, little-endian. */
export const putWord = (bytes: Uint8Array, at: number, word: number): void => {
  bytes[at] = word;
  bytes[at + 1] = word >>> 8;
  bytes[at + 2] = word >>> 16;
  bytes[at + 3] = word >>> 24;
};

/** The six bytes at `at` as a little-endian number, unsigned. */
export const uint48At = (bytes: Uint8Array, at: number): number =>
  (wordAt(bytes, at) >>> 0) + (bytes[at + 4]! | (bytes[at + 5]! << 8)) * TWO_32;

/** Whether `length` bytes of little-endian words, from byte `offset` on, a multiple of 4, are those at bytes[start]. */
export const equalWords = (
  words: Int32Array,
  offset: number,
  bytes: Uint8Array,
  start: number,
  length: number,
): boolean => {
  const end = start + length;
  let word = offset >>> 2;
  let at = start;
  for (; at + 4 <= end; at += 4, word++) {
    if (words[word] !== wordAt(bytes, at)) return false;
  }
  for (let rest = words[word]!; at < end; at++, rest >>>= 8) {
    if ((rest & 0xff) !== bytes[at]) return false;
  }
  return true;
};

const sliceOf = Uint8Array.prototype.slice;

/** A copy of its own memory. A Buffer's slice() is a view, and every Buffer is a Uint8Array. */
export const copyOf = (bytes: Uint8Array): Uint8Array => sliceOf.call(bytes);

const bufferCopy = Buffer.prototype.copy;

/** Copies from[start, end) to `to` at `toStart`, without a view. The time is flat up to 256 bytes, and half as long from a Buffer. */
export const copyBytes = (
  from: Uint8Array,
  start: number,
  end: number,
  to: Uint8Array,
  toStart: number,
): void => {
  const source = from as Buffer;
  // The compiler inlines a call of the method, but not one by call().
  if (source.copy === bufferCopy) source.copy(to, toStart >>> 0, start >>> 0, end >>> 0);
  else bufferCopy.call(source, to, toStart, start, end);
};

const LOOPED_BYTES_MAX = 24;

/** As copyBytes(), for ranges that do not overlap and are often short. A loop copies 8 bytes in a quarter of a native call's time. */
export const copyFewBytes = (
  from: Uint8Array,
  start: number,
  end: number,
  to: Uint8Array,
  toStart: number,
): void => {
  if (end - start > LOOPED_BYTES_MAX) copyBytes(from, start, end, to, toStart);
  else
    for (let at = start >>> 0, toAt = toStart >>> 0, stop = end >>> 0; at < stop; at++)
      to[toAt++] = from[at]!;
};

/** Returns a copy of bytes[start, end), in half the time that the copy of a view takes. */
export const bufferOf = (bytes: Uint8Array, start: number, end: number): Buffer => {
  const copy = Buffer.allocUnsafe(end - start);
  copyFewBytes(bytes, start, end, copy, 0);
  return copy;
};

const bufferText = Buffer.prototype.toString;

/** bytes[start, end) as a string with one character per byte. */
export const latin1Of = (bytes: Uint8Array, start: number, end: number): string =>
  bufferText.call(bytes as Buffer, "latin1", start, end);
