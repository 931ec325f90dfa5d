/**
 * The commands that one selector allows: the rules `+get`, `-config|set`, `+select|0`, `-@dangerous`, `+@all`.
 *
 * The rules are kept as they were given, so that a stored `+@read` covers the commands of a later release. ACL LIST and GETUSER
 * show what Redis 7.0 shows instead: the categories that come nearest to the allowed commands, then the differences.
 */
import { lowerCase } from "../../base/bytes/byte-text.ts";
import {
  CATEGORIES,
  isOfLaterRelease,
  type RuleTarget,
  TARGETS,
  targetsIn,
} from "./rule-targets.ts";

/** A rule is wrong. The message is Redis's reason. */
export class RuleError extends Error {}

export const BAD_SYNTAX = "Syntax error";
const UNKNOWN = "Unknown command or category name in ACL";
const NESTED = "Allowing first-arg of a subcommand is not supported";
export const SPACE_OR_NUL = /[ \t\n\v\f\r\0]/;

function mark(allowed: Uint8Array, target: RuleTarget, isAllowed: boolean): void {
  allowed[target.id] = Number(isAllowed);
  for (const { id } of target.subcommands) allowed[id] = Number(isAllowed);
}

export class CommandRights {
  /** 1 for each allowed RuleTarget.id. */
  readonly allowed = new Uint8Array(TARGETS.size);
  /** By id: the first arguments with which a command is allowed although it is not as a whole, by their lower case. */
  readonly firstArguments = new Map<number, Map<string, string>>();
  #beginsWithAll = false;
  /** The rules after `+@all` or `-@all`, by what they name. A later rule for the same name makes the earlier one void. */
  readonly #rules = new Map<string, string>();

  get allowsAll(): boolean {
    return this.#beginsWithAll && !this.allowed.includes(0);
  }

  /** REQUIRES: `rule` begins with + or -. Throws RuleError. */
  apply(rule: string): void {
    const isAllowed = rule[0] === "+";
    const name = lowerCase(rule.slice(1));
    if (name === "@all") {
      this.#beginsWithAll = isAllowed;
      this.allowed.fill(Number(isAllowed));
      this.firstArguments.clear();
      this.#rules.clear();
      return;
    }
    const command = TARGETS.get(name);
    const targets = name[0] === "@" ? targetsIn(name.slice(1)) : command && [command];
    const hasArgument = targets === undefined && !isOfLaterRelease(name);
    const stored = hasArgument ? this.#allowFirstArgument(rule) : rule[0] + name;
    for (const target of targets ?? []) {
      mark(this.allowed, target, isAllowed);
      this.firstArguments.delete(target.id);
    }
    this.#rules.delete(name);
    this.#rules.set(name, stored);
  }

  /** Returns the rule to store. An argument keeps the spelling that it had first. */
  #allowFirstArgument(rule: string): string {
    const bar = rule.lastIndexOf("|");
    const isAllowing = rule[0] === "+" && bar >= 0;
    const target = isAllowing ? TARGETS.get(lowerCase(rule.slice(1, bar))) : undefined;
    if (target === undefined) throw new RuleError(UNKNOWN);
    if (target.name.includes("|")) throw new RuleError(NESTED);
    const given = rule.slice(bar + 1);
    if (given === "" || SPACE_OR_NUL.test(given)) throw new RuleError(BAD_SYNTAX);
    if (target.subcommands.length > 0) throw new RuleError(UNKNOWN);
    const known = this.firstArguments.get(target.id) ?? new Map<string, string>();
    const argument = known.get(lowerCase(given)) ?? given;
    this.firstArguments.set(target.id, known.set(lowerCase(given), argument));
    return `+${target.name}|${argument}`;
  }

  /** Returns the rules to store. */
  rules(): string[] {
    return [this.#beginsWithAll ? "+@all" : "-@all", ...this.#rules.values()];
  }

  /** Returns the rules to show. */
  describe(): string[] {
    const base = Number(this.#beginsWithAll);
    const words = [this.#beginsWithAll ? "+@all" : "-@all"];
    const described = new Uint8Array(TARGETS.size).fill(base);
    for (const category of nearestCategories(this.allowed, this.#beginsWithAll)) {
      words.push(`${this.#beginsWithAll ? "-" : "+"}@${category}`);
      for (const target of targetsIn(category)!) mark(described, target, !this.#beginsWithAll);
    }
    for (const target of TARGETS.values()) {
      const isAllowed = this.allowed[target.id] === 1;
      if (this.allowed[target.id] !== described[target.id]) {
        words.push((isAllowed ? "+" : "-") + target.name);
        mark(described, target, isAllowed);
      }
      if (isAllowed || this.firstArguments.size === 0) continue;
      for (const first of this.firstArguments.get(target.id)?.values() ?? [])
        words.push(`+${target.name}|${first}`);
    }
    return words;
  }
}

/** Only the commands of Redis 7.0 count for the nearest categories, so the result is the same as there. In a later category all count. */
const COUNTED = CATEGORIES.map((name) => {
  const all = targetsIn(name)!;
  const old = all.filter(({ isInRedis70 }) => isInRedis70);
  return { name, ids: (old.length > 0 ? old : all).map(({ id }) => id), isLater: old.length === 0 };
});

/** Returns the categories in which most commands differ from `base`, the one with the fewest exceptions first. */
function nearestCategories(allowed: Uint8Array, base: boolean): string[] {
  const left = allowed.slice();
  const chosen: string[] = [];
  for (;;) {
    const [best] = COUNTED.map(({ name, ids, isLater }) => {
      let allowedCount = 0;
      for (let i = 0; i < ids.length; i++) allowedCount += left[ids[i]!]!;
      const misses = base ? allowedCount : ids.length - allowedCount;
      return { name, isLater, misses, hits: ids.length - misses };
    })
      .filter(({ misses, hits }) => hits > misses)
      .sort(
        (one, other) =>
          Number(one.isLater) - Number(other.isLater) ||
          one.misses - other.misses ||
          other.hits - one.hits,
      );
    if (best === undefined) return chosen;
    chosen.push(best.name);
    for (const target of targetsIn(best.name)!) mark(left, target, base);
  }
}
