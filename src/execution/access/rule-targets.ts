/**
 * The commands and categories that a rule of a user can name: those of the command table, and those of Redis that dkv lacks.
 * Files of Redis and Valkey name the latter, and have to load. Any other name is a mistake: `-flushal` must not pass for a ban.
 */
import { ABSENT_COMMANDS } from "../table/absent-commands.ts";
import { COMMAND_COUNT, COMMANDS } from "../table/command-table.ts";

/** In the order of ACL CAT. */
export const CATEGORIES: readonly string[] = `keyspace read write set sortedset list hash string
  bitmap hyperloglog geo stream pubsub admin fast slow blocking dangerous connection transaction
  scripting json bloom cuckoo cms topk tdigest search timeseries`.split(/\s+/);

export interface RuleTarget {
  /** The id in the command table. Commands that dkv lacks have the ids after its last one. */
  readonly id: number;
  readonly name: string;
  readonly categories: readonly string[];
  readonly subcommands: RuleTarget[];
  readonly isInRedis70: boolean;
}

/** Commands and categories of Redis 8 and Valkey 9 that dkv lacks. */
const OF_LATER_RELEASES = new Set(
  `@array @graph
  arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset
  arnext arop arring arscan arseek arset client|capa client|import-source clusterscan
  cluster|cancelslotmigrations cluster|flushslot cluster|getslotmigrations cluster|migrateslots
  cluster|migration cluster|slot-stats cluster|syncslots commandlog commandlog|get commandlog|help
  commandlog|len commandlog|reset hotkeys hotkeys|get hotkeys|help
  hotkeys|reset hotkeys|start hotkeys|stop script|show sentinel trimslots`.split(/\s+/),
);
const OF_MODULE = /^(bf|cf|cms|_?ft|json|tdigest|topk|ts)\.[a-z_]+$/;

/** Returns true for a command or `@category` that only a later Redis, Valkey or one of their modules has. */
export function isOfLaterRelease(name: string): boolean {
  return OF_LATER_RELEASES.has(name) || OF_MODULE.test(name);
}

function listTargets(): Map<string, RuleTarget> {
  const present = COMMANDS.map(({ id, name, aclCategories, isInRedis70 }) => ({
    id,
    name,
    categories: aclCategories,
    isInRedis70,
  }));
  const absent = Object.entries(ABSENT_COMMANDS).map(([name, categories], index) => ({
    id: COMMAND_COUNT + index,
    name,
    categories: categories.split(" "),
    isInRedis70: true,
  }));
  const targets = new Map<string, RuleTarget>();
  for (const each of [...present, ...absent]) {
    const target = { ...each, subcommands: [] };
    if (each.name.includes("|")) targets.get(each.name.split("|")[0]!)!.subcommands.push(target);
    targets.set(each.name, target);
  }
  return targets;
}

/** By printed name. A container comes before its subcommands. */
export const TARGETS: ReadonlyMap<string, RuleTarget> = listTargets();

const BY_CATEGORY = new Map(
  CATEGORIES.map((name) => [
    name,
    [...TARGETS.values()].filter(({ categories }) => categories.includes(name)),
  ]),
);

/** Returns undefined if there is no such category. */
export function targetsIn(category: string): readonly RuleTarget[] | undefined {
  return BY_CATEGORY.get(category);
}
