/**
 * JSON documents and Bloom filters as Redis's modules write them: an ID and a body of items (foreign-values.ts).
 *
 *     ReJSON-RL, version 3   the text
 *     ReJSON-RL, version 4   a string of CBOR (cbor.ts); dkv only reads it
 *     MBbloom--, version 4   items, number of layers, options, expansion; for each layer: capacity, error rate, hashes,
 *                            bits per item, bits, 0, the bits as a string, items
 *     TSDB-TYPE, up to 9     rdb-series.ts
 *     sketches               rdb-sketches.ts
 *     vectorset, version 0   rdb-vector-set.ts
 *
 * Other versions stay obstacles, and so do filters with the hashes or sizes of the module's early releases.
 */
import {
  areKnownOptions,
  type BloomLayer,
  BloomShape,
  EXPANSION_MAX,
  FILTER_BYTES_MAX,
  FILTER_LIMITS,
  LAYERS_MAX,
} from "../base/record/bloom-shape.ts";
import {
  BLOOM_TYPE,
  CUCKOO_TYPE,
  JSON_TYPE,
  type ModuleType,
  SERIES_TYPE,
  SKETCH_TYPES,
  sketchRows,
  VECTOR_SET_TYPE,
} from "../base/record/data-types.ts";
import { BeyondLimit, ensure } from "./byte-reader.ts";
import { jsonOfCbor } from "./cbor.ts";
import { ModuleItem, moduleIdOf } from "./foreign-values.ts";
import type { RdbReader } from "./rdb-reader.ts";
import type { RdbWriter } from "./rdb-writer.ts";

const DOCUMENT_ID = moduleIdOf(JSON_TYPE, 3);
const CBOR_DOCUMENT_ID = moduleIdOf(JSON_TYPE, 4);
const FILTER_ID = moduleIdOf(BLOOM_TYPE, 4);
const FIRST_SERIES_ID = moduleIdOf(SERIES_TYPE, 0);
const LAST_SERIES_ID = moduleIdOf(SERIES_TYPE, 9);
export const VECTOR_SET_ID = moduleIdOf(VECTOR_SET_TYPE, 0);
export const SKETCH_IDS = sketchRows((type) => moduleIdOf(type, type === CUCKOO_TYPE ? 4 : 0));
const PIECE_BYTES = 64 * 1024;
const TOO_LARGE = new BeyondLimit(`ERR a Bloom filter that is too large: ${FILTER_LIMITS}`);

/** The bits come in their order, and no piece has two layers. The shape comes last. */
export type FilterPart =
  | { readonly kind: "bits"; readonly bytes: Buffer }
  | { readonly kind: "shape"; readonly shape: BloomShape };

/** Reads the tag of the next item, which has to be `item`. */
export function tagged(reader: RdbReader, item: number): RdbReader {
  ensure(reader.length() === item);
  return reader;
}

export const unsigned = (reader: RdbReader): number => tagged(reader, ModuleItem.UNSIGNED).length();
const double = (reader: RdbReader): number => tagged(reader, ModuleItem.DOUBLE).double();
/** As double(), but also NaN. */
export const anyDouble = (reader: RdbReader): number =>
  tagged(reader, ModuleItem.DOUBLE).take(8).readDoubleLE();

const filterHead = (reader: RdbReader) => ({
  items: unsigned(reader),
  layerCount: unsigned(reader),
  options: unsigned(reader),
  expansion: unsigned(reader),
});

/** Reads the start of a module's value. Returns undefined if dkv cannot hold the value. */
export function readModuleType(reader: RdbReader): ModuleType | undefined {
  const id = reader.uint64();
  if (id === DOCUMENT_ID || id === CBOR_DOCUMENT_ID) return JSON_TYPE;
  if (id === VECTOR_SET_ID) return VECTOR_SET_TYPE;
  if (id >= FIRST_SERIES_ID && id <= LAST_SERIES_ID) return SERIES_TYPE;
  if (id !== FILTER_ID) return SKETCH_TYPES.find((type) => SKETCH_IDS[type] === id);
  return areKnownOptions(filterHead(reader).options) ? BLOOM_TYPE : undefined;
}

