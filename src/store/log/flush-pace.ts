/**
 * The rate at which writers may fill the log while segments fill faster than they are flushed. Without it all writers would stop
 * at once until the flush ends.
 *
 *     rate = free bytes of the arenas / time that the flush still needs
 *
 * The time follows from the flush's own progress, and includes a margin. A flush that is late lowers the rate further, so that
 * some room is always left.
 */

/** Writers are slowed only if at most this share of the arenas is free. */
const FREE_SHARE = 1 / 3;
/** Shares of a flush's time that are assumed for sorting, and for writing records. The rest is for syncs and the margin. */
const SORT_SHARE = 0.2;
const WRITE_SHARE = 0.6;

/** Returns bytes a millisecond, or Infinity. `progress`: the share of its records that the flush has written in `elapsedMs`. */
export function rateDuringFlush(
  freeBytes: number,
  poolBytes: number,
  elapsedMs: number,
  progress: number,
): number {
  if (freeBytes > poolBytes * FREE_SHARE || elapsedMs <= 0) return Number.POSITIVE_INFINITY;
  const done = SORT_SHARE + WRITE_SHARE * progress;
  return freeBytes / ((elapsedMs * (1 - done)) / done);
}
