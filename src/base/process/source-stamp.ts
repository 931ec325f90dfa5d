/** A Worker loads its source when it starts. If dkv was updated in place meanwhile, that is the source of another version. */
import { readdir, stat } from "node:fs/promises";
import { workerAddress } from "./own-program.ts";

/** Returns the paths of folders below `src`; none in the file of `npm run build`, which has its Workers inside. */
export function sourceFolders(layers: readonly string[]): string[] {
  if (Bun.isStandaloneExecutable) return [];
  return layers.map((layer) => Bun.fileURLToPath(workerAddress(layer)));
}

/** Returns a text that changes with any file below `folders`. A missing folder counts as empty. */
async function stampOf(folders: readonly string[]): Promise<string> {
  const stamps = folders.map(async (folder) => {
    const names = await readdir(folder, { recursive: true }).catch(() => []);
    const files = await Promise.all(
      names.sort().map((name) => stat(`${folder}/${name}`).catch(() => undefined)),
    );
    return files.map((file) => file?.isFile() && [file.ino, file.size, file.mtimeMs]);
  });
  return JSON.stringify(await Promise.all(stamps));
}

/** Returns a function that rejects if a file below `folders` has changed by then. */
export async function watchSource(folders: readonly string[]): Promise<() => Promise<void>> {
  const stamp = await stampOf(folders);
  return async () => {
    if ((await stampOf(folders)) !== stamp)
      throw new Error("the files of dkv have changed since its start: restart it");
  };
}

/** Returns a function that calls `start`, and rejects if a file below `folders` has changed by then. */
export async function fromSameSource<Argument, Started extends { close(): Promise<void> }>(
  folders: readonly string[],
  start: (argument: Argument) => Promise<Started>,
): Promise<(argument: Argument) => Promise<Started>> {
  const requireSame = await watchSource(folders);
  return async (argument) => {
    const started = await start(argument);
    try {
      await requireSame();
      return started;
    } catch (error) {
      await started.close();
      throw error;
    }
  };
}
