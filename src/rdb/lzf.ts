/**
 * LZF (http://oldhome.schmorp.de/marc/liblzf.html), with which Redis compresses strings in payloads. A text is made of
 *
 *     000nnnnn                     n + 1 bytes follow as they are
 *     nnnooooo oooooooo            n + 2 bytes again, from o + 1 bytes before; n is 1 to 6
 *     111ooooo nnnnnnnn oooooooo   n + 9 bytes again
 */
import { BAD_FORMAT, ByteReader } from "./byte-reader.ts";

/** Three bytes stand for 264 at most. */
const EXPANSION_MAX = 88;
const LITERALS_MAX = 32;
const LONG = 7;

/** Whether `compressed` bytes can stand for `length`: to be asked before there is memory for those. */
export const isPossibleLength = (compressed: number, length: number): boolean =>
  length > 0 && length <= compressed * EXPANSION_MAX;

/** The `length` bytes that `compressed` stands for. */
export const decompress = (compressed: Buffer, length: number): Buffer => {
  const reader = new ByteReader(compressed);
  const text = Buffer.allocUnsafeSlow(length);
  let filled = 0;
  while (reader.at < compressed.length) {
    const control = reader.byte();
    if (control < LITERALS_MAX) {
      const literals = reader.take(control + 1);
      if (literals.length > length - filled) throw BAD_FORMAT;
      text.set(literals, filled);
      filled += literals.length;
      continue;
    }
    const short = control >>> 5;
    const count = (short === LONG ? short + reader.byte() : short) + 2;
    let from = filled - 1 - (((control & 0x1f) << 8) | reader.byte());
    if (from < 0 || count > length - filled) throw BAD_FORMAT;
    // One by one: they may be the bytes that are being written.
    for (const end = filled + count; filled < end; filled++, from++) text[filled] = text[from]!;
  }
  if (filled !== length) throw BAD_FORMAT;
  return text;
};
