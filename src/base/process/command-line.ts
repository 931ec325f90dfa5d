/** Removes arguments from the list of processes, which all users of the machine can read. The kernel shows the process's own memory there. */
import { type Pointer, toArrayBuffer } from "bun:ffi";
import { readFileSync } from "node:fs";

/** The position of `arg_start` in /proc/self/stat, counted from the field after the name. `arg_end` follows. See proc_pid_stat(5). */
const ARG_START_FIELD = 45;

/** Overwrites the last `count` arguments. `process.argv` keeps them. REQUIRES: no later call reads /proc/self/cmdline. */
export function hideLastArguments(count: number): void {
  if (process.platform !== "linux") return;
  const stat = readFileSync("/proc/self/stat", "latin1");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const [start = 0, end = 0] = fields.slice(ARG_START_FIELD).map(Number);
  // Some sandboxes report no addresses.
  if (start === 0) return;
  const words = Buffer.from(toArrayBuffer(start as Pointer, 0, end - start));
  let at = words.length - 1;
  for (let left = count; left > 0; left--) at = words.lastIndexOf(0, at - 1);
  words.fill(0, at);
}
