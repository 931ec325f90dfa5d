/**
 * The command `repair <dir>`: arguments, lock and exit status. The repair itself is in store/repair/.
 *
 *   0 repaired, or nothing to repair    1 a repair is needed, and --yes was not given    2 cannot repair
 */
import * as path from "node:path";
import { Command, InvalidArgumentError, Option } from "commander";
import type { Clock } from "../../base/clock.ts";
import { DirectoryLock, requireUnused } from "../../base/disk/directory-lock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { makeScratchDirectory, removeTree } from "../../base/disk/scratch-files.ts";
import { CorruptionError, DiskError, StartupError } from "../../base/errors.ts";
import { shellWord } from "../../base/text/typed-words.ts";
import { IDENTITY_FILE, STORE_FOLDERS } from "../../store/directory/layout.ts";
import { requireOwnPlaces } from "../../store/directory/stamps.ts";
import { CUT_DIRECTORY } from "../../store/log/segment-file.ts";
import { cutLog } from "../../store/repair/cut-log.ts";
import { listGivenUp } from "../../store/repair/given-up.ts";
import { planCut, readDirectory } from "../../store/repair/plan-cut.ts";
import { listUnreadable } from "../../store/repair/unreadable.ts";
import type { Printed } from "../../tools/terminal/commander-output.ts";
import { parseArguments } from "../shared/command-arguments.ts";
import { type BlockPlan, giveUpBlocks, planBlocks } from "./give-up-blocks.ts";
import {
  formatBlockPlan,
  formatGivenUp,
  formatUnreadable,
  repairCommandLine,
  SHOWN_KEYS_MAX,
} from "./repair-report.ts";

const EXIT_DONE = 0;
const EXIT_UNCONFIRMED = 1;
export const EXIT_REFUSED = 2;

export interface RepairEnvironment extends Printed {
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  /** The command line that starts the program, for help texts. */
  readonly command: string;
  /** The user of this process. */
  readonly userId: number;
  ownerOf(path: string): number;
}

interface RepairArguments {
  readonly directory: string;
  readonly cutAt: number | undefined;
  readonly giveUpBlocks: boolean;
  readonly yes: boolean;
  readonly all: boolean;
}

/** Runs the command with the arguments after its name. Returns the exit status. */
export async function runRepair(
  argv: readonly string[],
  environment: RepairEnvironment,
): Promise<number> {
  const parsed = parse(argv, environment);
  if (typeof parsed === "number") return parsed;
  let lock: DirectoryLock | undefined;
  try {
    requireUnused(parsed.directory);
    requireOwnPlaces({ ...environment, directory: parsed.directory });
    if (parsed.yes) lock = lockAsOwner(parsed.directory, environment);
    return await (parsed.giveUpBlocks ? repairBlocks : repair)(parsed, environment);
  } catch (error) {
    const remedy = remedyFor(error);
    environment.stderr.write(`dkv: cannot repair: ${(error as Error).message}${remedy}\n`);
    return EXIT_REFUSED;
  } finally {
    lock?.release();
  }
}

/** Rethrows an error that is a bug. */
function remedyFor(error: unknown): string {
  if (error instanceof StartupError) return "";
  if (error instanceof CorruptionError) return ". No repair fixes this damage: restore a copy";
  if (error instanceof DiskError) return ". Remove the cause, and run the same command again";
  throw error;
}

function lockAsOwner(directory: string, environment: RepairEnvironment): DirectoryLock {
  // No file LOCK is left in a directory that is not one of dkv.
  readDirectory(environment.fileSystem, directory);
  const owner = environment.ownerOf(`${directory}/${IDENTITY_FILE}`);
  if (owner !== environment.userId) {
    throw new StartupError(
      `the files of ${directory} belong to user ${owner}, and its server could not use files of user ${environment.userId}. Run repair as user ${owner}`,
    );
  }
  return DirectoryLock.acquire(directory, STORE_FOLDERS);
}

