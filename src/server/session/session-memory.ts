/**
 * The part of the account that one session has: for the request that is arriving or running, for the queued commands of a
 * transaction, and for replies. A command begins only after the one before it has given back its memory.
 */
import {
  LOOSE_BYTES_MAX,
  type MemoryAccount,
  type MemoryHolder,
  SCARCE_BYTES_MAX,
} from "../../base/memory/memory-account.ts";
import { isLarge } from "../../execution/reply-memory.ts";
import type { LargeArgument } from "../../resp/request.ts";
import { TOO_BIG_REQUEST } from "../../resp/request-parser.ts";
import type { SessionCore } from "./session-state.ts";

/** While memory is scarce, the parser gets only so much beyond the reserved bytes: at first, and if thousands may wait. */
export const SCARCE_READ_BYTES = 8 * 1024;
const FLOODED_READ_BYTES = 1024;
/** Fewer loose bytes belong to the memory of the connection itself. */
const COUNTED_BYTES_MIN = 2048;

export const tooBigRequest = ({ holderBytesMax }: MemoryAccount): string =>
  `${TOO_BIG_REQUEST}: maxmemory leaves ${holderBytesMax} bytes for the long requests and transactions of all clients: send less at once, or raise maxmemory`;

export class SessionMemory {
  readonly #session: SessionCore;
  readonly #account: MemoryAccount;
  /** Reserved for the large arguments of the current request, and for its other bytes. */
  #largeBytes = 0;
  #copiedBytes = 0;
  /** Large arguments of the request that has run, or of those that a transaction has queued. */
  readonly #spent: LargeArgument[] = [];
  #spentBytes = 0;
  looseBytes = 0;
  /** Input that another node has been asked for, and that has not come. */
  dueBytes = 0;
  /** The memory of other nodes' long replies that have arrived; undefined if there are none. */
  #arrivals: MemoryHolder[] | undefined = undefined;
  /** The session neither reads nor runs while its bytes move to the disk. */
  isSpilling = false;
  spilledTransaction: { spill(): Generator<void>; drop(): void } | undefined = undefined;
  /** The Spiller's reviews at which the current request or transaction has waited outside. */
  idleReviews = 0;

  constructor(session: SessionCore) {
    this.#session = session;
    this.#account = session.host.account;
  }

  /** The bytes that other clients may wait for. */
  get takenBytes(): number {
    const { heldBytes } = this.#session.work;
    return this.#arrivals?.reduce((sum, each) => sum + each.heldBytes, heldBytes) ?? heldBytes;
  }

  /** In memory and on the disk. */
  get allBytes(): number {
    const { spool, outbox, work } = this.#session;
    const spilledBytes = spool.length + outbox.spilledBytes + work.spilledBytes;
    return this.takenBytes + Math.max(this.looseBytes, spilledBytes);
  }

