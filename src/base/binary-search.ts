/** Binary searches. Hot paths with other kinds of arrays keep a loop of their own, which the compiler can specialize. */

/** Returns the first index below `end` for which `isBefore` is false, or `end`. REQUIRES: it is false for all later ones, too. */
export const firstNotBefore = (end: number, isBefore: (index: number) => boolean): number => {
  let low = 0;
  for (let high = end; low < high;) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
};

/** Returns the index of the first of `count` ascending values that is at least `value`, or `count`. */
export const lowerBound = (values: Float64Array, count: number, value: number): number => {
  let low = 0;
  for (let high = count; low < high;) {
    const middle = (low + high) >>> 1;
    if (values[middle]! < value) low = middle + 1;
    else high = middle;
  }
  return low;
};
