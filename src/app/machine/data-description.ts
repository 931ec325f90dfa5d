/**
 * Reads a node's data directory without its lock, and moves a fetched replica set into it.
 *
 *     <dir>.restored ─► <dir>.restored.entering ─► its entries, one by one ─► <dir>
 *
 * If `dir` is a mount or a link, the fetched set waits within it, so that it is on the same volume.
 */
import { dirname, join } from "node:path";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { removeTree } from "../../base/disk/scratch-files.ts";
import { isOtherVolume } from "../../base/disk/volumes.ts";
import { measureFolder, readSmallFile } from "../../base/disk/whole-files.ts";
import { CorruptionError } from "../../base/errors.ts";
import { UNLOGGED } from "../../base/logger.ts";
import { makeDirectoryFor, ownerOf } from "../../base/process/other-user.ts";
import { readRestoredSetNote } from "../../cluster/formation/restored-set.ts";
import { readKept } from "../../cluster/orphan/kept-documents.ts";
import { MEMBER_BYTES_MAX, parseMemberState } from "../../cluster/start/member-file.ts";
import {
  LOG_FOLDER,
  MEMBER_FILE,
  RESTORED_FILE,
  RESTORED_SET_FILE,
  STORE_FOLDERS,
} from "../../store/directory/layout.ts";
import type { DataDescription, NodeMembership } from "../../tools/apply/machine/machine-rescue.ts";
import { frameLengthAt, newViews, readFrame, SEGMENT_HEADER_BYTES } from "../../wal/frame.ts";
import { segmentNumberOf } from "../../wal/segment.ts";

const ENTERING = ".entering";
const REMOVED = ".removed";

export function fetchedPlaceOf(directory: string): string {
  return isOtherVolume(directory) ? join(directory, "aside-restored") : `${directory}.restored`;
}

function unlessCorrupt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    return undefined;
  }
}

function lastFrameOf(fileSystem: FileSystem, folder: string): NodeMembership["last"] {
  const names = fileSystem.exists(folder) ? fileSystem.list(folder) : [];
  for (const name of names
    .filter((each) => segmentNumberOf(each) !== undefined)
    .sort()
    .reverse()) {
    const bytes = readSmallFile(fileSystem, join(folder, name));
    const arena = newViews(Math.ceil(bytes.length / 8) * 8);
    arena.bytes.set(bytes);
    let last: NodeMembership["last"];
    for (let at = SEGMENT_HEADER_BYTES; ;) {
      const length = frameLengthAt(arena, at, bytes.length);
      if (length === 0) break;
      const { index, clockMs } = readFrame(arena, at);
      last = { index, clockMs };
      at += length;
    }
    if (last !== undefined) return last;
  }
  return undefined;
}

function membershipOf(fileSystem: FileSystem, directory: string): NodeMembership | undefined {
  const path = join(directory, MEMBER_FILE);
  if (!fileSystem.exists(path)) return undefined;
  const { nodeId, clusterId, setId } = parseMemberState(
    path,
    readSmallFile(fileSystem, path, MEMBER_BYTES_MAX),
  );
  const kept = readKept({ fileSystem, directory, logger: UNLOGGED }, clusterId);
  const others = kept?.sets.filter(({ document }) => document.id !== kept.own?.document.id) ?? [];
  const sets = [...(kept?.own ? [kept.own] : []), ...others].map(({ document }) => ({
    id: document.id,
    members: document.members.map((each) => each.nodeId),
  }));
  const nodeIds = new Set([
    ...(kept?.nodes ?? []).map(({ id }) => id),
    ...sets.flatMap(({ members }) => members),
  ]);
  const last = lastFrameOf(fileSystem, join(directory, LOG_FOLDER));
  return { nodeId, clusterId, setId, last, sets, nodeIds: [...nodeIds] };
}

function restoredOf(fileSystem: FileSystem, directory: string): DataDescription["restored"] {
  const place = fetchedPlaceOf(directory);
  const clusterIn = (folder: string) =>
    unlessCorrupt(() => readRestoredSetNote(fileSystem, folder))?.clusterId;
  const stages = [
    ["entering", clusterIn(place + ENTERING)],
    ["fetched", fileSystem.exists(join(place, RESTORED_FILE)) ? clusterIn(place) : undefined],
    ["entered", clusterIn(directory)],
  ] as const;
  const [stage, clusterId] = stages.find(([, id]) => id !== undefined) ?? [];
  return stage && { stage, clusterId: clusterId! };
}

export function describeData(fileSystem: FileSystem, directory: string): DataDescription {
  let nearest = directory;
  while (!fileSystem.exists(nearest)) nearest = dirname(nearest);
  const fetched = STORE_FOLDERS.map((name) => join(fetchedPlaceOf(directory), name))
    .filter((folder) => fileSystem.exists(folder))
    .reduce((sum, folder) => sum + measureFolder(fileSystem, folder), 0);
  return {
    member: unlessCorrupt(() => membershipOf(fileSystem, directory)),
    restored: restoredOf(fileSystem, directory),
    freeBytes: fileSystem.freeBytes(nearest) + fetched,
    otherVolume: STORE_FOLDERS.map((name) => join(directory, name)).find(isOtherVolume),
  };
}

/** Removes the copies that another restore has fetched. An unfinished one stays: a restore keeps the files that it can use. */
export async function removeOtherFetches(
  fileSystem: FileSystem,
  directory: string,
  clusterId: string,
) {
  const place = fetchedPlaceOf(directory);
  for (const ending of [ENTERING, REMOVED]) await removeTree(place + ending);
  const restored = restoredOf(fileSystem, directory);
  if (restored?.stage !== "fetched" || restored.clusterId === clusterId) return;
  // A kill during the removal must leave nothing under the name of a fetch.
  fileSystem.rename(place, place + REMOVED);
  await removeTree(place + REMOVED);
}

/** Does nothing if no set waits. REQUIRES: no node starts meanwhile, and the former data is moved aside. */
export async function enterFetchedSet(fileSystem: FileSystem, directory: string): Promise<void> {
  const place = fetchedPlaceOf(directory);
  const entering = place + ENTERING;
  if (fileSystem.exists(join(place, RESTORED_FILE))) fileSystem.rename(place, entering);
  if (!fileSystem.exists(entering)) return;
  fileSystem.syncDirectory(dirname(entering));
  makeDirectoryFor(directory, ownerOf(entering));
  // The note goes last: it shows where the set is.
  const names = fileSystem
    .list(entering)
    .sort((a, b) => +(a === RESTORED_SET_FILE) - +(b === RESTORED_SET_FILE));
  for (const name of names) {
    fileSystem.rename(join(entering, name), join(directory, name));
    fileSystem.syncDirectory(directory);
  }
  await removeTree(entering);
  fileSystem.syncDirectory(dirname(entering));
}
