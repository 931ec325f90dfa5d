/** A process that takes all of its descriptors, and prints what DiskFileSystem does then. Its argument is an empty directory. */
import { closeSync, openSync } from "node:fs";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";

const directory = process.argv[2]!;
const disk = new DiskFileSystem();
const sockets: number[] = [];

/** Repeats `action` until it throws, and returns the name of the error. */
function exhaust(action: () => void): string {
  try {
    for (;;) action();
  } catch (error) {
    return (error as Error).name;
  }
}

exhaust(() => sockets.push(openSync("/dev/null", "r")));
disk.open(`${directory}/first`, "create");
disk.syncDirectory(directory);
const names = disk.list(directory);
const refusal = exhaust(() => disk.open(`${directory}/second`, "create"));
disk.remove(`${directory}/first`);
const sync = disk.syncDirectoryAsync(directory);
await Bun.sleep(10);
const syncWithout = Bun.peek.status(sync);
for (const descriptor of sockets) closeSync(descriptor);
await sync;
process.stdout.write(JSON.stringify({ names, refusal, syncWithout, left: disk.list(directory) }));
