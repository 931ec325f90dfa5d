/**
 * Looks at the values of an RDB file without storing them. It estimates the bytes that they take in tables, and finds the few for
 * which only a trial can tell whether the store takes them.
 *
 * The estimate is meant to be a little too high, and knows no compression. The tests compare it with real tables.
 */

import { missingCase } from "../../base/assert.ts";
import type { ModuleType } from "../../base/record/data-types.ts";
import { CHUNK_BYTES } from "../../base/record/record.ts";
import { textsOf } from "../../base/record/series-shape.ts";
import { shapeBytesOf } from "../../base/record/sketch-shape.ts";
import type { FilterPart } from "../../rdb/module-values.ts";
import type { SketchPart } from "../../rdb/rdb-sketches.ts";
import { bytesOfStrings, type StreamPart } from "../../rdb/rdb-stream.ts";
import type { RdbValue } from "../../rdb/rdb-values.ts";
import type { SetEntry } from "../../rdb/rdb-vector-set.ts";
import type { SeriesPart } from "../../rdb/series/rdb-series.ts";
import { SHORT_KEY_BYTES_MAX } from "../../store/records/long-keys.ts";
import type { Store } from "../../store/store.ts";
import { partsFor } from "../../store/types/bloom/bloom-record.ts";
import { INLINE_BYTES_MAX } from "../../store/types/collections/long-strings.ts";
import { encodeRun, RUN_SAMPLES_MAX, Samples } from "../../store/types/series/runs.ts";

/** A record has so many bytes in a table besides its key and value, and a part some more. */
const RECORD_BYTES = 24;
const PART_BYTES = 24;
/** The index has the key once more for each block of parts. */
const BLOCK_BYTES = 4096;
const BLOCK_FACTOR = 1.04;
const ELEMENT_BYTES = 5;
const NUMBER_BYTES = 8;
const ENTRY_BYTES = 24;
const PENDING_BYTES = 96;
/** What a page holds as a rule. */
const HASHED_PAGE_BYTES = 224;
const ORDERED_PAGE_BYTES = 512;
const DOCUMENT_PAGE_BYTES = 1024;
const SERIES_PAGE_BYTES = 1024;
/** The root of a series has so many bytes, and more for each rule and each sample of its tail. */
const SERIES_ROOT_BYTES = 128;
/** The fixed bytes of an element of a vector set: in its part, in the tree, and in its list. */
const VECTOR_EXTRA_BYTES = 40;
const RULE_BYTES = 56;
/** An element that waits on disk for its sort has so many bytes more, and waits so often. */
const SORTED_ELEMENT_BYTES = 20;
const SORT_PASSES = 3;
/** The buffers of a sort take up to so many times its elements, and at most so many bytes. */
const SORT_BUFFERS_FACTOR = 3;
const SORT_BUFFERS_BYTES_MAX = 4 << 20;
/** An element up to this share of the memory and of a unit is within every limit. */
const PLAIN_SHARE = 1 / 8;
/** Redis can repeat a name only in its compact encodings, which are short. */
const COMPARED_BYTES_MAX = 1 << 20;

function recordBytes(keyBytes: number, valueBytes: number): number {
  return (keyBytes + valueBytes + RECORD_BYTES) * BLOCK_FACTOR;
}

function partsBytes(keyBytes: number, bytes: number, count: number): number {
  if (count === 0) return 0;
  const each = recordBytes(keyBytes + PART_BYTES, bytes / count);
  return count * (each + (keyBytes + PART_BYTES) * Math.min(1, each / BLOCK_BYTES));
}

/** Elements that lie in pages. Long strings have records of their own. */
class PageTally {
  count = 0;
  inlineBytes = 0;
  longBytes = 0;
  pieceCount = 0;

  add(fixedBytes: number, ...lengths: number[]): void {
    this.count++;
    this.inlineBytes += fixedBytes;
    for (const length of lengths) {
      const isLong = length > INLINE_BYTES_MAX;
      this.inlineBytes += isLong ? PART_BYTES : length;
      if (!isLong) continue;
      this.longBytes += length;
      this.pieceCount += Math.ceil(length / CHUNK_BYTES);
    }
  }

