/**
 * Decides where `dkv repair` cuts a log, and changes nothing.
 *
 *     … in tables │ replayed │ cut … poisoned frame │ later frames
 *                            └ given up ───────────────────────────►
 *
 * The log is read as recovery reads it. Only a log with a poisoned frame is cut, so a repair that is run again gives up nothing.
 * No frame after the cut can be kept, since its pages may build on those of the frame that goes.
 */

import type { FileSystem } from "../../base/disk/file-system.ts";
import { StartupError } from "../../base/errors.ts";
import type { HashSeed } from "../../base/record/order-hash.ts";
import { findMalformed } from "../../base/record/record-form.ts";
import { firstSlotOf, spaceOfSlot } from "../../base/slots/database.ts";
import { readManifest } from "../../lsm/manifest/manifest.ts";
import {
  EMPTY_STATE,
  type RangeDeletion,
  type VersionState,
} from "../../lsm/manifest/version-edit.ts";
import {
  FRAME_HEADER_BYTES,
  type FrameFields,
  frameChecksumAt,
  frameLengthAt,
  framePreviousAt,
  newViews,
  readFrame,
  SEGMENT_HEADER_BYTES,
} from "../../wal/frame.ts";
import { segmentNumberOf } from "../../wal/segment.ts";
import { readIdentity } from "../directory/identity.ts";
import { IDENTITY_FILE, INSTALLATION } from "../directory/layout.ts";
import { isZeroed, leftOverCount, readSegmentFile, type SegmentFile } from "../log/segment-file.ts";

/** What a repair reads of a directory before its log. */
export interface RepairedDirectory {
  readonly fileSystem: FileSystem;
  readonly path: string;
  readonly seed: HashSeed;
  readonly format: number;
  readonly tables: VersionState;
  /** The log's files, oldest first. */
  readonly logNames: readonly string[];
  readonly isOfCluster: boolean;
}

export interface LoggedFrame {
  readonly name: string;
  readonly file: SegmentFile;
  /** The frame is file.arena[start, end). */
  readonly start: number;
  readonly end: number;
  readonly fields: FrameFields;
}

export interface CutPlan {
  readonly directory: RepairedDirectory;
  /** The first frame that is given up. */
  readonly cut: LoggedFrame;
  readonly poisonedIndex: number;
  readonly problem: string;
  /** Deletions after the cut that have already removed tables, ascending. They stay in force. */
  readonly keptDeletions: readonly RangeDeletion[];
}

/** The slot of the key "" in the key space of a deletion, by either slot hash. cut-log.ts writes that key in place of records that are given up. */
export const fillerSlotOf = ({ startSlot }: RangeDeletion): number =>
  firstSlotOf(spaceOfSlot(startSlot));

/** Throws StartupError if it is no data directory; CorruptionError, DiskError. REQUIRES: no server uses it. */
export function readDirectory(fileSystem: FileSystem, path: string): RepairedDirectory {
  if (!fileSystem.exists(path)) throw new StartupError(`${path} does not exist`);
  if (!fileSystem.exists(`${path}/${IDENTITY_FILE}`))
    throw new StartupError(`${path} is not a data directory: it has no IDENTITY`);
  if (fileSystem.exists(`${path}/${INSTALLATION}`))
    throw new StartupError(
      `${path} is about to become a copy of another one: start the server with it, which finishes that`,
    );
  const { format, hashSeed } = readIdentity(fileSystem, path);
  const tables = readManifest(fileSystem, `${path}/tables`)?.state ?? EMPTY_STATE;
  const all = fileSystem.list(`${path}/wal`).filter((name) => segmentNumberOf(name) !== undefined);
  const read = (name: string) => readSegmentFile(fileSystem, `${path}/wal`, name, newViews);
  return {
    fileSystem,
    path,
    seed: { low: hashSeed[0], high: hashSeed[1] },
    format,
    tables,
    logNames: all.slice(leftOverCount(all, tables.flushedSequence, read)),
    isOfCluster: fileSystem.exists(`${path}/MEMBER`),
  };
}

