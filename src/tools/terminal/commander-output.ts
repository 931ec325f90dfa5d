/** How Commander prints: to the streams of a program, and without words that may be secret. */
import type { Command, Option } from "commander";
import {
  assignsSecret,
  hasLogin,
  isFileOfSecret,
  isPlainName,
  looksLikePath,
  NO_SUCH_FILE,
} from "../../config/mistakes/misplaced-secrets.ts";

export interface Printed {
  readonly stdout: { write(text: string): unknown };
  readonly stderr: { write(text: string): unknown };
}

/** Commander's errors repeat what was typed. Any of it may be a password. */
const TYPED_WORDS: readonly (readonly [RegExp, string])[] = [
  [/^(error: too many arguments.*? but got \d+): .*/s, "$1.\n"],
  [/^(error: option '.*?' argument) '.*' (is invalid)/s, "$1 $2"],
  [/^(error: command-argument value) '.*' (is invalid)/s, "$1 $2"],
  [/^(error: unknown command) '.*'/s, "$1"],
];
const UNKNOWN_OPTION = /^(error: unknown option )'(.*)'/s;

/** Options and arguments with these placeholders may have any text. */
const FREE_TEXT = /<(password|uri|pattern)>|^words$/;
/** Tools read a server's URL from the arguments with these names, and never repeat it. */
const SERVER_ARGUMENT = /^(source|target)$/;
const SERVER_URL = /^(redis|valkey)s?:\/\//i;
const MISPLACED =
  "seems to hold a password. Only --password, --uri and the URL of a source or target take one; a URL begins with redis://";

function commandsIn(command: Command): Command[] {
  return [command, ...command.commands.flatMap(commandsIn)];
}

/** Returns an unknown option without a value that may be joined to it. */
function shownOption(word: string, known: readonly Option[]): string {
  if (word.length === 2 || known.some(({ long }) => long?.slice(1) === word)) return word;
  if (!word.startsWith("--")) return `${word.slice(0, 2)}…`;
  const [name = ""] = word.split("=", 1);
  const joinedTo = known.find(({ long, required }) => required && name.startsWith(long ?? " "));
  if (joinedTo !== undefined) return `${joinedTo.long}${word === joinedTo.long ? "" : "…"}`;
  if (!isPlainName(name.slice(2))) return "--…";
  return name === word ? word : `${name}=…`;
}

function withoutSecrets(error: string, program: Command): string {
  const known = commandsIn(program).flatMap(({ options }) => options);
  return TYPED_WORDS.reduce((text, [typed, rest]) => text.replace(typed, rest), error).replace(
    UNKNOWN_OPTION,
    (_, start: string, word: string) => `${start}'${shownOption(word, known)}'`,
  );
}

const textsOf = (value: unknown): string[] => [value].flat().filter((it) => typeof it === "string");
const hasSecret = (text: string): boolean => assignsSecret(text) || hasLogin(text);

/** Later messages name hosts and paths, so a secret must not get that far. */
function refuseMisplacedSecrets(command: Command): void {
  const fail = (text: string) => command.error(`error: ${text}`, { exitCode: 2 });
  for (const option of command.options) {
    const name = option.attributeName();
    if (command.getOptionValueSource(name) !== "cli" || FREE_TEXT.test(option.flags)) continue;
    const texts = textsOf(command.getOptionValue(name));
    if (texts.some(hasSecret)) fail(`option '${option.flags}' ${MISPLACED}`);
    if (isFileOfSecret(option.name()) && !texts.every(looksLikePath))
      fail(`option '${option.flags}' ${NO_SUCH_FILE}`);
  }
  for (const [index, argument] of command.registeredArguments.entries()) {
    if (FREE_TEXT.test(argument.name())) continue;
    const isServer = (text: string) =>
      SERVER_ARGUMENT.test(argument.name()) && SERVER_URL.test(text);
    if (textsOf(command.processedArgs[index]).some((text) => hasSecret(text) && !isServer(text)))
      fail(`argument '${argument.name()}' ${MISPLACED}`);
  }
}

/** Makes a program and its commands throw CommanderError in place of an exit, and print no secret. REQUIRES: it has all its commands. */
export function guardProgram(program: Command, { stdout, stderr }: Printed): Command {
  for (const command of commandsIn(program)) {
    command.exitOverride().configureOutput({
      writeOut: (text) => stdout.write(text),
      writeErr: (text) => stderr.write(text),
      outputError: (text, write) => write(withoutSecrets(text, program)),
    });
  }
  return program.hook("preAction", (_, command) => refuseMisplacedSecrets(command));
}
