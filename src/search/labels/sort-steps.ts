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
  const runItems = compare === undefined ? STEP_TEXTS : STEP_ITEMS;
  let runs: T[] = [];
  for (let at = 0; at < items.length; at += runItems, yield)
    addRun(runs, items.slice(at, at + runItems), isBefore, compare);
  let merged: T[] = [];
  for (let length = runItems; length < runs.length; length *= 2) {
    for (let start = 0; start < runs.length; start += 2 * length)
      for (const merge = new RunMerge(runs, start, length); merge.moveSome(merged, isBefore); )
        yield;
    [runs, merged] = [merged, runs];
  }
  return runs;
}

function addRun<T>(
  runs: T[],
  run: T[],
  isBefore: (one: T, other: T) => boolean,
  compare: ((one: T, other: T) => number) | undefined,
): void {
  let sortedCount = 1;
  while (sortedCount < run.length && !isBefore(run[sortedCount]!, run[sortedCount - 1]!))
    sortedCount++;
  for (const item of sortedCount < run.length ? run.sort(compare) : run) runs.push(item);
}

/** Merges two neighbouring runs into the same places of another array. */
class RunMerge<T> {
  readonly #runs: readonly T[];
  readonly #middle: number;
  readonly #end: number;
  #left: number;
  #right: number;

  constructor(runs: readonly T[], start: number, length: number) {
    this.#runs = runs;
    this.#left = start;
    this.#right = this.#middle = Math.min(runs.length, start + length);
    this.#end = Math.min(runs.length, start + 2 * length);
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
