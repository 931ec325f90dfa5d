/** Runs requests to a store side by side, since most of their time is the way there and back. */

/** A plan reads so many replica sets at a time. */
export const SETS_AT_ONCE = 32;

/** Like sideBySide(), and returns the results in the order of the items. */
export async function mapSideBySide<T, Result>(
  items: readonly T[],
  count: number,
  action: (item: T) => Promise<Result>,
): Promise<Result[]> {
  const results = new Array<Result>(items.length);
  await sideBySide(items.entries(), count, async ([at, item]) => {
    results[at] = await action(item);
  });
  return results;
}

/** Calls `action` for each item, at most `count` at a time. After a failure it begins no more, and throws once all have ended. */
export async function sideBySide<T>(
  items: Iterable<T> | AsyncIterable<T>,
  count: number,
  action: (item: T) => Promise<void>,
): Promise<void> {
  const running = new Set<Promise<void>>();
  const failures: unknown[] = [];
  try {
    for await (const item of items) {
      if (failures.length > 0) break;
      const call: Promise<void> = action(item)
        .catch((error: unknown) => {
          failures.push(error);
        })
        .finally(() => running.delete(call));
      running.add(call);
      if (running.size >= count) await Promise.race(running);
    }
  } finally {
    await Promise.all(running);
  }
  if (failures.length > 0) throw failures[0];
}
