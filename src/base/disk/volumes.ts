/** Tells whether a path can be renamed together with its parent's other entries. */
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";

/** Returns true for a link or a mount point. A bind mount may have its parent's device, so this reads the list of mounts. */
export function isOtherVolume(path: string): boolean {
  const own = fs.lstatSync(path, { throwIfNoEntry: false });
  if (own === undefined || own.isSymbolicLink()) return own !== undefined;
  const point = join(fs.realpathSync(dirname(path)), basename(path)).replaceAll(" ", "\\040");
  const mounts = fs.readFileSync("/proc/self/mountinfo", "utf8").split("\n");
  return mounts.some((line) => line.split(" ")[4] === point);
}
