/** A column together with the place in the trees that its values come from. A value that is not known is read there. */
import type { SearchIndex } from "../index/search-index.ts";
import { CHUNK_DOCUMENTS, CHUNK_SHIFT, type Column, NumberColumn } from "./columns.ts";

/** One step reads so many values from the trees. */
export const STEP_READS = 64;
/** The rest of a chunk is read in the background once queries have needed so many of its values. */
const WANTED_MIN = 16;
const WARM_SHARE = 0.9;

export class ReadColumn<Value, Known extends Column<Value>> {
  readonly known: Known;
  readonly #index: SearchIndex;
  readonly #read: (document: number) => Value;
  /** For each chunk that is being filled, its next document. */
  readonly #wanted = new Map<number, number>();

  /** `read` is called with the index open, also for free numbers. */
  constructor(index: SearchIndex, known: Known, read: (document: number) => Value) {
    this.#index = index;
    this.known = known;
    this.#read = read;
  }

  /** Whether nearly all values are known. */
  get isWarm(): boolean {
    return this.known.knownCount >= WARM_SHARE * this.#index.root.count;
  }

  /** For use within a step. It may select other keys. */
  get(document: number): Value {
    const known = this.known.get(document);
    if (known !== undefined) return known;
    const value = this.#load(document);
    const chunk = document >>> CHUNK_SHIFT;
    if (this.known.knownIn(chunk) % WANTED_MIN === 0) this.fillLater(chunk);
    return value;
  }

  #load(document: number): Value {
    this.#index.open();
    const value = this.#read(document);
    this.known.put(document, value);
    return value;
  }

  /** Whether all values of the chunk are known. */
  isWhole(chunk: number): boolean {
    return this.known.knownIn(chunk) === this.#endOf(chunk) - (chunk << CHUNK_SHIFT);
  }

  #endOf(chunk: number): number {
    return Math.min(this.#index.root.numbersGiven, (chunk + 1) * CHUNK_DOCUMENTS);
  }

  fillLater(chunk: number): void {
    if (!this.#wanted.has(chunk)) this.#wanted.set(chunk, chunk << CHUNK_SHIFT);
    this.#index.cacheHost.fillLater(this.#fillSome);
  }

  fillAllLater(): void {
    for (let chunk = 0; chunk << CHUNK_SHIFT < this.#index.root.numbersGiven; chunk++)
      if (!this.isWhole(chunk)) this.fillLater(chunk);
  }

  readonly #fillSome = (): boolean => {
    const [first] = this.#wanted;
    if (first === undefined) return false;
    let [chunk, document] = first;
    this.#index.open();
    const end = this.#endOf(chunk);
    for (let reads = 0; document < end && reads < STEP_READS; document++) {
      if (this.known.has(document)) continue;
      this.#load(document);
      reads++;
    }
    if (this.known.knownIn(chunk) < 0) this.#wanted.clear();
    else if (document < end) this.#wanted.set(chunk, document);
    else this.#wanted.delete(chunk);
    return true;
  };
}

export class ReadNumbers extends ReadColumn<number, NumberColumn> {
  constructor(index: SearchIndex, read: (document: number) => number) {
    super(index, new NumberColumn(index.cacheHost), read);
  }

  /** Gets the values of the first `count` ascending documents, or of as many as one step can read. Returns their number. */
  getSome(documents: Int32Array, count: number, into: Float64Array): number {
    let at = this.known.copy(documents, 0, count, into);
    for (let reads = 0; at < count && reads < STEP_READS; reads++) {
      into[at] = this.get(documents[at]!);
      at = this.known.copy(documents, at + 1, count, into);
    }
    return at;
  }
}
