/**
 * CLUSTER, and the commands of cluster connections: READONLY, READWRITE, ASKING
 * (https://redis.io/docs/latest/commands/?group=cluster).
 *
 * KEYSLOT, COUNTKEYSINSLOT and GETKEYSINSLOT speak of key slots (base/slots/slot.ts), the maps of 16,384 slots (cluster-map.ts), and
 * the commands that move slots of 0 … 1023. A server that is not in a cluster replies the errors of Redis. So does a plain cluster, to the commands by which clients look for a cluster;
 * tools use CLUSTER SHOW there.
 * Commands that change the topology by hand in Redis are refused: dkv decides it itself.
 */
import { CommandError, Refusal } from "../../base/reply-errors.ts";
import { keySlotCount, keySlotOf, SLOT_COUNT, slotOfKeySlot } from "../../base/slots/slot.ts";
import { FENCE_EPOCH_MAX } from "../../cluster/orphan/node-report.ts";
import type { TopologyNode } from "../../cluster/topology.ts";
import {
  integerArgument,
  isWord,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
} from "../../execution/arguments.ts";
import { audienceOf, type ClusterContext } from "../../execution/cluster-context.ts";
import { echoed } from "../../execution/dispatch/error-text.ts";
import type { CommandContext, Handler, HandlerResult, Handlers } from "../../execution/handler.ts";
import { COMMANDS, commandNamed } from "../../execution/table/command-table.ts";
import { inUnit, type Steps } from "../../store/jobs/job.ts";
import { POSITIONS } from "../../store/keyspace/scan.ts";
import type { Store } from "../../store/store.ts";
import { replyHelp } from "../shared/help.ts";
import { walkSteps } from "../shared/long-replies.ts";
import {
  clusterInfoText,
  layoutReport,
  nodeLine,
  nodesText,
  nodesView,
  replyShards,
  replySlots,
} from "./cluster-map.ts";
import { abort, drain, move, moves, rebalance } from "./cluster-moves.ts";

const SLOT_POSITIONS = POSITIONS / SLOT_COUNT;
/** Number of keys read per turn of the event loop. */
const PAGE_KEYS = 256;
const NODE_ID = /^[0-9a-f]{40}$/;
const MODES = ["plain", "sharded"] as const;
const NO_MOVES =
  "ERR a plain cluster has one replica set and moves no slots: make it sharded first, with `dkv cluster mode sharded`";
const OTHER_HASH =
  "ERR this client computes slots by crc32, and the cluster has cluster-slot-hash crc16: use the stock cluster client, which reaches the owner at once here";
const NO_HAND =
  "the topology is not changed by hand: nodes that start with cluster-enabled yes join by themselves, and slots are divided among the replica sets";

type ClusterHandler = (context: CommandContext, cluster: ClusterContext) => HandlerResult;

function inCluster(name: string, handler: ClusterHandler): Handler {
  const { showsSharding } = commandNamed(name)!;
  return (context): HandlerResult => {
    const { cluster } = context.server;
    if (cluster === undefined || (showsSharding && cluster.topology.isPlain))
      context.reply.error("ERR This instance has cluster support disabled");
    else return handler(context, cluster);
  };
}

function byHand(name: string): ClusterHandler {
  return ({ reply }) =>
    reply.error(`ERR CLUSTER ${name.toUpperCase()} is not supported: ${NO_HAND}`);
}

function keySlot({ store, request, reply }: CommandContext): void {
  if (request.isLarge(2)) request.materialize();
  reply.integer(keySlotOf(request.bytes, request.starts[2]!, request.ends[2]!, store.slotHash));
}

/** Returns argument 2 as a key slot. Undefined: it is not one, and the error has been replied. */
function slotArgument(
  { store, request, reply }: CommandContext,
  error: string,
): number | undefined {
  const slot = integerArgument(request, 2);
  if (Number.isNaN(slot)) reply.error(NOT_AN_INTEGER);
  else if (slot < 0 || slot >= keySlotCount(store.slotHash)) reply.error(error);
  else return slot;
  return undefined;
}

function* countKeysInSlot(context: CommandContext): Steps {
  const { store, client, reply } = context;
  const keySlot = slotArgument(context, "ERR Invalid slot");
  if (keySlot === undefined) return;
  const size = store.keyspace.size(
    slotOfKeySlot(keySlot, store.slotHash),
    client.transaction !== undefined,
  );
  if (store.slotHash === "crc32" || size === 0) {
    reply.integer(size);
    return;
  }
  // The store counts the keys of a slot only, which has 16 key slots.
  reply.integer(yield* walkSteps(context, () => countKeysOf(store, keySlot)));
}

