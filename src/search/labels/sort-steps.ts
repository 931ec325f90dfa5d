/** A merge sort that lets other work run in between. */
import type { Steps } from "../../store/jobs/job.ts";

const STEP_ITEMS = 512;

/** Returns a new array, in the ascending order of `rankOf`. */
export function* sortedInSteps<T>(
  items: readonly T[],
  rankOf: (item: T) => string | number,
): Steps<T[]> {
  if (items.length <= STEP_ITEMS) {
    yield;
    return items.toSorted((one, other) => (rankOf(one) < rankOf(other) ? -1 : 1));
  }
  const middle = items.length >>> 1;
  const left = yield* sortedInSteps(items.slice(0, middle), rankOf);
  const right = yield* sortedInSteps(items.slice(middle), rankOf);
  const sorted: T[] = [];
  let l = 0;
  let r = 0;
  while (l < left.length && r < right.length) {
    const next = rankOf(right[r]!) < rankOf(left[l]!) ? right[r++]! : left[l++]!;
    if (sorted.push(next) % STEP_ITEMS === 0) yield;
  }
  return sorted.concat(left.slice(l), right.slice(r));
}
