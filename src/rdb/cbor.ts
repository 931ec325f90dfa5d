/**
 * Turns the CBOR (RFC 8949) in which Redis 8.8 saves a document into JSON, piece by piece.
 *
 *     item   tttaaaaa: a type, and its argument up to 23; for 24 to 27 the argument follows in 1, 2, 4 or 8 bytes, big-endian
 *
 *     0  the integer n      3  a string of n bytes     5  an object: n times a string and an item
 *     1  −1 − n             4  an array of n items     6  the tag n, and an item of type 2: packed numbers (RFC 8746)
 *     2  n bytes                                       7  20 false, 21 true, 22 null; 25, 26, 27 a float that stands for a double
 *
 * Redis writes no item of indefinite length. The reader of the JSON checks the UTF-8.
 */

import { bfloat16Of, type FloatWidth, floatText } from "../base/json/floats.ts";
import { DEPTH_MAX, MEMBER_NAME_BYTES_MAX } from "../base/json/json-text.ts";
import { notePassing } from "../base/memory/passing-buffer.ts";
import { BeyondLimit, ByteReader, ensure } from "./byte-reader.ts";

const Type = {
  UNSIGNED: 0,
  NEGATIVE: 1,
  BYTES: 2,
  STRING: 3,
  ARRAY: 4,
  OBJECT: 5,
  TAG: 6,
  SIMPLE: 7,
} as const;
const Simple = { FALSE: 20, HALF: 25, SINGLE: 26, DOUBLE: 27 } as const;
const WORDS = ["false", "true", "null"];
const TYPE_SHIFT = 5;
const ARGUMENT_MASK = 0x1f;
const ARGUMENT_8 = 24;
const ARGUMENT_64 = 27;
/** A piece of floats takes about a millisecond. */
const PIECE_BYTES = 8 * 1024;
const TOO_DEEP = new BeyondLimit(`ERR a document with more than ${DEPTH_MAX} levels of nesting`);
const LONG_NAME = new BeyondLimit(
  `ERR a member's name of more than ${MEMBER_NAME_BYTES_MAX} bytes`,
);

const float = (value: number, width: FloatWidth = "fp64"): string =>
  Number.isFinite(value) ? floatText(value, width) : "null";

type Packing = readonly [
  bytes: number,
  read: (view: DataView, at: number) => number | bigint | string,
];

/** By tag. The last one is Redis's own. */
const PACKINGS: Readonly<Record<number, Packing>> = {
  64: [1, (view, at) => view.getUint8(at)],
  69: [2, (view, at) => view.getUint16(at, true)],
  70: [4, (view, at) => view.getUint32(at, true)],
  71: [8, (view, at) => view.getBigUint64(at, true)],
  72: [1, (view, at) => view.getInt8(at)],
  77: [2, (view, at) => view.getInt16(at, true)],
  78: [4, (view, at) => view.getInt32(at, true)],
  79: [8, (view, at) => view.getBigInt64(at, true)],
  84: [2, (view, at) => float(view.getFloat16(at, true), "fp16")],
  85: [4, (view, at) => float(view.getFloat32(at, true), "fp32")],
  86: [8, (view, at) => float(view.getFloat64(at, true))],
  65536: [2, (view, at) => float(bfloat16Of(view.getUint16(at, true)), "bf16")],
};

/** An item whose text is not complete. */
interface OpenItem {
  readonly closer: "]" | "}" | '"';
  readonly packing: Packing | undefined;
  /** Its children, or the bytes of a string. */
  readonly count: number;
  doneCount: number;
}

/** Texts have one character per byte. */
class CborReader extends ByteReader {
  readonly #pieces: Iterator<Buffer>;
  readonly #open: OpenItem[] = [];
  #view: DataView = new DataView(new ArrayBuffer(0));

  constructor(pieces: Iterable<Buffer>) {
    super(Buffer.alloc(0));
    this.#pieces = pieces[Symbol.iterator]();
  }