function* getKeysInSlot(context: CommandContext): Steps {
  const { store, request, reply } = context;
  const count = integerArgument(request, 3);
  if (Number.isNaN(integerArgument(request, 2)) || Number.isNaN(count)) {
    reply.error(NOT_AN_INTEGER);
    return;
  }
  const invalid = "ERR Invalid slot or number of keys";
  const slot = slotArgument(context, invalid);
  if (slot === undefined) return;
  if (count < 0) {
    reply.error(invalid);
    return;
  }
  const keys = yield* walkSteps(context, () => keysOfSlot(store, slot, count));
  reply.array(keys.length);
  for (const key of keys) reply.bulkBytes(key);
}

interface SlotPage {
  readonly keys: Buffer[];
  /** Undefined after the last page. */
  readonly next: number | undefined;
}

/** Returns a page of the keys of a key slot; without `cursor` the first one. REQUIRES: a unit is open. */
function pageOf(store: Store, keySlot: number, pageKeys: number, cursor?: number): SlotPage {
  const { slotHash } = store;
  const start = slotOfKeySlot(keySlot, slotHash) * SLOT_POSITIONS;
  const { keys, next } = store.keyspace.scan(cursor ?? start, pageKeys);
  return {
    keys: keys
      .map(({ key }) => key)
      .filter((key) => keySlotOf(key, 0, key.length, slotHash) === keySlot),
    next: next === 0 || next >= start + SLOT_POSITIONS ? undefined : next,
  };
}

/** Returns up to `count` keys of a key slot. */
function* keysOfSlot(store: Store, keySlot: number, count: number): Steps<Buffer[]> {
  const keys: Buffer[] = [];
  if (count === 0) return keys;
  const pageKeys = Math.min(PAGE_KEYS, (count * keySlotCount(store.slotHash)) / SLOT_COUNT);
  let page: SlotPage | undefined;
  do {
    page = yield* inUnit(() => pageOf(store, keySlot, pageKeys, page?.next));
    keys.push(...page.keys);
  } while (page.next !== undefined && keys.length < count);
  return keys.slice(0, count);
}

function* countKeysOf(store: Store, keySlot: number): Steps<number> {
  let count = 0;
  let page: SlotPage | undefined;
  do {
    page = yield* inUnit(() => pageOf(store, keySlot, PAGE_KEYS, page?.next));
    count += page.keys.length;
  } while (page.next !== undefined);
  return count;
}

/** Returns the node that argument 2 names. Undefined: there is none, and the error has been replied. */
function nodeArgument(
  { request, reply }: CommandContext,
  cluster: ClusterContext,
): TopologyNode | undefined {
  const id = request.latin1(2);
  const node = cluster.topology.value.nodes.find((each) => each.id === id);
  if (node === undefined) reply.error(`ERR Unknown node ${echoed(request, 2)}`);
  return node;
}

function replicas(context: CommandContext, cluster: ClusterContext): void {
  const { server, client, reply } = context;
  const node = nodeArgument(context, cluster);
  if (node === undefined) return;
  const set = cluster.topology.value.setOf(node.id)!;
  if (set.writer !== node) {
    reply.error("ERR The specified node is not a master");
    return;
  }
  const view = nodesView(cluster, server.clock.wallMs(), audienceOf(client, server.config));
  reply.array(set.replicas.length);
  for (const each of set.replicas) reply.bulkString(nodeLine(view, each));
}

function countFailureReports(context: CommandContext, cluster: ClusterContext): void {
  if (nodeArgument(context, cluster) !== undefined) context.reply.integer(0);
}

/** CLUSTER FAILOVER with FORCE, or with TAKEOVER [WITHOUT <node-id> …]. */
function failoverAnyway({ store, request, reply }: CommandContext, cluster: ClusterContext): void {
  const isWithout = request.count > 4 && isWord(request, 3, "without");
  if (isWord(request, 2, "takeover") && (request.count === 3 || isWithout)) {
    const without: string[] = [];
    for (let at = 4; at < request.count; at++) without.push(request.latin1(at).toLowerCase());
    const unknown = without.findIndex((id) => !NODE_ID.test(id));
    if (unknown >= 0) {
      reply.error(`ERR Unknown node ${echoed(request, 4 + unknown)}`);
      return;
    }
    const problem = store.prepare(() => cluster.takeOver(without), `take over ${without}`);
    if (problem === undefined) reply.ok();
    else reply.error(problem);
    return;
  }
  const isForced = request.count === 3 && isWord(request, 2, "force");
  reply.error(
    isForced
      ? "ERR FORCE is not supported: a primary that fails is replaced by itself, without losing a write"
      : SYNTAX_ERROR,
  );
}

