/** The parsed form of a query, and the ranges of terms that its words, tags, numbers and places stand for. */

import { distanceWithin, type Place, placeOf, scoresAround } from "../../base/geohash.ts";
import type { IndexField } from "../index/catalog.ts";
import {
  decodeNumber,
  encodeNumber,
  exactRange,
  fieldOfTerm,
  isInRange,
  isLong,
  isOfText,
  numberRange,
  patternRange,
  prefixRange,
  shortened,
  TermKind,
  type TermRange,
  termOf,
  VALUE_BYTES_MAX,
} from "../index/terms.ts";
import { type Language, stemOf } from "../text/stems.ts";
import { fixedStartOf, wildcardTest } from "../text/wildcards.ts";
import { decoded } from "../text/words.ts";

/** KNN or VECTOR_RANGE. */
export interface VectorClause {
  readonly field: number;
  readonly vector: Uint8Array;
  readonly count: number;
  readonly radius: number | undefined;
  efRuntime: number;
  /** The name of the distance in rows; undefined if they do not have it. */
  alias: string | undefined;
}

/** SLOP and INORDER (nearness.ts). */
export interface WordOrder {
  readonly slop: number;
  readonly isInOrder: boolean;
}

export interface Nearness extends WordOrder {
  /** For each part of an intersection, the words that can stand for it. */
  readonly places: readonly (readonly TermRange[])[];
}

export type QueryCondition =
  | { readonly type: "and" | "or"; readonly parts: readonly QueryCondition[] }
  /** An optional part holds for all documents, and only adds to scores. */
  | { readonly type: "not" | "optional"; readonly part: QueryCondition }
  | { readonly type: "weighted"; readonly part: QueryCondition; readonly weight: number }
  /** The document has a term of one of the ranges. */
  | { readonly type: "terms"; readonly ranges: readonly TermRange[] }
  /** The words follow each other in one of the fields. Only the document's text can tell that. */
  | {
      readonly type: "phrase";
      readonly fields: readonly IndexField[];
      readonly words: readonly string[];
      /** If present, it is tested instead of the words. */
      readonly nearness?: Nearness;
    }
  | { readonly type: "keys"; readonly keys: ReadonlySet<string> }
  | { readonly type: "near"; readonly clause: VectorClause };

export interface ParsedQuery {
  readonly condition: QueryCondition;
  readonly nearest: VectorClause | undefined;
  /** All clauses, `nearest` included. */
  readonly clauses: readonly VectorClause[];
}

export interface NumberBound {
  readonly value: number;
  readonly isExcluded: boolean;
}

/** A word or a tag, with a `*` before or after it. */
export interface Affix {
  readonly text: string;
  readonly isOpenAtStart: boolean;
  readonly isOpenAtEnd: boolean;
  /** Whether the text is too short to find anything beside a `*`. */
  readonly isShort: boolean;
}

export const EVERYTHING: QueryCondition = { type: "and", parts: [] };
export const NOTHING: QueryCondition = { type: "or", parts: [] };

/** Leaves out undefined parts, which are stop words. Returns undefined if there are no others. */
export function joined(
  type: "and" | "or",
  all: readonly (QueryCondition | undefined)[],
): QueryCondition | undefined {
  if (all.length === 1) return all[0];
  const parts = all.flatMap((part) =>
    part?.type === type && part.parts.length > 0 ? part.parts : (part ?? []),
  );
  return parts.length > 1 ? { type, parts } : parts[0];
}

/** Without a stem, or in a field without stems, only the word itself matches. */
export function wordRanges(
  { number, flags }: IndexField,
  word: string,
  stem?: string,
): TermRange[] {
  if (stem === undefined || flags.includes("NOSTEM"))
    return [exactRange(termOf(TermKind.WORD, number, word))];
  return [TermKind.WORD, TermKind.STEM].map((kind) => exactRange(termOf(kind, number, stem)));
}

/** Returns the ranges of words that a match may have. */
export function textRangesOf(condition: QueryCondition): readonly TermRange[] {
  if ("parts" in condition) return condition.parts.flatMap(textRangesOf);
  if ("part" in condition) return condition.type === "not" ? [] : textRangesOf(condition.part);
  return condition.type === "terms" ? condition.ranges.filter(({ first }) => isOfText(first)) : [];
}

