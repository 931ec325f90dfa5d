/**
 * Where settings come from: a file in redis.conf's syntax, the environment (variables.ts) and the command line. Each source gives
 * assignments in the order in which they apply; a later one wins, and file < environment < command line.
 *
 *     dkv [file | -] [--name value …] [--name=value] ["--name value …"] …        "-" reads the file from standard input
 *
 * Any word may be a misplaced password. So an error repeats only the names that dkv knows, and says where the mistake is.
 */
import { isUtf8 } from "node:buffer";
import * as fs from "node:fs";
import * as path from "node:path";
import { isText, linesOf, NOT_TEXT, readTextFile } from "../base/disk/text-file.ts";
import { StartupError } from "../base/errors.ts";
import { INCLUDE, lookUp, nearestName, RENAME_COMMAND, USER } from "./catalogue.ts";
import { isIgnoredName } from "./ignored-directives.ts";
import {
  assignsSecret,
  hasLogin,
  isPlainName,
  looksLikePath,
  namesSecretAmong,
} from "./mistakes/misplaced-secrets.ts";
import { quoteArgument, splitArgumentBytes, splitArguments } from "./quoting.ts";
import { REPLACED_PROGRAMS, UNSUPPORTED } from "./redis-directives.ts";

export interface Assignment {
  readonly name: string;
  readonly args: readonly string[];
  /** For messages: `/etc/dkv.conf:12`, `command line`, `environment variable DKV_PORT`. */
  readonly place: string;
  /**
   * `include`: a file that the configuration file includes. A file that `--include` names counts as `flags`.
   * `image`: a variable of another image (image-variables.ts).
   */
  readonly source: "file" | "include" | "environment" | "flags" | "image";
  /** Whether it is a line of a file, whatever has named that file. */
  readonly isInFile?: boolean;
}

export const STDIN = "-";
const INCLUDE_DEPTH_MAX = 16;
const STDIN_DESCRIPTOR = 0;
const ESCAPES_NOT_TEXT = "The bytes of these \\x escapes are not UTF-8: give a value that is text";

/** Redis's layout of a fatal configuration error. */
export function configurationError(place: string, line: string, reason: string): StartupError {
  return new StartupError(
    `FATAL CONFIG FILE ERROR (dkv)\nReading the configuration, at ${place}\n>>> '${line}'\n${reason}`,
  );
}

const HIDDEN = "***";
/** The query of a URL, which may be a signature. */
const URL_QUERY = /^(\w+:\/\/[^?]*\?).+/;

function isKnownName(name: string): boolean {
  const lower = name.toLowerCase();
  if (lookUp(lower) !== undefined || isIgnoredName(lower) || UNSUPPORTED.has(lower)) return true;
  return [INCLUDE, RENAME_COMMAND, USER].includes(lower);
}

/** Returns the line of an assignment for an error. The first word of a file's line may be a password; a flag is meant as a name. */
export function displayLine({ name, args, source, isInFile }: Assignment): string {
  const isShown = isKnownName(name) || (source === "flags" && !isInFile && isPlainName(name));
  return [isShown ? name : HIDDEN, ...args.map(() => HIDDEN)].join(" ");
}

/** Returns the line of an assignment for a plan: with its values, if they are valid and no secrets. */
export function plannedLine(assignment: Assignment): string {
  const { name, args } = assignment;
  if (misplacedSecretOf(assignment) !== undefined) return displayLine(assignment);
  const entry = lookUp(name);
  const isValid = entry?.isSecret === false && "value" in entry.kind.parse(args, undefined);
  const shownCount = isValid || name === INCLUDE ? args.length : Number(entry === undefined);
  const shown = args.map((argument, index) =>
    index < shownCount ? quoteArgument(argument.replace(URL_QUERY, `$1${HIDDEN}`)) : HIDDEN,
  );
  return isKnownName(name) ? [name, ...shown].join(" ") : displayLine(assignment);
}

/** Returns the error for values that have a secret which belongs elsewhere; undefined if they have none. */
function misplacedSecretOf({ name, args }: Assignment): string | undefined {
  const entry = lookUp(name);
  const others = entry?.isSecret === true ? args.slice(1) : args;
  if (namesSecretAmong(others) || others.some(assignsSecret))
    return "A secret stands among these values. Give it its own directive: a line such as `requirepass …`, or a flag such as --requirepass";
  // Secrets, names and the rules of users may have any characters.
  const isAnyText = entry?.isSecret || entry?.kind.label === "name" || name.toLowerCase() === USER;
  if (isAnyText || !args.some(hasLogin)) return undefined;
  return "An address must not hold a login. Give that separately, such as by zookeeper-auth, masterauth or backup-s3-credentials-file";
}

