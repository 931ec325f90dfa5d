/**
 * The rules of ACL SETUSER (https://redis.io/docs/latest/operate/oss_and_stack/management/security/acl/), and the text that a
 * user is stored as. The text is a line of Redis's ACL file, without `user NAME`:
 *
 *     on #<SHA-256> ~app:* %R~shared:* resetchannels &news -@all +@read -keys (~log:* resetchannels -@all +xadd)
 *
 * All strings have one character per byte.
 * Invariant: parseRules(rules.text()) has the same rights as `rules`, whatever acl-pubsub-default is.
 */

import { createHash } from "node:crypto";
import { lowerCase } from "../../base/bytes/byte-text.ts";
import { countWork } from "../../base/progress.ts";
import { splitByteWords } from "../../config/quoting.ts";
import { BAD_SYNTAX, CommandRights, RuleError, SPACE_OR_NUL } from "./command-rights.ts";

export const READ = 1;
export const WRITE = 2;
const KEY_PREFIXES = ["", "%R~", "%W~", "~"];
const KEY_RULE = /^(?:%(r|w|rw|wr))?~/i;
const SELECTORS_MAX = 128;
const SYNONYMS = new Map([
  ["allkeys", "~*"],
  ["allchannels", "&*"],
  ["allcommands", "+@all"],
  ["nocommands", "-@all"],
]);

const afterAll = (flag: string, list: string): string =>
  `Adding a pattern after the * pattern (or the 'all${flag}' flag) is not valid and does not have any effect. Try 'reset${flag}' to start with an empty list of ${list}`;
const NO_SUCH_PASSWORD = "The password you are trying to remove from the user does not exist";
const BAD_HASH =
  "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters";
const NO_DATABASES =
  "dkv cannot limit a user to databases. Use key patterns, or -select and +select|<number>";

export function hashOf(password: string): string {
  return createHash("sha256").update(password, "latin1").digest("hex");
}

/** One set of rights. A command has to be allowed as a whole by one of a user's selectors. */
export class SelectorRules {
  readonly commands = new CommandRights();
  hasAllKeys = false;
  /** READ, WRITE or both, by pattern. */
  readonly keys = new Map<string, number>();
  hasAllChannels: boolean;
  readonly channels = new Set<string>();

  constructor(hasAllChannels: boolean) {
    this.hasAllChannels = hasAllChannels;
  }

  /** Throws RuleError. */
  apply(given: string): void {
    const word = lowerCase(given);
    const rule = SYNONYMS.get(word) ?? given;
    if (rule === "~*" || word === "resetkeys") {
      this.hasAllKeys = rule === "~*";
      this.keys.clear();
    } else if (rule === "&*" || word === "resetchannels") {
      this.hasAllChannels = rule === "&*";
      this.channels.clear();
    } else if (/^[~%]/.test(rule)) this.#addKeys(rule);
    else if (rule[0] === "&") this.#addChannels(rule.slice(1));
    else if (/^[+-]/.test(rule)) this.commands.apply(rule);
    else if (word.startsWith("db=") || word === "resetdbs") throw new RuleError(NO_DATABASES);
    else if (word !== "alldbs") throw new RuleError(BAD_SYNTAX);
  }

  #addKeys(rule: string): void {
    if (this.hasAllKeys) throw new RuleError(afterAll("keys", "patterns"));
    const match = KEY_RULE.exec(rule);
    if (match === null || SPACE_OR_NUL.test(rule)) throw new RuleError(BAD_SYNTAX);
    const letters = match[1]?.toLowerCase() ?? "rw";
    const rights = (letters.includes("r") ? READ : 0) | (letters.includes("w") ? WRITE : 0);
    const pattern = rule.slice(match[0].length);
    this.keys.set(pattern, rights | (this.keys.get(pattern) ?? 0));
  }

  #addChannels(pattern: string): void {
    if (this.hasAllChannels) throw new RuleError(afterAll("channels", "channels"));
    if (SPACE_OR_NUL.test(pattern)) throw new RuleError(BAD_SYNTAX);
    this.channels.add(pattern);
  }

  keyRules(): string[] {
    if (this.hasAllKeys) return ["~*"];
    return [...this.keys].map(([pattern, rights]) => KEY_PREFIXES[rights] + pattern);
  }

  channelRules(): string[] {
    return this.hasAllChannels ? ["&*"] : [...this.channels].map((pattern) => `&${pattern}`);
  }

  words(form: Form): string[] {
    // `~*` would drop the patterns before it, and forbid those after it.
    const keepsStar = form === "stored" && !this.hasAllKeys;
    return [
      ...this.keyRules().map((rule) => (keepsStar && rule === "~*" ? "%RW~*" : rule)),
      ...(this.hasAllChannels ? [] : ["resetchannels"]),
      ...this.channelRules(),
      ...(form === "stored" ? this.commands.rules() : this.commands.describe()),
    ];
  }
}

