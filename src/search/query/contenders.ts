/** Of any number of documents with numeric ranks, keeps those that may be among the lowest few. NaN ties with Infinity here. */
const STEP_RANKS = 4096;
/** For each wanted document: its rank in the heap, and two contenders. Arrays may have as much room again. */
export const CONTENDER_BYTES = 80;

export class Contenders {
  readonly documents: number[] = [];
  readonly ranks: number[] = [];
  /** No wanted document has a higher rank. */
  bound = Number.POSITIVE_INFINITY;
  /** The lowest ranks so far, with the highest of them on top. */
  readonly #heap: number[] = [];
  readonly #wanted: number;

  constructor(wanted: number) {
    this.#wanted = wanted;
  }

  /** Takes the first `count` documents. The rank of each is its value times `sign`. */
  addSome(documents: Int32Array, values: Float64Array, count: number, sign: number): void {
    for (let at = 0; at < count; at++) {
      const rank = sign * values[at]!;
      if (rank > this.bound) continue;
      const ordered = Number.isNaN(rank) ? Number.POSITIVE_INFINITY : rank;
      if (ordered > this.bound) continue;
      this.documents.push(documents[at]!);
      this.ranks.push(rank);
      this.#addRank(ordered);
    }
  }

  #addRank(rank: number): void {
    const heap = this.#heap;
    if (heap.length === this.#wanted) {
      if (rank < this.bound) this.#replaceTop(rank);
    } else {
      let at = heap.length;
      for (; at > 0 && heap[(at - 1) >> 1]! < rank; at = (at - 1) >> 1)
        heap[at] = heap[(at - 1) >> 1]!;
      heap[at] = rank;
    }
    if (heap.length === this.#wanted) this.bound = heap[0]!;
  }

  #replaceTop(rank: number): void {
    const heap = this.#heap;
    let at = 0;
    for (let child = 1; child < heap.length; at = child, child = 2 * at + 1) {
      if (child + 1 < heap.length) child += +(heap[child + 1]! > heap[child]!);
      if (heap[child]! <= rank) break;
      heap[at] = heap[child]!;
    }
    heap[at] = rank;
  }

  /** Returns true if so many ranks are equal that the caller has to take the contenders out. */
  isCrowded(): boolean {
    if (this.ranks.length < 2 * (this.#wanted + STEP_RANKS)) return false;
    this.prune(Number.NEGATIVE_INFINITY);
    return this.ranks.length > 1.5 * this.#wanted + STEP_RANKS;
  }

  /** Returns the rank of the document at `place` in the order. Nothing may be added afterwards. */
  *rankAt(place: number): Generator<undefined, number> {
    const heap = this.#heap;
    while (heap.length > place + 1) {
      this.#replaceTop(heap.pop()!);
      if (heap.length % STEP_RANKS === 0) yield;
    }
    return heap[0] ?? Number.NEGATIVE_INFINITY;
  }

  /** Removes those above the bound and those below `least`. Returns the number of the latter. */
  prune(least: number): number {
    const { documents, ranks, bound } = this;
    let keptCount = 0;
    let belowCount = 0;
    for (let at = 0; at < ranks.length; at++) {
      const rank = ranks[at]!;
      if (rank < least) belowCount++;
      else if (rank <= bound || bound === Number.POSITIVE_INFINITY) {
        documents[keptCount] = documents[at]!;
        ranks[keptCount++] = rank;
      }
    }
    documents.length = ranks.length = keptCount;
    return belowCount;
  }
}
