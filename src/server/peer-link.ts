/**
 * The receiving end of forwarding. Units of another node's clients are executed by sessions that have no real socket.
 *
 *     execute(units) ──► bytes of all units for one client ──► Session ──► replies ──► splitter ──► unit.settle()
 *
 * So a forwarded command is parsed, parked, gated and answered exactly like one that came here directly. Each client with
 * units here has a session of its own, so that a client that waits for the disk holds up no other one. Afterwards the session
 * is free for another client. Only a client that watches keys keeps its session until its transaction has ended.
 *
 * The link's owner closes it when the connection to the node ends. Units that are not settled then have an unknown outcome,
 * and all watches end.
 *
 * A session also ends when its client no longer waits for it: shortly before the other node gives up its oldest unit, so that
 * this does not run after the client's later commands; and when it runs a long script for a client that has gone.
 */
import type { StreamSocket } from "../base/stream-socket.ts";
import { forgetSettings } from "../commands/connection/connection.ts";
import type { PeerWaitView } from "../execution/client.ts";
import type { ServerContext } from "../execution/handler.ts";
import { FLAG_WRITE } from "../execution/table/command-table.ts";
import { ReplySplitter } from "../resp/reply-splitter.ts";
import { ClientRouting } from "../routing/client-routing.ts";
import {
  type ForwardUnit,
  NO_CLIENT,
  REFUSED,
  UNKNOWN,
  UNWATCHED,
} from "../routing/forward-unit.ts";
import { isTicket } from "../routing/wait-messages.ts";
import { PeerWaits } from "./peer-waits.ts";
import type { SessionHost } from "./session.ts";
import { Session } from "./session.ts";

/** Most sessions that are kept for later units. */
const IDLE_MAX = 64;
const MOVED = Buffer.from("-MOVED ");
const MINUS = 0x2d;
const OK = Buffer.from("+OK\r\n");

interface PendingUnit {
  readonly unit: ForwardUnit;
  /** Number of replies that are still to come. */
  replies: number;
  isRefused: boolean;
  readonly arrivedMs: number;
}

/** Takes the place of the socket for a session. */
class PeerSocket implements StreamSocket {
  readonly remoteAddress = "peer";
  readonly remotePort = 0;
  readonly localAddress = "peer";
  readonly localPort = 0;
  readonly #splitter: ReplySplitter;
  readonly #hasRoom: () => boolean;
  readonly #onEnd: () => void;

  constructor(onReply: (reply: Buffer) => void, hasRoom: () => boolean, onEnd: () => void) {
    this.#splitter = new ReplySplitter(onReply);
    this.#hasRoom = hasRoom;
    this.#onEnd = onEnd;
  }

  write(bytes: Buffer, start: number, count: number): number {
    if (!this.#hasRoom()) return 0;
    // Copy the bytes: the session reuses its buffer.
    this.#splitter.push(Buffer.from(bytes.subarray(start, start + count)));
    return count;
  }

  end(): void {
    this.#onEnd();
  }

  terminate(): void {
    this.#onEnd();
  }

  /** Does nothing: the sending node limits the bytes under way. */
  pause(): void {}

  resume(): void {}
}

class PeerSession {
  readonly session: Session;
  readonly #pending: PendingUnit[] = [];
  readonly #onIdle: (peer: PeerSession) => void;
  #input: Buffer[] = [];
  #hasTransacted = false;
  /** The database of the units that are not settled. */
  #database = 0;
  isWatching = false;
  isEnded = false;
  /** The other node has reported that the client's connection has ended. */
  isClientGone = false;
  /** Its key in PeerLink's map of busy sessions. */
  key = "";

  constructor(
    id: number,
    host: SessionHost,
    hasRoom: () => boolean,
    onIdle: (peer: PeerSession) => void,
  ) {
    this.#onIdle = onIdle;
    const socket = new PeerSocket(
      (reply) => this.#onReply(reply),
      hasRoom,
      () => this.close(),
    );
    this.session = new Session(id, socket, host);
    this.session.routing = new ClientRouting("peer");
  }

  get isIdle(): boolean {
    return this.#pending.length === 0 && this.#input.length === 0;
  }

  /** When the oldest unit that is not settled arrived; infinite without one. */
  get waitsSinceMs(): number {
    return this.#pending[0]?.arrivedMs ?? Number.POSITIVE_INFINITY;
  }

  /** Whether the unit would run in its database. A lane has one, so only units that the sender has given up are in the way. */
  accepts({ kind, database = 0 }: ForwardUnit): boolean {
    return this.isIdle || database === this.#database || kind === "unwatch";
  }

