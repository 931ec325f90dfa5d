/**
 * The arithmetic of vector sets. Each operation rounds to a float, and sums have the order that gives Redis's bits.
 * Only long vectors differ in the last digits of their distances, as they do between Redis's processors.
 */
import {
  Quantization,
  type QuantizedVector,
  quantizedBytesOf,
  RANGE_AT,
  VECTOR_AT,
  type VectorSetShape,
} from "./set-shape.ts";

const { fround } = Math;
const LEVEL_MAX = 127;
export const DISTANCE_MAX = 2;

export const floatsOf = (bytes: Uint8Array): Float32Array =>
  new Float32Array(new Uint8Array(bytes).buffer);

function countBits(word: number): number {
  const pairs = word - ((word >>> 1) & 0x55555555);
  const fours = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333);
  return Math.imul((fours + (fours >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}

function dotOfFour(a: Float32Array, b: Float32Array, at: number): number {
  const two = fround(fround(a[at]! * b[at]!) + fround(a[at + 1]! * b[at + 1]!));
  return fround(fround(two + fround(a[at + 2]! * b[at + 2]!)) + fround(a[at + 3]! * b[at + 3]!));
}

/** Adds the products from `from` on to `start`, one by one. */
function addProducts(start: number, a: Float32Array, b: Float32Array, from: number): number {
  let sum = start;
  for (let at = from; at < a.length; at++) sum = fround(sum + fround(a[at]! * b[at]!));
  return sum;
}

/** Returns 1 for a zero vector. */
function normOf(values: Float32Array): number {
  let sum = 0;
  let at = 0;
  for (; at + 4 <= values.length; at += 4) sum = fround(sum + dotOfFour(values, values, at));
  sum = addProducts(sum, values, values, at);
  return sum === 0 ? 1 : fround(Math.sqrt(sum));
}

export function quantize(shape: VectorSetShape, values: Float32Array): QuantizedVector {
  const norm = normOf(values);
  const unit = values.map((value) => value / norm);
  if (shape.quantization === Quantization.FLOAT)
    return { vector: Buffer.from(unit.buffer), norm, range: 0 };
  const vector = Buffer.alloc(quantizedBytesOf(shape));
  if (shape.quantization === Quantization.BINARY) {
    for (let at = 0; at < unit.length; at++) if (unit[at]! > 0) vector[at >> 3]! |= 1 << (at & 7);
    return { vector, norm, range: 0 };
  }
  let range = 0;
  for (let at = 0; at < unit.length; at++)
    if (Math.abs(unit[at]!) > range) range = Math.abs(unit[at]!);
  const scale = fround(LEVEL_MAX / range);
  for (let at = 0; at < unit.length; at++) {
    const level = fround(unit[at]! * scale);
    vector[at] = level + (level < 0 ? -0.5 : 0.5);
  }
  return { vector, norm, range };
}

/** Returns the values of VEMB. */
export function dequantize(
  shape: VectorSetShape,
  { vector, norm, range }: QuantizedVector,
): Float32Array {
  if (shape.quantization === Quantization.FLOAT)
    return floatsOf(vector).map((value) => value * norm);
  const values = new Float32Array(shape.dimensions);
  if (shape.quantization === Quantization.BINARY)
    return values.map((_, at) => 2 * ((vector[at >> 3]! >> (at & 7)) & 1) - 1);
  for (let at = 0; at < values.length; at++)
    values[at] = fround(fround(((vector[at]! << 24) >> 24) * range) / LEVEL_MAX) * norm;
  return values;
}

/** Fills `cells` with a row of the matrix that REDUCE gives a new set: a part of a Hadamard matrix. */
export function standardRow(row: number, cells: Float32Array): Float32Array {
  const scale = 1 / Math.sqrt(cells.length);
  for (let at = 0; at < cells.length; at++) cells[at] = (1 - 2 * (countBits(row & at) & 1)) * scale;
  return cells;
}

/** `matrix` is undefined for the standard one. */
export function project(
  values: Float32Array,
  dimensions: number,
  matrix?: Uint8Array,
): Float32Array {
  const cells = new Float32Array(values.length);
  const bytes = new Uint8Array(cells.buffer);
  return new Float32Array(dimensions).map((_, row) => {
    if (matrix === undefined) standardRow(row, cells);
    else bytes.set(matrix.subarray(row * bytes.length, (row + 1) * bytes.length));
    return addProducts(0, cells, values, 0);
  });
}

function floatDistance(a: Float32Array, b: Float32Array): number {
  let even = 0;
  let odd = 0;
  let at = 0;
  for (; at + 8 <= a.length; at += 8) {
    even = fround(even + dotOfFour(a, b, at));
    odd = fround(odd + dotOfFour(a, b, at + 4));
  }
  return fround(1 - fround(addProducts(even, a, b, at) + odd));
}

function levelDistance(a: Int8Array, b: Int8Array, rangeOfA: number, rangeOfB: number): number {
  let sum = 0;
  for (let at = 0; at < a.length; at++) sum = (sum + Math.imul(a[at]!, b[at]!)) | 0;
  const scale = fround(fround(rangeOfA / LEVEL_MAX) * fround(rangeOfB / LEVEL_MAX));
  return Math.min(DISTANCE_MAX, Math.max(0, fround(1 - fround(fround(sum) * scale))));
}

function bitDistance(a: Int32Array, b: Int32Array, dimensions: number): number {
  let count = 0;
  for (let at = 0; at < a.length; at++) count += countBits(a[at]! ^ b[at]!);
  return fround((2 * count) / dimensions);
}

/** Returns a function that measures from `query` to the encoded element in `other`, whatever that holds at the call. */
function distanceTo(
  shape: VectorSetShape,
  query: QuantizedVector,
  other: ArrayBuffer,
): () => number {
  const { buffer } = new Uint8Array(query.vector);
  if (shape.quantization === Quantization.FLOAT) {
    const [a, b] = [new Float32Array(buffer), new Float32Array(other, VECTOR_AT)];
    return () => floatDistance(a, b);
  }
  if (shape.quantization === Quantization.BINARY) {
    const [a, b] = [new Int32Array(buffer), new Int32Array(other, VECTOR_AT)];
    return () => bitDistance(a, b, shape.dimensions);
  }
  const [a, b] = [new Int8Array(buffer), new Int8Array(other, VECTOR_AT)];
  const range = new Float32Array(other, RANGE_AT, 1);
  return () => levelDistance(a, b, query.range, range[0]!);
}

/** Returns a function that takes an encoded element up to the end of its vector. A distance that is no number counts as the greatest. */
export function distancesFrom(
  shape: VectorSetShape,
  query: QuantizedVector,
): (element: Uint8Array) => number {
  const other = new Uint8Array(VECTOR_AT + query.vector.length);
  const measure = distanceTo(shape, query, other.buffer);
  return (element) => {
    other.set(element);
    const distance = measure();
    return Number.isFinite(distance) ? distance : DISTANCE_MAX;
  };
}
