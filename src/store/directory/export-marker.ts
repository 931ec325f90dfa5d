/**
 * EXPORTED tells an RDB file that a save has written (migration/export/dump-file.ts) from one that Redis or an operator has put there.
 *
 *     <size>:<the last 8 bytes in hexadecimal, which are the checksum>\n      a line for each file
 *     sequence <n>\n                                                          the log's next sequence in the newest one
 *
 * It is written before a file gets its name, and also has the line of the file that this replaces. So it is true after a crash.
 */
import type { FileSystem } from "../../base/disk/file-system.ts";
import { replaceSmallFile } from "../../base/disk/whole-files.ts";
import { EXPORTED_FILE } from "./layout.ts";

const CHECKSUM_BYTES = 8;
const MARKER_BYTES_MAX = 256;

export class ExportMarker {
  readonly #fileSystem: FileSystem;
  readonly #path: string;

  constructor(fileSystem: FileSystem, directory: string) {
    this.#fileSystem = fileSystem;
    this.#path = `${directory}/${EXPORTED_FILE}`;
  }

  /** Whether a save has written this file. REQUIRES: the file exists. */
  names(path: string): boolean {
    return this.#text.split("\n").includes(this.#lineOf(path));
  }

  /** 0 if there has been no save. */
  get sequence(): number {
    return Number(/^sequence (\d+)$/m.exec(this.#text)?.[1] ?? 0);
  }

  get #text(): string {
    return this.#fileSystem.exists(this.#path)
      ? `${this.#endOf(this.#path, MARKER_BYTES_MAX).bytes}`
      : "";
  }

  /** Names these files durably, and no others. */
  write(paths: readonly string[], sequence: number): void {
    const text = paths.map((path) => `${this.#lineOf(path)}\n`).join("");
    replaceSmallFile(this.#fileSystem, this.#path, `${text}sequence ${sequence}\n`);
  }

  #lineOf(path: string): string {
    const { size, bytes } = this.#endOf(path, CHECKSUM_BYTES);
    return `${size}:${bytes.toString("hex")}`;
  }

  #endOf(path: string, bytesMax: number): { size: number; bytes: Buffer } {
    const file = this.#fileSystem.open(path, "read");
    try {
      const size = file.size();
      const bytes = Buffer.alloc(Math.min(size, bytesMax));
      file.read(bytes, size - bytes.length);
      return { size, bytes };
    } finally {
      file.close();
    }
  }
}
