/**
 * Changes a WebAssembly module before it is compiled (https://webassembly.github.io/spec/core/binary/).
 *
 * Code is given as flat text: instructions with their immediates, and `;;` before a comment. The number behind a load or a
 * store is its offset. Added functions go behind all others, so no index changes.
 */
import { assert } from "../../base/assert.ts";

const Section = { FUNCTION: 3, GLOBAL: 6, EXPORT: 7, CODE: 10, TAG: 13 } as const;
const HEADER_BYTES = 8;
const I32 = 0x7f;
const VOID = 0x40;
const END = 0x0b;

/** Loads and stores include their alignment, blocks their empty type. */
const OPCODES: Readonly<Record<string, readonly number[]>> = {
  block: [0x02, VOID],
  loop: [0x03, VOID],
  if: [0x04, VOID],
  else: [0x05],
  throw: [0x08],
  end: [END],
  br: [0x0c],
  br_if: [0x0d],
  return: [0x0f],
  call: [0x10],
  call_indirect: [0x11],
  drop: [0x1a],
  select: [0x1b],
  /** With one `catch`; the tag and the label follow. */
  try_table: [0x1f, VOID, 1, 0],
  "local.get": [0x20],
  "local.set": [0x21],
  "local.tee": [0x22],
  "global.get": [0x23],
  "global.set": [0x24],
  "i32.load": [0x28, 2],
  "i64.load": [0x29, 0],
  "i32.load8_u": [0x2d, 0],
  "i32.store": [0x36, 2],
  "i32.const": [0x41],
  "i64.const": [0x42],
  "i32.eqz": [0x45],
  "i32.eq": [0x46],
  "i32.lt_s": [0x48],
  "i32.lt_u": [0x49],
  "i32.gt_u": [0x4b],
  "i32.ge_s": [0x4e],
  "i64.ne": [0x52],
  "i64.lt_s": [0x53],
  "i32.add": [0x6a],
  "i32.sub": [0x6b],
  "i32.and": [0x71],
  "i32.shl": [0x74],
  "i32.shr_u": [0x76],
  "i32.wrap_i64": [0xa7],
  "i64.trunc_sat_f64_s": [0xfc, 6],
  "memory.copy": [0xfc, 10, 0, 0],
};

/** Signed LEB128. For a number that is not negative, this is valid unsigned LEB128, too. */
function leb(value: number | bigint): number[] {
  const rest = BigInt(value);
  const low = Number(rest & 0x7fn);
  return rest >= -64n && rest < 64n ? [low] : [low | 0x80, ...leb(rest >> 7n)];
}

/** Reads an unsigned LEB128 number. */
function readLeb(bytes: Buffer, start: number): { value: number; end: number } {
  let value = 0;
  for (let at = start; ; at++) {
    value |= (bytes[at]! & 0x7f) << (7 * (at - start));
    if (bytes[at]! < 0x80) return { value, end: at + 1 };
  }
}

function assemble(code: string): Buffer {
  const words = code.replace(/;;.*/g, "").trim().split(/\s+/);
  return Buffer.from(words.flatMap((word) => OPCODES[word] ?? leb(BigInt(word))));
}

function join(...parts: (Buffer | number[])[]): Buffer {
  return Buffer.concat(parts.map((part) => (Array.isArray(part) ? Buffer.from(part) : part)));
}

function sized(bytes: Buffer): Buffer {
  return join(leb(bytes.length), bytes);
}

export class WasmEditor {
  readonly #header: Buffer;
  readonly #sections: { readonly id: number; bytes: Buffer }[] = [];
  /** The locals and the code of each function that is not imported. */
  readonly #bodies: Buffer[] = [];
  readonly #importCount: number;

  constructor(module: Buffer, importCount: number) {
    this.#header = module.subarray(0, HEADER_BYTES);
    this.#importCount = importCount;
    for (let at = HEADER_BYTES; at < module.length;) {
      const { value, end } = readLeb(module, at + 1);
      this.#sections.push({ id: module[at]!, bytes: module.subarray(end, end + value) });
      at = end + value;
    }
    const code = this.#section(Section.CODE).bytes;
    for (let at = readLeb(code, 0).end; at < code.length;) {
      const { value, end } = readLeb(code, at);
      this.#bodies.push(code.subarray(end, end + value));
      at = end + value;
    }
  }

  /** Adds a function, and returns its index. `locals`: how many of type i32 follow the parameters. */
  add(type: number, code: string, locals = 0): number {
    const index = this.#importCount + this.#bodies.length;
    this.#append(Section.FUNCTION, join(leb(type)));
    this.replace(index, code, locals);
    return index;
  }

  replace(index: number, code: string, locals = 0): void {
    this.#bodies[index - this.#importCount] = join([1, locals, I32], assemble(code), [END]);
  }

  /** Puts `code` before the first instruction of a function. */
  prepend(index: number, code: string): void {
    const body = this.#bodies[index - this.#importCount]!;
    let { value: groups, end: at } = readLeb(body, 0);
    for (; groups > 0; groups--) at = readLeb(body, at).end + 1;
    this.#splice(index, at, at, code);
  }

  /** Replaces instructions that occur exactly once in a function. */
  substitute(index: number, old: string, code: string): void {
    const body = this.#bodies[index - this.#importCount]!;
    const pattern = assemble(old);
    const at = body.indexOf(pattern);
    assert(at >= 0, "the instructions to replace are missing");
    assert(at === body.lastIndexOf(pattern), "the instructions to replace occur twice");
    this.#splice(index, at, at + pattern.length, code);
  }

  export(name: string, index: number): void {
    this.#append(Section.EXPORT, join(sized(Buffer.from(name)), [0], leb(index)));
  }

  /** Gives the module the exception tag 0. REQUIRES: it has globals, and no tag. */
  addTag(type: number): void {
    const at = this.#sections.indexOf(this.#section(Section.GLOBAL));
    this.#sections.splice(at, 0, { id: Section.TAG, bytes: join([1, 0], leb(type)) });
  }

  encode(): Buffer {
    this.#section(Section.CODE).bytes = join(leb(this.#bodies.length), ...this.#bodies.map(sized));
    return join(this.#header, ...this.#sections.map(({ id, bytes }) => join([id], sized(bytes))));
  }

  #section(id: number): { readonly id: number; bytes: Buffer } {
    return this.#sections.find((section) => section.id === id)!;
  }

  #append(id: number, entry: Buffer): void {
    const section = this.#section(id);
    const { value, end } = readLeb(section.bytes, 0);
    section.bytes = join(leb(value + 1), section.bytes.subarray(end), entry);
  }

  #splice(index: number, start: number, end: number, code: string): void {
    const body = this.#bodies[index - this.#importCount]!;
    const changed = join(body.subarray(0, start), assemble(code), body.subarray(end));
    this.#bodies[index - this.#importCount] = changed;
  }
}