/** A list would take the secret as one of its values, and the server would start without it. Throws StartupError. */
export function refuseMisplacedSecret(assignment: Assignment): void {
  if (!isKnownName(assignment.name) || UNSUPPORTED.has(assignment.name.toLowerCase())) return;
  const problem = misplacedSecretOf(assignment);
  if (problem !== undefined)
    throw configurationError(assignment.place, displayLine(assignment), problem);
}

export function reasonOf(cause: unknown): string {
  const { code, message } = cause as NodeJS.ErrnoException;
  return code === "ENOENT" ? "No such file or directory" : message;
}

function readText(file: string): string {
  try {
    return readTextFile(file === STDIN ? STDIN_DESCRIPTOR : file);
  } catch (cause) {
    throw new StartupError(`Fatal error, can't open config file '${file}': ${reasonOf(cause)}`, {
      cause,
    });
  }
}

const MAGIC = /[*?[]/;

/** Files named by an include, relative to the directory `base`; a pattern that matches none includes nothing, as in Redis. */
function includedFiles(pattern: string, base: string): string[] {
  const full = path.resolve(base, pattern);
  const parts = full.split(path.sep);
  const firstMagic = parts.findIndex((part) => MAGIC.test(part));
  if (firstMagic === -1) return [full];
  const directory = parts.slice(0, firstMagic).join(path.sep) || path.sep;
  if (!fs.existsSync(directory)) return [];
  // Files that a Kubernetes ConfigMap mounts are links.
  const options = { cwd: directory, onlyFiles: true, followSymlinks: true };
  return [...new Bun.Glob(parts.slice(firstMagic).join(path.sep)).scanSync(options)]
    .sort()
    .map((name) => path.join(directory, name));
}

/** Returns the path from which an included file is read. */
type Locate = (pattern: string) => string;

/** Returns the assignment itself, or for `include` those of the files that it names. `stack`: the files that are being read. */
function expand(
  assignment: Assignment,
  stack: readonly string[],
  locate: Locate = String,
): Assignment[] {
  const { name, args, place } = assignment;
  if (name.toLowerCase() !== INCLUDE) return [assignment];
  const fail = (reason: string) => configurationError(place, displayLine(assignment), reason);
  if (args.length === 0) throw fail("wrong number of arguments");
  refuseMisplacedSecret(assignment);
  const source = assignment.source === "flags" ? "flags" : "include";
  const from = stack.at(-1);
  const base = from === undefined || from === STDIN ? process.cwd() : path.dirname(from);
  return args
    .flatMap((pattern) => {
      const files = includedFiles(locate(pattern), base);
      if (!files.every(fs.existsSync) && !looksLikePath(pattern))
        throw fail("can't open config file: No such file or directory");
      return files;
    })
    .flatMap((file) => {
      if (stack.includes(file)) throw fail("a file includes itself");
      if (stack.length === INCLUDE_DEPTH_MAX) throw fail("includes are nested too deeply");
      return readLines(file, [...stack, file], source, locate);
    });
}

function readLines(
  file: string,
  stack: readonly string[],
  source: Assignment["source"],
  locate: Locate,
): Assignment[] {
  return linesOf(readText(file)).flatMap((raw, index) => {
    const line = raw.trim();
    if (line === "" || line.startsWith("#")) return [];
    const place = `${file === STDIN ? "standard input" : file}:${index + 1}`;
    const words = splitArguments(line);
    const [name = "", ...args] = words ?? line.split(/\s/, 1);
    const assignment = { name, args, place, source, isInFile: true };
    if (!isText(line)) throw configurationError(place, displayLine(assignment), NOT_TEXT);
    if (splitArgumentBytes(line)?.some((word) => !isUtf8(word)))
      throw configurationError(place, displayLine(assignment), ESCAPES_NOT_TEXT);
    if (words !== undefined) return expand(assignment, stack, locate);
    const shown = `${displayLine(assignment)} …`;
    throw configurationError(place, shown, "Unbalanced quotes in configuration line");
  });
}

export function readFileSource(file: string, locate: Locate = String): Assignment[] {
  return readLines(file, [file], "file", locate);
}

export interface FlagSource {
  /** First argument if it is a file; STDIN for "-". */
  readonly file: string | undefined;
  readonly assignments: readonly Assignment[];
}

const WORDS_AFTER_NAME = /^--[^\s=]+\s/;

/** What one argument that begins with `--` says: `--name`, `--name=value`, or `--name value` as manifests have it. */
function readFlag(argument: string): { name: string; args: string[] } {
  if (WORDS_AFTER_NAME.test(argument)) {
    const words = splitArguments(argument.slice(2));
    if (words === undefined) {
      const name = argument.slice(2).split(/\s/, 1)[0]!;
      const shown = `--${isKnownName(name) ? name : HIDDEN} …`;
      throw configurationError("command line", shown, "Unbalanced quotes");
    }
    return { name: words[0]!, args: words.slice(1) };
  }
  const equals = argument.indexOf("=");
  if (equals === -1) return { name: argument.slice(2), args: [] };
  return { name: argument.slice(2, equals), args: [argument.slice(equals + 1)] };
}

/**
 * Returns true for a password that begins with `--`, as Redis allows. Unlike there, the name of a directive is never a password:
 * an empty variable in `--requirepass $PASSWORD --appendonly=yes` has to end the start.
 */
function isSecretValue(argument: string, previous: Assignment | undefined): boolean {
  if (previous?.args.length !== 0 || lookUp(previous.name)?.isSecret !== true) return false;
  const name = argument.slice(2).split(/[\s=]/, 1)[0]!.toLowerCase();
  return lookUp(name) === undefined && ![INCLUDE, RENAME_COMMAND, USER].includes(name);
}

/** An option with one dash may have a password, as in `-asecret`. */
function shownStray(argument: string, position: number): string {
  const name = argument.slice(1);
  const isKnown = ["help", "version"].includes(name) || name.length === 1 || isKnownName(name);
  return argument.startsWith("-") && isKnown ? `'${argument}'` : `argument ${position}`;
}

/** Returns the configuration file that the first argument names; undefined for a flag. Throws StartupError. */
function fileOfArgument(first: string | undefined): string | undefined {
  if (first === undefined || first === STDIN) return first;
  if (first.startsWith("-")) return undefined;
  const replacement = REPLACED_PROGRAMS.get(path.basename(first).replace(/^valkey-/, "redis-"));
  if (replacement !== undefined) throw new StartupError(`there is no ${first}: ${replacement}`);
  if (/^\w+:\/\//.test(first))
    throw new StartupError("a URI is not a config file: to connect, use `dkv cli --uri`");
  if (looksLikePath(first)) return path.resolve(first);
  throw new StartupError(
    "the first argument is neither a command nor a config file that exists. Flags begin with --; try --help",
  );
}

/** Command line: `[file | -] --name value value … --name=value "--name value"`. */
export function readFlags(argv: readonly string[]): FlagSource {
  const file = fileOfArgument(argv[0]);
  const assignments: Assignment[] = [];
  let args: string[] = [];
  for (const [index, argument] of argv.entries()) {
    if (file !== undefined && index === 0) continue;
    if (!argument.startsWith("--") || isSecretValue(argument, assignments.at(-1))) {
      if (assignments.length === 0) {
        throw new StartupError(
          `${shownStray(argument, index + 1)} is not expected here; try --help`,
        );
      }
      args.push(argument);
      continue;
    }
    const flag = readFlag(argument);
    args = flag.args;
    assignments.push({ ...flag, place: "command line", source: "flags" });
  }
  return {
    file,
    assignments: assignments.flatMap((assignment) => expand(assignment, [])),
  };
}

/** Why a directive is refused: unknown names come with the nearest known one. */
export function refusal(name: string): string {
  const unsupported = UNSUPPORTED.get(name.toLowerCase());
  if (unsupported !== undefined) return `not supported by dkv: ${unsupported}`;
  // Other formats have `name=value` or `name: value`.
  const [before = ""] = name.split(/[=:]/, 1);
  if (isKnownName(before)) return `Bad directive: put a space between '${before}' and its value`;
  const nearest = nearestName(name);
  const hint = nearest === undefined ? "" : `. Did you mean '${nearest}'?`;
  return `Bad directive or wrong number of arguments${hint}`;
}
