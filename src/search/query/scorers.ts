/**
 * The formulas of SCORER. Each word of the query adds rarity × gain to the score of a document. For the default, BM25STD, that is
 *
 *     ln(1 + (N − n + 0.5) / (n + 0.5))  ×  f × (k1 + 1) / (f + k1 × (1 − b + b × length / average length))
 *
 * n of the N documents have the word, and this one has it f times. The index has no positions, so no formula has Redis's penalty for
 * the distance between words.
 */
const K1 = 1.2;
/** Redis has it as a float of 32 bits. */
const BM25_K1 = Math.fround(K1);
const B = 0.5;

export interface ScoreFormula {
  rarity(count: number, holders: number): number;
  /** Undefined if words do not count. */
  readonly gain: ((frequency: number, size: number, averageLength: number) => number) | undefined;
  /** Whether the size of a document is the frequency of its most frequent word, instead of its length. */
  readonly usesPeak?: true;
  readonly ignoresDocumentScore?: true;
  /** Whether the query `*` counts as a word that each document has once, with the rarity 1. */
  readonly countsStar?: true;
  /** Changes each score at the end. */
  scale?(score: number, highest: number): number;
}

const coarseRarity: ScoreFormula["rarity"] = (count, holders) =>
  Math.floor(Math.log2(1 + (count + 1) / (holders || 1)));
const share = (frequency: number, size: number): number => frequency / (size || 1);

const BM25STD: ScoreFormula = {
  rarity: (count, holders) => Math.log(1 + (count - holders + 0.5) / (holders + 0.5)),
  gain: (frequency, length, average) =>
    (frequency * (K1 + 1)) / (frequency + K1 * (1 - B + (B * length) / average)),
};

/** withTanhFactor() gives it its scale. */
const BM25STD_TANH: ScoreFormula = { ...BM25STD };

export function withTanhFactor(formula: ScoreFormula, factor: number): ScoreFormula {
  if (formula !== BM25STD_TANH) return formula;
  return { ...formula, scale: (score) => Math.tanh(score / factor) };
}

export const SCORERS: Readonly<Record<string, ScoreFormula>> = {
  BM25: {
    rarity: coarseRarity,
    gain: (frequency, _, average) => frequency / (frequency + BM25_K1 * (1 - B + B * average)),
  },
  BM25STD,
  "BM25STD.NORM": { ...BM25STD, scale: share },
  "BM25STD.TANH": BM25STD_TANH,
  DISMAX: { rarity: () => 1, gain: (frequency) => frequency, ignoresDocumentScore: true },
  DOCSCORE: { rarity: () => 1, gain: undefined },
  TFIDF: { rarity: coarseRarity, gain: share, usesPeak: true, countsStar: true },
  "TFIDF.DOCNORM": { rarity: coarseRarity, gain: share, countsStar: true },
};

export const DEFAULT_SCORER = BM25STD;
