/**
 * A time series as Redis's module writes it: the ID of TSDB-TYPE and a body of items (foreign-values.ts). dkv reads versions 0 to 9,
 * and writes 8, that of Redis Stack 7.4, unless a rule counts NaN. Brackets have the versions that have an item.
 *
 *     key, retention, size of a chunk (before 2 in samples), options [1…] (1: uncompressed, 2: compressed),
 *     last time and value [2…], number of samples [2…], policy [3…], 0 or 1 and the source [2…], both limits of IGNORE [8…],
 *     number of labels, each name and value;  number of rules, each destination and rule (series-rules.ts);
 *     number of chunks, each of them (series-chunks.ts) [2…];  or number of samples, each time and value […1]
 *
 * Redis writes the source and the rules only to files, and dkv also for DUMP. The module keeps no data apart from keys.
 */
import { SERIES_TYPE } from "../../base/record/data-types.ts";
import {
  countsNan,
  DEFAULT_SHAPE,
  DuplicatePolicy,
  excessOf,
  SAMPLE_TIME_MAX,
  SERIES_CHUNK_BYTES,
  type SeriesLabel,
  type SeriesRule,
  type SeriesShape,
} from "../../base/record/series-shape.ts";
import { ensure } from "../byte-reader.ts";
import { ModuleItem, moduleIdOf } from "../foreign-values.ts";
import { anyDouble, tagged, unsigned, writeDouble, writeUnsigned } from "../module-values.ts";
import { type RdbReader, RdbType } from "../rdb-reader.ts";
import { RdbWriter } from "../rdb-writer.ts";
import {
  type ChunkReader,
  PLAIN_SAMPLE_BYTES,
  readPackedChunk,
  readPlainChunk,
  type SampleList,
  writePackedChunk,
  writePlainChunk,
} from "./series-chunks.ts";
import {
  LATE_SAMPLE,
  type NewestSample,
  readFlag,
  readRule,
  settleRule,
  unheldSeries,
  writeRule,
} from "./series-rules.ts";

const Option = { UNCOMPRESSED: 1, COMPRESSED: 2 };
const PART_SAMPLES = 1024;
const CHUNK_SAMPLES_MAX = 2048;
/** A guess: the number of chunks is written before they are compressed. */
const PACKED_SAMPLE_BYTES = 4;
/** Both are beyond the limits of a shape, and bound what is read before excessOf() is asked. */
const LISTED_MAX = 300;
const TEXT_BYTES_MAX = 32 * 1024;

export interface SeriesOutline {
  readonly shape: SeriesShape;
  readonly last: NewestSample | undefined;
}

/** The start has only the settings that storing needs. The samples ascend; a part may have none. */
export type SeriesPart =
  | { readonly kind: "start"; readonly shape: SeriesShape }
  | ({ readonly kind: "samples" } & SampleList)
  | ({ readonly kind: "end" } & SeriesOutline);

export function startOf({ isCompressed, retention }: SeriesShape): SeriesPart {
  return { kind: "start", shape: { ...DEFAULT_SHAPE, isCompressed, retention } };
}

/** Throws UnheldValue. */
export function checkShape(shape: SeriesShape): void {
  const excess = excessOf(shape);
  if (excess !== undefined) throw unheldSeries(`beyond a limit (${excess})`);
  if (shape.source !== undefined && shape.rules.length > 0)
    throw unheldSeries("that has both a source and rules");
}

function readText(reader: RdbReader): string {
  return tagged(reader, ModuleItem.STRING).text().toString("latin1", 0, TEXT_BYTES_MAX);
}

function writeText(writer: RdbWriter, text: string): void {
  writer.length(ModuleItem.STRING);
  writer.text(Buffer.from(text, "latin1"));
}

/** A list is cut if it is beyond the limits. `read` returns an element with the length of its texts. */
function readList<T>(reader: RdbReader, read: () => readonly [T, number]): T[] {
  const list: T[] = [];
  const count = Math.min(unsigned(reader), LISTED_MAX);
  for (let bytes = 0; list.length < count && bytes < TEXT_BYTES_MAX;) {
    const [element, length] = read();
    list.push(element);
    bytes += length;
  }
  return list;
}

function readSettings(reader: RdbReader, version: number): SeriesShape {
  tagged(reader, ModuleItem.STRING).passText();
  const retention = Math.min(unsigned(reader), SAMPLE_TIME_MAX);
  const size = unsigned(reader) * (version < 2 ? PLAIN_SAMPLE_BYTES : 1);
  const options = version >= 1 ? unsigned(reader) : Option.UNCOMPRESSED;
  // The chunks tell the last sample and the count.
  if (version >= 2) for (const pass of [unsigned, anyDouble, unsigned]) pass(reader);
  const policy = version >= 3 ? unsigned(reader) : 0;
  const source = version >= 2 && readFlag(reader) ? readText(reader) : undefined;
  const ignoredTime = version >= 8 ? Math.min(unsigned(reader), SAMPLE_TIME_MAX) : 0;
  const ignoredValue = version >= 8 ? anyDouble(reader) : 0;
  ensure(options <= (Option.UNCOMPRESSED | Option.COMPRESSED));
  ensure(policy <= DuplicatePolicy.sum);
  ensure(ignoredValue >= 0);
  const { min, max } = SERIES_CHUNK_BYTES;
  return {
    ...DEFAULT_SHAPE,
    retention,
    // Early releases took any size.
    chunkBytes: Math.min(Math.max(min, size - (size % 8)), max),
    isCompressed: (options & Option.UNCOMPRESSED) === 0,
    policy: (policy || undefined) as DuplicatePolicy | undefined,
    source,
    ignoredTime,
    ignoredValue,
  };
}

