/**
 * The part of the account that one session has: for requests that are arriving or running, for queued commands of a
 * transaction, and for replies.
 */
import {
  type MemoryAccount,
  type MemoryHolder,
  SCARCE_BYTES_MAX,
} from "../base/memory/memory-account.ts";
import type { LargeArgument, Request } from "../resp/request.ts";
import { type RequestParser, TOO_BIG_REQUEST } from "../resp/request-parser.ts";
import type { UnitWork } from "../store/units/interrupt.ts";

/** While memory is scarce, a session reads only so much beyond the bytes that it has taken. */
export const SIP_BYTES = 8 * 1024;
/** The same while more clients than CROWD wait for memory. Each keeps its sip, and thousands may wait. */
const CROWD_SIP_BYTES = 1024;
const CROWD = 256;
/** Fewer loose bytes belong to the memory of the connection itself. */
const COUNTED_BYTES_MIN = 4096;
/** More loose bytes than a session gathers while memory is scarce. */
const MISSED_BYTES_MIN = 128 * 1024;

export const tooBigRequest = ({ holderBytesMax }: MemoryAccount): string =>
  `${TOO_BIG_REQUEST}: maxmemory leaves ${holderBytesMax} bytes for the long requests and transactions of all clients: send less at once, or raise maxmemory`;

export class SessionMemory {
  readonly #account: MemoryAccount;
  readonly #work: UnitWork;
  readonly #parser: RequestParser;
  #admitted: LargeArgument | undefined = undefined;
  /** Whether a request has begun to arrive that could never fit. The connection must end. */
  isRefused = false;
  /** Input that another node has been asked for, and that has not come. */
  dueBytes = 0;
  /** Bytes that the session waits for. The two next fields include them already. */
  #awaitedBytes = 0;
  /** Bytes of the large arguments of the request that is arriving or running. */
  #currentBytes = 0;
  /** Bytes taken for the other arguments of the request that has the parser's #copyNumber. */
  #copiedBytes = 0;
  #copyNumber = 0;
  /** Large arguments of requests that have run or that a transaction has queued. */
  readonly #spent: LargeArgument[] = [];
  #spentBytes = 0;
  #looseBytes = 0;
  /** The memory of other nodes' long replies that have arrived; undefined if there are none. */
  #arrivals: MemoryHolder[] | undefined = undefined;

  constructor(account: MemoryAccount, work: UnitWork, parser: RequestParser) {
    this.#account = account;
    this.#work = work;
    this.#parser = parser;
  }

  /** Whether release() has something to do. */
  get isHeld(): boolean {
    const { heldBytes, slabs } = this.#work;
    return heldBytes > 0 || slabs.length > 0 || this.#spent.length > 0;
  }

  /** The bytes that other clients may wait for. */
  get takenBytes(): number {
    const { heldBytes } = this.#work;
    return this.#arrivals?.reduce((sum, each) => sum + each.heldBytes, heldBytes) ?? heldBytes;
  }

