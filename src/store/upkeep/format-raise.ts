/**
 * Raises a log to the latest format, when an upgrade is finalized. The primary does it, and replicas follow its next frame.
 * A new directory or cluster is finalized from its start.
 */
import { DiskFullError } from "../../base/errors.ts";
import { FORMAT_MAX } from "../../wal/frame.ts";
import type { StoreParts } from "../store-parts.ts";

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
  log.raiseFormat(isNew ? FORMAT_MAX : identity.format);
}
