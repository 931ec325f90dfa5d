/**
 * Data directories as the sources of an export: that of a server by itself, or those of a cluster's nodes.
 *
 * A node does not store how far its log is committed. So one directory gives its whole log: less could lack an answered write. Of
 * several directories of one replica set, the export takes the log that an election would take: the latest epoch, then the longest.
 */

import type { Clock } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { measureFolder } from "../../base/disk/whole-files.ts";
import { UNLOGGED } from "../../base/logger.ts";
import { counted } from "../../base/text/figures.ts";
import { readKept } from "../../cluster/orphan/kept-documents.ts";
import { MemberFile, type MemberState } from "../../cluster/start/member-file.ts";
import { openIndexes } from "../../search/index/indexes.ts";
import { readIdentity, slotHashOf } from "../../store/directory/identity.ts";
import {
  IDENTITY_FILE,
  IMPORTING_FILE,
  refuseUnfinishedRestore,
} from "../../store/directory/layout.ts";
import { requireOwnPlaces } from "../../store/directory/stamps.ts";
import { openReadOnly } from "../../store/open-read-only.ts";
import { ExportError } from "./export-error.ts";
import type { ExportSource } from "./export-source.ts";
import { KeySelection } from "./key-selection.ts";
import { type ExportedNode, requireCoverage } from "./set-coverage.ts";

export interface DirectoryParts {
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  /** Returns a new, empty directory for temporary files. */
  makeScratch(): string;
  /** Called after each file of a log that is replayed. May throw. */
  onRecovering(): void;
  note(text: string): void;
}

interface DirectorySource extends ExportSource {
  /** Undefined for a server by itself. */
  readonly member: MemberState | undefined;
}

function bytesIn(fileSystem: FileSystem, folder: string): number {
  return fileSystem.exists(folder) ? measureFolder(fileSystem, folder) : 0;
}

function sourceOf(directory: string, parts: DirectoryParts): DirectorySource {
  const { fileSystem, clock, onRecovering } = parts;
  if (!fileSystem.exists(directory)) throw new ExportError(`${directory} does not exist`);
  if (fileSystem.exists(`${directory}/${IMPORTING_FILE}`))
    throw new ExportError(
      `${directory} has only a part of Redis's data: start the server with it, which imports all of it`,
    );
  refuseUnfinishedRestore(fileSystem, directory);
  if (!fileSystem.exists(`${directory}/${IDENTITY_FILE}`))
    throw new ExportError(`${directory} is not a data directory: name the server's --dir`);
  requireOwnPlaces({ fileSystem, directory });
  const member = MemberFile.open(fileSystem, directory)?.state;
  const marksFrom = member === undefined ? 0 : (member.marksFrom ?? Number.POSITIVE_INFINITY);
  const options = { fileSystem, clock, directory, marksFrom, onRecovering };
  return {
    name: directory,
    directoryId: readIdentity(fileSystem, directory).directoryId,
    bytes: bytesIn(fileSystem, `${directory}/tables`) + bytesIn(fileSystem, `${directory}/wal`),
    member,
    open: () => openReadOnly({ ...options, openIndexes, scratch: parts.makeScratch() }),
  };
}

async function newestOf(sources: readonly DirectorySource[]): Promise<DirectorySource> {
  if (sources.length === 1) return sources[0]!;
  const logs = [];
  for (const source of sources) {
    const { epoch, lastIndex, close } = await source.open();
    await close();
    logs.push({ source, epoch, lastIndex });
  }
  return logs.sort((a, b) => b.epoch - a.epoch || b.lastIndex - a.lastIndex)[0]!.source;
}

function requireWhole(
  sets: ReadonlyMap<string, readonly DirectorySource[]>,
  { fileSystem }: DirectoryParts,
  selection = new KeySelection({}),
): void {
  const nodeOf = ({ name, member }: DirectorySource): ExportedNode => ({
    ...member!,
    own: readKept({ fileSystem, directory: name, logger: UNLOGGED }, member!.clusterId)?.own,
  });
  const [some] = [...sets.values()][0]!;
  requireCoverage(
    new Map([...sets].map(([setId, sources]) => [setId, sources.map(nodeOf)])),
    selection.slotsBy(slotHashOf(readIdentity(fileSystem, some!.name))),
  );
}

/** Returns one source for a server by itself, or one for each selected replica set. REQUIRES: no server uses the directories. */
export async function directorySources(
  directories: readonly string[],
  parts: DirectoryParts,
  selection?: KeySelection,
): Promise<ExportSource[]> {
  const all = directories.map((directory) => sourceOf(directory, parts));
  const first = all[0]!;
  const named = selection?.setsAmong([
    ...new Set(all.flatMap(({ member }) => member?.setId || [])),
  ]);
  if (all.length === 1 && first.member === undefined) return all;
  const clusterId = first.member?.clusterId;
  const other = all.slice(1).find(({ member }) => !member || member.clusterId !== clusterId);
  if (other !== undefined)
    throw new ExportError(
      `${first.name} and ${other.name} are not nodes of one cluster: export each to a file of its own`,
    );
  const sets = Map.groupBy(all, ({ member }) => member!.setId);
  for (const { name } of sets.get("") ?? []) parts.note(`${name} is in no replica set: left out`);
  sets.delete("");
  if (sets.size === 0)
    throw new ExportError("no directory has data of a replica set: name those of other nodes");
  if (named === undefined) requireWhole(sets, parts, selection);
  const sources: ExportSource[] = [];
  for (const [setId, nodes] of sets) {
    if (named?.includes(setId) === false) continue;
    const newest = await newestOf(nodes);
    sources.push(newest);
    parts.note(
      `replica set ${setId} comes from ${newest.name}, the newest of ${counted(nodes.length, "log")}`,
    );
  }
  return sources;
}
