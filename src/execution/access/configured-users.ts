/**
 * Reads the users of `aclfile` and of the `user` lines of the configuration, and writes them back.
 *
 * CONFIG REWRITE of Redis and Valkey writes a line that gives `default` all rights and repeats `requirepass`. Such a line defines
 * no user here: `requirepass` stays in charge.
 */

import { toBytes } from "../../base/bytes/byte-text.ts";
import { isText, NOT_TEXT } from "../../base/disk/text-file.ts";
import { StartupError } from "../../base/errors.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { readAclFile, writeAclFile } from "../../config/acl-file.ts";
import type { Config } from "../../config/config.ts";
import { fileOf } from "../../config/paths.ts";
import { quoteByteWord } from "../../config/quoting.ts";
import { ADMISSION_DIRECTIVES } from "../../config/shared-directives.ts";
import { type Assignment, configurationError, displayLine } from "../../config/sources.ts";
import { areSameLines } from "../../store/directory/users-file.ts";
import { BAD_SYNTAX, SPACE_OR_NUL } from "./command-rights.ts";
import { applyRules, BadRule, parseRules, READ, UserRules, WRITE } from "./rules.ts";
import { DEFAULT_USER } from "./user.ts";
import { digestOf, type LineDigests } from "./user-edits.ts";
import { checkSize, passwordRule, passwordRules, type UserLines } from "./user-lines.ts";

const BOTH_SOURCES =
  "Configuring dkv with users defined in the configuration and at the same setting an ACL file path is invalid. Define the users either in the ACL file or in the configuration, but not in both";
const DUPLICATE = "Duplicate user found. A user can only be defined once in config files";
const ERRORS_SHOWN_MAX = 10;

type Warn = (message: string) => void;

export function hasAllChannels(config: Config): boolean {
  return config.get("acl-pubsub-default") === "allchannels";
}

/** Returns the reason why no user can have this name. */
export function problemOfName(name: string): string | undefined {
  // Redis takes this name, and then cannot load the file that it saves.
  if (name === "") return "Usernames can't be empty";
  return SPACE_OR_NUL.test(name) ? "Usernames can't contain spaces or null characters" : undefined;
}

/** Throws BadRule. */
function rulesOf(config: Config, name: string, words: readonly string[]): UserRules {
  const problem = problemOfName(name);
  if (problem !== undefined) throw new BadRule("", problem);
  return applyRules(new UserRules(hasAllChannels(config)), words);
}

/** A word that is no rule may be a password that lacks its `>`, so it is not repeated. */
function reasonOf({ rule, message }: BadRule): string {
  if (/^[+\-~%&]/.test(rule)) return `Error in applying operation '${rule}': ${message}`;
  return message === BAD_SYNTAX ? `${message}: a password begins with >` : message;
}

/** Redis would open `default` to all clients, or ignore `requirepass`, without a word. */
function reconcile(config: Config, rules: UserRules, place: string, warn: Warn): void {
  const password = passwordRule(config.get("requirepass"));
  if (password === "nopass" || rules.passwords.has(password.slice(1))) return;
  if (rules.hasNoPassword) {
    for (const rule of passwordRules(config)) rules.apply(rule);
    warn(
      `'user default nopass' at ${place} has no effect: clients need the password of requirepass. Remove one of them`,
    );
  } else warn(`requirepass has no effect: ${place} defines the user default. Remove one of them`);
}

/** Applies the same to users that were stored at `place`, perhaps before `requirepass` was set. Throws BadRule. */
export function reconciled(config: Config, lines: UserLines, place: string, warn: Warn): UserLines {
  const text = lines.get(DEFAULT_USER);
  if (text === undefined) return lines;
  const rules = parseRules(text);
  reconcile(config, rules, place, warn);
  return new Map(lines).set(DEFAULT_USER, rules.text());
}

