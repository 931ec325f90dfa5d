/** Reads a file that is part of the program. Such a file is no data, so it does not go through a FileSystem. */
import { readFileSync } from "node:fs";

/** `path` comes from an import with `type: "file"`. */
export function readProgramFile(path: string): Buffer {
  return readFileSync(path);
}
