/**
 * Client-side caching (https://redis.io/docs/latest/develop/reference/client-side-caching/): remembers which readers may have
 * cached a key, and tells them when it changes. A reader is a client of this node, or another node on behalf of its clients.
 *
 *     read  ─► the unit ends ─► key and reader enter the table
 *     write ─► the unit ends ─► the key leaves the table ─► committed ─► invalidations ─► the reply to the write
 *
 * A client must not find the old value in its cache once its own write is answered, whatever later replies wait for:
 *
 * - If the write runs here, its invalidation follows the reply at once, and both wait for the same commit.
 * - If it is forwarded, its invalidation arrives first on the link, and is put before the replies that are still to come.
 * - If the client may have missed the key's last invalidation, its own node tells it in the same places.
 *
 * A forwarded read enters the tables of both nodes before it runs. Its reply has a place in the client's buffer by then, and an
 * invalidation always follows that place, if need be a second time. In every doubt more is invalidated, never less.
 */

import type { Clock } from "../../base/clock.ts";
import { countWork } from "../../base/progress.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import type { Config } from "../../config/config.ts";
import type { Request } from "../../resp/request.ts";
import type { Client } from "../client.ts";
import type { ClientRegistry } from "../clients/client-registry.ts";
import { type CommandSpec, FLAG_READONLY } from "../table/command-table.ts";
import { AffixMap } from "./affix-map.ts";
import { type Broker, NOTICE_BYTES } from "./broker.ts";
import { keysOfRequest } from "./command-outcome.ts";
import {
  encodeKeys,
  noteRead,
  repeatInvalidation,
  reportBrokenRedirect,
  sendAhead,
  sendInvalidation,
} from "./invalidations.ts";
import { TrackedKeys } from "./tracked-keys.ts";
import { type InvalidKeys, Tracker, type TrackerOptions } from "./tracker.ts";

/** Share of maxmemory that the table of keys may take. */
const TABLE_SHARE = 0.05;
/** Most keys that one new key pushes out of the table, and that leave it in one turn after its limit was lowered. */
const EVICTED_KEYS_MAX = 100;
const EVICTED_KEYS_PER_TURN = 2000;
/** Keys of the table that are checked in one turn when a part of all keys is invalidated. */
const SWEPT_KEYS_PER_TURN = 10_000;
/** The id of no reader. Clients have positive ids, and nodes negative ones. */
const NO_READER = 0;

/** A part of all keys. */
export interface KeyScope {
  hasKey(key: string): boolean;
  mayHavePrefix(prefix: string): boolean;
  unitedWith(other: this): KeyScope;
}

/** The other nodes of a cluster. */
export interface TrackingPeers {
  /** Whether the key's writer is this node, or one that can tell this node of changes now. */
  canFollow(key: string): boolean;
  /** Asks the key's writer to tell of its next change. */
  follow(key: string): void;
  /** Asks the writer of a plain cluster to tell of FLUSHALL and its like, before any key is followed. */
  followFlushes(): void;
  /** Tells all nodes that no client tracks here any more. */
  followNothing(): void;
  wantPrefix(prefix: string, isWanted: boolean): void;
  /** Invalidates the keys of this node's replica set, here and at other nodes. */
  flushOwnSet(): void;
  /** Sends encoded keys to client `id` of another node. Returns false if that is not possible now. */
  redirect(nodeId: string, id: number, keys: Buffer): boolean;
}

export interface TrackingParts {
  readonly broker: Broker;
  readonly clients: ClientRegistry;
  readonly clock: Clock;
  readonly config: Config;
}

/** The changes of one frame for BCAST: by the readers of a prefix, each key with the id of the client that wrote it. */
type Broadcast = Map<ReadonlySet<number>, Map<string, number>>;

