/**
 * Decides where a command runs on a node of a cluster: here, at the owner of its slot (this node passes the reply on), or
 * nowhere (the client gets MOVED). A server that is not in a cluster has no router.
 *
 *     command ─► slot of its keys ─┬─ several ─────────────► scattered (scatter.ts), or CROSSSLOT
 *                                  ├─ without an owner ────► held, as without a writer; CLUSTERDOWN in the end
 *                                  ├─ this node's ─────────► here
 *                                  └─ another node's ─┬────► a read at its replica: here, once confirmed (reads/replica-reads.ts)
 *                                                     ├────► MOVED (redirects.ts decides)
 *                                                     └────► forwarded (forwarding.ts)
 *
 * A command never overtakes an earlier one of the same client and slot that is in flight.
 *
 * No command of a client runs while this node's users may be out of date (cluster/users/user-lease.ts).
 *
 * In a plain cluster all keys count as PLAIN_SLOT, and so does every other command that shows or changes data. A client then has one
 * lane, which keeps the order of all its commands. Why not the keys' own slots: `SET a` and `MSET a b` could pass each other after a refusal.
 */

import type { Clock } from "../base/clock.ts";
import type { Logger } from "../base/logger.ts";
import type { MemoryAccount } from "../base/memory/memory-account.ts";
import { type SlotHash, slotOfKeySlot, slotOfName } from "../base/slots/slot.ts";
import { CLUSTER_LOST } from "../cluster/current-topology.ts";
import type { SlotRun, TopologySet } from "../cluster/topology.ts";
import type { Config } from "../config/config.ts";
import type { Users } from "../execution/access/users.ts";
import type { BlockedClients } from "../execution/clients/blocked-clients.ts";
import type { Transaction } from "../execution/clients/transaction.ts";
import {
  PLAIN_SLOT,
  READ_ONLY,
  type ReadMode,
  type Route,
  type Router,
  type RoutingCounts,
} from "../execution/router.ts";
import {
  type CommandSpec,
  FLAG_ADMIN,
  FLAG_PUBSUB,
  FLAG_READONLY,
} from "../execution/table/command-table.ts";
import { keySlotOfKeys, NO_SLOT, SEVERAL_SLOTS, slotOfKeys } from "../execution/table/key-slots.ts";
import type { Request } from "../resp/request.ts";
import { ForwardWindows } from "./backpressure/forward-window.ts";
import { ClientRouting, type RoutedClient } from "./client-routing.ts";
import { routeFeed } from "./feed-route.ts";
import {
  commandPlan,
  selectedBy,
  selectionsOf,
  transactionPlan,
  watchedPlan,
  watchPlan,
} from "./forward-plans.ts";
import type { Forwarder, ForwardUnit, RoutedNode } from "./forward-unit.ts";
import { Forwarding, SLOT_NOT_SERVED } from "./forwarding.ts";
import {
  GATEWAY_HOLD_MS,
  isForPrimary,
  MIXED_DIRECTIVES,
  NOT_AT_GATEWAY,
  needsPrimary,
  placeOfDirectives,
} from "./gateway/gateway-route.ts";
import type { ForwardPlan, Lane } from "./lane.ts";
import { MapReaders } from "./map-readers.ts";
import { ReplicaReads, type ReplicaReadsParts } from "./reads/replica-reads.ts";
import { Redirects } from "./redirects.ts";
import { mayWait, RemoteWaits } from "./remote-waits.ts";
import { RemoteWatch } from "./remote-watch.ts";
import { scatter } from "./scatter.ts";
import { type KnownScripts, ScriptTexts } from "./script-texts.ts";
import { endsInDoubt } from "./write-in-doubt.ts";

export const CROSS_SLOT = "CROSSSLOT Keys in request don't hash to the same slot";

const VOID: Route = { kind: "void" };
const NO_REPLY = Buffer.alloc(0);

export interface RouterParts {
  readonly logger: Logger;
  readonly node: RoutedNode;
  readonly account: MemoryAccount;
  readonly config: Config;
  readonly clock: Clock;
  readonly scripts: KnownScripts;
  readonly users: Users;
  readonly blockedClients: BlockedClients;
  /** Index of the newest frame that reads see. */
  appliedIndex(): number;
  readonly storeDamage: ReplicaReadsParts["storeDamage"];
  /** The number by which receipts name this process. */
  readonly sender: number;
  /** Executes units whose slot this node owns: parts of scattered commands, and units that were refused elsewhere. */
  executeHere(units: readonly ForwardUnit[]): void;
}

