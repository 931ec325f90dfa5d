/**
 * The scores of matches, by a formula of scorers.ts. Frequencies and lengths count times the weight of their field.
 * All the words that a stem, a prefix or a typo stands for count as one.
 *
 * Tags, numbers and places count as words in a text of average length, but only if one of them has `~` or a weight. So a plain filter needs no ranking.
 */

import type { Steps } from "../../store/jobs/job.ts";
import { type DocumentSet, SetBuilder } from "../caches/document-set.ts";
import type { Postings } from "../caches/term-cache.ts";
import { type IndexField, scoreFieldOf, WEIGHT_MAX } from "../index/catalog.ts";
import { fieldOfTerm, isExact, isOfText, type TermRange } from "../index/terms.ts";
import { EVERYTHING, type QueryCondition } from "./conditions.ts";
import { BATCH, type IndexView, STEP_WORDS } from "./index-view.ts";
import type { ScoreFormula } from "./scorers.ts";

/** A peak that is not cached takes the whole term list of its document. */
const STEP_PEAKS = 8;
const BYTES_PER_DOCUMENT = 12;

interface ScoredWord {
  readonly ranges: readonly TermRange[];
  readonly weight: number;
  readonly isText: boolean;
  /** Whether it is within `~` or has a weight. */
  readonly isBoosted: boolean;
}

const STAR: ScoredWord = { ranges: [], weight: 1, isText: true, isBoosted: false };

function addWords(
  words: ScoredWord[],
  condition: QueryCondition,
  weight: number,
  isBoosted: boolean,
): void {
  if (condition.type === "terms") {
    const { ranges } = condition;
    if (ranges.length > 0)
      words.push({ ranges, weight, isText: isOfText(ranges[0]!.first), isBoosted });
  } else if ("parts" in condition)
    for (const part of condition.parts) addWords(words, part, weight, isBoosted);
  else if (condition.type === "optional") addWords(words, condition.part, weight, true);
  else if (condition.type === "weighted")
    addWords(words, condition.part, Math.min(WEIGHT_MAX, weight * condition.weight), true);
}

export function scoredWords(condition: QueryCondition, formula: ScoreFormula): ScoredWord[] {
  if (condition === EVERYTHING) return formula.countsStar ? [STAR] : [];
  const words: ScoredWord[] = [];
  addWords(words, condition, 1, false);
  const countsAll = words.some(({ isText, isBoosted }) => isBoosted && !isText);
  return countsAll ? words : words.filter(({ isText }) => isText);
}

/** Returns the score of each match, by its place; undefined if all have the score of the index. */
export function* scoresOf(
  view: IndexView,
  condition: QueryCondition,
  formula: ScoreFormula,
  matches: DocumentSet,
): Steps<Float64Array | undefined> {
  const { definition } = view.index;
  const words = formula.gain === undefined ? [] : scoredWords(condition, formula);
  const field = scoreFieldOf(definition);
  if (words.length === 0 && field === undefined) return undefined;
  view.memory.use(matches.count * BYTES_PER_DOCUMENT);
  const scorer = yield* view.access(() => new Scorer(view, matches, formula));
  if (words.length === 0) scorer.scores.fill(1);
  for (const word of words) yield* scorer.add(word);
  if (!formula.ignoresDocumentScore && (field !== undefined || definition.score !== 1))
    yield* scorer.weigh(field);
  if (formula.scale !== undefined) yield* scaleScores(scorer.scores, formula.scale);
  return scorer.scores;
}

function* scaleScores(scores: Float64Array, scale: NonNullable<ScoreFormula["scale"]>): Steps {
  const step = BATCH.numbers.length;
  let highest = 0;
  for (let at = 0; at < scores.length; at += step, yield)
    highest = Math.max(highest, ...scores.subarray(at, at + step));
  for (let at = 0; at < scores.length; at += step, yield)
    scores.set(
      scores.subarray(at, at + step).map((score) => scale(score, highest)),
      at,
    );
}

class Scorer {
  readonly scores: Float64Array;
  readonly #view: IndexView;
  readonly #formula: ScoreFormula;
  readonly #matches: DocumentSet;
  /** Those of the current word, by place. */
  readonly #frequencies: Float32Array;
  readonly #count: number;
  readonly #averageLength: number;

