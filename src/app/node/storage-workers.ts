/** The storage Workers of a process: as many as its cores, its memory and its files allow. */

import { availableParallelism } from "node:os";
import type { Logger } from "../../base/logger.ts";
import { fromSameSource, sourceFolders } from "../../base/process/source-stamp.ts";
import { coreLimit, thisMachine } from "../../config/memory-limit.ts";
import { ExecutorPool } from "../../lsm/worker/executor-pool.ts";
import { WorkerExecutor } from "../../lsm/worker/storage-executor.ts";

/** The budget that each Worker beyond the first needs. It takes a few percent of that, for which the caches give way. */
const BUDGET_BYTES_PER_WORKER = 2 ** 30;
/** More merges than this saturate a disk. */
const WORKERS_MAX = 8;
/** Files of a Worker that only merges: one for each run of a deep level 0. All such Workers get at most half of the files. */
const MERGE_FILES = 128;

export function workerCount(cores: number, memoryBytes: number, tableFiles: number): number {
  const others = Math.min(
    cores - 1,
    memoryBytes / BUDGET_BYTES_PER_WORKER,
    tableFiles / 2 / MERGE_FILES,
  );
  return Math.min(WORKERS_MAX, 1 + Math.max(0, Math.floor(others)));
}

/** `tableFiles`: the tables that all Workers together may have open. */
export async function startStorageWorkers(
  memoryBytes: number,
  tableFiles: number,
  log: Logger,
  machineNodes: number,
): Promise<ExecutorPool> {
  const cores = Math.min(availableParallelism(), coreLimit(thisMachine())) / machineNodes;
  const countFor = (bytes: number) => workerCount(cores, bytes, tableFiles);
  const mergeFiles = (countFor(Number.POSITIVE_INFINITY) - 1) * MERGE_FILES;
  const start = fromSameSource(sourceFolders(["lsm", "base"]), (bytes: number) =>
    WorkerExecutor.start(bytes, MERGE_FILES),
  );
  return new ExecutorPool({
    first: await WorkerExecutor.start(memoryBytes, tableFiles - mergeFiles),
    memoryBytes,
    countFor,
    start: await start,
    onStartFailed: (error) =>
      log.warn(
        { error },
        "cannot start another thread for compaction, which may be slower. Check the limits of threads and open files",
      ),
  });
}
