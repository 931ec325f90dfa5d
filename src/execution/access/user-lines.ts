/** The users as text: the form in which they are stored, and in which files have them. */
import { toBytes } from "../../base/bytes/byte-text.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { acceptedSecrets, type SecretSettings } from "../../base/secrets.ts";
import type { Config } from "../../config/config.ts";
import { hashOf } from "./rules.ts";

/** The rules of each user (rules.ts), by name. Both have one character per byte. */
export type UserLines = ReadonlyMap<string, string>;

const LINES_BYTES_MAX = 4 * 1024 * 1024;

/** Returns the rule that gives a user the password of `requirepass`. */
export function passwordRule(requirepass: string): string {
  return requirepass === "" ? "nopass" : `#${hashOf(toBytes(requirepass))}`;
}

/** Returns the rules that give a user the passwords of `requirepass` and `requirepass-also`. */
export function passwordRules(config: SecretSettings): string[] {
  const passwords = acceptedSecrets(config, "requirepass");
  return passwords.length === 0 ? ["nopass"] : passwords.map(passwordRule);
}

/** Returns the rules for the passwords that the next start would have, whatever CONFIG SET has done. Empty without `requirepass`. */
export function sourcePasswords(config: Config): string[] {
  const sources: SecretSettings = { get: (name) => config.getOfSources(name) };
  return acceptedSecrets(sources, "requirepass").map(passwordRule);
}

/** Throws CommandError if the users take too much memory. */
export function checkSize(lines: UserLines): UserLines {
  let bytes = 0;
  for (const [name, text] of lines) bytes += name.length + text.length;
  if (bytes <= LINES_BYTES_MAX) return lines;
  throw new CommandError(
    `ERR the rules of all users would have more than ${LINES_BYTES_MAX} bytes: delete users, or use fewer patterns`,
  );
}
