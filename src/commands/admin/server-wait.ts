/**
 * WAIT and WAITAOF wait until the client's writes so far are durable (https://redis.io/docs/latest/commands/waitaof/).
 *
 * Both look at one frame: the newest that the client's commands have written to, or depended on, at this node.
 *
 *     WAIT      counts the other nodes of the replica set that have the frame, as durable as appendfsync asks for
 *     WAITAOF   says whether the frame is on this node's disk, and counts the other nodes that have it on theirs. These are
 *               known only with appendfsync always: without it, the count is 0.
 *
 * If this node has forwarded writes of the client to other replica sets, the count has an upper limit. Such a write is committed
 * before its reply, so Q − 1 replicas have it, where Q is the write quorum of that set. This node knows of no more, so the
 * limit is the smallest Q − 1. That is also the reply of a replica. A server that is not in a cluster counts no replicas.
 *
 * In a plain cluster the writer runs both commands. For a client whose writes were forwarded it looks at its newest frame.
 */

import { integerArgument, NOT_AN_INTEGER } from "../../execution/arguments.ts";
import type { Client, UnblockOutcome } from "../../execution/client.ts";
import { UNBLOCKED } from "../../execution/clients/blocked-clients.ts";
import type { CommandContext, Handlers, ServerContext } from "../../execution/handler.ts";
import { PLAIN_SLOT } from "../../execution/router.ts";

const ROLE_CHANGED =
  "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";
const WAIT_AT_REPLICA =
  "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a replica is configured to be writable (which is not the default) writes to replicas are just local and are not propagated.";
const WAITAOF_AT_REPLICA =
  "ERR WAITAOF cannot be used with replica instances. Please also note that writes to replicas are just local and are not propagated.";
const TIMEOUT_NOT_AN_INTEGER = "ERR timeout is not an integer or out of range";
const TIMEOUT_NEGATIVE = "ERR timeout is negative";
const POLL_MS = 5;
/** The longest time that a timer can hold. A longer timeout counts as none. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/** Returns whether all frames up to `index` are on disk. */
export function isDurable(server: ServerContext, index: number): boolean {
  return server.store.log.durableIndex >= index;
}

/** Syncs the log until frame `index` is on disk, whatever appendfsync says. Calls `done` then. Returns a function to cancel. */
export function whenDurable(server: ServerContext, index: number, done: () => void): () => void {
  const timer = server.clock.every(POLL_MS, () => {
    if (isDurable(server, index)) {
      timer.cancel();
      done();
    } else {
      server.store.pipeline.sync();
    }
  });
  return () => timer.cancel();
}

/** The state that a client waits for: copies of frame `index` on this node's disk (`local`) and on replicas. */
interface Goal {
  readonly index: number;
  readonly local: number;
  readonly replicas: number;
  /** Count only replicas that have the frame on disk. */
  readonly isOnDisk: boolean;
}

/** How a wait ended, and the copies that existed then. "refused": it never began, since this node is a replica. */
interface Blocked {
  readonly outcome: UnblockOutcome | "refused";
  readonly local: number;
  readonly replicas: number;
}

function isReplica({ cluster }: ServerContext): boolean {
  return cluster?.replication.isServing === false;
}

function isPlain({ cluster }: ServerContext): boolean {
  return cluster?.topology.isPlain === true;
}

/** Returns the number of replicas that have all forwarded writes of the client; infinite if that limits nothing. */
function forwardedCopies(server: ServerContext, { routing }: Client): number {
  return routing === undefined || isPlain(server)
    ? Number.POSITIVE_INFINITY
    : routing.forwardedQuorum - 1;
}

/** Returns the newest frame that the client's commands depend on. It may be gone after a step-down, hence the minimum. */
function clientFrame({ server, store, client: { outbox, routing } }: CommandContext): number {
  const isForwarded =
    routing !== undefined && (routing.isPeer || Number.isFinite(routing.forwardedQuorum));
  if (isForwarded && isPlain(server)) return store.log.newestIndex;
  return Math.min(Math.max(outbox.newestTag, store.tag), store.log.newestIndex);
}

function holdersOf({ cluster, config }: ServerContext, { index, isOnDisk }: Goal): number {
  if (cluster === undefined) return 0;
  return isOnDisk && config.get("appendfsync") !== "always"
    ? 0
    : cluster.replication.countHolders(index);
}

function isMet(server: ServerContext, goal: Goal): boolean {
  if (goal.local > 0 && !isDurable(server, goal.index)) return false;
  return holdersOf(server, goal) >= goal.replicas;
}

/** Returns the numbers of copies to reply. */
function reached(server: ServerContext, client: Client, goal: Goal): Omit<Blocked, "outcome"> {
  const holders = holdersOf(server, goal);
  const known = forwardedCopies(server, client);
  return { local: isDurable(server, goal.index) ? 1 : 0, replicas: Math.min(holders, known) };
}

