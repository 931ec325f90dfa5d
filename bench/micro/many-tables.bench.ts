/** CPU time of the event loop among 1,000 and 30,000 tables: for the rewrite of one table, for a flush, and for a second with INFO. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { WorkerExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { flushDeletions, lookAtTables, openManyTables } from "../../test/lsm/many-tables.ts";
import { median } from "../harness.ts";

const ROUNDS = 7;
const MERGES = 50;
const LOOKS = 20;

/** The kernel updates the thread's time when it sleeps. */
async function loopMs(): Promise<number> {
  await Bun.sleep(1);
  return Number.parseInt(readFileSync("/proc/thread-self/schedstat", "latin1"), 10) / 1e6;
}

async function measure(action: () => unknown): Promise<number> {
  const startMs = await loopMs();
  await action();
  return (await loopMs()) - startMs;
}

async function run(directory: string, count: number) {
  const executor = await WorkerExecutor.start(2 ** 31, 256);
  const lsm = openManyTables({ fileSystem: new DiskFileSystem(), directory, executor }, count);
  const times = { merge: [] as number[], flush: [] as number[], look: [] as number[] };
  for (let round = 0; round < ROUNDS; round++) {
    lookAtTables(lsm, 1);
    const before = lsm.info.compactionCount;
    times.flush.push(await measure(() => flushDeletions(lsm, round * MERGES, MERGES)));
    times.merge.push((await measure(() => lsm.waitIdle())) / (lsm.info.compactionCount - before));
    const look = () => Array.from({ length: LOOKS }, () => lookAtTables(lsm, 1));
    times.look.push((await measure(look)) / LOOKS);
  }
  await lsm.close();
  return Object.entries(times).map(([name, all]) => `${name} ${median(all).toFixed(2)} ms`);
}

// Writing so many files to a disk would take minutes.
const parent = mkdtempSync("/dev/shm/dkv-tables-");
try {
  await run(`${parent}/warm-up`, 1000);
  for (const count of [1000, 30_000])
    console.log(`${count} tables: ${(await run(`${parent}/${count}`, count)).join(", ")}`);
} finally {
  rmSync(parent, { recursive: true });
}