  storedBytes(keyBytes: number, pageBytes: number): number {
    const pageCount = Math.min(this.count, Math.floor(this.inlineBytes / pageBytes));
    const pages =
      pageCount === 0
        ? this.inlineBytes * BLOCK_FACTOR
        : partsBytes(keyBytes, this.inlineBytes, pageCount);
    return pages + partsBytes(keyBytes, this.longBytes, this.pieceCount);
  }
}

/** One value that is no string. */
export class ValueSurvey {
  readonly #keyBytes: number;
  readonly #memoryBytes: number;
  readonly #plainBytesMax: number;
  readonly #hashed = new PageTally();
  readonly #ordered = new PageTally();
  readonly #names = new Set<string>();
  #notedBytes = 0;
  /** Stored bytes of a document, a filter or a series. */
  #moduleBytes = 0;
  /** Whether the value may be beyond a limit, or repeats a name. */
  needsTrial: boolean;
  isEmpty = true;

  constructor(store: Pick<Store, "account" | "unitBytesMax">, keyBytes: number) {
    this.#keyBytes = keyBytes;
    this.#memoryBytes = store.account.portionBytes;
    this.#plainBytesMax = Math.min(this.#memoryBytes, store.unitBytesMax) * PLAIN_SHARE;
    this.needsTrial = keyBytes > SHORT_KEY_BYTES_MAX;
  }

  /** Notes bytes that have to be in memory together. */
  noteLength(bytes: number): void {
    this.needsTrial ||= bytes > this.#plainBytesMax;
  }

  /** Yields after each element. */
  *read(value: Exclude<RdbValue, { type: "string" }>): Generator<void> {
    if (value.type === "stream") for (const part of value.elements) yield this.#addPart(part);
    else if (value.type === "list") for (const text of value.elements) yield this.#addText(text);
    else if (value.type === "hash")
      for (const { field, value: text, expiresAtMs } of value.elements)
        yield this.#addName(field, text.length, expiresAtMs !== 0);
    else if (value.type === "sorted set")
      for (const { member } of value.elements) yield this.#addName(member, 0, true);
    else if (value.type === "set")
      for (const member of value.elements) yield this.#addName(member, 0, false);
    else yield* this.#addModuleValue(value);
  }

