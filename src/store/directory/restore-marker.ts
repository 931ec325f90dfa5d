/**
 * The files that tell whether a directory's data came from a backup (backup/restore). Both have one line of JSON (restore-directory.ts).
 *
 *     RESTORING   a restore has begun: the directory has only a part of the data, and must not be served
 *     RESTORED    the same file, renamed when all data was durable
 *
 * A version that does not know RESTORING refuses the directory as well, since a restore writes tables/CURRENT first and IDENTITY last.
 */

import type { FileSystem } from "../../base/disk/file-system.ts";
import { StartupError } from "../../base/errors.ts";

export const RESTORING_FILE = "RESTORING";
export const RESTORED_FILE = "RESTORED";
/** Names the replica set that the directory was restored for. cluster/formation/restored-set.ts has its format. */
export const RESTORED_SET_FILE = "RESTORED_SET";

/** Throws StartupError if a restore into the directory has not finished. */
export function refuseUnfinishedRestore(fileSystem: FileSystem, directory: string): void {
  if (!fileSystem.exists(`${directory}/${RESTORING_FILE}`)) return;
  throw new StartupError(
    `${directory} has only a part of a backup: run the same dkv restore again, which continues there. To give that restore up, empty the directory`,
  );
}
