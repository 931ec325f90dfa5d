/**
 * Reads past the page cache, with Linux's native asynchronous I/O (linux/aio_abi.h). Containers that forbid io_uring allow it.
 *
 *     read() … read() ──► one io_submit at the end of the turn ──► eventfd ──► one io_getevents ──► promises
 *
 *   iocb, 16 words      0 slot   3 flags of the read   5 descriptor   6–7 address   8 length   10–11 offset   14 flags   15 eventfd
 *   io_event, 8 words   0 slot   4 result, or −errno
 *
 * A read may fail for many harmless reasons. The caller then makes an ordinary one, which reports real errors.
 *
 * Hot: once a block.
 */
import { ptr } from "bun:ffi";
import { copyBytes } from "../bytes/bytes.ts";
import type { Clock } from "../clock.ts";
import { mapMemory, putAddress } from "../ring/io-uring.ts";
import { Errno, O_CLOEXEC, O_NONBLOCK, systemCalls } from "../ring/system-calls.ts";
import { RWF_NOWAIT } from "./page-cache.ts";

const [SYS_SETUP, SYS_GETEVENTS, SYS_SUBMIT] = process.arch === "x64" ? [206, 208, 209] : [0, 4, 2];
const IOCB_FLAG_RESFD = 1;
const REQUEST_WORDS = 16;
const EVENT_WORDS = 8;
const WORD_RANGE = 2 ** 32;

/** Most reads that are under way. */
export const DIRECT_READS_MAX = 128;
const SLOT_BYTES = 40 * 1024;
/** So many reads leave before the turn ends, so that the disk works meanwhile. */
const BATCH_READS = 32;
/** Offset and length are multiples of the disk's sector, which has one of these sizes. */
const SMALL_SECTOR_BYTES = 512;
const LARGE_SECTOR_BYTES = 4096;

interface PendingRead {
  readonly into: Uint8Array;
  /** Bytes of the first sector that come before the wanted ones. */
  readonly skipBytes: number;
  resolve(count: number): void;
}

const mapWords = (count: number): Int32Array => new Int32Array(mapMemory(4 * count));

export class DirectReads {
  readonly #clock: Pick<Clock, "immediate">;
  readonly #context: number;
  readonly #signal: number;
  readonly #signals: { read(): Promise<unknown> };
  readonly #syscall = systemCalls().syscall;
  readonly #bytes = Buffer.from(mapMemory(DIRECT_READS_MAX * SLOT_BYTES));
  readonly #address: number = ptr(this.#bytes);
  readonly #requests = mapWords(BATCH_READS * REQUEST_WORDS);
  readonly #requestList = mapWords(BATCH_READS * 2);
  readonly #events = mapWords(DIRECT_READS_MAX * EVENT_WORDS);
  /** By slot. */
  readonly #pending: (PendingRead | undefined)[] = new Array(DIRECT_READS_MAX).fill(undefined);
  readonly #freeSlots = Array.from({ length: DIRECT_READS_MAX }, (_, slot) => slot);
  #sectorBytes = SMALL_SECTOR_BYTES;
  #unsubmittedCount = 0;
  #submittedCount = 0;

  /** Returns undefined if the system lacks or forbids such reads. The result lasts as long as the process. */
  static open(clock: Pick<Clock, "immediate">): DirectReads | undefined {
    if (process.platform !== "linux") return undefined;
    const { syscall, eventfd } = systemCalls();
    const context = new Uint32Array(new ArrayBuffer(8));
    if (syscall(SYS_SETUP, DIRECT_READS_MAX, ptr(context), 0, 0, 0, 0) < 0) return undefined;
    const signal = eventfd(0, O_NONBLOCK | O_CLOEXEC);
    if (signal < 0) return undefined;
    return new DirectReads(clock, context[0]! + context[1]! * WORD_RANGE, signal);
  }

  private constructor(clock: Pick<Clock, "immediate">, context: number, signal: number) {
    this.#clock = clock;
    this.#context = context;
    this.#signal = signal;
    this.#signals = Bun.file(signal).stream().getReader();
    for (let at = 0; at < BATCH_READS; at++)
      putAddress(this.#requestList, 2 * at, ptr(this.#requests) + 4 * REQUEST_WORDS * at);
  }

  /** Resolves to the length of `into`, or to 0 if that was not filled. REQUIRES: the descriptor has O_DIRECT, and stays open. */
  read(descriptor: number, into: Uint8Array, position: number): Promise<number> {
    const sectorBytes = this.#sectorBytes;
    const skipBytes = position % sectorBytes;
    const length = Math.ceil((skipBytes + into.length) / sectorBytes) * sectorBytes;
    const slot = length > SLOT_BYTES ? undefined : this.#freeSlots.pop();
    if (slot === undefined) return Promise.resolve(0);
    const requests = this.#requests;
    const at = REQUEST_WORDS * this.#unsubmittedCount++;
    requests[at] = slot;
    // Otherwise io_submit waits while the disk's queue is full.
    requests[at + 3] = RWF_NOWAIT;
    requests[at + 5] = descriptor;
    putAddress(requests, at + 6, this.#address + slot * SLOT_BYTES);
    requests[at + 8] = length;
    putAddress(requests, at + 10, position - skipBytes);
    requests[at + 14] = IOCB_FLAG_RESFD;
    requests[at + 15] = this.#signal;
    return new Promise((resolve) => {
      this.#pending[slot] = { into, skipBytes, resolve };
      if (this.#unsubmittedCount === BATCH_READS) this.#submit();
      else if (this.#unsubmittedCount === 1) this.#clock.immediate(this.#submit);
    });
  }

  readonly #submit = (): void => {
    const count = this.#unsubmittedCount;
    if (count === 0) return;
    this.#unsubmittedCount = 0;
    const list = ptr(this.#requestList);
    const taken = Math.max(0, this.#syscall(SYS_SUBMIT, this.#context, count, list, 0, 0, 0));
    for (let at = taken; at < count; at++) this.#finish(this.#requests[at * REQUEST_WORDS]!, 0);
    if (taken > 0 && this.#submittedCount === 0) void this.#signals.read().then(this.#complete);
    this.#submittedCount += taken;
  };

  readonly #complete = (): void => {
    const events = this.#events;
    const list = ptr(events);
    const count = this.#syscall(SYS_GETEVENTS, this.#context, 0, DIRECT_READS_MAX, list, 0, 0);
    for (let at = 0; at < count * EVENT_WORDS; at += EVENT_WORDS) {
      this.#submittedCount--;
      this.#finish(events[at]!, events[at + 4]!);
    }
    if (this.#submittedCount > 0) void this.#signals.read().then(this.#complete);
  };

  #finish(slot: number, result: number): void {
    const { into, skipBytes, resolve } = this.#pending[slot]!;
    this.#pending[slot] = undefined;
    this.#freeSlots.push(slot);
    if (result === -Errno.EINVAL) this.#sectorBytes = LARGE_SECTOR_BYTES;
    const count = result >= skipBytes + into.length ? into.length : 0;
    const start = slot * SLOT_BYTES + skipBytes;
    copyBytes(this.#bytes, start, start + count, into, 0);
    resolve(count);
  }
}