  *#addModuleValue(value: RdbValue<ModuleType>): Generator<void> {
    if (value.type === "JSON document") yield* this.#addDocument(value.elements);
    else if (value.type === "Bloom filter") yield* this.#addFilter(value.elements);
    else if (value.type === "time series") yield* this.#addSeries(value.elements);
    else if (value.type === "vector set") yield* this.#addVectorSet(value.elements);
    else if (value.type === "sketch") yield* this.#addSketch(value.elements);
    else missingCase(value);
  }

  *#addDocument(texts: Iterable<Buffer>): Generator<void> {
    // Only the store's scanner can tell whether the text is within its limits.
    this.needsTrial = true;
    for (const { length } of texts)
      yield this.#addParts(length, Math.ceil(length / DOCUMENT_PAGE_BYTES));
  }

  *#addFilter(parts: Iterable<FilterPart>): Generator<void> {
    for (const part of parts) {
      const { length } = part.kind === "bits" ? part.bytes : part.shape;
      yield this.#addParts(length, partsFor(length));
    }
  }

  *#addSketch(parts: Iterable<SketchPart>): Generator<void> {
    for (const part of parts)
      yield part.kind === "bits"
        ? this.#addParts(part.bytes.length, 0)
        : this.#addParts(shapeBytesOf(part.of), partsFor(part.of.bodyBytes(part.shape)));
  }

  *#addSeries(parts: Iterable<SeriesPart>): Generator<void> {
    const run = new Samples();
    let isCompressed = true;
    let bytes = SERIES_ROOT_BYTES;
    for (const part of parts) {
      if (part.kind === "start") isCompressed = part.shape.isCompressed;
      else if (part.kind === "end")
        bytes += textsOf(part.shape).join("  ").length + part.shape.rules.length * RULE_BYTES;
      else
        for (const [at, time] of part.times.entries()) {
          if (run.count === RUN_SAMPLES_MAX) {
            bytes += ENTRY_BYTES + encodeRun(run, 0, run.count, isCompressed);
            run.count = 0;
          }
          run.add(time, part.values[at]!);
        }
      yield;
    }
    bytes += run.count * 2 * NUMBER_BYTES;
    this.#addParts(bytes, Math.ceil(bytes / SERIES_PAGE_BYTES));
  }

  *#addVectorSet(entries: Iterable<SetEntry>): Generator<void> {
    for (const { head, element } of entries) {
      const { vector, name, attributes } = element;
      const matrixBytes = this.isEmpty ? (head.matrix?.length ?? 0) : 0;
      const bytes =
        matrixBytes +
        vector.length +
        2 * name.length +
        attributes.length +
        head.shape.dimensions / 8;
      this.noteLength(bytes);
      yield this.#addParts(Math.ceil(bytes) + VECTOR_EXTRA_BYTES, 1);
    }
  }

  #addParts(bytes: number, count: number): void {
    this.isEmpty = false;
    this.#moduleBytes += partsBytes(this.#keyBytes, bytes, count);
  }

  #addText({ length }: Buffer): void {
    this.isEmpty = false;
    this.noteLength(length);
    this.#ordered.add(ELEMENT_BYTES, length);
  }

  /** `isOrdered`: the name has a score or an expiry, and a place in that order. */
  #addName(name: Buffer, valueBytes: number, isOrdered: boolean): void {
    const fixedBytes = ELEMENT_BYTES + (isOrdered ? NUMBER_BYTES : 0);
    const hashed = this.#hashed;
    this.isEmpty = false;
    this.noteLength(name.length + valueBytes);
    hashed.add(fixedBytes, name.length, valueBytes);
    if (isOrdered) this.#ordered.add(fixedBytes, Math.min(name.length, INLINE_BYTES_MAX));
    if (hashed.inlineBytes + hashed.longBytes > COMPARED_BYTES_MAX) return;
    this.needsTrial ||= this.#names.add(name.toString("latin1")).size < hashed.count;
  }

  #addPart(part: StreamPart): void {
    this.isEmpty = false;
    if (part.kind === "entry") {
      const bytes = bytesOfStrings(part.strings);
      this.noteLength(bytes);
      this.#ordered.add(ENTRY_BYTES, bytes);
    } else if (part.kind === "named") {
      // Three items of the tree of producers hold it.
      this.#ordered.add(3 * ENTRY_BYTES, 3 * (part.producer.length + part.name.length));
    } else if (part.kind === "noted") {
      this.#notedBytes += part.bytes;
      this.needsTrial ||= this.#notedBytes > this.#memoryBytes;
    } else if (part.kind !== "passed") {
      this.#ordered.add(PENDING_BYTES, "name" in part ? part.name.length : 0);
    }
  }

  get storedBytes(): number {
    return (
      recordBytes(this.#keyBytes, PART_BYTES) +
      this.#moduleBytes +
      this.#hashed.storedBytes(this.#keyBytes, HASHED_PAGE_BYTES) +
      this.#ordered.storedBytes(this.#keyBytes, ORDERED_PAGE_BYTES)
    );
  }

  /** Bytes that wait on disk while the names are sorted; 0 if memory holds them. */
  get sortBytes(): number {
    const { count, inlineBytes, longBytes } = this.#hashed;
    const bytes = inlineBytes + longBytes + count * SORTED_ELEMENT_BYTES;
    const buffersBytes = Math.min(bytes * SORT_BUFFERS_FACTOR, SORT_BUFFERS_BYTES_MAX);
    return bytes + buffersBytes > this.#memoryBytes / 2 ? bytes * SORT_PASSES : 0;
  }
}

export class CopySurvey {
  #storedBytes = 0;
  #sortBytes = 0;

  /** The most bytes that the tables have during the load. One value at a time is sorted. */
  get peakBytes(): number {
    return Math.ceil(this.#storedBytes + this.#sortBytes);
  }

  addString(keyBytes: number, valueBytes: number): void {
    const chunkCount = valueBytes > CHUNK_BYTES ? Math.ceil(valueBytes / CHUNK_BYTES) : 0;
    this.#storedBytes +=
      recordBytes(keyBytes, chunkCount === 0 ? valueBytes : PART_BYTES) +
      partsBytes(keyBytes, valueBytes, chunkCount);
  }

  addValue({ storedBytes, sortBytes }: ValueSurvey): void {
    this.#storedBytes += storedBytes;
    this.#sortBytes = Math.max(this.#sortBytes, sortBytes);
  }
}
