/**
 * Decides what runs on a full server: at `max-data`, or below `min-free-disk`. Clients, transactions and scripts have one rule,
 * which is Redis's: commands with the flag `denyoom` are refused, and all others run. So workers can empty their queues.
 *
 * Only when the disk has a few megabytes left, or no room for tables, are the other writes refused, too. Deletions get the last bytes.
 */
import type { Housekeeping } from "../store/upkeep/housekeeping.ts";
import { type CommandSpec, FLAG_DENYOOM, FLAG_WRITE } from "./table/command-table.ts";

type Refusals = Pick<Housekeeping, "refusal" | "changeRefusal" | "deletionRefusal">;

/** Returns the error for the command; undefined if it runs. `ignoresLimit`: a script that has begun to write, or has `allow-oom`. */
export function refusalWhenFull(
  refusals: Refusals,
  spec: CommandSpec,
  ignoresLimit = false,
): string | undefined {
  if (!spec.has(FLAG_WRITE)) return undefined;
  if (spec.onlyDeletes) return refusals.deletionRefusal;
  return spec.has(FLAG_DENYOOM) && !ignoresLimit ? refusals.refusal : refusals.changeRefusal;
}
