/**
 * A checkpoint: the files from which a directory of the same cluster can go on if it is empty or too far behind.
 *
 *     MANIFEST-000001      the tables of one version, counts, deletions (lsm/manifest/manifest.ts)
 *     000000000002.log     a segment with one committed frame: the flushed sequence lies in it or just after it
 *     000123.table …       the tables, in the order of the manifest's levels
 *
 *     log    … in tables │ frame │ rest of the log …      its first sequence ≤ flushed sequence ≤ the next frame's
 *
 * With the epochs of the log up to that frame, this is what a start finds in any directory whose older log was deleted.
 * Recovery therefore needs no special case: index, chain, epoch and clock go on from the frame.
 *
 * A version may include a deletion of all keys that is newer than its flushed sequence, and already lack the tables that
 * the deletion emptied. The one frame could not say when that happened. Such a version is no checkpoint until a flush.
 * Further deletions stay in the log until the next try. Otherwise slots that keep moving away would prevent every copy.
 */
import { assert } from "../../base/assert.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { CorruptionError, isBadSector } from "../../base/errors.ts";
import type { HashSeed } from "../../base/record/order-hash.ts";
import { encodeCopy, manifestName } from "../../lsm/manifest/manifest.ts";
import type { TableMeta, VersionState } from "../../lsm/manifest/version-edit.ts";
import { openTableFile } from "../../lsm/table/open-files.ts";
import { tablePath } from "../../lsm/table/table-writer.ts";
import { type EpochRun, recentRuns } from "../../wal/epoch-runs.ts";
import {
  type ArenaViews,
  type FrameFields,
  newViews,
  readFrame,
  SEGMENT_HEADER_BYTES,
  writeSegmentHeader,
} from "../../wal/frame.ts";
import type { Log } from "../../wal/log.ts";
import { segmentFileName } from "../../wal/segment.ts";
import type { StoreParts } from "../store-parts.ts";

/** Not 1: recovery takes a log that begins there and has no good frame for an empty one. */
export const CHECKPOINT_SEGMENT = 2;
export const CHECKPOINT_MANIFEST = manifestName(1);
export const CHECKPOINT_LOG = segmentFileName(CHECKPOINT_SEGMENT);
/** The number of the first table among the files. */
export const FIRST_TABLE_FILE = 2;
const NEXT_TRY_SECONDS_MAX = 60;

export interface CheckpointFile {
  readonly name: string;
  readonly bytes: number;
}

/** The part of a checkpoint that is sent before its files. */
export interface CheckpointFacts {
  readonly seed: HashSeed;
  /** Epochs of all frames up to `last`, the frame that it holds. */
  readonly runs: readonly EpochRun[];
  readonly last: number;
  /** The tables may store a key as lost, under a valid checksum. The copy then counts as corrupt, too. */
  readonly hasLostKeys?: boolean | undefined;
}

export interface Checkpoint extends CheckpointFacts {
  /** Manifest, log, tables. */
  readonly files: readonly CheckpointFile[];
  readonly bytes: number;
  /** Fills `into` from `offset` of file number `file`. REQUIRES: within that file; before release(). */
  read(file: number, offset: number, into: Uint8Array): Promise<void>;
  /** The tables that have not been released. */
  heldTables(): TableMeta[];
  /** Allows file number `file` to be deleted, if it is a table. */
  releaseFile(file: number): void;
  /** Allows the tables to be deleted. */
  release(): void;
}

/** The files of tables, named as in a directory. */
export function checkpointTables(state: VersionState): CheckpointFile[] {
  return state.levels.flat().map((table) => ({ name: tableName(table), bytes: table.bytes }));
}

export function tableName({ id }: TableMeta): string {
  return tablePath("", id).slice(1);
}

/** Whether `state` holds all records up to the flushed sequence, and no effect of a later one. */
export function isCheckpoint({ rangeDeletions, flushedSequence }: VersionState): boolean {
  return rangeDeletions.every(({ sequence }) => sequence < flushedSequence);
}

/**
 * Takes a step towards a checkpoint whose frame is at `index` or later, and is not in its tables. Returns true if a capture now
 * gives one. REQUIRES: this node may write.
 */
export function advanceCheckpoint(
  { lsm, log, segments, pipeline }: StoreParts,
  index: number,
): boolean {
  if (pipeline.hold.isTaken) return false;
  const flushed = Math.max(1, lsm.flushedSequence);
  const first =
    log.segments.findLast(({ start }) => start.nextSequence <= flushed)?.firstIndex ?? 0;
  if (first < index) segments.flushAll();
  else if (first > log.newestIndex) pipeline.tellTime();
  return first >= index && first <= pipeline.committed;
}

/**
 * Returns undefined if the tables make no checkpoint now; the flush that they lack has then begun.
 * REQUIRES: no log is deleted meanwhile.
 */