/** `shown`: as ACL LIST has it. */
type Form = "stored" | "shown";

/** The words of a selector may be quoted, and one that ends with a parenthesis would end the selector. */
function quotedInSelector(word: string): string {
  return /["']|\)$/.test(word) ? `"${word.replace(/["\\]/g, "\\$&")}"` : word;
}

export class UserRules {
  isOn = false;
  hasNoPassword = false;
  /** SHA-256 in hexadecimal. */
  readonly passwords = new Set<string>();
  /** Only shown: dkv checks every payload of RESTORE. */
  sanitizing: string | undefined = undefined;
  /** The first one has the rules outside of parentheses. */
  selectors: SelectorRules[];
  readonly #hasAllChannels: boolean;

  /** A new user, which may do nothing. `hasAllChannels`: acl-pubsub-default is allchannels. */
  constructor(hasAllChannels: boolean) {
    this.#hasAllChannels = hasAllChannels;
    this.selectors = [new SelectorRules(hasAllChannels)];
  }

  /** Throws RuleError. */
  apply(rule: string): void {
    const word = lowerCase(rule);
    if (word === "on" || word === "off") this.isOn = word === "on";
    else if (/^(skip-)?sanitize-payload$/.test(word)) this.sanitizing = word;
    else if (word === "nopass" || word === "resetpass") {
      this.hasNoPassword = word === "nopass";
      this.passwords.clear();
    } else if (/^[><#!]/.test(rule)) this.#changePassword(rule);
    else if (rule[0] === "(" && rule.endsWith(")")) this.#addSelector(rule.slice(1, -1));
    else if (word === "clearselectors") this.selectors.length = 1;
    else if (word === "reset") {
      this.selectors = [new SelectorRules(this.#hasAllChannels)];
      for (const each of ["resetpass", "off", "sanitize-payload"]) this.apply(each);
    } else if (rule !== "") this.selectors[0]!.apply(rule);
  }

  #changePassword(rule: string): void {
    const hash = "><".includes(rule[0]!) ? hashOf(rule.slice(1)) : rule.slice(1);
    if (!/^[0-9a-f]{64}$/.test(hash)) throw new RuleError(BAD_HASH);
    if (">#".includes(rule[0]!)) {
      this.passwords.add(hash);
      this.hasNoPassword = false;
    } else if (!this.passwords.delete(hash)) throw new RuleError(NO_SUCH_PASSWORD);
  }

  #addSelector(text: string): void {
    if (this.selectors.length > SELECTORS_MAX)
      throw new RuleError(`A user has at most ${SELECTORS_MAX} selectors. Use clearselectors`);
    const words = splitByteWords(text);
    if (words === undefined) throw new RuleError(BAD_SYNTAX);
    const selector = new SelectorRules(this.#hasAllChannels);
    for (const word of words) selector.apply(word);
    this.selectors.push(selector);
  }

  flags(): string[] {
    return [
      this.isOn ? "on" : "off",
      ...(this.hasNoPassword ? ["nopass"] : []),
      ...(this.sanitizing === undefined ? [] : [this.sanitizing]),
    ];
  }

  text(form: Form = "stored"): string {
    const [root, ...others] = this.selectors;
    return [
      ...this.flags(),
      ...[...this.passwords].map((hash) => `#${hash}`),
      ...root!.words(form),
      ...others.map((each) => `(${each.words(form).map(quotedInSelector).join(" ")})`),
    ].join(" ");
  }
}

/** A list of rules is wrong. Neither `rule` nor the message has a password. */
export class BadRule extends Error {
  readonly rule: string;
  readonly isUnmatched: boolean;

  constructor(rule: string, reason: string, isUnmatched = false) {
    super(reason);
    this.rule = rule.replace(/(^|[( ])([<>#!]).*/s, "$1$2***");
    this.isUnmatched = isUnmatched;
  }
}

/** Applies `words` in their order. The words from one that begins with ( to one that ends with ) are one rule. Throws BadRule. */
export function applyRules(rules: UserRules, words: readonly string[]): UserRules {
  const merged: string[] = [];
  let open = -1;
  for (const [at, word] of words.entries()) {
    if (open < 0 && word[0] === "(") open = at;
    if (open < 0) merged.push(word);
    else if (word.endsWith(")")) {
      merged.push(words.slice(open, at + 1).join(" "));
      open = -1;
    }
  }
  if (open >= 0) throw new BadRule(words[open]!, "Unmatched parenthesis in acl selector", true);
  for (const rule of merged) {
    countWork(1);
    try {
      rules.apply(rule);
    } catch (error) {
      throw error instanceof RuleError ? new BadRule(rule, error.message) : error;
    }
  }
  return rules;
}

/** Reads the text that a user is stored as. `hasAllChannels` applies to the rules that are added later. Throws BadRule. */
export function parseRules(text: string, hasAllChannels = false): UserRules {
  return applyRules(new UserRules(hasAllChannels), text.split(" "));
}
