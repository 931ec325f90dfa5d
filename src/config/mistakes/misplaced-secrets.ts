/**
 * Recognizes a secret that was typed in the wrong place, so that it is refused before a message can repeat it as a path or a host.
 *
 *     requirepass=…   host,password=…   user:…@host     the word has a secret within it
 *     --bind ::1 requirepass …                          the name of a secret stands among the values of another directive
 *     --key-file …                                      the secret stands in place of its file
 */
import { existsSync } from "node:fs";
import { DIRECTIVE_NAMES, DIRECTIVES } from "../directives.ts";

const SECRET_NAMES = [
  ...DIRECTIVE_NAMES.filter((name) => DIRECTIVES[name].isSecret),
  ...["primaryauth", "password"],
];
const ANY_NAME = `(?:dkv_|redis_)?(?:${SECRET_NAMES.join("|").replaceAll("-", "[-_]")})`;
const BARE_NAME = new RegExp(`^[-–—]*${ANY_NAME}$`, "i");
const NAME_WITH_VALUE = new RegExp(`^[-–—]*${ANY_NAME}[=:\\s]|[,;?&]${ANY_NAME}=`, "i");
const JOINED_VALUE = new RegExp(`^${ANY_NAME}.`, "is");
/** The `user:password@` of a URL, with or without its scheme. */
const LOGIN = /^[^:/]*:.*[^:]@/s;
const FILE_EXTENSION = /\.(acl|aof|cfg|conf|config|crt|csv|json|key|pem|rdb|txt|ya?ml)$/i;
/** A random secret that begins with a slash has capitals, too. */
const PLAIN_PATH = /^\.{0,2}\/[a-z\d_./-]*$/;
const FIRST_DIRECTORY = /^\/?[^/]+\//;

/** Returns true for a word such as `requirepass=…` or `host:6379,password=…`. */
export function assignsSecret(word: string): boolean {
  return NAME_WITH_VALUE.test(word);
}

export function hasLogin(word: string): boolean {
  return LOGIN.test(word);
}

/** Returns true if one of the values, other than the last, is the name of a secret. The last one may name a file. */
export function namesSecretAmong(values: readonly string[]): boolean {
  return values.slice(0, -1).some((word) => BARE_NAME.test(word));
}

/** Returns true for the name of an unknown flag or option that a message may repeat: it has no value joined to it. */
export function isPlainName(name: string): boolean {
  return /^[a-z][a-z\d]{0,15}(-[a-z\d]{1,16})*$/.test(name) && !JOINED_VALUE.test(name);
}

/** Returns false for a text that may as well be a password. */
export function looksLikePath(text: string): boolean {
  if (existsSync(text)) return true;
  if (assignsSecret(text) || hasLogin(text) || text.includes("\n")) return false;
  if (FILE_EXTENSION.test(text) || PLAIN_PATH.test(text)) return true;
  return existsSync(FIRST_DIRECTORY.exec(text)?.[0] ?? "");
}

/** Returns true for a directive or option whose file holds a secret. */
export function isFileOfSecret(name: string): boolean {
  return /(^|-)(key|secret|password|credentials)(-file)?$/.test(name);
}

export const NO_SUCH_FILE =
  "names no file. Give the path of a file that holds the secret, not the secret itself";

/** Returns the position of the first argument of a command line that may be a secret, or announce one; -1 if there is none. */
export function firstSecretIn(argv: readonly string[]): number {
  const announces = /^(-[a-z\d]*a|--pass|--user\b|--rename-command|(auth2?|hello|acl)$)/i;
  return argv.findIndex(
    (word) => announces.test(word) || BARE_NAME.test(word) || assignsSecret(word) || hasLogin(word),
  );
}
