/**
 * Decides how a client learns that the outcome of its write is not known: by the reply UNKNOWN, or by the end of its connection.
 *
 * Programs for one Redis take an error reply as final, and some exit on it. They know a lost connection, and connect again.
 */
import type { CurrentTopology } from "../cluster/current-topology.ts";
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

/** Returns true if the connection ends in place of such a reply. Other nodes and the HTTP port always get the reply. */
export function endsInDoubt(
  config: Config,
  topology: CurrentTopology,
  { routing }: RoutedClient,
): boolean {
  if (routing !== undefined && routing.kind !== "client") return false;
  const setting = config.get("cluster-write-in-doubt");
  return setting === "close" || (setting === "auto" && topology.isPlain);
}
