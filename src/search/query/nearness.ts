/**
 * SLOP and INORDER. The index has no positions, so the test reads the document's text.
 *
 * As in Redis, the TEXT fields count as one text in the order of the schema, and stop words have no position. The slop is the number
 * of other words between the first and the last one. A part of the query without a word in the document, such as a tag, does not count.
 */
import type { IndexDefinition, IndexField } from "../index/catalog.ts";
import { fieldOfTerm, type TermRange } from "../index/terms.ts";
import { stopWordsOf, wordsOf } from "../text/words.ts";
import {
  isWordIn,
  joined,
  type Nearness,
  type QueryCondition,
  textRangesOf,
  type WordOrder,
} from "./conditions.ts";

/** The distance between two texts of a JSON array. */
const ELEMENT_GAP = 100;
/** The test of a word against a range counts as so many bytes of text. */
const RANGE_WORK = 2;

export const ANY_ORDER: WordOrder = { slop: Infinity, isInOrder: false };

/** A negative number sets no limit. */
export const slopOf = (given: number): number => (given < 0 ? Infinity : given);

/** Returns the intersection of the factors, with the test of their positions if the order needs one. */
export function joinedInOrder(
  factors: readonly QueryCondition[],
  order: WordOrder,
  { fields }: IndexDefinition,
): QueryCondition | undefined {
  const isFree = order.slop === Infinity && !order.isInOrder;
  const places = isFree ? [] : factors.map(textRangesOf).filter(({ length }) => length > 0);
  if (places.length < 2) return joined("and", factors);
  const texts = fields.filter(({ type, flags }) => type === "TEXT" && !flags.includes("NOINDEX"));
  return joined("and", [
    ...factors,
    { type: "phrase", fields: texts, words: [], nearness: { ...order, places } },
  ]);
}

/** Takes the ascending positions of each part. */
export function arePositionsNear(
  lists: readonly (readonly number[])[],
  { slop, isInOrder }: WordOrder,
): boolean {
  if (lists.length < 2) return true;
  const next = lists.map(() => 0);
  for (let start = 0; ;) {
    let [first, last] = [Infinity, start];
    for (const [at, list] of lists.entries()) {
      while (list[next[at]!]! < (isInOrder ? last : start)) next[at]!++;
      const position = list[next[at]!];
      if (position === undefined) return false;
      first = Math.min(first, position);
      last = Math.max(last, position);
    }
    if (last - first - (lists.length - 1) <= slop) return true;
    start = first + 1;
  }
}

interface TestedText {
  readonly definition: IndexDefinition;
  valuesOf(field: IndexField): readonly unknown[];
  /** Called before work that is worth so many bytes of text. It may throw. */
  spend(work: number): void;
}

/** Returns a function that gives the numbers of the places which a word of the field can take. */
function placeFinder(
  places: readonly (readonly TermRange[])[],
  { number }: IndexField,
  { definition, spend }: TestedText,
): (word: string) => number[] {
  const own = places.map((ranges) => ranges.filter(({ first }) => fieldOfTerm(first) === number));
  const work = (own.length + own.flat().length) * RANGE_WORK;
  const known = new Map<string, number[]>();
  return (word) => {
    if (!known.has(word)) {
      spend(work);
      const isIn = isWordIn(word, definition.language);
      known.set(
        word,
        own.flatMap((ranges, place) => (ranges.some(isIn) ? place : [])),
      );
    }
    return known.get(word)!;
  };
}

export function areWordsNear(
  nearness: Nearness,
  fields: readonly IndexField[],
  tested: TestedText,
): boolean {
  const { places } = nearness;
  const lists = places.map((): number[] => []);
  let position = 0;
  for (const field of fields) {
    const placesOf = placeFinder(places, field, tested);
    const note = (word: string): void => {
      const taken = placesOf(word);
      if (taken.length > 0)
        tested.spend(lists.length + taken.length * Float64Array.BYTES_PER_ELEMENT);
      for (const place of taken) lists[place]!.push(position);
      position++;
    };
    for (const [element, text] of tested.valuesOf(field).map(String).entries()) {
      if (element > 0) position += ELEMENT_GAP - 1;
      tested.spend(text.length);
      wordsOf(text, stopWordsOf(tested.definition)).forEach(note);
    }
  }
  return arePositionsNear(
    lists.filter(({ length }) => length > 0),
    nearness,
  );
}
