/**
 * Forwards commands over the peer port. All units of a turn for one node travel in one message, and reach that node's PeerLink
 * in one call.
 *
 *     Forwarding ─► PeerForwarding ─► Forwarder ══ link ══ ForwardServer ─► PeerForwarding ─► PeerLink of that link
 *        unit.settle ◄─────────────────────┘                   ▲ respond ◄──── unit.settle ◄──────┘
 *
 * - One call never puts a client's units into two messages. Otherwise a unit could be refused and a later one for the same
 *   slot executed. Units that do not fit the message are refused, and routing sends them again in order.
 * - A request or a reply has at most FORWARD_BYTES_MAX. A larger request is answered with an error and not sent. A larger
 *   reply is replaced by an error which says that the command has run.
 * - When a link ends, its PeerLink ends, and with it the watches and sessions of that node's clients.
 */

import type { Clock, Timer } from "../../base/clock.ts";
import { type MemoryAccount, SCARCE_BYTES_MAX } from "../../base/memory/memory-account.ts";
import { ObjectPool } from "../../base/memory/object-pool.ts";
import type { TopologyNode } from "../../cluster/topology.ts";
import {
  ENTRY_BYTES,
  FORWARD_BYTES_MAX,
  FORWARD_MESSAGE_BYTES_MAX,
  KIND_DEFERRED,
  KIND_NOT_RUN,
  KIND_REPLIED,
  KIND_UNKNOWN,
  KIND_UNWATCHED,
} from "../../cluster/transport/forward-codec.ts";
import {
  ForwardServer,
  type IncomingRequest,
  KIND_PUT,
} from "../../cluster/transport/forward-server.ts";
import {
  forwardHandlers,
  type PieceOptions,
  TransportForwarder,
} from "../../cluster/transport/forwarder.ts";
import type { Link, Transport } from "../../cluster/transport/transport.ts";
import { UserLinks } from "../../cluster/users/user-links.ts";
import {
  answerUnit,
  cutRequests,
  DEFERRED,
  type Forwarder,
  type ForwardOutcome,
  type ForwardUnit,
  lengthOfRequests,
  mayUse,
  REFUSED,
  UNKNOWN,
  UNWATCHED,
} from "../../routing/forward-unit.ts";
import { MeshPort } from "../../routing/pubsub/mesh-port.ts";
import { UnitHeader, unitLength, writeUnit } from "../../routing/unit-codec.ts";
import { type GatewayHandlers, withGatewayMessages } from "../gateways/gateway-links.ts";
import type { PeerLink } from "./peer-link.ts";

/** Longer than a slot's owner takes to answer when it has lost its quorum. */
const TIMEOUT_MS = 30_000;
/**
 * Forwarded units are checked this often within the timeout. One that still waits here two checks before its end is dropped, so
 * that it does not run after its sender has given it up.
 */
const CHECKS = 30;
/** A check that is so late follows a long step, in which it could not see the work that units waited for. */
const STALL_MS_MIN = 3000;
const PENDING_MAX = 64 * 1024;
/** A node that stops still answers other nodes' commands for this long. */
const DRAIN_MS_MAX = 2000;
/** Longer requests and replies pass in pieces. That costs a round trip. */
const WHOLE_BYTES_MAX = 128 * 1024;
/** The beginning of a cut request. It mostly has the length of the value, for which the owner then takes memory. */
const HEAD_BYTES = 1024;
const EMPTY = Buffer.alloc(0);
const NO_PARTS: readonly Buffer[] = [];

export interface PeerForwardingOptions {
  readonly transport: Transport;
  readonly clock: Clock;
  /** Undefined: requests and replies pass whole. */
  readonly account?: MemoryAccount | undefined;
  /** Gets the messages between gateways and nodes. */
  readonly gateways?: GatewayHandlers | undefined;
  /** In place of WHOLE_BYTES_MAX. */
  readonly wholeBytesMax?: number | undefined;
  readonly timeoutMs?: number;
  /** Most bytes of one request or reply, and of one message. Smaller in tests. */
  readonly unitBytesMax?: number;
  readonly messageBytesMax?: number;
  /** When units are deferred: see peer-session.ts and forward-server.ts. Smaller in tests. */
  readonly creditBytes?: number | undefined;
  readonly crowdedBytes?: number | undefined;
}

