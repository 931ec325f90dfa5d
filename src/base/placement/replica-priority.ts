/** The order in which nodes become the writer. As in Redis Sentinel, the lowest `replica-priority` comes first, and 0 last. */

export const DEFAULT_PRIORITY = 100;
/** A node with this priority is the writer only while no other member can be. */
export const LAST_RESORT = 0;

/** Returns a negative number if priority `a` comes before `b`, and 0 if they are equal. */
export function comparePriorities(a = DEFAULT_PRIORITY, b = DEFAULT_PRIORITY): number {
  return Number(a === LAST_RESORT) - Number(b === LAST_RESORT) || a - b;
}