export class Tracking {
  peers: TrackingPeers | undefined = undefined;
  /** Called when `isOn` may have changed. */
  onSwitch: () => void = () => undefined;
  table = new TrackedKeys();
  /** The readers in BCAST mode: clients of this node, and other nodes. */
  readonly prefixes = new AffixMap<Set<number>>("prefix");
  readonly #nodePrefixes = new AffixMap<Set<number>>("prefix");
  readonly #parts: TrackingParts;
  readonly #clients = new Map<number, Client>();
  readonly #nodes = new Map<number, (keys: InvalidKeys) => void>();
  /** Connected clients that have turned tracking off. The table may have their ids, which count again when they turn it on. */
  readonly #formerIds = new Set<number>();
  #isShrinking = false;
  #isSweeping = false;
  /** The scope of the next sweep. One runs at a time: the loss of a zone would start a hundred, and each turn would pay for all. */
  #unswept: KeyScope | undefined = undefined;
  #lastNodeId = NO_READER;
  /** By frame index. */
  readonly #broadcasts = new Map<number, Broadcast>();

  constructor(parts: TrackingParts) {
    this.#parts = parts;
    parts.config.onChange("tracking-table-max-keys", () => {
      if (!this.#isShrinking) this.#shrink();
    });
  }

  get clientCount(): number {
    return this.#clients.size;
  }

  /** Whether writes have to be followed. The table is empty otherwise. */
  get isOn(): boolean {
    return this.#clients.size + this.#nodes.size + this.#formerIds.size > 0;
  }

  /** Turns tracking on, or changes its options and adds prefixes. */
  enable(client: Client, options: TrackerOptions, prefixes: Iterable<string>): void {
    client.tracker ??= new Tracker(options);
    client.tracker.options = options;
    client.tracker.isRedirectBroken = false;
    for (const prefix of prefixes) {
      countWork(1);
      client.tracker.prefixes.add(prefix);
      this.addPrefix(client.id, prefix);
    }
    if (this.#clients.size === 0) this.peers?.followFlushes();
    this.#clients.set(client.id, client);
    this.#formerIds.delete(client.id);
    this.onSwitch();
  }

  /** Also called for every connection that has closed. */
  disable(client: Client): void {
    if (client.isClosing && this.#formerIds.delete(client.id)) this.#afterReaderLeft();
    if (client.tracker === undefined) return;
    for (const prefix of client.tracker.prefixes) this.removePrefix(client.id, prefix);
    client.tracker = undefined;
    this.#clients.delete(client.id);
    // A transaction may be taken back, and the client then tracks as before.
    if (this.#clients.size === 0 && client.transaction === undefined) this.peers?.followNothing();
    if (!client.isClosing && this.table.size > 0) this.#formerIds.add(client.id);
    this.#afterReaderLeft();
  }

  #afterReaderLeft(): void {
    if (!this.isOn) this.table = new TrackedKeys();
    this.onSwitch();
  }

  /** Stops following writes for former readers once the table has none of their keys. */
  #afterKeysLeft(): void {
    if (this.table.size > 0 || this.#formerIds.size === 0) return;
    this.#formerIds.clear();
    this.onSwitch();
  }

  /** Adds another node as a reader, and returns its id. */
  addNode(invalidate: (keys: InvalidKeys) => void): number {
    this.#nodes.set(--this.#lastNodeId, invalidate);
    this.onSwitch();
    return this.#lastNodeId;
  }

  removeNode(id: number): void {
    for (const prefix of [...this.#nodePrefixes.keys()]) this.removePrefix(id, prefix);
    this.#nodes.delete(id);
    this.#afterReaderLeft();
  }

  addPrefix(id: number, prefix: string): void {
    const readers = (id > 0 ? this.prefixes : this.#nodePrefixes).obtain(prefix, () => new Set());
    if (id > 0 && readers.size === 0) this.peers?.wantPrefix(prefix, true);
    readers.add(id);
  }

  removePrefix(id: number, prefix: string): void {
    countWork(1);
    const prefixes = id > 0 ? this.prefixes : this.#nodePrefixes;
    const readers = prefixes.get(prefix);
    if (readers?.delete(id) !== true || readers.size > 0) return;
    prefixes.delete(prefix);
    if (id > 0) this.peers?.wantPrefix(prefix, false);
  }

  /** Notes that a reader may cache the key. If the table is full, its oldest keys are invalidated. */
  remember(id: number, key: string): void {
    countWork(1);
    // A transaction may have turned tracking off after its read.
    if (!this.isOn) return;
    this.table.add(key, id);
    this.#evict(EVICTED_KEYS_MAX);
  }

  /** Invalidates up to `countMax` of the oldest keys. Returns true once the table is within its limits. */
  #evict(countMax: number): boolean {
    const { config } = this.#parts;
    const { table } = this;
    const keysMax = config.get("tracking-table-max-keys") || Number.POSITIVE_INFINITY;
    for (let count = 0; count < countMax; count++) {
      if (table.size <= keysMax && table.bytes <= config.memoryBytes * TABLE_SHARE) return true;
      const oldest = table.oldest();
      for (const reader of this.#takeReaders(oldest, NO_READER)) this.#tell(reader, [oldest]);
    }
    return false;
  }

  #shrink(): void {
    this.#isShrinking = !this.#evict(EVICTED_KEYS_PER_TURN);
    if (this.#isShrinking) this.#inLaterTurn(() => this.#shrink());
  }

  #inLaterTurn(step: () => void): void {
    void this.#parts.clock.scheduler.nextTurn(WorkGroup.LONG).then(step);
  }

  /** Called after a command of a tracking client has run here. A script's own commands say what it has read. */
  stageRead(client: Client, spec: CommandSpec, request: Request): void {
    const { id, tracker } = client;
    tracker!.mayAwaitRead ||= spec.has(FLAG_READONLY);
    const isRemembered = tracker!.isCaching && tracker!.options.mode !== "bcast";
    if (!isRemembered || !spec.has(FLAG_READONLY) || spec.isScript) return;
    const keys = keysOfRequest(spec, request);
    noteRead(this.#parts.clock, client, keys);
    this.#parts.broker.stage(() => {
      for (const key of keys) this.remember(id, key);
    });
  }

  /** Called before the current command or transaction of a tracking client is forwarded. */
  stageForwardedRead(client: Client, spec: CommandSpec): void {
    const tracker = client.tracker!;
    const { specs, requests } = client.transaction ?? { specs: [spec], requests: [client.request] };
    const keys = specs.flatMap((each, index) => {
      const isRead = each.has(FLAG_READONLY) || each.isScript;
      return isRead && tracker.isCaching ? keysOfRequest(each, requests.at(index)!) : [];
    });
    tracker.forwardedKeys = keys;
    noteRead(this.#parts.clock, client, keys);
    if (client.reply.openHoles === 0) tracker.mayAwaitRead = tracker.mayAwaitWrite = false;
    tracker.mayAwaitRead ||= specs.some((each) => each.has(FLAG_READONLY) || each.isScript);
    tracker.mayAwaitWrite ||= specs.some((each) => each.mayWrite);
    if (tracker.isRepeating) {
      const missed = specs
        .flatMap((each, index) => (each.mayWrite ? keysOfRequest(each, requests.at(index)!) : []))
        .filter((key) => tracker.awaitsRepetition(key));
      if (missed.length > 0) this.#parts.broker.stage(() => this.#tellOfChange(client.id, missed));
    }
    this.#parts.broker.stage(() => {
      for (const key of keys) {
        countWork(1);
        if (this.peers?.canFollow(key) !== true) this.#tellOfDoubt(client.id, [key]);
        else if (tracker.options.mode !== "bcast") {
          // First, since follow() may find the link congested and invalidate the keys that are remembered.
          this.remember(client.id, key);
          this.peers.follow(key);
        }
      }
    });
  }

  /** Called with a forwarded reply that had no place in the client's buffer, so that invalidations may have overtaken it. */
  stageLateReply(client: Client): void {
    const { id, tracker } = client;
    const keys = tracker!.forwardedKeys;
    noteRead(this.#parts.clock, client, keys);
    if (keys.length > 0) this.#parts.broker.stage(() => this.#tell(id, keys));
  }

  /** Called after each command of a tracking client. */
  endCommand({ tracker, transaction, lastCommand }: Client): void {
    if (transaction === undefined && lastCommand?.keepsCachingChoice !== true)
      tracker!.hasException = false;
  }

  stageWrites(keys: readonly string[], writer: Client | undefined): void {
    if (keys.length === 0 || !this.isOn) return;
    const writerId = writer?.id ?? NO_READER;
    this.#parts.broker.stage((tag) => {
      for (const key of keys) {
        countWork(1);
        if (writer?.tracker?.awaitsRepetition(key) === true) this.table.add(key, writerId);
        this.#tellOfWrite(tag, this.#takeReaders(key, writerId), [key], writerId);
        if (this.prefixes.size + this.#nodePrefixes.size > 0) this.#broadcast(tag, key, writerId);
      }
      if (this.#isToldWithReply(writerId)) this.#tellOwnPrefixes(writer!, keys);
      this.#afterKeysLeft();
    });
  }

  stageFlush(writer: Client): void {
    this.#parts.broker.stage((tag) => this.#tellOfWrite(tag, this.#takeAll(), "all", writer.id));
  }

  /** Invalidates all keys of all readers now, because this node may miss changes of them. */
  flush(): void {
    for (const id of this.#takeAll()) this.#tell(id, "all");
  }

  /** Invalidates the keys of this node's store, because it may miss changes of them. */
  flushStore(): void {
    if (this.peers === undefined) this.flush();
    else this.peers.flushOwnSet();
  }

  /** Invalidates the keys of a scope by their names. A client in BCAST mode has no names here: it drops all keys, or none. */
  flushScope(scope: KeyScope): void {
    for (const [id, { tracker }] of this.#clients)
      if ([...tracker!.prefixes].some((prefix) => scope.mayHavePrefix(prefix)))
        this.#tell(id, "all");
    this.#unswept = this.#unswept?.unitedWith(scope) ?? scope;
    if (!this.#isSweeping) this.#sweepNext();
  }

  #sweepNext(): void {
    const scope = this.#unswept;
    this.#unswept = undefined;
    this.#isSweeping = scope !== undefined;
    if (scope !== undefined) this.#sweep(scope, this.table, this.table.keys(), this.table.size);
  }

  /** `left` bounds the sweep: keys that enter the table meanwhile come after those that it had. */
  #sweep(scope: KeyScope, table: TrackedKeys, keys: Iterator<string>, left: number): void {
    if (table !== this.table) {
      this.#sweepNext();
      return;
    }
    const byReader = new Map<number, string[]>();
    for (let count = Math.min(left, SWEPT_KEYS_PER_TURN); count > 0; count--) {
      const key: string | undefined = keys.next().value;
      if (key === undefined || !scope.hasKey(key)) continue;
      for (const id of this.#takeReaders(key, NO_READER)) {
        const told = byReader.get(id);
        if (told === undefined) byReader.set(id, [key]);
        else told.push(key);
      }
    }
    for (const [id, told] of byReader) this.#tellOfDoubt(id, told);
    this.#afterKeysLeft();
    const rest = left - SWEPT_KEYS_PER_TURN;
    if (rest > 0) this.#inLaterTurn(() => this.#sweep(scope, table, keys, rest));
    else this.#sweepNext();
  }

  /** Tells this node's clients that a key of another node has changed; without a key, that any may have. */
  onChangeElsewhere(key?: string): void {
    if (key === undefined) {
      for (const id of this.#clients.keys()) this.#tellOfChange(id, "all");
      return;
    }
    for (const readers of [this.#takeReaders(key, NO_READER), ...this.prefixes.matching(key)])
      for (const id of readers) this.#tellOfChange(id, [key]);
  }

  /** Called when another node has got an invalidation for a client that it no longer has. */
  onTargetGone(id: number): void {
    for (const client of this.#clients.values())
      if (client.tracker!.options.redirect === id) reportBrokenRedirect(this.#parts.broker, client);
  }

  /** Ends the clients that redirect to a node, because invalidations may not reach it. A lost connection voids a cache. */
  endRedirectsTo(nodeId: string): void {
    for (const client of this.#clients.values()) {
      if (client.tracker!.options.redirectNode !== nodeId || client.isClosing) continue;
      client.isClosing = true;
      this.#parts.clock.immediate(() => client.isClosed || client.kill());
    }
  }

  #takeAll(): number[] {
    this.table = new TrackedKeys();
    this.#afterKeysLeft();
    return [...this.#clients.keys(), ...this.#nodes.keys()];
  }

  #takeReaders(key: string, writerId: number): number[] {
    return this.table.take(key).filter((id) => {
      const mode = this.#clients.get(id)?.tracker?.options.mode;
      return mode !== "bcast" && !this.#skips(id, writerId);
    });
  }

  #skips(id: number, writerId: number): boolean {
    return id === writerId && this.#clients.get(id)?.tracker?.options.skipsOwn === true;
  }

  #broadcast(tag: number, key: string, writerId: number): void {
    for (const readers of [...this.prefixes.matching(key), ...this.#nodePrefixes.matching(key)]) {
      const broadcast = this.#broadcasts.get(tag) ?? this.#beginBroadcast(tag);
      const keys = broadcast.get(readers) ?? new Map<string, number>();
      // A key that two clients have written is news to both.
      const isSoleWriter = (keys.get(key) ?? writerId) === writerId;
      broadcast.set(readers, keys.set(key, isSoleWriter ? writerId : NO_READER));
    }
  }

  #beginBroadcast(tag: number): Broadcast {
    const broadcast: Broadcast = new Map();
    this.#broadcasts.set(tag, broadcast);
    this.#sendAfter(tag, () => {
      this.#broadcasts.delete(tag);
      for (const [readers, writers] of broadcast) {
        const keys = [...writers.keys()].sort();
        for (const id of readers) {
          const knowsOwn = this.#isToldWithReply(id) || this.#skips(id, id);
          const told = knowsOwn ? keys.filter((key) => writers.get(key) !== id) : keys;
          if (told.length > 0) this.#tellOfChange(id, told);
          this.#parts.broker.deliveries.sendIfFull();
        }
      }
    });
    return broadcast;
  }

  /** Whether the invalidations for the client's own writes take the same connection as its replies. */
  #isToldWithReply(id: number): boolean {
    return this.#clients.get(id)?.tracker?.options.redirect === 0;
  }

  #tellOwnPrefixes({ id, tracker }: Client, keys: readonly string[]): void {
    if (tracker!.options.skipsOwn) return;
    for (const prefix of tracker!.prefixes) {
      countWork(1);
      const told = keys.filter((key) => key.startsWith(prefix));
      if (told.length > 0) this.#tell(id, told.sort());
    }
  }

  #tellOfWrite(tag: number, ids: readonly number[], keys: InvalidKeys, writerId: number): void {
    const isOwn = this.#isToldWithReply(writerId) && ids.includes(writerId);
    if (isOwn) this.#tell(writerId, keys);
    const others = isOwn ? ids.filter((id) => id !== writerId) : ids;
    if (others.length === 0) return;
    this.#sendAfter(tag, () => {
      for (const id of others) this.#tellOfChange(id, keys);
    });
  }

