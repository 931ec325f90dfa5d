/**
 * Decides whether a script may call a command, in the order of Redis's checks.
 *
 * Hot: once for each command that a script calls.
 */

import { Refusal } from "../../base/reply-errors.ts";
import type { ClusterContext } from "../cluster-context.ts";
import { refusalWhenFull } from "../full-server.ts";
import type { CommandContext } from "../handler.ts";
import { type Invocation, ScriptFlag } from "../lua/script.ts";
import { READ_ONLY } from "../router.ts";
import { type CommandSpec, FLAG_ADMIN, FLAG_NOSCRIPT, FLAG_WRITE } from "../table/command-table.ts";

export const NOT_LOCAL = "ERR Script attempted to access a non local key in a cluster node";
export const OTHER_SLOT = "ERR Script attempted to access keys that do not hash to the same slot";

/** Returns the error for a command that no script may call. */
export const refusalOfCommand = (
  spec: CommandSpec,
  count: number,
  isRedis74: boolean,
): string | undefined => {
  if (!spec.acceptsArity(count))
    return "ERR Wrong number of args calling Redis command from script";
  if (spec.isScriptedSince72 && isRedis74) return undefined;
  // The commands that change a cluster cannot be taken back, and a script may run again.
  if (spec.has(FLAG_NOSCRIPT) || (spec.has(FLAG_ADMIN) && spec.isOfCluster))
    return "ERR This Redis command is not allowed from script";
  return undefined;
};

/** Returns the error for a write that this script may not make now, whatever its keys are. */
export const refusalOfWrite = (
  { store, client }: CommandContext,
  { isReadOnly, script }: Invocation,
  spec: CommandSpec,
  hasWritten: boolean,
): string | undefined => {
  const isWrite = spec.has(FLAG_WRITE);
  if (isReadOnly && (isWrite || spec.mayReplicate))
    return "ERR Write commands are not allowed from read-only scripts.";
  if (!isWrite) return undefined;
  if (store.replica !== undefined) return READ_ONLY;
  if (store.feeds.sources.isReadOnly && !client.isFeed) return READ_ONLY;
  const { housekeeping } = store;
  if (housekeeping.refusal === undefined) return undefined;
  const ignoresLimit = hasWritten || (script.flags & ScriptFlag.ALLOW_OOM) !== 0;
  const reason = refusalWhenFull(housekeeping, spec, ignoresLimit);
  // A full disk takes the whole script back: half of it would be worse than none.
  if (reason !== undefined) throw new Refusal(reason);
  return undefined;
};

export const staysInSlot = ({ script }: Invocation): boolean =>
  (script.flags & (ScriptFlag.UNDECLARED | ScriptFlag.CROSS_SLOT)) === 0;

/** Whether this node answers the client for the slot. If the slot is moving, the whole script is refused. */
export const servesSlot = (
  { client }: CommandContext,
  cluster: ClusterContext,
  slot: number,
): boolean => {
  const isWriter = cluster.topology.value.ownerOf(slot)?.writer?.id === cluster.id;
  if (!isWriter && !cluster.router.servesScript(client, slot)) return false;
  if (cluster.isHeld(slot))
    throw new Refusal(`TRYAGAIN slot ${slot} is moving to another replica set`);
  return true;
};
