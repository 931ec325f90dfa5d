/**
 * A term is one fact about a document, as bytes: its kind, the number of a field, and a value. An index maps terms to documents, so
 * each condition of a query is some ranges of terms.
 *
 * A number is a big-endian double whose bits are changed so that it compares as bytes. A value beyond 128 bytes is stored as its
 * start and a hash. So a pattern cannot tell whether it matches such a term, and the query reads the document.
 */

export const TermKind = {
  WORD: "w",
  /** The stem of a word, if it differs from the word. */
  STEM: "s",
  TAG: "t",
  /** A number, or the geohash of a place. */
  NUMBER: "n",
  MISSING: "m",
  /** When the key expires. This kind and the following ones have the field 0. */
  EXPIRY: "e",
  /** When the first field of a hash expires. */
  FIELD_EXPIRY: "h",
  /** The document has not been read yet: it has come with the slot in the value, or its unit was too full. */
  UNREAD: "u",
  /** The document is gone, and still has its other terms. */
  DEAD: "d",
  /** No document has the number. */
  FREE: "f",
  /** Lists slots instead of documents: their keys were deleted all at once, and the index may still have some. */
  EMPTIED: "x",
} as const;
export type TermKind = (typeof TermKind)[keyof typeof TermKind];

const HEAD_BYTES = 2;
export const VALUE_BYTES_MAX = 128;
const ABOVE_ALL_VALUES = "\xff".repeat(VALUE_BYTES_MAX + 1);
export const NUMBER_BYTES = 8;
const SIGN_BIT = 1 << 31;
const double = new DataView(new ArrayBuffer(NUMBER_BYTES));

/** The terms from `first` to `last`, which have the same kind and field. */
export interface TermRange {
  readonly first: string;
  readonly last: string;
  /** Takes the value of a term. */
  readonly accepts?: ((value: string) => boolean) | undefined;
  /** Takes a whole word or tag that the index has shortened. `accepts` refuses the terms of these. */
  readonly acceptsLong?: ((value: string) => boolean) | undefined;
  /** Tells FT.EXPLAIN what `accepts` looks for. */
  readonly label?: string;
}

/** Holds for a value and for its shortened form alike. */
export function isLong(value: string): boolean {
  return value.length > VALUE_BYTES_MAX;
}

export function shortened(value: string): string {
  if (!isLong(value)) return value;
  return value.slice(0, VALUE_BYTES_MAX) + Bun.SHA256.hash(value, "base64url");
}

export function termOf(kind: TermKind, field = 0, value = ""): string {
  return kind + String.fromCharCode(field) + shortened(value);
}

export const DEAD = termOf(TermKind.DEAD);
export const FREE = termOf(TermKind.FREE);
export const EMPTIED = termOf(TermKind.EMPTIED);

export function fieldOfTerm(term: string): number {
  return term.charCodeAt(1);
}

export function valueOfTerm(term: string): string {
  return term.slice(HEAD_BYTES);
}

export function isOfText(term: string): boolean {
  return term[0] === TermKind.WORD || term[0] === TermKind.STEM;
}

export function encodeNumber(number: number): string {
  // The sum turns −0 into 0.
  double.setFloat64(0, number + 0);
  const flipped = number < 0 ? -1 : 0;
  const high = double.getInt32(0) ^ (flipped | SIGN_BIT);
  const low = double.getInt32(4) ^ flipped;
  return String.fromCharCode(
    high >>> 24,
    (high >>> 16) & 0xff,
    (high >>> 8) & 0xff,
    high & 0xff,
    low >>> 24,
    (low >>> 16) & 0xff,
    (low >>> 8) & 0xff,
    low & 0xff,
  );
}

export function decodeNumber(value: string): number {
  for (let at = 0; at < NUMBER_BYTES; at++) double.setUint8(at, value.charCodeAt(at));
  return numberAt(double, 0);
}

/** Decodes the number at an offset. */
export function numberAt(view: DataView, at: number): number {
  const flipped = view.getInt32(at) < 0 ? 0 : -1;
  double.setInt32(0, view.getInt32(at) ^ (flipped | SIGN_BIT));
  double.setInt32(4, view.getInt32(at + 4) ^ flipped);
  return double.getFloat64(0);
}

export function isExact({ first, last, accepts }: TermRange): boolean {
  return first === last && accepts === undefined;
}

export function exactRange(term: string): TermRange {
  return { first: term, last: term };
}

export function prefixRange(term: string, accepts?: TermRange["accepts"]): TermRange {
  return { first: term, last: term + ABOVE_ALL_VALUES, accepts };
}

/** The words or tags that begin as `term` and pass the test. */
export function patternRange(term: string, test: (value: string) => boolean): TermRange {
  return { ...prefixRange(term, (value) => !isLong(value) && test(value)), acceptsLong: test };
}

/** The shortened terms that a pattern may match. */
export function longTermsOf({ first, last }: TermRange): TermRange {
  return { first, last, accepts: isLong };
}

export function numberRange(kind: TermKind, field: number, least: number, most: number): TermRange {
  return {
    first: termOf(kind, field, encodeNumber(least)),
    last: termOf(kind, field, encodeNumber(most)),
  };
}

export const UNREAD = numberRange(TermKind.UNREAD, 0, 0, Infinity);

export function isInRange({ first, last, accepts }: TermRange, term: string): boolean {
  return term >= first && term <= last && (accepts === undefined || accepts(valueOfTerm(term)));
}
