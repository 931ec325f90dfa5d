/** The fields of INFO that say how the disk is, and what holds it. No byte counts in two of them. */
import type { ServerContext } from "../../../execution/handler.ts";
import { DISK_HOLDERS } from "../../../store/upkeep/disk-space.ts";
import type { InfoField } from "./text.ts";

export function diskUseFields(
  { store, config, cluster, spill }: ServerContext,
  tables = store.statistics.tables,
): InfoField[] {
  const { disk, freeBytes, health, scrub } = store.housekeeping;
  const { log } = store.statistics;
  return [
    ["disk_health", health.state],
    ["disk_sync_wait_ms", Math.floor(health.syncWaitMs)],
    ["disk_wait_ms", Math.floor(health.waitMs)],
    ["disk_corrupt_tables", health.corruptTableCount],
    ["disk_has_lost_keys", health.hasLostKeys ? 1 : 0],
    ["disk_repaired_files", scrub.repairCount],
    ["scrub_requested", scrub.isRequested ? 1 : 0],
    ["scrub_percent", Math.floor(100 * scrub.progress)],
    ["scrub_last_time", scrub.lastRoundTime],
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
