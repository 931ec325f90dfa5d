/**
 * A session without a socket, which runs the units of one client of another node (peer-link.ts).
 *
 *     add(unit) … run() ──► Session ──► write() ──► the ends of the replies ──► a unit is settled with its last reply
 *
 * The client has a credit of reply bytes. Once it is used up, the dispatcher defers all further requests, until every unit is
 * settled. So the other node gets little more than the credit for one message, and the deferred units are the client's last.
 *
 * The rest of a cut request is asked for as the session takes input. The client's later units wait for it.
 *
 * A unit runs with the database, protocol, name and user that it carries. If these differ from those of the unit before, it is given
 * to the session once that one has run. It does not wait for the reply, so both can be in one frame.
 *
 * Hot: requests and replies are ranges of shared buffers.
 */

import { equalBytes } from "../../base/bytes/bytes.ts";
import type { ByteChunks } from "../../base/memory/byte-chunks.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { forgetSettings } from "../../commands/connection/connection.ts";
import { NO_USER, SYSTEM_USER } from "../../execution/access/user.ts";
import { DEFERRED_REPLY } from "../../execution/router.ts";
import { ClientRouting } from "../../routing/client-routing.ts";
import {
  answerUnit,
  copyRequests,
  DEFERRED,
  type ForwardOutcome,
  type ForwardUnit,
  lengthOfRequests,
  REFUSED,
  UNKNOWN,
  type UnitPieces,
} from "../../routing/forward-unit.ts";
import { Session } from "../session/session.ts";
import { SCARCE_READ_BYTES } from "../session/session-memory.ts";
import type { SessionHost } from "../session/session-state.ts";
import { type PeerReplies, PeerSocket, type ReplyLink } from "./peer-socket.ts";
import { type ReceiptParts, SessionReceipts } from "./session-receipts.ts";

/** Settled units are removed from the queue in groups of this size, unless it has run empty before. */
const TRIM_UNITS = 1024;
/** Bytes of a cut request that are asked for beyond the argument that is arriving, unless memory is scarce. */
const AHEAD_BYTES = 256 * 1024;
/** The credit while the sender is short of memory: about what the socket of a client takes that does not read. */
const SCARCE_CREDIT_BYTES = 64 * 1024;
const MOVED = Buffer.from("-MOVED ");
const MINUS = 0x2d;
const BLOB_ERROR = DEFERRED_REPLY[0];

/** What a unit carries of its client's connection. */
type Sender = Pick<
  ForwardUnit,
  "database" | "protocol" | "user" | "address" | "clientName" | "isOnTls" | "isNoTouch"
>;

/** A whole unit, or the beginning of a cut request. */
interface LaterInput {
  readonly bytes: Buffer;
  readonly cut: UnitPieces | undefined;
  /** Undefined if it is that of the unit before. */
  readonly sender: Sender | undefined;
}

export class PeerSession implements PeerReplies {
  readonly session: Session;
  readonly #routing = new ClientRouting("peer");
  readonly #onIdle: (peer: PeerSession) => void;
  readonly #socket: PeerSocket;
  readonly #receipts: SessionReceipts;
  readonly #creditBytesMax: number;
  #creditBytes = 0;
  /** The cut request that is arriving. */
  #cut: UnitPieces | undefined = undefined;
  /** The input that waits for that request, or for a change of the sender. */
  readonly #later: LaterInput[] = [];
  #hasUnrunCut = false;
  /** The unrun units whose sender differs from that of the unit before. */
  readonly #changes = new Map<ForwardUnit, Sender>();
  /** Whether a piece has come since the timeout last began again. */
  #hasMoved = false;
  readonly #ownAddress: string;
  /** The units that are not settled are [#head, #tail). Those from #unrun on have not been given to the session. */
  readonly #units: (ForwardUnit | undefined)[] = [];
  readonly #arrivedMs: number[] = [];
  #head = 0;
  #unrun = 0;
  #tail = 0;
  #unrunBytes = 0;
  /** The number of replies that the oldest unit has had, and its outcome if one of them has decided it. */
  #replies = 0;
  #outcome: ForwardOutcome | undefined = undefined;
  /** Bytes of replies since the session was idle. The dispatcher sees short ones earlier, but not the pieces of long ones. */
  #replyBytes = 0;
  /** Whether the first unit since then may be deferred. */
  #mayDefer = false;
  #hasTransacted = false;
  /** The sender of the newest unit. */
  #database = 0;
  #protocol = 2;
  #userName: string | undefined = undefined;
  #clientName = "";
  #isNoTouch = false;
  /** Whether a unit has been refused or deferred since the session was idle. */
  hasTurnedAway = false;
  /** Whether the current message may have further units of the client. The session then forgets nothing when it is idle. */
  isReserved = false;
  isWatching = false;
  isEnded = false;
  /** The other node has reported that the client's connection has ended. */
  isClientGone = false;
  /** The other node has asked for the reply to the client's WAIT. */
  isWaitOver = false;
  /** Its key in PeerLink's map of busy sessions. */
  key = 0;