export async function captureCheckpoint(
  { lsm, log, segments, pipeline, options, seed }: StoreParts,
  isWriter: boolean,
): Promise<Checkpoint | undefined> {
  const { fileSystem, directory } = options;
  const snapshot = lsm.snapshot();
  const { state } = snapshot;
  const { release, releaseFile, heldTables } = holdTables(lsm, state.levels.flat());
  snapshot.release();
  lsm.deferDeletions(isCheckpoint(state) ? 0 : NEXT_TRY_SECONDS_MAX);
  if (!isCheckpoint(state)) {
    release();
    if (isWriter) {
      pipeline.endTurn();
      segments.roll();
    }
    await segments.flush();
    return undefined;
  }
  const manifest = encodeCopy(state, lsm.recount.isDue);
  const frame = await frameAt(log, state.flushedSequence).catch((error: Error) => {
    release();
    throw error;
  });
  if (frame === undefined) {
    release();
    return undefined;
  }
  const last = frame.fields.index;
  const contents = [manifest, segmentOf(frame, seed)];
  const files = [
    { name: CHECKPOINT_MANIFEST, bytes: contents[0]!.length },
    { name: CHECKPOINT_LOG, bytes: contents[1]!.length },
    ...checkpointTables(state),
  ];
  return {
    ...{ seed, last, files, release, releaseFile, heldTables },
    hasLostKeys: lsm.corruption.hasLostKeys,
    runs: recentRuns(log.epochRuns.filter(({ first }) => first <= last)),
    bytes: files.reduce((sum, { bytes }) => sum + bytes, 0),
    read: async (file, offset, into) => {
      const content = contents[file];
      if (content === undefined) {
        const path = `${directory}/tables/${files[file]!.name}`;
        await lsm.diskCalls.background.watch(readTable(fileSystem, path, offset, into));
        return;
      }
      assert(offset + into.length <= content.length, "a read behind the end");
      into.set(content.subarray(offset, offset + into.length));
    },
  };
}

function holdTables(lsm: StoreParts["lsm"], tables: readonly TableMeta[]) {
  const releases = new Map(tables.map((table) => [table, lsm.retain(table)]));
  const releaseTable = (table: TableMeta): void => {
    releases.get(table)?.();
    releases.delete(table);
  };
  return {
    heldTables: () => [...releases.keys()],
    releaseFile: (file: number) => releaseTable(tables[file - FIRST_TABLE_FILE]!),
    release: () => tables.forEach(releaseTable),
  };
}

interface FoundFrame {
  readonly fields: FrameFields;
  /** Room for a segment's header, then the frame. That may be a wide one, so it is copied once only. */
  readonly file: ArenaViews;
}

/**
 * Returns the committed frame that holds `sequence`, the end of a flush, or that ends just before it. Returns undefined if
 * the log no longer has that frame.
 */
async function frameAt(log: Log, sequence: number): Promise<FoundFrame | undefined> {
  const committed = Math.min(log.commitIndex, log.writtenIndex);
  for (const { firstIndex, lastIndex } of log.segments.toReversed()) {
    if (lastIndex === 0 || firstIndex > committed) continue;
    const first = await readOne(log, firstIndex);
    if (first === undefined || first.fields.firstSequence === sequence) return first;
    if (first.fields.firstSequence > Math.max(1, sequence)) continue;
    // Flushes take whole segments, all of whose frames are committed.
    return sequence === 0 ? first : await readOne(log, lastIndex);
  }
  return undefined;
}

async function readOne(log: Log, index: number): Promise<FoundFrame | undefined> {
  const reading = log.readFrames(index, index, 1);
  const frames = reading instanceof Promise ? await reading : reading;
  if (frames === undefined) return undefined;
  const file = newViews(SEGMENT_HEADER_BYTES + frames.bytes.length);
  file.bytes.set(frames.bytes, SEGMENT_HEADER_BYTES);
  return { fields: readFrame(file, SEGMENT_HEADER_BYTES), file };
}

function segmentOf({ fields, file }: FoundFrame, seed: HashSeed): Uint8Array {
  writeSegmentHeader(file, { number: CHECKPOINT_SEGMENT, seed, firstIndex: fields.index });
  return file.bytes;
}

async function readTable(
  fileSystem: FileSystem,
  path: string,
  offset: number,
  into: Uint8Array,
): Promise<void> {
  const file = openTableFile(fileSystem, path);
  try {
    for (let done = 0; done < into.length;) {
      const count = await file.readAsync(into.subarray(done), offset + done);
      if (count === 0) throw new CorruptionError("table is cut short", { path, offset });
      done += count;
    }
  } catch (cause) {
    if (!isBadSector(cause)) throw cause;
    throw new CorruptionError("the disk cannot read a table", { path, offset, cause });
  } finally {
    file.close();
  }
}
