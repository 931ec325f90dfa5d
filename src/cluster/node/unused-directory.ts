/** Recognizes the directory of a node that has never had a replica set or a write. It may change its cluster (join-cluster.ts). */
import type { FileSystem } from "../../base/disk/file-system.ts";
import { readSmallFile } from "../../base/disk/whole-files.ts";
import type { Logger } from "../../base/logger.ts";
import { SEGMENT_HEADER_BYTES } from "../../wal/frame.ts";
import { readKept } from "../orphan/kept-documents.ts";
import { MemberFile } from "./member-file.ts";

/** The first frame of a log file begins within these bytes. A file without frames may end in zeros. */
const HEAD_BYTES = 8192;

interface Place {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly logger: Logger;
}

/**
 * Returns "unformed" if the directory is unused and its cluster is known to have had no set, "spare" for any other unused one.
 * A founder and a restored directory have data before MEMBER names their set, so the files are checked too.
 */
export function usageOf(place: Place): "used" | "spare" | "unformed" {
  const state = MemberFile.open(place.fileSystem, place.directory)?.state;
  if (state?.setId !== "" || state.promise.epoch > 0 || hasData(place)) return "used";
  return readKept(place, state.clusterId)?.cluster.setsFormed === 0 ? "unformed" : "spare";
}

function hasData({ fileSystem, directory }: Place): boolean {
  const filesIn = (folder: string) => {
    fileSystem.makeDirectory(folder);
    const paths = fileSystem.list(folder).map((name) => `${folder}/${name}`);
    return paths.filter((path) => !fileSystem.status(path).isDirectory);
  };
  const hasFrames = (path: string) =>
    readSmallFile(fileSystem, path, HEAD_BYTES).subarray(SEGMENT_HEADER_BYTES).some(Boolean);
  return (
    filesIn(`${directory}/tables`).some((path) => path.endsWith(".table")) ||
    filesIn(`${directory}/wal`).some((path) => path.endsWith(".log") && hasFrames(path))
  );
}