/** The frames of the log, as long as they are whole and chain. */
export function* framesOf({
  fileSystem,
  path,
  logNames,
}: RepairedDirectory): Generator<LoggedFrame> {
  let previous: bigint | undefined;
  for (const name of logNames) {
    const file = readSegmentFile(fileSystem, `${path}/wal`, name, newViews);
    const { arena, size, header, number } = file;
    if (header?.number !== number) return;
    for (let start = SEGMENT_HEADER_BYTES; start < size;) {
      const end = start + frameLengthAt(arena, start, size);
      if (end === start && isZeroed(arena, start, size)) break;
      if (end === start) return;
      if (previous !== undefined && framePreviousAt(arena, start) !== previous) return;
      previous = frameChecksumAt(arena, start);
      yield { name, file, start, end, fields: readFrame(arena, start) };
      start = end;
    }
  }
}

/**
 * Returns undefined if no frame is poisoned. `cutAt` is the first frame to give up; undefined: the poisoned one. Throws
 * StartupError if the log cannot be cut there.
 */
export function planCut(
  directory: RepairedDirectory,
  cutAt: number | undefined,
): CutPlan | undefined {
  let asked: LoggedFrame | undefined;
  for (const frame of framesOf(directory)) {
    const { file, start, end, fields } = frame;
    const isInTables = fields.firstSequence < directory.tables.flushedSequence;
    if (cutAt !== undefined && asked === undefined && fields.index >= cutAt) {
      if (isInTables || fields.index > cutAt) throw inTables(directory, cutAt);
      asked = frame;
    }
    if (isInTables) continue;
    const malformed = findMalformed(
      file.arena.bytes,
      start + FRAME_HEADER_BYTES,
      end,
      fields.recordCount,
    );
    if (malformed === undefined) continue;
    if (cutAt !== undefined && cutAt > fields.index)
      throw new StartupError(
        `frame ${fields.index} is poisoned, and comes before frame ${cutAt}: use --cut-at ${fields.index}`,
      );
    if (cutAt !== undefined && cutAt < fields.index && directory.isOfCluster)
      throw new StartupError(
        `the nodes of a cluster must all be cut at the poisoned frame: use --cut-at ${fields.index}`,
      );
    const cut = asked ?? frame;
    return {
      directory,
      cut,
      poisonedIndex: fields.index,
      problem: malformed.message,
      keptDeletions: deletionsAfter(directory, cut.fields),
    };
  }
  return undefined;
}

function inTables({ isOfCluster }: RepairedDirectory, index: number): StartupError {
  const remedy = isOfCluster
    ? "This node starts as it is, with all later writes. Keep it, and empty the directories of the nodes of its set that do not start"
    : "Run repair without --cut-at to see whether a later frame is poisoned";
  return new StartupError(
    `frame ${index} is already in tables, where no cut reaches it. ${remedy}`,
  );
}

function deletionsAfter(
  directory: RepairedDirectory,
  { index, firstSequence }: FrameFields,
): RangeDeletion[] {
  const deletions = directory.tables.rangeDeletions.filter(
    ({ sequence }) => sequence >= firstSequence,
  );
  const hasFiller = (deletion: RangeDeletion): boolean =>
    fillerSlotOf(deletion) >= deletion.startSlot && fillerSlotOf(deletion) < deletion.endSlot;
  // The other nodes may not know of the deletion, and all nodes need the same frame.
  if (deletions.length > 0 && (directory.isOfCluster || !deletions.every(hasFiller)))
    throw new StartupError(
      `a deletion of slots since frame ${index} has already removed tables. If another node of its replica set can be repaired, empty this directory`,
    );
  return deletions.sort((a, b) => a.sequence - b.sequence);
}
