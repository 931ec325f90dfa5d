/** Reads, writes and measures files in one call. */
import { dirname } from "node:path";
import { CorruptionError, isBadSector } from "../errors.ts";
import type { FileSystem } from "./file-system.ts";

/** Returns the whole of a small file, or its first `bytesMax`. */
export function readSmallFile(
  fileSystem: FileSystem,
  path: string,
  bytesMax = Number.POSITIVE_INFINITY,
): Buffer {
  const file = fileSystem.open(path, "read");
  try {
    const bytes = Buffer.alloc(Math.min(file.size(), bytesMax));
    file.read(bytes, 0);
    return bytes;
  } finally {
    file.close();
  }
}

/** Creates or overwrites a file. Its name is durable only after a sync of its directory. */
export function writeSmallFile(
  fileSystem: FileSystem,
  path: string,
  content: string | Uint8Array,
  durability: "synced" | "unsynced",
): void {
  const file = fileSystem.open(path, "create");
  try {
    file.write(typeof content === "string" ? Buffer.from(content) : content, 0);
    if (durability === "synced") file.sync();
  } finally {
    file.close();
  }
}

/** As writeSmallFile(), with a sync on another thread. */
export async function writeSmallFileAsync(
  fileSystem: FileSystem,
  path: string,
  text: string,
): Promise<void> {
  const file = fileSystem.open(path, "create");
  try {
    file.write(Buffer.from(text), 0);
    await file.syncAsync();
  } finally {
    file.close();
  }
}

/** Writes a file durably. A crash leaves its old content or the new one. */
export function replaceSmallFile(fileSystem: FileSystem, path: string, text: string): void {
  writeSmallFile(fileSystem, `${path}.new`, text, "synced");
  fileSystem.rename(`${path}.new`, path);
  fileSystem.syncDirectory(dirname(path));
}

export function measureFile(fileSystem: FileSystem, path: string): number {
  const file = fileSystem.open(path, "read");
  const bytes = file.size();
  file.close();
  return bytes;
}

/** REQUIRES: the folder has only files. */
export function measureFolder(fileSystem: FileSystem, folder: string): number {
  let bytes = 0;
  for (const name of fileSystem.list(folder)) bytes += measureFile(fileSystem, `${folder}/${name}`);
  return bytes;
}

/** Removes a file that the disk may have lost. */
export function removeIfPresent(fileSystem: FileSystem, path: string): void {
  if (fileSystem.exists(path)) fileSystem.remove(path);
}

/** Returns false if the file is missing, has a bad sector, or has other content on the disk than `text`. */
export function hasContent(fileSystem: FileSystem, path: string, text: string): boolean {
  if (!fileSystem.exists(path)) return false;
  const file = fileSystem.open(path, "read");
  try {
    const bytes = Buffer.alloc(Buffer.byteLength(text) + 1);
    file.dropCached?.();
    return `${bytes.subarray(0, file.read(bytes, 0))}` === text;
  } catch (error) {
    if (isBadSector(error)) return false;
    throw error;
  } finally {
    file.close();
  }
}

/** Returns true if the file exists, and `read` meets corruption or a bad sector in it, past the page cache. */
export function isDamagedFile(fileSystem: FileSystem, path: string, read: () => unknown): boolean {
  if (!fileSystem.exists(path)) return false;
  const file = fileSystem.open(path, "read");
  try {
    file.dropCached?.();
    read();
    return false;
  } catch (error) {
    if (error instanceof CorruptionError || isBadSector(error)) return true;
    throw error;
  } finally {
    file.close();
  }
}
