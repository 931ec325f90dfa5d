/**
 * Lets the store open a file when the process has no descriptor left (EMFILE), or the system has none (ENFILE). The ports limit
 * their connections, so this is the last resort: the limit was lowered, or other processes have taken the system's files.
 *
 * The event loop cannot wait within a call, so it holds a few descriptors and gives one up. A Worker waits.
 */
import { closeSync, openSync } from "node:fs";

const SPARES_MAX = 16;
export const DESCRIPTOR_RETRY_MS = 50;
/** Ten minutes. */
const WORKER_TRIES_MAX = 12_000;

const spares: number[] = [];

export function lacksDescriptor(error: unknown): boolean {
  const code = (error as NodeJS.ErrnoException | undefined)?.code;
  return code === "EMFILE" || code === "ENFILE";
}

/** Takes the spare descriptors that are missing, as far as there are any. Call it at the start, and after a close. */
export function keepSpares(): void {
  try {
    while (Bun.isMainThread && spares.length < SPARES_MAX) spares.push(openSync("/dev/null", "r"));
  } catch {
    // The next close makes room.
  }
}

/** Runs `action`, which opens one file, again while it lacks a descriptor. Throws its error if none can be had. */
export function withDescriptor<T>(action: () => T): T {
  for (let tries = 1; ; tries++) {
    try {
      return action();
    } catch (error) {
      const canRetry = Bun.isMainThread ? spares.length > 0 : tries < WORKER_TRIES_MAX;
      if (!lacksDescriptor(error) || !canRetry) throw error;
    }
    if (Bun.isMainThread) closeSync(spares.pop()!);
    else Bun.sleepSync(DESCRIPTOR_RETRY_MS);
  }
}
