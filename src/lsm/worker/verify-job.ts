/** The verify job: compares a part of a table's file with its checksums. It uses no block cache, and decompresses nothing. */
import { CorruptionError } from "../../base/errors.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { TableFile } from "../table/open-files.ts";
import { tablePath } from "../table/table-writer.ts";
import { VerifiedTableBytes } from "../table/verified-bytes.ts";
import { EMPTY_RESULT, type JobSteps, type VerifyJob } from "./storage-job.ts";
import type { TablePool } from "./table-pool.ts";

const STEP_BYTES = 1024 * 1024;

export function* runVerify({ directory, table, start, end }: VerifyJob, pool: TablePool): JobSteps {
  const path = tablePath(directory, table.id);
  if (!pool.fileSystem.exists(path)) throw new CorruptionError("a table is missing", { path });
  const file = new TableFile(pool.files, path);
  const buffer = new Uint8Array(Math.min(STEP_BYTES, end - start));
  try {
    const bytes = new VerifiedTableBytes(file, table.bytes);
    for (let at = start; at < end; at += STEP_BYTES) {
      bytes.read(buffer.subarray(0, end - at), at);
      yield 0;
    }
    return EMPTY_RESULT;
  } finally {
    file.close();
    freeBuffer(buffer);
  }
}
