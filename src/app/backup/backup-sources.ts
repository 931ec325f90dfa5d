/** A moment of a backup as the sources of an export. Each replica set is restored into a scratch directory when its turn comes. */

import type { RestorePoint } from "../../backup/repository/catalog.ts";
import { SERVER_SET } from "../../backup/repository/names.ts";
import type { Repository } from "../../backup/repository/repository.ts";
import { restoreSet } from "../../backup/restore/restore-set.ts";
import type { RestoredPlace } from "../../backup/restore/restored-store.ts";
import { stoppedAt } from "../../base/clock.ts";
import type { DirectoryParts } from "../../migration/export/directory-sources.ts";
import type { ExportSource } from "../../migration/export/export-source.ts";
import { openIndexes } from "../../search/index/indexes.ts";
import { openReadOnly, type ReadOnlyOptions } from "../../store/open-read-only.ts";

/** The size of a set is not known before its turn, so all have the same share of the progress. */
const SHARE_BYTES = 2 ** 30;

export interface BackupParts extends DirectoryParts {
  /** May throw. */
  onRestoring(doneBytes: number, totalBytes: number): void;
}

export interface ExportedSet {
  readonly point: RestorePoint;
  /** Changes the restored data before it is read. */
  settle?(place: RestoredPlace): Promise<void>;
}

type RestoringPlace = Pick<ReadOnlyOptions, "fileSystem" | "clock" | "onRecovering" | "directory">;

/** REQUIRES: a hold keeps prune away until the last source has been opened. */
export function backupSources(
  repository: Repository,
  sets: readonly ExportedSet[],
  parts: BackupParts,
): ExportSource[] {
  return sets.map((set) => {
    let restored: Promise<RestoringPlace> | undefined;
    return {
      name: set.point.set === SERVER_SET ? "the backup" : `set ${set.point.set} of the backup`,
      bytes: SHARE_BYTES,
      async open() {
        restored ??= restore(repository, set, parts);
        const place = await restored;
        return await openReadOnly({
          ...place,
          openIndexes,
          marksFrom: 0,
          scratch: parts.makeScratch(),
        });
      },
    };
  });
}

async function restore(
  repository: Repository,
  { point, settle }: ExportedSet,
  parts: BackupParts,
): Promise<RestoringPlace> {
  const { fileSystem, onRecovering, note } = parts;
  const clock = stoppedAt(parts.clock, point.timeMs ?? 0);
  const place = { fileSystem, clock, onRecovering, directory: parts.makeScratch() };
  await restoreSet(repository, point, {
    ...place,
    note,
    skipsUsers: true,
    onProgress: parts.onRestoring,
    settle: async ({ segmentBytes }) => await settle?.({ ...place, segmentBytes }),
  });
  return place;
}