/** Yields the text in pieces. It is not checked here. */
export function* readDocument(reader: RdbReader): Generator<Buffer> {
  const isCbor = reader.uint64() === CBOR_DOCUMENT_ID;
  const pieces = tagged(reader, ModuleItem.STRING).textPieces(PIECE_BYTES);
  yield* isCbor ? jsonOfCbor(pieces) : pieces;
  tagged(reader, ModuleItem.END);
}

export function* readFilter(reader: RdbReader): Generator<FilterPart> {
  reader.uint64();
  const { items, layerCount, options, expansion } = filterHead(reader);
  ensure(expansion <= EXPANSION_MAX);
  if (layerCount > LAYERS_MAX) throw TOO_LARGE;
  const shape = BloomShape.create(options, expansion, layerCount);
  while (shape.layerCount < layerCount) {
    const layer = yield* readLayer(reader, FILTER_BYTES_MAX - shape.bitBytes);
    ensure(shape.canAdd(layer));
    shape.add(layer);
  }
  tagged(reader, ModuleItem.END);
  ensure(shape.items === items && shape.isSound());
  yield { kind: "shape", shape };
}

function* readLayer(reader: RdbReader, bytesMax: number): Generator<FilterPart, BloomLayer> {
  const capacity = unsigned(reader);
  const errorRate = double(reader);
  const hashes = unsigned(reader);
  const bitsPerItem = double(reader);
  const bits = unsigned(reader);
  ensure(unsigned(reader) === 0);
  if (bits > 8 * bytesMax) throw TOO_LARGE;
  let bytes = 0;
  for (const piece of tagged(reader, ModuleItem.STRING).textPieces(PIECE_BYTES)) {
    bytes += piece.length;
    ensure(bytes <= bytesMax);
    yield { kind: "bits", bytes: piece };
  }
  return { capacity, errorRate, hashes, bitsPerItem, bits, bytes, items: unsigned(reader) };
}

export function writeUnsigned(writer: RdbWriter, ...values: (number | bigint)[]): void {
  for (const value of values) {
    writer.length(ModuleItem.UNSIGNED);
    writer.uint64(value);
  }
}

export function writeDouble(writer: RdbWriter, value: number): void {
  writer.length(ModuleItem.DOUBLE);
  writer.double(value);
}

/** The steps of `text` write `textBytes` to the writer. */
export function* wrapDocument<Step>(
  writer: RdbWriter,
  textBytes: number,
  text: Iterable<Step>,
): Generator<Step> {
  writer.uint64(DOCUMENT_ID);
  writer.length(ModuleItem.STRING);
  writer.uint64(textBytes);
  yield* text;
  writer.length(ModuleItem.END);
}

/** The steps of `bits` write the next `bytes` of the filter to the writer. */
export function* wrapFilter<Step>(
  writer: RdbWriter,
  shape: BloomShape,
  bits: (bytes: number) => Iterable<Step>,
): Generator<Step> {
  writer.uint64(FILTER_ID);
  writeUnsigned(writer, shape.items, shape.layerCount, shape.options, shape.expansion);
  for (const layer of shape.layers()) {
    writeUnsigned(writer, layer.capacity);
    writeDouble(writer, layer.errorRate);
    writeUnsigned(writer, layer.hashes);
    writeDouble(writer, layer.bitsPerItem);
    writeUnsigned(writer, layer.bits, 0);
    writer.length(ModuleItem.STRING);
    writer.uint64(layer.bytes);
    yield* bits(layer.bytes);
    writeUnsigned(writer, layer.items);
  }
  writer.length(ModuleItem.END);
}