function failover(context: CommandContext, cluster: ClusterContext): void {
  const { request, reply } = context;
  if (request.count > 2) {
    failoverAnyway(context, cluster);
    return;
  }
  const set = cluster.topology.value.setOf(cluster.id);
  if (set === undefined || set.writer?.id === cluster.id) {
    reply.error("ERR You should send CLUSTER FAILOVER to a replica");
    return;
  }
  const problem = cluster.requestHandover();
  if (problem === undefined) reply.ok();
  else reply.error(problem);
}

function forget({ store, request, reply }: CommandContext, cluster: ClusterContext): void {
  const id = request.latin1(2).toLowerCase();
  if (!NODE_ID.test(id)) {
    reply.error(`ERR Unknown node ${echoed(request, 2)}`);
    return;
  }
  if (id === cluster.id) {
    reply.error("ERR I tried hard but I can't forget myself...");
    return;
  }
  const problem = store.prepare(() => cluster.forgetNode(id), `forget ${id}`);
  if (problem === undefined) reply.ok();
  else reply.error(problem);
}

function join({ request, reply }: CommandContext, cluster: ClusterContext): void {
  const isDry = request.count === 4 && isWord(request, 3, "dryrun");
  const id = request.latin1(2).toLowerCase();
  if (request.count > 3 && !isDry) {
    reply.error(SYNTAX_ERROR);
    return;
  }
  const problem = NODE_ID.test(id)
    ? cluster.joinSet(id, isDry)
    : `ERR Unknown replica set ${echoed(request, 2)}`;
  if (problem === undefined) reply.ok();
  else reply.error(problem);
}

function leave({ store, reply }: CommandContext, cluster: ClusterContext): void {
  const problem = store.prepare(() => cluster.leaveSet(), "leave");
  if (problem === undefined) reply.ok();
  else reply.error(problem);
}

function mode({ store, request, reply }: CommandContext, cluster: ClusterContext): void {
  if (request.count === 2) {
    reply.bulkString(cluster.topology.mode);
    return;
  }
  const wanted = MODES.find((each) => request.count === 3 && isWord(request, 2, each));
  const problem =
    wanted === undefined
      ? SYNTAX_ERROR
      : store.prepare(() => cluster.changeMode(wanted), `mode ${wanted}`);
  if (problem === undefined) reply.ok();
  else reply.error(problem);
}

function recover({ store, request, reply }: CommandContext, { recovery }: ClusterContext): void {
  const isFence = request.count === 4 && isWord(request, 2, "fence");
  if (!isFence && !(request.count === 3 && isWord(request, 2, "report")))
    throw new CommandError(SYNTAX_ERROR);
  const epoch = isFence ? integerArgument(request, 3) : 0;
  if (isFence && !(epoch >= 1 && epoch <= FENCE_EPOCH_MAX)) throw new CommandError(NOT_AN_INTEGER);
  const ask = () =>
    (isFence ? recovery.fence(epoch) : recovery.report()).catch((error) => {
      throw error instanceof CommandError ? new Refusal(error.reply) : error;
    });
  reply.bulkString(JSON.stringify(store.prepare(ask, `recover ${epoch}`)));
}

function whenSharded(handler: ClusterHandler): ClusterHandler {
  return (context, cluster): HandlerResult => {
    if (cluster.topology.isPlain) context.reply.error(NO_MOVES);
    else return handler(context, cluster);
  };
}

function links({ reply }: CommandContext, cluster: ClusterContext): void {
  const all = cluster.links();
  reply.array(all.length);
  for (const link of all) {
    reply.map(6);
    reply.bulkString("direction");
    reply.bulkString(link.direction);
    reply.bulkString("node");
    reply.bulkString(link.nodeId);
    reply.bulkString("create-time");
    reply.integer(Math.floor(link.createdMs));
    reply.bulkString("events");
    reply.bulkString(link.events);
    reply.bulkString("send-buffer-allocated");
    reply.integer(link.allocatedBytes);
    reply.bulkString("send-buffer-used");
    reply.integer(link.usedBytes);
  }
}

