/** Takes the directory of a server's data. A start must never serve an empty directory while the data is elsewhere. */
import { join } from "node:path";
import { DirectoryLock } from "../../base/disk/directory-lock.ts";
import type { DiskFileSystem } from "../../base/disk/file-system.ts";
import { StartupError } from "../../base/errors.ts";
import { finishLeaving } from "../../cluster/operator/leave-set.ts";
import type { Config } from "../../config/config.ts";
import {
  IDENTITY_FILE,
  refuseUnfinishedRestore,
  STORE_FOLDERS,
} from "../../store/directory/layout.ts";

/** Throws StartupError. */
export function takeDirectory(fileSystem: DiskFileSystem, config: Config): DirectoryLock {
  const directory = config.get("dir");
  refuseDataElsewhere(fileSystem, config);
  provideDirectory(fileSystem, config);
  const lock = DirectoryLock.acquire(directory, STORE_FOLDERS);
  // A node of a cluster would join before it opens its store.
  refuseUnfinishedRestore(fileSystem, directory);
  finishLeaving(fileSystem, directory);
  return lock;
}

/** As in Redis, the directory that a file names has to exist: if it is missing, its volume is probably not mounted. */
function provideDirectory(fileSystem: DiskFileSystem, config: Config): void {
  const directory = config.get("dir");
  const origin = config.originOf("dir");
  if (origin?.isInFile === true && !fileSystem.exists(directory))
    throw new StartupError(
      `dir '${directory}' (${origin.place}) does not exist. Mount its volume; or, for a new server, create it: mkdir -p ${directory}`,
    );
  try {
    if (!fileSystem.exists(directory)) fileSystem.makeDirectory(directory);
    if (fileSystem.status(directory).isDirectory) return;
  } catch (cause) {
    throw new StartupError(
      `cannot create dir '${directory}': ${(cause as Error).message}. Make it for this user, or choose another with --dir`,
      { cause },
    );
  }
  throw new StartupError(`dir '${directory}' is a file; it has to be a directory`);
}

/** A container may have several volumes. Only the variable and the flag may choose an empty one while another has data. */
function refuseDataElsewhere(fileSystem: DiskFileSystem, config: Config): void {
  const hasData = (directory: string) => fileSystem.exists(join(directory, IDENTITY_FILE));
  const directory = config.get("dir");
  const source = config.originOf("dir")?.source;
  if (source === "environment" || source === "flags" || hasData(directory)) return;
  const other = config.imageVolumes.find(hasData);
  if (other === undefined) return;
  throw new StartupError(
    `dir is '${directory}', but dkv's data is in '${other}'. Move all files from there to '${directory}', or set DKV_DIR=${other}`,
  );
}
