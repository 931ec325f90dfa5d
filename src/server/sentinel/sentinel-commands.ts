/**
 * SENTINEL and its subcommands. An instance has those fields of Redis that apply to a node, in Redis's order: some clients read
 * the first five by position. All values are strings.
 */

import { addressOf } from "../../base/text/typed-words.ts";
import { NO_USER } from "../../execution/access/user.ts";
import { UNCONFIRMED } from "../../execution/access/users.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import { replyHelpLines } from "./connection-commands.ts";
import {
  CLUSTER_FAILOVER,
  type SentinelCommand,
  type SentinelCommands,
  type SentinelContext,
} from "./sentinel-client.ts";
import type { MonitoredSet, SentinelInstance } from "./sentinel-view.ts";

const NO_SUCH_MASTER = "ERR No such master with that name";
const NO_RIGHT =
  "NOPERM this user has no permissions to run the 'sentinel|failover' command: it needs the rule +cluster|failover";
const NO_LOGIN =
  "NOPERM a failover needs a login, as at the data port: log in as a user with the rule +cluster|failover, or set sentinel-password";
const REPLACED_PASSWORD =
  "NOPERM this port's password is a requirepass that the data port refuses by now: log in as a user with the rule +cluster|failover, or give the nodes another sentinel-password";
const HELP = [
  "SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
  "CKQUORUM <master-name>",
  "    Check if enough nodes are reachable to write and to elect a primary.",
  "GET-MASTER-ADDR-BY-NAME <master-name>",
  "    Return the ip and port number of the master with that name.",
  "FAILOVER <master-name>",
  "    Hand the primary's role over to a replica, without losing a write.",
  "MASTER <master-name>",
  "    Show the state and info of the specified master.",
  "MASTERS",
  "    Show a list of monitored masters and their state.",
  "MYID",
  "    Return the ID of the Sentinel instance.",
  "REPLICAS <master-name>",
  "    Show a list of replicas for this master and their state.",
  "SENTINELS <master-name>",
  "    Show a list of Sentinel instances for this master and their state.",
];
/** The subcommands that change a sentinel or serve the votes of sentinels, with their arities. */
const REFUSED = {
  config: -3,
  debug: -2,
  flushconfig: 2,
  "info-cache": -3,
  "is-master-down-by-addr": 6,
  "is-primary-down-by-addr": 6,
  monitor: 6,
  "pending-scripts": 2,
  remove: 3,
  reset: 3,
  set: -5,
  "simulate-failure": -3,
};

type Fields = Readonly<Record<string, string | number>>;

function firstFields(name: string, kind: string, instance: SentinelInstance): Fields {
  return {
    name,
    ip: instance.host,
    port: instance.port,
    runid: instance.nodeId,
    flags: instance.isDown ? `s_down,${kind},disconnected` : kind,
  };
}

function masterFields(set: MonitoredSet): Fields {
  return {
    ...firstFields(set.name, "master", set.master),
    "role-reported": "master",
    "config-epoch": set.epoch,
    "num-slaves": set.replicas.length,
    "num-other-sentinels": set.sentinels.length,
    quorum: set.writeQuorum,
  };
}

function replicaFields({ master, replicas }: MonitoredSet): Fields[] {
  return replicas.map((replica) => ({
    ...firstFields(addressOf(replica), "slave", replica),
    "role-reported": "slave",
    "master-link-status": replica.isDown || replica.isLearner || master.isDown ? "err" : "ok",
    "master-host": master.host,
    "master-port": master.port,
    "slave-priority": replica.priority,
  }));
}

function sentinelFields({ sentinels }: MonitoredSet): Fields[] {
  return sentinels.map((sentinel) => firstFields(sentinel.nodeId, "sentinel", sentinel));
}

function replyFields(reply: ReplyWriter, fields: Fields): void {
  const entries = Object.entries(fields);
  reply.map(entries.length);
  for (const word of entries.flat()) reply.bulkString(`${word}`);
}

function replyList(reply: ReplyWriter, list: readonly Fields[]): void {
  reply.array(list.length);
  for (const fields of list) replyFields(reply, fields);
}

/** Returns the set that argument 2 names. */
function namedSet({ service, request }: SentinelContext): MonitoredSet | undefined {
  const set = service.monitored();
  return set?.name === request.latin1(2) ? set : undefined;
}

