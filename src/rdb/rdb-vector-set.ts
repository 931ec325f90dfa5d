/**
 * A vector set as Redis 8 writes it: the module type `vectorset`, version 0. Its items are unsigned numbers and strings.
 *
 *     set       dimensions, elements, 256 × M + quantization, flags; with PROJECTED the input's dimensions and a string of floats
 *     element   name; with ATTRIBUTES these; the vector; the count of the following numbers:
 *               ID, level + 2²⁴ × form; for each layer: links, room for links, the linked IDs, and in form 1 the worst link;
 *               the floats range (high) and norm (low)
 *
 * dkv passes the graph when it reads. It writes form 0, for which Redis finds the worst links by itself.
 */
import { standardRow } from "../base/vectors/quantization.ts";
import {
  elementExcess,
  isSoundShape,
  matrixBytesOf,
  Quantization,
  quantizedBytesOf,
  shapeExcess,
  type VectorElement,
  type VectorSetShape,
} from "../base/vectors/set-shape.ts";
import { BeyondLimit, ensure } from "./byte-reader.ts";
import { ModuleItem } from "./foreign-values.ts";
import { tagged, unsigned, VECTOR_SET_ID, writeUnsigned } from "./module-values.ts";
import type { RdbReader } from "./rdb-reader.ts";
import type { RdbWriter } from "./rdb-writer.ts";

const Flag = { PROJECTED: 1, ATTRIBUTES: 2 } as const;
const DEFAULT_LINKS = 16;
const NUMBERS_MIN = 5;
const NO_BYTES = Buffer.alloc(0);
const scales = new Float32Array(2);
const scaleBits = new BigUint64Array(scales.buffer);

export interface SetHead {
  readonly shape: VectorSetShape;
  /** Undefined for the standard matrix, and without REDUCE. */
  readonly matrix: Buffer | undefined;
}

/** Each element has the same head. Its bytes are its own. */
export interface SetEntry {
  readonly head: SetHead;
  readonly element: VectorElement;
}

const text = (reader: RdbReader): Buffer => Buffer.from(tagged(reader, ModuleItem.STRING).text());

function refuseExcess(excess: string | undefined): void {
  if (excess !== undefined) throw new BeyondLimit(excess);
}

/** Each row is valid until the next one. */
function* rowsOf({ shape, matrix }: SetHead): Generator<Buffer> {
  const cells = new Float32Array(shape.inputDimensions);
  const { byteLength } = cells;
  for (let row = 0; row < shape.dimensions; row++)
    yield matrix?.subarray(row * byteLength, (row + 1) * byteLength) ??
      Buffer.from(standardRow(row, cells).buffer);
}

function readMatrix(reader: RdbReader, shape: VectorSetShape): Buffer | undefined {
  const matrix = text(reader);
  ensure(matrix.length > 0 && matrix.length === matrixBytesOf(shape));
  const rows = rowsOf({ shape, matrix });
  return rowsOf({ shape, matrix: undefined }).every((row) => row.equals(rows.next().value))
    ? undefined
    : matrix;
}

export function* readVectorSet(reader: RdbReader): Generator<SetEntry> {
  reader.uint64();
  const dimensions = unsigned(reader);
  const count = unsigned(reader);
  const settings = unsigned(reader);
  const flags = unsigned(reader);
  const shape = {
    dimensions,
    inputDimensions: flags & Flag.PROJECTED ? unsigned(reader) : 0,
    links: (settings >>> 8) & 0xffff || DEFAULT_LINKS,
    quantization: settings & 0xff,
  };
  ensure(count > 0 && isSoundShape(shape));
  refuseExcess(shapeExcess(shape));
  const head = { shape, matrix: flags & Flag.PROJECTED ? readMatrix(reader, shape) : undefined };
  for (let left = count; left > 0; left--) {
    const name = text(reader);
    const attributes = flags & Flag.ATTRIBUTES ? text(reader) : NO_BYTES;
    refuseExcess(elementExcess({ name, attributes }));
    const vector = text(reader);
    const numberCount = unsigned(reader);
    ensure(vector.length === quantizedBytesOf(shape) && numberCount >= NUMBERS_MIN);
    for (let passed = 1; passed < numberCount; passed++) unsigned(reader);
    scaleBits[0] = tagged(reader, ModuleItem.UNSIGNED).uint64();
    const range = shape.quantization === Quantization.INT8 ? scales[1]! : 0;
    yield { head, element: { vector, norm: scales[0]!, range, name, attributes } };
  }
  tagged(reader, ModuleItem.END);
}

export interface VectorSetOutline extends SetHead {
  readonly count: number;
  readonly hasAttributes: boolean;
}

export class VectorSetWriter {
  readonly #writer: RdbWriter;
  readonly #outline: VectorSetOutline;

  constructor(writer: RdbWriter, outline: VectorSetOutline) {
    this.#writer = writer;
    this.#outline = outline;
  }

  /** Yields after each row of a matrix. */
  *head(): Generator<void> {
    const writer = this.#writer;
    const { shape, count, hasAttributes } = this.#outline;
    const flags =
      (shape.inputDimensions > 0 ? Flag.PROJECTED : 0) | (hasAttributes ? Flag.ATTRIBUTES : 0);
    writer.uint64(VECTOR_SET_ID);
    writeUnsigned(writer, shape.dimensions, count, 256 * shape.links + shape.quantization, flags);
    if (shape.inputDimensions === 0) return;
    writeUnsigned(writer, shape.inputDimensions);
    writer.length(ModuleItem.STRING);
    writer.length(matrixBytesOf(shape));
    for (const row of rowsOf(this.#outline)) yield writer.raw(row);
  }

  /** Elements are numbered from 0, and come in that order. REQUIRES: each link holds both ways. */
  element(number: number, element: VectorElement, layers: readonly number[][]): void {
    const writer = this.#writer;
    const { shape, count, hasAttributes } = this.#outline;
    const { name, attributes, vector, norm, range } = element;
    for (const string of hasAttributes ? [name, attributes, vector] : [name, vector]) {
      writer.length(ModuleItem.STRING);
      writer.text(string);
    }
    const numbers = [number + 1, layers.length - 1];
    for (const [level, links] of layers.entries()) {
      numbers.push(links.length, Math.max(links.length, (level === 0 ? 2 : 1) * shape.links));
      for (const link of links) numbers.push(link + 1);
    }
    scales.set([norm, range]);
    writeUnsigned(writer, numbers.length + 1, ...numbers, scaleBits[0]!);
    if (number === count - 1) writer.length(ModuleItem.END);
  }
}
