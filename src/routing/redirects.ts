/**
 * Decides whether a client that misses a slot gets `MOVED` or has its command forwarded. A plain cluster always forwards. With `cluster-redirect forward` or
 * `moved` it is always the same. With `auto` it depends on what is known about the client:
 *
 *     library with crc32 in its name     routes by dkv's slots: always MOVED
 *     cluster client, slot hash crc16    likewise
 *     named (LIB-NAME, HELLO 3), or has
 *     asked for its CLIENT ID            forwarded; a cluster client gets MOVED once when a slot has a new writer
 *     nameless                           MOVED once per slot. It is forwarded if its address misses the slot again within
 *                                        a second: some clients cannot learn, and a pool repeats the command on any connection.
 *                                        A connection that keeps missing by Redis's hash is a library's, and is forwarded
 *
 * A cluster client is one that has read the map (map-readers.ts). It would not hear of a new writer otherwise: the MOVED
 * makes it read the map again, or note the new writer. The MOVED is sent only
 * - if the client waits for no other reply, since libraries pass a MOVED within a pipeline on to the application;
 * - if this connection has read the map or sent its commands by the map. A connection that sends commands against the map
 *   gets none, whatever other clients with its address and library do.
 *
 * Named and nameless clients get no MOVED within MULTI, since they would hand EXECABORT to the application, or after a forwarded WATCH. But
 * if WATCH was answered with MOVED, the transaction is, too: the watch is at another node. On a node that is about to end,
 * forwarded clients get MOVED once per slot, so that they leave before their connections close.
 *
 * Order: after a MOVED the client sends the command again elsewhere. Until the MOVED has left, further commands for that
 * slot get MOVED, too, so that none overtakes the first.
 */

import type { Clock } from "../base/clock.ts";
import { CLIENT_SLOT_COUNT, clientSlotOf } from "../base/slots/client-slot.ts";
import { SLOT_COUNT, type SlotHash, slotOfKeySlot } from "../base/slots/slot.ts";
import { hostOf } from "../base/text/typed-words.ts";
import { endpointFor, portFor } from "../cluster/endpoint.ts";
import type { TopologySet } from "../cluster/topology.ts";
import type { Config } from "../config/config.ts";
import { audienceOf } from "../execution/cluster-context.ts";
import { commandOf } from "../execution/table/command-table.ts";
import { keySlotOfKeys, NO_SLOT } from "../execution/table/key-slots.ts";
import type { Request } from "../resp/request.ts";
import { ClientRouting, type RoutedClient } from "./client-routing.ts";
import type { RoutedNode } from "./forward-unit.ts";
import { noWriter } from "./forwarding.ts";
import type { MapReaders } from "./map-readers.ts";

const TOLD_MS = 1000;
/** As TOLD_MS, for other connections of the same address: pools wait up to two seconds before they repeat a command. */
const ADDRESS_TOLD_MS = 5000;
/** Cluster clients find a new writer within this time. */
const FINDING_MS = 1000;
const TOLD_ADDRESSES_MAX = 16 * 1024;
/** Bytes around the text of an error reply. */
const ERROR_FRAME_BYTES = "-\r\n".length;
const CLIENT_SLOTS = CLIENT_SLOT_COUNT / SLOT_COUNT;
/**
 * After this many commands by the map, a connection belongs to a cluster client. With two writers, a single command comes
 * to the right one by chance half of the time.
 */
const MAPPED_COMMANDS_MIN = 8;
/** The number of commands that are checked on each connection. */
const CHECKED_COMMANDS_MAX = 32;

export interface RedirectParts {
  readonly node: RoutedNode;
  readonly config: Config;
  readonly clock: Clock;
  readonly mapReaders: MapReaders;
}

export class Redirects {
  readonly #node: RoutedNode;
  readonly #config: Config;
  readonly #clock: Clock;
  readonly #mapReaders: MapReaders;
  readonly slotHash: SlotHash;
  /** Writers that own slots: by id, the monotonic time since which they are writers; 0 for the first ones. */
  readonly #writers = new Map<string, number>();
  /** The writer of this node's set, and when that last changed after the first one. */
  #ownWriter: string | undefined = undefined;
  #ownWriterChangedMs: number | undefined = undefined;
  /** When nameless clients last got MOVED, by address and slot; the oldest first. */
  readonly #toldAddresses = new Map<string, number>();
  /** This node has handed over its role and is about to end. */
  isLeaving = false;
  #count = 0;

