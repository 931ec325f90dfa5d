/** Random rules for users, and the requests that they are tried on. */
import * as fc from "fast-check";
import { CATEGORIES, TARGETS } from "../../../src/execution/access/rule-targets.ts";
import type { CommandSpec } from "../../../src/execution/table/command-table.ts";
import { FIRST_KEY, formsOf, OTHER_KEY } from "../../commands/generated/command-forms.ts";

/** The categories that Redis 7.0 has, too. */
export const SHARED_CATEGORIES = CATEGORIES.filter(
  (name) =>
    !["json", "bloom", "cuckoo", "cms", "topk", "tdigest", "search", "timeseries"].includes(name),
);
const NAMES = [...TARGETS.values()].filter((each) => each.isInRedis70).map(({ name }) => name);
const PATTERNS = ["a:*", "b:*", "a:1", "?:1", "[ab]:2", "*1", "m*", "m1", "a\\:*", "", "**"];
const of = fc.constantFrom;
const joined = (...parts: fc.Arbitrary<string>[]) => fc.tuple(...parts).map((all) => all.join(""));

const selectorRule = fc.oneof(
  { weight: 6, arbitrary: joined(of("+@", "+@", "-@"), of("all", "all", ...SHARED_CATEGORIES)) },
  { weight: 4, arbitrary: joined(of("+", "-"), of(...NAMES)) },
  { weight: 6, arbitrary: joined(of("~", "~", "%R~", "%W~", "%rw~"), of(...PATTERNS)) },
  { weight: 2, arbitrary: joined(of("&"), of("*", ...PATTERNS)) },
  of("~*", "%R~*", "%W~*", "resetkeys", "resetchannels", "allchannels", "nocommands"),
  of("+select|1", "+ECHO|M1", "+get|a:1", "+client", "-config", "+@READ", "ALLCOMMANDS"),
);
const rule = fc.oneof(
  { weight: 14, arbitrary: selectorRule },
  {
    weight: 2,
    arbitrary: fc.array(selectorRule, { maxLength: 5 }).map((rules) => `(${rules.join(" ")})`),
  },
  of("on", "off", ">p", ">q", "nopass", "resetpass", "clearselectors", "skip-sanitize-payload"),
);

export const ruleLists = fc.array(rule, { minLength: 3, maxLength: 14 });

/** Returns each form of the command for two pairs of keys. */
export function requestsOf(spec: CommandSpec): string[][] {
  // A container that also runs alone would take a further word for a subcommand.
  if (spec.isContainer) return [[spec.name]];
  const forms = formsOf(spec).filter(
    ({ options, words }) => options.length < 2 && spec.acceptsArity(words.length),
  );
  const requests = [
    { [FIRST_KEY]: "a:1", [OTHER_KEY]: "b:2" },
    { [FIRST_KEY]: "b:2", [OTHER_KEY]: "a:1" },
  ].flatMap((keys: Record<string, string>) =>
    forms.map(({ words }) => words.map(({ text }) => keys[text] ?? text)),
  );
  return [...new Map(requests.map((words) => [words.join("\0"), words])).values()];
}
