/**
 * The command `export <dir>… <file>`, or `export <repository> <file>`: arguments, the output, progress and exit status. The export itself is in src/migration/export.
 *
 *   0 the file is complete    1 the export has failed    2 wrong arguments
 */
import * as path from "node:path";
import { Command, InvalidArgumentError, Option } from "commander";
import { REPOSITORY_OBJECT } from "../../backup/repository/keys.ts";
import { MomentError, momentText } from "../../backup/restore/moment-text.ts";
import { DirectoryInUseError, keepUnused } from "../../base/disk/directory-lock.ts";
import type { File, FileSystem } from "../../base/disk/file-system.ts";
import {
  isOtherThanFile,
  makeScratchDirectory,
  removeTree,
} from "../../base/disk/scratch-files.ts";
import { isSeen } from "../../base/disk/whole-files.ts";
import { CorruptionError, DiskError, StartupError } from "../../base/errors.ts";
import { MemoryGuard } from "../../base/memory/memory-guard.ts";
import type { ProcessMemory } from "../../base/memory/process-memory.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { addSlots, parseRange, type SlotRange } from "../../base/slots/slot-ranges.ts";
import { bytesText, countText } from "../../base/text/figures.ts";
import { type DirectoryParts, directorySources } from "../../migration/export/directory-sources.ts";
import { ExportError } from "../../migration/export/export-error.ts";
import type { ExportSource } from "../../migration/export/export-source.ts";
import { KeySelection, type SelectionWish } from "../../migration/export/key-selection.ts";
import { type ExportSummary, exportRdb } from "../../migration/export/rdb-export.ts";
import { DIALECTS, type RdbFeature } from "../../rdb/rdb-dialects.ts";
import { LaterFormatError } from "../../store/directory/identity.ts";
import type { Output } from "../../tools/environment.ts";
import { ProgressLine } from "../../tools/terminal/progress-line.ts";
import {
  addMomentOptions,
  BACKUP_ERRORS,
  garbageCollector,
  type MomentEnvironment,
  type MomentFlags,
  TIMES_HELP,
  wishOf,
  withHeldBackup,
} from "../backup/backup-moment.ts";
import { backupSources } from "../backup/backup-sources.ts";
import { parseArguments } from "../shared/command-arguments.ts";
import { planExport } from "./export-plan.ts";

const EXIT_DONE = 0;
const EXIT_FAILED = 1;
const EXIT_USAGE = 2;
const STANDARD_OUTPUT = "-";
const DROPPABLE: readonly RdbFeature[] = ["active-times", "producers", "releases"];
const PARTS_HELP = `
A part of the data:
  A key has to fit all of --set, --slots and --match. The file then has no libraries of functions. Only the sets of a backup that can have
  such keys are restored: one for a pattern that begins with its {tag}. dkv import brings the file into a server or cluster that runs.
`;

export interface ExportEnvironment extends MomentEnvironment {
  readonly fileSystem: FileSystem;
  readonly processMemory: ProcessMemory;
  readonly stdout: {
    readonly isTTY?: boolean;
    write(bytes: string | Uint8Array, done?: (error?: Error | null) => void): unknown;
  };
  readonly stderr: Output;
  /** The command line that starts the program, for help texts. */
  readonly command: string;
  /** Is aborted when a signal asks the process to stop. */
  readonly signal: AbortSignal;
}

interface ExportFlags extends MomentFlags, SelectionWish {
  readonly for: string | undefined;
  readonly drop: readonly RdbFeature[] | undefined;
  readonly aof: boolean;
  readonly functionsOnly: boolean;
  readonly scratch: string | undefined;
  readonly quiet: boolean;
  /** A server runs this command for a client's SYNC. */
  readonly forSync: boolean;
}

interface ExportArguments extends ExportFlags {
  readonly directories: readonly string[];
  /** The address of a backup; undefined for an export of `directories`. */
  readonly repository: string | undefined;
  /** Undefined for the standard output. */
  readonly file: string | undefined;
  /** Undefined for all data. */
  readonly selection: KeySelection | undefined;
}

