/**
 * The directive `user`. dkv has one user, `default`, which may do everything and has the password of `requirepass`. CONFIG REWRITE
 * of Redis and Valkey writes a line that says just that:
 *
 *     user default on nopass sanitize-payload ~* &* +@all
 *     user default on #<SHA-256 of requirepass> ~* &* alldbs +@all
 *
 * Such a line is accepted. Every other one ends the start: ignoring it would give clients more rights than the file says.
 */
import { createHash } from "node:crypto";
import { type Assignment, configurationError, displayLine } from "./sources.ts";

/** Redis takes all rights from the user before it applies the line, so the line has to give each of them back. */
const RIGHTS = {
  login: ["on"],
  keys: ["~*", "allkeys", "%rw~*"],
  channels: ["&*", "allchannels"],
  commands: ["+@all", "allcommands"],
};
const ACCEPTED_RULES = new Set([
  ...Object.values(RIGHTS).flat(),
  ...["nopass", "alldbs", "sanitize-payload", "skip-sanitize-payload"],
]);

const NO_USERS =
  "not supported by dkv: there are no ACL users. Only 'user default on ~* &* +@all' is accepted, with nopass or the password of requirepass. Remove the line, and use requirepass and rename-command";
const OTHER_PASSWORD =
  "dkv takes the password from requirepass only, and this line has another one. Set requirepass to the password that clients use, and remove the line";

const hashOf = (password: string): string => createHash("sha256").update(password).digest("hex");
const isPassword = (rule: string): boolean => rule.startsWith(">") || rule.startsWith("#");

/** Throws StartupError unless the line gives `default` all rights. `hasAllChannels`: acl-pubsub-default is allchannels. */
export function checkRights(line: Assignment, hasAllChannels: boolean): void {
  const [name, ...rules] = line.args;
  const given = rules.filter((rule) => !isPassword(rule)).map((rule) => rule.toLowerCase());
  if (hasAllChannels) given.push("allchannels");
  const isUnrestricted =
    name === "default" &&
    given.every((rule) => ACCEPTED_RULES.has(rule)) &&
    Object.values(RIGHTS).every((forms) => forms.some((form) => given.includes(form))) &&
    (given.includes("nopass") || rules.some(isPassword));
  if (!isUnrestricted) throw configurationError(line.place, displayLine(line), NO_USERS);
}

/** Returns true if the line has a password other than `requirepass`. An empty `requirepass` is no password, and equals none. */
export function hasOtherPassword(line: Assignment, requirepass: string): boolean {
  const same = requirepass === "" ? [] : [`>${requirepass}`, `#${hashOf(requirepass)}`];
  return line.args.some((rule) => isPassword(rule) && !same.includes(rule));
}

/** Throws StartupError unless the line agrees with `requirepass`. Returns a warning for `nopass` beside a password. */
export function checkPassword(line: Assignment, requirepass: string): string | undefined {
  if (hasOtherPassword(line, requirepass))
    throw configurationError(line.place, displayLine(line), OTHER_PASSWORD);
  if (requirepass === "" || line.args.some(isPassword)) return undefined;
  return `'user default nopass' at ${line.place} has no effect: clients need the password of requirepass. Remove the line`;
}
