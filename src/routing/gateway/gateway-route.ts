/**
 * Decides what a gateway does with the commands without keys that a node runs itself. Nodes do not listen to a gateway, so even
 * PUBLISH is forwarded. In a sharded cluster the writer of the first slot stands for the primary.
 */
import type { CurrentTopology } from "../../cluster/current-topology.ts";
import { lookUp } from "../../config/catalogue.ts";
import type { DirectiveName } from "../../config/directives.ts";
import { SHARED_DIRECTIVES } from "../../config/shared-directives.ts";
import type { Transaction } from "../../execution/clients/transaction.ts";
import type { CommandSpec } from "../../execution/table/command-table.ts";
import type { Request } from "../../resp/request.ts";

export const NOT_AT_GATEWAY =
  "ERR this is a gateway, which has no data and no part in a replica set: send this command to a node";
export const MIXED_DIRECTIVES =
  "ERR a gateway passes shared directives on to the primary, and keeps the others: set them with separate commands";

/** A gateway holds a command for so long while there is no primary. Its clients have no other node to turn to. */
export const GATEWAY_HOLD_MS = 30_000;

/** The reply to a message that may have been published. It is never sent again. */
export const NO_RECEIVERS = Buffer.from(":0\r\n");

/** Returns true if a gateway has the primary run the command, whatever its arguments. */
export function isForPrimary(spec: CommandSpec, { isPlain, value }: CurrentTopology): boolean {
  if (spec.showsPrimary || spec.isPublishing) return true;
  if (isPlain) return false;
  if (spec.changesAllKeys) return value.sets.length === 1;
  // Every replica set has all functions.
  return spec.container?.name === "function" && spec.effect !== "none";
}

/** Returns true if a gateway has the primary run a transaction that has no keys. */
export function needsPrimary({ specs, requests }: Transaction, topology: CurrentTopology): boolean {
  for (const [at, request] of requests.entries()) {
    const spec = specs[at]!;
    if (spec.isScript || isForPrimary(spec, topology)) return true;
    if (topology.isPlain && spec.name === "config|set" && placeOfDirectives(request) === "primary")
      return true;
  }
  return false;
}

/** Returns where the directives of a CONFIG SET belong. Redis's directives without effect go with the others. */
export function placeOfDirectives(request: Request): "primary" | "gateway" | "both" {
  let hasShared = false;
  let hasOwn = false;
  for (let at = 2; at < request.count; at += 2) {
    const entry = lookUp(request.latin1(at));
    if (entry?.hasEffect !== true) continue;
    if (SHARED_DIRECTIVES.has(entry.name as DirectiveName)) hasShared = true;
    else hasOwn = true;
  }
  if (!hasShared) return "gateway";
  return hasOwn ? "both" : "primary";
}
