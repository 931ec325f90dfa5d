/**
 * Turns the values of a document into what an index keeps of it: a head, terms and vectors.
 *
 *   head        the slot (u16 BE), then texts, each after its length (u16 BE): key, expiry, that of a field, length, digest, and a
 *               sort value for each field. Numbers are decimal, and 0 is empty
 *   term list   for each term: its length (1), its frequency (1), the term
 */

import { LATITUDE_MAX, LONGITUDE_MAX, type Place, scoreOf } from "../../base/geohash.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { numberOfText } from "../../base/text/double.ts";
import { noteWork, Work } from "../shared/long-turns.ts";
import { stemOf } from "../text/stems.ts";
import { folded, stopWordsOf, trimmed, wordsOf } from "../text/words.ts";
import { encodeVector, isVector, type VectorSpec } from "../vectors/vector-spec.ts";
import type { IndexDefinition, IndexField } from "./catalog.ts";
import type { DocumentReader } from "./document-reader.ts";
import { FREQUENCY_MAX } from "./index-trees.ts";
import { encodeNumber, fieldOfTerm, isOfText, TermKind, termOf, valueOfTerm } from "./terms.ts";

/** A document is indexed within one turn and one unit. */
const INDEXED_BYTES_MAX = 2 << 20;
export const TERMS_MAX = 65_536;
/** So many terms fit with any maxmemory, and in every version. */
export const SURE_TERMS_MAX = 16_384;
const LISTED_FIELD_OFFSET = 3;
const SORT_BYTES_MAX = 64;
/** The sort value of a field without a value. All others begin with "=". */
export const NO_SORT_VALUE = "";
/** Stands in a head for a sort value that has to be read from the document. */
export const LONG_SORT_VALUE = "+";

const TOO_LONG = new CommandError(
  `The indexed values have more than ${INDEXED_BYTES_MAX} bytes: split the document`,
);
const TOO_MANY_TERMS = new CommandError(
  `The document has more than ${TERMS_MAX} different terms: split it`,
);

function misfit({ type, name }: IndexField): CommandError {
  return new CommandError(
    `Invalid ${type.toLowerCase()} value in the field \`${name}\`: correct or remove it`,
  );
}

export interface DocumentHead {
  readonly key: string;
  readonly slot: number;
  readonly expiry: number;
  /** When the first field of a hash expires; 0 if none does. */
  readonly fieldExpiry: number;
  /** The number of words, each times the weight of its field. */
  readonly length: number;
  /** A hash of the indexed values; empty if they have not been read. */
  readonly digest: string;
  readonly sortValues: readonly string[];
}

/** The frequency of each term. */
export type TermList = ReadonlyMap<string, number>;

const encodeShort = (number: number): string => String.fromCharCode(number >>> 8, number & 0xff);
const shortAt = (encoded: string, at: number): number =>
  (encoded.charCodeAt(at) << 8) | encoded.charCodeAt(at + 1);
const encodeText = (text: string): string => encodeShort(text.length) + text;
const encodeDecimal = (number: number): string => (number === 0 ? "\0\0" : encodeText(`${number}`));
/** These take the offset of a text's length. */
const endOf = (encoded: string, at: number): number => at + 2 + shortAt(encoded, at);
const textAt = (encoded: string, at: number): string => encoded.slice(at + 2, endOf(encoded, at));
const decimalAt = (encoded: string, at: number): number =>
  shortAt(encoded, at) === 0 ? 0 : Number(textAt(encoded, at));

export function encodeHead(head: DocumentHead): string {
  let encoded =
    encodeShort(head.slot) +
    encodeText(head.key) +
    encodeDecimal(head.expiry) +
    encodeDecimal(head.fieldExpiry) +
    encodeDecimal(head.length) +
    encodeText(head.digest);
  for (const value of head.sortValues) encoded += encodeText(value);
  return encoded;
}

export function decodeHead(encoded: string): DocumentHead {
  const keyAt = 2;
  const expiryAt = endOf(encoded, keyAt);
  const fieldExpiryAt = endOf(encoded, expiryAt);
  const lengthAt = endOf(encoded, fieldExpiryAt);
  const digestAt = endOf(encoded, lengthAt);
  const sortValues: string[] = [];
  for (let at = endOf(encoded, digestAt); at < encoded.length; at = endOf(encoded, at))
    sortValues.push(textAt(encoded, at));
  return {
    key: textAt(encoded, keyAt),
    slot: shortAt(encoded, 0),
    expiry: decimalAt(encoded, expiryAt),
    fieldExpiry: decimalAt(encoded, fieldExpiryAt),
    length: decimalAt(encoded, lengthAt),
    digest: textAt(encoded, digestAt),
    sortValues,
  };
}

export function encodeTerms(terms: TermList): string {
  let encoded = "";
  for (const [term, frequency] of terms)
    encoded += String.fromCharCode(term.length, frequency) + term;
  return encoded;
}

