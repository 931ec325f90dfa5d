/** Refuses commands for lack of rights, with the texts of Redis 7.0 or 7.4. */
import type { Request } from "../../resp/request.ts";
import type { CommandContext } from "../handler.ts";
import { type CommandSpec, commandNamed } from "../table/command-table.ts";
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

export function denialText(
  { isRedis74 }: { readonly isRedis74: boolean },
  { user, spec, place }: DeniedCall,
  { reason }: Denial,
): string {
  if (!isRedis74 || place === "exec") return TEXTS[place][reason].replace("%s", spec.name);
  const lead = place === "script" ? "ERR ACL failure in script:" : "NOPERM";
  return reason === "command"
    ? `${lead} User ${user.name} has no permissions to run the '${spec.name}' command`
    : `${lead} No permissions to access a ${reason}`;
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
  return denialText(server.config, call, denial);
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
  if (denial === undefined) return undefined;
  const call = { user, spec, request, place };
  const isPeer = context.client.routing?.isPeer === true;
  return isPeer && isOfRouting(context, call) ? undefined : refuse(context, call, denial);
}

/** Returns true for a forwarded request that has to pass, though its user may not run it. The client's node has checked the original. */
function isOfRouting({ client }: CommandContext, call: DeniedCall): boolean {
  const { spec, place } = call;
  if (place !== "client") return standsForEvalsha(call);
  // EXEC checks the queued commands. Without their MULTI they would run one by one.
  if (client.transaction === undefined ? spec.name === "multi" : !spec.isUnqueued) return true;
  return spec.name === "script|load" || standsForEvalsha(call);
}

/** Returns true for the EVAL of a script that the user may run by its SHA-1 (routing/script-texts.ts). */
function standsForEvalsha({ user, spec, request }: DeniedCall): boolean {
  if (spec.name !== "eval" && spec.name !== "eval_ro") return false;
  // A rule may allow one SHA-1 only.
  request.materialize();
  const call = request.clone();
  const sha = Bun.SHA1.hash(request.pieces(1)[0]!, "hex");
  call.starts[1] = call.bytes.length;
  call.bytes = Buffer.concat([call.bytes, Buffer.from(sha)]);
  call.ends[1] = call.bytes.length;
  return user.denialOf(commandNamed(spec.name.replace("eval", "evalsha"))!, call) === undefined;
}
