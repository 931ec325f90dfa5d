/**
 * Starts each subcommand that is not a server, with the real clock, disk and terminal.
 *
 * A launcher imports its tool only when it runs: a server has no use for that code.
 */
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SystemClock } from "../../base/clock.ts";
import { DiskFileSystem } from "../../base/disk/file-system.ts";
import { SystemProcessMemory } from "../../base/memory/process-memory.ts";
import { SystemHost } from "../../base/process/host.ts";
import { COMMAND, EXIT_FAILURE, onStopRequest, randomBytes } from "./own-process.ts";

/** Ends a tool whose output has failed. It prints nothing if the reader has closed the pipe, as `head` does. */
function endUnread(error: NodeJS.ErrnoException): never {
  if (error.code !== "EPIPE") process.stderr.write(`dkv: cannot write: ${error.message}\n`);
  process.exit(EXIT_FAILURE);
}

/** Resolves when the reader has taken all output. end() waits for that; an empty write does not. */
function endOutput(output: NodeJS.WriteStream): Promise<void> {
  return new Promise((resolve) => output.end(resolve));
}

/** Ends the process when all output is written. An attempt to connect, for example, would keep it alive. */
async function exitAfterOutput(status: number): Promise<never> {
  await Promise.all([process.stdout, process.stderr].map(endOutput));
  process.exit(status);
}

async function runTool(argv: readonly string[]): Promise<never> {
  const { runTool: run } = await import("../../tools/run-tool.ts");
  const { toolEnvironment } = await import("../tool-environment.ts");
  const parts = { command: COMMAND, variables: process.env, random: Math.random };
  process.stdout.on("error", endUnread);
  const status = await run(argv, toolEnvironment(parts));
  return exitAfterOutput(status);
}

async function check(argv: readonly string[]): Promise<void> {
  const { runCheck } = await import("../directory/check-command.ts");
  process.exitCode = await runCheck(argv, {
    fileSystem: new DiskFileSystem(),
    clock: new SystemClock(),
    stdout: process.stdout,
    stderr: process.stderr,
    command: COMMAND,
  });
}

async function repair(argv: readonly string[]): Promise<void> {
  const { EXIT_REFUSED, runRepair } = await import("../directory/repair-command.ts");
  // A reader that has seen enough, as `head` has, changes neither the repair nor its exit status.
  process.stdout.on("error", () => undefined);
  process.exitCode = await runRepair(argv, {
    clock: new SystemClock(),
    fileSystem: new DiskFileSystem(),
    stdout: process.stdout,
    stderr: process.stderr,
    command: COMMAND,
    userId: process.geteuid!(),
    ownerOf: (path) => statSync(path).uid,
  });
  // A store whose disk has failed still has its timers.
  if (process.exitCode === EXIT_REFUSED) await endOutput(process.stderr).then(() => process.exit());
}

/** Returns the environment of the commands that copy data. The first signal lets such a command clean up. */
function dataCommandEnvironment() {
  const clock = new SystemClock();
  const stop = new AbortController();
  onStopRequest(clock, () => stop.abort());
  // A reader that has seen enough does not end the command. An export learns of a failed write from its callback.
  for (const output of [process.stdout, process.stderr]) output.on("error", () => undefined);
  return {
    clock,
    randomBytes,
    fileSystem: new DiskFileSystem(),
    processMemory: new SystemProcessMemory(),
    stdout: process.stdout,
    stderr: process.stderr,
    command: COMMAND,
    signal: stop.signal,
    variables: process.env,
    zone: Temporal.Now.timeZoneId(),
  };
}

async function exportData(argv: readonly string[]): Promise<void> {
  const { runExport } = await import("../directory/export-command.ts");
  const status = await runExport(argv, dataCommandEnvironment());
  await endOutput(process.stderr);
  process.exit(status);
}

async function restore(argv: readonly string[]): Promise<never> {
  const { runRestore } = await import("../backup/restore-command.ts");
  const status = await runRestore(argv, {
    ...dataCommandEnvironment(),
    userId: process.geteuid!(),
    ownerOf: (path) => statSync(path).uid,
  });
  return exitAfterOutput(status);
}

async function users(argv: readonly string[]): Promise<never> {
  const { runUsers } = await import("../directory/users-command.ts");
  const status = await runUsers(argv, {
    fileSystem: new DiskFileSystem(),
    clock: new SystemClock(),
    stdout: process.stdout,
    stderr: process.stderr,
    command: COMMAND,
    variables: process.env,
    userId: process.geteuid!(),
    ownerOf: (path) => statSync(path).uid,
    random: Math.random,
  });
  return exitAfterOutput(status);
}

async function backup(argv: readonly string[]): Promise<never> {
  const { runBackup } = await import("../backup/backup-command.ts");
  const status = await runBackup(argv, dataCommandEnvironment());
  return exitAfterOutput(status);
}

/** The directory is removed when the process exits, unless it is killed. */
function makeTemporaryDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "dkv-playground-"));
  process.on("exit", () => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Ends the process, since the nodes' timers and sockets may outlive them. */
async function playground(argv: readonly string[]): Promise<never> {
  const { runPlayground } = await import("../playground/playground-command.ts");
  const clock = new SystemClock();
  const status = await runPlayground(argv, {
    ...{ clock, fileSystem: new DiskFileSystem(), host: new SystemHost(), random: randomBytes },
    processMemory: new SystemProcessMemory(),
    ...{ stdout: process.stdout, stderr: process.stderr, command: COMMAND },
    makeTemporaryDirectory,
    onStop: (listener) => onStopRequest(clock, listener),
    onLine: (listener) => process.stdin.on("data", listener),
  });
  process.exit(status);
}

/** Each launcher gets all arguments, with the subcommand's name first. */
export const LAUNCHERS: Readonly<Record<string, (argv: readonly string[]) => Promise<void>>> = {
  check: ([, ...argv]) => check(argv),
  repair: ([, ...argv]) => repair(argv),
  users: ([, ...argv]) => users(argv),
  cli: runTool,
  cluster: runTool,
  bench: runTool,
  import: runTool,
  export: ([, ...argv]) => exportData(argv),
  restore: ([, ...argv]) => restore(argv),
  verify: runTool,
  backup: ([, ...argv]) => backup(argv),
  playground: ([, ...argv]) => playground(argv),
};