  constructor(
    id: number,
    host: SessionHost,
    link: ReplyLink & { readonly creditBytes: number; readonly receiptParts: ReceiptParts },
    onIdle: (peer: PeerSession) => void,
  ) {
    this.#creditBytesMax = link.creditBytes;
    this.#socket = new PeerSocket(this, link);
    this.#onIdle = onIdle;
    this.session = new Session(id, this.#socket, host, NO_USER);
    this.#ownAddress = this.session.address;
    this.#receipts = new SessionReceipts(this.session, link.receiptParts);
    this.#routing.receipts = this.#receipts;
    this.session.routing = this.#routing;
    this.session.work.kind = "peer";
    this.session.work.isAway = () => this.#socket.isAwaitingSender;
  }

  get isIdle(): boolean {
    return this.#head === this.#tail;
  }

  /** Whether the client's further units of the current message have to run in this session. */
  get isNeeded(): boolean {
    return this.hasTurnedAway || this.#receipts.keepsReplies;
  }

  /** When the oldest unit that is not settled arrived; infinite without one. */
  get waitsSinceMs(): number {
    return this.isIdle ? Number.POSITIVE_INFINITY : this.#arrivedMs[this.#head]!;
  }

  /** Returns true if the unit would wait for an earlier one, and may be deferred instead. */
  wouldHoldUp(unit: ForwardUnit): boolean {
    return this.session.isParked && !this.isWatching && unit.mayDefer === true;
  }

  /** The unit's bytes have to stay until run(). */
  add(unit: ForwardUnit, arrivedMs: number): void {
    if (this.#routing.refusedSlots.size > 0 && !this.isReserved) this.#forgetRefusal(unit.slot);
    if (this.isIdle) {
      this.#noteSender(unit);
      this.#actAs(unit);
    } else if (unit.kind !== "unwatch" && this.#noteSender(unit)) {
      const { database, protocol, user, address, clientName, isOnTls, isNoTouch } = unit;
      const sender = { database, protocol, user, address, clientName };
      this.#changes.set(unit, {
        ...sender,
        isOnTls: isOnTls === true,
        isNoTouch: isNoTouch === true,
      });
    }
    if (this.isIdle && !this.isReserved) {
      this.#mayDefer = unit.mayDefer === true;
      this.#routing.isDeferring = this.hasTurnedAway = false;
      this.#replyBytes = 0;
      this.#receipts.reset();
      const isScarce = unit.pieces?.isSenderScarce === true;
      this.#creditBytes = isScarce
        ? Math.min(SCARCE_CREDIT_BYTES, this.#creditBytesMax)
        : this.#creditBytesMax;
      this.#routing.creditEnd = Number.POSITIVE_INFINITY;
    }
    // The credit begins with the first unit that may be deferred, which may follow a WATCH.
    if (unit.mayDefer === true && this.#routing.creditEnd === Number.POSITIVE_INFINITY)
      this.#routing.creditEnd = this.session.outbox.position + this.#creditBytes;
    this.#receipts.add(unit);
    this.#hasTransacted ||= unit.kind === "transaction";
    this.#arrivedMs[this.#tail] = arrivedMs;
    this.#units[this.#tail++] = unit;
    this.#hasUnrunCut ||= (unit.pieces?.missingBytes ?? 0) > 0;
    this.#unrunBytes += lengthOfRequests(unit);
  }

  /** Returns true if the unit's sender differs from that of the unit before. */
  #noteSender({
    database = 0,
    protocol,
    user,
    clientName = "",
    isNoTouch = false,
  }: Sender): boolean {
    const isSame =
      database === this.#database &&
      protocol === this.#protocol &&
      user?.name === this.#userName &&
      clientName === this.#clientName &&
      isNoTouch === this.#isNoTouch;
    if (isSame) return false;
    this.#database = database;
    this.#protocol = protocol;
    this.#userName = user?.name;
    this.#clientName = clientName;
    this.#isNoTouch = isNoTouch;
    return true;
  }

