/**
 * Of any number of documents with numeric ranks, keeps those that may be among the lowest few. NaN ties with Infinity here.
 *
 * A sorted sample suggests bounds around the wanted places, and a count confirms them. So a deep page takes a few passes, and no heap.
 */
const TIES_MAX = 8192;
const SPARE_COUNT = 16;
const SAMPLE = new Float64Array(128);
/** The first try of a bound leaves so many samples as a margin. */
const MARGIN_SAMPLES = 8;
/** Steps of this share meet no period of the data. */
const GOLDEN_SHARE = (Math.sqrt(5) - 1) / 2;
/** A pass that keeps this share of the contenders has met ties. */
const STUCK_SHARE = 0.75;
/** For each wanted document: room for four contenders. */
export const CONTENDER_BYTES = 48;

export class Contenders {
  documents: Int32Array;
  ranks: Float64Array;
  count = 0;
  /** The number of documents that narrow() has removed because they come before the offset. */
  skipped = 0;
  readonly #wanted: number;
  /** No wanted document has a rank above it. */
  #bound = Number.POSITIVE_INFINITY;

  constructor(wanted: number) {
    this.documents = new Int32Array(2 * wanted + SPARE_COUNT);
    this.ranks = new Float64Array(this.documents.length);
    this.#wanted = wanted;
  }

  /** Whether so many ranks are equal that the caller has to take the contenders out. */
  get isCrowded(): boolean {
    return this.count > 2 * this.#wanted + TIES_MAX;
  }

  /** Takes the first `count` documents. The rank of each is its value times `sign`. */
  addSome(documents: Int32Array, values: Float64Array, count: number, sign: number): void {
    for (let at = 0; at < count; at = this.#fill(documents, values, at, count, sign))
      if (this.count === this.ranks.length && !this.narrow(0)) this.#grow();
  }

  /** Returns the place of the first document that has no room, or `to`. */
  #fill(added: Int32Array, values: Float64Array, from: number, to: number, sign: number): number {
    const { documents, ranks } = this;
    const bound = this.#bound;
    let { count } = this;
    let at = from;
    for (; at < to; at++) {
      const rank = sign * values[at]!;
      if (rank > bound) continue;
      if (count === ranks.length) break;
      documents[count] = added[at]!;
      ranks[count++] = rank;
    }
    this.count = count;
    return at;
  }

  #grow(): void {
    const { documents, ranks } = this;
    this.documents = new Int32Array(2 * ranks.length);
    this.ranks = new Float64Array(2 * ranks.length);
    this.documents.set(documents);
    this.ranks.set(ranks);
  }

  /**
   * Removes some that surely come before `offset`, or after the wanted ones. Returns true if they were many, so that another call may
   * pay. Nothing may be added after a call with an offset.
   */
  narrow(offset: number): boolean {
    const { count, ranks } = this;
    const first = offset - this.skipped;
    const end = this.#wanted - this.skipped;
    if (count <= end - first) return false;
    const sample = this.#sample();
    const margin = sample.length < count ? MARGIN_SAMPLES : 0;
    let low =
      first === 0 ? -1 : Math.floor((Math.min(first, count - 1) * sample.length) / count) - margin;
    while (low >= 0 && countBelow(ranks, count, sample[low]!) > first) low -= MARGIN_SAMPLES;
    let high = Math.floor(((end - 1) * sample.length) / count) + margin;
    while (high < sample.length && countUpTo(ranks, count, sample[high]!) < end)
      high += MARGIN_SAMPLES;
    if (high < sample.length) this.#bound = Math.min(this.#bound, sample[high]!);
    this.#prune(low < 0 ? Number.NEGATIVE_INFINITY : sample[low]!, this.#bound);
    return this.count < STUCK_SHARE * count;
  }

  /** Returns some ranks in order; all if they are few. */
  #sample(): Float64Array {
    const { count, ranks } = this;
    const isWhole = count <= SAMPLE.length;
    const sample = isWhole ? SAMPLE.subarray(0, count) : SAMPLE;
    const stride = isWhole ? 1 : count * GOLDEN_SHARE;
    for (let at = 0, place = 0; at < sample.length; at++, place += stride) {
      if (place >= count) place -= count;
      const rank = ranks[Math.floor(place)]!;
      sample[at] = Number.isNaN(rank) ? Number.POSITIVE_INFINITY : rank;
    }
    return sample.sort();
  }

  #prune(least: number, most: number): void {
    const { documents, ranks, count } = this;
    const keepsMissing = +(most === Number.POSITIVE_INFINITY);
    let keptCount = 0;
    let belowCount = 0;
    for (let at = 0; at < count; at++) {
      const rank = ranks[at]!;
      const isBelow = +(rank < least);
      documents[keptCount] = documents[at]!;
      ranks[keptCount] = rank;
      belowCount += isBelow;
      keptCount += (+(rank <= most) | keepsMissing) - isBelow;
    }
    this.count = keptCount;
    this.skipped += belowCount;
  }
}

function countBelow(ranks: Float64Array, count: number, bound: number): number {
  let found = 0;
  for (let at = 0; at < count; at++) found += +(ranks[at]! < bound);
  return found;
}

function countUpTo(ranks: Float64Array, count: number, bound: number): number {
  let found = 0;
  for (let at = 0; at < count; at++) found += +(ranks[at]! <= bound);
  return found;
}