  constructor({ node, config, clock, mapReaders }: RedirectParts) {
    this.#node = node;
    this.#config = config;
    this.#clock = clock;
    this.#mapReaders = mapReaders;
    this.slotHash = config.get("cluster-slot-hash");
    this.#noteWriters();
    node.topology.onChange(() => this.#noteWriters());
  }

  /** The number of MOVED replies. */
  get count(): number {
    return this.#count;
  }

  /**
   * True while cluster clients may still look for the new writer of this node's set. Meanwhile ioredis sends any command to a
   * replica, on a connection that has said READONLY without its user's wish.
   */
  get isWriterSought(): boolean {
    const changedMs = this.#ownWriterChangedMs;
    if (changedMs === undefined || this.#node.topology.isPlain) return false;
    return this.#clock.monotonicMs() - changedMs < FINDING_MS;
  }

  /** Returns true if a client that has missed a slot of `set` gets MOVED, false if its command is forwarded. */
  applies(client: RoutedClient, slot: number, set: TopologySet): boolean {
    if (client.routing?.kind === "local" || this.#node.topology.isPlain) return false;
    if (this.alwaysOf(client, set)) return !this.#hasComeBack(client, slot, set);
    // With CLIENT REPLY OFF the client would not see the MOVED.
    if (client.replyMode.isSilent) return false;
    if (this.isUnderWay(client, slot)) return true;
    if (this.#config.get("cluster-redirect") === "forward") return false;
    if (this.#isWatchedElsewhere(client, slot)) return true;
    // There is no node to name. The command is held until there is one.
    if (set.writer === undefined) return false;
    if (this.#wasTold(client, slot)) return false;
    // MOVED would make EXEC fail.
    if (client.transaction !== undefined) return false;
    // A client that follows it would leave its forwarded watch behind, and its transaction would run unguarded.
    if (client.routing?.watch !== undefined) return false;
    if (!isNamed(client)) return this.isLeaving || !this.#isNamelessLibrary(client, set);
    return this.isLeaving || this.#shouldLearnWriter(client, set.writer.id);
  }

  /** Returns true if a client that wants replica reads has had MOVED while the writer is sought. It would get that until it gives up. */
  #hasComeBack(client: RoutedClient, slot: number, set: TopologySet): boolean {
    if (client.routing?.isReadonly !== true || !this.isWriterSought) return false;
    if (this.#config.get("cluster-redirect") === "moved") return false;
    const isOwnSet = set === this.#node.topology.value.setOf(this.#node.id);
    return isOwnSet && this.#wasTold(client, slot) && !this.isUnderWay(client, slot);
  }

  /** Returns true if the client's commands are never forwarded. */
  always(client: RoutedClient): boolean {
    if (this.#node.topology.isPlain) return false;
    const mode = this.#config.get("cluster-redirect");
    if (mode !== "auto") return mode === "moved";
    if (this.slotHash === "crc32") return client.libraryName.includes("crc32");
    return (client.routing?.kind ?? "client") === "client" && this.#mapReaders.has(client);
  }

  /**
   * As always(); but if the set has no writer, true only with `cluster-redirect moved`. In the other modes the command is
   * held until there is a writer.
   */
  alwaysOf(client: RoutedClient, set: TopologySet): boolean {
    const isHeld = set.writer === undefined && this.#config.get("cluster-redirect") !== "moved";
    return !isHeld && this.always(client);
  }

  /** Returns true if a MOVED for the slot has not left yet, so that the client cannot have reacted to it. */
  isUnderWay(client: RoutedClient, slot: number): boolean {
    const told = client.routing?.told.size ? client.routing.told.get(slot) : undefined;
    return told !== undefined && !client.outbox.hasSent(told.end);
  }

  /** Returns the error that names the owner of a slot, and notes that the client gets it. */
  moved(client: RoutedClient, slot: number, set: TopologySet): string {
    if (client.routing?.isPeer === true) return `MOVED ${slot} :0`;
    if (set.writer === undefined) return noWriter(slot, this.#node.topology);
    this.#count++;
    const { id } = set.writer;
    const audience = audienceOf(client, this.#config);
    const host = endpointFor(set.writer, audience);
    const port = portFor(set.writer, audience);
    // As in Redis, an IPv6 address has no brackets: clients cut at the last colon and would take brackets for a part of the
    // name.
    const error = `MOVED ${this.slotHash === "crc16" ? redisSlotOf(client, slot) : slot} ${host}:${port}`;
    if (!client.replyMode.isSilent) this.#remember(client, slot, error);
    client.routing?.knownWriters.set(id, this.#writers.get(id) ?? 0);
    return error;
  }

  /** Returns true if the client uses this node only. Then this node shows it the keys of the whole cluster. */
  isServedAlone(client: RoutedClient): boolean {
    if (this.#node.topology.isPlain) return client.routing?.isPeer !== true;
    if (this.#node.isGateway) return true;
    // A client of the HTTP port asks no other node, whatever the cluster clients at its address do.
    if (client.routing?.kind === "local" && !client.routing.isReadonly) return true;
    if (!this.#reliesOnForwards(client)) return false;
    return client.routing?.ignoresMap === true || !this.#mapReaders.has(client);
  }

  /** Returns true if the client asks each writer for its keys but may not know all writers. */
  missesWriters(client: RoutedClient): boolean {
    if (!this.#reliesOnForwards(client) || this.isServedAlone(client)) return false;
    const { id } = this.#node;
    return [...this.#writers.keys()].some((each) => each !== id && this.#isNewWriter(client, each));
  }

  /** Forgets the client's redirects, when its connection ends or is reset. */
  forget({ routing }: RoutedClient): void {
    routing?.told.clear();
    routing?.watchedElsewhere.clear();
  }

  #noteOwnWriter(): void {
    const writer = this.#node.topology.value.setOf(this.#node.id)?.writer?.id;
    const hadWriter = this.#ownWriter !== undefined || this.#ownWriterChangedMs !== undefined;
    if (hadWriter && writer !== this.#ownWriter)
      this.#ownWriterChangedMs = this.#clock.monotonicMs();
    this.#ownWriter = writer;
  }

  #noteWriters(): void {
    this.#noteOwnWriter();
    const { sets } = this.#node.topology.value;
    const served = sets.filter((set) => set.slots.length > 0);
    // While a set has no writer, clients still know the last one.
    if (served.some((set) => set.writer === undefined)) return;
    const sinceMs = this.#writers.size === 0 ? 0 : this.#clock.monotonicMs();
    const ids = new Set(served.map((set) => set.writer!.id));
    for (const id of this.#writers.keys()) if (!ids.has(id)) this.#writers.delete(id);
    for (const id of ids) if (!this.#writers.has(id)) this.#writers.set(id, sinceMs);
  }

  /**
   * Returns true if the client's commands are normally forwarded. For nameless clients that depends on what other
   * connections of their address do, so they would see changing sets of keys: false.
   */
  #reliesOnForwards(client: RoutedClient): boolean {
    const { routing } = client;
    if (routing?.isReadonly === true || routing?.isPeer === true) return false;
    if (this.always(client)) return false;
    const isKnown = isNamed(client) || routing?.kind === "local";
    return isKnown || this.#config.get("cluster-redirect") === "forward";
  }

  /**
   * Returns true if the client has recently got MOVED for the slot; for a nameless client, if any connection of its address
   * has.
   */
  #wasTold(client: RoutedClient, slot: number): boolean {
    const told = client.routing?.told.get(slot);
    if (told !== undefined) return this.#clock.monotonicMs() - told.ms <= TOLD_MS;
    if (isNamed(client)) return false;
    const toldMs = this.#toldAddresses.get(placeOf(client, slot));
    return toldMs !== undefined && this.#clock.monotonicMs() - toldMs <= ADDRESS_TOLD_MS;
  }

  /**
   * Returns true for a cluster client that knows the set's writer, and misses it only because of its hash. A reader of the map at
   * its address is no proof: redis-cli and clients with dkv's hash may run there, too.
   */
  #isNamelessLibrary(client: RoutedClient, set: TopologySet): boolean {
    const { id, topology } = this.#node;
    if (client.routing?.isReadonly === true || set === topology.value.setOf(id)) return false;
    if (!this.#mapReaders.has(client) || this.#isNewWriter(client, set.writer!.id)) return false;
    this.#checkMapUse(client);
    const { ignoresMap, mappedCommands } = client.routing!;
    return !ignoresMap && mappedCommands > MAPPED_COMMANDS_MIN;
  }

  /** Returns true if the client is a cluster client that should get MOVED now to learn of a new writer. */
  #shouldLearnWriter(client: RoutedClient, writerId: string): boolean {
    if (!this.#isNewWriter(client, writerId)) {
      this.#checkMapUse(client);
      return false;
    }
    // Another process at the same address may have read the map, while this client uses a single node.
    const { routing } = client;
    const followsMap =
      routing?.hasReadMap === true || (routing?.mappedCommands ?? 0) >= MAPPED_COMMANDS_MIN;
    if (!followsMap || routing?.ignoresMap === true || !this.#mapReaders.has(client)) return false;
    const isAlone = client.outbox.isEmpty && (routing?.lanes.size ?? 0) === 0;
    return isAlone && client.upcoming.length === 0;
  }

  /** Returns true if the node became a writer after the client had connected, and no MOVED has named it to the client. */
  #isNewWriter({ connectedMs, routing }: RoutedClient, writerId: string): boolean {
    const sinceMs = this.#writers.get(writerId) ?? 0;
    return sinceMs > connectedMs && routing?.knownWriters.get(writerId) !== sinceMs;
  }

  /** Notes whether the client has sent its command by the map, as cluster clients do. */
  #checkMapUse(client: RoutedClient): void {
    client.routing ??= new ClientRouting();
    const { routing, request, lastCommand } = client;
    if (routing.ignoresMap || routing.mappedCommands >= CHECKED_COMMANDS_MAX) return;
    const at = lastCommand!.firstKey;
    const key = request.bytes.subarray(request.starts[at]!, request.ends[at]!);
    const { id, topology } = this.#node;
    const slot = Math.floor(clientSlotOf(key) / CLIENT_SLOTS);
    if (slot === routing.lastCheckedSlot) return;
    routing.lastCheckedSlot = slot;
    if (topology.value.ownerOf(slot) === topology.value.setOf(id)) routing.mappedCommands++;
    else routing.ignoresMap = true;
  }

  #remember(client: RoutedClient, slot: number, error: string): void {
    client.routing ??= new ClientRouting();
    const end = client.outbox.position + error.length + ERROR_FRAME_BYTES;
    const ms = this.#clock.monotonicMs();
    client.routing.told.set(slot, { ms, end });
    if (isNamed(client)) return;
    const place = placeOf(client, slot);
    this.#toldAddresses.delete(place);
    this.#toldAddresses.set(place, ms);
    if (this.#toldAddresses.size > TOLD_ADDRESSES_MAX)
      this.#toldAddresses.delete(this.#toldAddresses.keys().next().value!);
  }

  /** Returns true if the client's watch is at another node, so that its transaction must not run through this one. */
  #isWatchedElsewhere({ routing, transaction }: RoutedClient, slot: number): boolean {
    return transaction !== undefined && routing?.watchedElsewhere.has(slot) === true;
  }
}

/** Returns Redis's slot of the keys for which the current command was routed to `slot`. EXEC has those of its transaction or watch. */
function redisSlotOf({ request, transaction, watchedKeys }: RoutedClient, slot: number): number {
  const keySlotIn = (each: Request): number | undefined => {
    const spec = commandOf(each);
    const keySlot = spec?.hasKeys === true ? keySlotOfKeys(spec, each, "crc16") : NO_SLOT;
    return slotOfKeySlot(keySlot, "crc16") === slot ? keySlot : undefined;
  };
  let found = keySlotIn(request);
  for (const [, queued] of transaction?.requests.entries() ?? []) {
    if (found !== undefined) break;
    found = keySlotIn(queued);
  }
  if (found !== undefined) return found;
  const [watched] = watchedKeys;
  return watched === undefined ? slot * CLIENT_SLOTS : clientSlotOf(Buffer.from(watched, "latin1"));
}

/** Only libraries ask for the id of a connection before they use it. */
function isNamed({ reply, libraryName, hasAskedId }: RoutedClient): boolean {
  return reply.protocol === 3 || libraryName !== "" || hasAskedId;
}

function placeOf({ address }: RoutedClient, slot: number): string {
  return `${hostOf(address)} ${slot}`;
}