export class PeerForwarding implements Forwarder {
  readonly carriesReceipts = true;
  readonly meshPort: MeshPort;
  readonly userLinks = new UserLinks();
  readonly #forwarder: TransportForwarder<ForwardUnit>;
  readonly #unitBytesMax: number;
  readonly #messageBytesMax: number;
  readonly #creditBytes: number | undefined;
  readonly #wholeBytesMax: number;
  readonly #server: ForwardServer;
  readonly #links = new Map<Link, PeerLink>();
  #openLink: (() => PeerLink) | undefined = undefined;
  readonly #freeUnits = new ObjectPool<IncomingUnit>();
  #isAbandoned = false;
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  #checks: Timer | undefined = undefined;
  /** Number of units that are being executed here. */
  #executing = 0;
  #isDraining = false;
  #onQuiet: (() => void) | undefined = undefined;

  /** REQUIRES: a transport that has no links yet. */
  constructor(options: PeerForwardingOptions) {
    const { transport, clock, timeoutMs = TIMEOUT_MS } = options;
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#unitBytesMax = options.unitBytesMax ?? FORWARD_BYTES_MAX;
    this.#messageBytesMax = options.messageBytesMax ?? FORWARD_MESSAGE_BYTES_MAX;
    this.#creditBytes = options.creditBytes;
    this.#wholeBytesMax = options.wholeBytesMax ?? WHOLE_BYTES_MAX;
    this.#forwarder = new TransportForwarder<ForwardUnit>({
      transport,
      clock,
      timeoutMs,
      pendingMax: PENDING_MAX,
      write: writeUnit,
      pieces: options.account && pieceOptions(options.account, this.#wholeBytesMax),
      mayDefer: (unit) => unit.mayDefer === true,
      runs: {
        lengthOf: (unit) => (unit.kind === "run" ? unit.requests : 0),
        split: (unit) => unit.split!(),
      },
      settle(unit, kind, bytes, start, end) {
        if (kind === KIND_REPLIED) answerUnit(unit, bytes, start, end);
        else unit.settle(outcomeOf(kind));
      },
    });
    this.#server = new ForwardServer({
      transport,
      clock,
      takesPieces: options.account !== undefined,
      crowdedBytes: options.crowdedBytes,
      execute: (from, requests) => this.#execute(from, requests),
      onRoom: (from) => this.#links.get(from)?.onRoom(),
      onEnd: (from) => this.#end(from),
    });
    this.meshPort = new MeshPort(transport);
    const handlers = forwardHandlers(this.#forwarder, this.#server);
    const all = this.userLinks.around(this.meshPort.around(handlers));
    const { gateways } = options;
    transport.handle("forward", gateways ? withGatewayMessages(gateways, all) : all);
  }

  /** Begins to execute the commands that other nodes forward. Until then they are refused. */
  serve(openLink: () => PeerLink): void {
    this.#openLink = openLink;
    const intervalMs = this.#timeoutMs / CHECKS;
    let checkedMs = this.#clock.monotonicMs();
    this.#checks ??= this.#clock.every(intervalMs, () => {
      const nowMs = this.#clock.monotonicMs();
      const hasStalled = nowMs - checkedMs > intervalMs + STALL_MS_MIN;
      checkedMs = nowMs;
      for (const link of this.#links.values())
        link.expire(this.#timeoutMs - 2 * intervalMs, hasStalled);
    });
  }

  /** Refuses new units. Resolves when those under way have been answered, or after DRAIN_MS_MAX. */
  async drain(): Promise<void> {
    this.#isDraining = true;
    if (this.#executing === 0) return;
    await new Promise<void>((resolve) => {
      this.#onQuiet = resolve;
      this.#clock.after(DRAIN_MS_MAX, resolve);
    });
  }

  /** Ends all links' sessions: nothing is executed for other nodes any more. */
  stop(): void {
    this.#openLink = undefined;
    this.#checks?.cancel();
    this.#checks = undefined;
    for (const link of this.#links.values()) link.close();
    this.#links.clear();
  }

  forward(node: TopologyNode, units: readonly ForwardUnit[]): void {
    if (this.#isAbandoned) {
      for (const unit of units) unit.settle(REFUSED);
      return;
    }
    this.meshPort.flush();
    const link = this.#forwarder.linkTo(node.id);
    let bytes = 0;
    let isTooLarge = false;
    for (const unit of units) {
      if (!mayUse(link, unit)) {
        this.#forwardWatched(node, units, link);
        return;
      }
      const length = unitLength(unit);
      isTooLarge ||= length > this.#unitBytesMax;
      bytes += length + ENTRY_BYTES;
    }
    if (!isTooLarge && bytes <= this.#messageBytesMax) this.#forwarder.forward(node.id, units);
    else this.#forwardLarge(node.id, units);
  }

  /** Under a lower limit a run could be too large, though none of its commands is. */
  takesRuns(node: TopologyNode): boolean {
    return this.#unitBytesMax === FORWARD_BYTES_MAX && this.#forwarder.takesRuns(node.id);
  }

  recall(node: TopologyNode, isRecalled: (unit: ForwardUnit) => boolean): void {
    this.#forwarder.recall(node.id, isRecalled);
  }

  abandon(): void {
    this.#isAbandoned = true;
    this.#forwarder.abandon();
  }

  /** Forwards units of which some belong to watches of a link that has ended: these are settled as UNWATCHED. */
  #forwardWatched(
    node: TopologyNode,
    units: readonly ForwardUnit[],
    link: object | undefined,
  ): void {
    const others = units.filter((unit) => mayUse(link, unit));
    if (others.length > 0) this.forward(node, others);
    for (const unit of units) if (!mayUse(link, unit)) unit.settle(UNWATCHED);
  }

  /** Forwards units that do not fit one message in several ones. All units of a client go into the same message. */
  #forwardLarge(nodeId: string, units: readonly ForwardUnit[]): void {
    const byClient = new Map<number, { units: ForwardUnit[]; bytes: number; isFull: boolean }>();
    const settled: [ForwardUnit, ForwardOutcome][] = [];
    for (const unit of units) {
      const length = unitLength(unit);
      if (length > this.#unitBytesMax) {
        settled.push([unit, this.#tooLarge("command", length, "send it to the slot's owner")]);
        continue;
      }
      const client = byClient.get(unit.client) ?? { units: [], bytes: 0, isFull: false };
      byClient.set(unit.client, client);
      client.isFull ||= client.bytes + length + ENTRY_BYTES > this.#messageBytesMax;
      if (client.isFull) {
        settled.push([unit, REFUSED]);
        continue;
      }
      client.units.push(unit);
      client.bytes += length + ENTRY_BYTES;
    }
    let message: ForwardUnit[] = [];
    let bytes = 0;
    for (const client of byClient.values()) {
      if (bytes + client.bytes > this.#messageBytesMax) {
        this.#forwarder.forward(nodeId, message);
        message = [];
        bytes = 0;
      }
      message.push(...client.units);
      bytes += client.bytes;
    }
    if (message.length > 0) this.#forwarder.forward(nodeId, message);
    for (const [unit, outcome] of settled) unit.settle(outcome);
  }

  #tooLarge(what: string, bytes: number, advice: string): ForwardOutcome {
    return { kind: "reply", bytes: this.#tooLargeReply(what, bytes, advice) };
  }

  #tooLargeReply(what: string, bytes: number, advice: string): Buffer {
    return Buffer.from(
      `-ERR ${what} of ${bytes} bytes is too large to forward (at most ${this.#unitBytesMax} bytes): ${advice}\r\n`,
    );
  }

  #execute(from: Link, requests: readonly IncomingRequest[]): void {
    const units: IncomingUnit[] = [];
    const bytes = [requests[0]!.bytes];
    for (const request of requests) {
      const unit = this.#takeUnit();
      unit.request = request;
      unit.bytes = bytes;
      if (!unit.read(request.bytes, request.start, request.end)) {
        from.close("not a unit of work");
        return;
      }
      units.push(unit);
    }
    this.#executing += units.length;
    const link = this.#isDraining ? undefined : this.#linkOf(from);
    if (link !== undefined) link.execute(units, this.#server.isCrowded(from));
    else for (const unit of units) unit.settle(REFUSED);
  }

  #takeUnit(): IncomingUnit {
    return this.#freeUnits.take() ?? new IncomingUnit(this.#respond, this.#split);
  }

  /** The session has the requests already, so the units get only the fields that their replies need. */
  readonly #split: Split = (run) => {
    const units = run.request.split(run.requests).map((request) => {
      const unit = this.#takeUnit();
      unit.request = request;
      unit.kind = "command";
      unit.requests = 1;
      unit.slot = run.slot;
      return unit;
    });
    this.#executing += units.length;
    run.settlePut();
    return units;
  };

  #linkOf(from: Link): PeerLink | undefined {
    let link = this.#links.get(from);
    if (link !== undefined || this.#openLink === undefined) return link;
    link = this.#openLink();
    link.hasRoom = () => this.#server.hasRoom(from);
    link.creditBytes = this.#creditBytes ?? link.creditBytes;
    link.wholeBytesMax = this.#wholeBytesMax;
    link.refusalOfReply = (length) => this.#refusalOfReply(length);
    this.#links.set(from, link);
    return link;
  }

  #end(from: Link): void {
    this.#links.get(from)?.close();
    this.#links.delete(from);
  }

  #refusalOfReply(length: number): Buffer | undefined {
    if (length <= this.#unitBytesMax) return undefined;
    return this.#tooLargeReply(
      "the command has run, but its reply",
      length,
      "ask the slot's owner",
    );
  }

  readonly #respond: Respond = (unit, kind, bytes, start, end) => {
    const { request } = unit;
    const refusal = this.#refusalOfReply(end - start);
    if (refusal === undefined) request.respond(kind, bytes, start, end);
    else request.respond(kind, refusal);
    unit.bytes = NO_PARTS;
    this.#freeUnits.give(unit);
    this.#executing--;
    if (this.#executing === 0) this.#onQuiet?.();
  };
}

