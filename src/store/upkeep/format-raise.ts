/**
 * Raises a log's format where no command asks for that. The primary does it, and replicas follow its next frame.
 *
 *     for name blocks and LZ4   by itself, when all nodes read the format
 *     to the latest format      when an upgrade is finalized. A new directory or cluster is finalized from its start
 */
import { DiskFullError } from "../../base/errors.ts";
import { FIRST_FINALIZED_FORMAT, NAMES_FORMAT } from "../../base/record/formats.ts";
import { FORMAT_MAX } from "../../wal/frame.ts";
import type { StoreParts } from "../store-parts.ts";

/** A smaller directory would gain little, and stays readable for older versions. */
export const RAISED_BYTES_MIN = 16 * 1024 * 1024;

/** REQUIRES: this node may write. */
export function raiseTableFormat(parts: StoreParts): void {
  const { log, lsm, segments } = parts;
  if (log.format >= NAMES_FORMAT || lsm.bytes + segments.unflushedBytes < RAISED_BYTES_MIN) return;
  raiseWithFrame(parts, NAMES_FORMAT);
}

/** Returns true if the log's newest frame has `format` now. REQUIRES: this node may write; no unit is open or held. */
export function raiseWithFrame(
  { log, segments, pipeline, options }: StoreParts,
  format: number,
): boolean {
  if (log.format < format && log.refusalOfFormat(format) !== undefined) return false;
  if (!log.hasOpenRecords && !log.hasRoomForFrame && !segments.roll()) return false;
  try {
    log.raiseFormat(format);
  } catch (error) {
    if (!(error instanceof DiskFullError)) options.onFatal(error as Error);
    return false;
  }
  if (!log.hasOpenRecords) pipeline.tellTime();
  return true;
}

/**
 * Finalizes the new directory of a standalone server. It writes no frame, so that the directory still counts as unused. Until the
 * first frame only IDENTITY has the format, and each start takes it from there.
 */
export function resumeFinalized({ log, identity }: StoreParts, isNew: boolean): void {
  if (isNew) log.raiseFormat(FORMAT_MAX);
  else if (identity.format >= FIRST_FINALIZED_FORMAT) log.raiseFormat(identity.format);
}