  /** The most input that the session takes in one step now. Hot. */
  get readBytesMax(): number {
    const { isScarce, isFlooded } = this.#account;
    if (!isScarce || this.#session.state === "upload") return Number.POSITIVE_INFINITY;
    const { awaitedLarge, lackingBytes, copiedBytes } = this.#session.parser;
    const reserved =
      awaitedLarge === undefined ? this.#copiedBytes - copiedBytes : lackingBytes + 2;
    return Math.max(reserved, isFlooded ? FLOODED_READ_BYTES : SCARCE_READ_BYTES);
  }

  /** Tells the account what the session has in its buffers beyond its reservation. Hot: twice a batch. */
  count(): void {
    const session = this.#session;
    const { parser, reply, request, transaction, kept } = session;
    let bytes = parser.unreadBytes + Math.min(this.dueBytes, LOOSE_BYTES_MAX);
    bytes += session.outbox.isBlocked ? reply.residentBytes : reply.length;
    if (!parser.isBorrowing) bytes += parser.awaitedLarge?.received ?? 0;
    if (!parser.holds(request.bytes)) bytes += request.bytes.length;
    // Subscribers share the pieces of messages.
    if (reply.pieces.length > 0 && !session.isSubscribed)
      bytes += reply.pieceBytes + (session.routing?.forwardedBytes ?? 0);
    if (transaction !== undefined) bytes += transaction.bytes;
    if (kept !== undefined) bytes += kept.bytes;
    const { residentBytes } = session.spool;
    // While it spills, the spool has the bytes of the reservation.
    bytes = Math.max(this.isSpilling ? 0 : residentBytes, bytes + residentBytes - this.takenBytes);
    const looseBytes = bytes < COUNTED_BYTES_MIN || session.isClosed ? 0 : bytes;
    if (looseBytes === this.looseBytes) return;
    this.#account.count(looseBytes - this.looseBytes);
    this.looseBytes = looseBytes;
  }

  adopt(arrival: MemoryHolder): void {
    this.#arrivals ??= [];
    this.#arrivals.push(arrival);
  }

  /** Keeps them only while they wait for the client. A reply that waits for another one must not keep that one from its memory. */
  releaseArrivals(): void {
    if (this.#arrivals === undefined) return;
    const { outbox, reply, routing, isClosed } = this.#session;
    const isUnread = outbox.isBlocked && reply.pieceBytes > 0 && reply.pieces[0]!.hole !== "open";
    if (!isClosed && (isUnread || routing?.answer !== undefined)) return;
    for (const arrival of this.#arrivals) this.#account.give(arrival, arrival.heldBytes);
    this.#arrivals = undefined;
  }

  /** Reserves memory for the request that has begun to arrive. Returns a promise if the session has to wait for it. */
  reserveRequest(): Promise<void> | "never" | undefined {
    const { parser, work } = this.#session;
    if (parser.isSkipping) return void this.endRequest();
    const largeBytes = parser.largeBytes - this.#largeBytes;
    const copiedBytes = this.#missingBytes();
    const bytes = largeBytes + copiedBytes;
    if (bytes === 0) return undefined;
    if (!this.#account.couldFit(work, bytes)) return "never";
    const onTaken = (): void => {
      this.#largeBytes += largeBytes;
      this.#copiedBytes += copiedBytes;
    };
    const wait = this.#account.take(work, bytes, onTaken);
    if (wait === undefined) onTaken();
    return wait;
  }

  /** Returns the bytes that the ordinary arguments still need. The length of many is estimated from those that have arrived. */
  #missingBytes(): number {
    const account = this.#account;
    const { parser, work } = this.#session;
    const { copiedBytes, copiedShare, lackingBytes, awaitedLarge } = parser;
    const known = copiedBytes + (awaitedLarge === undefined ? lackingBytes : 0);
    if (known <= Math.max(account.freeBytes, this.#copiedBytes)) return 0;
    const expected =
      lackingBytes > SCARCE_BYTES_MAX ? 0 : account.forecast(copiedBytes, copiedShare);
    const room = account.holderBytesMax - work.heldBytes - work.spilledBytes;
    return Math.max(known - this.#copiedBytes, Math.min(room, expected - this.#copiedBytes));
  }

  /** Called when the current request has run or has been queued. Hot. */
  spend(): void {
    const { request, transaction, work } = this.#session;
    if (request.large.length > 0) {
      this.keepLarge(request.large, this.#largeBytes);
      request.reset();
    }
    if (transaction === undefined) this.idleReviews = 0;
    work.wasSpilled = false;
    this.endRequest();
    this.release();
  }

  /** Takes over large arguments, for which `bytes` are reserved. */
  keepLarge(large: readonly LargeArgument[], bytes: number): void {
    this.#spent.push(...large);
    this.#spentBytes += bytes;
  }

  /** Ends the reservation for the current request. Returns its bytes, which release() gives back. */
  endRequest(): number {
    const bytes = this.#largeBytes + this.#copiedBytes;
    this.#largeBytes = this.#copiedBytes = 0;
    this.#session.uploadEnd = undefined;
    return bytes;
  }

  /** The same for the commands that have run or were queued. REQUIRES: nothing refers to them. */
  endQueue(): number {
    const { work } = this.#session;
    const bytes = this.#spentBytes + work.queuedBytes;
    for (const large of this.#spent.splice(0)) large.release();
    this.#spentBytes = work.queuedBytes = 0;
    return bytes;
  }

  /** Gives back all memory that nothing refers to any more. REQUIRES: no command runs. Hot. */
  release(): void {
    const { heldBytes, slabs } = this.#session.work;
    if (heldBytes + slabs.length + this.#spent.length > 0 || this.spilledTransaction !== undefined)
      this.#release();
  }

  #release(): void {
    const { work, state, request, reply, transaction, isClosed } = this.#session;
    // A waiting command still uses its arguments, even if the connection has closed.
    const isWaiting = state === "command" || (state !== "running" && request.count > 0);
    if (isWaiting || this.isSpilling) return;
    const isQueued = !isClosed && transaction?.isDirty === false;
    if (!isQueued) this.spilledTransaction?.drop();
    if (isLarge(reply)) return;
    this.#account.slabs.giveAll(work.slabs);
    if (!isQueued) this.endQueue();
    if (isClosed) this.endRequest();
    const kept = this.#largeBytes + this.#copiedBytes + this.#spentBytes + work.queuedBytes;
    work.awaitedReplyBytes = 0;
    this.#account.give(work, Math.max(0, work.heldBytes - kept));
  }
}
