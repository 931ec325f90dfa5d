/** The operations on the real disk that temporary files need beside those of FileSystem. Failures are thrown as DiskError. */
import * as fs from "node:fs";
import { join } from "node:path";
import { DiskError } from "../errors.ts";

/** Returns the default place for temporary files that may be large. /tmp may be memory, as on Debian 13. */
export function scratchPlace(environment: Readonly<NodeJS.Dict<string>> = process.env): string {
  return environment["TMPDIR"] || "/var/tmp";
}

/** Makes a new directory for this user alone in `parent`. Returns its path. */
export function makeScratchDirectory(parent = scratchPlace()): string {
  try {
    return fs.mkdtempSync(join(parent, "dkv-scratch-"));
  } catch (cause) {
    const message = `cannot create a temporary directory: ${(cause as Error).message}`;
    throw new DiskError(message, { path: parent, cause });
  }
}

/** Removes a directory with all that is in it, if it exists. */
export async function removeTree(path: string): Promise<void> {
  try {
    await fs.promises.rm(path, { recursive: true, force: true, maxRetries: 3 });
  } catch (cause) {
    throw new DiskError(`cannot remove: ${(cause as Error).message}`, { path, cause });
  }
}

/** Gives a file a second name. Returns false if that fails, as it does between two file systems. */
export function tryLink(from: string, to: string): boolean {
  try {
    fs.linkSync(from, to);
    return true;
  } catch {
    return false;
  }
}

/** Whether the path names a directory, a device or anything else that a rename must not replace. */
export function isOtherThanFile(path: string): boolean {
  return fs.existsSync(path) && !fs.lstatSync(path).isFile();
}

/** Gives `to` the permissions of `from`, where the file system has them. */
export function copyPermissions(from: string, to: string): void {
  try {
    fs.chmodSync(to, fs.statSync(from).mode & 0o666);
  } catch {
    // The file stays readable for this user alone.
  }
}