/** Runs the command with the arguments after its name. Returns the exit status. */
export async function runExport(
  argv: readonly string[],
  environment: ExportEnvironment,
): Promise<number> {
  const { stderr, command } = environment;
  const parsed = parse(argv, environment);
  if (typeof parsed === "number") return parsed;
  const run = new ExportRun(parsed, environment);
  try {
    const { keyCount, libraryCount, bytes } = await run.write().finally(() => run.cleanUp());
    const counts = `${countText(keyCount)} keys and ${countText(libraryCount)} libraries`;
    if (!parsed.quiet)
      stderr.write(`exported ${counts} to ${parsed.file ?? "the output"}: ${bytesText(bytes)}\n`);
    return EXIT_DONE;
  } catch (error) {
    if (error instanceof MomentError) {
      stderr.write(`error: --at ${error.message}\n`);
      return EXIT_USAGE;
    }
    const kinds = [...BACKUP_ERRORS, ExportError, StartupError, DiskError, CorruptionError];
    if (!kinds.some((kind) => error instanceof kind)) throw error;
    const text = `${(error as Error).message}${adviceFor(error, command)}`;
    stderr.write(parsed.forSync ? `${text}\n` : `dkv: cannot export: ${text}\n`);
    return EXIT_FAILED;
  }
}

function adviceFor(error: unknown, command: string): string {
  if (error instanceof DirectoryInUseError)
    return ". Stop the server, or export from it while it runs: redis-cli --rdb dump.rdb";
  if (error instanceof LaterFormatError) return ". Export with a newer version of dkv";
  return error instanceof CorruptionError ? `. ${command} check <dir> lists all damage` : "";
}

class ExportRun {
  readonly #arguments: ExportArguments;
  readonly #environment: ExportEnvironment;
  readonly #progress: ProgressLine;
  /** What cleanUp() has to do, in reverse order. */
  readonly #cleanUps: (() => unknown)[] = [];
  #guard: MemoryGuard | undefined = undefined;

  constructor(parsed: ExportArguments, environment: ExportEnvironment) {
    this.#arguments = parsed;
    this.#environment = environment;
    this.#progress = new ProgressLine(environment, "exporting");
  }

  async write(): Promise<ExportSummary> {
    const { fileSystem, clock } = this.#environment;
    const { directories, repository, file, scratch, selection } = this.#arguments;
    if (file !== undefined && isOtherThanFile(file))
      throw new ExportError(
        `${file} is not a regular file: name the file to write last, or - for the standard output`,
      );
    const parts: DirectoryParts = {
      fileSystem,
      clock,
      note: (text) => this.#note(text),
      makeScratch: () => this.#makeScratch(scratch ?? (file && path.dirname(file))),
      onRecovering: () => this.#show(0, 0, () => "reading the log"),
    };
    if (repository !== undefined) return await this.#writeBackup(repository, parts);
    for (const directory of directories) this.#cleanUps.push(keepUnused(directory));
    const sources = await directorySources(directories, parts, selection);
    return await this.#writeFile(sources, clock.wallMs());
  }

