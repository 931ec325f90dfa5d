/** The steps that the cells of all roles share. */
import type { Store } from "../../src/store/store.ts";
import type { SimDisk } from "../sim/disk.ts";
import type { LargeCluster } from "../sim/scale/large-cluster.ts";
import { partsOf } from "../support/store-parts.ts";
import { type Cell, placeOf } from "./file-kinds.ts";
import type { KnownData } from "./known-data.ts";

const SEGMENT_BYTES = 256 * 1024;
export const HANG_MS = 8000;

export const MATRIX_OPTIONS = {
  compression: () => "none" as const,
  segmentBytes: SEGMENT_BYTES,
  segmentPoolBytes: 4 * SEGMENT_BYTES,
  valueBytesMax: SEGMENT_BYTES,
};

export function inject(world: LargeCluster, disk: SimDisk, cell: Cell): void {
  const { path, offset } = placeOf(cell, disk.image());
  const endMs = world.nowMs + HANG_MS;
  if (cell.fault !== "hang") disk.spoil(path, cell.fault, offset);
  else
    disk.hangMicros = (_, each) => {
      if (!each.startsWith(path)) return 0;
      // The steps of one event add up their waits, so only the first one hangs.
      disk.hangMicros = () => 0;
      return 1000 * Math.max(0, endMs - world.nowMs);
    };
}

export function commit(world: LargeCluster, store: Store, writes: Promise<void>): void {
  world.resultOf("writes", writes);
  world.runUntil("a commit", () => store.committed >= store.log.newestIndex);
}

export function flush(world: LargeCluster, store: Store): void {
  const { lsm, log, segments } = partsOf(store);
  world.runUntil("a flush", () => {
    if (lsm.flushedSequence >= log.nextSequence) return true;
    segments.flushAll();
    return false;
  });
  world.resultOf("merges", lsm.waitIdle());
}

/** Runs a round of the scrub and the work that follows from it, without waiting for the seconds to pass. */
export function scrub(world: LargeCluster, store: Store): void {
  const { lsm } = partsOf(store);
  const { scrub: rounds } = store.housekeeping;
  rounds.start();
  world.runUntil("a scrub", () => {
    lsm.corruption.maintain();
    rounds.tick();
    return !rounds.isRequested && lsm.corruption.isIdle;
  });
  lsm.maintain();
  world.resultOf("merges", lsm.waitIdle());
  lsm.corruption.maintain();
}

/** Leaves several frames with patches in each of two files of the log. */
export function spreadOverTwoFiles(world: LargeCluster, store: Store, data: KnownData): void {
  for (const isLast of [false, true]) {
    commit(world, store, data.patch(store));
    commit(world, store, data.touch(store));
    if (!isLast) partsOf(store).segments.roll();
  }
}
