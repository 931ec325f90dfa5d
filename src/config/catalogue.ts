/**
 * Every name that configuration accepts: dkv's own directives, Redis's others and the old names of some. What
 * they have in common, without their types; and the nearest name to a mistyped one.
 */
import leven from "leven";
import { DIRECTIVES } from "./directives.ts";
import type { Kind } from "./kinds.ts";
import { REDIS_ALIASES, REDIS_DIRECTIVES, RENAMED_DIRECTIVES } from "./redis-directives.ts";

export interface CatalogueEntry {
  /** The canonical name. */
  readonly name: string;
  readonly kind: Kind<unknown>;
  readonly default: string;
  readonly isImmutable: boolean;
  readonly isSecret: boolean;
  readonly isShownByRedis?: boolean;
  /** False: Redis knows it, here it has no effect. */
  readonly hasEffect: boolean;
}

const ENTRIES: ReadonlyMap<string, CatalogueEntry> = new Map<string, CatalogueEntry>([
  ...[...REDIS_DIRECTIVES].map(
    ([name, other]) => [name, { ...other, name, isSecret: false, hasEffect: false }] as const,
  ),
  ...Object.entries(DIRECTIVES).map(
    ([name, own]) => [name, { ...own, name, hasEffect: true }] as const,
  ),
]);

/** The directive of a name in any case; undefined if there is none. */
export function lookUp(name: string): CatalogueEntry | undefined {
  const lower = name.toLowerCase();
  return ENTRIES.get(REDIS_ALIASES.get(lower) ?? RENAMED_DIRECTIVES.get(lower) ?? lower);
}

/** All names that CONFIG GET shows, aliases included, in its order. */
export const ALL_NAMES: readonly string[] = [
  ...Object.keys(DIRECTIVES),
  ...REDIS_DIRECTIVES.keys(),
  ...REDIS_ALIASES.keys(),
];

/** These three have no value that CONFIG GET could show, so `lookUp` does not know them. */
export const INCLUDE = "include";
export const RENAME_COMMAND = "rename-command";
export const USER = "user";

/** Arguments of a directive's default. */
export function defaultArguments(entry: CatalogueEntry): readonly string[] {
  if (!entry.kind.isList) return [entry.default];
  return entry.default === "" ? [] : entry.default.split(" ");
}

/** The name that was probably meant; undefined if none is near. */
export function nearestName(name: string): string | undefined {
  const lower = name.toLowerCase();
  const limit = Math.max(2, Math.floor(lower.length / 3));
  let best: string | undefined;
  let bestDistance = limit + 1;
  for (const candidate of [...ALL_NAMES, INCLUDE, RENAME_COMMAND, USER]) {
    const steps = leven(lower, candidate);
    if (steps < bestDistance) {
      best = candidate;
      bestDistance = steps;
    }
  }
  return best;
}

/** Replies show this in place of a secret. */
export const REDACTED = "(redacted)";

/** Other programs take keys under such names. */
const GUESSED_SECRET = /secret|password|passphrase|token|key$/i;

/** Returns true if the value that is given for `name` has to be hidden, also if the name is an alias or mistyped. */
export function namesSecret(name: string): boolean {
  const entry = lookUp(name);
  if (entry !== undefined) return entry.isSecret;
  return GUESSED_SECRET.test(name) || lookUp(nearestName(name) ?? "")?.isSecret === true;
}
