/**
 * Applies an edit of the configuration to stored users. Commands change those, too, so only what was edited is applied: a user whose
 * line has changed, come or gone, and the passwords that `requirepass` and `requirepass-also` have gained or lost.
 */
import { hashOf, parseRules } from "./rules.ts";
import { DEFAULT_USER } from "./user.ts";
import type { UserLines } from "./user-lines.ts";

/** A digest of each user's line as the configuration has it, by name. */
export type LineDigests = ReadonlyMap<string, string>;

/** Follows the configuration for a store of users. */
export interface UserEdits {
  /** Called when SIGHUP has read other passwords. */
  onReloaded(): void;
  /**
   * Called when a command has made the configuration agree with the users in effect, so that no start takes that for an edit.
   * `lines` is undefined if only the passwords were written.
   */
  onWritten(lines: LineDigests | undefined): void;
}

const DIGEST_DIGITS = 12;

/** `words` have one character per byte. */
export function digestOf(words: readonly string[]): string {
  return hashOf(words.join(" ")).slice(0, DIGEST_DIGITS);
}

/** Returns `stored` with each user whose line differs between `before` and `now` as `configured` has it. */
export function withEditedUsers(
  stored: UserLines,
  configured: UserLines | undefined,
  before: LineDigests,
  now: LineDigests,
): UserLines {
  const lines = new Map(stored);
  for (const name of new Set([...before.keys(), ...now.keys()])) {
    if (before.get(name) === now.get(name)) continue;
    const text = configured?.get(name);
    if (text === undefined) lines.delete(name);
    else lines.set(name, text);
  }
  return lines;
}

/**
 * Returns `stored` after the configured passwords have changed from `before` to `now`, which are rules such as `#5e88…`.
 * Passwords that commands have added stay, unless both they and the edit have replaced all former ones. A password that a
 * command has removed may have leaked, so it does not come back beside a new one.
 * A removed `requirepass` changes nothing, and a `default` without a password gets it at each node (stored-users.ts).
 */
export function withEditedPasswords(
  stored: UserLines,
  before: readonly string[],
  now: readonly string[],
): UserLines {
  const text = stored.get(DEFAULT_USER);
  const rules = parseRules(text ?? "nopass");
  if (rules.hasNoPassword || now.length === 0) return stored;
  const has = (rule: string) => rules.passwords.has(rule.slice(1));
  const added = now.filter((rule) => !before.includes(rule) && !has(rule));
  const removed = before.filter((rule) => !now.includes(rule) && has(rule));
  if (added.length + removed.length === 0) return stored;
  for (const rule of removed) rules.passwords.delete(rule.slice(1));
  for (const rule of added) rules.apply(rule);
  const areAllReplaced = removed.length === 0 && !before.some((rule) => now.includes(rule));
  if (areAllReplaced) rules.passwords.clear();
  if (rules.passwords.size === 0) for (const rule of now) rules.apply(rule);
  return new Map(stored).set(DEFAULT_USER, rules.text());
}
