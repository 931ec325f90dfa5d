/**
 * Marks: empty files beside the log. They tell the next start a fact that no frame has, and need no block of the disk.
 *
 *     COMMITTED-<index>   Frames up to there are committed. A replica that has taken older tables has more of them than fit its
 *                         memory, and may flush only committed ones.
 *
 * A start removes all marks, durably, after it has read the log and before that can change.
 */
import type { FileSystem } from "../base/disk/file-system.ts";

type LogMark = "COMMITTED";
const NAME = /^(COMMITTED)-(\d{1,15})$/;

export function logMarkName(mark: LogMark, index: number): string {
  return `${mark}-${index}`;
}

export function isLogMark(name: string): boolean {
  return NAME.test(name);
}

/** Returns the index of the mark among a directory's `names`; 0 if there is none. */
export function markedIndex(names: readonly string[], mark: LogMark): number {
  const found = names.map((name) => NAME.exec(name)).find((parts) => parts?.[1] === mark);
  return Number(found?.[2] ?? 0);
}

export function removeLogMarks(fileSystem: FileSystem, directory: string): void {
  const names = fileSystem.list(directory).filter(isLogMark);
  for (const name of names) fileSystem.remove(`${directory}/${name}`);
  if (names.length > 0) fileSystem.syncDirectory(directory);
}