  /** Whether clients that wait would gain by its memory. */
  get isMissed(): boolean {
    return this.takenBytes > 0 || (this.#account.isScarce && this.#looseBytes > MISSED_BYTES_MIN);
  }

  /** Whether the session waits for memory. It must not receive more of its request until then. */
  get isWaiting(): boolean {
    return this.#awaitedBytes > 0;
  }

  get sipBytes(): number {
    return this.#account.waitingCount > CROWD ? CROWD_SIP_BYTES : SIP_BYTES;
  }

  /** The most input that the session takes in one step now. */
  get readBytesMax(): number {
    if (!this.#account.isScarce) return Number.POSITIVE_INFINITY;
    const { awaitedLarge, lackingBytes, copiedBytes, copyNumber } = this.#parser;
    if (awaitedLarge !== undefined)
      return awaitedLarge === this.#admitted ? lackingBytes + 2 : this.sipBytes;
    return Math.max(
      this.sipBytes,
      copyNumber === this.#copyNumber ? this.#copiedBytes - copiedBytes : 0,
    );
  }

  /** Called with all bytes that the session has in buffers. Those that it has not taken are loose. Hot. */
  count(bytes: number): void {
    const looseBytes = bytes < COUNTED_BYTES_MIN ? 0 : Math.max(0, bytes - this.takenBytes);
    if (looseBytes === this.#looseBytes) return;
    this.#account.count(looseBytes - this.#looseBytes);
    this.#looseBytes = looseBytes;
  }

  adopt(arrival: MemoryHolder): void {
    this.#arrivals ??= [];
    this.#arrivals.push(arrival);
  }

  /** Called unless replies wait for the client. A reply that waits for another one must not keep that one from its memory. */
  releaseArrivals(): void {
    if (this.#arrivals === undefined) return;
    for (const arrival of this.#arrivals) this.#account.give(arrival, arrival.heldBytes);
    this.#arrivals = undefined;
  }

  /** Takes memory for the request that has begun to arrive. Returns a promise if the session has to wait for it. */
  admit(): Promise<void> | undefined {
    if (this.#parser.isBorrowing || this.isWaiting) return undefined;
    const large = this.#parser.awaitedLarge;
    const isNew = large !== undefined && large !== this.#admitted;
    const largeBytes = isNew ? large.byteLength : 0;
    const copiedBytes = this.#missingBytes();
    const bytes = largeBytes + copiedBytes;
    if (bytes === 0) return undefined;
    this.isRefused = !this.#account.couldFit(this.#work, bytes);
    if (this.isRefused) return undefined;
    if (isNew) this.#admitted = large;
    this.#currentBytes += largeBytes;
    this.#copiedBytes += copiedBytes;
    const wait = this.#account.take(this.#work, bytes, () => {
      this.#awaitedBytes = 0;
    });
    if (wait !== undefined) this.#awaitedBytes = bytes;
    return wait;
  }

  /** Returns the bytes that the ordinary arguments still need. The length of many is estimated from those that have arrived. */
  #missingBytes(): number {
    const account = this.#account;
    const { copiedBytes, copiedShare, lackingBytes, awaitedLarge } = this.#parser;
    this.#forgetEarlierCopy();
    const known = copiedBytes + (awaitedLarge === undefined ? lackingBytes : 0);
    if (known <= Math.max(account.freeBytes, this.#copiedBytes)) return 0;
    const expected =
      lackingBytes > SCARCE_BYTES_MAX ? 0 : account.forecast(copiedBytes, copiedShare);
    const room = account.holderBytesMax - this.#work.heldBytes;
    return Math.max(known - this.#copiedBytes, Math.min(room, expected - this.#copiedBytes));
  }

  #forgetEarlierCopy(): void {
    const { isBorrowing, copyNumber } = this.#parser;
    if (isBorrowing || copyNumber !== this.#copyNumber) this.#copiedBytes = 0;
    this.#copyNumber = copyNumber;
  }

  /** Called when a request has run or has been queued. Takes its large arguments and empties it. */
  spend(request: Request): void {
    this.#spent.push(...request.large);
    request.reset();
    this.#spentBytes += this.#currentBytes;
    this.#currentBytes = 0;
  }

  /** Gives back the memory of the requests before the current one. REQUIRES: no queued command and no unsent reply refers to them. */
  releaseEarlier(): void {
    const copiedBytes = this.#copiedBytes;
    this.#forgetEarlierCopy();
    this.#spentBytes += copiedBytes - this.#copiedBytes;
    this.#releaseSpent();
  }

  #releaseSpent(): void {
    for (const large of this.#spent.splice(0)) large.release();
    this.#account.give(this.#work, Math.min(this.#spentBytes, this.#work.heldBytes));
    this.#spentBytes = 0;
  }

  /**
   * Gives back all memory that is no longer needed. `isQueued`: a transaction has queued commands. `isClosed`: the connection
   * has closed. REQUIRES: no command runs or waits, and no unsent reply refers to the memory.
   */
  release({
    isQueued,
    isClosed,
  }: {
    readonly isQueued: boolean;
    readonly isClosed: boolean;
  }): void {
    const work = this.#work;
    this.#account.slabs.giveAll(work.slabs);
    if (!isQueued) {
      this.#releaseSpent();
      work.queuedBytes = 0;
    }
    this.#forgetEarlierCopy();
    const arriving = this.#currentBytes + this.#copiedBytes - this.#awaitedBytes;
    const kept = isClosed ? 0 : Math.max(0, arriving) + this.#spentBytes + work.queuedBytes;
    this.#account.give(work, Math.max(0, work.heldBytes - kept));
  }
}
