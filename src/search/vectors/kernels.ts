/**
 * The process's one instance of the SIMD kernels, assembled at its first use. Callers copy operands into the areas below.
 * The slabs of caches follow these (slabs.ts). Arguments of kernels are addresses and lengths in bytes; elements are 32-bit floats.
 */
import { kernelSource } from "./kernel-source.ts";

const KIB = 1024;
const WASM_PAGE_BYTES = 64 * KIB;
/** 32,768 doubles. */
export const VECTOR_BYTES_MAX = 256 * KIB;
/** 4,096 floats. */
export const POINT_BYTES_MAX = 16 * KIB;
export const ROWS_BYTES_MAX = 768 * KIB;
/** A multiple of ROWS_AT_ONCE. */
export const BATCH_ROWS_MAX = 1024;

let reservedBytes = 0;

function reserve(bytes: number): number {
  reservedBytes += bytes;
  return reservedBytes - bytes;
}

export const Area = {
  // distances.ts
  QUERY: reserve(VECTOR_BYTES_MAX),
  VECTOR: reserve(VECTOR_BYTES_MAX),
  HALVES: reserve(VECTOR_BYTES_MAX / 4),
  // points.ts and codes.ts
  LEFT: reserve(POINT_BYTES_MAX),
  RIGHT: reserve(POINT_BYTES_MAX),
  FACTORS: reserve(2 * POINT_BYTES_MAX),
  ROWS: reserve(ROWS_BYTES_MAX),
  TABLES: reserve(POINT_BYTES_MAX),
  TERMS: reserve(KIB),
  PAGE: reserve(POINT_BYTES_MAX),
  /** The Results of a page, which has at most 12 blocks. */
  BOUNDS: reserve(KIB),
  // int8-vectors.ts
  FLOATS: reserve(VECTOR_BYTES_MAX / 2),
  LEVELS: reserve(VECTOR_BYTES_MAX / 4),
  DOTS: reserve(4 * BATCH_ROWS_MAX),
  END: reserve(0),
} as const;

type Reduction = (a: number, b: number, bytes: number) => number;
type Mapping = (to: number, from: number, bytes: number, operand: number) => void;

interface KernelExports {
  readonly memory: WebAssembly.Memory;
  readonly dot: Reduction;
  readonly dot64: Reduction;
  /** The dot product of signed bytes with as many signed 16-bit numbers. */
  readonly dotLevels: Reduction;
  /** Replaces ROWS_AT_ONCE addresses, stored `gap` bytes apart, by their dotLevels() with `bytes` at `wide`. */
  dotRows(words: number, gap: number, wide: number, bytes: number): void;
  /** Returns the square of the Euclidean distance. */
  readonly squaredGap: Reduction;
  readonly squaredGap64: Reduction;
  /** `bytes` is the length of the result. The operand is unused. */
  readonly fromFloat16: Mapping;
  readonly fromBfloat16: Mapping;
  /** to = from / operand */
  readonly divide: Mapping;
  /** to += from × operand */
  readonly addTimes: Mapping;
  /** to = from, within ± operand */
  readonly clamp: Mapping;
  /** Multiplies the i-th elements of both halves by two factors. Their sum and difference become the elements 2i and 2i + 1. */
  butterflies(to: number, from: number, bytes: number, factors: number): void;
  /** Writes the sign bits. Returns the sum of the absolute values. */
  packSigns(to: number, from: number, bytes: number): number;
  /** Returns the greatest sum of absolute values in a group of four elements. */
  widestGroup(from: number, bytes: number): number;
  /** Writes a table for each group of four. It has a byte for each choice of signs: middle + factor × the signed sum. */
  tabulate(to: number, from: number, bytes: number, factor: number, middle: number): void;
  /**
   * Looks up the signs of each entry of some blocks in `bytes` of tables, adds the results to a sum, and writes
   *
   *     base + squareWeight × square − sumWeight × scale × (sum − sumMiddle) − errorWeight × √(dimensions × scale² − square)
   *
   * as Results (kernel-source.ts). It takes each block that starts before `end`, and at least one.
   */
  estimate(
    to: number,
    blocks: number,
    end: number,
    tables: number,
    bytes: number,
    terms: number,
  ): void;
}

/** The kernels, with views of their memory. growMemory() replaces the views. */
export interface Kernels extends KernelExports {
  readonly bytes: Buffer;
  readonly words: Int32Array;
  readonly floats: Float32Array;
  readonly doubles: Float64Array;
}

let loaded: Kernels | undefined;

function load(): Kernels {
  // An import would load the assembler at each start, and a handler cannot await one.
  const assemble: (source: string) => Uint8Array<ArrayBuffer> = require("watr/compile").default;
  const binary = assemble(kernelSource(Math.ceil(reservedBytes / WASM_PAGE_BYTES)));
  const instance = new WebAssembly.Instance(new WebAssembly.Module(binary));
  const functions = instance.exports as unknown as KernelExports;
  return { ...functions, ...viewsOf(functions.memory) };
}

function viewsOf({ buffer }: WebAssembly.Memory): Omit<Kernels, keyof KernelExports> {
  return {
    bytes: Buffer.from(buffer),
    words: new Int32Array(buffer),
    floats: new Float32Array(buffer),
    doubles: new Float64Array(buffer),
  };
}

export function kernels(): Kernels {
  loaded ??= load();
  return loaded;
}

/** Returns false if the system refuses. New pages take no memory before their first use. */
export function growMemory(bytes: number): boolean {
  const { memory } = kernels();
  try {
    memory.grow(Math.ceil(bytes / WASM_PAGE_BYTES));
  } catch (error) {
    if (error instanceof RangeError) return false;
    throw error;
  }
  Object.assign(kernels(), viewsOf(memory));
  return true;
}