  /** Keys are judged by the time of the backup's moment, so those that have expired since are in the file. */
  #writeBackup(address: string, parts: DirectoryParts): Promise<ExportSummary> {
    const environment = this.#environment;
    const flags = this.#arguments;
    const { note } = parts;
    const wish = wishOf(flags, environment, note);
    const collect = garbageCollector(environment.processMemory);
    const onRestoring = (done: number, total: number): void => {
      collect(done);
      this.#show(0, 0, () => `fetching ${bytesText(done)} of ${bytesText(Math.round(total))}`);
    };
    const request = { address, flags, wish, note };
    return withHeldBackup(request, environment, async (backup) => {
      const { sets, momentMs } = await planExport(backup, wish, flags.selection, note);
      const sources = backupSources(backup.repository, sets, { ...parts, onRestoring });
      const summary = await this.#writeFile(sources, momentMs);
      note(
        `the file has the keys of ${momentText(momentMs)} with their expiries. A server that loads it drops those that have expired since`,
      );
      return summary;
    });
  }

  async #writeFile(sources: readonly ExportSource[], nowMs: number): Promise<ExportSummary> {
    const { fileSystem } = this.#environment;
    const { file, scratch, aof, functionsOnly, drop = [], selection } = this.#arguments;
    const beside = file === undefined ? undefined : path.dirname(file);
    const note = (text: string): void => this.#note(text);
    const output = file === undefined ? undefined : this.#createTemporary(beside);
    let offset = 0;
    const summary = await exportRdb(sources, {
      dialect: DIALECTS.find(({ name }) => name === this.#arguments.for),
      dropped: drop,
      commandSpool: aof ? this.#createTemporary(scratch ?? beside) : undefined,
      isFunctionsOnly: functionsOnly,
      selection,
      nowMs,
      note,
      write: async (bytes) => {
        if (output === undefined) await this.#print(bytes);
        else output.write(bytes, offset);
        offset += bytes.length;
      },
      onProgress: (share, keyCount, memoryBytes) => {
        this.#guard ??= new MemoryGuard(this.#environment.processMemory, memoryBytes);
        this.#guard.look();
        this.#show(share, 1, () => `${countText(keyCount)} keys, ${bytesText(offset)}`);
      },
    });
    if (output === undefined) return summary;
    output.sync();
    fileSystem.rename(output.path, file!);
    fileSystem.syncDirectory(beside!);
    return summary;
  }

  async cleanUp(): Promise<void> {
    this.#progress.clear();
    for (const step of this.#cleanUps.reverse()) await step();
  }

  #makeScratch(parent: string | undefined): string {
    const directory = makeScratchDirectory(parent);
    this.#cleanUps.push(() => removeTree(directory));
    return directory;
  }

  #createTemporary(parent: string | undefined): File {
    const file = this.#environment.fileSystem.open(`${this.#makeScratch(parent)}/part`, "create");
    this.#cleanUps.push(() => file.close());
    return file;
  }

  #print(bytes: Buffer): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#environment.stdout.write(bytes, (error) => {
        if (error) reject(new ExportError(`cannot write the output: ${error.message}`));
        else resolve();
      });
    });
  }

  #show(done: number, total: number, detail: () => string): void {
    if (this.#environment.signal.aborted) throw new ExportError("a signal has stopped it");
    if (!this.#arguments.quiet) this.#progress.show(done, total, detail);
  }

  #note(text: string): void {
    this.#progress.clear();
    this.#environment.stderr.write(`note: ${text}\n`);
  }
}

function parseSets(text: string, before: readonly string[] = []): string[] {
  const names = text.toLowerCase().split(/\s*,\s*/);
  // `dkv restore --set` takes a number, which must not pass for an id.
  if (names.every((name) => /^[0-9a-f]{4,40}$/.test(name))) return [...before, ...names];
  throw new InvalidArgumentError("Give four or more digits that a set's id begins with.");
}

function parseDropped(text: string, before: readonly RdbFeature[] = []): RdbFeature[] {
  const features = text.split(",").map((name) => DROPPABLE.find((each) => each === name));
  if (features.every((feature) => feature !== undefined)) return [...before, ...features];
  throw new InvalidArgumentError(`Choose among ${DROPPABLE.join(", ")}.`);
}

function parseSlots(text: string, before: readonly SlotRange[] = []): SlotRange[] {
  const ranges = text
    .trim()
    .split(/[,\s]+/)
    .map(parseRange);
  if (ranges.every((range) => range !== undefined)) return addSlots(before, ranges);
  throw new InvalidArgumentError(
    `Give dkv's slots, from 0 to ${SLOT_COUNT - 1}, as dkv cluster slots shows them: 0-99,200.`,
  );
}

