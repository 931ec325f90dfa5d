/**
 * FAILOVER (https://redis.io/docs/latest/commands/failover/): the writer of a plain cluster hands over to a replica. As in Redis, OK
 * means that the handover has begun.
 */

import { comparePriorities, LAST_RESORT } from "../../base/placement/replica-priority.ts";
import { CommandError } from "../../base/reply-errors.ts";
import type { ReplicaStatus } from "../../cluster/replication-status.ts";
import {
  integerArgument,
  isWord,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
} from "../../execution/arguments.ts";
import {
  audienceOf,
  type ClusterContext,
  shardedCluster,
} from "../../execution/cluster-context.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";

const NO_REPLICAS = "ERR FAILOVER requires connected replicas.";

/** The handover that a node has answered with OK, and begins after this turn of the event loop. */
const accepted = new WeakMap<ClusterContext, FailoverOptions>();

interface FailoverOptions {
  target?: { readonly host: string; readonly port: number };
  timeoutMs?: number;
  isForced?: true;
}

function integerOf(request: Request, index: number): number {
  const value = integerArgument(request, index);
  if (Number.isNaN(value)) throw new CommandError(NOT_AN_INTEGER);
  return value;
}

function readOptions(request: Request): FailoverOptions {
  const options: FailoverOptions = {};
  for (let at = 1; at < request.count; at++) {
    const is = (word: string, values: number) =>
      at + values < request.count && isWord(request, at, word);
    if (is("timeout", 1) && options.timeoutMs === undefined) {
      options.timeoutMs = integerOf(request, ++at);
      if (options.timeoutMs <= 0)
        throw new CommandError("ERR FAILOVER timeout must be greater than 0");
    } else if (is("to", 2) && options.target === undefined)
      options.target = { host: request.latin1(++at).toLowerCase(), port: integerOf(request, ++at) };
    else if (is("force", 0) && !options.isForced) options.isForced = true;
    else throw new CommandError(SYNTAX_ERROR);
  }
  return options;
}

function forceRefusal({ target, timeoutMs }: FailoverOptions): string {
  return target === undefined || timeoutMs === undefined
    ? "ERR FAILOVER with force option requires both a timeout and target HOST and IP."
    : "ERR FORCE is not supported, since it would lose acknowledged writes: leave it out";
}

/** Returns the target, or of the members with the best priority the one with most of the log. */
function successorOf(
  replicas: readonly ReplicaStatus[],
  cluster: ClusterContext,
  options: FailoverOptions,
): string {
  const { target } = options;
  // A dead replica counts as online for some seconds. The set would have no writer after a handover to it.
  const linked = new Set(cluster.links().map(({ nodeId }) => nodeId));
  const isReady = ({ nodeId, isMember, state }: ReplicaStatus) =>
    isMember && state === "online" && linked.has(nodeId);
  const priorityOf = ({ nodeId }: ReplicaStatus) => cluster.topology.value.priorityOf(nodeId);
  const [best] = replicas
    .filter(isReady)
    .sort((a, b) => comparePriorities(priorityOf(a), priorityOf(b)) || b.durable - a.durable);
  if (best === undefined) throw new CommandError(NO_REPLICAS);
  if (options.isForced) throw new CommandError(forceRefusal(options));
  const chosen =
    target === undefined
      ? best
      : replicas.find(
          ({ host, port }) => host.toLowerCase() === target.host && port === target.port,
        );
  if (chosen === undefined)
    throw new CommandError("ERR FAILOVER target HOST and PORT is not a replica.");
  if (!isReady(chosen)) throw new CommandError("ERR FAILOVER target replica is not online.");
  if (priorityOf(chosen) === LAST_RESORT)
    throw new CommandError(
      "ERR FAILOVER target replica has priority 0, and would hand the role back: choose another one, or send it CLUSTER FAILOVER",
    );
  return chosen.nodeId;
}

function failover({ server, client, request, reply }: CommandContext): void {
  const { cluster, clock, config } = server;
  if (shardedCluster(server) !== undefined)
    throw new CommandError(
      "ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead.",
    );
  const status = cluster?.replication.status(audienceOf(client, config));
  const isUnderWay =
    cluster !== undefined && (accepted.has(cluster) || status?.admission === "paused");
  if (request.count === 2 && isWord(request, 1, "abort")) {
    if (!isUnderWay) throw new CommandError("ERR No failover in progress.");
    if (!accepted.delete(cluster)) clock.immediate(() => cluster.abortHandover());
    reply.ok();
    return;
  }
  const options = readOptions(request);
  if (cluster === undefined || status === undefined) throw new CommandError(NO_REPLICAS);
  if (isUnderWay) throw new CommandError("ERR FAILOVER already in progress.");
  if (!status.isServing)
    throw new CommandError("ERR FAILOVER is not valid when server is a replica.");
  const successor = successorOf(status.replicas, cluster, options);
  if (status.coordination !== "connected")
    throw new CommandError("CLUSTERDOWN the coordinator cannot be reached now");
  accepted.set(cluster, options);
  // A handover closes the open frame, which no unit may do.
  clock.immediate(() => {
    if (accepted.get(cluster) !== options) return;
    accepted.delete(cluster);
    cluster.handOver(successor, options.timeoutMs);
  });
  reply.ok();
}

export const FAILOVER_HANDLERS: Handlers = { failover };
