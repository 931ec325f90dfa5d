/**
 * Sends clients' requests to the node that owns their slot and brings back the replies.
 *
 *     forward(node, requests) ─► one message ─► the outgoing link ─► ForwardServer there: all of it, in order
 *     settle(request, kind) ◄── by message and index ◄────────────── replies, in any order ◄┘
 *
 * Each request is settled exactly once, by a kind of forward-codec.ts:
 *
 *   replied     what the owner answered
 *   not run     it certainly has not run and will not: there was no link, it was still in this process when the link
 *               ended or its time did, or the owner says so. It may be sent again.
 *   unwatched   the same, because what its client watches is not watched there any more
 *   deferred    the same, because the owner wants it later
 *   unknown     it may have run or may run yet: the link ended, or the time did. Only the owner's log can tell.
 *
 * While the link's queue is full, or many requests are under way, messages wait here, in order.
 *
 * Requests for one node begin in the order of the calls as long as the link lasts; replies are told in the order in
 * which they come.
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { MemoryAccount, MemoryHolder } from "../../base/memory/memory-account.ts";
import {
  CHANNEL_REPLIES,
  CHANNEL_REQUESTS,
  EntryReader,
  FORWARD_BYTES_MAX,
  ForwardBatch,
  GREETS_WITH_RUNS,
  IS_CUT,
  IS_SCARCE,
  KIND_MAY_DEFER,
  KIND_NOT_RUN,
  KIND_UNKNOWN,
  RUN_REQUESTS_MAX,
  TAKES_PIECES,
} from "./forward-codec.ts";
import {
  ArrivingReply,
  CHANNEL_PIECES,
  type EntryName,
  GREETING_MESSAGE,
  LeavingRequest,
  PIECE_BYTES,
  PIECE_ENOUGH,
  PIECE_OFFER,
  PIECE_WAITS,
  PIECE_WANT,
  PieceSender,
} from "./forward-pieces.ts";
import type { ForwardServer } from "./forward-server.ts";
import type { IncomingMessage, Link, LinkHandlers, Transport } from "./transport.ts";

export interface ForwarderOptions<T> {
  readonly transport: Pick<Transport, "flush">;
  readonly clock: Clock;
  /** From forward() to the outcome. */
  readonly timeoutMs: number;
  /** Requests without an outcome, per node, above which messages wait. */
  readonly pendingMax: number;
  /** Appends the request's bytes. At most FORWARD_BYTES_MAX, and of one message FORWARD_MESSAGE_BYTES_MAX. */
  write(request: T, batch: ForwardBatch): void;
  mayDefer(request: T): boolean;
  /** Undefined: no request is a run. */
  readonly runs?: RunSplitter<T>;
  /** The reply bytes[start, end) is borrowed; it is empty unless the kind is "replied". */
  settle(request: T, kind: number, bytes: Buffer, start: number, end: number): void;
  /** Undefined: requests and replies pass whole. */
  readonly pieces?: PieceOptions<T> | undefined;
}

export interface RunSplitter<T> {
  /** Returns the number of requests of a run; 0 for a single request. */
  lengthOf(request: T): number;
  /** Returns the requests, which are settled in place of the run. */
  split(run: T): readonly T[];
}

export interface PieceOptions<T> {
  readonly account: MemoryAccount;
  isLong(request: T): boolean;
  hasClientLeft(request: T): boolean;
  /** Appends the beginning of a long request, and returns its other bytes. They stay until it is settled. */
  writeHead(request: T, batch: ForwardBatch): readonly Buffer[];
  /** Takes the place of settle(). The callee owns the reply, and gives back the bytes of `holder`. */
  answer(request: T, reply: Buffer, holder: MemoryHolder): void;
}

/** The requests of one message; undefined where one has been settled, and for those within a run. */
interface Sent<T> {
  readonly requests: (T | undefined)[];
  deadlineMs: number;
  /** By index; undefined until a request or a reply passes in pieces. */
  transfers?: Map<number, LeavingRequest | ArrivingReply>;
  /** Of those that have no outcome. */
  open: number;
  /** As the link counts messages; 0: it waits. */
  message: number;
}

