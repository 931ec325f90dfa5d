/**
 * One io_uring: a queue of requests and a queue of completions in memory that the kernel shares (linux/io_uring.h).
 *
 *   request, 16 words     0 opcode, flags, options   1 descriptor   4–5 address   6 length   7 flags of the operation   8 tag
 *   completion, 4 words   0 tag   2 result, or −errno   3 flags
 *
 * With DEFER_TASKRUN (Linux 6.1) the kernel reads and writes the queues only while this thread is in io_uring_enter.
 * Without it the kernel interrupts this thread for that. Either way they need no memory barriers.
 * Positions in the queues are 32-bit counters that wrap. A ring lasts as long as the process.
 *
 * Hot: once a request.
 */
import { type Pointer, ptr, toArrayBuffer } from "bun:ffi";
import { getSystemErrorName } from "node:util";
import { checked, Errno, lastErrno, RingError, systemCalls } from "./system-calls.ts";

const SYS_SETUP = 425;
const SYS_ENTER = 426;
const SYS_REGISTER = 427;

const SETUP_CQSIZE = 1 << 3;
const SETUP_SUBMIT_ALL = 1 << 7;
const SETUP_TASKRUN_FLAG = 1 << 9;
const SETUP_SINGLE_ISSUER = 1 << 12;
const SETUP_DEFER_TASKRUN = 1 << 13;
const DEFERRED = SETUP_TASKRUN_FLAG | SETUP_SINGLE_ISSUER | SETUP_DEFER_TASKRUN;
const FEATURE_MIN_TIMEOUT = 1 << 15;
const ENTER_GETEVENTS = 1;
const ENTER_EXT_ARG = 8;
const SQ_CQ_OVERFLOW = 2;
const SQ_TASKRUN = 4;
const OFFSET_SQES = 0x10000000;

const OP_POLL_ADD = 6;
const OP_TIMEOUT = 11;
const OP_ASYNC_CANCEL = 14;
const OP_SEND = 26;
const OP_RECV = 27;
const SQE_BUFFER_SELECT = 32 << 8;
const RECV_POLL_FIRST = 1 << 16;
const POLLIN = 1;
const MSG_DONTWAIT = 0x40;
const MSG_NOSIGNAL = 0x4000;

const PROT_READ_WRITE = 3;
const MAP_SHARED = 1;
const MAP_PRIVATE_ANONYMOUS = 0x22;

/** More requests in one call mean many busy clients: they have no order, and each receive that finds nothing costs time. */
const EAGER_REQUESTS_MAX = 3;
const REQUEST_WORDS = 16;
const COMPLETION_WORDS = 4;
const WORD_RANGE = 2 ** 32;

/** Words of struct io_uring_params. From SQ_HEAD on they hold byte offsets into the shared memory. */
const Parameter = {
  CQ_ENTRIES: 1,
  FLAGS: 2,
  FEATURES: 5,
  SQ_HEAD: 10,
  SQ_TAIL: 11,
  SQ_FLAGS: 14,
  SQ_ARRAY: 16,
  CQ_HEAD: 20,
  CQ_TAIL: 21,
  CQES: 25,
  COUNT: 30,
} as const;

/** Words of struct io_uring_getevents_arg, and of the timespec behind it. */
const Wait = { MIN_MICROS: 3, TIME_ADDRESS: 4, NANOSECONDS: 8, COUNT: 10 } as const;
const WAIT_ARGUMENT_BYTES = 24;

/** After these errors the kernel lacks something, and io_uring_enter is called again after a pause. */
const SHORTAGES: readonly number[] = [Errno.EAGAIN, Errno.EBUSY, Errno.ENOMEM];
const SHORTAGE_PAUSE_MS = 1;
/** A shortage is reported after this many failures in a row. */
const SHORTAGE_FAILURES = 100;

/** Called once for each shortage that lasts, with the name of its error. No socket is served meanwhile. */
export type ShortageListener = (error: string) => void;

/** The tag of completions that mean nothing. */
export const NO_TAG = -1;

/** Memory that the kernel may refer to: aligned to a page, and never moved or freed. */
export const mapMemory = (bytes: number, descriptor = -1, offset = 0): ArrayBuffer => {
  const flags = descriptor < 0 ? MAP_PRIVATE_ANONYMOUS : MAP_SHARED;
  const address = systemCalls().mmap(null, bytes, PROT_READ_WRITE, flags, descriptor, offset);
  return toArrayBuffer(checked("mmap", Number(address)) as Pointer, 0, bytes);
};

export const putAddress = (words: Int32Array, at: number, address: number): void => {
  words[at] = address | 0;
  words[at + 1] = (address / WORD_RANGE) | 0;
};

