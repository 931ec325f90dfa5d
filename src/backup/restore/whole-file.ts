/** A file that gets its name only when all of it is durable. So a restore that continues trusts every file that it finds by name. */
import type { File, FileSystem } from "../../base/disk/file-system.ts";

export const UNFINISHED_SUFFIX = ".new";

export class WholeFile {
  readonly #fileSystem: FileSystem;
  readonly #path: string;
  readonly #file: File;
  #isOpen = true;
  bytes = 0;

  constructor(fileSystem: FileSystem, path: string) {
    this.#fileSystem = fileSystem;
    this.#path = path;
    this.#file = fileSystem.open(`${path}${UNFINISHED_SUFFIX}`, "create");
  }

  append(bytes: Uint8Array): void {
    this.#file.write(bytes, this.bytes);
    this.bytes += bytes.length;
  }

  /** The name is durable after a sync of the directory. */
  async finish(): Promise<void> {
    await this.#file.syncAsync().finally(() => this.close());
    this.#fileSystem.rename(`${this.#path}${UNFINISHED_SUFFIX}`, this.#path);
  }

  /** Does nothing after finish(). */
  close(): void {
    if (this.#isOpen) this.#file.close();
    this.#isOpen = false;
  }
}

export async function writeWhole(
  fileSystem: FileSystem,
  path: string,
  bytes: Uint8Array,
): Promise<void> {
  const file = new WholeFile(fileSystem, path);
  try {
    file.append(bytes);
    await file.finish();
  } finally {
    file.close();
  }
}
