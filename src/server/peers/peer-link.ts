/**
 * The receiving end of forwarding. Units of another node's clients are executed by sessions that have no real socket.
 *
 *     execute(units) ──► bytes of all units for one client ──► PeerSession ──► replies ──► unit.settle()
 *
 * So a forwarded command is parsed, parked, gated and answered exactly like one that came here directly. Each client with
 * units here has a session of its own, so that a client that waits for the disk holds up no other one. Afterwards the session
 * is free for another client. Only a client that watches keys keeps its session until its transaction has ended.
 *
 * While the link is crowded, no further unit waits here: it is deferred, and its sender brings it again (routing/backpressure/deferral.ts).
 *
 * The link's owner closes it when the connection to the node ends. Units that are not settled then have an unknown outcome,
 * and all watches end.
 *
 * A session also ends when its client no longer waits for it: shortly before the other node gives up its oldest unit, so that
 * this does not run after the client's later commands; and when it runs a long script for a client that has gone.
 */
import { ByteChunks } from "../../base/memory/byte-chunks.ts";
import type { PeerWaitView } from "../../execution/client.ts";
import type { ServerContext } from "../../execution/handler.ts";
import { FLAG_WRITE } from "../../execution/table/command-table.ts";
import {
  DEFERRED,
  type ForwardUnit,
  NO_CLIENT,
  REFUSED,
  UNWATCHED,
} from "../../routing/forward-unit.ts";
import {
  decodeNumber,
  decodeQuestion,
  encodeAnswer,
  encodeFloor,
  encodeNumber,
} from "../../routing/once/outcome-messages.ts";
import { isTicket } from "../../routing/wait-messages.ts";
import type { Session } from "../session/session.ts";
import type { SessionHost } from "../session/session-state.ts";
import type { OutcomeSearch } from "./outcome-search.ts";
import { PeerSession } from "./peer-session.ts";
import { PeerWaits } from "./peer-waits.ts";
import type { ReceiptParts } from "./session-receipts.ts";

/** Most sessions that are kept for later units. */
const IDLE_MAX = 256;
/** A chunk for the input of sessions. A session that waits keeps its whole chunk. */
const INPUT_CHUNK_BYTES = 16 * 1024;
const SCORE_MASK = 16_383;
const CREDIT_BYTES = 1024 * 1024;
/** The part of the timeout in which it may begin again. Later the sender might give up before it hears of that. */
const PROLONGED_SHARE_MIN = 0.2;
const PROLONGED_SHARE_MAX = 0.7;
const OK = Buffer.from("+OK\r\n");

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

export interface PeerLinkParts extends ReceiptParts {
  readonly host: SessionHost;
  readonly server: ServerContext;
  readonly outcomes: OutcomeSearch;
  readonly onInput: (() => void) | undefined;
  nextId(): number;
}

export class PeerLink {
  readonly #parts: PeerLinkParts;
  /** Sessions with units, by keyOf(). */
  readonly #busy = new Map<number, PeerSession>();
  /** Watches by client. */
  readonly #watching = new Map<number, PeerWatch>();
  readonly #idle: PeerSession[] = [];
  /** All sessions: those above, and those that run the EXEC of a watch. */
  readonly #sessions = new Set<PeerSession>();
  readonly #input = new ByteChunks(INPUT_CHUNK_BYTES, INPUT_CHUNK_BYTES);
  /** By the low bits of a client's key. A session takes over its client's, which decides its queue (base/scheduler.ts). */
  readonly #briefScores = new Uint8Array(SCORE_MASK + 1);
  readonly #waits: PeerWaits;
  readonly #unsubscribe: () => void;
  /** The sessions that stay with their clients until the current message ends. */
  readonly #reserved: PeerSession[] = [];
  /** The session that #take() has returned last, until a session runs. */
  #lastTaken: PeerSession | undefined = undefined;
  /** The clients of the current message with a unit whose user this node does not have yet. */
  readonly #aheadOfUsers = new Set<number>();
  #isClosed = false;
  /** Whether the link takes replies now. If not, onRoom() is called once it does. */
  hasRoom: () => boolean = () => true;
  /** Bytes of replies after which a client's further units are deferred (peer-session.ts). */
  creditBytes = CREDIT_BYTES;
  /** Longer replies leave in pieces, if the sender takes those. */
  wholeBytesMax = Number.POSITIVE_INFINITY;
  /** Returns the error that takes the place of a reply of that length, if the link cannot carry it. */
  refusalOfReply: (length: number) => Buffer | undefined = () => undefined;

