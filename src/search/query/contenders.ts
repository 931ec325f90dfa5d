/** Of any number of documents with numeric ranks, keeps those that may be among the lowest few. NaN ties with Infinity here. */
const STEP_RANKS = 4096;
const SPARE_COUNT = 16;
/** For each wanted document: its rank in the heap, and room for four contenders. */
export const CONTENDER_BYTES = 56;

export class Contenders {
  documents: Int32Array;
  ranks: Float64Array;
  count = 0;
  /** The lowest ranks so far, with the highest of them on top. No wanted document has a rank above that. */
  readonly #heap: Float64Array;
  #heapCount = 0;

  constructor(wanted: number) {
    this.documents = new Int32Array(2 * wanted + SPARE_COUNT);
    this.ranks = new Float64Array(this.documents.length);
    this.#heap = new Float64Array(wanted);
  }

  get #bound(): number {
    return this.#heapCount < this.#heap.length ? Number.POSITIVE_INFINITY : this.#heap[0]!;
  }

  /** Whether so many ranks are equal that the caller has to take the contenders out. */
  get isCrowded(): boolean {
    return this.count > 2 * (this.#heap.length + STEP_RANKS);
  }

  /** Takes the first `count` documents. The rank of each is its value times `sign`. */
  addSome(documents: Int32Array, values: Float64Array, count: number, sign: number): void {
    for (let at = 0; at < count; at++) {
      at = firstWithin(values, at, count, sign, this.#bound);
      if (at < count) this.#add(documents[at]!, sign * values[at]!);
    }
  }

  #add(document: number, rank: number): void {
    const heap = this.#heap;
    const ordered = Number.isNaN(rank) ? Number.POSITIVE_INFINITY : rank;
    if (ordered > this.#bound) return;
    if (this.count === this.ranks.length) this.#makeRoom();
    this.documents[this.count] = document;
    this.ranks[this.count++] = rank;
    if (this.#heapCount < heap.length) siftUp(heap, this.#heapCount++, ordered);
    else if (ordered < heap[0]!) siftDown(heap, heap.length, ordered);
  }

  #makeRoom(): void {
    const { documents, ranks } = this;
    this.#prune(Number.NEGATIVE_INFINITY, this.#bound);
    if (this.count < 0.75 * ranks.length) return;
    this.documents = new Int32Array(2 * ranks.length);
    this.ranks = new Float64Array(2 * ranks.length);
    this.documents.set(documents);
    this.ranks.set(ranks);
  }

  /** Removes those that surely come before `offset` in the order, and returns their number. Nothing may be added afterwards. */
  *skip(offset: number): Generator<undefined, number> {
    const heap = this.#heap;
    const bound = this.#bound;
    for (let last = this.#heapCount - 1; last > offset; last--) {
      siftDown(heap, last, heap[last]!);
      if (last % STEP_RANKS === 0) yield;
    }
    return this.#prune(heap[0]!, bound);
  }

  /** As skip(0). */
  trim(): number {
    return this.#prune(Number.NEGATIVE_INFINITY, this.#bound);
  }

  /** Returns the number of those below `least`. */
  #prune(least: number, most: number): number {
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
    return belowCount;
  }
}

function firstWithin(
  values: Float64Array,
  from: number,
  to: number,
  sign: number,
  bound: number,
): number {
  let at = from;
  while (at < to && sign * values[at]! > bound) at++;
  return at;
}

function siftUp(heap: Float64Array, last: number, rank: number): void {
  let at = last;
  for (; at > 0 && heap[(at - 1) >> 1]! < rank; at = (at - 1) >> 1) heap[at] = heap[(at - 1) >> 1]!;
  heap[at] = rank;
}

/** Replaces the top. */
function siftDown(heap: Float64Array, count: number, rank: number): void {
  let at = 0;
  for (let child = 1; child < count; at = child, child = 2 * at + 1) {
    if (child + 1 < count) child += +(heap[child + 1]! > heap[child]!);
    if (heap[child]! <= rank) break;
    heap[at] = heap[child]!;
  }
  heap[at] = rank;
}
