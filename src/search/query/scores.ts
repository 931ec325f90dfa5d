/**
 * BM25, as Redis's BM25STD computes it. Each word of the query adds to the score of a document:
 *
 *     ln(1 + (N − n + 0.5) / (n + 0.5))  ×  f × (k1 + 1) / (f + k1 × (1 − b + b × length / average length))
 *
 * n of the N documents have the word, and this one has it f times. Frequencies and lengths count times the weight of their field.
 * All the words that a stem, a prefix or a typo stands for count as one.
 *
 * Tags, numbers and places count as words with b = 0, but only if one of them has `~` or a weight. So a plain filter needs no ranking.
 */
import type { Steps } from "../../store/jobs/job.ts";
import { WEIGHT_MAX } from "../index/catalog.ts";
import { fieldOfTerm, isOfText, type TermRange } from "../index/terms.ts";
import type { QueryCondition } from "./conditions.ts";
import { type IndexView, STEP_ITEMS } from "./index-view.ts";

const K1 = 1.2;
const B = 0.5;
const BYTES_PER_DOCUMENT = 16;

interface ScoredWord {
  readonly ranges: readonly TermRange[];
  readonly weight: number;
  readonly isText: boolean;
  /** Whether it is within `~` or has a weight. */
  readonly isBoosted: boolean;
}

function wordsIn(condition: QueryCondition, weight: number, isBoosted: boolean): ScoredWord[] {
  if ("parts" in condition)
    return condition.parts.flatMap((part) => wordsIn(part, weight, isBoosted));
  if (condition.type === "optional") return wordsIn(condition.part, weight, true);
  if (condition.type === "weighted")
    return wordsIn(condition.part, Math.min(WEIGHT_MAX, weight * condition.weight), true);
  if (condition.type !== "terms" || condition.ranges.length === 0) return [];
  const { ranges } = condition;
  return [{ ranges, weight, isText: isOfText(ranges[0]!.first), isBoosted }];
}

export function scoredWords(condition: QueryCondition): ScoredWord[] {
  const words = wordsIn(condition, 1, false);
  const countsAll = words.some(({ isText, isBoosted }) => isBoosted && !isText);
  return countsAll ? words : words.filter(({ isText }) => isText);
}

/** Returns the place of a document among ascending ones, or −1. */
function placeOf(documents: Uint32Array, document: number): number {
  let low = 0;
  for (let high = documents.length; low < high; ) {
    const middle = (low + high) >>> 1;
    if (documents[middle]! < document) low = middle + 1;
    else high = middle;
  }
  return documents[low] === document ? low : -1;
}

/** Adds the frequencies of a word in `documents` to `sums`. Returns the number of all documents that have it. */
function* countWord(
  view: IndexView,
  { ranges }: ScoredWord,
  documents: Uint32Array,
  sums: Float32Array,
): Steps<number> {
  const holders = view.takeSet();
  for (const range of ranges) {
    const field = view.index.definition.fields[fieldOfTerm(range.first)]!;
    const weight = field.type === "TEXT" ? field.weight : 1;
    yield* view.scan(range, (batch) => {
      batch.documents.forEach((document, at) => {
        const place = placeOf(documents, document);
        if (place >= 0) sums[place]! += weight * batch.frequencies[at]!;
        holders.add(document);
      });
    });
  }
  const count = holders.count();
  view.giveSet(holders);
  return count;
}

/** Returns the score of each of the documents, which ascend. */
export function* scoresOf(
  view: IndexView,
  words: readonly ScoredWord[],
  documents: Uint32Array,
): Steps<Float64Array> {
  view.memory.use(documents.length * BYTES_PER_DOCUMENT);
  const scores = new Float64Array(documents.length);
  const lengths = new Float32Array(documents.length);
  const frequencies = new Float32Array(documents.length);
  for (let start = 0; start < documents.length; start += STEP_ITEMS)
    yield* view.access((index) =>
      index.lengths.read(documents.subarray(start, start + STEP_ITEMS), lengths.subarray(start)),
    );
  const { count, lengthSum } = yield* view.access(({ root }) => root);
  const averageLength = count > 0 && lengthSum > 0 ? lengthSum / count : 1;
  for (const word of words) {
    const holders = Math.min(count, yield* countWord(view, word, documents, frequencies.fill(0)));
    const rarity = Math.log(1 + (count - holders + 0.5) / (holders + 0.5));
    frequencies.forEach((frequency, at) => {
      const damping = word.isText ? K1 * (1 - B + (B * lengths[at]!) / averageLength) : K1;
      scores[at]! += (word.weight * rarity * frequency * (K1 + 1)) / (frequency + damping);
    });
  }
  return scores;
}
