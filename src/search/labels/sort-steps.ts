/** A merge sort that lets other work run in between. */
import type { Steps } from "../../store/jobs/job.ts";

const STEP_ITEMS = 512;
const STEP_TEXTS = 2048;
const BLOCK_ITEMS = 32;

/** Returns a new array, in the ascending order of `rankOf`. */
export function sortedInSteps<T>(
  items: readonly T[],
  rankOf: (item: T) => string | number,
): Steps<T[]> {
  const isBefore = (one: T, other: T) => rankOf(one) < rankOf(other);
  return mergeSort(items, isBefore, (one, other) => (isBefore(one, other) ? -1 : 1));
}

const isTextBefore = (one: string, other: string): boolean => one < other;

/** As sortedInSteps(). The runtime sorts texts faster without a function (`bench labels`). */
export function sortedTexts(texts: readonly string[]): Steps<string[]> {
  return mergeSort(texts, isTextBefore, undefined);
}

function* mergeSort<T>(
  items: readonly T[],
  isBefore: (one: T, other: T) => boolean,
  compare: ((one: T, other: T) => number) | undefined,
): Steps<T[]> {
  const pieceItems = compare === undefined ? STEP_TEXTS : STEP_ITEMS;
  let runs = new Array<T>(items.length);
  /** A run lasts as long as the sorted pieces continue each other. */
  let starts: number[] = [];
  for (let at = 0; at < items.length; at += pieceItems, yield) {
    const piece = items.slice(at, at + pieceItems);
    if (!isSorted(piece, isBefore)) piece.sort(compare);
    if (at === 0 || isBefore(piece[0]!, runs[at - 1]!)) starts.push(at);
    for (let index = 0; index < piece.length; index++) runs[at + index] = piece[index]!;
  }
  for (let merged = new Array<T>(items.length); starts.length > 1;) {
    for (let at = 0; at < starts.length; at += 2) {
      const merge = new RunMerge(runs, starts[at]!, starts[at + 1], starts[at + 2]);
      while (merge.moveSome(merged, isBefore)) yield;
    }
    starts = starts.filter((_, at) => at % 2 === 0);
    [runs, merged] = [merged, runs];
  }
  return runs;
}

function isSorted<T>(items: readonly T[], isBefore: (one: T, other: T) => boolean): boolean {
  for (let at = 1; at < items.length; at++) if (isBefore(items[at]!, items[at - 1]!)) return false;
  return true;
}

/** Merges two neighbouring runs into the same places of another array. */
class RunMerge<T> {
  readonly #runs: readonly T[];
  readonly #middle: number;
  readonly #end: number;
  #left: number;
  #right: number;

  constructor(runs: readonly T[], start: number, middle = runs.length, end = runs.length) {
    this.#runs = runs;
    this.#left = start;
    this.#right = this.#middle = middle;
    this.#end = end;
  }

  /** Returns false if no item was left. */
  moveSome(into: T[], isBefore: (one: T, other: T) => boolean): boolean {
    const first = this.#place;
    const end = Math.min(this.#end, first + STEP_ITEMS);
    while (this.#place < end) this.#moveBlock(into, isBefore);
    return first < this.#end;
  }

  get #place(): number {
    return this.#left + this.#right - this.#middle;
  }

  /** Keys mostly come in long ascending stretches. One comparison then decides a whole block (`bench labels`). */
  #moveBlock(into: T[], isBefore: (one: T, other: T) => boolean): void {
    const runs = this.#runs;
    const leftEnd = this.#left + BLOCK_ITEMS;
    const rightEnd = this.#right + BLOCK_ITEMS;
    const hasBlocks = leftEnd <= this.#middle && rightEnd <= this.#end;
    const isLeft = hasBlocks && !isBefore(runs[this.#right]!, runs[leftEnd - 1]!);
    const isRight = hasBlocks && !isLeft && isBefore(runs[rightEnd - 1]!, runs[this.#left]!);
    for (let at = this.#place, end = Math.min(this.#end, at + BLOCK_ITEMS); at < end; at++) {
      const isRightNext =
        isRight ||
        this.#left === this.#middle ||
        (!isLeft && this.#right < this.#end && isBefore(runs[this.#right]!, runs[this.#left]!));
      into[at] = runs[isRightNext ? this.#right++ : this.#left++]!;
    }
  }
}
