/**
 * Reads a node's data directory without its lock, and moves a fetched replica set into it.
 *
 *     <dir>.restored ─► <dir>.restored.entering ─► its entries, one by one ─► <dir>
 *
 * If `dir` is a mount or a link, the fetched set waits within it, so that it is on the same volume.
 */
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { measureFolder, readSmallFile } from "../../base/disk/whole-files.ts";
import { CorruptionError } from "../../base/errors.ts";
import { UNLOGGED } from "../../base/logger.ts";
import { readRestoredSetNote } from "../../cluster/formation/restored-set.ts";
import { MEMBER_BYTES_MAX, parseMemberState } from "../../cluster/node/member-file.ts";
import { readKept } from "../../cluster/orphan/kept-documents.ts";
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

function isOtherVolume(path: string): boolean {
  const own = fs.lstatSync(path, { throwIfNoEntry: false });
  if (own === undefined) return false;
  // A bind mount may have its parent's device.
  const point = ` ${join(fs.realpathSync(dirname(path)), basename(path)).replaceAll(" ", "\\040")} `;
  const mounts = fs.readFileSync("/proc/self/mountinfo", "utf8").split("\n");
  return own.isSymbolicLink() || mounts.some((line) => ` ${line.split(" ")[4]} ` === point);
}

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

function lastFrameOf(folder: string): NodeMembership["last"] {
  const names = fs.existsSync(folder) ? fs.readdirSync(folder) : [];
  for (const name of names
    .filter((each) => segmentNumberOf(each) !== undefined)
    .sort()
    .reverse()) {
    const bytes = fs.readFileSync(join(folder, name));
    const arena = newViews(Math.ceil(bytes.length / 8) * 8);
    arena.bytes.set(bytes);
    let last: NodeMembership["last"];
    for (let at = SEGMENT_HEADER_BYTES; ; ) {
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
  const last = lastFrameOf(join(directory, LOG_FOLDER));
  return { nodeId, clusterId, setId, last, sets, nodeIds: [...nodeIds] };
}

function restoredOf(fileSystem: FileSystem, directory: string): DataDescription["restored"] {
  const place = fetchedPlaceOf(directory);
  const clusterIn = (folder: string) =>
    unlessCorrupt(() => readRestoredSetNote(fileSystem, folder))?.clusterId;
  const stages = [
    ["entering", clusterIn(place + ENTERING)],
    ["fetched", fs.existsSync(join(place, RESTORED_FILE)) ? clusterIn(place) : undefined],
    ["entered", clusterIn(directory)],
  ] as const;
  const [stage, clusterId] = stages.find(([, id]) => id !== undefined) ?? [];
  return stage && { stage, clusterId: clusterId! };
}

export function describeData(fileSystem: FileSystem, directory: string): DataDescription {
  let nearest = directory;
  while (!fs.existsSync(nearest)) nearest = dirname(nearest);
  const { bavail, bsize } = fs.statfsSync(nearest);
  const fetched = STORE_FOLDERS.map((name) => join(fetchedPlaceOf(directory), name))
    .filter((folder) => fs.existsSync(folder))
    .reduce((sum, folder) => sum + measureFolder(fileSystem, folder), 0);
  return {
    member: unlessCorrupt(() => membershipOf(fileSystem, directory)),
    restored: restoredOf(fileSystem, directory),
    freeBytes: bavail * bsize + fetched,
    otherVolume: STORE_FOLDERS.map((name) => join(directory, name)).find(isOtherVolume),
  };
}

/** Removes the copies that another restore has fetched. An unfinished one stays: a restore keeps the files that it can use. */
export function removeOtherFetches(fileSystem: FileSystem, directory: string, clusterId: string) {
  const place = fetchedPlaceOf(directory);
  for (const ending of [ENTERING, REMOVED])
    fs.rmSync(place + ending, { recursive: true, force: true });
  const restored = restoredOf(fileSystem, directory);
  if (restored?.stage !== "fetched" || restored.clusterId === clusterId) return;
  // A kill during the removal must leave nothing under the name of a fetch.
  fs.renameSync(place, place + REMOVED);
  fs.rmSync(place + REMOVED, { recursive: true });
}

/** Does nothing if no set waits. REQUIRES: no node starts meanwhile, and the former data is moved aside. */
export function enterFetchedSet(fileSystem: FileSystem, directory: string): void {
  const place = fetchedPlaceOf(directory);
  const entering = place + ENTERING;
  if (fs.existsSync(join(place, RESTORED_FILE))) fs.renameSync(place, entering);
  if (!fs.existsSync(entering)) return;
  fileSystem.syncDirectory(dirname(entering));
  if (!fs.existsSync(directory)) {
    const { uid, gid } = fs.statSync(entering);
    fs.mkdirSync(directory, { mode: 0o700 });
    fs.chownSync(directory, uid, gid);
  }
  // The note goes last: it shows where the set is.
  const names = fs
    .readdirSync(entering)
    .sort((a, b) => +(a === RESTORED_SET_FILE) - +(b === RESTORED_SET_FILE));
  for (const name of names) {
    fs.renameSync(join(entering, name), join(directory, name));
    fileSystem.syncDirectory(directory);
  }
  fs.rmdirSync(entering);
  fileSystem.syncDirectory(dirname(entering));
}