function repeatsRequirepass(config: Config, rules: UserRules): boolean {
  const passwords = rules.hasNoPassword ? "nopass" : `#${[...rules.passwords].join()}`;
  const [root, ...others] = rules.selectors;
  const hasAllKeys = root!.hasAllKeys || root!.keys.get("*") === (READ | WRITE);
  const mayDoAll = hasAllKeys && root!.hasAllChannels && root!.commands.rules().join() === "+@all";
  const isSame = passwords === passwordRule(config.get("requirepass"));
  return rules.isOn && mayDoAll && others.length === 0 && isSame;
}

/** `--user "name on >password"` arrives as one argument. */
function inWords(line: Assignment): Assignment {
  const [first = "", ...others] = line.args;
  const isJoined = others.length === 0 && first.includes(" ");
  return isJoined ? { ...line, args: first.trim().split(/ +/) } : line;
}

function readLine(config: Config, given: Assignment, warn: Warn): [string, UserRules] {
  const line = inWords(given);
  const [name, ...words] = line.args.map(toBytes);
  const fail = (reason: string) => configurationError(line.place, displayLine(line), reason);
  if (name === undefined) throw fail("wrong number of arguments: give a name and its rules");
  try {
    const rules = rulesOf(config, name, words);
    if (name === DEFAULT_USER) reconcile(config, rules, line.place, warn);
    return [name, rules];
  } catch (error) {
    throw error instanceof BadRule ? fail(`Error in user declaration: ${reasonOf(error)}`) : error;
  }
}

/** Returns the users of the configuration; undefined if it has none. Throws StartupError. */
export function readConfiguredUsers(config: Config, warn: Warn): UserLines | undefined {
  const lines = new Map<string, string>();
  for (const line of config.userLines) {
    const [name, rules] = readLine(config, line, warn);
    if (name === DEFAULT_USER && repeatsRequirepass(config, rules)) continue;
    if (config.get("aclfile") !== "") throw new StartupError(BOTH_SOURCES);
    if (lines.has(name)) throw configurationError(line.place, `user ${name} ***`, DUPLICATE);
    lines.set(name, rules.text());
  }
  if (config.get("aclfile") === "") return lines.size === 0 ? undefined : lines;
  try {
    return loadUsers(config, warn);
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    const reason = Buffer.from(error.reply.slice("ERR ".length), "latin1").toString();
    throw new StartupError(`Aborting the start because of ACL errors: ${reason}`, { cause: error });
  }
}

/** Returns the digests of the lines as they are written. Unlike the rules, they do not depend on other directives. */
export function readLineDigests(config: Config): LineDigests {
  const digests = (lines: readonly (readonly string[])[]) =>
    new Map(lines.map(([name = "", ...words]) => [name, digestOf(words)]));
  if (config.get("aclfile") === "")
    return digests(config.userLines.map((line) => inWords(line).args.map(toBytes)));
  try {
    return digests(readAclFile(fileOf(config, "aclfile").path).map(({ words }) => words.slice(1)));
  } catch {
    // loadUsers() reports it.
    return new Map();
  }
}

/** Returns what readLineDigests() gives after the users have been written. */
export function writtenDigests(lines: UserLines): LineDigests {
  return new Map([...lines].map(([name, text]) => [name, digestOf([text])]));
}

/** Returns the users of `aclfile`. Throws a CommandError that names the wrong lines. */
export function loadUsers(config: Config, warn: Warn): UserLines {
  const file = fileOf(config, "aclfile").path;
  const lines = new Map<string, string>();
  const errors: string[] = [];
  for (const { place, words, isText: hasText } of wordsOf(file)) {
    const [keyword, name, ...rest] = words;
    try {
      if (!hasText)
        throw new BadRule("", `${NOT_TEXT}. In a pattern for binary keys, write ? for such a byte`);
      if (keyword !== "user" || name === undefined)
        throw new BadRule("", "The line should start with the user keyword and the username");
      if (lines.has(name)) throw new BadRule("", `Duplicate user '${name}' found`);
      const rules = rulesOf(config, name, rest);
      if (name === DEFAULT_USER) reconcile(config, rules, place, warn);
      lines.set(name, rules.text());
    } catch (error) {
      if (!(error instanceof BadRule)) throw error;
      errors.push(`${toBytes(place)}: ${reasonOf(error)}. `);
    }
  }
  if (errors.length === 0) return checkSize(lines);
  throw new CommandError(
    `ERR ${errors.slice(0, ERRORS_SHOWN_MAX).join("")}WARNING: ACL errors detected, no change to the previously active ACL rules was performed`,
  );
}

