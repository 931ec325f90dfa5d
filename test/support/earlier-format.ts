/** Lets a test write a log of an earlier format. */
import type { Log } from "../../src/wal/log.ts";

/**
 * Keeps the log at its format until the result is called, as dkv 0.14.0 keeps one that is not finalized. raiseFormat() still works.
 * The caller writes only records of that format.
 */
export function keepFormat({ room }: Pick<Log, "room">): () => void {
  // The log raises itself within an attempt. Its other attempts matter only on a full disk.
  room.attempt = () => true;
  return () => void Reflect.deleteProperty(room, "attempt");
}
