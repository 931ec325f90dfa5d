/**
 * The command `check <dir>`: arguments, progress and exit status. The check of the data directory itself is in store/check/.
 *
 *   0 clean    1 damage found    2 cannot check: no such directory, in use, wrong arguments
 */

import * as path from "node:path";
import { Command } from "commander";
import type { Clock } from "../../base/clock.ts";
import { requireUnused } from "../../base/disk/directory-lock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { makeScratchDirectory, removeTree } from "../../base/disk/scratch-files.ts";
import { DiskError, StartupError } from "../../base/errors.ts";
import { SEARCH_FORMAT } from "../../base/record/formats.ts";
import { MemberFile } from "../../cluster/start/member-file.ts";
import { checkIndexes } from "../../search/index/check-indexes.ts";
import { openIndexes } from "../../search/index/indexes.ts";
import { type CheckReport, checkDirectory } from "../../store/check/check-directory.ts";
import { openReadOnly } from "../../store/open-read-only.ts";
import { parseArguments } from "../shared/command-arguments.ts";
import { formatForPeople, formatJson, formatLines } from "./check-report.ts";
import { repairCommandLine } from "./repair-report.ts";

const EXIT_CLEAN = 0;
const EXIT_DAMAGED = 1;
const EXIT_UNCHECKED = 2;
const PROGRESS_INTERVAL_MS = 100;
const CLEAR_LINE = "\r\u001b[K";

export interface Terminal {
  readonly isTTY: boolean;
  write(text: string): void;
}

export interface CheckEnvironment {
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  readonly stdout: Terminal;
  readonly stderr: Terminal;
  /** The command line that starts the program, for help texts. */
  readonly command: string;
}

interface CheckArguments {
  readonly directory: string;
  readonly json: boolean;
}

/** Runs the command with the arguments after its name. Returns the exit status. */
export async function runCheck(
  argv: readonly string[],
  environment: CheckEnvironment,
): Promise<number> {
  const { stdout, stderr, clock } = environment;
  const parsed = parse(argv, environment);
  if (typeof parsed === "number") return parsed;
  const startMs = clock.monotonicMs();
  try {
    const report = await check(parsed.directory, environment);
    const seconds = (clock.monotonicMs() - startMs) / 1000;
    const plain = stdout.isTTY ? formatForPeople : formatLines;
    const { directory, poisonedFrame } = report;
    const repair =
      poisonedFrame === undefined
        ? undefined
        : repairCommandLine(environment.command, directory, poisonedFrame);
    stdout.write((parsed.json ? formatJson : plain)(report, seconds, repair));
    return report.damageCount === 0 ? EXIT_CLEAN : EXIT_DAMAGED;
  } catch (error) {
    if (!(error instanceof StartupError) && !(error instanceof DiskError)) throw error;
    if (parsed.json) {
      stdout.write(`${JSON.stringify({ outcome: "unchecked", error: error.message })}\n`);
    }
    stderr.write(`dkv: cannot check: ${error.message}\n`);
    return EXIT_UNCHECKED;
  }
}

async function check(directory: string, environment: CheckEnvironment): Promise<CheckReport> {
  const { fileSystem } = environment;
  requireUnused(directory);
  try {
    const progress = new Progress(environment);
    const report = checkDirectory({
      fileSystem,
      directory,
      onProgress: (done, total) => progress.show(done, total),
    });
    if (report.damageCount > 0 || (report.identity?.format ?? 0) < SEARCH_FORMAT) return report;
    const problems = await problemsOfIndexes(directory, environment);
    const damage = problems.map((message) => ({ message, path: directory, offset: undefined }));
    return { ...report, damage, damageCount: damage.length };
  } finally {
    if (environment.stderr.isTTY) environment.stderr.write(CLEAR_LINE);
    // If a server has started meanwhile, the result of the check means nothing, whether it found damage or failed.
    requireUnused(directory);
  }
}

async function problemsOfIndexes(
  directory: string,
  { fileSystem, clock }: CheckEnvironment,
): Promise<string[]> {
  const member = MemberFile.open(fileSystem, directory)?.state;
  const marksFrom = member === undefined ? 0 : (member.marksFrom ?? Number.POSITIVE_INFINITY);
  const scratch = makeScratchDirectory();
  try {
    const { store, close } = await openReadOnly({
      openIndexes,
      fileSystem,
      clock,
      directory,
      scratch,
      marksFrom,
      onRecovering: () => undefined,
    });
    return await checkIndexes(store).finally(close);
  } finally {
    await removeTree(scratch);
  }
}

class Progress {
  readonly #terminal: Terminal;
  readonly #clock: Clock;
  #shownMs: number;

  constructor(environment: CheckEnvironment) {
    this.#terminal = environment.stderr;
    this.#clock = environment.clock;
    this.#shownMs = environment.clock.monotonicMs();
  }

  show(doneBytes: number, totalBytes: number): void {
    if (!this.#terminal.isTTY) return;
    const now = this.#clock.monotonicMs();
    if (now - this.#shownMs < PROGRESS_INTERVAL_MS) return;
    this.#shownMs = now;
    const percent = Math.floor((100 * doneBytes) / Math.max(totalBytes, 1));
    const mib = Math.floor(doneBytes / 1024 / 1024).toLocaleString("en-US");
    this.#terminal.write(`${CLEAR_LINE}checking: ${mib} MiB, ${percent} %`);
  }
}

/** Returns the arguments, or the exit status if there is nothing to check. */
function parse(argv: readonly string[], environment: CheckEnvironment): CheckArguments | number {
  const { command, stdout, stderr } = environment;
  const program = new Command(`${command} check`)
    .description(
      "Reads every byte of a data directory that no server uses, changes nothing, and reports what is " +
        "in it and what is damaged, by file and offset.",
    )
    .argument("<dir>", "the data directory (the server's --dir)")
    .option("--json", "the whole report as JSON", false)
    .addHelpText(
      "after",
      `\nExit status: ${EXIT_CLEAN} clean, ${EXIT_DAMAGED} damage found, ${EXIT_UNCHECKED} cannot check (in use, no such directory).\n` +
        `\nExamples:\n  ${command} check /var/lib/dkv\n  ${command} check /backup/dkv --json | jq .keys.total`,
    );
  const outcome = parseArguments(program, argv, { stdout, stderr });
  if (outcome !== "parsed") return outcome === "help" ? EXIT_CLEAN : EXIT_UNCHECKED;
  return {
    directory: path.resolve(program.args[0]!),
    json: program.opts<{ json: boolean }>().json,
  };
}
