/** The file of a Unix socket: what is left of an earlier process goes, and its mode says who may connect. */
import * as fs from "node:fs";

/** Removes the socket of a process that was killed. Throws when something else is there. */
export function removeOldSocket(path: string): void {
  const found = fs.lstatSync(path, { throwIfNoEntry: false });
  if (found === undefined) return;
  if (!found.isSocket()) throw new Error("there is a file that is no socket");
  fs.unlinkSync(path);
}

/** Calls `listen`, which makes the file. No other user can connect before it has its `mode`. 0 leaves what the umask gives. */
export function makeSocketFile<T>(path: string, mode: number, listen: (path: string) => T): T {
  if (mode === 0) return listen(path);
  const before = process.umask(0o077);
  try {
    const listener = listen(path);
    fs.chmodSync(path, mode);
    return listener;
  } finally {
    process.umask(before);
  }
}
