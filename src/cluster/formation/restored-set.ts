/**
 * A replica set that a restore has made (restored-cluster.ts), until it has its data.
 *
 *     the only member is a placeholder ──► a node starts with the restored directory ──► it is elected; learners get checkpoints
 *     empty nodes become learners          and takes that place                          and become members, as with a founder
 *
 * Only a member can be elected, and no node has the placeholder's id. So an empty node never becomes the writer. The place is taken
 * once: a second restored directory has other frames at the end of its log, and is refused.
 *
 * The file RESTORED_SET names the set, and the id that the node will have. MEMBER replaces that file.
 *
 *     <node id> <cluster id> <set id>\n
 */

import type { FileSystem } from "../../base/disk/file-system.ts";
import { readConfirmedFile, removeIfPresent, writeSmallFile } from "../../base/disk/whole-files.ts";
import { CorruptionError, StartupError } from "../../base/errors.ts";
import { RESTORED_SET_FILE } from "../../store/directory/layout.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import { type ReplicaSetDocument, replicaSetDocument } from "../coordination/documents.ts";
import { setPath } from "../coordination/paths.ts";
import type { NodeLife } from "../replication/quorum.ts";

const NOTE = /^([0-9a-f]{40}) ([0-9a-f]{40}) ([0-9a-f]{40})\n$/;
const NOTE_BYTES = 123;

export interface RestoredSetNote {
  readonly nodeId: string;
  readonly clusterId: string;
  readonly setId: string;
}

/** The placeholder has the id of its set. */
export function placeholderOf(setId: string): NodeLife {
  return { nodeId: setId, incarnation: 1 };
}

export function awaitsData({ id, members }: ReplicaSetDocument): boolean {
  return members[0]?.nodeId === id;
}

/** Returns the placeholder, or the node that has brought a log with epochs and is not elected yet: its recovery may take long. */
export function awaitedMemberOf(set: ReplicaSetDocument): NodeLife | undefined {
  return awaitsData(set) || (set.writer === null && set.epoch > 0) ? set.members[0] : undefined;
}

/** Returns undefined if the directory has no note. Throws CorruptionError. */
export function readRestoredSetNote(
  fileSystem: FileSystem,
  directory: string,
): RestoredSetNote | undefined {
  const path = `${directory}/${RESTORED_SET_FILE}`;
  if (!fileSystem.exists(path)) return undefined;
  const bytes = readConfirmedFile(fileSystem, path, NOTE_BYTES);
  const match = NOTE.exec(bytes.toString("latin1"));
  if (match === null)
    throw new CorruptionError("the note of a restored set cannot be read", { path });
  return { nodeId: match[1]!, clusterId: match[2]!, setId: match[3]! };
}

/** Writes the note durably. REQUIRES: the restore has not ended, so no node can read a torn note. */
export function writeRestoredSetNote(
  fileSystem: FileSystem,
  directory: string,
  { nodeId, clusterId, setId }: RestoredSetNote,
): void {
  const note = `${nodeId} ${clusterId} ${setId}\n`;
  writeSmallFile(fileSystem, `${directory}/${RESTORED_SET_FILE}`, note, "synced");
  fileSystem.syncDirectory(directory);
}

export function removeRestoredSetNote(fileSystem: FileSystem, directory: string): void {
  removeIfPresent(fileSystem, `${directory}/${RESTORED_SET_FILE}`);
}

/**
 * Makes the node the only member of its set, which continues the epochs of the log. Returns false if it has to be tried again.
 * Throws StartupError if another directory has that place, or if the restore has left the documents open.
 */
export async function takePlace(
  coordinator: Coordinator,
  directory: string,
  { nodeId, setId }: RestoredSetNote,
  epoch: number,
): Promise<boolean> {
  const path = setPath(setId);
  const read = await coordinator.read(path, { fresh: true });
  if (read.kind === "unavailable") return false;
  const set = read.kind === "ok" ? replicaSetDocument.parse(path, read.data) : undefined;
  // An earlier start has taken the place. If the set has had a writer, that start was in a copy of this directory.
  if (set?.members[0]?.nodeId === nodeId && set.writer === null) return true;
  if (read.kind !== "ok" || !awaitsData(set!))
    throw new StartupError(
      `${directory} was restored for replica set ${setId}, which has its data from another directory already. Start this node with an empty directory: it gets a copy`,
    );
  const data = replicaSetDocument.encode({ ...set!, epoch, members: [{ nodeId, incarnation: 1 }] });
  return (await coordinator.write(path, data, read.version)).kind === "ok";
}

export function otherClusterError(directory: string, { clusterId }: RestoredSetNote): StartupError {
  return new StartupError(
    `${directory} was restored for cluster ${clusterId}, and the coordinator does not have that: set zookeeper as it was given to dkv restore --cluster`,
  );
}
