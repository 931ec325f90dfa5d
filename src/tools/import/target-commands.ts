/** The commands that the target knows, and where their keys are, from its reply to COMMAND. */
import { type EncodedCommand, NameTable } from "../../migration/psync/encoded-command.ts";
import { listOf, mapOf, type ReplyValue } from "../client/reply-value.ts";

/** Adds the indexes of some keys of a command to `places`. Returns how many there are then. */
type KeyFinder = (command: EncodedCommand, places: number[], count: number) => number;

export interface TargetCommand {
  /** In lower case. */
  readonly name: string;
  readonly finders: readonly KeyFinder[];
  readonly subcommands: ReadonlyMap<string, TargetCommand>;
}

const itemsOf = (value: ReplyValue | undefined): readonly ReplyValue[] =>
  Array.isArray(value) ? value : [];

/** Returns the place after the last `keyword` from `from` on; beyond the command if there is none. */
function placeAfter(command: EncodedCommand, keyword: string, from: number): number {
  for (let at = command.count - 2; at >= from; at--) if (command.is(at, keyword)) return at + 1;
  return command.count;
}

function finderOf(keySpec: ReplyValue): KeyFinder[] {
  const spec = mapOf(keySpec);
  const begin = mapOf(mapOf(spec.get("begin_search")).get("spec"));
  const find = mapOf(mapOf(spec.get("find_keys")).get("spec"));
  // SORT's specifications are of an unknown kind. One of them is for its STORE, the other for its patterns.
  if (begin.size === 0 && !itemsOf(spec.get("flags")).includes("OW")) return [];
  const index = begin.get("index") as number | undefined;
  const keyword = `${begin.get("keyword") ?? "store"}`.toLowerCase();
  const from = Math.max(1, Number(begin.get("startfrom") ?? 2));
  const countAt = find.get("keynumidx") as number | undefined;
  const firstKey = Number(find.get("firstkey") ?? 0);
  const lastKey = Number(find.get("lastkey") ?? 0);
  const step = Number(find.get("keystep") ?? 1);
  const finder: KeyFinder = (command, places, count) => {
    const start = index ?? placeAfter(command, keyword, from);
    let last = lastKey < 0 ? command.count + lastKey : start + lastKey;
    if (countAt !== undefined)
      last = start + firstKey + (Number(command.lower(start + countAt)) - 1) * step;
    let found = count;
    for (let at = start + firstKey; at <= last && at < command.count; at += step)
      places[found++] = at;
    return found;
  };
  return [finder];
}

function commandOf(row: ReplyValue): [string, TargetCommand] {
  const fields = itemsOf(row);
  const name = `${fields[0]}`.toLowerCase();
  const finders = itemsOf(fields[8]).flatMap(finderOf);
  const subcommands = new Map(itemsOf(fields[9]).map(commandOf));
  return [name.replace(/.*\|/, ""), { name, finders, subcommands }];
}

export class TargetCommands {
  readonly #table: NameTable<TargetCommand>;
  /** The result of findKeys(). */
  readonly places: number[] = [];

  /** Throws ToolError if the reply is an error. */
  constructor(reply: Buffer) {
    this.#table = new NameTable(listOf(reply).map(commandOf));
  }

  /** Returns undefined if the target does not know the command, or its subcommand. */
  find(command: EncodedCommand): TargetCommand | undefined {
    const found = this.#table.find(command);
    if (found === undefined || found.subcommands.size === 0) return found;
    return found.subcommands.get(command.lower(1));
  }

  /** Puts the indexes of the keys into `places`, and returns their number. */
  findKeys({ finders }: TargetCommand, command: EncodedCommand): number {
    let count = 0;
    for (let at = 0; at < finders.length; at++) count = finders[at]!(command, this.places, count);
    return count;
  }
}