function repair(
  { directory, cutAt, yes, all }: RepairArguments,
  environment: RepairEnvironment,
): number {
  const { fileSystem, stdout, command } = environment;
  const repaired = readDirectory(fileSystem, directory);
  const plan = planCut(repaired, cutAt);
  if (plan === undefined) {
    const unreadable = [...listUnreadable(repaired)];
    for (const table of unreadable)
      for (const line of formatUnreadable(table, command, all)) stdout.write(line);
    if (unreadable.length > 0 && !repaired.isOfCluster)
      stdout.write(
        `To see what it costs to continue without them: ${blocksCommandLine(command, directory)}\n`,
      );
    stdout.write(
      `No frame of the log is poisoned, so nothing was changed. To look for other damage: ${command} check ${shellWord(directory)}\n`,
    );
    return EXIT_DONE;
  }
  for (const line of formatGivenUp(plan, listGivenUp(plan), all)) stdout.write(line);
  const { index } = plan.cut.fields;
  const others = plan.directory.isOfCluster
    ? `This is a node of a cluster. Stop all nodes of its replica set, and repair each with --cut-at ${index} before any starts.\n`
    : "";
  if (!yes) {
    const line = repairCommandLine(command, directory, index);
    stdout.write(`\n${others}Nothing was changed. To give up these writes: ${line} --yes\n`);
    return EXIT_UNCONFIRMED;
  }
  cutLog(plan);
  stdout.write(
    `\nThe log is cut at frame ${index}. Its former files are in ${directory}/${CUT_DIRECTORY}.\n${others || "Start the server.\n"}`,
  );
  return EXIT_DONE;
}

function blocksCommandLine(command: string, directory: string): string {
  return `${command} repair ${shellWord(directory)} --give-up-blocks`;
}

async function repairBlocks(
  { directory, yes, all }: RepairArguments,
  { fileSystem, clock, stdout, command }: RepairEnvironment,
): Promise<number> {
  const repaired = readDirectory(fileSystem, directory);
  if (planCut(repaired, undefined) !== undefined)
    throw new StartupError(
      "a frame of the log is poisoned. Run repair without --give-up-blocks first",
    );
  const scratch = makeScratchDirectory();
  let plan: BlockPlan | undefined;
  try {
    plan = await planBlocks(repaired, clock, scratch);
  } finally {
    await removeTree(scratch);
  }
  if (plan === undefined) {
    stdout.write("No table is corrupt and no key is lost, so nothing was changed.\n");
    return EXIT_DONE;
  }
  for (const line of formatBlockPlan(plan, command, all)) stdout.write(line);
  if (!yes) {
    stdout.write(
      `\nNothing was changed. To repair: ${blocksCommandLine(command, directory)} --yes\n`,
    );
    return EXIT_UNCONFIRMED;
  }
  await giveUpBlocks(plan, clock);
  stdout.write("\nThe tables are sound again. Start the server.\n");
  return EXIT_DONE;
}

function parseFrame(text: string): number {
  if (!/^[1-9][0-9]{0,14}$/.test(text))
    throw new InvalidArgumentError("A frame is a number from 1 on, as the failed start names it.");
  return Number(text);
}

/** Returns the arguments, or the exit status if there is nothing to do. */
function parse(argv: readonly string[], environment: RepairEnvironment): RepairArguments | number {
  const { command } = environment;
  const program = new Command(`${command} repair`)
    .description(
      "Makes a data directory start again whose log has a poisoned frame: one that is as it was written, but " +
        "cannot be replayed. Cuts the log there, which gives up that frame and all later writes, and keeps the " +
        `former files in ${CUT_DIRECTORY}/. Without --yes it only lists what it would give up. It also lists the keys of corrupt tables.`,
    )
    .argument("<dir>", "the data directory (the server's --dir); no server may use it")
    .option(
      "--cut-at <frame>",
      "the first frame to give up: the poisoned one (default) or, outside of a cluster, an earlier one that is not in tables",
      parseFrame,
    )
    .addOption(
      new Option(
        "--give-up-blocks",
        "in place of a cut: drop the corrupt blocks of a standalone server, and delete the keys that need them",
      )
        .default(false)
        .conflicts("cutAt"),
    )
    .option("--yes", "repair; run it as the user that owns the directory's files", false)
    .option("--all", `list all keys in full, not the first ${SHOWN_KEYS_MAX}`, false)
    .addHelpText(
      "after",
      `
In a cluster, stop all nodes of the replica set, repair each at the same frame, then start them.
A repair that was interrupted can be run again.

Exit status:
  ${EXIT_DONE}  repaired, or nothing to repair
  ${EXIT_UNCONFIRMED}  a repair is needed, and --yes was not given
  ${EXIT_REFUSED}  cannot repair: in use, the frame is in tables, other damage, a failing disk, wrong arguments

Examples:
  ${command} repair /var/lib/dkv --all > given-up.txt
  ${command} repair /var/lib/dkv --cut-at 4711 --yes
  ${command} repair /var/lib/dkv --give-up-blocks --all`,
    );
  const outcome = parseArguments(program, argv, environment);
  if (outcome !== "parsed") return outcome === "help" ? EXIT_DONE : EXIT_REFUSED;
  const options = program.opts<Omit<RepairArguments, "directory">>();
  return { directory: path.resolve(program.args[0]!), ...options };
}
