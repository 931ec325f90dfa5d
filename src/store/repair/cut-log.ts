/**
 * Cuts the log as plan-cut.ts has decided. Each step is durable before the next:
 *
 *   1. Copy the files that change to wal.cut/. A copy is named by its content, so no run overwrites what another has kept.
 *   2. If the cut is before the poisoned frame, end its file with a poisoned frame at the cut.
 *   3. Remove the later files, newest first.
 *   4. Replace the frame at the cut by one without its writes, and end the file there.
 *
 * Files are replaced by rename. Until step 4 every start refuses the directory, and the same repair can run again.
 *
 * The frame at the cut is replaced, not removed. It may be the log's only frame, from which index, epoch and clock continue. The
 * new frame follows from the old one's header, so all nodes of a replica set get the same.
 *
 * A deletion that the manifest has hides all lower sequences, also those of later writes. So the new frame has such deletions at
 * their old sequences. Tombstones of the key "", which the next deletion covers, use up the sequences in between.
 */
import { checksumText } from "../../base/bytes/checksum.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { orderHash } from "../../base/record/order-hash.ts";
import {
  RANGE_VALUE_BYTES,
  RECORD_HEADER_BYTES,
  RecordType,
  recordBytes,
} from "../../base/record/record.ts";
import { hashInSpace, spaceOfSlot } from "../../base/slots/database.ts";
import { FRAME_HEADER_BYTES, framePreviousAt, newViews, sealFrame } from "../../wal/frame.ts";
import { removeLogMarks } from "../../wal/log-marks.ts";
import { CUT_DIRECTORY, readSegmentFile } from "../log/segment-file.ts";
import { type CutPlan, fillerSlotOf } from "./plan-cut.ts";

const DELETION_BYTES = recordBytes(0, 0, 0, RANGE_VALUE_BYTES);

/** Throws DiskError. REQUIRES: this process has the directory's lock. */
export function cutLog(plan: CutPlan): void {
  const { cut } = plan;
  const { fileSystem, path, logNames } = plan.directory;
  const [wal, kept] = [`${path}/wal`, `${path}/${CUT_DIRECTORY}`];
  const laterNames = logNames.slice(logNames.indexOf(cut.name) + 1);
  fileSystem.makeDirectory(kept);
  fileSystem.syncDirectory(path);
  for (const name of [cut.name, ...laterNames]) {
    const { arena, size } = readSegmentFile(fileSystem, wal, name, newViews);
    const bytes = arena.bytes.subarray(0, size);
    const checksum = checksumText(bytes);
    replaceFile(fileSystem, kept, `${name}.${checksum}`, [bytes]);
  }
  removeLogMarks(fileSystem, wal);
  const before = cut.file.arena.bytes.subarray(0, cut.start);
  if (cut.fields.index < plan.poisonedIndex)
    replaceFile(fileSystem, wal, cut.name, [before, poisonedFrame(plan)]);
  for (const name of laterNames.reverse()) {
    fileSystem.remove(`${wal}/${name}`);
    fileSystem.syncDirectory(wal);
  }
  replaceFile(fileSystem, wal, cut.name, [before, lastFrame(plan)]);
}

function replaceFile(
  fileSystem: FileSystem,
  directory: string,
  name: string,
  parts: readonly Uint8Array[],
): void {
  const path = `${directory}/${name}`;
  const file = fileSystem.open(`${path}.new`, "create");
  try {
    let position = 0;
    for (const part of parts) {
      file.write(part, position);
      position += part.length;
    }
    file.sync();
  } catch (error) {
    // The disk may be full.
    fileSystem.remove(`${path}.new`);
    throw error;
  } finally {
    file.close();
  }
  fileSystem.rename(`${path}.new`, path);
  fileSystem.syncDirectory(directory);
}

/** Announces a record that it does not have. */
function poisonedFrame({ cut }: CutPlan): Uint8Array {
  const frame = newViews(FRAME_HEADER_BYTES);
  const previous = framePreviousAt(cut.file.arena, cut.start);
  sealFrame(frame, 0, FRAME_HEADER_BYTES, previous, { ...cut.fields, recordCount: 1 });
  return frame.bytes;
}

function lastFrame({ cut, keptDeletions, directory }: CutPlan): Uint8Array {
  const { firstSequence } = cut.fields;
  const recordCount = (keptDeletions.at(-1)?.sequence ?? firstSequence - 1) + 1 - firstSequence;
  const fillerBytes = (recordCount - keptDeletions.length) * RECORD_HEADER_BYTES;
  const frame = newViews(FRAME_HEADER_BYTES + fillerBytes + keptDeletions.length * DELETION_BYTES);
  const { words, bytes } = frame;
  const emptyHash = orderHash(bytes, 0, 0, directory.seed.low, directory.seed.high);
  let word = FRAME_HEADER_BYTES >>> 2;
  let sequence = firstSequence;
  for (const deletion of keptDeletions) {
    const slot = fillerSlotOf(deletion);
    for (; sequence < deletion.sequence; sequence++, word += RECORD_HEADER_BYTES >>> 2) {
      words[word] = RecordType.TOMBSTONE | (slot << 16);
      words[word + 1] = hashInSpace(spaceOfSlot(slot), emptyHash);
    }
    words[word] = RecordType.RANGE_DELETION;
    words[word + 2] = RANGE_VALUE_BYTES;
    words[word + 4] = deletion.startSlot | (deletion.endSlot << 16);
    word += DELETION_BYTES >>> 2;
    sequence++;
  }
  const format = recordCount === 0 ? cut.fields.format : directory.format;
  const previous = framePreviousAt(cut.file.arena, cut.start);
  sealFrame(frame, 0, bytes.length, previous, { ...cut.fields, recordCount, format });
  return bytes;
}