  constructor(parts: PeerLinkParts) {
    this.#parts = parts;
    this.#waits = new PeerWaits(parts.server, parts.nextId);
    this.#unsubscribe = parts.server.cluster!.topology.onChange(() => this.#endVoidWatches());
  }

  /**
   * Executes the units of one message, whose bytes are borrowed. Each is settled when its reply may leave.
   *
   * Hot. A session runs as soon as another client's unit follows. Most are then free at once, so one session serves nearly all
   * clients, from the processor's cache (bench forward).
   */
  execute(units: readonly ForwardUnit[], isCrowded = false): void {
    const nowMs = this.#parts.server.clock.monotonicMs();
    let current: PeerSession | undefined;
    let key = 0;
    for (const unit of units) {
      if (current !== undefined && keyOf(unit) !== key) {
        this.#run(current, isCrowded);
        current = undefined;
      }
      const peer = this.#isClosed ? undefined : this.#admit(unit);
      if (peer === undefined || !this.#add(peer, unit, isCrowded, nowMs)) continue;
      if (current !== undefined && current !== peer) this.#run(current, isCrowded);
      current = peer;
      key = keyOf(unit);
    }
    if (current !== undefined) this.#run(current, isCrowded);
    this.#lastTaken = undefined;
    if (this.#aheadOfUsers.size > 0) this.#aheadOfUsers.clear();
    if (this.#reserved.length === 0) return;
    for (const peer of this.#reserved.splice(0)) this.#release(peer);
  }

  get receiptParts(): ReceiptParts {
    return this.#parts;
  }

  /** Answers a question of routing/once/outcome-messages.ts. */
  #answer(unit: ForwardUnit): void {
    const { outcomes } = this.#parts;
    const reply = (bytes: Buffer | undefined) =>
      unit.settle(bytes === undefined ? REFUSED : { kind: "reply", bytes });
    const bytes = unit.bytes[0]!.subarray(unit.start, unit.end);
    const epoch = decodeNumber(bytes);
    if (unit.kind === "floor" && epoch !== undefined) {
      const end = outcomes.endOf(epoch);
      reply(end === undefined ? undefined : encodeNumber(end));
      return;
    }
    if (unit.kind === "floor") {
      const { floor } = outcomes;
      reply(floor && encodeFloor(floor));
      return;
    }
    const question = decodeQuestion(bytes);
    if (question === undefined) reply(undefined);
    else outcomes.ask(question, (answer) => reply(answer && encodeAnswer(answer)));
  }

  /** Returns false if the unit has been settled instead. */
  #add(peer: PeerSession, unit: ForwardUnit, isCrowded: boolean, nowMs: number): boolean {
    if (isCrowded && peer.wouldHoldUp(unit)) {
      unit.settle(DEFERRED);
      return false;
    }
    const routing = peer.session.routing!;
    routing.peerWait = isTicket(unit.client) ? this.#waitOf(unit.client, peer.session) : undefined;
    routing.isNodeAsking = unit.client === NO_CLIENT;
    if (!routing.isNodeAsking) this.#parts.onInput?.();
    peer.add(unit, nowMs);
    return true;
  }

  /** A session that has turned a unit away stays its client's until the message ends: later units must be turned away, too. So does one that keeps replies for a receipt. */
  #run(peer: PeerSession, isCrowded: boolean): void {
    const wasReserved = peer.isReserved;
    this.#lastTaken = undefined;
    peer.isReserved = true;
    peer.run(this.#input, isCrowded);
    if (wasReserved) return;
    if (peer.isNeeded) this.#reserved.push(peer);
    else this.#release(peer);
  }

  #release(peer: PeerSession): void {
    peer.isReserved = false;
    if (peer.isIdle) this.#onIdle(peer);
  }

  /** Ends the sessions with a unit that arrived more than `waitMsMax` ago, and work that clients no longer wait for. */
  expire(waitMsMax: number, hasStalled = false): void {
    const nowMs = this.#parts.server.clock.monotonicMs();
    for (const peer of [...this.#sessions]) {
      const waitedShare = (nowMs - peer.waitsSinceMs) / waitMsMax;
      if (waitedShare > 1) peer.close();
      else this.#endUnwanted(peer);
      if (waitedShare > PROLONGED_SHARE_MIN && waitedShare < PROLONGED_SHARE_MAX)
        peer.prolongIfServed(nowMs, hasStalled);
    }
  }

  /** Called when the link takes replies again. */
  onRoom(): void {
    for (const { session } of [...this.#sessions])
      if (session.outbox.isBlocked || session.state === "output") session.onDrain();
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
    if (kind !== "unwait") return;
    const peer = this.#busy.get(client);
    if (peer === undefined) return;
    if (isTicket(client)) peer.isWaitOver = true;
    else peer.isClientGone = true;
    this.#endUnwanted(peer);
  }

  /** Ends a WAIT whose reply is wanted now, and a long script whose client has gone. */
  #endUnwanted(peer: PeerSession): void {
    if (peer.isWaitOver) peer.session.unblock?.("timeout");
    const long = this.#parts.server.scripts.longOf(peer.session);
    if (peer.isClientGone && long?.invocation !== undefined) peer.close();
  }

  #waitOf(ticket: number, session: Session): PeerWaitView {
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

  /** Returns true if the unit has no command, and needs no session. */
  #takeMessage(unit: ForwardUnit): boolean {
    const { kind } = unit;
    if (kind === "poll" || kind === "unwait") {
      this.#noteGone(unit);
      this.#waits[kind](unit);
    } else if (kind === "floor" || kind === "outcomes") this.#answer(unit);
    else return false;
    return true;
  }

  /** Returns the session that executes a unit, or undefined if the unit has been settled without one. */
  #admit(unit: ForwardUnit): PeerSession | undefined {
    if (this.#takeMessage(unit)) return undefined;
    const watch = this.#watching.size === 0 ? undefined : this.#watching.get(unit.client);
    if (watch?.peer?.isEnded === true) watch.peer = undefined;
    if (unit.kind === "unwatch") {
      if (watch?.peer === undefined) unit.settle({ kind: "reply", bytes: OK });
      return this.#releaseWatch(unit.client);
    }
    const { topology } = this.#parts.server.cluster!;
    const set = topology.value.ownerOf(unit.slot);
    const isOfOtherMode = unit.database !== undefined && !topology.isPlain;
    // If the sender knows a newer epoch than this node, it may also know a newer writer.
    if (set === undefined || unit.epoch > set.epoch || isOfOtherMode || this.#lacksUsersOf(unit)) {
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
      this.#lastTaken = undefined;
      peer.isWatching = true;
    }
    return peer;
  }

  /** Also true for the client's later units: those of another user must not overtake the refused one. */
  #lacksUsersOf({ user, client }: ForwardUnit): boolean {
    const ahead = this.#aheadOfUsers;
    const isAhead =
      user !== undefined && user.version > this.#parts.server.users.lease.usersVersion;
    if (isAhead && client !== NO_CLIENT) ahead.add(client);
    return isAhead || (ahead.size > 0 && ahead.has(client));
  }

  #take(unit: ForwardUnit): PeerSession {
    const key = keyOf(unit);
    let peer = this.#lastTaken?.key === key ? this.#lastTaken : this.#busy.get(key);
    if (peer === undefined || peer.isEnded) {
      do peer = this.#idle.pop() ?? this.#open();
      while (peer.isEnded);
      peer.key = key;
      peer.session.runner.briefScore = this.#briefScores[key & SCORE_MASK]!;
      this.#busy.set(key, peer);
    }
    this.#lastTaken = peer;
    return peer;
  }

  #open(): PeerSession {
    const { host, nextId } = this.#parts;
    const opened = new PeerSession(nextId(), host, this, (peer) => this.#onIdle(peer));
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
    if (peer.isWatching || peer.isReserved || this.#isClosed) return;
    if (this.#busy.get(peer.key) === peer) this.#busy.delete(peer.key);
    this.#briefScores[peer.key & SCORE_MASK] = peer.session.runner.briefScore;
    const isFree = peer.session.watchedKeys.size === 0;
    if (!isFree || peer.isEnded || this.#idle.length >= IDLE_MAX) {
      peer.close();
      return;
    }
    peer.renew();
    this.#idle.push(peer);
  }
}

/** The questions of a node have a session for each protocol. */
const keyOf = ({ client, protocol }: ForwardUnit): number => {
  return client === NO_CLIENT && protocol === 3 ? -1 : client;
};
