/**
 * Raises a log to the format that tables need for name blocks and LZ4. No command asks for that, so the primary does it when all
 * nodes read the format. Replicas follow its next frame.
 */
import { DiskFullError } from "../../base/errors.ts";
import { NAMES_FORMAT } from "../../base/record/formats.ts";
import type { StoreParts } from "../store-parts.ts";

/** A smaller directory would gain little, and stays readable for older versions. */
export const RAISED_BYTES_MIN = 16 * 1024 * 1024;

/** REQUIRES: this node may write. */
export function raiseTableFormat({ log, lsm, segments, pipeline, options }: StoreParts): void {
  if (log.format >= NAMES_FORMAT || lsm.bytes + segments.unflushedBytes < RAISED_BYTES_MIN) return;
  if (log.refusalOfFormat(NAMES_FORMAT) !== undefined) return;
  if (!log.hasOpenRecords && !log.hasRoomForFrame && !segments.roll()) return;
  try {
    log.raiseFormat(NAMES_FORMAT);
  } catch (error) {
    if (!(error instanceof DiskFullError)) options.onFatal(error as Error);
    return;
  }
  if (!log.hasOpenRecords) pipeline.tellTime();
}
