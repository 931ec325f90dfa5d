/** Recognizes the directory of a node that has never had a replica set or a write. It may change its cluster (join-cluster.ts). */
import type { FileSystem } from "../../base/disk/file-system.ts";
import { readConfirmedFile } from "../../base/disk/whole-files.ts";
import { StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { dataFilesIn } from "../../store/directory/layout.ts";
import {
  areSameLines,
  readUsersFile,
  type StoredLines,
  UsersFileError,
} from "../../store/directory/users-file.ts";
import { SEGMENT_HEADER_BYTES } from "../../wal/frame.ts";
import { hadUsers, type KeptContent, readKept } from "../orphan/kept-documents.ts";
import { MemberFile } from "./member-file.ts";

/** The first frame of a log file begins within these bytes. A file without frames may end in zeros. */
const HEAD_BYTES = 8192;

/** Returns the users of `aclfile` or the `user` lines; undefined without those. Throws StartupError. */
export type ConfiguredUsers = () => StoredLines | undefined;

interface Place {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly logger: Logger;
  readonly configuredUsers?: ConfiguredUsers | undefined;
}

/**
 * Returns "unformed" if the directory is unused and its cluster is known to have had no set, "spare" for any other unused one.
 * Returns "has users" instead if a new node would lack its users: that node might admit clients without a password.
 * A founder and a restored directory have data before MEMBER names their set, so the files are checked too.
 */
export function usageOf(place: Place): "used" | "has users" | "spare" | "unformed" {
  const state = MemberFile.open(place.fileSystem, place.directory)?.state;
  if (state?.setId !== "" || state.promise.epoch > 0 || hasData(place)) return "used";
  const kept = readKept(place, state.clusterId);
  if (hasUnconfiguredUsers(place, kept)) return "has users";
  return kept?.cluster.setsFormed === 0 ? "unformed" : "spare";
}

function hasUnconfiguredUsers(place: Place, kept: KeptContent | undefined): boolean {
  try {
    const stored = readUsersFile(place.fileSystem, place.directory);
    if (stored === undefined) return hadUsers(kept);
    return !areSameLines(stored.lines, place.configuredUsers?.() ?? new Map());
  } catch (error) {
    if (error instanceof UsersFileError || error instanceof StartupError) return true;
    throw error;
  }
}

function hasData({ fileSystem, directory }: Place): boolean {
  const filesIn = (folder: string) =>
    dataFilesIn(fileSystem, folder).map((name) => `${folder}/${name}`);
  const hasFrames = (path: string) =>
    readConfirmedFile(fileSystem, path, HEAD_BYTES).subarray(SEGMENT_HEADER_BYTES).some(Boolean);
  return (
    filesIn(`${directory}/tables`).some((path) => path.endsWith(".table")) ||
    filesIn(`${directory}/wal`).some((path) => path.endsWith(".log") && hasFrames(path))
  );
}
