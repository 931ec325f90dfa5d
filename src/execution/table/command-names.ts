/**
 * The names of commands on one server, after `rename-command`. The command table is shared by all servers of a process and stays
 * as it is. A request with a new name gets the original one at once, so transactions, other nodes and MONITOR see only that.
 */
import { lowerCase } from "../../base/bytes/byte-text.ts";
import type { RenamedCommand } from "../../config/renamed-commands.ts";
import { configurationError } from "../../config/sources.ts";
import { Request } from "../../resp/request.ts";
import { ABSENT_COMMANDS } from "./absent-commands.ts";
import { type CommandSpec, TOP_LEVEL_COMMANDS } from "./command-table.ts";

/** The new name of each command that `rename-command` hides, by its original name. Empty: it is disabled. */
export type HiddenCommands = Readonly<Record<string, string>>;

export class CommandNames {
  /** Whether any command is renamed or disabled. Hot: read once per command. */
  areChanged = false;
  /** By this server's own lines. */
  readonly hidden: HiddenCommands;
  /** By current name, in lower case with one character per byte. Undefined for a command that dkv lacks. */
  readonly #specs = new Map<string, CommandSpec | undefined>();
  #nameBytesMax = 0;
  /** Requests that have their original name again. A command that waits is looked up once more. */
  readonly #restored = new WeakSet<Request>();

  /** Throws StartupError for a command that does not exist, and for a name that is taken. */
  constructor(renames: readonly RenamedCommand[]) {
    for (const name of Object.keys(ABSENT_COMMANDS))
      if (!name.includes("|")) this.#specs.set(name, undefined);
    for (const spec of TOP_LEVEL_COMMANDS) this.#specs.set(spec.name, spec);
    for (const rename of renames) this.#rename(rename);
    const names = new Map([...this.#specs].map(([name, spec]) => [spec, name]));
    const changed = TOP_LEVEL_COMMANDS.filter((spec) => !this.hasOwnName(spec));
    this.hidden = Object.fromEntries(changed.map((spec) => [spec.name, names.get(spec) ?? ""]));
    this.follow([], false);
  }

  /**
   * Applies the lines of other nodes, too. A command that any of them disables is disabled. One that any renames has only its new
   * names. At a gateway those of the nodes replace its own, which may be out of date.
   */
  follow(others: readonly HiddenCommands[], isGateway: boolean): void {
    const all = [this.hidden, ...others];
    this.#specs.clear();
    this.areChanged = false;
    for (const spec of TOP_LEVEL_COMMANDS) {
      const namesIn = (lists: readonly HiddenCommands[]) =>
        lists.flatMap((hidden) => hidden[spec.name] ?? []);
      const given = namesIn(all);
      this.areChanged ||= given.length > 0;
      if (given.includes("")) continue;
      const ofNodes = isGateway ? namesIn(others) : given;
      for (const name of [ofNodes, given, [spec.name]].find((names) => names.length > 0)!)
        if (!this.#specs.has(name) || this.hidden[spec.name] === name) this.#specs.set(name, spec);
    }
    this.#nameBytesMax = Math.max(...[...this.#specs.keys()].map((name) => name.length));
  }

  #rename({ from, to, place }: RenamedCommand): void {
    const [oldName, newName] = [nameOf(Buffer.from(from)), nameOf(Buffer.from(to))];
    // The new name may be meant as a secret.
    const line = `rename-command ${this.#specs.has(oldName) ? from : "***"} ***`;
    const spec = this.#specs.get(oldName);
    if (!this.#specs.delete(oldName))
      throw configurationError(place, line, "No such command in rename-command");
    if (this.#specs.has(newName))
      throw configurationError(place, line, "Target command name already exists");
    if (newName !== "") this.#specs.set(newName, spec);
  }

  /** Whether the command can be called by its original name. */
  hasOwnName(spec: CommandSpec): boolean {
    const top = spec.container ?? spec;
    return this.#specs.get(top.name) === top;
  }

  /** Returns the request with the original name of its command: itself, or a copy. Undefined if the name is unknown here. */
  restore(request: Request): Request | undefined {
    if (this.#restored.has(request)) return request;
    if (request.byteLength(0) > this.#nameBytesMax) return undefined;
    const name = nameOf(request.bytes.subarray(request.starts[0], request.ends[0]));
    const spec = this.#specs.get(name);
    if (spec === undefined) return undefined;
    if (spec.name === name) return request;
    const copy = withName(request, spec.name);
    this.#restored.add(copy);
    return copy;
  }
}

function nameOf(bytes: Buffer): string {
  return lowerCase(bytes.toString("latin1"));
}

/** The copy shares the large arguments. */
function withName(request: Request, name: string): Request {
  const copy = new Request();
  copy.reserve(request.count);
  copy.count = request.count;
  copy.large = request.large;
  const parts: Uint8Array[] = [Buffer.from(name)];
  let end = name.length;
  copy.ends[0] = end;
  for (let index = 1; index < request.count; index++) {
    copy.starts[index] = request.isLarge(index) ? request.starts[index]! : end;
    if (request.isLarge(index)) continue;
    parts.push(request.bytes.subarray(request.starts[index], request.ends[index]));
    end += request.byteLength(index);
    copy.ends[index] = end;
  }
  copy.bytes = Buffer.concat(parts);
  return copy;
}
