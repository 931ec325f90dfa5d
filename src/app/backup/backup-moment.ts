/** What the tools that read a backup share: the open repository, and the options that name a moment in it. */
import { type Command, Option } from "commander";
import { type ObjectStore, ObjectStoreError } from "../../backup/objects/object-store.ts";
import { openObjects } from "../../backup/objects/open-objects.ts";
import type { BackupHistory } from "../../backup/repository/documents.ts";
import { RepositoryError } from "../../backup/repository/format.ts";
import { holdHistory } from "../../backup/repository/hold.ts";
import { readKeyFiles } from "../../backup/repository/keys.ts";
import { Repository } from "../../backup/repository/repository.ts";
import { chooseHistory, type RestoreWish } from "../../backup/restore/choose-point.ts";
import { momentText, parseMoment } from "../../backup/restore/moment-text.ts";
import { RestoreError } from "../../backup/restore/restore-error.ts";
import type { Clock } from "../../base/clock.ts";
import type { ProcessMemory } from "../../base/memory/process-memory.ts";
import {
  addRepositoryOptions,
  type RepositoryFlags,
  repositoryPlace,
} from "../shared/backup-options.ts";

/** The errors of a backup whose message is all that an operator needs. */
export const BACKUP_ERRORS = [RestoreError, RepositoryError, ObjectStoreError];

const COLLECT_BYTES = 16 * 1024 * 1024;
const UNCOLLECTED_BYTES_MAX = 160 * 1024 * 1024;

export const TIMES_HELP = `
Times:
  2026-12-27T14:03:05.250Z   '2026-12-27 14:03'   '2026-12-27 14:03 Europe/Berlin'   14:03   'yesterday 14:00'
  '10 minutes ago'   -2h   1798380185 (Unix seconds or milliseconds)
  A time without a zone is read in this machine's zone, and the zone is printed. Writes of that very millisecond are included.
`;

export interface MomentFlags extends RepositoryFlags {
  readonly at?: string | undefined;
  readonly beforeFlush?: boolean | undefined;
  readonly history?: string | undefined;
  readonly line?: string | undefined;
  /** False: nothing is written to the repository. */
  readonly hold?: boolean | undefined;
}

export interface MomentEnvironment {
  readonly clock: Clock;
  readonly variables: Readonly<Record<string, string | undefined>>;
  /** The machine's time zone, as an IANA name. */
  readonly zone: string;
  randomBytes(count: number): Uint8Array;
}

export interface HeldBackup {
  readonly repository: Repository;
  readonly history: BackupHistory;
}

/**
 * Returns a function for progress that collects the garbage if the process has grown. Not all buffers of an object can be freed
 * at once, and reading ahead keeps them alive through the young collections of a MemoryGuard.
 */
export function garbageCollector(memory: ProcessMemory): (doneBytes: number) => void {
  let lastBytes = 0;
  return (doneBytes) => {
    // The count begins again with each set.
    if (Math.abs(doneBytes - lastBytes) < COLLECT_BYTES) return;
    lastBytes = doneBytes;
    if (memory.residentBytes() > UNCOLLECTED_BYTES_MAX) memory.collect();
  };
}

export function addMomentOptions(command: Command): Command {
  command
    .option("--at <time>", "the moment of the backup (default: the last write of each replica set)")
    .addOption(
      new Option(
        "--before-flush",
        "the moment before the last FLUSHALL or FLUSHDB that removed keys",
      ).conflicts("at"),
    )
    .option(
      "--history <id>",
      "the history, or the start of its id, if the repository has several: dkv backup list shows them. With commas: the first that has the moment",
    )
    .option(
      "--line <names>",
      "the copy to take, if two copies of a server or cluster wrote to one history: a line of each replica set, with commas",
    );
  return addRepositoryOptions(command);
}

/** `note` gets the zone, if one was assumed. Throws MomentError. */
export function wishOf(
  { at, beforeFlush, line }: MomentFlags,
  { clock, zone }: MomentEnvironment,
  note: (text: string) => void,
): RestoreWish {
  if (at === undefined) return { isBeforeFlush: beforeFlush, line };
  const { ms, assumedZone } = parseMoment(at, { nowMs: Math.floor(clock.wallMs()), zone });
  if (assumedZone !== undefined)
    note(`'${at}' has no zone, and is read in ${assumedZone}: ${momentText(ms, assumedZone)}`);
  return { atMs: ms, line };
}

export interface OpenPlace {
  /** The caller closes it. */
  readonly objects: ObjectStore;
  /** `through` is `objects`, or a wrapper of it. Throws StartupError and RepositoryError. */
  openRepository(through: ObjectStore): Promise<Repository>;
}

/** Makes no request. Throws StartupError. */
export function openPlace(
  address: string,
  flags: RepositoryFlags,
  { clock, variables, randomBytes }: Omit<MomentEnvironment, "zone">,
): OpenPlace {
  const { objects: options, keyFile } = repositoryPlace(address, flags, variables);
  const random = () => Buffer.from(randomBytes(4)).readUInt32LE() / 2 ** 32;
  return {
    objects: openObjects(options, { clock, random }),
    openRepository: async (objects) => {
      const secret = keyFile === undefined ? undefined : readKeyFiles(keyFile);
      return await Repository.open({ objects, secret, random: randomBytes });
    },
  };
}

export interface BackupRequest {
  readonly address: string;
  readonly flags: MomentFlags;
  readonly wish: RestoreWish;
  note(text: string): void;
}

/** Runs `action` while prune leaves the history alone. Throws StartupError, and one of BACKUP_ERRORS. */
export async function withHeldBackup<T>(
  { address, flags, wish, note }: BackupRequest,
  environment: MomentEnvironment,
  action: (backup: HeldBackup) => Promise<T>,
): Promise<T> {
  const { objects, openRepository } = openPlace(address, flags, environment);
  try {
    const repository = await openRepository(objects);
    const id = await chooseHistory(repository, flags.history, wish);
    const hold =
      flags.hold === false ? undefined : await holdHistory(repository, id, environment.clock);
    if (hold?.isHeld === false)
      note("the repository cannot be written, so a prune meanwhile may remove what is being read");
    try {
      return await action({ repository, history: await repository.history(id) });
    } finally {
      await hold?.release();
    }
  } finally {
    objects.close();
  }
}
