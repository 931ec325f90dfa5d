/** What the reply to each command reveals: a write, data, or neither. */

import type { Effect } from "../withdraw-replies.ts";
import { COMMANDS, type CommandSpec, FLAG_PUBSUB, FLAG_READONLY } from "./command-table.ts";

/** Commands that show data, although neither their keys nor their flags say so. */
const UNFLAGGED_READS = new Set([
  "exec",
  "cluster|countkeysinslot",
  "cluster|getkeysinslot",
  "function|dump",
  "function|list",
  "function|stats",
]);

export function isPublishing({ name }: CommandSpec): boolean {
  return name === "publish" || name === "spublish";
}

function effectOf(spec: CommandSpec): Effect {
  if (spec.mayWrite) return "write";
  // Shard channels count as keys, but hold no data.
  if (spec.has(FLAG_PUBSUB)) return "none";
  const isRead = spec.firstKey > 0 || spec.has(FLAG_READONLY) || UNFLAGGED_READS.has(spec.name);
  return isRead ? "read" : "none";
}

/** By CommandSpec.id. EXEC counts as a read here; the dispatcher counts one with a write as a write. */
export const EFFECTS: readonly Effect[] = COMMANDS.map(effectOf);