  add(unit: ForwardUnit, arrivedMs: number): void {
    // The sender has no other message with units of this client and slot under way. So all refused ones are settled.
    const { refusedSlots } = this.session.routing!;
    const isRefused = refusedSlots.has(unit.slot);
    if (isRefused && !this.#pending.some((each) => each.unit.slot === unit.slot))
      refusedSlots.delete(unit.slot);
    if (this.isIdle) {
      this.session.reply.protocol = unit.protocol;
      this.#database = this.session.database = unit.database ?? 0;
    }
    this.#hasTransacted ||= unit.kind === "transaction";
    this.#pending.push({ unit, replies: unit.requests, isRefused: false, arrivedMs });
    this.#input.push(...unit.bytes);
  }

  /** Prepares the session for another client: resets the settings that a transaction's commands may have changed. */
  renew(): void {
    this.isClientGone = false;
    if (!this.#hasTransacted) return;
    this.#hasTransacted = false;
    forgetSettings(this.session.context.server, this.session);
    this.session.libraryName = this.session.libraryVersion = "";
  }

  /** Runs the units that have been added. */
  run(): void {
    const input = Buffer.concat(this.#input);
    this.#input = [];
    this.session.onData(input);
  }

  close(): void {
    if (this.isEnded) return;
    this.isEnded = true;
    this.session.onClose();
    this.session.context.server.watchedKeys.removeAll(this.session);
    for (const { unit } of this.#pending.splice(0)) unit.settle(UNKNOWN);
    this.#onIdle(this);
  }

  #onReply(bytes: Buffer): void {
    const first = this.#pending[0];
    if (first === undefined) {
      // The unit had more requests than the sender declared.
      this.close();
      return;
    }
    if (bytes[0] === MINUS && bytes.subarray(0, MOVED.length).equals(MOVED)) first.isRefused = true;
    first.replies--;
    if (first.replies > 0) return;
    this.#pending.shift();
    first.unit.settle(first.isRefused ? REFUSED : { kind: "reply", bytes });
    if (this.isIdle) this.#onIdle(this);
  }
}

/** The watches of one client of the other node. */
interface PeerWatch {
  readonly slot: number;
  readonly epoch: number;
  /**
   * The session that watches. Undefined once the slot has been at another node or the session has ended. The client may not
   * know that its watches are void, and may add further ones. So this entry stays until EXEC or UNWATCH comes.
   */
  peer: PeerSession | undefined;
}

export interface PeerLinkParts {
  readonly host: SessionHost;
  readonly server: ServerContext;
  nextId(): number;
}

export class PeerLink {
  readonly #parts: PeerLinkParts;
  /** Sessions with units, by client and protocol. */
  readonly #busy = new Map<string, PeerSession>();
  /** Watches by client. */
  readonly #watching = new Map<number, PeerWatch>();
  readonly #idle: PeerSession[] = [];
  /** All sessions: those above, and those that run the EXEC of a watch. */
  readonly #sessions = new Set<PeerSession>();
  readonly #waits: PeerWaits;
  readonly #unsubscribe: () => void;
  #isClosed = false;
  /** Whether the link takes replies now. If not, onRoom() is called once it does. */
  hasRoom: () => boolean = () => true;

  constructor(parts: PeerLinkParts) {
    this.#parts = parts;
    this.#waits = new PeerWaits(parts.server, parts.nextId);
    this.#unsubscribe = parts.server.cluster!.topology.onChange(() => this.#endVoidWatches());
  }

  /** Executes the units of one message. Each is settled when its reply may leave. */
  execute(units: readonly ForwardUnit[]): void {
    const peers = new Set<PeerSession>();
    const nowMs = this.#parts.server.clock.monotonicMs();
    for (const unit of units) {
      const peer = this.#isClosed ? undefined : this.#admit(unit);
      if (peer === undefined) continue;
      if (!peer.accepts(unit)) {
        unit.settle(REFUSED);
        continue;
      }
      peer.session.routing!.peerWait = this.#waitOf(unit.client, peer.session);
      peer.session.routing!.isNodeAsking = unit.client === NO_CLIENT;
      peer.add(unit, nowMs);
      peers.add(peer);
    }
    for (const peer of peers) peer.run();
  }

  /** Ends the sessions with a unit that arrived more than `waitMsMax` ago, and long scripts of clients that have gone. */
  expire(waitMsMax: number): void {
    const beforeMs = this.#parts.server.clock.monotonicMs() - waitMsMax;
    for (const peer of [...this.#sessions]) {
      if (peer.waitsSinceMs < beforeMs) peer.close();
      else this.#endDesertedScript(peer);
    }
  }

  /** Called when the link takes replies again. */
  onRoom(): void {
    for (const { session } of [...this.#sessions]) if (session.outbox.isBlocked) session.onDrain();
  }

  /** Ends all sessions and watches. Called when the connection to the node has ended. */
  close(): void {
    this.#isClosed = true;
    this.#unsubscribe();
    for (const peer of [...this.#sessions]) peer.close();
    this.#waits.clear();
    this.#watching.clear();
    this.#busy.clear();
    this.#idle.length = 0;
  }

  #noteGone({ kind, client }: ForwardUnit): void {
    if (kind !== "unwait" || isTicket(client)) return;
    for (const protocol of [2, 3] as const) {
      const peer = this.#busy.get(keyOf({ client, protocol }));
      if (peer === undefined) continue;
      peer.isClientGone = true;
      this.#endDesertedScript(peer);
    }
  }

  #endDesertedScript(peer: PeerSession): void {
    const { long } = this.#parts.server.scripts;
    if (peer.isClientGone && long?.client === peer.session && long.invocation !== undefined)
      peer.close();
  }

  #waitOf(ticket: number, session: Session): PeerWaitView | undefined {
    if (!isTicket(ticket)) return undefined;
    return {
      hasWaited: this.#waits.has(ticket),
      onMissing: (missing) =>
        this.#waits.onMissing(
          ticket,
          missing,
          session.database,
          session.lastCommand!.has(FLAG_WRITE),
        ),
    };
  }

  /** Returns the session that executes a unit, or undefined if the unit has been settled without one. */
  #admit(unit: ForwardUnit): PeerSession | undefined {
    if (unit.kind === "poll" || unit.kind === "unwait") {
      this.#noteGone(unit);
      this.#waits[unit.kind](unit);
      return undefined;
    }
    const watch = this.#watching.get(unit.client);
    if (watch?.peer?.isEnded === true) watch.peer = undefined;
    if (unit.kind === "unwatch") {
      if (watch?.peer === undefined) unit.settle({ kind: "reply", bytes: OK });
      return this.#releaseWatch(unit.client);
    }
    const { topology } = this.#parts.server.cluster!;
    const set = topology.value.ownerOf(unit.slot);
    const isOfOtherMode = unit.database !== undefined && !topology.isPlain;
    // If the sender knows a newer epoch than this node, it may also know a newer writer.
    if (set === undefined || unit.epoch > set.epoch || isOfOtherMode) {
      unit.settle(REFUSED);
      return undefined;
    }
    const isWhole = watch?.peer !== undefined && watch.epoch === set.epoch;
    if (unit.isWatched) {
      // EXEC ends the watch, whether the transaction runs or not.
      const peer = this.#releaseWatch(unit.client);
      if (isWhole) return peer;
      peer?.close();
      unit.settle(UNWATCHED);
      return undefined;
    }
    if (watch?.slot === unit.slot) {
      // The session that runs the WATCH also runs this unit, so that they stay in order.
      if (isWhole) return watch.peer;
      if (unit.kind === "watch") {
        unit.settle(UNWATCHED);
        return undefined;
      }
    }
    const peer = this.#take(unit);
    if (unit.kind === "watch") {
      this.#releaseWatch(unit.client)?.close();
      this.#watching.set(unit.client, { peer, slot: unit.slot, epoch: set.epoch });
      this.#busy.delete(keyOf(unit));
      peer.isWatching = true;
    }
    return peer;
  }

  #take(unit: ForwardUnit): PeerSession {
    const key = keyOf(unit);
    let peer = this.#busy.get(key);
    if (peer !== undefined && !peer.isEnded) return peer;
    do peer = this.#idle.pop() ?? this.#open();
    while (peer.isEnded);
    peer.key = key;
    this.#busy.set(key, peer);
    return peer;
  }

  #open(): PeerSession {
    const { host, nextId } = this.#parts;
    const opened = new PeerSession(
      nextId(),
      host,
      () => this.hasRoom(),
      (peer) => this.#onIdle(peer),
    );
    this.#sessions.add(opened);
    return opened;
  }

  /** Returns the session that watches for a client. It keeps its watches until EXEC or UNWATCH has run. */
  #releaseWatch(client: number): PeerSession | undefined {
    const peer = this.#watching.get(client)?.peer;
    this.#watching.delete(client);
    if (peer === undefined || peer.isEnded) return undefined;
    peer.isWatching = false;
    return peer;
  }

  /** Ends the watches of slots that this node no longer owns, or owns in another epoch, and closes their sessions. */
  #endVoidWatches(): void {
    if (this.#watching.size === 0) return;
    const { cluster } = this.#parts.server;
    for (const watch of this.#watching.values()) {
      const { peer, slot, epoch } = watch;
      const set = cluster!.topology.value.ownerOf(slot);
      if (peer === undefined || (set?.epoch === epoch && set.writer?.id === cluster!.id)) continue;
      watch.peer = undefined;
      peer.isWatching = false;
      if (peer.isIdle) peer.close();
    }
  }

  #onIdle(peer: PeerSession): void {
    if (peer.isEnded) this.#sessions.delete(peer);
    if (peer.isWatching || this.#isClosed) return;
    if (this.#busy.get(peer.key) === peer) this.#busy.delete(peer.key);
    const isFree = peer.session.watchedKeys.size === 0;
    if (!isFree || peer.isEnded || this.#idle.length >= IDLE_MAX) {
      peer.close();
      return;
    }
    peer.renew();
    this.#idle.push(peer);
  }
}

function keyOf(unit: Pick<ForwardUnit, "client" | "protocol">): string {
  return `${unit.client} ${unit.protocol}`;
}
