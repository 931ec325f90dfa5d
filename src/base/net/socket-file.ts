/** The file of a Unix socket: what is left of an earlier process goes, and its mode says who may connect. */
import * as fs from "node:fs";

/** Removes the socket of a process that was killed. Throws when something else is there. */
export function removeOldSocket(path: string): void {
  const found = fs.lstatSync(path, { throwIfNoEntry: false });
  if (found === undefined) return;
  if (!found.isSocket()) throw new Error("there is a file that is no socket");
  fs.unlinkSync(path);
}

/** `mode` 0 leaves what the process's umask gives. */
export function setSocketMode(path: string, mode: number): void {
  if (mode !== 0) fs.chmodSync(path, mode);
}