/** Returns true if the writer of a plain cluster has to run the command. */
function needsWriter(spec: CommandSpec): boolean {
  return spec.effect !== "none" || spec.waitsForCopies || spec.usesScriptCache;
}

/** Returns true if the command gives the same reply on every node. Scripts are cached and killed where they run. */
const isOrdinaryRead = (spec: CommandSpec): boolean => {
  return spec.has(FLAG_READONLY) && !spec.isScript && !spec.showsSystemTime;
};

/** Returns true if the command shows whatever keys the node has, such as SCAN. */
function readsAllKeys(spec: CommandSpec): boolean {
  return !spec.hasKeys && spec.effect === "read" && spec.has(FLAG_READONLY);
}

const hasLarge = (request: Request): boolean => {
  return request.large.length > 0;
};

function refuse(error: () => string): Route {
  return { kind: "refuse", error };
}

function waitFor(lane: Lane): Route {
  return { kind: "wait", wait: () => lane.ended() };
}

/** Refuses a command that another node has forwarded. That node sends it again, to the slot's owner. */
function refusePeer(routing: ClientRouting, slot: number): Route {
  return refuse(() => {
    routing.refusedSlots.add(slot);
    return `MOVED ${slot} :0`;
  });
}

/**
 * Returns the slot of the keys under WATCH. All of them have one slot, and are watched either here or at one other node.
 */
function watchedSlotOf(
  { routing, watchedKeys }: RoutedClient,
  isPlain: boolean,
  hash: SlotHash,
): number {
  if (routing?.watch !== undefined) return routing.watch.slot;
  if (watchedKeys.size === 0) return NO_SLOT;
  if (isPlain) return PLAIN_SLOT;
  const [key] = watchedKeys;
  return slotOfName(key!, hash);
}

function hasSlot(spec: CommandSpec): boolean {
  return spec.hasKeys && !spec.has(FLAG_PUBSUB);
}

/** Returns the slot of the queued commands, NO_SLOT or SEVERAL_SLOTS. */
function slotOfTransaction(
  { specs, requests }: Transaction,
  isPlain: boolean,
  hash: SlotHash,
): number {
  if (isPlain) return specs.some(needsWriter) ? PLAIN_SLOT : NO_SLOT;
  let slot = NO_SLOT;
  for (const [index, request] of requests.entries()) {
    const spec = specs[index]!;
    const each = hasSlot(spec) ? keySlotOfKeys(spec, request, hash) : NO_SLOT;
    if (each !== NO_SLOT) slot = slot === NO_SLOT || slot === each ? each : SEVERAL_SLOTS;
  }
  return slotOfKeySlot(slot, hash);
}

/** The route of a command that is forwarded without a plan. One object serves all commands. */
class ShortRoute {
  readonly kind = "settle";
  readonly #forwarding: Forwarding;
  #client!: RoutedClient;
  #spec!: CommandSpec;
  #slot = 0;
  #set: TopologySet | undefined = undefined;

  constructor(forwarding: Forwarding) {
    this.#forwarding = forwarding;
  }

  of(client: RoutedClient, spec: CommandSpec, slot: number, set: TopologySet | undefined): Route {
    this.#client = client;
    this.#spec = spec;
    this.#slot = slot;
    this.#set = set;
    return this;
  }

  get setId(): string | undefined {
    return this.#set?.id;
  }

  settle(): undefined {
    this.#client.routing ??= new ClientRouting();
    this.#forwarding.sendCommand(this.#client, this.#spec, this.#slot, this.#set);
  }
}

export class ClusterRouter implements Router {
  readonly #node: RoutedNode;
  readonly #config: Config;
  readonly #clock: Clock;
  readonly #users: Users;
  readonly #slotHash: SlotHash;
  /** Carries units to any node, this one included. */
  readonly forwarder: Forwarder;
  readonly forwarding: Forwarding;
  readonly waits: RemoteWaits;
  readonly #blockedClients: BlockedClients;
  readonly mapReaders: MapReaders;
  readonly redirects: Redirects;
  readonly reads: ReplicaReads;
  readonly #texts: ScriptTexts;
  readonly #shortRoute: ShortRoute;
  readonly #windows: ForwardWindows;
  #scatters = 0;
  #nextWatch = 0;

