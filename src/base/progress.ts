/**
 * Counts the work of the event loop's thread, and gives a sign of life after each quota of it. No timer runs within a step, so these
 * signs keep a busy writer's heartbeats going. A thread that hangs counts nothing, and falls silent at once.
 *
 *     lookups, writes, replies, arguments, shared loops ─► countWork() ─► each quota ─► the listeners
 *
 * The unit is one element: a key, a member, an argument, or 64 bytes.
 *
 * Hot: the functions that count.
 */
import { copyBytes } from "./bytes/bytes.ts";

/** Less than a millisecond of usual elements. */
const QUOTA = 256;
/** So much work in one count is done without a further sign, such as by a call of the runtime. */
const PAUSE_ELEMENTS = 1 << 16;
const ELEMENT_BYTES_SHIFT = 6;
const COPIED_BYTES_MAX = 1 << 20;
const QUOTA_BYTES_MASK = (QUOTA << ELEMENT_BYTES_SHIFT) - 4;

/** The work that is left of the quota. */
const left = Int32Array.of(QUOTA);
const listeners = new Set<(willPause: boolean) => void>();

/** `onSign` is called in the middle of commands: it must not touch the store, and must not throw. Returns the function that ends the calls. */
export const watchProgress = (onSign: (willPause: boolean) => void): (() => void) => {
  listeners.add(onSign);
  return () => listeners.delete(onSign);
};

/** Gives a sign of life now. For work of unknown size, such as a step. */
export const showProgress = (): void => {
  const willPause = left[0]! < -PAUSE_ELEMENTS;
  left[0] = QUOTA;
  for (const onSign of listeners) onSign(willPause);
};

export const countWork = (elements: number): void => {
  left[0]! -= elements;
  if (left[0]! <= 0) showProgress();
};

/** Gives a sign of life before a call that may block for long. */
export const announcePause = (): void => countWork(2 * PAUSE_ELEMENTS);

/** For a loop over bytes, which calls it with each offset, or each fourth. */
export const countOffset = (offset: number): void => {
  if ((offset & QUOTA_BYTES_MASK) === QUOTA_BYTES_MASK) showProgress();
};

/** Counts one element of this length. */
export const countBytes = (bytes: number): void => countWork(1 + (bytes >>> ELEMENT_BYTES_SHIFT));

/** Counts each item as it is taken. For loops that are not hot, and those of the runtime, such as `new Set()`. */
export function* counted<T>(items: Iterable<T>): Generator<T> {
  for (const item of items) {
    countWork(1);
    yield item;
  }
}

/** As copyBytes(), for ranges that may be long and do not overlap. New memory costs some milliseconds a megabyte. */
export const copyCounted: typeof copyBytes = (from, start, end, to, toStart) => {
  for (let at = start; at < end; at += COPIED_BYTES_MAX) {
    const until = Math.min(end, at + COPIED_BYTES_MAX);
    copyBytes(from, at, until, to, toStart + at - start);
    countBytes(until - at);
  }
};
