/** Waits with a deadline: for an event, or by polling for a state that has no event. */

const PAUSE_MS_MIN = 20;
const PAUSE_MS_MAX = 500;
/** A poll may open connections or start a tool. So by default the pause after it grows with the wait, by this share. */
const PAUSE_SHARE = 0.1;

export type Condition = () => boolean | Promise<boolean>;

/** Resolves with false if `event` takes longer than `msMax`. Rejects if `event` rejects in time. */
export async function happensWithin(msMax: number, event: Promise<unknown>): Promise<boolean> {
  const late = Promise.withResolvers<boolean>();
  const timer = setTimeout(late.resolve, msMax, false);
  return await Promise.race([event.then(() => true), late.promise]).finally(() =>
    clearTimeout(timer),
  );
}

/** Polls until `isDone`. Resolves with false if that takes longer than `msMax`. */
export async function holdsWithin(
  msMax: number,
  isDone: Condition,
  pauseMs?: number,
): Promise<boolean> {
  const startMs = performance.now();
  while (!(await isDone())) {
    const waitedMs = performance.now() - startMs;
    if (waitedMs > msMax) return false;
    await Bun.sleep(pauseMs ?? Math.min(PAUSE_MS_MAX, PAUSE_MS_MIN + waitedMs * PAUSE_SHARE));
  }
  return true;
}

/** Returns a function that polls until `isDone`. After `msMax` it throws, with `what` and the text of `describe`. */
export function makeUntil(msMax: number, pauseMs?: number) {
  return async (what: string, isDone: Condition, describe = () => ""): Promise<void> => {
    if (!(await holdsWithin(msMax, isDone, pauseMs)))
      throw new Error(`not in time: ${what}\n${describe()}`);
  };
}
