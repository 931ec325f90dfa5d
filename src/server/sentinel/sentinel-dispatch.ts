/** The command table of the Sentinel port, and the checks before a command, in Redis's order. */
import { NO_AUTH } from "../../execution/access/authentication.ts";
import {
  isCrossProtocol,
  unknownCommand,
  unknownSubcommand,
} from "../../execution/dispatch/error-text.ts";
import { notWhileSubscribed } from "../../execution/pubsub/subscribed-state.ts";
import { CONNECTION_COMMANDS } from "./connection-commands.ts";
import type { SentinelContext } from "./sentinel-client.ts";
import { SENTINEL_SUBCOMMANDS } from "./sentinel-commands.ts";
import { hasFewCommands, SUBSCRIPTION_COMMANDS } from "./subscriptions.ts";

const COMMANDS = new Map(
  Object.entries({ ...CONNECTION_COMMANDS, ...SUBSCRIPTION_COMMANDS, ...SENTINEL_SUBCOMMANDS }),
);
const CONTAINERS = new Set(["client", "sentinel"]);

function wrongArity(name: string): string {
  return `ERR wrong number of arguments for '${name}' command`;
}

/** Runs the request, which has a word at least. Returns a promise if the reply is written later. */
export function runSentinelCommand(context: SentinelContext): Promise<void> | void {
  const { client, request, reply } = context;
  if (isCrossProtocol(request)) {
    client.isClosing = true;
    return;
  }
  const first = request.latin1(0).toLowerCase();
  const isContainer = CONTAINERS.has(first);
  if (isContainer && request.count === 1) return reply.error(wrongArity(first));
  const name = isContainer ? `${first}|${request.latin1(1).toLowerCase()}` : first;
  const command = first.includes("|") ? undefined : COMMANDS.get(name);
  if (command === undefined)
    return reply.error(isContainer ? unknownSubcommand(context) : unknownCommand(context));
  const { arity, runsWithoutAuth, runsSubscribed } = command;
  if (arity > 0 ? request.count !== arity : request.count < -arity)
    return reply.error(wrongArity(name));
  if (!client.isAuthenticated && !runsWithoutAuth) return reply.error(NO_AUTH);
  if (hasFewCommands(context) && !runsSubscribed) return reply.error(notWhileSubscribed(name));
  return command.run(context);
}
