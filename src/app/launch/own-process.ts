/** The parts of this process that the server and the tools both need: its name, its stop signals and its randomness. */
import type { Clock } from "../../base/clock.ts";

export const EXIT_FAILURE = 1;
/** The program's name in help and hints. The script that starts it sets DKV_COMMAND. */
export const COMMAND = process.env["DKV_COMMAND"] ?? "dkv";
/** A service manager may signal the whole process group, so one request to stop arrives twice. */
const SECOND_SIGNAL_AFTER_MS = 500;

/**
 * Calls `stop` at the first SIGTERM or SIGINT; a later one ends the process at once.
 * Returns a function that requests the stop without a signal.
 */
export function onStopRequest(clock: Clock, stop: (signal?: string) => void): () => void {
  let sinceMs = 0;
  const request = (signal?: string): void => {
    if (sinceMs === 0) {
      sinceMs = clock.monotonicMs();
      stop(signal);
    } else if (clock.monotonicMs() - sinceMs > SECOND_SIGNAL_AFTER_MS) process.exit(EXIT_FAILURE);
  };
  process.on("SIGTERM", request);
  process.on("SIGINT", request);
  return request;
}

export const randomBytes = (bytes: number) => crypto.getRandomValues(new Uint8Array(bytes));
