/**
 * A storage thread: a Worker that runs storage jobs against the real disk. Says "ready" once, then answers
 * jobs; between two steps of a long job it looks at its messages, so a flush never waits for a merge.
 */

import { SystemClock, type Timer } from "../../base/clock.ts";
import { DiskFileSystem } from "../../base/disk/file-system.ts";
import { BLOCKING_CALL } from "../../base/disk/running-calls.ts";
import { RUNTIME_BYTES } from "../../base/memory/memory-account.ts";
import { MemoryGuard } from "../../base/memory/memory-guard.ts";
import { touchPages } from "../../base/memory/memory-pages.ts";
import { SystemProcessMemory } from "../../base/memory/process-memory.ts";
import { CoreYield } from "../../base/process/core-yield.ts";
import { JobRunner } from "./job-runner.ts";
import {
  plainError,
  SentLevels,
  type WorkerRequest,
  type WorkerResponse,
} from "./storage-message.ts";

declare const self: Worker;

/** Share of the budget for filters and indexes of tables in this thread. */
const TABLE_MEMORY_SHARE = 0.1;
/** A full collection takes longer than the flush of a small segment, so jobs that follow each other share one. */
const COLLECTION_INTERVAL_MS = 1000;
/** A step of the scrub leaves little garbage, and a collection after each would show in the p99 (`bench latency --only scrub`). */
const SCRUB_INTERVAL_MS = 30_000;
/** While the process has little room, they also run within a job. The other thread's guard takes this one's garbage for live data. */
const SHORT_INTERVAL_MS = 200;

const clock = new SystemClock();
const core = new CoreYield(clock);
const memory = new SystemProcessMemory();
const runner = new JobRunner(new DiskFileSystem());
const sent = new SentLevels();
let guard: MemoryGuard | undefined;
let pumping = false;
let resting: Timer | undefined;
let closing = false;
let collectedAtMs = Number.NEGATIVE_INFINITY;
let collection: Timer | undefined;
let intervalMs = COLLECTION_INTERVAL_MS;

function send(response: WorkerResponse): void {
  self.postMessage(response);
}

/** A job's arrays are garbage when it ends, and this thread may rest for long. */
function collectSoon(): void {
  collection?.cancel();
  const waitMs = collectedAtMs + intervalMs - clock.monotonicMs();
  if (waitMs > 0) {
    guard?.look();
    collection = clock.after(waitMs, collectSoon);
    return;
  }
  collect();
}

function collect(): void {
  memory.collect();
  if (guard?.isShort) memory.trimHeap(false);
  collectedAtMs = clock.monotonicMs();
  if (runner.isOnlyVerifying) intervalMs = SCRUB_INTERVAL_MS;
}

function pump(): void {
  resting = undefined;
  if (runner.step()) {
    core.offer();
    guard?.look();
    if (guard?.isShort && clock.monotonicMs() - collectedAtMs >= SHORT_INTERVAL_MS) collect();
    if (runner.restMs >= 1) resting = clock.after(runner.restMs, pump);
    else clock.immediate(pump);
    return;
  }
  pumping = false;
  collectSoon();
  if (!closing) return;
  collection?.cancel();
  runner.close();
  send({ kind: "closed" });
}

function wake(): void {
  if (pumping && resting === undefined) return;
  resting?.cancel();
  pumping = true;
  clock.immediate(pump);
  resting = undefined;
}

self.onmessage = (event: MessageEvent<WorkerRequest>) => {
  const request = event.data;
  if (request.kind === "budget") {
    guard = new MemoryGuard(memory, request.memoryBytes);
    const bytes = Math.max(request.memoryBytes / 2, request.memoryBytes - RUNTIME_BYTES);
    runner.limit(request.openTablesMax, bytes * TABLE_MEMORY_SHARE);
    return;
  }
  if (request.kind === "touch") {
    touchPages(request.pages);
    return;
  }
  if (request.kind === "close") {
    closing = true;
  } else {
    const { id, job, levels } = request;
    if (job.kind !== "verify") intervalMs = COLLECTION_INTERVAL_MS;
    runner.add(
      { ...job, ...(levels && { levels: sent.unpack(levels) }) },
      {
        resolve: (result) => send({ kind: "done", id, result }),
        reject: (error) => send({ kind: "failed", id, error: plainError(error) }),
      },
    );
  }
  wake();
};

send({ kind: "ready", blockingCall: BLOCKING_CALL });
