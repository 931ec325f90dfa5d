/**
 * Decides how a client learns that the outcome of its write is not known: by the reply UNKNOWN, or by the end of its connection.
 *
 * The reply is the default. After a lost connection most libraries send the command again, and tell their program nothing.
 */
import type { Config } from "../config/config.ts";
import { WITHDRAWN } from "../execution/withdraw-replies.ts";
import type { RoutedClient } from "./client-routing.ts";

export const UNKNOWN_REPLY = Buffer.from(
  "-UNKNOWN the command was sent to the slot's owner and its outcome is not known\r\n",
);
/** For a write whose receipt lacks the reply. Its beginning is that of a reply which is too large to forward. */
export const REPLY_LOST = Buffer.from(
  "-ERR the command has run, but its reply was lost with the primary, and was too long for its log\r\n",
);
/** Begins the reply to a scattered write that has partly failed. */
export const PARTLY_WRITTEN = "-UNKNOWN some of the keys were written, others were not: ";
const MINUS = 0x2d;

/** Returns true if dkv has made the reply for a write in doubt. A script's own error may begin with UNKNOWN, too. */
export function isInDoubt(reply: Buffer): boolean {
  if (reply[0] !== MINUS) return false;
  if (reply.equals(UNKNOWN_REPLY) || reply.equals(WITHDRAWN.write)) return true;
  return reply.toString("latin1", 0, PARTLY_WRITTEN.length) === PARTLY_WRITTEN;
}

/**
 * Returns true if the connection ends in place of such a reply. Other nodes and the HTTP port always get the reply.
 * `isSilent`: CLIENT REPLY drops the reply, so only the end can tell the client.
 */
export function endsInDoubt(config: Config, { routing }: RoutedClient, isSilent = false): boolean {
  if (routing !== undefined && routing.kind !== "client") return false;
  return isSilent || config.get("cluster-write-in-doubt") === "close";
}