export function decodeTerms(encoded: string): TermList {
  const terms = new Map<string, number>();
  for (let at = 0, end = 0; at < encoded.length; at = end) {
    end = at + 2 + encoded.charCodeAt(at);
    terms.set(encoded.slice(at + 2, end), encoded.charCodeAt(at + 1));
  }
  return terms;
}

/** Splits an encoded list into the terms of some fields, and those of the others. It also counts all. */
export function splitTerms(
  encoded: string,
  isChosen: (field: number) => boolean,
): { chosen: string; others: string; count: number } {
  let count = 0;
  let chosen = "";
  let others = "";
  for (let start = 0, end = 0; start < encoded.length; start = end) {
    const field = encoded.charCodeAt(start + LISTED_FIELD_OFFSET);
    for (; end < encoded.length && encoded.charCodeAt(end + LISTED_FIELD_OFFSET) === field; count++)
      end += 2 + encoded.charCodeAt(end);
    if (isChosen(field)) chosen += encoded.slice(start, end);
    else others += encoded.slice(start, end);
  }
  return { chosen, others, count };
}

export function peakFrequencyOf(terms: TermList, { fields }: IndexDefinition): number {
  const sums = new Map<string, number>();
  noteWork(terms.size * Work.WORD);
  for (const [term, frequency] of terms) {
    const field = fields[fieldOfTerm(term)]!;
    const word = term[0] + valueOfTerm(term);
    if (field.type === "TEXT" && isOfText(term))
      sums.set(word, (sums.get(word) ?? 0) + frequency * field.weight);
  }
  return sums.values().reduce((peak, sum) => Math.max(peak, sum), 0);
}

/** Returns the offset of the last `count` terms in an encoded list; 0 if it has no others. */
export function startOfLastTerms(encoded: string, count: number): number {
  const starts: number[] = [];
  for (let at = 0; at < encoded.length; at += 2 + encoded.charCodeAt(at)) starts.push(at);
  return starts.at(-count) ?? 0;
}

/** Returns the result of `read`, or the reason why the document does not fit the schema or a limit. */
export function orMisfit<T>(read: () => T): T | CommandError {
  try {
    return read();
  } catch (error) {
    if (error instanceof CommandError) return error;
    throw error;
  }
}

/** As orMisfit(), with undefined for any reason. */
export function ifFitting<T>(read: () => T): T | undefined {
  const result = orMisfit(read);
  return result instanceof CommandError ? undefined : result;
}

/** Returns the texts of each field of the open document. For ifFitting(). */
export function readIndexed(
  reader: DocumentReader,
  fields: readonly Pick<IndexField, "identifier">[],
): string[][] {
  let leftBytes = INDEXED_BYTES_MAX;
  const admit = (bytes: number): void => {
    leftBytes -= bytes;
    if (leftBytes < 0) throw TOO_LONG;
  };
  return fields.map(({ identifier }) => reader.read(identifier, admit));
}

/** Returns true if the field's values take long to index. */
export function isHeavy({ type }: IndexField): boolean {
  return type === "TEXT" || type === "VECTOR";
}

/** With heavy and light fields it has two parts, so that a write can tell which of them have changed. */
export function digestOf(texts: readonly string[][], fields: readonly IndexField[]): string {
  const heavy = texts.filter((_, at) => isHeavy(fields[at]!));
  if (heavy.length === 0 || heavy.length === texts.length) return hashOf(texts);
  return `${hashOf(heavy)}.${hashOf(texts.filter((_, at) => !isHeavy(fields[at]!)))}`;
}

export function haveSameHeavyValues(digest: string, other: string): boolean {
  return digest.includes(".") && other.startsWith(digest.slice(0, digest.indexOf(".") + 1));
}

function hashOf(texts: readonly string[][]): string {
  let all = "";
  for (const ofField of texts) {
    for (const text of ofField) all += `${text.length}:${text}`;
    all += ";";
  }
  return Bun.hash.xxHash64(all).toString(32);
}

/** Returns the values in the texts of a field. An array counts as its elements, and null as nothing. */
export function valuesOf(
  texts: readonly string[],
  field: IndexField,
  isJson: boolean,
): readonly unknown[] {
  if (field.isScore)
    return texts
      .map(numberOfText)
      .filter((score = -1) => score >= 0 && score <= Number.MAX_SAFE_INTEGER);
  if (isJson) return texts.flatMap((text) => JSON.parse(text)).filter((value) => value !== null);
  return field.type === "NUMERIC" ? texts.map(numberOfText) : texts;
}

/** Sort values compare as bytes. */
export function sortValueOf(value: unknown, field?: IndexField): string {
  if (value === undefined) return NO_SORT_VALUE;
  if (typeof value === "number") return `=${encodeNumber(value)}`;
  return `=${field?.flags.includes("UNF") ? value : folded(`${value}`)}`;
}

