/**
 * Keeps a client whose SELECT was refused from using another database than it believes. ioredis only reports that error as an
 * event, and then sends its commands as if it had the database.
 *
 *     "new" ─┬─ a data command, or a SELECT that succeeds ─► undefined
 *            ├─ a SELECT that Redis would refuse, too ─────► "missed" ─► data commands fail if the client has named its library
 *     any ───┴─ a SELECT that only dkv refuses ────────────► "refused" ─► data commands fail
 *
 * Redis lets a client continue after its errors. So these count only in the set-up that a library makes for its program.
 * A SELECT that succeeds ends either state, and so does RESET.
 */
import { DATABASE_COUNT_MAX } from "../../base/slots/database.ts";
import { integerArgument } from "../arguments.ts";
import { shardedCluster } from "../cluster-context.ts";
import type { RunningClient, ServerContext } from "../handler.ts";
import type { CommandSpec } from "../table/command-table.ts";

const NO_DATABASE = "ERR this connection runs no data commands, since its SELECT was refused";
const IN_SHARDED = `${NO_DATABASE}: a sharded cluster has database 0 only. Use that, or make the cluster plain`;
const ELSEWHERE = `${NO_DATABASE}: correct the number of its database, or the cause of that error, and send SELECT again`;
const NOT_SHARDED = "ERR SELECT is not allowed in cluster mode";
export const BEYOND_LIMIT = `ERR DB index is out of range: dkv has at most ${DATABASE_COUNT_MAX} databases. Use a lower number`;

/** NaN if the request names no number. */
const wantedBy = ({ request }: RunningClient): number =>
  request.count === 2 && !request.isLarge(1) ? integerArgument(request, 1) : Number.NaN;

/** Returns the error for a SELECT of a database that a standalone Redis with this configuration would have. */
function ownRefusal(server: ServerContext, database: number): string | undefined {
  if (database > 0 && shardedCluster(server) !== undefined) return NOT_SHARDED;
  const isBeyond = database >= DATABASE_COUNT_MAX && database < server.config.get("databases");
  return isBeyond ? BEYOND_LIMIT : undefined;
}

/** Called when the client's SELECT has got an error. `isOfRouting`: the state of the cluster is the cause. */
export function noteRefusedSelect(client: RunningClient, isOfRouting = false): void {
  const database = wantedBy(client);
  // Another node names the database of each unit.
  if (database === client.database || client.routing?.isPeer === true) return;
  if (isOfRouting || ownRefusal(client.context.server, database) !== undefined)
    client.selection = "refused";
  else if (client.selection === "new") client.selection = "missed";
}

/**
 * Returns the error for a command that must not run or be queued. Within EXEC the commands after a refused SELECT would run,
 * so that fails the transaction. REQUIRES: the client has a `selection` or a transaction.
 */
export function refusalOfDatabase(client: RunningClient, spec: CommandSpec): string | undefined {
  const { selection, transaction, libraryName } = client;
  const { server } = client.context;
  if (spec.name === "select")
    return transaction === undefined ? undefined : ownRefusal(server, wantedBy(client));
  if (selection === undefined || spec.effect === "none") return undefined;
  if (selection === "refused" || (selection === "missed" && libraryName !== ""))
    return shardedCluster(server) === undefined ? ELSEWHERE : IN_SHARDED;
  client.selection = undefined;
  return undefined;
}