  protected override refill(count: number): void {
    while (this.bytes.length - this.at < count) {
      const { done, value } = this.#pieces.next();
      ensure(done !== true);
      notePassing(value.length);
      this.bytes = Buffer.concat([this.bytes.subarray(this.at), value]);
      this.at = 0;
    }
    this.#view = new DataView(this.bytes.buffer, this.bytes.byteOffset, this.bytes.length);
  }

  *json(): Generator<Buffer> {
    let text = this.#beginItem();
    while (this.#open.length > 0) {
      if (text.length >= PIECE_BYTES) {
        yield Buffer.from(text, "latin1");
        text = "";
      }
      text += this.#continueItem(this.#open.at(-1)!);
    }
    ensure(this.at === this.bytes.length && this.#pieces.next().done === true);
    yield Buffer.from(text, "latin1");
  }

  #beginItem(): string {
    const first = this.byte();
    const type = first >>> TYPE_SHIFT;
    if (type === Type.SIMPLE) return this.#simple(first & ARGUMENT_MASK);
    const argument = this.#argument(first);
    if (type === Type.UNSIGNED) return `${argument}`;
    if (type === Type.NEGATIVE) return `${-1n - BigInt(argument)}`;
    const number = Number(argument);
    if (type === Type.STRING) return this.#enter('"', '"', number);
    if (this.#open.length === DEPTH_MAX) throw TOO_DEEP;
    if (type === Type.ARRAY) return this.#enter("[", "]", number);
    if (type === Type.OBJECT) return this.#enter("{", "}", number);
    const packing = PACKINGS[number];
    ensure(type === Type.TAG && packing !== undefined);
    return this.#enter("[", "]", this.#lengthOf(Type.BYTES) / packing[0], packing);
  }

  #enter(opener: string, closer: OpenItem["closer"], count: number, packing?: Packing): string {
    ensure(Number.isSafeInteger(count));
    this.#open.push({ closer, packing, count, doneCount: 0 });
    return opener;
  }

  #continueItem(item: OpenItem): string {
    const { closer, packing, count, doneCount } = item;
    if (doneCount === count) return this.#open.pop()!.closer;
    if (closer === '"') {
      item.doneCount = Math.min(count, doneCount + PIECE_BYTES);
      return this.#quoted(item.doneCount - doneCount).slice(1, -1);
    }
    const comma = item.doneCount++ === 0 ? "" : ",";
    if (closer === "}") return `${comma}${this.#name()}:${this.#beginItem()}`;
    if (packing === undefined) return comma + this.#beginItem();
    const [bytes, read] = packing;
    const at = this.skip(bytes);
    return `${comma}${read(this.#view, at)}`;
  }

  #name(): string {
    const length = this.#lengthOf(Type.STRING);
    if (length > MEMBER_NAME_BYTES_MAX) throw LONG_NAME;
    return this.#quoted(length);
  }

  #quoted(length: number): string {
    const at = this.skip(length);
    return JSON.stringify(this.bytes.toString("latin1", at, at + length));
  }

  #simple(code: number): string {
    const word = WORDS[code - Simple.FALSE];
    if (word !== undefined) return word;
    ensure(code >= Simple.HALF && code <= Simple.DOUBLE);
    const at = this.skip(1 << (code - ARGUMENT_8));
    if (code === Simple.HALF) return float(this.#view.getFloat16(at));
    return float(code === Simple.SINGLE ? this.#view.getFloat32(at) : this.#view.getFloat64(at));
  }

  #lengthOf(type: number): number {
    const first = this.byte();
    ensure(first >>> TYPE_SHIFT === type);
    return Number(this.#argument(first));
  }

  #argument(first: number): number | bigint {
    const code = first & ARGUMENT_MASK;
    if (code < ARGUMENT_8) return code;
    ensure(code <= ARGUMENT_64);
    const bytes = 1 << (code - ARGUMENT_8);
    const at = this.skip(bytes);
    return code === ARGUMENT_64 ? this.bytes.readBigUInt64BE(at) : this.bytes.readUIntBE(at, bytes);
  }
}

/** Copies each piece before it asks for the next. Throws BAD_FORMAT and BeyondLimit. */
export const jsonOfCbor = (pieces: Iterable<Buffer>): Generator<Buffer> =>
  new CborReader(pieces).json();
