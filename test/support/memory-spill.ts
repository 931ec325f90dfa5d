/** A spill file on a disk of its own, in memory. */
import { SPILL_KEY_BYTES, SpillFile } from "../../src/base/disk/spill-file.ts";
import { MemoryFileSystem } from "./memory-file-system.ts";

export function memorySpill(
  bytesMax = 1 << 30,
  fileSystem = new MemoryFileSystem(),
  minFreeBytes = 0,
) {
  fileSystem.makeDirectory("/spill");
  return new SpillFile({
    fileSystem,
    directory: "/spill",
    key: new Uint8Array(SPILL_KEY_BYTES).fill(7),
    bytesMax: () => bytesMax,
    minFreeDiskBytes: () => minFreeBytes,
  });
}