/** Makes a subcommand whose only argument is the master's name. */
function ofMaster(
  run: (context: SentinelContext, set: MonitoredSet) => Promise<void> | void,
): SentinelCommand {
  return {
    arity: 3,
    run(context) {
      const set = namedSet(context);
      return set === undefined ? context.reply.error(NO_SUCH_MASTER) : run(context, set);
    },
  };
}

function masters({ service, client, reply }: SentinelContext): void {
  client.noteFollowing();
  const set = service.monitored();
  replyList(reply, set === undefined ? [] : [masterFields(set)]);
}

function masterAddress(context: SentinelContext): void {
  const { reply } = context;
  const address = namedSet(context)?.master;
  if (address === undefined) {
    reply.nullArray();
    return;
  }
  reply.array(2);
  reply.bulkString(address.host);
  reply.bulkString(`${address.port}`);
}

/** The members of the set stand for Redis's sentinels, since they elect the writer (cluster/replication/quorum.ts). */
function checkQuorum({ reply }: SentinelContext, set: MonitoredSet): void {
  const members = [set.master, ...set.replicas.filter(({ isLearner }) => !isLearner)];
  const usable = members.filter(({ isDown }) => !isDown).length;
  const lacking: string[] = [];
  if (usable < set.writeQuorum) lacking.push("the specified quorum for this master");
  if (usable <= members.length - set.writeQuorum)
    lacking.push("the majority and authorize a failover");
  const count = `${usable} usable Sentinels.`;
  const reasons = lacking.map((what) => `Not enough available Sentinels to reach ${what}`);
  if (reasons.length > 0) reply.error(`NOQUORUM ${count} ${reasons.join(". ")}`);
  else reply.simple(`OK ${count} Quorum and failover authorization can be reached`);
}

/** Returns the error for a client that could not begin a handover at the data port either. The port's own password is a login. */
function denialOfFailover({ service, client }: SentinelContext): string | undefined {
  const { users, passwords, whyNoFailover } = service;
  if (whyNoFailover !== undefined) return whyNoFailover;
  if (client.user === undefined && passwords.length > 0)
    return passwords.some((each) => users.isReplaced(each)) ? REPLACED_PASSWORD : undefined;
  if (!users.lease.isCurrent) return UNCONFIRMED;
  if (client.user !== undefined)
    return client.user.mayCall(CLUSTER_FAILOVER) ? undefined : NO_RIGHT;
  return users.newcomer !== NO_USER && users.newcomer.mayCall(CLUSTER_FAILOVER)
    ? undefined
    : NO_LOGIN;
}

async function failOver(context: SentinelContext, set: MonitoredSet): Promise<void> {
  const { service, reply } = context;
  const problem = denialOfFailover(context) ?? (await service.failOver(set));
  if (problem === undefined) reply.ok();
  else reply.error(problem);
}

function refused([name, arity]: [string, number]): [string, SentinelCommand] {
  const text = `ERR SENTINEL ${name.toUpperCase()} is not supported: this port only shows the cluster, whose nodes join and elect their primary by themselves. Use the directives of the nodes, or dkv cluster`;
  return [`sentinel|${name}`, { arity, run: ({ reply }) => reply.error(text) }];
}

const master = ofMaster(({ reply }, set) => replyFields(reply, masterFields(set)));
const replicas = ofMaster(({ reply }, set) => replyList(reply, replicaFields(set)));

/** The names with "primary" are Valkey's. */
export const SENTINEL_SUBCOMMANDS: SentinelCommands = {
  ...Object.fromEntries(Object.entries(REFUSED).map(refused)),
  "sentinel|ckquorum": ofMaster(checkQuorum),
  "sentinel|failover": ofMaster(failOver),
  "sentinel|get-master-addr-by-name": { arity: 3, run: masterAddress },
  "sentinel|get-primary-addr-by-name": { arity: 3, run: masterAddress },
  "sentinel|help": { arity: 2, run: (context) => replyHelpLines(context, HELP) },
  "sentinel|master": master,
  "sentinel|masters": { arity: 2, run: masters },
  "sentinel|myid": { arity: 2, run: ({ service, reply }) => reply.bulkString(service.nodeId) },
  "sentinel|primaries": { arity: 2, run: masters },
  "sentinel|primary": master,
  "sentinel|replicas": replicas,
  "sentinel|sentinels": ofMaster(({ reply }, set) => replyList(reply, sentinelFields(set))),
  "sentinel|slaves": replicas,
};
