/**
 * The loops of bitmaps and HyperLogLogs, by word-loops.wat and vector-loops.wat: JavaScript has no fast words of 64 bits.
 *
 * Each function copies its operands into the instance, counts its work, and leaves no state there. An operand has at most
 * OPERAND_BYTES_MAX. Sextets are numbers of six bits, packed with the lowest bit first.
 */
import { assert } from "../assert.ts";
import { countBytes } from "../progress.ts";
import { copyFewBytes } from "./bytes.ts";
import vectorBinary from "./vector-loops-binary.json" with { type: "json" };
import binary from "./word-loops-binary.json" with { type: "json" };

/** A chunk of a string fits. */
export const OPERAND_BYTES_MAX = 32 * 1024;
const OPERAND = 0x8040;
const SEXTET_VALUES = 64;

/** Functions of a target and a source, as the terms of `combine` in word-loops.wat. */
export const BitLogic = {
  AND: 0b1000,
  OR: 0b1110,
  XOR: 0b0110,
  NOT_SOURCE: 0b0011,
  ONLY_SOURCE: 0b1010,
  ONLY_TARGET: 0b1100,
} as const;

interface LoopExports {
  readonly memory: WebAssembly.Memory;
  countBits(end: number): number;
  countLeading(end: number, byte: number): number;
  combine(end: number, terms: number): void;
  raiseToSextets(count: number): void;
  packSextets(end: number): void;
  countValues(end: number): void;
  beginHash(length: number, seed: number): void;
  continueHash(end: number): void;
  endHash(): void;
}

interface Loops extends LoopExports {
  readonly input: Buffer;
  readonly operand: Buffer;
  readonly results: Int32Array;
}

let loaded: Loops | undefined;

function load(): Loops {
  const instantiate = (bytes: Buffer<ArrayBuffer>, imports = {}) =>
    new WebAssembly.Instance(new WebAssembly.Module(bytes), imports).exports;
  const words = instantiate(Buffer.from(binary, "base64"));
  const vectors = Buffer.from(vectorBinary, "base64");
  const faster = WebAssembly.validate(vectors) ? instantiate(vectors, { words }) : {};
  const functions = { ...words, ...faster } as unknown as LoopExports;
  const { buffer } = functions.memory;
  return {
    ...functions,
    input: Buffer.from(buffer, 0, OPERAND_BYTES_MAX),
    operand: Buffer.from(buffer, OPERAND, OPERAND_BYTES_MAX),
    results: new Int32Array(buffer, OPERAND),
  };
}

function withInput(bytes: Uint8Array, start = 0, end = bytes.length): Loops {
  assert(end - start <= OPERAND_BYTES_MAX, "the input of a loop fits its memory");
  countBytes(end - start);
  loaded ??= load();
  copyFewBytes(bytes, start, end, loaded.input, 0);
  return loaded;
}

export function countSetBits(bytes: Uint8Array): number {
  return withInput(bytes).countBits(bytes.length);
}

/** Returns the index of the first byte from `start` on that is not `byte`; the length if there is none. */
export function skipBytes(bytes: Uint8Array, start: number, byte: number): number {
  if (bytes[start] !== byte) return start;
  return start + withInput(bytes, start).countLeading(bytes.length - start, byte);
}

/** Combines `source` into `target` from `at` on, by a BitLogic. */
export function combineBits(logic: number, target: Buffer, at: number, source: Uint8Array): void {
  const { combine, operand } = withInput(source);
  target.copy(operand, 0, at, at + source.length);
  combine(source.length, logic);
  operand.copy(target, at, 0, source.length);
}

/** Raises each value to its sextet in `packed`, from `start` on. REQUIRES: the values are below 64. */
export function raiseToSextets(values: Uint8Array, packed: Uint8Array, start: number): void {
  const loops = withInput(packed, start);
  loops.operand.set(values);
  loops.raiseToSextets(values.length);
  loops.operand.copy(values, 0, 0, values.length);
}

/** Writes the values as sextets to `packed` at `start`. REQUIRES: their number is a multiple of 4. */
export function packSextets(values: Uint8Array, packed: Uint8Array, start: number): void {
  const loops = withInput(values);
  loops.packSextets(values.length);
  loops.operand.copy(packed, start, 0, (values.length / 4) * 3);
}

/** Returns how often each value below 64 occurs. REQUIRES: the number of values is a multiple of 4. */
export function histogramOf(values: Uint8Array): number[] {
  const { countValues, results } = withInput(values);
  countValues(values.length);
  const counts: number[] = [];
  for (let at = 0; at < 4 * SEXTET_VALUES; at += 4)
    counts.push(results[at]! + results[at + 1]! + results[at + 2]! + results[at + 3]!);
  return counts;
}

/** MurmurHash64A of any number of bytes. The result starts with the low and the high word, and is valid until the next loop. */
export function murmurHash(
  bytes: Uint8Array,
  start: number,
  end: number,
  seed: number,
): Int32Array {
  loaded ??= load();
  loaded.beginHash(end - start, seed);
  for (let at = start; at < end; at += OPERAND_BYTES_MAX) {
    const length = Math.min(end - at, OPERAND_BYTES_MAX);
    withInput(bytes, at, at + length).continueHash(length);
  }
  loaded.endHash();
  return loaded.results;
}
