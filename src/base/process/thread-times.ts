/** How the kernel has scheduled this thread. The file has both times in nanoseconds, on one line. */
import { existsSync, openSync, readSync } from "node:fs";

export interface ThreadTimes {
  readonly runningMs: number;
  /** Ready to run, but without a core. */
  readonly queuedMs: number;
}

const SCHEDSTAT = "/proc/thread-self/schedstat";
const line = Buffer.alloc(64);
let file: number | undefined;

/** Returns a function that reads the times in a few microseconds; undefined if the system does not have them. */
export function openThreadTimes(): (() => ThreadTimes) | undefined {
  if (!existsSync(SCHEDSTAT)) return undefined;
  file ??= openSync(SCHEDSTAT, "r");
  // A kernel that does not count shows zeros.
  return read().runningMs > 0 ? read : undefined;
}

function read(): ThreadTimes {
  const length = readSync(file!, line, 0, line.length, 0);
  const [running, queued] = line.toString("latin1", 0, length).split(" ");
  return { runningMs: Number(running) / 1e6, queuedMs: Number(queued) / 1e6 };
}
