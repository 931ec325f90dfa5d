/** The verify job: compares a part of a table's file with its checksums. It passes the block cache and the page cache, and decompresses nothing. */
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { TableFile } from "../table/open-files.ts";
import { tablePath } from "../table/table-writer.ts";
import { VerifiedTableBytes } from "../table/verified-bytes.ts";
import { EMPTY_RESULT, type JobSteps, type VerifyJob } from "./storage-job.ts";
import type { TablePool } from "./table-pool.ts";

const STEP_BYTES = 1024 * 1024;
/** Longer reads show in the p99 of clients (`bench latency --only scrub`). */
const PACED_PIECE_BYTES = 128 * 1024;
/** At higher rates the rests between such pieces would be too short for a timer. */
const PACED_RATE_MAX = 64 * 1024 * 1024;

export function* runVerify(job: VerifyJob, pool: TablePool): JobSteps {
  const { directory, table, start, end } = job;
  const path = tablePath(directory, table.id);
  const file = new TableFile(pool.files, path);
  const isSlow = job.bytesPerSecond > 0 && job.bytesPerSecond <= PACED_RATE_MAX;
  const buffer = new Uint8Array(Math.min(isSlow ? PACED_PIECE_BYTES : STEP_BYTES, end - start));
  try {
    const bytes = new VerifiedTableBytes({ path, read: file.readUncached.bind(file) }, table.bytes);
    yield* bytes.verifyRange(start, end, buffer);
    // The disk is right, so the wrong bytes that a reader has met may be in the page cache.
    if (job.isSuspect) file.dropCached();
    return EMPTY_RESULT;
  } finally {
    file.close();
    freeBuffer(buffer);
  }
}