function describeCommand(command: string): Command {
  const program = new Command(`${command} export`)
    .description(
      "Writes the data of a stopped server or cluster, or any moment of a backup, as an RDB file that Redis and Valkey load: all databases, expiries, " +
        "streams with their groups, and libraries of functions. It changes nothing in the directories. The file appears, or " +
        "replaces an old one, when it is complete and synced. For a running server, use redis-cli --rdb.",
    )
    .usage("[options] <dir>... <file> | <repository> <file>")
    .argument(
      "<paths...>",
      "the data directory (the server's --dir), or those of a cluster's nodes, with a majority of each replica set, " +
        "or a backup's repository (the server's backup-to); " +
        "then the file to write, or - for the standard output",
    )
    .addOption(
      new Option(
        "--for <server>",
        "the oldest server that loads the file. The export fails at a value that its format cannot hold (default: the oldest that holds all)",
      ).choices(DIALECTS.map(({ name }) => name)),
    )
    .option(
      "--drop <parts>",
      `parts of streams that the file may lack, so that an older server loads it: ${DROPPABLE.join(",")}`,
      parseDropped,
    )
    .addOption(
      new Option(
        "--aof",
        "write an appendonly.aof, with commands for the expiries of fields; Redis 7.4 and Valkey 9 both load it",
      )
        .default(false)
        .conflicts("for"),
    )
    .addOption(
      new Option("--functions-only", "write the libraries of functions, and no keys")
        .default(false)
        .conflicts(["set", "slots", "match"]),
    )
    .option(
      "--set <ids>",
      "only the keys of these replica sets: the beginnings of their ids, with commas, as dkv backup list shows them",
      parseSets,
    )
    .option(
      "--slots <ranges>",
      `only the keys of these slots, from 0 to ${SLOT_COUNT - 1}: 0-99,200`,
      parseSlots,
    )
    .option("--match <pattern>", "only the keys that match, as in SCAN")
    .option(
      "--scratch <dir>",
      "the place for temporary files, about as large as the log, and for a backup as the data of the sets that it reads (default: beside the file, or the system's)",
    );
  return addMomentOptions(program)
    .option("-q, --quiet", "print only notes and errors", false)
    .addOption(new Option("--for-sync").default(false).hideHelp())
    .addHelpText(
      "after",
      `${PARTS_HELP}${TIMES_HELP}\nExit status: ${EXIT_DONE} the file is complete, ${EXIT_FAILED} the export has failed, ${EXIT_USAGE} wrong arguments.\n` +
        `\nExamples:\n  ${command} export /var/lib/dkv dump.rdb\n  ${command} export --for valkey-9 node1 node2 node3 dump.rdb\n` +
        `  ${command} export /var/lib/dkv - | gzip > dump.rdb.gz\n  ${command} export s3://bucket/dkv --at 'yesterday 14:00' dump.rdb\n` +
        `  ${command} export s3://bucket/dkv --set 3f9a41c2 lost.rdb\n  ${command} export s3://bucket/dkv --match 'cart:*' --at -2h carts.rdb`,
    );
}

/** Returns the arguments, or the exit status if there is nothing to export. */
function parse(argv: readonly string[], environment: ExportEnvironment): ExportArguments | number {
  const { command, stdout, stderr } = environment;
  const program = describeCommand(command);
  const outcome = parseArguments(program, argv, { stdout, stderr });
  if (outcome !== "parsed") return outcome === "help" ? EXIT_DONE : EXIT_USAGE;
  const last = program.args.at(-1)!;
  const directories = [...new Set(program.args.slice(0, -1).map((each) => path.resolve(each)))];
  if (directories.length === 0) {
    stderr.write(`error: name a data directory and a file: ${command} export <dir> dump.rdb\n`);
    return EXIT_USAGE;
  }
  if (last === STANDARD_OUTPUT && stdout.isTTY === true) {
    stderr.write("error: the standard output is a terminal: redirect it, or name a file\n");
    return EXIT_USAGE;
  }
  const file = last === STANDARD_OUTPUT ? undefined : path.resolve(last);
  const flags = program.opts<ExportFlags>();
  const repository = program.args.slice(0, -1).find((each) => isRepository(each, environment));
  const problem = problemOf(flags, repository, program.args);
  const isPart = (flags.set ?? flags.slots ?? flags.match) !== undefined;
  const selection = isPart ? new KeySelection(flags) : undefined;
  if (problem === undefined) return { ...flags, directories, repository, file, selection };
  stderr.write(`error: ${problem}\n`);
  return EXIT_USAGE;
}

/** A path that cannot be searched counts as a data directory, whose export then fails with the reason. */
function isRepository(address: string, { fileSystem }: ExportEnvironment): boolean {
  return address.includes("://") || isSeen(fileSystem, path.resolve(address, REPOSITORY_OBJECT));
}

function problemOf(
  { at, beforeFlush, history, line }: ExportFlags,
  repository: string | undefined,
  paths: readonly string[],
): string | undefined {
  if (paths.at(-1)!.startsWith("s3://")) return "the file has to be a local one: name it last";
  if (/^rediss?:\/\//.test(repository ?? ""))
    return "this command reads directories and backups. For a running server use redis-cli -u URL --rdb dump.rdb";
  if (repository !== undefined)
    return paths.length > 2
      ? "a repository has all of a cluster: name it alone, and then the file"
      : undefined;
  if ((at ?? beforeFlush ?? history ?? line) === undefined) return undefined;
  return `${paths[0]} holds no backup, and only a backup has earlier moments: name the server's backup-to`;
}
