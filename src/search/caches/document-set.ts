/**
 * A set of document numbers that never changes, so queries and caches can share it. Few members are a list, and many a bitmap. All
 * numbers below an end need neither. So a query with few matches does no work in proportion to the index.
 *
 * The place of a member is the number of members below it.
 */
import type { DocumentSink } from "../index/index-trees.ts";

/** A list has at most one of so many numbers, within these bounds. */
const LIST_SPARSENESS = 128;
const LIST_LENGTH_MIN = 32;
const LIST_LENGTH_MAX = 4096;
const LISTED_BYTES = 8;

const wordsFor = (end: number): number => (end + 31) >>> 5;
const ascending = (one: number, other: number): number => one - other;

function bitsIn(word: number): number {
  const pairs = (word - ((word >>> 1) & 0x5555_5555)) | 0;
  const nibbles = (pairs & 0x3333_3333) + ((pairs >>> 2) & 0x3333_3333);
  return Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24;
}

function lowerBound(numbers: ArrayLike<number>, number: number): number {
  let low = 0;
  for (let high = numbers.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (numbers[middle]! < number) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class DocumentSet {
  static readonly EMPTY = new DocumentSet(0, []);
  /** Above all members. */
  readonly end: number;
  readonly count: number;
  readonly #list: readonly number[] | undefined;
  /** Signed, so that the compiler keeps each word an integer (`bench search`). */
  readonly #words: Int32Array | undefined;
  /** The place at which each word begins. */
  #places: Int32Array | undefined = undefined;

  /** Takes an ascending list, or a bitmap. Without both, the set has all numbers below `end`. */
  constructor(end: number, list?: readonly number[], words?: Int32Array) {
    this.end = end;
    this.#list = list;
    this.#words = words;
    this.count = words === undefined ? (list?.length ?? end) : countBits(words);
  }

  /** Includes the places, which are made at their first use. */
  get bytes(): number {
    return this.#words === undefined
      ? LISTED_BYTES * (this.#list?.length ?? 0)
      : 2 * this.#words.byteLength;
  }

  has(document: number): boolean {
    if (document >= this.end) return false;
    if (this.#words !== undefined) return (this.#words[document >>> 5]! & (1 << document)) !== 0;
    return this.#list === undefined || this.#list[lowerBound(this.#list, document)] === document;
  }

  /** The document need not be a member. */
  placeOf(document: number): number {
    if (document >= this.end) return this.count;
    if (this.#list !== undefined) return lowerBound(this.#list, document);
    if (this.#words === undefined) return document;
    const at = document >>> 5;
    return this.#wordPlaces[at]! + bitsIn(this.#words[at]! & ~(-1 << document));
  }

  get #wordPlaces(): Int32Array {
    this.#places ??= placesOf(this.#words!);
    return this.#places;
  }

  /** Copies up to `most` members from the one at `place` on. Returns their number. */
  read(place: number, into: Int32Array, most = into.length): number {
    const count = Math.max(0, Math.min(most, into.length, this.count - place)) | 0;
    const list = this.#list;
    if (list !== undefined) for (let at = 0; at < count; at++) into[at] = list[place + at]!;
    else if (this.#words === undefined) for (let at = 0; at < count; at++) into[at] = place + at;
    else if (count > 0) this.#readBits(place, into, count);
    return count;
  }

  #readBits(place: number, into: Int32Array, count: number): void {
    const words = this.#words!;
    let at = place === 0 ? 0 : lowerBound(this.#wordPlaces, place + 1) - 1;
    let word = words[at]!;
    if (place > 0)
      for (let passed = this.#wordPlaces[at]!; passed < place; passed++) word &= word - 1;
    for (let filled = 0; filled < count; word &= word - 1) {
      while (word === 0) word = words[++at]!;
      into[filled++] = (at << 5) + 31 - Math.clz32(word & -word);
    }
  }

  *[Symbol.iterator](): Generator<number> {
    const some = new Int32Array(Math.min(this.count, LIST_LENGTH_MIN));
    for (let place = 0; place < this.count; place += some.length)
      yield* some.subarray(0, this.read(place, some));
  }

  /** Returns a bitmap of all members, which must not be changed. */
  toWords(): Int32Array {
    if (this.#words !== undefined) return this.#words;
    const words = new Int32Array(wordsFor(this.end));
    if (this.#list !== undefined)
      for (const document of this.#list) words[document >>> 5]! |= 1 << document;
    else if (this.end > 0) words.fill(-1)[words.length - 1] = -1 >>> -this.end;
    return words;
  }

  copyWords(): Int32Array {
    return this.#words?.slice() ?? this.toWords();
  }

  get isBitmap(): boolean {
    return this.#words !== undefined;
  }

  /**
   * Visits the members that both sets have in the words [from, to), as runs of places. Sets that are nearly equal have few runs.
   * REQUIRES: both are bitmaps.
   */
  visitCommon(
    other: DocumentSet,
    from: number,
    to: number,
    visit: (place: number, otherPlace: number, count: number) => void,
  ): void {
    const words = this.#words!;
    const others = other.#words!;
    const places = this.#wordPlaces;
    const otherPlaces = other.#wordPlaces;
    const end = Math.min(to, words.length, others.length);
    for (let at = from; at < end; at++) {
      const place = places[at]!;
      const otherPlace = otherPlaces[at]!;
      if (words[at] === others[at]) {
        while (at + 1 < end && words[at + 1] === others[at + 1]) at++;
        visit(place, otherPlace, places[at]! + bitsIn(words[at]!) - place);
        continue;
      }
      for (let both = words[at]! & others[at]!; both !== 0; both &= both - 1) {
        const below = (both - 1) & ~both;
        visit(place + bitsIn(words[at]! & below), otherPlace + bitsIn(others[at]! & below), 1);
      }
    }
  }

  and(other: DocumentSet): DocumentSet {
    if (this.count > other.count) return other.and(this);
    if (this.count === 0 || (other.count === other.end && other.end >= this.end)) return this;
    if (this.#list !== undefined) return this.#filtered(other, true);
    const end = Math.min(this.end, other.end);
    const words = this.toWords().slice(0, wordsFor(end));
    const kept = other.toWords();
    for (let at = 0; at < words.length; at++) words[at]! &= kept[at]!;
    return new DocumentSet(end, undefined, words);
  }

  without(other: DocumentSet): DocumentSet {
    if (other.count === 0) return this;
    if (this.#list !== undefined) return this.#filtered(other, false);
    const words = this.copyWords();
    if (other.#list === undefined) {
      const removed = other.toWords();
      for (let at = Math.min(words.length, removed.length) - 1; at >= 0; at--)
        words[at]! &= ~removed[at]!;
    } else
      for (const document of other.#list)
        if (document < this.end) words[document >>> 5]! &= ~(1 << document);
    return new DocumentSet(this.end, undefined, words);
  }

  or(other: DocumentSet): DocumentSet {
    const both = new SetBuilder(Math.max(this.end, other.end));
    both.addAll(this);
    both.addAll(other);
    return both.build();
  }

  #filtered(other: DocumentSet, isInOther: boolean): DocumentSet {
    return new DocumentSet(
      this.end,
      this.#list!.filter((document) => other.has(document) === isInOther),
    );
  }

  /** The members if they are a list. */
  get list(): readonly number[] | undefined {
    return this.#list;
  }
}

function countBits(words: Int32Array): number {
  let count = 0;
  for (let at = 0; at < words.length; at++) count += bitsIn(words[at]!);
  return count;
}

function placesOf(words: Int32Array): Int32Array {
  const places = new Int32Array(words.length);
  for (let at = 1; at < words.length; at++) places[at] = places[at - 1]! + bitsIn(words[at - 1]!);
  return places;
}

/** Collects a set, in any order and with repetitions. It ignores the numbers from `end` on. */
export class SetBuilder implements DocumentSink {
  readonly #end: number;
  readonly #listLengthMax: number;
  readonly #list: number[] = [];
  #isAscending = true;
  #words: Int32Array | undefined = undefined;
  /** The first set that was added. It is the result if nothing else is. */
  #first = DocumentSet.EMPTY;

  constructor(end: number) {
    this.#end = end;
    this.#listLengthMax = Math.max(
      LIST_LENGTH_MIN,
      Math.min(LIST_LENGTH_MAX, Math.floor(end / LIST_SPARSENESS)),
    );
  }

  get bytes(): number {
    return this.#first.bytes + LISTED_BYTES * this.#list.length + (this.#words?.byteLength ?? 0);
  }

  add(document: number): void {
    if (document >= this.#end) return;
    if (this.#words !== undefined) {
      this.#words[document >>> 5]! |= 1 << document;
      return;
    }
    const list = this.#list;
    if (list.length > 0 && list[list.length - 1]! >= document) this.#isAscending = false;
    if (list.push(document) > this.#listLengthMax) this.#toWords();
  }

  addAll(set: DocumentSet): void {
    const within = set.end <= this.#end ? set : set.and(new DocumentSet(this.#end));
    if (this.#first.count === 0) this.#first = within;
    else this.#merge(within);
  }

  #merge(set: DocumentSet): void {
    if (set.list !== undefined) {
      for (const document of set.list) this.add(document);
      return;
    }
    const words = this.#toWords();
    const added = set.toWords();
    for (let at = 0; at < added.length; at++) words[at]! |= added[at]!;
  }

  #toWords(): Int32Array {
    this.#words ??= new DocumentSet(this.#end, this.#list).toWords();
    return this.#words;
  }

  /** Nothing may be added afterwards. */
  build(): DocumentSet {
    const list = this.#list;
    if (this.#words === undefined && list.length === 0) return this.#first;
    this.#merge(this.#first);
    if (this.#words !== undefined) return new DocumentSet(this.#end, undefined, this.#words);
    if (this.#isAscending) return new DocumentSet(this.#end, list);
    return new DocumentSet(
      this.#end,
      list.sort(ascending).filter((document, at) => at === 0 || document !== list[at - 1]),
    );
  }
}
