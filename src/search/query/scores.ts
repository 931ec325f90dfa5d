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
import { type DocumentSet, SetBuilder } from "../caches/document-set.ts";
import type { Postings } from "../caches/term-cache.ts";
import { WEIGHT_MAX } from "../index/catalog.ts";
import { fieldOfTerm, isExact, isOfText, type TermRange } from "../index/terms.ts";
import type { QueryCondition } from "./conditions.ts";
import { BATCH, type IndexView } from "./index-view.ts";

const K1 = 1.2;
const B = 0.5;
const BYTES_PER_DOCUMENT = 12;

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

/** Returns the score of each match, by its place. */
export function* scoresOf(
  view: IndexView,
  words: readonly ScoredWord[],
  matches: DocumentSet,
): Steps<Float64Array> {
  view.memory.use(matches.count * BYTES_PER_DOCUMENT);
  const scorer = yield* view.access(() => new Scorer(view, matches));
  for (const [at, word] of words.entries())
    yield* scorer.add(word, at === words.length - 1 ? view.index.definition.score : 1);
  return scorer.scores;
}

class Scorer {
  readonly scores: Float64Array;
  readonly #view: IndexView;
  readonly #matches: DocumentSet;
  /** Those of the current word, by place. */
  readonly #frequencies: Float32Array;
  readonly #count: number;
  readonly #averageLength: number;

  /** REQUIRES: the index is open. */
  constructor(view: IndexView, matches: DocumentSet) {
    const { count, lengthSum } = view.index.root;
    this.scores = new Float64Array(matches.count);
    this.#view = view;
    this.#matches = matches;
    this.#frequencies = new Float32Array(matches.count);
    this.#count = count;
    this.#averageLength = count > 0 && lengthSum > 0 ? lengthSum / count : 1;
  }

  /** Adds a word to the scores, and then multiplies them by `factor`. */
  *add(word: ScoredWord, factor: number): Steps {
    const holders = Math.min(this.#count, yield* this.#countWord(word));
    const weight = word.weight * Math.log(1 + (this.#count - holders + 0.5) / (holders + 0.5));
    for (let place = 0; place < this.#matches.count; )
      yield () => {
        place += this.#scoreSome(place, word.isText, weight, factor);
      };
  }

  #scoreSome(place: number, isText: boolean, weight: number, factor: number): number {
    const { documents, numbers: lengths } = BATCH;
    const { scores } = this;
    const frequencies = this.#frequencies;
    const averageLength = this.#averageLength;
    const count = this.#view.caches.lengths.getSome(
      documents,
      this.#matches.read(place, documents),
      lengths,
    );
    for (let at = 0; at < count; at++) {
      const frequency = frequencies[place + at]!;
      const damping = isText ? K1 * (1 - B + (B * lengths[at]!) / averageLength) : K1;
      scores[place + at] =
        factor * (scores[place + at]! + (weight * frequency * (K1 + 1)) / (frequency + damping));
      frequencies[place + at] = 0;
    }
    return count;
  }

  /** Sums the frequencies of a word. Returns the number of all documents that have it. */
  *#countWord({ ranges, isText }: ScoredWord): Steps<number> {
    const view = this.#view;
    const matches = this.#matches;
    const holders = new SetBuilder(view.all.end);
    for (const range of ranges) {
      const field = view.index.definition.fields[fieldOfTerm(range.first)]!;
      const weight = field.type === "TEXT" ? field.weight : 1;
      if (isText && isExact(range)) {
        const postings = (yield* view.postingsOf(range.first))!;
        holders.addAll(postings.documents);
        for (let place = 0; place < Math.min(matches.count, postings.documents.count); yield)
          place += this.#countSome(postings, place, weight);
      } else
        yield* view.scan(range, ({ documents, frequencies }) => {
          documents.forEach((document, at) => {
            if (matches.has(document))
              this.#frequencies[matches.placeOf(document)]! += weight * frequencies[at]!;
            holders.add(document);
          });
        });
    }
    return holders.build().count;
  }

  /** Takes some members of the smaller set from `place` on, and looks them up in the other one. Returns their number. */
  #countSome({ documents: holders, frequencies }: Postings, place: number, weight: number): number {
    const { documents } = BATCH;
    const sums = this.#frequencies;
    const isByMatch = this.#matches.count < holders.count;
    const [smaller, larger] = isByMatch ? [this.#matches, holders] : [holders, this.#matches];
    const count = smaller.read(place, documents);
    for (let at = 0; at < count; at++) {
      if (smaller !== larger && !larger.has(documents[at]!)) continue;
      const other = smaller === larger ? place + at : larger.placeOf(documents[at]!);
      if (isByMatch) sums[place + at]! += weight * frequencies[other]!;
      else sums[other]! += weight * frequencies[place + at]!;
    }
    return count;
  }
}
