/**
 * The command `restore <repository> --dir <dir>`: arguments, progress, the report and exit status. The restore itself is in
 * src/backup/restore.
 *
 *   0 the directory is ready    1 the restore has failed    2 wrong arguments
 */
import * as path from "node:path";
import { Command, Option } from "commander";
import { overlapProblem } from "../../backup/objects/directory-objects.ts";
import { SERVER_SET } from "../../backup/repository/names.ts";
import { ignoreDamage } from "../../backup/repository/repository.ts";
import { choosePoint, type RestoreWish } from "../../backup/restore/choose-point.ts";
import { latestMsOf, planCluster } from "../../backup/restore/cluster-plan.ts";
import { MomentError, momentText } from "../../backup/restore/moment-text.ts";
import { inspectTarget, type RestoredSet } from "../../backup/restore/restore-directory.ts";
import { RestoreError } from "../../backup/restore/restore-error.ts";
import { type RestoreTarget, restoreSet } from "../../backup/restore/restore-set.ts";
import { countKeys, endFeeds, withRestoredStore } from "../../backup/restore/restored-store.ts";
import { stoppedAt } from "../../base/clock.ts";
import { DirectoryLock } from "../../base/disk/directory-lock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { removeTree } from "../../base/disk/scratch-files.ts";
import { isSeen } from "../../base/disk/whole-files.ts";
import { CorruptionError, DiskError, StartupError } from "../../base/errors.ts";
import { MemoryGuard } from "../../base/memory/memory-guard.ts";
import type { ProcessMemory } from "../../base/memory/process-memory.ts";
import { slotCount } from "../../base/slots/slot-ranges.ts";
import { bytesText, countText, durationText } from "../../base/text/figures.ts";
import { DocumentError } from "../../cluster/coordination/documents.ts";
import { RESTORED_SET_FILE, RESTORING_FILE, STORE_FOLDERS } from "../../store/directory/layout.ts";
import { readUsersFile } from "../../store/directory/users-file.ts";
import type { FeedSource } from "../../store/log/feed-sources.ts";
import { readOnlyMemoryBytes } from "../../store/open-read-only.ts";
import type { Output } from "../../tools/environment.ts";
import { ProgressLine } from "../../tools/terminal/progress-line.ts";
import { parseArguments } from "../shared/command-arguments.ts";
import {
  addMomentOptions,
  BACKUP_ERRORS,
  garbageCollector,
  type HeldBackup,
  type MomentEnvironment,
  type MomentFlags,
  TIMES_HELP,
  wishOf,
  withHeldBackup,
} from "./backup-moment.ts";
import {
  bytesOfSets,
  type FixedRestore,
  type FixingParts,
  fixRestore,
  historiesAfter,
  readFixedRestore,
  restoreFixedSet,
  setNumberOf,
  shapeOf,
} from "./fixed-restore.ts";
import { ClusterRestore, doneText, recordedHistory } from "./restore-cluster.ts";
import {
  addClusterOptions,
  CLUSTER_HELP,
  type ClusterFlags,
  clusterUsageProblem,
  repeatedCommand,
  withCoordinator,
} from "./restore-cluster-options.ts";
import { restoreAsServer, type SetsRestore } from "./restore-sets.ts";

const EXIT_DONE = 0;
const EXIT_FAILED = 1;
const EXIT_USAGE = 2;
/** The default of the directive `databases`. */
const DEFAULT_DATABASES = 16;

export interface RestoreEnvironment extends MomentEnvironment {
  readonly fileSystem: FileSystem;
  readonly processMemory: ProcessMemory;
  readonly stdout: Output;
  readonly stderr: Output;
  /** The command line that starts the program, for help texts. */
  readonly command: string;
  /** Is aborted when a signal asks the process to stop. */
  readonly signal: AbortSignal;
  readonly userId: number;
  ownerOf(path: string): number;
}

interface RestoreFlags extends MomentFlags, ClusterFlags {
  /** Undefined only with --cluster. */
  readonly dir: string | undefined;
  readonly users: boolean;
  readonly oldUsers?: boolean;
  readonly keepFeeds?: boolean;
  readonly quiet: boolean;
}

