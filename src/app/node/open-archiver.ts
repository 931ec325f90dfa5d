/** Makes the archiver of a node that has `backup-to`. A node without it starts no Worker, and loads no code of S3. */
import type { Archiver } from "../../backup/archiver/archiver.ts";
import { sourceFolders, watchSource } from "../../base/process/source-stamp.ts";
import type { Coordinator } from "../../cluster/coordination/coordinator.ts";
import { keptLogFilesMax } from "../../server/ports/admission.ts";
import { removeTableLinks } from "../../store/directory/archive-access.ts";
import { divideMemory } from "./memory-plan.ts";
import type { NodeParts } from "./node-parts.ts";

/**
 * Returns undefined without `backup-to`. Throws StartupError for a wrong address or key, but not for a repository that is away.
 * The store gets the result's `hold` when it opens. A node of a cluster gives its `coordinator`.
 */
export async function openArchiver(
  parts: NodeParts,
  coordinator?: () => Coordinator,
): Promise<Archiver | undefined> {
  const { config, clock, fileSystem, directory } = parts;
  // They are left by a crash, and keep the space of merged tables.
  removeTableLinks(parts);
  const address = config.get("backup-to");
  if (address === "") return undefined;
  const { backupPlace } = await import("../shared/backup-options.ts");
  const { readKeyFiles } = await import("../../backup/repository/keys.ts");
  const { Archiver } = await import("../../backup/archiver/archiver.ts");
  const { WorkerSender } = await import("../../backup/archiver/worker-sender.ts");
  const { RecordedRepository } = await import("./recorded-repository.ts");
  const { objects, keyFile } = backupPlace(config, parts.variables ?? {})!;
  const logger = parts.logger.child("backup");
  const setup = {
    objects,
    keyFile,
    secret: keyFile === undefined ? undefined : readKeyFiles(keyFile),
    directory,
    get pieceBytes() {
      return divideMemory(config).backupPieceBytes;
    },
  };
  const requireSameSource = await watchSource(
    sourceFolders(["backup", "store", "lsm", "wal", "base"]),
  );
  const archiver = new Archiver({
    sender: new WorkerSender(setup, clock, (text) => logger.warn({}, text), requireSameSource),
    record: new RecordedRepository({ address, fileSystem, directory, coordinator }),
    clock,
    logger,
    logFilesMax: keptLogFilesMax(parts.host.openFilesMax, config),
    settings: () => ({
      intervalMs: config.get("backup-interval"),
      keepMs: config.get("backup-keep"),
      logBytesMax: config.get("backup-log-max"),
      bytesPerSecond: config.get("backup-rate"),
    }),
  });
  try {
    await archiver.checkRepository();
  } catch (error) {
    await archiver.close();
    throw error;
  }
  return archiver;
}
