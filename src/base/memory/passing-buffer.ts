/**
 * Buffers that are garbage soon, but have no owner that could free them: copies of long elements. The memory guard looks only
 * between turns, and one command can make hundreds of megabytes of them.
 */
import { collectYoung } from "./garbage-collector.ts";

/** So many bytes within one turn are followed by a young collection, which takes one to five milliseconds. */
const TURN_BYTES_MAX = 16 << 20;
const COUNTED_BYTES_MIN = 4096;

/** So many bytes, in any turns, are followed by a look of the watcher. */
const WATCHED_BYTES = 2 << 20;

let turnBytes = 0;
let unwatchedBytes = 0;
let watcher: (() => void) | undefined;

/** `look` is called in the middle of commands, and must not move or drop live bytes. */
export function watchPassing(look: (() => void) | undefined): void {
  watcher = look;
  unwatchedBytes = 0;
}

const endTurn = (): void => {
  turnBytes = 0;
};

/** Called every few milliseconds within a long turn. */
export function lookAtPassing(): void {
  watcher?.();
}

/** As Buffer.allocUnsafe(). */
export function allocatePassing(bytes: number): Buffer {
  if (bytes >= COUNTED_BYTES_MIN) notePassing(bytes);
  return Buffer.allocUnsafe(bytes);
}

/** Counts `bytes` of such garbage that other code makes. */
export function notePassing(bytes: number): void {
  if (turnBytes === 0) queueMicrotask(endTurn);
  if (turnBytes > TURN_BYTES_MAX) {
    collectYoung();
    turnBytes = 0;
  }
  turnBytes += bytes;
  unwatchedBytes += bytes;
  if (unwatchedBytes < WATCHED_BYTES) return;
  unwatchedBytes = 0;
  watcher?.();
}