  /** REQUIRES: the index is open. */
  constructor(view: IndexView, matches: DocumentSet, formula: ScoreFormula) {
    const { count, lengthSum } = view.index.root;
    const buffer = view.borrow(matches.count * BYTES_PER_DOCUMENT);
    this.scores = new Float64Array(buffer, 0, matches.count);
    this.#view = view;
    this.#formula = formula;
    this.#matches = matches;
    this.#frequencies = new Float32Array(buffer, this.scores.byteLength, matches.count);
    this.#count = count;
    this.#averageLength = count > 0 && lengthSum > 0 ? lengthSum / count : 1;
  }

  *add(word: ScoredWord): Steps {
    let { weight } = word;
    if (word === STAR) this.#frequencies.fill(1);
    else
      weight *= this.#formula.rarity(
        this.#count,
        Math.min(this.#count, yield* this.#countWord(word)),
      );
    for (let place = 0; place < this.#matches.count;)
      yield () => {
        place += this.#scoreSome(place, word.isText, weight);
      };
  }

  #scoreSome(place: number, isText: boolean, weight: number): number {
    const { documents, numbers: sizes } = BATCH;
    const { scores } = this;
    const { caches } = this.#view;
    const { gain, usesPeak } = this.#formula;
    const frequencies = this.#frequencies;
    const averageLength = this.#averageLength;
    const column = usesPeak ? caches.peakFrequencies : caches.lengths;
    const count = column.getSome(
      documents,
      this.#matches.read(place, documents, usesPeak && STEP_PEAKS),
      sizes,
    );
    for (let at = 0; at < count; at++) {
      const size = isText || usesPeak ? sizes[at]! : averageLength;
      scores[place + at]! += weight * gain!(frequencies[place + at]!, size, averageLength);
      frequencies[place + at] = 0;
    }
    return count;
  }

  /** Multiplies each score by the document's value of SCORE_FIELD, or else by the SCORE of the index. */
  *weigh(field: IndexField | undefined): Steps {
    const { documents, numbers } = BATCH;
    const { caches, index } = this.#view;
    for (let place = 0; place < this.#matches.count;)
      yield () => {
        let count = this.#matches.read(place, documents);
        if (field === undefined) numbers.fill(Number.NaN, 0, count);
        else count = caches.sortNumbers(field).getSome(documents, count, numbers);
        for (let at = 0; at < count; at++)
          this.scores[place++]! *= Number.isNaN(numbers[at])
            ? index.definition.score
            : numbers[at]!;
      };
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
        if (matches.isBitmap && postings.documents.isBitmap)
          for (let at = 0; 32 * at < matches.end; at += STEP_WORDS, yield)
            this.#countCommon(postings, at, weight);
        else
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

  #countCommon({ documents, frequencies }: Postings, from: number, weight: number): void {
    const sums = this.#frequencies;
    this.#matches.visitCommon(documents, from, from + STEP_WORDS, (place, otherPlace, count) => {
      for (let at = 0; at < count; at++)
        sums[place + at]! += weight * frequencies[otherPlace + at]!;
    });
  }

  /** Takes some members of the smaller set from `place` on, and looks them up in the other one. Returns their number. */
  #countSome({ documents: holders, frequencies }: Postings, place: number, weight: number): number {
    const { documents } = BATCH;
    const sums = this.#frequencies;
    const isByMatch = this.#matches.count < holders.count;
    const [smaller, larger] = isByMatch ? [this.#matches, holders] : [holders, this.#matches];
    if (smaller === larger) {
      const end = Math.min(smaller.count, place + documents.length);
      for (let at = place; at < end; at++) sums[at]! += weight * frequencies[at]!;
      return end - place;
    }
    const count = smaller.read(place, documents);
    for (let at = 0; at < count; at++) {
      if (!larger.has(documents[at]!)) continue;
      const other = larger.placeOf(documents[at]!);
      if (isByMatch) sums[place + at]! += weight * frequencies[other]!;
      else sums[other]! += weight * frequencies[place + at]!;
    }
    return count;
  }
}
