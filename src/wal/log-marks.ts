/**
 * Marks: empty files beside the log. They tell the next start a fact that no frame has, and need no block of the disk.
 *
 *     COMMITTED-<index>   Frames up to there are committed. A replica that has taken older tables has more of them than fit its
 *                         memory, and may flush only committed ones.
 *     SYNCED-<index>      A standalone server has stopped in order after that frame. So a bad last frame is damage, and no torn write.
 *
 * A start removes all marks, durably, after it has read the log and before that can change.
 */
import type { FileSystem } from "../base/disk/file-system.ts";
import { CorruptionError, DiskFullError } from "../base/errors.ts";

type LogMark = "COMMITTED" | "SYNCED";
const NAME = /^(COMMITTED|SYNCED)-(\d{1,15})$/;

export function logMarkName(mark: LogMark, index: number): string {
  return `${mark}-${index}`;
}

export function isLogMark(name: string): boolean {
  return NAME.test(name);
}

/** Returns the index of the mark among a directory's `names`; 0 if there is none. */
export function markedIndex(names: readonly string[], mark: LogMark): number {
  const found = names.map((name) => NAME.exec(name)).filter((parts) => parts?.[1] === mark);
  return Math.max(0, ...found.map((parts) => Number(parts![2])));
}

/** REQUIRES: the log is closed, and synced up to `index`. */
export function markSynced(fileSystem: FileSystem, directory: string, index: number): void {
  try {
    fileSystem.open(`${directory}/${logMarkName("SYNCED", index)}`, "create").close();
    fileSystem.syncDirectory(directory);
  } catch (error) {
    // Without the mark, the next start is like one after a crash.
    if (!(error instanceof DiskFullError)) throw error;
  }
}

/** Throws CorruptionError if the log had frames after `lastIndex` at an orderly stop. */
export function requireSynced(fileSystem: FileSystem, directory: string, lastIndex: number): void {
  const index = markedIndex(fileSystem.list(directory), "SYNCED");
  if (lastIndex >= index) return;
  throw new CorruptionError(
    `frame ${lastIndex + 1} of the log is damaged or missing, though the server stopped in order after frame ${index}. Restore a backup, or remove this file to start without these writes`,
    { path: `${directory}/${logMarkName("SYNCED", index)}` },
  );
}

export function removeLogMarks(fileSystem: FileSystem, directory: string): void {
  const names = fileSystem.list(directory).filter(isLogMark);
  for (const name of names) fileSystem.remove(`${directory}/${name}`);
  if (names.length > 0) fileSystem.syncDirectory(directory);
}
