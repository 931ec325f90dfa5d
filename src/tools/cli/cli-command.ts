/**
 * `cli`: a client for people and scripts.
 *
 *     cli [options]               lines from the terminal, with history and completion; from a pipe, one after the other
 *     cli [options] GET key       one command; its reply, and 0 if it is no error
 */
import * as readline from "node:readline";
import { Command } from "commander";
import packageJson from "../../../package.json" with { type: "json" };
import { TIMER_MS_MAX } from "../../base/clock.ts";
import { redisVersion } from "../../base/redis-version.ts";
import { lookUp } from "../../config/catalogue.ts";
import { splitArgumentBytes } from "../../config/quoting.ts";
import {
  addConnectionOptions,
  addressesOf,
  type ConnectionFlags,
  clientOptions,
  databaseOf,
  integerArgument,
} from "../client/connection-options.ts";
import { FollowingClient } from "../client/following-client.ts";
import type { ToolEnvironment } from "../environment.ts";
import { EXIT_FAILED, EXIT_OK, ToolError } from "../tool-error.ts";
import { CliSession } from "./cli-session.ts";

interface CliFlags extends ConnectionFlags {
  readonly n: number;
  readonly x?: boolean;
  readonly raw?: boolean;
  readonly t?: string;
  readonly version?: boolean;
  readonly resp2?: boolean;
  readonly resp3?: boolean;
  readonly pass?: string;
  readonly redisStatus?: boolean;
  readonly e?: boolean;
}

const PASSWORD_WORDS = /^\s*(auth|hello)\b|-pass(word)?\b|\b(auth2?|setuser)\b/i;