  constructor(parts: RouterParts) {
    this.#node = parts.node;
    this.#config = parts.config;
    this.#clock = parts.clock;
    this.#users = parts.users;
    this.#windows = new ForwardWindows(parts.account, parts.clock);
    this.#slotHash = parts.config.get("cluster-slot-hash");
    this.#texts = new ScriptTexts(parts.scripts, parts.node.topology);
    const { clock, config, node, executeHere } = parts;
    const forwarder: Forwarder = {
      forward(to, units) {
        if (to.id === node.id) executeHere(units);
        else node.forwarder.forward(to, units);
      },
      takesRuns: (to) => node.forwarder.takesRuns?.(to) === true,
      carriesReceipts: node.forwarder.carriesReceipts,
      recall: (to, isRecalled) => node.forwarder.recall?.(to, isRecalled),
      abandon: () => node.forwarder.abandon(),
    };
    this.forwarder = forwarder;
    this.forwarding = new Forwarding({
      account: parts.account,
      clock,
      logger: parts.logger,
      writerTimeoutMs: () => config.get("cluster-writer-timeout"),
      holdMs: () =>
        Math.max(config.get("cluster-quorum-timeout"), node.isGateway ? GATEWAY_HOLD_MS : 0),
      topology: node.topology,
      forwarder,
      sender: parts.sender,
      users: parts.users,
      endsInDoubt: (client, isSilent) => endsInDoubt(config, client, isSilent),
      onNoWriter: (setId, waitedMs) => this.#windows.refuse(setId, waitedMs),
    });
    this.#shortRoute = new ShortRoute(this.forwarding);
    this.waits = new RemoteWaits({
      node,
      clock,
      forwarder,
      forwarding: this.forwarding,
      users: parts.users,
    });
    parts.users.onChange = () => this.waits.checkRights();
    this.#blockedClients = parts.blockedClients;
    this.mapReaders = new MapReaders(node);
    this.redirects = new Redirects({ node, config, clock, mapReaders: this.mapReaders });
    const { appliedIndex, storeDamage } = parts;
    this.reads = new ReplicaReads({
      node,
      config,
      clock,
      appliedIndex,
      storeDamage,
      redirects: this.redirects,
    });
  }

  get counts(): RoutingCounts {
    const { sent, refused, settledWrites, unknownWrites } = this.forwarding;
    return {
      redirects: this.redirects.count,
      forwards: sent,
      refusals: refused,
      settledWrites,
      unknownWrites,
      scatters: this.#scatters,
      confirmedReads: this.reads.confirmed.count,
      forwardedReads: this.reads.forwarded,
      staleReads: this.reads.stale.count,
    };
  }

  countDoubts(writes: number, areSettled: boolean): void {
    this.forwarding[areSettled ? "settledWrites" : "unknownWrites"] += writes;
  }

  route(client: RoutedClient, spec: CommandSpec): Route | undefined {
    const route = this.#route(client, spec);
    const { routing } = client;
    if (routing?.confirmation === undefined || route?.kind === "read") return route;
    // The next read has to see what this command sees or does. A queued command does nothing yet.
    const isQueued = client.transaction === undefined ? spec.name === "multi" : !spec.isUnqueued;
    if (!isQueued) routing.confirmation = undefined;
    return route;
  }

