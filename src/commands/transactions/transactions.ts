/**
 * MULTI, EXEC, DISCARD, WATCH, UNWATCH (https://redis.io/docs/latest/develop/interact/transactions/).
 *
 * EXEC is one unit of the store, so its writes are in one frame: after a crash all of them exist or none.
 */

import { qualifiedKey } from "../../base/slots/database.ts";
import { keysFit } from "../../execution/arguments.ts";
import { Transaction } from "../../execution/clients/transaction.ts";
import { findWatched, followWrites, unwatchAll } from "../../execution/clients/watched-keys.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";

function multi({ client, reply }: CommandContext): void {
  if (client.transaction !== undefined) {
    reply.error("ERR MULTI calls can not be nested");
    return;
  }
  client.transaction = new Transaction(client.isFeed, client.isLenientFeed);
  reply.ok();
}

function discard({ client, server, reply }: CommandContext): void {
  if (client.transaction === undefined) {
    reply.error("ERR DISCARD without MULTI");
    return;
  }
  client.transaction = undefined;
  unwatchAll(server, client);
  reply.ok();
}

function exec({ client, server, store, reply }: CommandContext): void {
  const transaction = client.transaction;
  if (transaction === undefined) {
    reply.error("ERR EXEC without MULTI");
    return;
  }
  if (transaction.isDirty) {
    reply.error("EXECABORT Transaction discarded because of previous errors.");
  } else if (hasWatchedChange(client, store)) {
    // The change may be in a frame that is not committed yet. The reply waits for it, since a crash could undo the change.
    store.tagNewest();
    reply.nullArray();
  } else {
    runWatched(client, server);
  }
  client.transaction = undefined;
  unwatchAll(server, client);
}

/** Runs the transaction. If it is interrupted, its own writes are undone, so they must not break its watches either. */
function runWatched(client: CommandContext["client"], server: CommandContext["server"]): void {
  try {
    server.runTransaction(client);
    client.routing?.receipts?.logTransaction();
  } catch (error) {
    client.isWatchBroken = false;
    throw error;
  }
}

/** Returns whether a watched key has been written or has expired since WATCH. */
function hasWatchedChange(
  client: CommandContext["client"],
  store: CommandContext["store"],
): boolean {
  for (const key of client.watchedKeys) {
    if (client.isWatchBroken) break;
    // This removes the key if it has expired. The removal is a write, and breaks the watch.
    findWatched(store, key);
  }
  return client.isWatchBroken;
}

function watch(context: CommandContext): void {
  const { client, server, store, request, reply } = context;
  if (client.transaction !== undefined) {
    reply.error("ERR WATCH inside MULTI is not allowed");
    return;
  }
  if (!keysFit(context, 1, request.count, 1)) return;
  store.uses?.begin(false);
  const keys = Array.from({ length: request.count - 1 }, (_, index) => request.latin1(index + 1));
  for (const key of keys) {
    const bytes = Buffer.from(key, "latin1");
    store.select(bytes, 0, bytes.length);
    // This removes the key if it has expired already, so that the removal does not count as a change later.
    store.findAny();
  }
  // The watches are added last. If findAny() has to wait for a key, this node may no longer own the keys afterwards.
  const { watchedKeys } = server;
  for (const key of keys) watchedKeys.add(qualifiedKey(client.database, key), client);
  server.cluster?.router.hasWatched(client);
  followWrites(server);
  reply.ok();
}

function unwatch({ client, server, reply }: CommandContext): void {
  unwatchAll(server, client);
  reply.ok();
}

export const TRANSACTION_HANDLERS: Handlers = { multi, exec, discard, watch, unwatch };
