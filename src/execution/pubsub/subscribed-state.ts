/** A subscriber cannot tell messages from replies in RESP2. So it may only send the commands whose replies look like messages. */
import type { Client } from "../client.ts";
import { COMMANDS, type CommandSpec } from "../table/command-table.ts";

/** By command id. */
const IS_ALLOWED = COMMANDS.map(({ name }) => /^([ps]?(un)?subscribe|ping|quit|reset)$/.test(name));

export function isRestricted(client: Client): boolean {
  return client.isSubscribed && client.reply.protocol === 2;
}

/** Returns the error if the client's subscriptions forbid the command. */
export function subscribedRefusal(client: Client, spec: CommandSpec): string | undefined {
  if (IS_ALLOWED[spec.id] === true || !isRestricted(client)) return undefined;
  return `ERR Can't execute '${spec.name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`;
}
