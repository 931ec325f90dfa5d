/** The definition of a vector field, and its vectors as clients send them: little-endian numbers of one type. */

export interface VectorSpec {
  readonly algorithm: "FLAT" | "HNSW";
  readonly type: "FLOAT32" | "FLOAT64" | "FLOAT16" | "BFLOAT16";
  readonly dimensions: number;
  readonly metric: "L2" | "IP" | "COSINE";
}

interface ElementType {
  readonly bytes: number;
  /** The bits of the exponent, within the last two bytes. */
  readonly exponentMask: number;
  encode(numbers: readonly number[]): ArrayBufferView;
}

/** Keeps the upper half of a float's bits. Ties round to even. */
const roundToUpperHalf = (bits: number): number => (bits + 0x7fff + ((bits >>> 16) & 1)) >>> 16;

const ELEMENT_TYPES: Record<VectorSpec["type"], ElementType> = {
  FLOAT32: { bytes: 4, exponentMask: 0x7f80, encode: (numbers) => new Float32Array(numbers) },
  FLOAT64: { bytes: 8, exponentMask: 0x7ff0, encode: (numbers) => new Float64Array(numbers) },
  FLOAT16: { bytes: 2, exponentMask: 0x7c00, encode: (numbers) => new Float16Array(numbers) },
  BFLOAT16: {
    bytes: 2,
    exponentMask: 0x7f80,
    encode: (numbers) =>
      Uint16Array.from(new Uint32Array(new Float32Array(numbers).buffer), roundToUpperHalf),
  },
};

export const vectorBytesOf = ({ type, dimensions }: VectorSpec): number =>
  ELEMENT_TYPES[type].bytes * dimensions;

/** A number beyond the range of the type becomes infinite, so isVector() rejects the result. */
export const encodeVector = ({ type }: VectorSpec, numbers: readonly number[]): Uint8Array =>
  new Uint8Array(ELEMENT_TYPES[type].encode(numbers).buffer);

/** Returns true if `blob` has the field's length, and only finite elements. */
export function isVector(spec: VectorSpec, blob: Uint8Array): boolean {
  if (blob.length !== vectorBytesOf(spec)) return false;
  const { bytes, exponentMask } = ELEMENT_TYPES[spec.type];
  for (let at = bytes - 2; at < blob.length; at += bytes)
    if (((blob[at]! | (blob[at + 1]! << 8)) & exponentMask) === exponentMask) return false;
  return true;
}
