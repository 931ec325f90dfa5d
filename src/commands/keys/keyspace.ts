/** Commands for whole databases: SELECT, SWAPDB, DBSIZE, RANDOMKEY, FLUSHDB, FLUSHALL. */

import { CommandError } from "../../base/reply-errors.ts";
import { databaseOfQualified } from "../../base/slots/database.ts";
import { isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import { findWatched } from "../../execution/clients/watched-keys.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import type { CommandContext, Handlers, ServerContext } from "../../execution/handler.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import { randomNumbers } from "../shared/random.ts";
import { databaseArgument, refuseInCluster, requireDatabase } from "./database-argument.ts";

function dbsize({ client, store, server, reply }: CommandContext): void {
  const keys = shardedCluster(server)?.keys;
  if (keys?.isShownWhole(client) === true)
    reply.integer(store.prepare(() => keys.count(client), "dbsize"));
  else reply.integer(store.keyspace.size(undefined, client.transaction !== undefined));
}

function randomkey(context: CommandContext): void {
  const { store, reply, server, client } = context;
  const random = randomNumbers(context)();
  const keys = shardedCluster(server)?.keys;
  if (keys?.isShownWhole(client) === true) {
    reply.raw(store.prepare(() => keys.random(client, random), "randomkey"));
    return;
  }
  const key = store.keyspace.randomKey(random);
  if (key === undefined) reply.nullBulk();
  else reply.bulkBytes(key);
}

/** SYNC and ASYNC are the same here: the deletion of all keys is a single record, however many keys there are. */
function checkFlushOptions({ request }: CommandContext): void {
  if (request.count === 1) return;
  if (request.count > 2 || !(isWord(request, 1, "sync") || isWord(request, 1, "async")))
    throw new CommandError(SYNTAX_ERROR);
}

function flushdb(context: CommandContext): void {
  const { store, server, reply } = context;
  checkFlushOptions(context);
  breakWatches(server, [store.database]);
  store.keyspace.removeDatabase();
  server.blockedClients.touchDatabase(store.database);
  reply.ok();
}

function flushall(context: CommandContext): void {
  const { store, server, reply } = context;
  checkFlushOptions(context);
  for (const name of server.watchedKeys.keys())
    if (findWatched(store, name)) server.watchedKeys.breakWatches(name);
  store.keyspace.removeAll();
  server.blockedClients.touchAll();
  reply.ok();
}

/** Breaks the watches in these databases whose key exists in any of them. */
function breakWatches({ store, watchedKeys }: ServerContext, databases: readonly number[]): void {
  for (const name of watchedKeys.keys()) {
    if (!databases.includes(databaseOfQualified(name))) continue;
    if (databases.some((database) => findWatched(store, name, database)))
      watchedKeys.breakWatches(name);
  }
}

function select(context: CommandContext): void {
  const database = databaseArgument(context, 1);
  if (database !== 0) refuseInCluster(context, "SELECT");
  requireDatabase(context, database);
  context.client.database = database;
  context.client.selection = undefined;
  context.store.database = database;
  context.reply.ok();
}

function swapdb(context: CommandContext): void {
  const { store, server, reply } = context;
  refuseInCluster(context, "SWAPDB");
  const one = databaseArgument(context, 1, "ERR invalid first DB index");
  const other = databaseArgument(context, 2, "ERR invalid second DB index");
  requireDatabase(context, one);
  requireDatabase(context, other);
  if (one !== other) {
    if ((one === 0 || other === 0) && indexesOf(store).all.length > 0)
      throw new CommandError("ERR database 0 has search indexes: drop them before SWAPDB");
    breakWatches(server, [one, other]);
    store.databases.swap(one, other);
    server.blockedClients.touchDatabase(one);
    server.blockedClients.touchDatabase(other);
  }
  reply.ok();
}

export const KEYSPACE_HANDLERS: Handlers = { select, swapdb, dbsize, randomkey, flushdb, flushall };
