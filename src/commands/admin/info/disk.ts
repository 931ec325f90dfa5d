/** The fields of INFO that say what holds the disk. No byte counts in two of them. */
import type { ServerContext } from "../../../execution/handler.ts";
import { DISK_HOLDERS } from "../../../store/upkeep/disk-space.ts";
import type { InfoField } from "./text.ts";

export function diskUseFields({ store, config, cluster, spill }: ServerContext): InfoField[] {
  const { disk, freeBytes } = store.housekeeping;
  const { tables, log } = store.statistics;
  return [
    ["disk_free_bytes", Math.floor(freeBytes)],
    ["disk_free_min_bytes", config.get("min-free-disk")],
    ["disk_tables_bytes", tables.levels.reduce((sum, { bytes }) => sum + bytes, 0)],
    ["disk_log_bytes", log.bytes - disk.keptLogBytes],
    ["disk_incoming_bytes", cluster?.replication.status().checkpoints.stagedBytes ?? 0],
    ["disk_spill_bytes", spill?.diskBytes ?? 0],
    ...DISK_HOLDERS.map(
      (holder): InfoField => [`disk_for_${holder}_bytes`, disk.heldBytes(holder)],
    ),
  ];
}