  /** Tells of a committed change, which may be that of a write that the reader has forwarded. */
  #tellOfChange(id: number, keys: InvalidKeys): void {
    const client = this.#clients.get(id);
    const isAhead =
      client?.tracker?.mayAwaitWrite === true &&
      this.#isToldWithReply(id) &&
      sendAhead(this.#parts.clock, client, keys);
    if (!isAhead || client.tracker!.mayAwaitRead) this.#tell(id, keys);
    else this.#repeatIfRecent(client, keys);
  }

  /** Tells of keys whose changes may go unreported. That comes with failovers, when reads wait and clients lose connections. */
  #tellOfDoubt(id: number, keys: readonly string[]): void {
    this.#tell(id, keys);
    const client = this.#clients.get(id);
    if (client !== undefined && client.reply.pieces.length > 0 && this.#isToldWithReply(id))
      repeatInvalidation(this.#parts, client, keys);
  }

  #sendAfter(tag: number, send: () => void): void {
    this.#parts.broker.sendAfter(tag, { bytes: NOTICE_BYTES, isSentInDoubt: true, send });
  }

  #tell(id: number, keys: InvalidKeys): void {
    const client = this.#clients.get(id);
    if (client === undefined) {
      this.#nodes.get(id)?.(keys);
      return;
    }
    const { redirect, redirectNode } = client.tracker!.options;
    if (redirectNode === undefined) sendInvalidation(this.#parts, client, keys);
    else if (this.peers?.redirect(redirectNode, redirect, encodeKeys(keys)) !== true)
      this.endRedirectsTo(redirectNode);
    this.#repeatIfRecent(client, keys);
  }

  /** The client may read an invalidation together with the reply to a recent read, and miss it. */
  #repeatIfRecent(client: Client, keys: InvalidKeys): void {
    const recent = client.tracker?.recentReads?.among(keys);
    if (recent !== undefined && recent.length > 0) repeatInvalidation(this.#parts, client, recent);
  }
}
