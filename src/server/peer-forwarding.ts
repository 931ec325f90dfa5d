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

import type { Clock, Timer } from "../base/clock.ts";
import type { TopologyNode } from "../cluster/topology.ts";
import {
  ENTRY_BYTES,
  FORWARD_BYTES_MAX,
  FORWARD_MESSAGE_BYTES_MAX,
  KIND_NOT_RUN,
  KIND_REPLIED,
  KIND_UNKNOWN,
  KIND_UNWATCHED,
} from "../cluster/transport/forward-codec.ts";
import { ForwardServer, type IncomingRequest } from "../cluster/transport/forward-server.ts";
import { forwardHandlers, TransportForwarder } from "../cluster/transport/forwarder.ts";
import type { Link, Transport } from "../cluster/transport/transport.ts";
import {
  type Forwarder,
  type ForwardOutcome,
  type ForwardUnit,
  mayUse,
  REFUSED,
  UNKNOWN,
  UNWATCHED,
} from "../routing/forward-unit.ts";
import { MeshPort } from "../routing/pubsub/mesh-port.ts";
import { readUnit, unitLength, writeUnit } from "../routing/unit-codec.ts";
import type { PeerLink } from "./peer-link.ts";

/** Longer than a slot's owner takes to answer when it has lost its quorum. */
const TIMEOUT_MS = 30_000;
/**
 * Forwarded units are checked this often within the timeout. One that still waits here two checks before its end is dropped, so
 * that it does not run after its sender has given it up.
 */
const CHECKS = 30;
const PENDING_MAX = 64 * 1024;
/** A node that stops still answers other nodes' commands for this long. */
const DRAIN_MS_MAX = 2000;
const EMPTY = Buffer.alloc(0);

export interface PeerForwardingOptions {
  readonly transport: Transport;
  readonly clock: Clock;
  readonly timeoutMs?: number;
  /** Most bytes of one request or reply, and of one message. Smaller in tests. */
  readonly unitBytesMax?: number;
  readonly messageBytesMax?: number;
}

export class PeerForwarding implements Forwarder {
  readonly meshPort: MeshPort;
  readonly #forwarder: TransportForwarder<ForwardUnit>;
  readonly #unitBytesMax: number;
  readonly #messageBytesMax: number;
  readonly #server: ForwardServer;
  readonly #links = new Map<Link, PeerLink>();
  #openLink: (() => PeerLink) | undefined = undefined;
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
    this.#forwarder = new TransportForwarder<ForwardUnit>({
      transport,
      clock,
      timeoutMs,
      pendingMax: PENDING_MAX,
      write: writeUnit,
      settle: (unit, kind, reply) => unit.settle(outcomeOf(kind, reply)),
    });
    this.#server = new ForwardServer({
      transport,
      clock,
      execute: (from, requests) => this.#execute(from, requests),
      onRoom: (from) => this.#links.get(from)?.onRoom(),
      onEnd: (from) => this.#end(from),
    });
    this.meshPort = new MeshPort(transport);
    const handlers = forwardHandlers(this.#forwarder, this.#server);
    transport.handle("forward", this.meshPort.around(handlers));
  }

  /** Begins to execute the commands that other nodes forward. Until then they are refused. */
  serve(openLink: () => PeerLink): void {
    this.#openLink = openLink;
    const intervalMs = this.#timeoutMs / CHECKS;
    this.#checks ??= this.#clock.every(intervalMs, () => {
      for (const link of this.#links.values()) link.expire(this.#timeoutMs - 2 * intervalMs);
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
    const text = `-ERR ${what} of ${bytes} bytes is too large to forward (at most ${this.#unitBytesMax} bytes): ${advice}\r\n`;
    return { kind: "reply", bytes: Buffer.from(text) };
  }

  #execute(from: Link, requests: readonly IncomingRequest[]): void {
    const units: IncomingUnit[] = [];
    const respond = (request: IncomingRequest, outcome: ForwardOutcome): void => {
      this.#respond(request, outcome);
      this.#executing--;
      if (this.#executing === 0) this.#onQuiet?.();
    };
    for (const request of requests) {
      const unit = readUnit(request.bytes, request.start, request.end);
      if (unit === undefined) {
        from.close("not a unit of work");
        return;
      }
      units.push(new IncomingUnit(unit, (outcome) => respond(request, outcome)));
    }
    this.#executing += units.length;
    const link = this.#isDraining ? undefined : this.#linkOf(from);
    if (link !== undefined) link.execute(units);
    else for (const unit of units) unit.settle(REFUSED);
  }

  #linkOf(from: Link): PeerLink | undefined {
    let link = this.#links.get(from);
    if (link !== undefined || this.#openLink === undefined) return link;
    link = this.#openLink();
    link.hasRoom = () => this.#server.hasRoom(from);
    this.#links.set(from, link);
    return link;
  }

  #end(from: Link): void {
    this.#links.get(from)?.close();
    this.#links.delete(from);
  }

  #respond(request: IncomingRequest, outcome: ForwardOutcome): void {
    switch (outcome.kind) {
      case "reply": {
        const { length } = outcome.bytes;
        if (length <= this.#unitBytesMax) request.respond(KIND_REPLIED, outcome.bytes);
        else
          this.#respond(
            request,
            this.#tooLarge("the command has run, but its reply", length, "ask the slot's owner"),
          );
        break;
      }
      case "refused":
        request.respond(KIND_NOT_RUN, EMPTY);
        break;
      case "unwatched":
        request.respond(KIND_UNWATCHED, EMPTY);
        break;
      case "unknown":
        request.respond(KIND_UNKNOWN, EMPTY);
        break;
    }
  }
}

class IncomingUnit implements ForwardUnit {
  readonly client: number;
  readonly slot: number;
  readonly database: number | undefined;
  readonly epoch: number;
  readonly kind: ForwardUnit["kind"];
  readonly isWatched: boolean;
  readonly watch = undefined;
  readonly protocol: 2 | 3;
  readonly bytes: readonly Buffer[];
  readonly requests: number;
  readonly #onSettled: (outcome: ForwardOutcome) => void;

  constructor(
    unit: Omit<ForwardUnit, "settle" | "watch">,
    onSettled: (outcome: ForwardOutcome) => void,
  ) {
    this.client = unit.client;
    this.slot = unit.slot;
    this.database = unit.database;
    this.epoch = unit.epoch;
    this.kind = unit.kind;
    this.isWatched = unit.isWatched;
    this.protocol = unit.protocol;
    this.bytes = unit.bytes;
    this.requests = unit.requests;
    this.#onSettled = onSettled;
  }

  settle(outcome: ForwardOutcome): void {
    this.#onSettled(outcome);
  }
}

function outcomeOf(kind: number, reply: Buffer): ForwardOutcome {
  if (kind === KIND_REPLIED) return { kind: "reply", bytes: reply };
  if (kind === KIND_NOT_RUN) return REFUSED;
  return kind === KIND_UNWATCHED ? UNWATCHED : UNKNOWN;
}