  /** The rights are those that the user has at this node, which follows their changes as for its own clients. */
  #actAs({ database, protocol, user, address, clientName, isOnTls, isNoTouch }: Sender): void {
    const { session } = this;
    session.database = database ?? 0;
    session.reply.protocol = protocol;
    session.isOnTls = isOnTls === true;
    session.isNoTouch = isNoTouch === true;
    session.address = address ?? user?.address ?? this.#ownAddress;
    session.name = clientName ?? "";
    session.user =
      user === undefined ? SYSTEM_USER : (session.context.server.users.named(user.name) ?? NO_USER);
  }

  /** The sender has no other message with units of this client and slot under way. So all refused ones are settled. */
  #forgetRefusal(slot: number): void {
    const { refusedSlots } = this.#routing;
    if (refusedSlots.has(slot) && !this.#units.some((each) => each?.slot === slot))
      refusedSlots.delete(slot);
  }

  /** Prepares the session for another client: resets the settings that a transaction's commands may have changed. */
  renew(): void {
    this.isClientGone = this.isWaitOver = false;
    this.#receipts.reset();
    if (!this.#hasTransacted) return;
    this.#hasTransacted = false;
    forgetSettings(this.session.context.server, this.session);
    this.session.libraryName = this.session.libraryVersion = "";
  }

  /** Runs the units that have been added. Their requests are copied into `input`, and stay there only if the session has to wait. */
  run(input: ByteChunks, isCrowded: boolean): void {
    if (this.#unrun === this.#tail) return;
    if (this.#hasUnrunCut || this.#cut !== undefined || this.#later.length > 0) {
      this.#runInParts();
      return;
    }
    this.#routing.defersWaits = isCrowded && this.#mayDefer;
    if (this.#changes.size > 0) this.#runInParts();
    else this.#runAtOnce(input);
    // A session in the queue has yet to run the units, and resets this itself.
    if (this.session.state !== "turn") this.#routing.defersWaits = false;
  }

  #runAtOnce(input: ByteChunks): void {
    const start = input.take(this.#unrunBytes);
    const { chunk } = input;
    let end = start;
    while (this.#unrun < this.#tail) end = copyRequests(this.#units[this.#unrun++]!, chunk, end);
    this.#unrunBytes = 0;
    const isKept = this.session.onData(chunk.subarray(start, end));
    input.release(isKept ? end : start);
  }

  #runInParts(): void {
    while (this.#unrun < this.#tail) {
      const unit = this.#units[this.#unrun++]!;
      const bytes = Buffer.allocUnsafe(lengthOfRequests(unit));
      copyRequests(unit, bytes, 0);
      const cut = unit.pieces?.missingBytes ? unit.pieces : undefined;
      this.#later.push({ bytes, cut, sender: this.#changes.get(unit) });
    }
    this.#changes.clear();
    this.#unrunBytes = 0;
    this.#hasUnrunCut = false;
    this.#feedLater();
  }

  #feedLater(): void {
    const { session } = this;
    session.onSettled = undefined;
    while (this.#cut === undefined && this.#later.length > 0 && !this.isEnded) {
      const { bytes, cut, sender } = this.#later[0]!;
      if (sender !== undefined && !this.#hasRunAll) {
        session.onSettled = this.#feedSoon;
        return;
      }
      this.#later.shift();
      if (sender !== undefined) this.#actAs(sender);
      this.#cut = cut;
      session.onData(bytes);
    }
    this.#askForMore();
  }

  /** Whether all that the session has been given has run. The replies may still wait. */
  get #hasRunAll(): boolean {
    return this.session.state === "input" && !this.session.reader.hasInput;
  }

  /** Another session may be running. */
  readonly #feedSoon = (): void => {
    if (!this.#hasRunAll) return;
    this.session.onSettled = undefined;
    queueMicrotask(() => this.#feedLater());
  };

  #askForMore(): void {
    const cut = this.#cut;
    const { awaitsInput, parser, memory } = this.session;
    if (
      cut === undefined ||
      memory.dueBytes > 0 ||
      this.isEnded ||
      !awaitsInput ||
      memory.isSpilling
    )
      return;
    const aheadBytes = Math.min(
      AHEAD_BYTES,
      Math.max(0, memory.readBytesMax - parser.lackingBytes) + SCARCE_READ_BYTES,
    );
    memory.dueBytes = Math.min(cut.missingBytes, parser.lackingBytes + aheadBytes);
    memory.count();
    cut.want(memory.dueBytes, (piece) => {
      const copy = Buffer.from(piece);
      this.#hasMoved = true;
      memory.dueBytes -= piece.length;
      if (cut.missingBytes === 0) this.#cut = undefined;
      if (!this.session.onData(copy)) freeBuffer(copy);
      this.#feedLater();
    });
  }

  /** The session may be running, and takes memory for its next request only after that. */
  onResume(): void {
    if (this.#cut !== undefined) queueMicrotask(() => this.#askForMore());
  }

  /** Begins the timeouts of the units again if they wait for memory at either node or for work that will end, or their bytes are on their way. */
  prolongIfServed(nowMs: number, hasStalled: boolean): void {
    const { work, context } = this.session;
    if (this.#units[this.#head]?.pieces?.isAwaited !== true) return;
    const { account, store, scripts } = context.server;
    // Only a script may run for ever.
    const isAtWork = store.hold.isTaken
      ? scripts.long?.invocation === undefined
      : hasStalled || store.jobs.delays(work);
    if (!this.#hasMoved && !this.#socket.hasOffered && !account.isWaiting(work) && !isAtWork)
      return;
    this.#hasMoved = false;
    this.#arrivedMs.fill(nowMs, this.#head, this.#tail);
    for (let at = this.#head; at < this.#tail; at++) this.#units[at]!.pieces?.prolong();
  }

  get replyPieces(): UnitPieces | undefined {
    const unit = this.#units[this.#head];
    return unit?.requests === this.#replies + 1 && this.#outcome === undefined
      ? unit.pieces
      : undefined;
  }

  get runLength(): number {
    const unit = this.#head < this.#unrun ? this.#units[this.#head] : undefined;
    return unit?.kind === "run" ? unit.requests : 0;
  }

  onRunReplies(bytes: Buffer, start: number, end: number): void {
    this.#countReply(end - start);
    answerUnit(this.#shift(), bytes, start, end);
    if (this.isIdle && !this.isEnded) this.#onIdle(this);
  }

  splitRun(): void {
    const head = this.#head;
    const units = this.#units[head]!.split!();
    this.#units.length = this.#arrivedMs.length = this.#tail;
    this.#units.splice(head, 1, ...units);
    this.#arrivedMs.splice(head, 1, ...units.map(() => this.#arrivedMs[head]!));
    this.#unrun += units.length - 1;
    this.#tail += units.length - 1;
  }

  onPut(length: number): void {
    this.#countReply(length);
    this.#shift().settlePut!();
    if (this.isIdle && !this.isEnded) this.#onIdle(this);
  }

  #countReply(length: number): void {
    this.#replyBytes += length;
    if (this.#replyBytes >= this.#creditBytes && this.#units[this.#head]!.mayDefer === true)
      this.#routing.isDeferring = true;
    this.onResume();
  }

  close(): void {
    if (this.isEnded) return;
    this.isEnded = true;
    this.session.closer.close();
    this.#receipts.close();
    this.session.context.server.watchedKeys.removeAll(this.session);
    while (!this.isIdle) this.#shift().settle(UNKNOWN);
    this.#onIdle(this);
  }

  /** Called with each reply of the session; bytes[start, end) is borrowed. */
  onReply(bytes: Buffer, start: number, end: number): void {
    if (this.#head === this.#unrun) {
      // The unit had more requests than the sender declared.
      this.close();
      return;
    }
    const { requests, mayDefer } = this.#units[this.#head]!;
    if (bytes[start] === MINUS && equalBytes(bytes, start, MOVED, 0, MOVED.length))
      this.#outcome = REFUSED;
    if (bytes[start] === BLOB_ERROR) this.#outcome ??= mayDefer === true ? DEFERRED : REFUSED;
    this.#countReply(end - start);
    if (++this.#replies < requests) return;
    const outcome = this.#outcome;
    const unit = this.#shift();
    // After a protocol error the rest of the request is not asked for.
    const isCutOff = this.#cut !== undefined && this.#cut === unit.pieces;
    this.hasTurnedAway ||= outcome !== undefined;
    if (outcome === undefined) answerUnit(unit, bytes, start, end);
    else unit.settle(outcome);
    if (isCutOff) this.close();
    if (this.isIdle && !this.isEnded) this.#onIdle(this);
  }

  /** Removes and returns the oldest unit. */
  #shift(): ForwardUnit {
    const unit = this.#units[this.#head]!;
    this.#units[this.#head++] = undefined;
    this.#replies = 0;
    this.#outcome = undefined;
    if (this.#head === TRIM_UNITS) {
      this.#units.splice(0, TRIM_UNITS);
      this.#arrivedMs.splice(0, TRIM_UNITS);
      this.#head = 0;
      this.#unrun -= TRIM_UNITS;
      this.#tail -= TRIM_UNITS;
    }
    if (this.isIdle) this.#head = this.#unrun = this.#tail = this.#unrunBytes = 0;
    return unit;
  }
}
