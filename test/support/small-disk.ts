/**
 * A preload that gives a server a small disk without a mount: its free space is the number in the file `<dir>.capacity`, less the
 * size of its directory. Writes beyond that do not fail.
 */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";

const directory = process.argv[process.argv.indexOf("--dir") + 1]!;

function measureFreeBytes(): number {
  let freeBytes = Number(readFileSync(`${directory}.capacity`, "utf8"));
  for (const name of readdirSync(directory, { recursive: true }))
    freeBytes -= statSync(`${directory}/${name}`, { throwIfNoEntry: false })?.size ?? 0;
  return Math.max(0, freeBytes);
}

// The child process of an export inherits the preload.
if (process.argv.includes("--dir")) DiskFileSystem.prototype.freeBytes = measureFreeBytes;