function wordsOf(file: string): ReturnType<typeof readAclFile> {
  try {
    return readAclFile(file);
  } catch (error) {
    const reason = `opening file '${file}': ${(error as Error).message}`;
    throw new CommandError(`ERR Error loading ACLs, ${toBytes(reason)}`, { cause: error });
  }
}

/** Returns the error for users that the next start could not read from a file; undefined if all are text. */
function whyNotText(lines: UserLines): string | undefined {
  const [name] =
    [...lines].find((line) => !isText(Buffer.from(line.join(" "), "latin1").toString())) ?? [];
  if (name === undefined) return undefined;
  return `ERR the name or a pattern of the user ${quoteByteWord(name)} is not text in UTF-8, so a file cannot hold it: rename the user, or write ? for such a byte`;
}

/** Replaces the content of `aclfile`. Throws CommandError. */
export function saveUsers(config: Config, lines: UserLines): void {
  const refusal = whyNotText(lines);
  if (refusal !== undefined) throw new CommandError(refusal);
  try {
    writeAclFile(fileOf(config, "aclfile").path, lines);
  } catch (error) {
    const reason = toBytes((error as Error).message);
    throw new CommandError(`ERR There was an error trying to save the ACLs: ${reason}`, {
      cause: error,
    });
  }
}

/** Throws CommandError if CONFIG SET in a cluster changes which clients may connect: the other nodes would continue to admit them. */
export function refuseOwnAdmission(changed: readonly string[]): void {
  const name = changed.find((each) => ADMISSION_DIRECTIVES.has(each));
  if (name !== undefined)
    throw new CommandError(
      `ERR CONFIG SET failed (possibly related to argument '${name}') - it would change only one process of the cluster: change the configuration of all nodes and gateways, and restart them one by one`,
    );
}

/** CONFIG REWRITE, with the current `lines` if the configuration has `user` lines. Returns the error, or undefined. */
export function rewriteConfiguration(
  config: Config,
  configured: UserLines | undefined,
  lines: UserLines,
): string | undefined {
  const own = config.get("aclfile") === "" ? configured : undefined;
  const isInFile = ({ source }: Assignment) => source === "file";
  const outdated = config.userLines.filter((line) => isOutdated(config, own, line));
  if (own === undefined) {
    const error = config.rewrite(outdated.some(isInFile) ? [] : undefined);
    return error ?? undoneBy(outdated.find((line) => !isInFile(line)));
  }
  const outside = config.userLines.find((line) => !isInFile(line));
  if (outside === undefined)
    return (
      whyNotText(lines) ??
      config.rewrite(
        [...lines].map(([name, text]) =>
          ["user", name, ...text.split(" ")].map(quoteByteWord).join(" "),
        ),
      )
    );
  const isSame = areSameLines(lines, own);
  return config.rewrite() ?? undoneBy(isSame && outdated.length === 0 ? undefined : outside);
}

/** Returns the digests of the `user` lines that a successful rewriteConfiguration() has written; undefined if it writes none. */
export function rewrittenUsers(
  config: Config,
  configured: UserLines | undefined,
  lines: UserLines,
): LineDigests | undefined {
  const isInFile = config.userLines.every(({ source }) => source === "file");
  const isWritten = config.get("aclfile") === "" && configured !== undefined && isInFile;
  return isWritten ? writtenDigests(lines) : undefined;
}

function undoneBy(line: Assignment | undefined): string | undefined {
  if (line === undefined) return undefined;
  return `ERR The config file is written, but the next start brings back the old users or passwords because of the 'user' line at ${line.place}: move that line into the file`;
}

/** Returns true for a line that has repeated `requirepass` at the start, and would define `default` at the next one. */
function isOutdated(config: Config, configured: UserLines | undefined, line: Assignment): boolean {
  const [name, rules] = readLine(config, line, () => undefined);
  return configured?.has(name) !== true && !repeatsRequirepass(config, rules);
}
