/**
 * Some thousand elements of a job, by index. One block has their names and values, and another a row for each:
 *
 *     order (8)   score (8)   where the name begins (4), where the value begins (4), where it ends (4)   unused (4)
 */
import { compareLongBytes, copyFewBytes } from "../../base/bytes/bytes.ts";
import { countWork } from "../../base/progress.ts";
import { compareIntegers } from "../../base/text/integer.ts";
import { NO_BYTES } from "../types/collections/page.ts";
import { JobElement } from "./element.ts";
import { BLOCK_BYTES, type Job } from "./job.ts";

const ROW_BYTES = 32;
const ROW_NUMBERS = 4;
const ROW_WORDS = 8;
const NAME_WORD = 4;
const NO_NUMBERS: Float64Array = new Float64Array(0);
const NO_WORDS: Uint32Array = new Uint32Array(0);

export class ElementTable {
  readonly #job: Job;
  #bytes = NO_BYTES;
  #rows = NO_BYTES;
  /** Two views of the rows. */
  #numbers = NO_NUMBERS;
  #words = NO_WORDS;
  readonly #shown = new JobElement();
  count = 0;
  /** Bytes of all names and values. */
  byteLength = 0;

  constructor(job: Job) {
    this.#job = job;
  }

  add(element: JobElement): void {
    const { from, to, valueFrom, valueTo } = element;
    const start = this.byteLength;
    const nameEnd = (start + to - from) >>> 0;
    const end = (nameEnd + valueTo - valueFrom) >>> 0;
    const index = this.count++;
    if (end > this.#bytes.length) this.#bytes = this.#job.grow(this.#bytes, end);
    if (index * ROW_BYTES === this.#rows.length) this.#addRows();
    countWork(1);
    copyFewBytes(element.bytes, from, to, this.#bytes, start);
    if (end > nameEnd) copyFewBytes(element.valueBytes, valueFrom, valueTo, this.#bytes, nameEnd);
    this.setOrder(index, element.order);
    this.setScore(index, element.score);
    const words = this.#words;
    const word = index * ROW_WORDS + NAME_WORD;
    words[word] = start;
    words[word + 1] = nameEnd;
    words[word + 2] = end;
    this.byteLength = end;
  }

  #addRows(): void {
    this.#rows = this.#job.grow(this.#rows, Math.max(BLOCK_BYTES, this.count * ROW_BYTES));
    const { buffer, byteOffset, length } = this.#rows;
    this.#numbers = new Float64Array(buffer, byteOffset, length >>> 3);
    this.#words = new Uint32Array(buffer, byteOffset, length >>> 2);
  }

  orderAt(index: number): number {
    return this.#numbers[index * ROW_NUMBERS]!;
  }

  setOrder(index: number, order: number): void {
    this.#numbers[index * ROW_NUMBERS] = order;
  }

  scoreAt(index: number): number {
    return this.#numbers[index * ROW_NUMBERS + 1]!;
  }

  setScore(index: number, score: number): void {
    this.#numbers[index * ROW_NUMBERS + 1] = score;
  }

  /** The result is valid until the next call. */
  show(index: number): JobElement {
    const words = this.#words;
    const word = index * ROW_WORDS + NAME_WORD;
    const shown = this.#shown;
    countWork(1);
    shown.order = this.orderAt(index);
    shown.score = this.scoreAt(index);
    return shown
      .setName(this.#bytes, words[word]!, words[word + 1]!)
      .setValue(this.#bytes, words[word + 1]!, words[word + 2]!);
  }

  visit(visit: (element: JobElement) => void): void {
    for (let index = 0; index < this.count; index++) visit(this.show(index));
  }

  /** As JobElement.compare(). */
  compare(a: number, b: number): number {
    const order = this.orderAt(a);
    const other = this.orderAt(b);
    if (order !== other) return order < other ? -1 : 1;
    const aWord = a * ROW_WORDS + NAME_WORD;
    const bWord = b * ROW_WORDS + NAME_WORD;
    return this.#compareStrings(aWord, bWord) || this.#compareStrings(aWord + 1, bWord + 1);
  }

  /** Compares two members of a sorted set. */
  compareScored(a: number, b: number): number {
    const score = this.scoreAt(a);
    const other = this.scoreAt(b);
    if (score !== other) return score < other ? -1 : 1;
    return this.#compareStrings(a * ROW_WORDS + NAME_WORD, b * ROW_WORDS + NAME_WORD);
  }

  /** Compares two names that are integers. */
  compareIntegers(a: number, b: number): number {
    const words = this.#words;
    const one = a * ROW_WORDS + NAME_WORD;
    const other = b * ROW_WORDS + NAME_WORD;
    return compareIntegers(
      this.#bytes,
      words[one]!,
      words[one + 1]!,
      this.#bytes,
      words[other]!,
      words[other + 1]!,
    );
  }

  /** Compares the names or values whose starts are in two words. */
  #compareStrings(a: number, b: number): number {
    const words = this.#words;
    const aBytes = words[a + 1]! - words[a]!;
    const bBytes = words[b + 1]! - words[b]!;
    const common = Math.min(aBytes, bBytes);
    return (
      compareLongBytes(this.#bytes, words[a]!, this.#bytes, words[b]!, common) || aBytes - bBytes
    );
  }

  /** Removes all elements, and keeps the memory. */
  clear(): void {
    this.count = this.byteLength = 0;
  }

  /** Removes all elements, and gives the memory back. */
  discard(): void {
    this.clear();
    this.#job.giveBlock(this.#bytes);
    this.#job.giveBlock(this.#rows);
    this.#bytes = this.#rows = NO_BYTES;
  }
}
