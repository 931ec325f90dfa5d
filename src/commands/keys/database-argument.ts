/** Reads and checks the number of a database. */

import { CommandError } from "../../base/reply-errors.ts";
import { DATABASE_COUNT_MAX } from "../../base/slots/database.ts";
import { integerArgument, NOT_AN_INTEGER } from "../../execution/arguments.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import { BEYOND_LIMIT } from "../../execution/dispatch/refused-select.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { noteOtherDatabase } from "../../execution/statistics/sharding-obstacles.ts";

const OUTSIDE_INT = "ERR value is out of range, value must between -2147483648 and 2147483647";
const NO_SUCH_DATABASE = "ERR DB index is out of range";

/** Returns argument `index` as a 32-bit integer. `error` takes the place of the usual replies. */
export function databaseArgument(
  { request }: CommandContext,
  index: number,
  error?: string,
): number {
  const database = integerArgument(request, index);
  if (Number.isNaN(database)) throw new CommandError(error ?? NOT_AN_INTEGER);
  if (database !== (database | 0)) throw new CommandError(error ?? OUTSIDE_INT);
  return database | 0;
}

/** Ends the command with an error unless the server has the database. */
export function requireDatabase({ server }: CommandContext, database: number): void {
  if (database < 0 || database >= Math.max(1, server.config.get("databases")))
    throw new CommandError(NO_SUCH_DATABASE);
  if (database >= DATABASE_COUNT_MAX) throw new CommandError(BEYOND_LIMIT);
}

/** Ends the command with an error in a sharded cluster. */
export function refuseInCluster({ server, client }: CommandContext, action: string): void {
  if (shardedCluster(server) !== undefined)
    throw new CommandError(`ERR ${action} is not allowed in cluster mode`);
  noteOtherDatabase(client);
}
