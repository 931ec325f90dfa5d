/**
 * The settings and the elements of a vector set, as the store keeps them and as VADD STORED takes them. Numbers are little-endian.
 *
 *     shape     dimensions │ dimensions before REDUCE, or 0 │ M │ Quantization (u32 each)
 *     element   norm (f32) │ range (f32) │ bytes of the name (u32) │ the string of VEMB RAW │ name │ attributes
 */

export const Quantization = { FLOAT: 0, INT8: 1, BINARY: 2 } as const;
/** By Quantization, as VINFO and VEMB reply them. */
export const QUANTIZATION_NAMES: readonly string[] = ["f32", "int8", "bin"];

export const SET_DIMENSIONS_MAX = 65_536;
export const LINKS_MIN = 4;
export const LINKS_MAX = 4096;
export const SET_SHAPE_BYTES = 16;
export const RANGE_AT = 4;
const NAME_BYTES_AT = 8;
export const VECTOR_AT = 12;
/** Seven such names fit one page of a tree. */
const NAME_BYTES_MAX = 4096;
const ATTRIBUTES_BYTES_MAX = 1 << 20;
const MATRIX_CELLS_MAX = 1 << 22;

export interface VectorSetShape {
  readonly dimensions: number;
  /** 0 without REDUCE. */
  readonly inputDimensions: number;
  /** Redis's M. */
  readonly links: number;
  readonly quantization: number;
}

export interface QuantizedVector {
  /** The unit vector. */
  readonly vector: Buffer;
  readonly norm: number;
  /** The value that 127 stands for; 0 unless the vector is of INT8. */
  readonly range: number;
}

export interface VectorElement extends QuantizedVector {
  readonly name: Buffer;
  /** Empty if there are none. */
  readonly attributes: Buffer;
}

export function quantizedBytesOf({ dimensions, quantization }: VectorSetShape): number {
  if (quantization === Quantization.BINARY) return 8 * Math.ceil(dimensions / 64);
  return quantization === Quantization.INT8 ? dimensions : 4 * dimensions;
}

export const matrixBytesOf = (shape: VectorSetShape): number =>
  4 * shape.dimensions * shape.inputDimensions;

export function isSoundShape({
  dimensions,
  inputDimensions,
  links,
  quantization,
}: VectorSetShape): boolean {
  return (
    dimensions > 0 &&
    Math.max(dimensions, inputDimensions) <= SET_DIMENSIONS_MAX &&
    links >= LINKS_MIN &&
    links <= LINKS_MAX &&
    quantization in QUANTIZATION_NAMES
  );
}

/** Returns the error for a shape beyond dkv's limits. */
export function shapeExcess({ dimensions, inputDimensions }: VectorSetShape): string | undefined {
  if (dimensions * inputDimensions <= MATRIX_CELLS_MAX) return undefined;
  return `ERR the product of the dimensions before and after REDUCE is above ${MATRIX_CELLS_MAX}: reduce the vectors in the client`;
}

/** Returns the error for an element beyond dkv's limits. */
export function elementExcess({
  name,
  attributes,
}: Pick<VectorElement, "name" | "attributes">): string | undefined {
  if (name.length > NAME_BYTES_MAX)
    return `ERR the name of an element of a vector set has at most ${NAME_BYTES_MAX} bytes: use a shorter one`;
  if (attributes.length > ATTRIBUTES_BYTES_MAX)
    return `ERR the attributes of an element have at most ${ATTRIBUTES_BYTES_MAX} bytes: keep the rest in another key`;
  return undefined;
}

export function encodeShape({
  dimensions,
  inputDimensions,
  links,
  quantization,
}: VectorSetShape): Buffer {
  return Buffer.from(Uint32Array.of(dimensions, inputDimensions, links, quantization).buffer);
}

export function decodeShape(bytes: Buffer, start = 0): VectorSetShape {
  return {
    dimensions: bytes.readUInt32LE(start),
    inputDimensions: bytes.readUInt32LE(start + 4),
    links: bytes.readUInt32LE(start + 8),
    quantization: bytes.readUInt32LE(start + 12),
  };
}

export function encodeElement({ norm, range, vector, name, attributes }: VectorElement): Buffer {
  const head = Buffer.allocUnsafe(VECTOR_AT);
  head.writeFloatLE(norm);
  head.writeFloatLE(range, RANGE_AT);
  head.writeUInt32LE(name.length, NAME_BYTES_AT);
  return Buffer.concat([head, vector, name, attributes]);
}

/** Takes an element up to the end of its vector, and borrows these bytes. */
export const decodeVector = (bytes: Buffer): QuantizedVector => ({
  norm: bytes.readFloatLE(0),
  range: bytes.readFloatLE(RANGE_AT),
  vector: bytes.subarray(VECTOR_AT),
});

/** The result borrows `bytes`. It is undefined if they are too few. */
export function decodeElement(shape: VectorSetShape, bytes: Buffer): VectorElement | undefined {
  const nameAt = VECTOR_AT + quantizedBytesOf(shape);
  if (bytes.length < nameAt) return undefined;
  const nameEnd = nameAt + bytes.readUInt32LE(NAME_BYTES_AT);
  if (bytes.length < nameEnd) return undefined;
  return {
    norm: bytes.readFloatLE(0),
    range: bytes.readFloatLE(RANGE_AT),
    vector: bytes.subarray(VECTOR_AT, nameAt),
    name: bytes.subarray(nameAt, nameEnd),
    attributes: bytes.subarray(nameEnd),
  };
}