function readShape(reader: RdbReader, version: number): SeriesShape {
  const settings = readSettings(reader, version);
  const labels = readList<SeriesLabel>(reader, () => {
    const [name, value] = [readText(reader), readText(reader)];
    ensure(name !== "" && value !== "");
    return [[name, value], name.length + value.length];
  });
  checkShape({ ...settings, labels });
  const rules = readList<SeriesRule>(reader, () => {
    const destination = readText(reader);
    return [{ destination, ...readRule(reader, version) }, destination.length];
  });
  const shape = { ...settings, labels, rules };
  checkShape(shape);
  ensure(new Set(rules.map(({ destination }) => destination)).size === rules.length);
  // Their destinations do not name the source.
  if (version < 2 && rules.length > 0) throw unheldSeries(`with rules of version ${version}`);
  return shape;
}

function* chunksOf(reader: RdbReader, version: number, shape: SeriesShape): Generator<ChunkReader> {
  const count = unsigned(reader);
  const next = ({ times, values }: SampleList): void => {
    times.push(unsigned(reader));
    values.push(anyDouble(reader));
  };
  if (version < 2) return yield { count, next };
  for (let left = count; left > 0; left--)
    yield shape.isCompressed ? readPackedChunk(reader) : readPlainChunk(reader);
}

function readSamples(chunk: ChunkReader, count: number, lastTime: number): SampleList {
  const samples: SampleList = { times: [], values: [] };
  for (let at = 0, before = lastTime; at < count; at++) {
    chunk.next(samples);
    const time = samples.times[at]!;
    if (time > SAMPLE_TIME_MAX) throw LATE_SAMPLE;
    ensure(time > before);
    before = time;
  }
  return samples;
}

/** Throws BAD_FORMAT and UnheldValue, perhaps as late as before the last part. */
export function* readSeries(reader: RdbReader): Generator<SeriesPart> {
  const version = Number(reader.uint64() & 1023n);
  const shape = readShape(reader, version);
  yield startOf(shape);
  let last: NewestSample | undefined;
  for (const chunk of chunksOf(reader, version, shape))
    for (let done = 0; done === 0 || done < chunk.count; done += PART_SAMPLES) {
      const count = Math.min(chunk.count - done, PART_SAMPLES);
      const { times, values } = readSamples(chunk, count, last?.time ?? -1);
      if (count > 0) last = { time: times.at(-1)!, value: values.at(-1)! };
      yield { kind: "samples", times, values };
    }
  tagged(reader, ModuleItem.END);
  const rules = shape.rules.map((rule) => settleRule(rule, last?.time ?? -1));
  yield { kind: "end", shape: { ...shape, rules }, last };
}

interface SeriesHead extends SeriesOutline {
  readonly key: string;
  readonly count: number;
}

/** Writes the head at once. Then it needs chunk() until `isDone`, at least once. */
export class SeriesWriter {
  readonly #writer: RdbWriter;
  readonly #isCompressed: boolean;
  #chunksLeft: number;
  /** Only the last chunk may have fewer samples. */
  readonly chunkSamples: number;

  constructor(writer: RdbWriter, head: SeriesHead) {
    const { isCompressed, chunkBytes } = head.shape;
    const sampleBytes = isCompressed ? PACKED_SAMPLE_BYTES : PLAIN_SAMPLE_BYTES;
    this.#writer = writer;
    this.#isCompressed = isCompressed;
    this.chunkSamples = Math.min(Math.floor(chunkBytes / sampleBytes) || 1, CHUNK_SAMPLES_MAX);
    this.#chunksLeft = Math.max(1, Math.ceil(head.count / this.chunkSamples));
    this.#head(head);
  }

  get isDone(): boolean {
    return this.#chunksLeft === 0;
  }

  #head({ key, shape, count, last = { time: 0, value: 0 } }: SeriesHead): void {
    const writer = this.#writer;
    const options = shape.isCompressed ? Option.COMPRESSED : Option.UNCOMPRESSED;
    const version = shape.rules.some(countsNan) ? 9 : 8;
    writer.uint64(moduleIdOf(SERIES_TYPE, version));
    writeText(writer, key);
    writeUnsigned(writer, shape.retention, shape.chunkBytes, options, last.time);
    writeDouble(writer, last.value);
    writeUnsigned(writer, count, shape.policy ?? 0, Number(shape.source !== undefined));
    if (shape.source !== undefined) writeText(writer, shape.source);
    writeUnsigned(writer, shape.ignoredTime);
    writeDouble(writer, shape.ignoredValue);
    writeUnsigned(writer, shape.labels.length);
    for (const text of shape.labels.flat()) writeText(writer, text);
    writeUnsigned(writer, shape.rules.length);
    for (const rule of shape.rules) {
      writeText(writer, rule.destination);
      writeRule(writer, rule, last, version);
    }
    writeUnsigned(writer, this.#chunksLeft);
  }

  chunk(samples: SampleList): void {
    (this.#isCompressed ? writePackedChunk : writePlainChunk)(this.#writer, samples);
    if (--this.#chunksLeft === 0) this.#writer.length(ModuleItem.END);
  }
}

/** Returns the payload of a series that has no other sample than `last`. */
export function outlinePayload(shape: SeriesShape, last?: NewestSample): Buffer {
  const writer = new RdbWriter(RdbType.MODULE, Number.MAX_SAFE_INTEGER);
  const samples = { times: last ? [last.time] : [], values: last ? [last.value] : [] };
  new SeriesWriter(writer, { key: "", shape, last, count: samples.times.length }).chunk(samples);
  return writer.finish();
}