/** Blocks the client until the goal is met, or for `timeoutMs`. 0: without a limit. */
function block({ server, store, client }: CommandContext, timeoutMs: number, goal: Goal): Blocked {
  const begin = (resolve: (blocked: Blocked) => void): void => {
    const stops: (() => void)[] = [];
    let hasWaited = false;
    client.unblock = (outcome) => {
      client.unblock = undefined;
      for (const stop of stops) stop();
      if (hasWaited && client.hasLeft) client.dropParked();
      resolve({ outcome, ...reached(server, client, goal) });
    };
    if (timeoutMs > 0 && timeoutMs <= TIMER_MS_MAX) {
      const timer = server.clock.after(timeoutMs, () => client.unblock?.("timeout"));
      stops.push(() => timer.cancel());
    }
    const check = (): void => {
      if (isMet(server, goal)) client.unblock?.("ready");
    };
    if (goal.local > 0) stops.push(whenDurable(server, goal.index, check));
    const replication = server.cluster?.replication;
    if (replication !== undefined) stops.push(replication.onProgress(check));
    // The goal may have been met since the command ran.
    check();
    hasWaited = true;
    if (client.hasEnded) client.unblock?.("timeout");
  };
  return store.prepare<Blocked>(() => {
    const refused: Blocked = { outcome: "refused", local: 0, replicas: 0 };
    return isReplica(server) ? Promise.resolve(refused) : new Promise(begin);
  });
}

/** Waits for the goal, and returns the copies that exist. Undefined: an error has been replied. */
function waitFor(context: CommandContext, timeoutMs: number, goal: Goal, atReplica: string) {
  const { server, client, reply } = context;
  const isAtOnce = client.transaction !== undefined || (!isReplica(server) && isMet(server, goal));
  if (isAtOnce && !isReplica(server)) return reached(server, client, goal);
  const blocked = isAtOnce ? undefined : block(context, timeoutMs, goal);
  const outcome = blocked?.outcome ?? "refused";
  if (outcome === "ready" || outcome === "timeout") return blocked;
  if (outcome !== "error" && client.routing?.isPeer === true && client.transaction === undefined) {
    // The other node sends the command to the next writer.
    reply.error(`MOVED ${PLAIN_SLOT} :0`);
    return undefined;
  }
  // If a writer becomes a replica, Redis disconnects the clients that are blocked there.
  if (outcome === "role") client.isClosing = true;
  const errors = { error: UNBLOCKED, role: ROLE_CHANGED, refused: atReplica };
  reply.error(errors[outcome]);
  return undefined;
}

function timeoutProblem(timeoutMs: number): string | undefined {
  if (Number.isNaN(timeoutMs)) return TIMEOUT_NOT_AN_INTEGER;
  return timeoutMs < 0 ? TIMEOUT_NEGATIVE : undefined;
}

function wait(context: CommandContext): void {
  const { request, reply } = context;
  const timeoutMs = integerArgument(request, 2);
  const replicas = integerArgument(request, 1);
  const problem = Number.isNaN(replicas) ? NOT_AN_INTEGER : timeoutProblem(timeoutMs);
  if (problem !== undefined) {
    reply.error(problem);
    return;
  }
  const copies = forwardedCopies(context.server, context.client);
  if (
    isReplica(context.server) &&
    Number.isFinite(copies) &&
    !context.client.work.hasPrepared("")
  ) {
    reply.integer(copies);
    return;
  }
  const goal = { index: clientFrame(context), local: 0, replicas, isOnDisk: false };
  const result = waitFor(context, timeoutMs, goal, WAIT_AT_REPLICA);
  if (result !== undefined) reply.integer(result.replicas);
}

function waitAofProblem(local: number, replicas: number, timeoutMs: number): string | undefined {
  if (Number.isNaN(local)) return NOT_AN_INTEGER;
  if (local < 0 || local > 1) return "ERR value is out of range, value must between 0 and 1";
  if (!(replicas >= 0)) return "ERR value is out of range, must be positive";
  return timeoutProblem(timeoutMs);
}

function waitAof(context: CommandContext): void {
  const { request, reply } = context;
  const local = integerArgument(request, 1);
  const replicas = integerArgument(request, 2);
  const timeoutMs = integerArgument(request, 3);
  const problem = waitAofProblem(local, replicas, timeoutMs);
  if (problem !== undefined) {
    reply.error(problem);
    return;
  }
  const goal = { index: clientFrame(context), local, replicas, isOnDisk: true };
  const result = waitFor(context, timeoutMs, goal, WAITAOF_AT_REPLICA);
  if (result === undefined) return;
  reply.array(2);
  reply.integer(result.local);
  reply.integer(result.replicas);
}

export const WAIT_HANDLERS: Handlers = { wait, waitaof: waitAof };
