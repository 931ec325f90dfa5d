/** Refuses commands for lack of rights, with the texts of Redis 7.0. */
import type { Request } from "../../resp/request.ts";
import type { CommandContext } from "../handler.ts";
import type { CommandSpec } from "../table/command-table.ts";
import { loggedName } from "./denial-log.ts";
import type { Denial, User } from "./user.ts";

/** Where a command was refused. `exec`: it was allowed when it was queued. */
type DenialPlace = "client" | "exec" | "script";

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

export interface DeniedCall {
  readonly user: User;
  readonly spec: CommandSpec;
  readonly request: Request;
  readonly place: DenialPlace;
}

/** Logs the denial, and returns its error. */
export function refuse(context: CommandContext, call: DeniedCall, denial: Denial): string {
  const { client, server } = context;
  const { user, spec, request, place } = call;
  // A transaction or a script may run again, and its denials count once.
  if (place === "client" || client.work.noteLookup()) {
    const outer = client.transaction === undefined ? "toplevel" : "multi";
    server.denials.add(client, {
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
  place: DenialPlace,
): string | undefined {
  const { user } = context.client;
  const denial = user.isUnrestricted ? undefined : user.denialOf(spec, request);
  return denial && refuse(context, { user, spec, request, place }, denial);
}