export function tagOf(text: string, { flags }: IndexField): string {
  return flags.includes("CASESENSITIVE") ? text : folded(text);
}

export function tagsIn(text: string, field: IndexField & { separator: string }): string[] {
  const { separator, flags } = field;
  const tags: string[] = [];
  for (const piece of separator === "" ? [text] : text.split(separator)) {
    const tag = separator === "" ? piece : trimmed(piece);
    if (tag !== "" || flags.includes("INDEXEMPTY")) tags.push(tagOf(tag, field));
  }
  return tags;
}

export function isOnEarth({ longitude, latitude }: Place): boolean {
  return Math.abs(longitude) <= LONGITUDE_MAX && Math.abs(latitude) <= LATITUDE_MAX;
}

function geohashOf(text: string, field: IndexField): number {
  const numbers = trimmed(text).split(/[, ]+/, 3).map(numberOfText);
  const [longitude = Number.NaN, latitude = Number.NaN] = numbers;
  if (numbers.length > 2 || !isOnEarth({ longitude, latitude })) throw misfit(field);
  return scoreOf({ longitude, latitude });
}

function vectorOf(
  values: readonly unknown[],
  field: IndexField & { vector: VectorSpec },
  isJson: boolean,
): Uint8Array {
  const spec = field.vector;
  if (
    isJson &&
    (values.length !== spec.dimensions || values.some((each) => typeof each !== "number"))
  )
    throw misfit(field);
  const vector = isJson
    ? encodeVector(spec, values as number[])
    : Buffer.from(values[0] as string, "latin1");
  if (!isVector(spec, vector)) throw misfit(field);
  return vector;
}

export class DocumentEntry {
  readonly #definition: IndexDefinition;
  readonly terms = new Map<string, number>();
  /** By field. */
  readonly vectors: (Uint8Array | undefined)[] = [];
  readonly sortValues: string[] = [];
  length = 0;

  /** Takes the result of readIndexed(). For ifFitting(). With `kept`, it leaves out the heavy fields, whose sort values are there. */
  constructor(definition: IndexDefinition, texts: readonly string[][], kept?: DocumentHead) {
    this.#definition = definition;
    for (const [number, ofField] of texts.entries())
      if (kept !== undefined && isHeavy(definition.fields[number]!))
        this.sortValues.push(kept.sortValues[number]!);
      else this.#addField(definition.fields[number]!, ofField);
  }

  #addField(field: IndexField, texts: readonly string[]): void {
    const { isJson } = this.#definition;
    const values = valuesOf(texts, field, isJson);
    if (texts.length === 0 && field.flags.includes("INDEXMISSING"))
      this.#addTerm(TermKind.MISSING, field, "");
    if (field.type === "VECTOR") {
      if (values.length > 0) this.vectors[field.number] = vectorOf(values, field, isJson);
      this.sortValues.push(NO_SORT_VALUE);
      return;
    }
    for (const value of values) this.#addValue(field, value);
    const [first] = values;
    const isLong = typeof first === "string" && first.length > SORT_BYTES_MAX;
    this.sortValues.push(isLong ? LONG_SORT_VALUE : sortValueOf(first, field));
  }

  #addValue(field: IndexField, value: unknown): void {
    if (field.type === "NUMERIC" && typeof value === "number")
      this.#addTerm(TermKind.NUMBER, field, encodeNumber(value));
    else if (field.type === "TAG" && typeof value === "boolean")
      this.#addTerm(TermKind.TAG, field, `${value}`);
    else if (field.type === "NUMERIC" || typeof value !== "string") throw misfit(field);
    else if (field.type === "TAG")
      for (const tag of tagsIn(value, field)) this.#addTerm(TermKind.TAG, field, tag);
    else if (field.type === "TEXT") this.#addWords(field, field.weight, value);
    else this.#addTerm(TermKind.NUMBER, field, encodeNumber(geohashOf(value, field)));
  }

  #addWords(field: IndexField, weight: number, text: string): void {
    if (field.flags.includes("NOINDEX")) return;
    if (text === "" && field.flags.includes("INDEXEMPTY")) this.#addTerm(TermKind.WORD, field, "");
    const hasStems = !field.flags.includes("NOSTEM");
    for (const word of wordsOf(text, stopWordsOf(this.#definition))) {
      const stem = hasStems ? stemOf(word, this.#definition.language) : word;
      this.#addTerm(TermKind.WORD, field, word);
      if (stem !== word) this.#addTerm(TermKind.STEM, field, stem);
      this.length += weight;
    }
  }

  #addTerm(kind: TermKind, field: IndexField, value: string): void {
    if (field.flags.includes("NOINDEX")) return;
    noteWork(Work.WORD);
    const term = termOf(kind, field.number, value);
    this.terms.set(term, Math.min(FREQUENCY_MAX, (this.terms.get(term) ?? 0) + 1));
    if (this.terms.size > TERMS_MAX) throw TOO_MANY_TERMS;
  }
}