/** Returns a test of whether a range has a document's word or its stem, in whichever field. */
export function isWordIn(
  word: string,
  language: Language | undefined,
): (range: TermRange) => boolean {
  const value = shortened(word);
  let stem: string | undefined;
  return (range) => {
    if (range.acceptsLong !== undefined && isLong(word)) return range.acceptsLong(word);
    const field = fieldOfTerm(range.first);
    if (range.first[0] === TermKind.WORD)
      return isInRange(range, termOf(TermKind.WORD, field) + value);
    stem ??= stemOf(word, language);
    return stem !== word && isInRange(range, termOf(TermKind.STEM, field, stem));
  };
}

export function affixRange(
  kind: TermKind,
  field: number,
  { text, isOpenAtStart, isOpenAtEnd, isShort }: Affix,
): TermRange {
  if (isShort && (isOpenAtStart || isOpenAtEnd))
    return { ...exactRange(termOf(kind, field, text)), accepts: () => false, label: "<empty>" };
  if (!isOpenAtStart) return (isOpenAtEnd ? prefixRange : exactRange)(termOf(kind, field, text));
  const accepts = (value: string) => (isOpenAtEnd ? value.includes(text) : value.endsWith(text));
  const label = isOpenAtEnd ? `INFIX{*${text}*}` : `SUFFIX{*${text}}`;
  return { ...patternRange(termOf(kind, field), accepts), label };
}

export function wildcardRanges(
  kind: TermKind,
  fields: readonly IndexField[],
  pattern: string,
): TermRange[] {
  const [start, accepts] = [fixedStartOf(pattern), wildcardTest(pattern)];
  const label = `WILDCARD{${pattern}}`;
  return fields.map(({ number }) => ({
    ...patternRange(termOf(kind, number, start), accepts),
    label,
  }));
}

const CHARACTER_BYTES_MAX = 4;

export function typoRange(field: number, word: string, edits: number): TermRange {
  const wanted = decoded(word) ?? word;
  const accepts = (value: string) => isWithinEdits(wanted, decoded(value) ?? value, edits);
  const range = { ...patternRange(termOf(TermKind.WORD, field), accepts), label: `FUZZY{${word}}` };
  const mayBeLong = word.length + edits * CHARACTER_BYTES_MAX > VALUE_BYTES_MAX;
  return mayBeLong ? range : { ...range, acceptsLong: undefined };
}

/** Returns true if so many insertions, deletions and replacements turn one text into the other. */
function isWithinEdits(one: string, other: string, edits: number): boolean {
  if (one === other) return true;
  if (edits === 0 || Math.abs(one.length - other.length) > edits) return false;
  let same = 0;
  while (one[same] === other[same]) same++;
  return (
    isWithinEdits(one.slice(same + 1), other.slice(same + 1), edits - 1) ||
    isWithinEdits(one.slice(same + 1), other.slice(same), edits - 1) ||
    isWithinEdits(one.slice(same), other.slice(same + 1), edits - 1)
  );
}

export function boundedRange(field: number, least: NumberBound, most: NumberBound): TermRange {
  const excluded = [least, most]
    .filter(({ isExcluded }) => isExcluded)
    .map(({ value }) => encodeNumber(value));
  const range = numberRange(TermKind.NUMBER, field, least.value, most.value);
  return excluded.length === 0
    ? range
    : { ...range, accepts: (value) => !excluded.includes(value) };
}

/** The radius is in meters. */
export function circleRanges(field: number, center: Place, radius: number): TermRange[] {
  const circle = { center, radius };
  const accepts = (value: string) =>
    distanceWithin(circle, placeOf(decodeNumber(value))) !== undefined;
  return scoresAround(circle).map(({ from, to }) => ({
    ...numberRange(TermKind.NUMBER, field, from, to - 1),
    accepts,
    label: `${center.longitude},${center.latitude} --> ${radius} m`,
  }));
}