export class IoUring {
  /** The completion of the last next() or peek(). */
  tag = 0;
  result = 0;
  flags = 0;
  readonly #syscall = systemCalls().syscall;
  readonly #descriptor: number;
  readonly #hasMinimumWait: boolean;
  readonly #requests: Int32Array;
  readonly #requestCount: number;
  readonly #completionCount: number;
  readonly #shared: Int32Array;
  /** Indexes into #shared, by Parameter. */
  readonly #at: Int32Array;
  readonly #wait = new Int32Array(mapMemory(Wait.COUNT * 4));
  readonly #waitAddress: number = ptr(this.#wait);
  readonly #onShortage: ShortageListener | undefined;
  /** Calls of io_uring_enter that have failed in a row. */
  #failureCount = 0;

  /** The counts are powers of two. Throws RingError. */
  constructor(
    requestCount: number,
    completionCount: number,
    work: "deferred" | "at once" = "deferred",
    onShortage?: ShortageListener,
  ) {
    this.#onShortage = onShortage;
    const parameters = new Int32Array(new ArrayBuffer(Parameter.COUNT * 4));
    parameters[Parameter.CQ_ENTRIES] = completionCount;
    parameters[Parameter.FLAGS] =
      SETUP_CQSIZE | SETUP_SUBMIT_ALL | (work === "deferred" ? DEFERRED : 0);
    const descriptor = this.#syscall(SYS_SETUP, requestCount, ptr(parameters), 0, 0, 0, 0);
    this.#descriptor = checked("io_uring_setup", descriptor);
    this.#hasMinimumWait = (parameters[Parameter.FEATURES]! & FEATURE_MIN_TIMEOUT) !== 0;
    this.#requestCount = requestCount;
    this.#completionCount = completionCount;
    this.#at = parameters.map((offset) => offset >> 2);
    const order = this.#at[Parameter.SQ_ARRAY]!;
    this.#shared = new Int32Array(mapMemory((order + requestCount) * 4, descriptor));
    for (let i = 0; i < requestCount; i++) this.#shared[order + i] = i;
    const requestBytes = requestCount * REQUEST_WORDS * 4;
    this.#requests = new Int32Array(mapMemory(requestBytes, descriptor, OFFSET_SQES));
    putAddress(this.#wait, Wait.TIME_ADDRESS, this.#waitAddress + WAIT_ARGUMENT_BYTES);
  }

  /** Calls io_uring_register with one argument. Throws RingError. */
  register(opcode: number, argument: Int32Array): void {
    const fixed = new Int32Array(mapMemory(argument.byteLength));
    fixed.set(argument);
    const result = this.#syscall(SYS_REGISTER, this.#descriptor, opcode, ptr(fixed), 1, 0, 0);
    checked("io_uring_register", result);
  }

  get unsubmittedCount(): number {
    return (this.#word(Parameter.SQ_TAIL) - this.#word(Parameter.SQ_HEAD)) | 0;
  }

  get completedCount(): number {
    return (this.#word(Parameter.CQ_TAIL) - this.#word(Parameter.CQ_HEAD)) | 0;
  }

  /** Whether the kernel may have completions that are not in the queue yet. It can stay true when there are none. */
  get hasBacklog(): boolean {
    return (this.#word(Parameter.SQ_FLAGS) & (SQ_TASKRUN | SQ_CQ_OVERFLOW)) !== 0;
  }

  /** Requests a send of what the socket takes without a wait. */
  sendNow(tag: number, descriptor: number, address: number, length: number): void {
    this.#request(OP_SEND, tag, descriptor, MSG_DONTWAIT | MSG_NOSIGNAL);
    this.#setMemory(address, length);
  }

  /** Requests the bytes that have arrived, without a wait. */
  receiveNow(tag: number, descriptor: number, address: number, length: number): void {
    this.#request(OP_RECV, tag, descriptor, MSG_DONTWAIT);
    this.#setMemory(address, length);
  }

  /** Requests the next bytes that arrive, in one of the provided buffers. */
  receive(tag: number, descriptor: number): void {
    this.#request(OP_RECV | SQE_BUFFER_SELECT | RECV_POLL_FIRST, tag, descriptor, 0);
  }

  /** Requests one completion when `descriptor` is readable. */
  poll(tag: number, descriptor: number): void {
    this.#request(OP_POLL_ADD, tag, descriptor, POLLIN);
  }

  /** Requests one completion after `micros`, less than a second. REQUIRES: no other alarm() or wait() before the submission. */
  alarm(tag: number, micros: number): void {
    this.#wait[Wait.NANOSECONDS] = micros * 1000;
    this.#request(OP_TIMEOUT, tag, -1, 0);
    this.#setMemory(this.#waitAddress + WAIT_ARGUMENT_BYTES, 1);
  }

  /** Makes the request with `tag` complete soon. */
  cancel(tag: number): void {
    this.#request(OP_ASYNC_CANCEL, NO_TAG, -1, 0);
    this.#setMemory(tag >>> 0, 0);
  }

  /** Submits all requests, and waits until `count` completions are there. */
  submit(count = 0): void {
    do this.#enter(count, ENTER_GETEVENTS, 0, 0);
    while (this.unsubmittedCount > 0 || this.completedCount < count);
  }

  /**
   * Submits all requests. Waits up to `gatherMicros` for `count` completions, and up to `micros` for one. Before Linux 6.12
   * the two times cannot differ: the first completion then ends the wait.
   */
  wait(count: number, gatherMicros: number, micros: number): void {
    const isStaged = count > 1 && gatherMicros < micros;
    this.#wait[Wait.MIN_MICROS] = isStaged && this.#hasMinimumWait ? gatherMicros : 0;
    this.#wait[Wait.NANOSECONDS] = micros * 1000;
    const wanted = isStaged && !this.#hasMinimumWait ? 1 : count;
    this.#enter(wanted, ENTER_GETEVENTS | ENTER_EXT_ARG, this.#waitAddress, WAIT_ARGUMENT_BYTES);
  }

  /** Fetches the completions that are ready. The kernel hands over only some twenty in one call. */
  fetchBacklog(): void {
    for (let before = -1; this.hasBacklog && this.completedCount > before; this.submit())
      before = this.completedCount;
  }

  /** Takes the oldest completion into `tag`, `result` and `flags`. REQUIRES: completedCount > 0. */
  next(): void {
    this.peek(0);
    this.#shared[this.#at[Parameter.CQ_HEAD]!]!++;
  }

  /** Shows a completion in `tag`, `result` and `flags`, and leaves it in the queue. REQUIRES: index < completedCount. */
  peek(index: number): void {
    const shared = this.#shared;
    const position = (this.#word(Parameter.CQ_HEAD) + index) & (this.#completionCount - 1);
    const at = this.#at[Parameter.CQES]! + position * COMPLETION_WORDS;
    this.tag = shared[at]!;
    this.result = shared[at + 2]!;
    this.flags = shared[at + 3]!;
  }

  #word(parameter: number): number {
    return this.#shared[this.#at[parameter]!]!;
  }

  get #newestRequestAt(): number {
    return ((this.#word(Parameter.SQ_TAIL) - 1) & (this.#requestCount - 1)) * REQUEST_WORDS;
  }

  #request(operation: number, tag: number, descriptor: number, flags: number): void {
    if (this.unsubmittedCount === this.#requestCount) this.submit();
    this.#shared[this.#at[Parameter.SQ_TAIL]!]!++;
    const requests = this.#requests;
    const at = this.#newestRequestAt;
    requests[at] = operation;
    requests[at + 1] = descriptor;
    requests[at + 4] = 0;
    requests[at + 5] = 0;
    requests[at + 6] = 0;
    requests[at + 7] = flags;
    requests[at + 8] = tag;
  }

  #setMemory(address: number, length: number): void {
    const at = this.#newestRequestAt;
    putAddress(this.#requests, at + 4, address);
    this.#requests[at + 6] = length;
  }

  /**
   * Lets the newest receives take at once what has arrived. Their sockets have just been answered and were not watched since,
   * so their input may be older than the backlog. After a poll it would complete last.
   */
  #makeEager(count: number): void {
    const tail = this.#word(Parameter.SQ_TAIL);
    for (let back = 1; back <= count; back++)
      this.#requests[((tail - back) & (this.#requestCount - 1)) * REQUEST_WORDS]! &=
        ~RECV_POLL_FIRST;
  }

  #enter(count: number, flags: number, argument: number, bytes: number): void {
    const requests = this.unsubmittedCount;
    if (requests > 0 && requests <= EAGER_REQUESTS_MAX && this.hasBacklog)
      this.#makeEager(requests);
    const ring = this.#descriptor;
    const result = this.#syscall(SYS_ENTER, ring, requests, count, flags, argument, bytes);
    const errno = result < 0 ? lastErrno() : 0;
    if (result >= 0 || errno === Errno.ETIME || errno === Errno.EINTR) this.#failureCount = 0;
    else this.#onFailure(errno);
  }

  /** The runtime may have changed errno before it was read, so only a second failure counts. Throws RingError. */
  #onFailure(errno: number): void {
    if (++this.#failureCount === 1) return;
    const name = getSystemErrorName(-errno);
    if (!SHORTAGES.includes(errno)) throw new RingError(`io_uring_enter failed with ${name}`);
    if (this.#failureCount === SHORTAGE_FAILURES) this.#onShortage?.(name);
    Bun.sleepSync(SHORTAGE_PAUSE_MS);
  }
}