/** Runs the command with the arguments after its name. Returns the exit status. */
export async function runRestore(
  argv: readonly string[],
  environment: RestoreEnvironment,
): Promise<number> {
  const { command, stderr, fileSystem } = environment;
  const program = describeCommand(command);
  const outcome = parseArguments(program, argv, environment);
  if (outcome !== "parsed") return outcome === "help" ? EXIT_DONE : EXIT_USAGE;
  const flags = program.opts<RestoreFlags>();
  const problem = clusterUsageProblem(flags);
  if (problem !== undefined) {
    stderr.write(`error: ${problem}\n`);
    return EXIT_USAGE;
  }
  try {
    const run = new RestoreRun(program.args[0]!, flags, environment);
    await (flags.cluster ? run.runCluster(repeatedCommand(command, program)) : run.run());
    return EXIT_DONE;
  } catch (error) {
    if (error instanceof MomentError) {
      stderr.write(`error: --at ${error.message}\n`);
      return EXIT_USAGE;
    }
    const kinds = [...BACKUP_ERRORS, StartupError, DiskError, CorruptionError, DocumentError];
    if (!kinds.some((kind) => error instanceof kind)) throw error;
    stderr.write(`dkv: cannot restore: ${(error as Error).message}\n`);
    if (flags.dir !== undefined && isSeen(fileSystem, path.resolve(flags.dir, RESTORING_FILE)))
      stderr.write(
        `No server starts on ${flags.dir} until a restore into it has finished. The next one keeps what it can use.\n`,
      );
    return EXIT_FAILED;
  }
}

class RestoreRun {
  readonly #address: string;
  readonly #flags: RestoreFlags;
  readonly #environment: RestoreEnvironment;
  readonly #directory: string;
  readonly #startMs: number;
  #progress: ProgressLine | undefined = undefined;

  constructor(address: string, flags: RestoreFlags, environment: RestoreEnvironment) {
    this.#address = address;
    this.#flags = flags;
    this.#environment = environment;
    this.#directory = path.resolve(flags.dir ?? "");
    this.#startMs = environment.clock.monotonicMs();
  }

