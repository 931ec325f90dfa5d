/** Sees the damage that a node has not found yet. It counts as sound between the refetch of one table and the scrub of the next. */
import { CorruptionError } from "../../../src/base/errors.ts";
import { tablePath } from "../../../src/lsm/table/table-writer.ts";
import { VerifiedTableBytes } from "../../../src/lsm/table/verified-bytes.ts";
import { partsOf } from "../../support/store-parts.ts";
import type { ClusterServer } from "./cluster-server.ts";

/** Returns true if a table of the node has a bad sector, or a wrong bit in its first block. */
export function hasSpoiledTable({ store, life }: ClusterServer): boolean {
  const { disk } = life.process;
  const image = disk.image();
  return partsOf(store).lsm.tables.some(({ id }) => {
    const path = tablePath("/data/tables", id);
    const bytes = image.get(path);
    return bytes === undefined || disk.badSectors.has(path) || !isFirstBlockSound(path, bytes);
  });
}

function isFirstBlockSound(path: string, bytes: Uint8Array): boolean {
  const read = (into: Uint8Array, position: number): number => {
    const part = bytes.subarray(position, position + into.length);
    into.set(part);
    return part.length;
  };
  try {
    new VerifiedTableBytes({ path, read }, bytes.length).read(new Uint8Array(1), 0);
    return true;
  } catch (error) {
    if (error instanceof CorruptionError) return false;
    throw error;
  }
}
