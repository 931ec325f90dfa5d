/**
 * A column remembers one value for each document, by its number. It is made of chunks, which get and lose their memory one by one.
 * A bit tells whether a value is known, and a write of the document clears that bit.
 */
import { latin1Of } from "../../base/bytes/bytes.ts";
import type { DerivedCache } from "../../base/memory/derived-memory.ts";
import type { CacheHost } from "../shared/cache-host.ts";

export const CHUNK_SHIFT = 10;
export const CHUNK_DOCUMENTS = 1 << CHUNK_SHIFT;
const MASK = CHUNK_DOCUMENTS - 1;
/** The objects of a chunk, and its bits. */
const CHUNK_BYTES = 1024;
const LENGTH_BITS = 8;
const TEXT_BYTES_MAX = (1 << LENGTH_BITS) - 1;
const COMMON_TEXTS_MAX = 16;
const NO_BYTES = Buffer.alloc(0);

class Chunk<Values> implements DerivedCache {
  usedMs = 0;
  readonly known = new Int32Array(CHUNK_DOCUMENTS / 32);
  knownCount = 0;
  readonly values: Values;
  readonly discard: () => void;

  constructor(values: Values, discard: () => void) {
    this.values = values;
    this.discard = discard;
  }
}

export abstract class Column<Value, Values = unknown> {
  knownCount = 0;
  protected readonly host: CacheHost;
  protected readonly chunks: (Chunk<Values> | undefined)[] = [];
  readonly #chunkBytes: number;

  constructor(host: CacheHost, chunkBytes: number) {
    this.host = host;
    this.#chunkBytes = chunkBytes;
  }

  /** Returns undefined if the value is not known. */
  abstract get(document: number): Value | undefined;
  protected abstract makeValues(): Values;
  /** Returns false if the value has no room. */
  protected abstract store(chunk: Chunk<Values>, at: number, value: Value): boolean;

  /** Returns the values of a document's chunk if its own is known. */
  protected valuesAround(document: number): Values | undefined {
    const chunk = this.chunks[document >>> CHUNK_SHIFT];
    if (chunk === undefined || (chunk.known[(document & MASK) >>> 5]! & (1 << document)) === 0)
      return undefined;
    chunk.usedMs = this.host.memory.nowMs;
    return chunk.values;
  }

  /** Returns the end of the ascending documents[from, to) that are known, and in the chunk of the first. */
  protected knownEnd(documents: Int32Array, from: number, to: number): number {
    const chunk = this.chunks[documents[from]! >>> CHUNK_SHIFT];
    if (chunk === undefined) return from;
    const { known } = chunk;
    const last = documents[from]! | MASK;
    let at = from;
    if (chunk.knownCount < CHUNK_DOCUMENTS)
      while (
        at < to &&
        documents[at]! <= last &&
        (known[(documents[at]! & MASK) >>> 5]! & (1 << documents[at]!)) !== 0
      )
        at++;
    else
      for (let high = to; at < high;) {
        const middle = (at + high) >>> 1;
        if (documents[middle]! <= last) at = middle + 1;
        else high = middle;
      }
    return at;
  }

  has(document: number): boolean {
    return this.valuesAround(document) !== undefined;
  }

  /** Returns −1 if the chunk has no memory. */
  knownIn(chunk: number): number {
    return this.chunks[chunk]?.knownCount ?? -1;
  }

  /** Remembers a value that has just been read, if it may and can. */
  put(document: number, value: Value): void {
    if (!this.host.mayFill || this.has(document)) return;
    const chunk = this.chunks[document >>> CHUNK_SHIFT] ?? this.#addChunk(document >>> CHUNK_SHIFT);
    if (chunk === undefined || !this.store(chunk, document & MASK, value)) return;
    chunk.known[(document & MASK) >>> 5]! |= 1 << document;
    chunk.knownCount++;
    this.knownCount++;
  }

  forget(document: number): void {
    const chunk = this.chunks[document >>> CHUNK_SHIFT];
    if (chunk === undefined || (chunk.known[(document & MASK) >>> 5]! & (1 << document)) === 0)
      return;
    chunk.known[(document & MASK) >>> 5]! &= ~(1 << document);
    chunk.knownCount--;
    this.knownCount--;
  }

  /** Forgets all values, and frees their memory. */
  clear(): void {
    for (const chunk of this.chunks) if (chunk !== undefined) this.host.memory.discard(chunk);
  }

