/**
 * A session's last command, kept until its commit so that it can run again if a failover loses it.
 *
 * Only transactions and blocking pops are kept. Workers of job queues wait in these, and Celery's exits on an error in either.
 * A transaction has a copy of its commands anyway. Any other write would pay for a copy each time, and gets TRYAGAIN instead.
 */

import type { Transaction } from "../../execution/clients/transaction.ts";
import { FLAG_BLOCKING } from "../../execution/table/command-table.ts";
import type { KeptCommand, SessionCore } from "./session-state.ts";

/** A kept command counts as loose bytes, and cannot be spilled. So it is short, and none is kept while those flood the account. */
const KEPT_BYTES_MAX = 64 * 1024;

/** Returns the open transaction, unless it depends on a watch. EXEC ends the watch, so a second run would not notice a change. */
export function unwatchedTransaction(session: SessionCore): Transaction | undefined {
  const { transaction } = session;
  if (transaction === undefined || session.watchedKeys.size > 0) return undefined;
  return session.isWatchBroken ? undefined : transaction;
}

/** Called after a write. `transaction`: the result of unwatchedTransaction() before it. */
export function keepCommand(
  session: SessionCore,
  transaction: Transaction | undefined,
): KeptCommand | undefined {
  const { request, routing } = session;
  if (transaction === undefined && !session.lastCommand!.has(FLAG_BLOCKING)) return undefined;
  if (routing?.isPeer === true || session.isFeed || request.large.length > 0) return undefined;
  const bytes = transaction?.bytes ?? request.ends[request.count - 1]! - request.starts[0]!;
  if (bytes > KEPT_BYTES_MAX || session.host.account.isFlooded) return undefined;
  return { request: request.clone(), transaction, bytes };
}

/** Returns true if the session is as the command has found it, and the command is still whole. */
export function canRunAgain(session: SessionCore, { request, transaction }: KeptCommand): boolean {
  const { commandNames } = session.host.server;
  if (session.state !== "input" || !session.parser.isBetweenRequests) return false;
  // CLIENT CACHING applies to one run.
  if (session.isClosing || session.hasEnded || session.tracker !== undefined) return false;
  // The copy of a renamed command has the name that clients may not use.
  if (commandNames.areChanged && commandNames.restore(request) !== request) return false;
  // Large arguments have given their memory back.
  return transaction?.requests.entries().every(([, { large }]) => large.length === 0) ?? true;
}
