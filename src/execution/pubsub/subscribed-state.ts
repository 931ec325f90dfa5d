/** A subscriber cannot tell messages from replies in RESP2. So it may only send the commands whose replies look like messages. */
import type { Client } from "../client.ts";
import type { CommandSpec } from "../table/command-table.ts";

export function isRestricted(client: Client): boolean {
  return client.isSubscribed && client.reply.protocol === 2;
}

/** Returns the error if the client's subscriptions forbid the command. */
export function subscribedRefusal(client: Client, spec: CommandSpec): string | undefined {
  if (spec.runsWhileSubscribed || !isRestricted(client)) return undefined;
  return notWhileSubscribed(spec.name);
}

export function notWhileSubscribed(name: string): string {
  return `ERR Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`;
}