  #route(client: RoutedClient, spec: CommandSpec): Route | undefined {
    if (!this.#users.lease.isCurrent && client.routing?.isPeer !== true)
      return this.#waitForUsers(spec);
    if (client.isFeed) return routeFeed(this.#node, client, spec, this.#slotHash);
    if (spec.has(FLAG_PUBSUB))
      return this.#routeAtGateway(client, spec) ?? this.#routeChannels(client, spec);
    if (!spec.hasKeys)
      return this.#routeAtGateway(client, spec) ?? this.#routeKeyless(client, spec);
    if (spec.name === "watch") return this.#routeWatch(client, spec);
    const slot = this.#isPlain ? PLAIN_SLOT : slotOfKeys(spec, client.request, this.#slotHash);
    if (slot === NO_SLOT) return spec.isScript ? this.#routeKeylessScript(client) : undefined;
    if (slot === SEVERAL_SLOTS) return this.#routeSeveral(client, spec);
    return this.#routeSlot(client, spec, slot);
  }

  /** Returns undefined if a gateway treats the command as a spare does. */
  #routeAtGateway(client: RoutedClient, spec: CommandSpec): Route | undefined {
    const { isGateway, topology } = this.#node;
    if (!isGateway || client.routing?.isPeer === true) return undefined;
    if (spec.needsNode) return refuse(() => NOT_AT_GATEWAY);
    const place = this.#isPlain && spec.name === "config|set" && placeOfDirectives(client.request);
    if (place === "both") return refuse(() => MIXED_DIRECTIVES);
    if (client.transaction !== undefined) return undefined;
    // It shows figures of the primary.
    if (spec.name === "info") return this.#afterAllForwarded(client);
    if (place !== "primary" && !isForPrimary(spec, topology)) return undefined;
    const set = topology.value.ownerOf(PLAIN_SLOT);
    // In a sharded cluster the client's other commands have lanes of their own.
    const joinsLane = this.#isPlain && place !== "primary";
    return (
      (joinsLane
        ? this.#afterForwarded(client, PLAIN_SLOT, true)
        : this.#afterAllForwarded(client)) ??
      this.#forwardCommand(client, PLAIN_SLOT, set, !joinsLane || hasLarge(client.request))
    );
  }

  #waitForUsers(spec: CommandSpec): Route | undefined {
    if (this.#node.topology.isLost) {
      const code = this.#isPlain ? "TRYAGAIN" : "CLUSTERDOWN";
      return spec.isForOrphans ? undefined : refuse(() => `${code} ${CLUSTER_LOST}`);
    }
    if (this.#users.isUnconfirmed) return refuse(() => this.#users.unconfirmed);
    return { kind: "wait", wait: () => this.#users.lease.changed() };
  }

  get #isPlain(): boolean {
    return this.#node.topology.isPlain;
  }

  #routeSlot(client: RoutedClient, spec: CommandSpec, slot: number): Route | undefined {
    const set = this.#node.topology.value.ownerOf(slot);
    if (set?.writer?.id === this.#node.id) return this.#here(client, slot);
    if (client.transaction === undefined && mayWait(spec, client.request))
      return this.#miss(client, slot, set, false) ?? this.#waitElsewhere(client, slot);
    const isReplicas =
      spec.has(FLAG_READONLY) && this.reads.areHere(client, slot, set, isOrdinaryRead(spec));
    if (isReplicas && client.transaction !== undefined) return undefined;
    // No MOVED for a read that is not confirmed: a client that wants replicas would come back at once.
    const route = isReplicas
      ? (this.reads.route(client) ?? this.#afterForwarded(client, slot, true))
      : this.#miss(client, slot, set);
    if (route !== undefined) return route;
    if (isReplicas) this.reads.forwarded++;
    const isLarge = hasLarge(client.request);
    if (isLarge || client.replyMode.isSilent || this.#texts.concerns(spec))
      return this.#forwardCommand(client, slot, set, isLarge);
    return this.#shortRoute.of(client, spec, slot, set);
  }

  #forwardCommand(
    client: RoutedClient,
    slot: number,
    set: TopologySet | undefined,
    isParked: boolean,
  ): Route {
    const spec = client.lastCommand!;
    const makePlan = (finish: ForwardPlan["finish"]) =>
      this.#texts.complete(commandPlan(client, spec, slot, finish), spec, client.request, set);
    return this.#forward(client, set, makePlan, isParked);
  }

  /** A script that declares no key may use any. If one set has them all, its writer runs the script. */
  #routeKeylessScript(client: RoutedClient): Route | undefined {
    const { runs } = this.#node.topology.value;
    const { routing, transaction } = client;
    if (transaction !== undefined) return undefined;
    if (this.#node.isGateway) {
      const first = this.#node.topology.value.ownerOf(PLAIN_SLOT);
      return (
        this.#afterAllForwarded(client) ?? this.#forwardCommand(client, PLAIN_SLOT, first, true)
      );
    }
    if (routing?.isReadonly === true || routing?.readMode === "stale")
      return this.#afterAllForwarded(client) ?? this.reads.routeUnbound(client, false);
    if (runs.length !== 1) return undefined;
    const [{ start, set }] = runs as [SlotRun];
    if (set.writer?.id === this.#node.id) return undefined;
    if (routing?.isPeer === true) return refusePeer(routing, start);
    if (this.redirects.always(client) || set.writer === undefined) return undefined;
    // Later commands must not pass it either, whatever their slots: so the client is parked.
    return this.#afterAllForwarded(client) ?? this.#forwardCommand(client, start, set, true);
  }

  forget(client: RoutedClient): void {
    if (client.routing === undefined) return;
    this.unwatch(client);
    if (client.isClosed) this.forwarding.leave(client);
    client.routing.isReadonly = false;
    client.routing.readMode = undefined;
    this.redirects.forget(client);
  }

  setReadonly(client: RoutedClient, isReadonly: boolean): void {
    this.#routingOf(client).isReadonly = isReadonly;
  }

  isReadonly(client: RoutedClient): boolean {
    return client.routing?.isReadonly === true;
  }

  setReadMode(client: RoutedClient, mode: ReadMode): void {
    this.#routingOf(client).readMode = mode;
  }

  servesScript(client: RoutedClient, slot: number): boolean {
    return this.reads.servesScript(client, slot);
  }

  canForward({ routing }: RoutedClient): boolean {
    return routing?.confirmation?.needsWriter === false;
  }

  leaveToWriter({ routing }: RoutedClient): void {
    if (routing?.confirmation !== undefined) routing.confirmation.needsWriter = true;
  }

  leaveDamaged(client: RoutedClient): boolean {
    return this.reads.leaveDamaged(client);
  }

  unwatch(client: RoutedClient): void {
    const watch = client.routing?.watch;
    if (watch === undefined) return;
    client.routing!.watch = undefined;
    this.forwarding.unwatch(client, watch);
  }

  hasWatched(client: RoutedClient): void {
    if (client.routing === undefined || client.routing.watchedElsewhere.size === 0) return;
    client.routing.watchedElsewhere.delete(watchedSlotOf(client, this.#isPlain, this.#slotHash));
  }

  #routingOf(client: RoutedClient): ClientRouting {
    client.routing ??= new ClientRouting();
    return client.routing;
  }

  /**
   * Every node serves every channel. Only a client that always gets MOVED is sent to the replica set of a shard channel.
   * A message waits for its client's forwarded commands: its subscribers may read what these write.
   */
  #routeChannels(client: RoutedClient, spec: CommandSpec): Route | undefined {
    const { id, topology } = this.#node;
    const isBound =
      spec.hasKeys && client.routing?.isPeer !== true && this.redirects.always(client);
    const slot = isBound ? slotOfKeys(spec, client.request, this.#slotHash) : NO_SLOT;
    if (slot === SEVERAL_SLOTS) return refuse(() => CROSS_SLOT);
    const set = slot === NO_SLOT ? undefined : topology.value.ownerOf(slot);
    if (set !== undefined && set !== topology.value.setOf(id))
      return this.#moved(client, slot, set);
    const isSent = spec.isPublishing && client.transaction === undefined;
    // A gateway's message must not overtake a command that the gateway has to send again.
    if (isSent && client.routing?.isPeer === true && client.routing.refusedSlots.has(PLAIN_SLOT))
      return refusePeer(client.routing, PLAIN_SLOT);
    return isSent ? this.#afterAllForwarded(client) : undefined;
  }

  #routeKeyless(client: RoutedClient, spec: CommandSpec): Route | undefined {
    if (spec.name === "exec") return this.#routeExec(client);
    if (spec.name === "feed|open") return routeFeed(this.#node, client, spec, this.#slotHash);
    if (this.#isPlain && needsWriter(spec)) return this.#routeSlot(client, spec, PLAIN_SLOT);
    // In a plain cluster CONFIG SET, CLIENT PAUSE and their like reach the writer, and must not overtake forwarded commands.
    const reachesWriter = this.#isPlain && spec.has(FLAG_ADMIN) && !spec.changesConnection;
    if (spec.effect === "none" && !reachesWriter) return undefined;
    const asksWriters = spec.changesIndexes && client.transaction === undefined;
    if (spec.mayWrite && !this.#isWriter && !asksWriters) return refuse(() => READ_ONLY);
    if (client.transaction !== undefined) return undefined;
    // A client that uses only this node is shown the keys of all writers.
    const isOwn = readsAllKeys(spec) && !this.redirects.isServedAlone(client);
    return (
      this.#afterAllForwarded(client) ?? (isOwn ? this.reads.routeUnbound(client, true) : undefined)
    );
  }

  /**
   * A command for all keys of this node waits for the client's forwarded commands, since these may write here in the end.
   */
  #afterAllForwarded({ routing }: RoutedClient): Route | undefined {
    if (routing === undefined || routing.lanes.size === 0) return undefined;
    const [lane] = routing.lanes.values();
    return waitFor(lane!);
  }

  get #isWriter(): boolean {
    const { topology, id } = this.#node;
    return topology.value.setOf(id)?.writer?.id === id;
  }

  /** Routes a command whose slot this node owns. */
  #here(client: RoutedClient, slot: number): Route | undefined {
    if (this.#node.isHeld(slot)) return this.#waitForSlot(client, slot);
    const { routing } = client;
    if (routing === undefined) return undefined;
    routing.heldSinceMs = 0;
    const { refusedSlots } = routing;
    if (
      (refusedSlots.size > 0 && refusedSlots.has(slot)) ||
      this.redirects.isUnderWay(client, slot)
    )
      return this.#moved(client, slot, this.#node.topology.value.ownerOf(slot)!);
    return this.#afterForwarded(client, slot, false);
  }

  /** Waits for the client's earlier commands for the slot. With `isForwarded` the command may join them. */
  #afterForwarded(client: RoutedClient, slot: number, isForwarded: boolean): Route | undefined {
    const lane = this.forwarding.blocker(client, slot, isForwarded);
    return lane === undefined ? undefined : waitFor(lane);
  }

  /** Waits while the slot moves. After the time limit the client gets TRYAGAIN, which is safe: nothing has been done. */
  #waitForSlot(client: RoutedClient, slot: number): Route {
    const nowMs = this.#clock.monotonicMs();
    const sinceMs = client.routing?.heldSinceMs || nowMs;
    if (nowMs - sinceMs < this.#config.get("cluster-quorum-timeout")) {
      const wait = (): Promise<void> => {
        this.#routingOf(client).heldSinceMs = sinceMs;
        return this.#node.heldSlotsChanged();
      };
      return { kind: "wait", wait };
    }
    return refuse(() => {
      client.routing!.heldSinceMs = 0;
      return `TRYAGAIN slot ${slot} is moving to another replica set`;
    });
  }

  /** Routes a command whose slot this node does not own. Returns undefined if the command may be forwarded now. */
  #miss(
    client: RoutedClient,
    slot: number,
    set: TopologySet | undefined,
    isJoining = true,
  ): Route | undefined {
    const { routing } = client;
    if (routing !== undefined) routing.heldSinceMs = 0;
    if (routing?.isPeer === true) return refusePeer(routing, slot);
    if (set === undefined && !this.#holdsUnowned) return refuse(() => SLOT_NOT_SERVED);
    if (set !== undefined && this.redirects.applies(client, slot, set))
      return this.#moved(client, slot, set);
    if (client.transaction === undefined) return this.#afterForwarded(client, slot, isJoining);
    // EXEC sends the whole transaction to the owner.
    return { kind: "queue" };
  }

  /** Has the owner run a command that may wait for elements. The client is parked until the reply has come. */
  #waitElsewhere(client: RoutedClient, slot: number): Route {
    const settle = (): Promise<void> => {
      this.#routingOf(client);
      return this.waits.begin(client, slot, this.#blockedClients.handOver(client));
    };
    return { kind: "settle", settle };
  }

  #moved(client: RoutedClient, slot: number, set: TopologySet): Route {
    return refuse(() => this.redirects.moved(client, slot, set));
  }