function pieceOptions(account: MemoryAccount, wholeBytesMax: number): PieceOptions<ForwardUnit> {
  const scarceBytesMax = Math.min(wholeBytesMax, SCARCE_BYTES_MAX);
  return {
    account,
    // Only the units of clients keep their bytes until they are settled.
    isLong: (unit) =>
      lengthOfRequests(unit) > (account.isScarce ? scarceBytesMax : wholeBytesMax) &&
      unit.answerLong !== undefined &&
      unit.kind !== "run",
    hasClientLeft: (unit) => unit.hasClientLeft === true,
    writeHead(unit, batch) {
      const [head, rest] = cutRequests(unit, Math.min(HEAD_BYTES, wholeBytesMax));
      writeUnit(unit, batch, { bytes: [head] });
      return rest;
    },
    answer(unit, bytes, holder) {
      if (unit.answerLong !== undefined) unit.answerLong(bytes, holder);
      else {
        account.give(holder, holder.heldBytes);
        unit.settle({ kind: "reply", bytes });
      }
    },
  };
}

type Respond = (
  unit: IncomingUnit,
  kind: number,
  bytes: Buffer,
  start: number,
  end: number,
) => void;

type Split = (run: IncomingUnit) => IncomingUnit[];

/** Hot: once settled, the object is used for a unit of a later message. */
class IncomingUnit extends UnitHeader implements ForwardUnit {
  request!: IncomingRequest;
  bytes = NO_PARTS;
  readonly #respond: Respond;
  readonly #split: Split;