/** Lines with passwords stay out of the history. */
function hasSecret(line: string): boolean {
  return PASSWORD_WORDS.test(line) || line.split(/[\s"']+/).some((word) => lookUp(word)?.isSecret);
}

/** Reads the argument of -t. Throws ToolError, so that --redis-status exits with 1 as redis-cli does. */
function connectMsOf(text: string): number {
  const seconds = Number(text);
  if (!(seconds >= 0))
    throw new ToolError("Invalid connection timeout for -t.", {
      hint: "Give seconds, such as 0.5.",
    });
  return seconds === 0 ? TIMER_MS_MAX : Math.min(Math.ceil(seconds * 1000), TIMER_MS_MAX);
}

export function cliCommand(environment: ToolEnvironment): Command {
  const { command } = environment;
  return addConnectionOptions(new Command("cli"))
    .description("Sends commands to a server, and goes where a cluster tells it to.")
    .argument("[words...]", "one command; without it, lines from the terminal or standard input")
    .option("-n <database>", "the number of the database", integerArgument(0, 2 ** 31 - 1), 0)
    .option("-x", "the last argument comes from standard input")
    .option("-c", "accepted for the habit: a cluster is always followed")
    .option("--raw", "bare values, as when the output is no terminal")
    .option("--no-raw", "values with their kind, as on a terminal")
    .option("-t <seconds>", "the time limit for connecting, such as 0.5; 0: none; default: 3")
    .option("-2, --resp2", "speak RESP2, which is the default")
    .option("-3, --resp3", "speak RESP3")
    .option("--pass <password>", "the same as --password")
    .option("--no-auth-warning", "accepted for the habit: there is no such warning")
    .option("--redis-status", "exit as redis-cli does: 0 after any reply, 1 without a connection")
    .option("-e", "with --redis-status: 1 after an error reply")
    .option("-v, --version", "show the version as redis-cli does, then that of dkv")
    .passThroughOptions()
    .addHelpText(
      "after",
      `
On a terminal replies are printed as redis-cli prints them; otherwise bare, one value a line.
Own words: help [command], slot <key>, connect <host> <port>, clear, quit. Ctrl-C ends MONITOR.
A transaction stays on one node: WATCH a key before MULTI, and it is that key's.
Lines are kept in ~/.dkv_history, those with passwords left out; DKV_CLI_HISTORY names another file.
The password may also be in REDISCLI_AUTH or VALKEYCLI_AUTH.
Exit status: 0 done, 1 the server answered an error, 2 no connection or wrong arguments.

Examples:
  ${command} cli -p 7000
  ${command} cli -p 7000 SET greeting hello EX 3600
  ${command} cli -u rediss://db.example:6380 --cacert ca.pem
  ${command} cli slot user:1000
  ${command} cli -x SET picture < picture.png
  seq 1000 | sed 's/.*/SET key:& &/' | ${command} cli -p 7000`,
    );
}

/** Returns the exit status. */
export async function runCli(
  words: readonly string[],
  flags: CliFlags,
  environment: ToolEnvironment,
): Promise<number> {
  if (flags.version === true) {
    const redis = redisVersion({ isRedis74: true, isRedis8: true });
    environment.stdout.write(`redis-cli ${redis} (dkv ${packageJson.version})\n`);
    return EXIT_OK;
  }
  if (flags.redisStatus !== true) return await connectAndRun(words, flags, environment);
  // Many health checks send PING without the password, and count on this.
  const afterError = flags.e === true ? EXIT_FAILED : EXIT_OK;
  try {
    return (await connectAndRun(words, flags, environment)) === EXIT_OK ? EXIT_OK : afterError;
  } catch (cause) {
    if (!(cause instanceof ToolError)) throw cause;
    const exitCode = /: (WRONGPASS|NOAUTH) /.test(cause.message) ? afterError : EXIT_FAILED;
    throw new ToolError(cause.message, { hint: cause.hint, exitCode, cause });
  }
}

async function connectAndRun(
  words: readonly string[],
  flags: CliFlags,
  environment: ToolEnvironment,
): Promise<number> {
  const { stdin, stdout } = environment;
  if (flags.resp2 === true && flags.resp3 === true)
    throw new ToolError("Options -2 and -3 are mutually exclusive.", { hint: "Leave out one." });
  const options = {
    ...clientOptions(
      flags.pass === undefined ? flags : { ...flags, password: flags.pass },
      environment,
    ),
    database: flags.n || databaseOf(flags),
    isNewProtocol: flags.resp3 === true,
    ...(flags.t !== undefined && { connectMs: connectMsOf(flags.t) }),
  };
  const client = await FollowingClient.open(addressesOf(flags), options);
  const isFormatted = flags.raw === undefined ? stdout.isTTY === true : !flags.raw;
  const open = (of: ToolEnvironment) => new CliSession(client, of, { isFormatted });
  try {
    if (words.length > 0)
      return await runOnce(open(environment), words, flags.x === true, environment);
    if (flags.x === true) throw new ToolError("-x needs a command: cli -x SET key < file");
    if (stdin.isTTY && stdout.isTTY === true) return await talk(open, environment);
    return await runLines(open(environment), environment);
  } finally {
    client.close();
  }
}

async function runOnce(
  session: CliSession,
  words: readonly string[],
  readsLast: boolean,
  { stdin }: ToolEnvironment,
): Promise<number> {
  const bytes = words.map((word) => Buffer.from(word));
  if (readsLast) {
    const chunks: Buffer[] = [];
    for await (const chunk of stdin) chunks.push(chunk as Buffer);
    bytes.push(Buffer.concat(chunks));
  }
  return (await session.run(bytes)) === "failed" ? EXIT_FAILED : EXIT_OK;
}

/** Every line of standard input is a command; the first that fails does not keep the others from being run. */
async function runLines(session: CliSession, { stdin }: ToolEnvironment): Promise<number> {
  let status = EXIT_OK;
  let lineCount = 0;
  for await (const line of readline.createInterface({ input: stdin })) {
    lineCount++;
    const words = splitArgumentBytes(line);
    // The line may have a password.
    if (words === undefined) throw new ToolError(`quotes do not balance in line ${lineCount}`);
    if (words.length === 0) continue;
    const outcome = await session.run(words);
    if (outcome === "failed") status = EXIT_FAILED;
    if (outcome === "quit") break;
  }
  return status;
}

/** A terminal in raw mode sends Ctrl-C as a key: it ends what runs, or else the talk. */
function interrupts(lines: readline.Interface): ToolEnvironment["onInterrupt"] {
  const actions = new Set<() => void>();
  lines.on("SIGINT", () => {
    if (actions.size === 0) lines.close();
    for (const action of [...actions]) action();
  });
  return (action) => {
    actions.add(action);
    return () => actions.delete(action);
  };
}

async function talk(
  open: (environment: ToolEnvironment) => CliSession,
  environment: ToolEnvironment,
): Promise<number> {
  const { stdin, stdout, history } = environment;
  const lines = readline.createInterface({
    input: stdin,
    output: stdout as NodeJS.WritableStream,
    history: history.read().reverse(),
    completer: (line: string, callback: (error: null, result: [string[], string]) => void) => {
      session.complete(line).then(
        (found) => callback(null, [found, line]),
        () => callback(null, [[], line]),
      );
    },
  });
  const session = open({ ...environment, onInterrupt: interrupts(lines) });
  lines.setPrompt(session.prompt);
  lines.prompt();
  for await (const line of lines) {
    if (line.trim() !== "" && !hasSecret(line)) history.append(line);
    if ((await runLine(session, line, environment)) === "quit") break;
    lines.setPrompt(session.prompt);
    lines.prompt();
  }
  lines.close();
  return EXIT_OK;
}

/** What goes wrong is said, and the talk goes on. */
async function runLine(session: CliSession, line: string, { stdout }: ToolEnvironment) {
  const words = splitArgumentBytes(line);
  if (words === undefined) {
    stdout.write("Invalid argument(s)\n");
    return "failed";
  }
  if (words.length === 0) return "done";
  try {
    return await session.run(words);
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    stdout.write(`${error.message}\n${error.hint === "" ? "" : `${error.hint}\n`}`);
    return "failed";
  }
}
