/**
 * Memory that one session holds of the budget for large values. It is used by requests that are arriving or running, by
 * queued commands of a transaction, and by values in replies.
 */
import type { ByteBudget } from "../base/memory/byte-budget.ts";
import { LARGE_ARGUMENT_BYTES, type LargeArgument, type Request } from "../resp/request.ts";
import { type RequestParser, TOO_BIG_REQUEST } from "../resp/request-parser.ts";
import type { UnitWork } from "../store/units/interrupt.ts";

export const tooBigRequest = ({ forcedMax }: ByteBudget): string =>
  `${TOO_BIG_REQUEST}: maxmemory leaves ${forcedMax} bytes for the long requests and transactions of all clients: send less at once, or raise maxmemory`;

export class LargeMemory {
  readonly #budget: ByteBudget;
  readonly #work: UnitWork;
  readonly #parser: RequestParser;
  #admitted: LargeArgument | undefined = undefined;
  /** Whether a request has begun to arrive that needs more memory than the session can get. The connection must end. */
  isRefused = false;
  /** Bytes that the session waits for. They are already counted in work.heldBytes. */
  #awaitedBytes = 0;
  /** Bytes of the large arguments of the request that is arriving or running. */
  #currentBytes = 0;
  /** Bytes taken for the ordinary arguments of a request that has very many. */
  #copiedBytes = 0;
  /** Large arguments of requests that have run or that a transaction has queued. */
  readonly #spent: LargeArgument[] = [];
  #spentBytes = 0;

  constructor(budget: ByteBudget, work: UnitWork, parser: RequestParser) {
    this.#budget = budget;
    this.#work = work;
    this.#parser = parser;
  }

  get isHeld(): boolean {
    const { heldBytes, slabs } = this.#work;
    return heldBytes > 0 || slabs.length > 0 || this.#spent.length > 0;
  }

  /** Whether the session holds memory that other clients could use. */
  get isTaken(): boolean {
    return this.#work.heldBytes > this.#awaitedBytes;
  }

  /** Whether the session waits for memory. It must not receive more of its request until then. */
  get isWaiting(): boolean {
    return this.#awaitedBytes > 0;
  }

  /** Takes memory for the request that has begun to arrive. Returns a promise if the session has to wait for it. */
  admit(): Promise<void> | undefined {
    const large = this.#parser.awaitedLarge;
    const isNew = large !== undefined && large !== this.#admitted;
    const largeBytes = isNew ? large.byteLength : 0;
    const copiedBytes = this.#missingBytes;
    const bytes = largeBytes + copiedBytes;
    if (bytes === 0) return undefined;
    const isFirst = this.#work.heldBytes === 0;
    // A session that holds memory must not wait for more: other clients may wait for what it holds.
    this.isRefused = !isFirst && !this.#budget.tryForce(bytes);
    if (this.isRefused) return undefined;
    if (isNew) this.#admitted = large;
    this.#work.heldBytes += bytes;
    this.#currentBytes += largeBytes;
    this.#copiedBytes += copiedBytes;
    const wait = isFirst ? this.#budget.acquire(bytes) : undefined;
    if (wait === undefined) return undefined;
    this.#awaitedBytes = bytes;
    return wait.then(() => {
      this.#awaitedBytes = 0;
    });
  }

  /** Bytes that a request of many arguments still needs. Its length is estimated from the arguments that have arrived. */
  get #missingBytes(): number {
    const { copiedBytes, copiedShare } = this.#parser;
    if (copiedBytes <= Math.max(LARGE_ARGUMENT_BYTES, this.#copiedBytes)) return 0;
    return this.#budget.forecast(copiedBytes, copiedShare) - this.#copiedBytes;
  }

  /** Called when a request has run or has been queued. Takes its large arguments and empties it. */
  spend(request: Request): void {
    this.#spent.push(...request.large);
    request.reset();
    this.#spentBytes += this.#currentBytes;
    this.#currentBytes = 0;
  }

  /** Frees the arguments of requests that have run. REQUIRES: no queued command and no unsent reply refers to them. */
  releaseSpent(): void {
    for (const large of this.#spent.splice(0)) large.release();
    if (this.#spentBytes === 0) return;
    this.#work.heldBytes -= this.#spentBytes;
    this.#budget.release(this.#spentBytes);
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
    this.#budget.slabs.giveAll(this.#work.slabs);
    if (!isQueued) {
      this.releaseSpent();
      this.#work.queuedBytes = 0;
    }
    if (this.#parser.copiedBytes <= LARGE_ARGUMENT_BYTES) this.#copiedBytes = 0;
    const arriving = this.#currentBytes + this.#copiedBytes;
    // Bytes that the session still waits for can only be given back once it has got them.
    const kept = isClosed
      ? this.#awaitedBytes
      : arriving + this.#spentBytes + this.#work.queuedBytes;
    const bytes = this.#work.heldBytes - kept;
    this.#work.heldBytes = kept;
    if (bytes > 0) this.#budget.release(bytes);
  }
}
