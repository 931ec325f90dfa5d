/** Refusals for lack of rights: their texts, which are those of Redis 7.0, and the entries of ACL LOG. */
import type { Clock } from "../../base/clock.ts";
import type { Config } from "../../config/config.ts";
import type { Request } from "../../resp/request.ts";
import type { CommandContext } from "../handler.ts";
import type { CommandSpec } from "../table/command-table.ts";
import type { Denial, User } from "./user.ts";

/** Where a command was refused. `exec`: it was allowed when it was queued. */
export type Place = "client" | "exec" | "script";

const CHANGED =
  "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer allowed for the following reason: no permission to";
const IN_SCRIPT = "ERR The user executing the script can't";
const NO_RIGHTS = "NOPERM this user has no permissions to";
const TEXTS = {
  client: {
    command: `${NO_RIGHTS} run the '%s' command`,
    key: `${NO_RIGHTS} access one of the keys used as arguments`,
    channel: `${NO_RIGHTS} access one of the channels used as arguments`,
  },
  exec: {
    command: `${CHANGED} execute the command or subcommand`,
    key: `${CHANGED} touch the specified keys`,
    channel: `${CHANGED} access one of the channels used as arguments`,
  },
  script: {
    command: `${IN_SCRIPT} run this command or subcommand`,
    key: `${IN_SCRIPT} access at least one of the keys mentioned in the command arguments`,
    channel: `${IN_SCRIPT} publish to the channel mentioned in the command`,
  },
};

/** Longer names are cut: a client that is not authenticated chooses them, too. */
const NAME_BYTES_MAX = 1024;
/** A refusal counts for an equal entry among the newest ones, if that is recent. */
const GROUPED_ENTRIES = 10;
const GROUPED_MS = 60_000;

export interface Refused {
  readonly reason: Denial["reason"] | "auth";
  readonly context: "toplevel" | "multi" | "lua";
  /** The command, key or channel. */
  readonly object: string;
  readonly username: string;
}

export interface DenialEntry extends Refused {
  readonly count: number;
  /** On the monotonic clock. */
  readonly lastMs: number;
  /** The line of CLIENT LIST. */
  readonly client: string;
}

/** Returns the beginning of argument `index`, as a string that keeps no more memory alive. */
export function loggedName(request: Request, index: number): string {
  return Buffer.from(request.pieces(index)[0]!.subarray(0, NAME_BYTES_MAX)).toString("latin1");
}

/** The entries have names of keys, so they stay in memory, and out of the log file. */
export class DenialLog {
  /** The newest first. */
  readonly entries: DenialEntry[] = [];
  readonly #config: Config;
  readonly #clock: Clock;
  readonly #describe: (context: CommandContext) => string;

  constructor(config: Config, clock: Clock, describe: (context: CommandContext) => string) {
    this.#config = config;
    this.#clock = clock;
    this.#describe = describe;
  }

  add(context: CommandContext, refused: Refused): void {
    const { entries } = this;
    const lastMs = this.#clock.monotonicMs();
    context.server.statistics.denied[refused.reason]++;
    const keys = ["reason", "context", "object", "username"] as const;
    const at = entries
      .slice(0, GROUPED_ENTRIES)
      .findIndex(
        (each) =>
          lastMs - each.lastMs <= GROUPED_MS && keys.every((key) => each[key] === refused[key]),
      );
    const count = at < 0 ? 1 : entries.splice(at, 1)[0]!.count + 1;
    entries.unshift({ ...refused, count, lastMs, client: this.#describe(context) });
    entries.length = Math.min(entries.length, this.#config.get("acllog-max-len"));
  }
}

export interface DeniedCall {
  readonly user: User;
  readonly spec: CommandSpec;
  readonly request: Request;
  readonly place: Place;
}

/** Logs the denial, and returns its error. */
export function refuse(context: CommandContext, call: DeniedCall, denial: Denial): string {
  const { client, server } = context;
  const { user, spec, request, place } = call;
  // A transaction or a script may run again, and its denials count once.
  if (place === "client" || client.work.noteLookup()) {
    const outer = client.transaction === undefined ? "toplevel" : "multi";
    server.denials.add(context, {
      reason: denial.reason,
      context: place === "script" ? "lua" : outer,
      object: denial.reason === "command" ? spec.name : loggedName(request, denial.index),
      username: user.name,
    });
  }
  return TEXTS[place][denial.reason].replace("%s", spec.name);
}

/** Returns the error if the client's user may not run `request`, and logs the denial. */
export function refusalOfRights(
  context: CommandContext,
  spec: CommandSpec,
  request: Request,
  place: Place,
): string | undefined {
  const { user } = context.client;
  const denial = user.isUnrestricted ? undefined : user.denialOf(spec, request);
  return denial && refuse(context, { user, spec, request, place }, denial);
}