  /**
   * Returns true if commands for a slot without an owner are held. Once a slot has had an owner, it always has one. It can
   * only seem to have none for a moment, if documents were read at different times, or if this node has just started and
   * has read none.
   */
  get #holdsUnowned(): boolean {
    if (this.#isPlain) return true;
    const { version, ownedSlots } = this.#node.topology.value;
    const isTransient = version === 0 || ownedSlots > 0;
    return isTransient && this.#config.get("cluster-redirect") !== "moved";
  }

  #routeSeveral(client: RoutedClient, spec: CommandSpec): Route | undefined {
    const { id, topology } = this.#node;
    const plan = client.transaction === undefined ? scatter(client, spec) : undefined;
    if (plan === undefined) return refuse(() => CROSS_SLOT);
    const sets = plan.slots.map((slot) => topology.value.ownerOf(slot));
    const isHere = sets.every((set) => set?.writer?.id === id);
    for (const slot of plan.slots) {
      const route = isHere ? this.#here(client, slot) : this.#afterForwarded(client, slot, true);
      if (route !== undefined) return route;
    }
    if (isHere) return undefined;
    const isReplicas =
      spec.has(FLAG_READONLY) &&
      sets.every((set, index) => this.reads.areHere(client, plan.slots[index]!, set, false));
    const read = isReplicas ? this.reads.route(client) : undefined;
    if (read !== undefined) return read;
    if (isReplicas) this.reads.forwarded++;
    else if (this.redirects.always(client)) return refuse(() => CROSS_SLOT);
    if (!sets.every((set) => set !== undefined) && !this.#holdsUnowned)
      return refuse(() => SLOT_NOT_SERVED);
    return this.#answerLater(client, sets[0], hasLarge(client.request), (finish) => {
      this.#scatters++;
      const units = plan.units(finish);
      for (const [index, unit] of units.entries()) this.forwarding.send(client, unit, sets[index]);
    });
  }

  /** Forwards a command. `makePlan` is called when the command is sent. */
  #forward(
    client: RoutedClient,
    set: TopologySet | undefined,
    makePlan: (finish: ForwardPlan["finish"]) => ForwardPlan,
    isParked = hasLarge(client.request),
  ): Route {
    return this.#answerLater(client, set, isParked, (finish) =>
      this.forwarding.send(client, makePlan(finish), set),
    );
  }

  /**
   * Reserves a place for the reply, which comes later. With `isParked` the client waits until then. Large arguments need that,
   * since they are sent from the memory where they are stored.
   */
  #answerLater(
    client: RoutedClient,
    set: TopologySet | undefined,
    isParked: boolean,
    send: (finish: (reply: Buffer) => void) => void,
  ): Route {
    const settle = (): Promise<void> | undefined => {
      const routing = this.#routingOf(client);
      if (isParked) {
        return new Promise((resolve) => {
          send((reply) => {
            routing.answer = reply;
            resolve();
          });
        });
      }
      send(this.#keepPlace(client));
      return undefined;
    };
    return { kind: "settle", setId: set?.id, settle };
  }

  awaitWindow(client: RoutedClient, setId: string): Promise<void> | string | undefined {
    return this.#windows.enter(client, setId);
  }

  giveAnswer(client: RoutedClient): void {
    const { answer } = client.routing!;
    client.routing!.answer = undefined;
    this.#keepPlace(client)(answer!);
  }

  /**
   * Keeps the place of the current command's reply, and returns the function that fills it. A command under CLIENT REPLY OFF
   * has a place, too: a later reply tells the client that the command has run.
   */
  #keepPlace(client: RoutedClient): (reply: Buffer) => void {
    const { isSilent } = client.replyMode;
    if (isSilent) client.dropReply(client.reply.length);
    const hole = client.reply.openHole();
    return (reply) => {
      if (!this.forwarding.endsAt(client, hole, reply, isSilent))
        client.fill(hole, isSilent ? NO_REPLY : reply);
    };
  }

  #routeWatch(client: RoutedClient, spec: CommandSpec): Route | undefined {
    const slot = this.#isPlain ? PLAIN_SLOT : slotOfKeys(spec, client.request, this.#slotHash);
    // The handler refuses these.
    if (client.transaction !== undefined || slot === NO_SLOT) return undefined;
    const watched = watchedSlotOf(client, this.#isPlain, this.#slotHash);
    if (slot === SEVERAL_SLOTS || (watched !== NO_SLOT && watched !== slot))
      return refuse(() => CROSS_SLOT);
    const { id, topology } = this.#node;
    const set = topology.value.ownerOf(slot);
    const isHere = set?.writer?.id === id;
    const watch = client.routing?.watch;
    // WATCH joins no lane: after a deferred unit it would be refused, which breaks the watch.
    const route = isHere ? this.#here(client, slot) : this.#miss(client, slot, set, false);
    if (route?.kind === "refuse") return this.#refuseWatch(client, slot, route);
    if (route !== undefined) return route;
    const isLost = isHere ? watch !== undefined : client.watchedKeys.size > 0;
    if (isLost || watch?.isAt(set) === false) return this.#joinBroken(client);
    if (isHere) return undefined;
    return this.#forward(client, set, (finish) => {
      const routing = this.#routingOf(client);
      routing.watchedElsewhere.delete(slot);
      routing.watch ??= new RemoteWatch(this.#nextWatch++, slot, set);
      return this.#watchPlan(client, spec, routing.watch, finish);
    });
  }

  #watchPlan(
    client: RoutedClient,
    spec: CommandSpec,
    watch: RemoteWatch,
    finish: ForwardPlan["finish"],
  ): ForwardPlan {
    return watchPlan(client, spec, watch, finish, () => {
      if (client.routing!.watch === watch) this.unwatch(client);
    });
  }

  #refuseWatch(
    client: RoutedClient,
    slot: number,
    { error }: Extract<Route, { kind: "refuse" }>,
  ): Route {
    return refuse(() => {
      const text = error();
      if (text.startsWith("MOVED ")) this.#routingOf(client).watchedElsewhere.add(slot);
      return text;
    });
  }

  /**
   * Answers WATCH with OK, though the client's watch is broken: the keys that it watches may have changed, so EXEC will
   * answer nil.
   */
  #joinBroken(client: RoutedClient): Route {
    const settle = (): undefined => {
      if (client.routing?.watch !== undefined) client.routing.watch.isBroken = true;
      else client.isWatchBroken = true;
      const start = client.reply.length;
      client.reply.ok();
      if (client.replyMode.isSilent) client.dropReply(start);
    };
    return { kind: "settle", settle };
  }

  #routeExec(client: RoutedClient): Route | undefined {
    const { transaction } = client;
    if (transaction === undefined || transaction.isDirty) return undefined;
    const watched = watchedSlotOf(client, this.#isPlain, this.#slotHash);
    let slot = slotOfTransaction(transaction, this.#isPlain, this.#slotHash);
    if (slot === NO_SLOT) slot = watched;
    if (slot === NO_SLOT && this.#node.isGateway && needsPrimary(transaction, this.#node.topology))
      slot = PLAIN_SLOT;
    if (slot === SEVERAL_SLOTS || (watched !== NO_SLOT && watched !== slot))
      return refuse(() => CROSS_SLOT);
    const isOfNode = transaction.specs.some(
      (spec) => (this.#isPlain || !hasSlot(spec)) && (spec.effect !== "none" || spec.isPublishing),
    );
    const route = isOfNode ? this.#afterAllForwarded(client) : undefined;
    if (route !== undefined || slot !== NO_SLOT)
      return route ?? this.#placeTransaction(client, slot);
    const { specs } = transaction;
    if (!specs.some((spec) => readsAllKeys(spec) || spec.isScript)) return undefined;
    return (
      this.#afterAllForwarded(client) ?? this.reads.routeUnbound(client, specs.some(readsAllKeys))
    );
  }

  #placeTransaction(client: RoutedClient, slot: number): Route | undefined {
    const { id, topology } = this.#node;
    const set = topology.value.ownerOf(slot);
    const { routing } = client;
    const blocker = this.#afterForwarded(client, slot, false);
    if (blocker !== undefined) return blocker;
    const watch = routing?.watch;
    if (watch !== undefined && !watch.isAt(set)) return VOID;
    if (set?.writer?.id === id) return this.#here(client, slot);
    const { specs } = client.transaction!;
    const isPlain = this.#isPlain;
    const isRead = specs.every(
      (spec) => !(isPlain ? needsWriter(spec) : spec.hasKeys) || spec.has(FLAG_READONLY),
    );
    const watches = watch !== undefined || client.watchedKeys.size > 0;
    if (isRead && !watches && this.reads.areHere(client, slot, set, specs.every(isOrdinaryRead))) {
      const read = this.reads.route(client);
      if (read !== undefined) return read;
      this.reads.forwarded++;
      return this.#forwardTransaction(client, slot, set);
    }
    if (routing?.isPeer === true) return refusePeer(routing, slot);
    // The keys were watched here, and another node owns them now.
    if (client.watchedKeys.size > 0) return VOID;
    if (set === undefined && !this.#holdsUnowned) return refuse(() => SLOT_NOT_SERVED);
    if (set !== undefined && this.redirects.alwaysOf(client, set))
      return this.#moved(client, slot, set);
    return this.#forwardTransaction(client, slot, set);
  }

  #forwardTransaction(client: RoutedClient, slot: number, set: TopologySet | undefined): Route {
    const transaction = client.transaction!;
    const watch = client.routing?.watch;
    const isPlain = this.#isPlain;
    // A SELECT changes only the session at the writer. The client is parked until it has the same database here.
    const selections = isPlain ? selectionsOf(transaction) : [];
    const makePlan = (answer: ForwardPlan["finish"]): ForwardPlan => {
      client.transaction = undefined;
      client.routing!.watch = undefined;
      const finish = (reply: Buffer): void => {
        if (selections.length > 0)
          client.database =
            selectedBy(selections, reply, this.#config.get("databases")) ?? client.database;
        answer(reply);
      };
      const plan = transactionPlan(transaction, slot, finish, this.#texts, isPlain);
      if (watch === undefined) return plan;
      const unwatch = () => this.forwarding.unwatch(client, watch);
      return watchedPlan(plan, watch, client.reply.protocol, unwatch);
    };
    const isParked = selections.length > 0 || transaction.requests.hasLargeArguments;
    return this.#forward(client, set, makePlan, isParked);
  }
}