/** What goes over one outgoing link. */
interface Lane<T> {
  readonly link: Link;
  readonly batch: ForwardBatch;
  /** By number, in the order of the calls. */
  readonly sent: Map<number, Sent<T>>;
  readonly waiting: Sent<T>[];
  /** Requests in `sent` without an outcome. */
  pending: number;
  lastNumber: number;
  /** Undefined until the owner has said that it takes pieces. */
  pieces: PieceSender | undefined;
  takesRuns: boolean;
}

const NUMBER_MAX = 2 ** 32 - 1;
const NONE = Buffer.alloc(0);

export class TransportForwarder<T> {
  readonly #options: ForwarderOptions<T>;
  readonly #lanes = new Map<string, Lane<T>>();
  #timer: Timer | undefined;

  constructor(options: ForwarderOptions<T>) {
    this.#options = options;
  }

  /** Sends `requests` in one message, at the latest when there is room. Some may be settled before it returns. */
  forward(node: string, requests: readonly T[]): void {
    const lane = this.#lanes.get(node);
    const { clock, timeoutMs, transport } = this.#options;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    const sent = {
      requests: this.#byIndex(requests),
      deadlineMs,
      open: requests.length,
      message: 0,
    };
    const hasRuns = sent.requests.length > requests.length;
    if (lane === undefined || !lane.link.isUp || (hasRuns && !lane.takesRuns)) {
      this.#settleAll(sent, KIND_NOT_RUN);
      return;
    }
    lane.waiting.push(sent);
    this.#sendWaiting(lane);
    // The end of the turn is now: its requests have been gathered.
    transport.flush();
    this.#timer ??= clock.after(timeoutMs, this.#expire);
  }

  #byIndex(requests: readonly T[]): (T | undefined)[] {
    const { runs } = this.#options;
    const indexed: (T | undefined)[] = [];
    for (const request of requests) {
      indexed.push(request);
      for (let left = runs?.lengthOf(request) ?? 0; left > 0; left--) indexed.push(undefined);
    }
    return indexed;
  }

  /** Returns undefined if the request has been settled. Splits the run that it is part of. */
  #requestAt(lane: Lane<T>, sent: Sent<T>, index: number): T | undefined {
    const { requests } = sent;
    const { runs } = this.#options;
    let at = index;
    while (requests[at] === undefined && at > Math.max(0, index - RUN_REQUESTS_MAX)) at--;
    const found = requests[at];
    if (at === index) return found;
    if (found === undefined || runs === undefined || at + runs.lengthOf(found) < index)
      return undefined;
    const parts = runs.split(found);
    requests[at] = undefined;
    for (const part of parts) requests[++at] = part;
    sent.open += parts.length - 1;
    lane.pending += parts.length - 1;
    return requests[index];
  }

  takesRuns(node: string): boolean {
    return this.#lanes.get(node)?.takesRuns === true;
  }

  /** The link that requests for a node go over now. */
  linkTo(node: string): Link | undefined {
    return this.#lanes.get(node)?.link;
  }

  /** Returns true while requests for the link have no outcome. */
  isAwaited(link: Link): boolean {
    const lane = this.#lanes.get(link.peer);
    return lane?.link === link && lane.pending + lane.waiting.length > 0;
  }

  /** Ends the time of the node's messages that have only such requests open, unless some pass in pieces. */
  recall(node: string, isRecalled: (request: T) => boolean): void {
    const lane = this.#lanes.get(node);
    if (lane === undefined) return;
    for (const sent of [...lane.sent.values(), ...lane.waiting]) {
      const areAll = sent.requests.every((request) => request === undefined || isRecalled(request));
      if (areAll && !sent.transfers?.size) sent.deadlineMs = Number.NEGATIVE_INFINITY;
    }
    this.#timer?.cancel();
    this.#expire();
  }

  /** Nobody waits for outcomes any more: all are as if their time were over. */
  abandon(): void {
    for (const lane of this.#lanes.values()) this.#end(lane, (sent) => sent.message > 0);
  }

  onMessage(message: IncomingMessage): void {
    const lane = this.#lanes.get(message.link.peer);
    if (lane?.link !== message.link) return;
    const reader = new EntryReader(message.parts);
    if (message.channel === CHANNEL_REPLIES) this.#onReplies(lane, reader);
    else if (message.channel !== CHANNEL_PIECES || lane.pieces === undefined)
      reader.isMalformed = true;
    else while (reader.next()) reader.isMalformed = !this.#onPiece(lane, reader);
    if (reader.isMalformed) message.link.close("not a batch of replies");
    else this.#sendWaiting(lane);
  }

  #onReplies(lane: Lane<T>, reader: EntryReader): void {
    let number = -1;
    let sent: Sent<T> | undefined;
    while (reader.next()) {
      if (reader.message !== number) sent = lane.sent.get(reader.message);
      number = reader.message;
      if (number === GREETING_MESSAGE && this.#options.pieces !== undefined) {
        lane.pieces ??= new PieceSender(lane.link, this.#options.clock);
        lane.takesRuns = reader.index === GREETS_WITH_RUNS;
      }
      const request = sent && this.#requestAt(lane, sent, reader.index);
      // Its time is over.
      if (sent === undefined || request === undefined) continue;
      sent.transfers?.get(reader.index)?.end();
      this.#remove(lane, sent, reader);
      this.#options.settle(request, reader.kind, reader.bytes, reader.start, reader.end);
    }
  }

  #remove(lane: Lane<T>, sent: Sent<T>, { message, index }: EntryReader): void {
    sent.requests[index] = undefined;
    sent.transfers?.delete(index);
    lane.pending--;
    if (--sent.open === 0) lane.sent.delete(message);
  }

  /** Returns false if the entry is out of place. */
  #onPiece(lane: Lane<T>, reader: EntryReader): boolean {
    const { clock, timeoutMs, pieces } = this.#options;
    const { message, index, kind, number } = reader;
    const sent = lane.sent.get(message);
    const request = sent && this.#requestAt(lane, sent, index);
    const want = () => lane.pieces!.tell({ message, index }, PIECE_WANT, number);
    if (kind === PIECE_WAITS) {
      if (request === undefined || pieces!.hasClientLeft(request))
        lane.pieces!.tell(reader, PIECE_ENOUGH);
      // Also without a request: a reply may have overtaken this notice and split its run, whose other requests still wait.
      if (sent !== undefined) sent.deadlineMs = clock.monotonicMs() + timeoutMs;
      return true;
    }
    if (sent === undefined || request === undefined) {
      if (kind === PIECE_OFFER) want();
      return true;
    }
    const transfer = sent.transfers?.get(index);
    if (kind === PIECE_WANT && transfer instanceof LeavingRequest) {
      transfer.onWanted(number);
    } else if (kind === PIECE_OFFER && number > 0 && number <= FORWARD_BYTES_MAX) {
      transfer?.end();
      sent.transfers ??= new Map();
      sent.transfers.set(index, new ArrivingReply(pieces!.account, number, want));
    } else if (kind === PIECE_BYTES && transfer instanceof ArrivingReply && transfer.add(reader)) {
      if (!transfer.isComplete) return true;
      this.#remove(lane, sent, reader);
      pieces!.answer(request, transfer.bytes!, transfer);
    } else return false;
    return true;
  }

  onUp(link: Link): void {
    const batch = new ForwardBatch();
    this.#lanes.set(link.peer, {
      ...{ link, batch, sent: new Map(), waiting: [], pending: 0, lastNumber: 0 },
      pieces: undefined,
      takesRuns: false,
    });
  }

  onDown(link: Link): void {
    const lane = this.#lanes.get(link.peer);
    if (lane?.link !== link) return;
    this.#lanes.delete(link.peer);
    const started = link.startedCount;
    this.#end(lane, ({ message }) => message > 0 && message <= started);
  }

  onDrain(link: Link): void {
    const lane = this.#lanes.get(link.peer);
    if (lane?.link !== link) return;
    lane.pieces?.sendSoon();
    this.#sendWaiting(lane);
  }

  #sendWaiting(lane: Lane<T>): void {
    const { link, waiting } = lane;
    while (waiting.length > 0 && link.canSend && lane.pending < this.#options.pendingMax) {
      if (!this.#send(lane, waiting[0]!)) return;
      waiting.shift();
    }
    // Only who was refused is told of room.
    if (waiting.length > 0 && !link.canSend) link.send(CHANNEL_REQUESTS, [NONE]);
  }

  #send(lane: Lane<T>, sent: Sent<T>): boolean {
    const { batch, link } = lane;
    const { requests } = sent;
    const number = (lane.lastNumber % NUMBER_MAX) + 1;
    const pieces = lane.pieces && this.#options.pieces;
    const flags =
      pieces === undefined ? 0 : TAKES_PIECES | (pieces.account.isScarce ? IS_SCARCE : 0);
    for (let index = 0; index < requests.length; index++) {
      const request = requests[index];
      if (request === undefined) continue;
      const kind = this.#options.mayDefer(request) ? KIND_MAY_DEFER : 0;
      const isCut = pieces?.isLong(request) === true;
      batch.begin(number, index, kind | flags | (isCut ? IS_CUT : 0));
      if (isCut) this.#writeCut(lane, sent, { message: number, index });
      else this.#options.write(request, batch);
      batch.end();
    }
    const bytes = batch.take();
    // Before send(): it may end the link.
    sent.message = link.sentCount + 1;
    lane.sent.set(number, sent);
    lane.pending += sent.open;
    lane.lastNumber = number;
    if (link.send(CHANNEL_REQUESTS, [bytes], () => batch.giveBack(bytes))) return true;
    batch.giveBack(bytes);
    lane.sent.delete(number);
    lane.pending -= sent.open;
    sent.message = 0;
    return false;
  }

  #writeCut({ batch, pieces }: Lane<T>, sent: Sent<T>, name: EntryName): void {
    const rest = this.#options.pieces!.writeHead(sent.requests[name.index]!, batch);
    batch.appendNumber(rest.reduce((sum, part) => sum + part.length, 0));
    sent.transfers ??= new Map();
    sent.transfers.set(name.index, new LeavingRequest(pieces!, name, rest));
  }

  readonly #expire = (): void => {
    const { clock } = this.#options;
    const nowMs = clock.monotonicMs();
    let nextMs = Number.POSITIVE_INFINITY;
    for (const lane of this.#lanes.values()) {
      for (const [number, sent] of lane.sent) {
        if (sent.deadlineMs > nowMs) {
          nextMs = Math.min(nextMs, sent.deadlineMs);
          continue;
        }
        lane.sent.delete(number);
        lane.pending -= sent.open;
        this.#settleAll(sent, KIND_UNKNOWN);
      }
      for (const sent of lane.waiting.filter(({ deadlineMs }) => deadlineMs <= nowMs)) {
        const at = lane.waiting.indexOf(sent);
        if (at >= 0) this.#settleAll(lane.waiting.splice(at, 1)[0]!, KIND_NOT_RUN);
      }
      if (lane.waiting.length > 0) nextMs = Math.min(nextMs, lane.waiting[0]!.deadlineMs);
      this.#sendWaiting(lane);
    }
    const isMore = nextMs < Number.POSITIVE_INFINITY;
    this.#timer = isMore ? clock.after(nextMs - nowMs, this.#expire) : undefined;
  };

  #end(lane: Lane<T>, mayHaveRun: (sent: Sent<T>) => boolean): void {
    const all = [...lane.sent.values(), ...lane.waiting];
    lane.sent.clear();
    lane.waiting.length = 0;
    lane.pending = 0;
    for (const sent of all) this.#settleAll(sent, mayHaveRun(sent) ? KIND_UNKNOWN : KIND_NOT_RUN);
  }

  #settleAll(sent: Sent<T>, kind: number): void {
    for (const [index, request] of sent.requests.splice(0).entries()) {
      const transfer = sent.transfers?.get(index);
      const isCutOff = transfer instanceof LeavingRequest && transfer.isIncomplete;
      transfer?.end();
      if (request !== undefined)
        this.#options.settle(request, isCutOff ? KIND_NOT_RUN : kind, NONE, 0, 0);
    }
  }
}

/** Both sides of forwarding share the purpose: replies come on outgoing links, requests on incoming ones. */
export function forwardHandlers<T>(
  forwarder: TransportForwarder<T>,
  server: ForwardServer,
): LinkHandlers {
  const sideOf = (link: Link) => (link.isOutgoing ? forwarder : server);
  return {
    onMessage: (message) => sideOf(message.link).onMessage(message),
    onUp: (link) => sideOf(link).onUp(link),
    onDown: (link) => sideOf(link).onDown(link),
    onDrain: (link) => sideOf(link).onDrain(link),
    isAwaited: (link) => forwarder.isAwaited(link),
  };
}