  constructor(respond: Respond, split: Split) {
    super();
    this.#respond = respond;
    this.#split = split;
  }

  split(): IncomingUnit[] {
    return this.#split(this);
  }

  get end(): number {
    return this.request.end;
  }

  get watch(): undefined {
    return undefined;
  }

  get mayDefer(): boolean {
    return this.request.mayDefer;
  }

  get pieces(): IncomingRequest | undefined {
    return this.request.takesPieces ? this.request : undefined;
  }

  settlePut(): void {
    this.#respond(this, KIND_PUT, EMPTY, 0, 0);
  }

  settle(outcome: ForwardOutcome): void {
    if (outcome.kind === "reply") this.answer(outcome.bytes, 0, outcome.bytes.length);
    else this.#respond(this, KINDS[outcome.kind], EMPTY, 0, 0);
  }

  answer(bytes: Buffer, start: number, end: number): void {
    this.#respond(this, KIND_REPLIED, bytes, start, end);
  }
}

const KINDS = {
  refused: KIND_NOT_RUN,
  deferred: KIND_DEFERRED,
  unwatched: KIND_UNWATCHED,
  unknown: KIND_UNKNOWN,
};

function outcomeOf(kind: number): ForwardOutcome {
  if (kind === KIND_NOT_RUN) return REFUSED;
  if (kind === KIND_DEFERRED) return DEFERRED;
  return kind === KIND_UNWATCHED ? UNWATCHED : UNKNOWN;
}