  #addChunk(number: number): Chunk<Values> | undefined {
    const {
      chunks,
      host: { memory },
    } = this;
    if (!memory.makeRoom(this.#chunkBytes)) return undefined;
    const chunk = new Chunk(this.makeValues(), () => {
      this.knownCount -= chunk.knownCount;
      chunks[number] = undefined;
    });
    memory.take(chunk, this.#chunkBytes);
    while (chunks.length < number) chunks.push(undefined);
    chunks[number] = chunk;
    return chunk;
  }
}

export class NumberColumn extends Column<number, Float64Array> {
  constructor(host: CacheHost) {
    super(host, CHUNK_BYTES + CHUNK_DOCUMENTS * Float64Array.BYTES_PER_ELEMENT);
  }

  get(document: number): number | undefined {
    return this.valuesAround(document)?.[document & MASK];
  }

  /** Copies the values of documents[from, to), which ascend, to the same places. Returns the place of the first unknown one, or `to`. */
  copy(documents: Int32Array, from: number, to: number, into: Float64Array): number {
    for (let at = from; at < to;) {
      const end = this.knownEnd(documents, at, to);
      if (end === at) return at;
      const values = this.valuesAround(documents[at]!)!;
      if (end - at === CHUNK_DOCUMENTS) into.set(values, at);
      else for (; at < end; at++) into[at] = values[documents[at]! & MASK]!;
      at = end;
    }
    return to;
  }

  /**
   * Clears the bits of words[from, to) whose documents have no value within the bounds. Returns the place of the first word with an
   * unknown value, or `to`.
   */
  keepWithin(words: Int32Array, from: number, to: number, least: number, most: number): number {
    for (let at = from; at < to; at++) {
      const word = words[at]!;
      if (word === 0) continue;
      const chunk = this.chunks[at >>> (CHUNK_SHIFT - 5)];
      const first = (at << 5) & MASK;
      if (chunk === undefined || (word & ~chunk.known[first >>> 5]!) !== 0) return at;
      chunk.usedMs = this.host.memory.nowMs;
      words[at] = bitsWithin(word, chunk.values, first, least, most);
    }
    return to;
  }

  protected makeValues(): Float64Array {
    return new Float64Array(CHUNK_DOCUMENTS);
  }

  protected store({ values }: Chunk<Float64Array>, at: number, value: number): boolean {
    values[at] = value;
    return true;
  }
}

/** A branch for each value would be slower (`bench search`). */
function bitsWithin(
  word: number,
  values: Float64Array,
  first: number,
  least: number,
  most: number,
): number {
  let kept = 0;
  if (word === -1)
    for (let at = first + 31; at >= first; at--)
      kept = (kept << 1) | (+(values[at]! >= least) & +(values[at]! <= most));
  else
    for (let left = word; left !== 0; left &= left - 1) {
      const bit = 31 - Math.clz32(left & -left);
      kept |= (+(values[first + bit]! >= least) & +(values[first + bit]! <= most)) << bit;
    }
  return kept;
}

/** The texts of some rows. Rows with a frequent text mostly share its code. */
export interface CodedTexts {
  /** For each row, a place in `texts`. */
  readonly codes: Int32Array;
  texts: string[];
}

const CODES_OF_COMMON = new Int32Array(COMMON_TEXTS_MAX);

/** All texts that a chunk has ever had, except "", are within these. Both are "" if there were none. */
export interface TextBounds {
  readonly least: string;
  readonly most: string;
}

/** The first few different texts are strings. All others are bytes, so that the collector has little to walk. */
class Texts implements TextBounds {
  /** A start in `bytes` with a length in the low bits, or the complement of a place in `common`. */
  readonly codes = new Int32Array(CHUNK_DOCUMENTS);
  readonly common: string[] = [];
  bytes = NO_BYTES;
  end = 0;
  least = "";
  most = "";

  get(at: number): string {
    const code = this.codes[at]!;
    if (code < 0) return this.common[~code]!;
    const start = code >>> LENGTH_BITS;
    return latin1Of(this.bytes, start, start + (code & TEXT_BYTES_MAX));
  }

  copy(documents: Int32Array, from: number, to: number, { codes, texts }: CodedTexts): void {
    CODES_OF_COMMON.fill(-1);
    for (let row = from; row < to; row++) {
      const at = documents[row]! & MASK;
      const common = ~this.codes[at]!;
      let code = common < 0 ? -1 : CODES_OF_COMMON[common]!;
      if (code < 0) {
        code = texts.push(this.get(at)) - 1;
        if (common >= 0) CODES_OF_COMMON[common] = code;
      }
      codes[row] = code;
    }
  }

  compare(at: number, other: string): number {
    const code = this.codes[at]!;
    if (code < 0) return this.common[~code]! < other ? -1 : Number(this.common[~code] !== other);
    const { bytes } = this;
    const length = code & TEXT_BYTES_MAX;
    for (let i = 0; i < length && i < other.length; i++) {
      const difference = bytes[(code >>> LENGTH_BITS) + i]! - other.charCodeAt(i);
      if (difference !== 0) return difference;
    }
    return length - other.length;
  }

  /** Moves the texts in use to new bytes. */
  resize(length: number): void {
    const { codes, bytes: old } = this;
    this.bytes = Buffer.alloc(length);
    this.end = 0;
    for (let at = 0; at < CHUNK_DOCUMENTS; at++) {
      const code = codes[at]!;
      if (code <= 0) continue;
      codes[at] = (this.end << LENGTH_BITS) | (code & TEXT_BYTES_MAX);
      for (let i = 0; i < (code & TEXT_BYTES_MAX); i++)
        this.bytes[this.end++] = old[(code >>> LENGTH_BITS) + i]!;
    }
  }
}

const TEXTS_BYTES = 3 * CHUNK_BYTES + CHUNK_DOCUMENTS * Int32Array.BYTES_PER_ELEMENT;

/** A slice would keep its whole source alive. */
const copyOf = (text: string): string => Buffer.from(text, "latin1").toString("latin1");

export class TextColumn extends Column<string, Texts> {
  constructor(host: CacheHost) {
    super(host, TEXTS_BYTES);
  }

  get(document: number): string | undefined {
    return this.valuesAround(document)?.get(document & MASK);
  }

  /** As NumberColumn.copy(). */
  copy(documents: Int32Array, from: number, to: number, into: CodedTexts): number {
    for (let at = from; at < to;) {
      const end = this.knownEnd(documents, at, to);
      if (end === at) return at;
      this.valuesAround(documents[at]!)!.copy(documents, at, end, into);
      at = end;
    }
    return to;
  }

  /** Compares a document's text with another one, and makes no string of it. Returns undefined if it is not known. */
  compare(document: number, other: string): number | undefined {
    return this.valuesAround(document)?.compare(document & MASK, other);
  }

  /** Passes over documents[from, to) of one whole chunk while their texts are above `bound`, or below if `sign` is −1. Returns where it stops. */
  passBeyond(documents: Int32Array, from: number, to: number, bound: string, sign: number): number {
    const first = documents[from]! & ~MASK;
    const chunk = this.chunks[first >>> CHUNK_SHIFT];
    if (chunk?.knownCount !== CHUNK_DOCUMENTS) return from;
    const texts = chunk.values;
    let at = from;
    while (
      at < to &&
      documents[at]! - first <= MASK &&
      sign * texts.compare(documents[at]! - first, bound) > 0
    )
      at++;
    return at;
  }

  /** REQUIRES: the chunk has memory. */
  boundsOf(number: number): TextBounds {
    const chunk = this.chunks[number]!;
    chunk.usedMs = this.host.memory.nowMs;
    return chunk.values;
  }

  protected makeValues(): Texts {
    return new Texts();
  }

  protected store(chunk: Chunk<Texts>, at: number, text: string): boolean {
    const texts = chunk.values;
    if (text.length > TEXT_BYTES_MAX) return false;
    let place = texts.common.indexOf(text);
    if (place < 0 && texts.common.length < COMMON_TEXTS_MAX)
      place = texts.common.push(copyOf(text)) - 1;
    if (place >= 0) texts.codes[at] = ~place;
    else if (!this.#append(chunk, at, text)) return false;
    if (text !== "" && (texts.least === "" || text < texts.least)) texts.least = copyOf(text);
    if (text > texts.most) texts.most = copyOf(text);
    return true;
  }

  #append(chunk: Chunk<Texts>, at: number, text: string): boolean {
    const texts = chunk.values;
    if (texts.end + text.length > texts.bytes.length) {
      if (!this.host.memory.take(chunk, TEXTS_BYTES + texts.bytes.length + CHUNK_BYTES))
        return false;
      const usedBytes = texts.codes.reduce(
        (sum, code) => sum + (code < 0 ? 0 : code & TEXT_BYTES_MAX),
        0,
      );
      const length = usedBytes + (usedBytes >>> 1) + CHUNK_BYTES;
      if (!this.host.memory.take(chunk, TEXTS_BYTES + length)) return false;
      texts.resize(length);
    }
    texts.codes[at] = (texts.end << LENGTH_BITS) | text.length;
    for (let i = 0; i < text.length; i++) texts.bytes[texts.end++] = text.charCodeAt(i);
    return true;
  }
}