  async run(): Promise<void> {
    const flags = this.#flags;
    const note = (text: string): void => this.#note(text);
    const wish = wishOf(flags, this.#environment, note);
    this.#checkDirectory();
    const request = { address: this.#address, flags, wish, note };
    await withHeldBackup(request, this.#environment, (backup) =>
      backup.history.isCluster
        ? this.#restoreSets(backup, wish)
        : this.#restoreServer(backup, wish),
    ).finally(() => this.#progress?.clear());
  }

  /** `repeated` is the command for the other sets. */
  async runCluster(repeated: string): Promise<void> {
    const { plan, dir, dryRun } = this.#flags;
    const wish = wishOf(this.#flags, this.#environment, (text) => this.#note(text));
    if (dir !== undefined) this.#checkDirectory();
    const given = plan === undefined ? undefined : readFixedRestore(plan);
    try {
      if (dryRun === true) await this.#showPlan(wish);
      else if (given !== undefined && dir !== undefined) await this.#restorePlannedSet(given);
      else await this.#runWithZookeeper(wish, given, repeated);
    } finally {
      this.#progress?.clear();
    }
  }

  #withBackup(
    history: string | undefined,
    wish: RestoreWish,
    action: (parts: FixingParts, history: string) => Promise<void>,
  ): Promise<void> {
    const { at = "", beforeFlush, line } = this.#flags;
    const moment = beforeFlush === true ? "--before-flush" : at;
    const request = line === undefined ? moment : `${moment} --line ${line}`;
    const note = (text: string): void => this.#note(text);
    const asked = { address: this.#address, flags: { ...this.#flags, history }, wish, note };
    return withHeldBackup(asked, this.#environment, (backup) =>
      action({ ...this.#setsRestore(backup), request }, backup.history.id),
    );
  }

  async #fix(parts: FixingParts, history: string, wish: RestoreWish): Promise<FixedRestore> {
    const cut = await planCluster(parts.repository, history, wish, parts.note);
    return await fixRestore(parts, cut, this.#flags);
  }

  #showPlan(wish: RestoreWish): Promise<void> {
    return this.#withBackup(this.#flags.history, wish, async (parts, history) => {
      const fixed = await this.#fix(parts, history, wish);
      const { mode, momentMs, sets } = fixed.plan;
      const tableBytes = await bytesOfSets(parts.repository, fixed.plan);
      const laterHistories = await historiesAfter(parts.repository, history);
      const { segmentBytes } = await shapeOf(parts.repository, fixed.plan);
      const lines = sets.map(
        ({ slots, replicationFactor }, at) =>
          `  set ${at + 1}: ${countText(slotCount(slots))} slots, replication-factor ${replicationFactor}, ${bytesText(tableBytes[at]!)} of tables\n`,
      );
      this.#environment.stdout.write(
        this.#flags.json === true
          ? `${JSON.stringify({ ...fixed, tableBytes, laterHistories, segmentBytes })}\n`
          : `${mode} cluster at ${momentText(momentMs)}, from history ${history}\n${lines.join("")}`,
      );
    });
  }

  #restorePlannedSet(fixed: FixedRestore): Promise<void> {
    const set = { number: setNumberOf(fixed.plan, this.#flags.set), directory: this.#directory };
    return this.#withBackup(fixed.plan.history, {}, async (parts) => {
      const keyCount = await this.#withLock(() => restoreFixedSet(parts, fixed, set));
      this.#progress?.clear();
      if (!this.#flags.quiet)
        this.#environment.stdout.write(`set ${set.number}: ${doneText({ ...set, keyCount })}\n`);
    });
  }

  #runWithZookeeper(wish: RestoreWish, given: FixedRestore | undefined, repeated: string) {
    const flags = this.#flags;
    return withCoordinator(flags, this.#environment, async (coordinator, config) => {
      const recorded = await recordedHistory(coordinator);
      const named = given?.plan.history ?? flags.history ?? recorded;
      await this.#withBackup(named, wish, async (parts, history) => {
        const own = [config.get("requirepass"), config.get("requirepass-also")].filter(Boolean);
        const passwords = flags.ownPassword === true ? own : [];
        const restore = await ClusterRestore.open(
          { ...parts, coordinator, history, passwords },
          flags,
          async () => given ?? (await this.#fix(parts, history, wish)),
        );
        const { fixed } = restore;
        if (given !== undefined && given.clusterId !== fixed.clusterId)
          throw new RestoreError("ZooKeeper has another restore at this path: name a new path");
        const done =
          flags.dir === undefined
            ? undefined
            : { number: await restore.chooseSet(flags.set), directory: this.#directory };
        const keyCount = done && (await this.#withLock(() => restoreFixedSet(parts, fixed, done)));
        this.#progress?.clear();
        if (flags.quiet) return;
        const words = { restore: repeated, zookeeper: config.get("zookeeper") };
        this.#environment.stdout.write(await restore.report(words, done && { ...done, keyCount }));
      });
    });
  }

  /** Refuses a directory before the repository is asked, and before anything is made. */
  #checkDirectory(): void {
    const { fileSystem, userId, ownerOf } = this.#environment;
    const directory = this.#directory;
    if (this.#flags.dir === "") throw new RestoreError("--dir is empty: name a directory");
    if (
      !this.#address.startsWith("s3://") &&
      overlapProblem(path.resolve(this.#address), directory) !== undefined
    )
      throw new RestoreError(
        `${directory} and the repository are in each other: name another --dir`,
      );
    if (!fileSystem.exists(directory)) return;
    if (!fileSystem.status(directory).isDirectory)
      throw new RestoreError(`${directory} is a file: name a new or empty directory`);
    // The restore of a set may be repeated when it has finished.
    if (!this.#flags.cluster || !fileSystem.exists(`${directory}/${RESTORED_SET_FILE}`))
      inspectTarget({ fileSystem, directory });
    const owner = ownerOf(directory);
    if (owner !== userId && owner !== 0)
      this.#note(
        `${directory} belongs to user ${owner}, and the files will belong to user ${userId}: give them to the server's user by chown -R`,
      );
  }

  /** For the request that a directory notes. A restore that has begun with other users does not keep them. */
  get #usersWord(): string {
    const { users, oldUsers } = this.#flags;
    return oldUsers ? "old" : users ? "newest" : "none";
  }

  async #restoreServer(backup: HeldBackup, wish: RestoreWish): Promise<void> {
    const { repository, history } = backup;
    const { fileSystem } = this.#environment;
    const { at, beforeFlush } = this.#flags;
    const users = this.#usersWord;
    const directory = this.#directory;
    const request = JSON.stringify([repository.id, history.id, at, beforeFlush, users, wish.line]);
    const begun = inspectTarget({ fileSystem, directory });
    const isNewest = at === undefined && beforeFlush !== true;
    const pinned = begun?.request === request && !isNewest ? begun.point : undefined;
    const set = { history: history.id, set: SERVER_SET };
    const point = pinned ?? (await choosePoint(repository, set, wish, (text) => this.#note(text)));
    if (begun !== undefined)
      this.#note(
        `${directory} has an unfinished restore: continuing to ${momentText(point.timeMs!)}`,
      );
    let keyCount = 0;
    const settle = async (restored: RestoredSet) => {
      keyCount = await this.#settle(restored, point.timeMs ?? restored.clockMs);
    };
    const restored = await this.#withLock(() =>
      restoreSet(repository, point, { ...this.#target(request), settle }),
    );
    const lastWrite =
      point.index === 0 ? "none" : `${momentText(restored.clockMs)}, frame ${point.index}`;
    await this.#report(
      backup,
      point.timeMs ?? restored.clockMs,
      { bytes: restored.bytes, keyCount },
      `last write  ${lastWrite}`,
    );
  }

  /** Restores all sets of a cluster into one server. */
  async #restoreSets(backup: HeldBackup, wish: RestoreWish): Promise<void> {
    const { repository, history } = backup;
    const { at, beforeFlush, keepFeeds } = this.#flags;
    const directory = this.#directory;
    const asked = [repository.id, history.id, at, beforeFlush, this.#usersWord];
    const words = `${JSON.stringify(wish.line === undefined ? asked : [...asked, wish.line])} `;
    const begun = inspectTarget({ fileSystem: this.#environment.fileSystem, directory })?.request;
    const isPinned = at !== undefined && begun?.startsWith(words) === true;
    const atMs = isPinned ? Number.parseInt(begun.slice(words.length), 10) : wish.atMs;
    const plan = await planCluster(repository, history.id, { ...wish, atMs }, (text) =>
      this.#note(text),
    );
    if (keepFeeds && plan.sets.length > 1)
      throw new RestoreError(
        "each replica set has its own place in a feed, so one server cannot continue it: leave out --keep-feeds, or add --cluster",
      );
    if (begun !== undefined)
      this.#note(
        `${directory} has an unfinished restore: continuing to ${momentText(plan.momentMs)}`,
      );
    const request = `${words}${atMs} ${Bun.hash.xxHash64(JSON.stringify(plan.sets))}`;
    const size = await this.#withLock(() =>
      restoreAsServer({ ...this.#setsRestore(backup), request }, plan, directory),
    );
    const latestMs = latestMsOf(plan);
    const ends = latestMs > plan.momentMs ? `, the latest of them to ${momentText(latestMs)}` : "";
    await this.#report(backup, plan.momentMs, size, `sets        ${plan.sets.length}${ends}`);
  }

  async #withLock<T>(action: () => Promise<T>): Promise<T> {
    const { fileSystem } = this.#environment;
    fileSystem.makeDirectory(this.#directory);
    fileSystem.syncDirectory(path.dirname(this.#directory));
    const lock = DirectoryLock.acquire(this.#directory, STORE_FOLDERS);
    return await action().finally(() => lock.release());
  }

  #setsRestore({ repository }: HeldBackup): SetsRestore {
    const { fileSystem, clock, processMemory } = this.#environment;
    const collect = garbageCollector(processMemory);
    let current = { work: "", show: this.#beginProgress("") };
    return {
      repository,
      fileSystem,
      clock,
      removeTree,
      skipsUsers: !this.#flags.users,
      takesOldUsers: this.#flags.oldUsers === true,
      note: (text) => this.#note(text),
      onFeed: this.#flags.keepFeeds ? undefined : (feed) => this.#note(feedText(feed)),
      onProgress: (work, done, total) => {
        if (work !== current.work)
          current = { work, show: this.#beginProgress(`restoring ${work}`) };
        collect(done);
        current.show(done, total);
      },
    };
  }

  #target(request: string): RestoreTarget {
    const { fileSystem, processMemory } = this.#environment;
    const collect = garbageCollector(processMemory);
    const show = this.#beginProgress("restoring");
    return {
      fileSystem,
      request,
      directory: this.#directory,
      skipsUsers: !this.#flags.users,
      takesOldUsers: this.#flags.oldUsers === true,
      note: (text) => this.#note(text),
      onProgress: (done, total) => {
        collect(done);
        show(done, total);
      },
    };
  }

  /** Ends the feeds, and returns the number of keys. */
  async #settle({ segmentBytes }: RestoredSet, timeMs: number): Promise<number> {
    const { fileSystem, processMemory } = this.#environment;
    const clock = stoppedAt(this.#environment.clock, timeMs);
    const guard = new MemoryGuard(processMemory, readOnlyMemoryBytes(segmentBytes));
    const show = this.#beginProgress("replaying the log");
    const onRecovering = (done: number, total: number): void => {
      guard.look();
      show(done, total);
    };
    const place = { fileSystem, clock, segmentBytes, onRecovering, directory: this.#directory };
    return await withRestoredStore(place, async (store) => {
      if (!this.#flags.keepFeeds) await endFeeds(store, (feed) => this.#note(feedText(feed)));
      return await countKeys(store);
    });
  }

  #beginProgress(title: string): (doneBytes: number, totalBytes: number) => void {
    const progress = new ProgressLine(this.#environment, title);
    this.#progress?.clear();
    this.#progress = progress;
    return (done, total) => {
      if (this.#environment.signal.aborted) throw new RestoreError("a signal has stopped it");
      if (!this.#flags.quiet) progress.show(done, total, () => bytesText(done));
    };
  }

  async #report(
    { repository, history }: HeldBackup,
    timeMs: number,
    { bytes, keyCount }: { readonly bytes: number; readonly keyCount: number },
    detail: string,
  ) {
    const { fileSystem, clock, stdout, command, zone } = this.#environment;
    const directory = this.#directory;
    if (keyCount === 0)
      this.#note("this moment is empty, with 0 keys: dkv backup list shows the flushes before it");
    if (this.#flags.quiet) return;
    const layout = await repository.layoutAt(history.id, timeMs).catch(ignoreDamage);
    const users = [...(readUsersFile(fileSystem, directory)?.lines.keys() ?? [])];
    const databases = layout?.databases ?? DEFAULT_DATABASES;
    const start = [
      `${command} --dir ${directory}`,
      ...(history.slotHash === "crc16" ? ["--cluster-slot-hash crc16"] : []),
      ...(databases > DEFAULT_DATABASES ? [`--databases ${databases}`] : []),
    ];
    const local = zone === "UTC" ? "" : ` (${momentText(timeMs, zone)} in ${zone})`;
    const seconds = (clock.monotonicMs() - this.#startMs) / 1000;
    const lines = [
      `restored ${bytesText(bytes)} to ${directory} in ${durationText(seconds)}`,
      `moment      ${momentText(timeMs)}${local}`,
      `keys        ${countText(keyCount)}`,
      detail,
      `history     ${history.id}`,
      `users       ${users.join(", ") || "none stored: the server's configuration decides"}`,
      `start       ${start.join(" ")}`,
    ];
    this.#progress?.clear();
    stdout.write(`${lines.join("\n")}\n`);
  }

  #note(text: string): void {
    this.#progress?.clear();
    this.#environment.stderr.write(`note: ${text}\n`);
  }
}

function feedText({ name, server, isLoading }: FeedSource): string {
  const source =
    server === undefined ? `was fed by '${name}'` : `followed ${server.host}:${server.port}`;
  const part = isLoading === true ? ", and had ONLY A PART of the source's keys" : "";
  return `at that moment the server ${source}${part}. The restored one does not, and takes writes; with --keep-feeds it would continue`;
}

function describeCommand(command: string): Command {
  const program = new Command(`${command} restore`)
    .description(
      "Fills an empty directory with the data of a backup as it was at any moment: all databases and functions, with the newest stored users. " +
        "No server starts on the directory until it is complete, and the same command continues a restore that was interrupted. " +
        "Keys that have expired since are gone when the server starts; dkv export shows them. The backup of the restored " +
        "server is a new history, so a drill cannot write into the original's.",
    )
    .usage("<repository> (--dir <dir> | --cluster) [options]")
    .argument("<repository>", "the server's backup-to: a directory, or s3://bucket/prefix")
    .option("--dir <dir>", "the new data directory; if it exists, it has to be empty");
  return addClusterOptions(addMomentOptions(program))
    .option("--no-users", "leave out the users that clients had made with ACL SETUSER")
    .addOption(
      new Option(
        "--old-users",
        "take the users of the restored moment, also those that were deleted since (default: the newest)",
      ).conflicts("users"),
    )
    .option(
      "--keep-feeds",
      "let the restored server continue the REPLICAOF or the import of that moment (default: end them)",
    )
    .option("--no-hold", "write nothing to the repository; a prune meanwhile may make it fail")
    .option("-q, --quiet", "print only notes and errors", false)
    .addHelpText(
      "after",
      `${TIMES_HELP}${CLUSTER_HELP}\nExit status: ${EXIT_DONE} the directory is ready, ${EXIT_FAILED} the restore has failed, ${EXIT_USAGE} wrong arguments.\n` +
        `\nExamples:\n  ${command} restore /mnt/backup --dir /var/lib/dkv\n` +
        `  ${command} restore s3://bucket/dkv --dir drill --at '10 minutes ago'\n` +
        `  ${command} restore s3://bucket/dkv --dir rescued --before-flush --key-file backup.key\n` +
        `  ${command} restore s3://bucket/dkv --cluster --zookeeper zk1:2181/dkv-restored`,
    );
}
