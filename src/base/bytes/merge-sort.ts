/** A stable sort of indexes. It takes one comparison an element if they are in order already. */
import { countWork } from "../progress.ts";

/** Sorts `indexes` in place. */
export function mergeSort(indexes: Uint32Array, compare: (a: number, b: number) => number): void {
  const { length } = indexes;
  const left = new Uint32Array(length);
  const merge = (low: number, middle: number, high: number): void => {
    countWork(high - low);
    for (let at = low; at < middle; at++) left[at] = indexes[at]!;
    for (let out = low, a = low, b = middle; a < middle; out++) {
      const isLeft = b === high || compare(left[a]!, indexes[b]!) <= 0;
      indexes[out] = isLeft ? left[a++]! : indexes[b++]!;
    }
  };
  for (let width = 1; width < length; width *= 2) {
    for (let middle = width; middle < length; middle += 2 * width) {
      if (compare(indexes[middle - 1]!, indexes[middle]!) <= 0) continue;
      merge(middle - width, middle, Math.min(length, middle + width));
    }
  }
}