/** The replies that describe the whole cluster, by subcommand. */
const MAPS = {
  info: ({ reply }, cluster) => reply.verbatim(clusterInfoText(cluster)),
  nodes: ({ server, client, reply }, cluster) =>
    reply.verbatim(
      nodesText(nodesView(cluster, server.clock.wallMs(), audienceOf(client, server.config))),
    ),
  shards: ({ server, client, reply }, cluster) =>
    replyShards(cluster, reply, audienceOf(client, server.config)),
  slots: ({ server, client, reply }, cluster) =>
    replySlots(cluster, reply, audienceOf(client, server.config)),
  places: ({ server, client, reply }, { topology: { value } }) => {
    // An empty layout would look like a cluster without a set at risk.
    if (value.version === 0)
      reply.error("TRYAGAIN this node has not read the cluster's documents yet");
    else reply.bulkString(JSON.stringify(layoutReport(value, audienceOf(client, server.config))));
  },
} satisfies Record<string, ClusterHandler>;

function show(context: CommandContext, cluster: ClusterContext): void {
  const found = Object.entries(MAPS).find(([name]) => isWord(context.request, 2, name));
  if (found === undefined) context.reply.error(SYNTAX_ERROR);
  else found[1](context, cluster);
}

/** Notes that the client reads the map. Such a client knows all writers, and can follow redirects. */
function showsMap(handler: ClusterHandler): ClusterHandler {
  return (context, cluster) => {
    if (context.store.slotHash === "crc16" && context.client.libraryName.includes("crc32")) {
      context.reply.error(OTHER_HASH);
      return;
    }
    cluster.mapReaders.note(context.client);
    return handler(context, cluster);
  };
}

function clients({ request, reply }: CommandContext, { mapReaders }: ClusterContext): void {
  if (request.count % 2 === 1) {
    reply.error(SYNTAX_ERROR);
    return;
  }
  for (let at = 2; at < request.count; at += 2)
    mapReaders.learn({ address: request.latin1(at), library: request.latin1(at + 1) });
  if (request.count > 2) {
    reply.ok();
    return;
  }
  const { all } = mapReaders;
  reply.array(all.length);
  for (const { address, library } of all) {
    reply.array(2);
    reply.bulkString(address);
    reply.bulkString(library);
  }
}

/** Replies the id of the node's replica set. A spare is in none, and replies its own id. */
function myShardId({ reply }: CommandContext, cluster: ClusterContext): void {
  reply.bulkString(cluster.topology.value.setOf(cluster.id)?.id ?? cluster.id);
}

function readonly({ client, reply }: CommandContext, cluster: ClusterContext): void {
  cluster.router.setReadonly(client, true);
  reply.ok();
}

function readwrite({ client, reply }: CommandContext, cluster: ClusterContext): void {
  cluster.router.setReadonly(client, false);
  reply.ok();
}

const ANSWERED: Readonly<Record<string, ClusterHandler>> = {
  "cluster|abort": abort,
  "cluster|clients": clients,
  "cluster|count-failure-reports": countFailureReports,
  "cluster|countkeysinslot": countKeysInSlot,
  "cluster|drain": whenSharded(drain),
  "cluster|failover": failover,
  "cluster|forget": forget,
  "cluster|getkeysinslot": getKeysInSlot,
  "cluster|help": ({ reply }) => replyHelp(commandNamed("cluster")!, reply),
  "cluster|info": MAPS.info,
  "cluster|join": join,
  "cluster|keyslot": keySlot,
  "cluster|leave": leave,
  "cluster|links": links,
  "cluster|mode": mode,
  "cluster|move": whenSharded(move),
  "cluster|moves": moves,
  "cluster|myid": ({ reply }, cluster) => reply.bulkString(cluster.id),
  "cluster|myshardid": myShardId,
  "cluster|nodes": showsMap(MAPS.nodes),
  "cluster|rebalance": whenSharded(rebalance),
  "cluster|recover": recover,
  "cluster|replicas": replicas,
  // Every document of the cluster is durable as soon as it is written.
  "cluster|saveconfig": ({ reply }) => reply.ok(),
  "cluster|shards": showsMap(MAPS.shards),
  "cluster|show": show,
  "cluster|slaves": replicas,
  "cluster|slots": showsMap(MAPS.slots),
  readonly,
  readwrite,
  // ASKING has no effect: also while a slot moves, it has exactly one owner.
  asking: ({ reply }) => reply.ok(),
};

const subcommands = COMMANDS.filter((spec) => spec.isOfCluster);

export const CLUSTER_HANDLERS: Handlers = Object.fromEntries([
  ...subcommands.map(({ name }) => [name, inCluster(name, byHand(name.slice("cluster|".length)))]),
  ...Object.entries(ANSWERED).map(([name, handler]) => [name, inCluster(name, handler)]),
]) as Handlers;
