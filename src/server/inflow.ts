/**
 * Holds the bytes that a client sends while its session cannot run commands.
 *
 *   socket ──► session ── close() ──► socket (paused) ── readOn() ──► chunks kept in order ──► next() … open()
 *
 * A socket is not read while commands that have arrived over it wait. But a client that reads no replies may first write its
 * whole pipeline. It would wait for ever if its socket were never read. So its bytes are kept here as long as there is room;
 * after that, the socket is not read.
 *
 * A blocked client may close its connection. The close arrives only after the bytes before it have been read, so these are kept
 * here too (watch()). Such clients get half of the room.
 */
import type { MemoryAccount } from "../base/memory/memory-account.ts";
import type { StreamSocket } from "../base/net/stream-socket.ts";
import type { InputSpill, SpilledChunk } from "./input-spill.ts";

/** Memory of a chunk besides its bytes. */
const CHUNK_OVERHEAD_BYTES = 256;
/** Share of maxmemory for the chunks that all sessions together keep. The last chunk may exceed it. */
const KEPT_SHARE = 1 / 32;

/** Counts the kept chunks of all sessions. They are among the loose bytes of the account. */
export class KeptInput {
  readonly #account: Pick<MemoryAccount, "limitBytes">;
  /** Undefined: all input stays in memory. */
  readonly spill: InputSpill | undefined;
  usedBytes = 0;

  constructor(account: Pick<MemoryAccount, "limitBytes">, spill?: InputSpill) {
    this.#account = account;
    this.spill = spill;
  }

  get isFull(): boolean {
    return this.usedBytes >= this.#account.limitBytes * KEPT_SHARE;
  }

  /** Whether more than half is used. Unlike isFull, this stays true when a few bytes become free. */
  get isScarce(): boolean {
    return 2 * this.usedBytes > this.#account.limitBytes * KEPT_SHARE;
  }
}

export class Inflow {
  readonly #socket: StreamSocket;
  readonly #memory: KeptInput;
  readonly #chunks: Buffer[] = [];
  /** It comes before the chunks. */
  #spilled: SpilledChunk | undefined = undefined;
  /** Whether chunks that arrive are kept here until next() returns them. */
  isClosed = false;
  /** Whether the socket is not read because KeptInput is full. */
  isStuck = false;
  /** Whether the socket is read only to find its end. */
  isWatching = false;
  /** Whether the end of the connection may have arrived without being reported. */
  isBehind = false;
  keptBytes = 0;
  /** Bytes that have arrived since the connection began. */
  receivedBytes = 0;

  constructor(socket: StreamSocket, memory: KeptInput) {
    this.#socket = socket;
    this.#memory = memory;
  }

  get isEmpty(): boolean {
    return this.#chunks.length === 0 && this.#spilled === undefined;
  }

  /** Stops reading the socket. */
  close(): void {
    this.isClosed = this.isBehind = true;
    this.isStuck = this.isWatching = false;
    this.#socket.pause();
  }

  /** Reads the socket of a client that reads no replies, and keeps the chunks while there is room. REQUIRES: isClosed. */
  readOn(): void {
    this.isWatching = false;
    this.isStuck = this.#memory.isFull;
    if (this.isStuck) this.#socket.pause();
    else this.#socket.resume();
  }

  /** Reads the socket of a blocked client, and keeps the chunks while room is not scarce. REQUIRES: isClosed. */
  watch(): void {
    this.isWatching = true;
    if (this.#memory.isScarce) this.#socket.pause();
    else this.#socket.resume();
  }

  /** Called with each chunk that arrives. Keeps it and returns true if it has to wait. */
  keep(chunk: Buffer): boolean {
    this.receivedBytes += chunk.length;
    if (!this.isClosed) return false;
    this.#chunks.push(chunk);
    this.#count(chunk.length + CHUNK_OVERHEAD_BYTES);
    if (this.isWatching) this.watch();
    else if (this.#memory.isFull) this.readOn();
    return true;
  }

  /** Puts bytes aside for which there is no memory, and closes. Returns false if it cannot. REQUIRES: isEmpty. */
  spill(bytes: Buffer): boolean {
    this.#spilled = this.#memory.spill?.put(bytes);
    if (this.#spilled !== undefined) this.close();
    return this.#spilled !== undefined;
  }

  /** Removes and returns the oldest kept chunk, or up to `spilledBytesMax` of those that were put aside. */
  next(spilledBytesMax = Number.POSITIVE_INFINITY): Buffer | undefined {
    const spilled = this.#spilled;
    if (spilled !== undefined) {
      const bytes = this.#memory.spill!.take(spilled, spilledBytesMax);
      if (bytes === undefined) this.clear();
      else if (spilled.start === spilled.end) this.#dropSpilled();
      return bytes;
    }
    const chunk = this.#chunks.shift();
    if (chunk !== undefined) this.#count(-chunk.length - CHUNK_OVERHEAD_BYTES);
    return chunk;
  }

  #dropSpilled(): void {
    if (this.#spilled !== undefined) this.#memory.spill!.drop(this.#spilled);
    this.#spilled = undefined;
  }

  /** Reads the socket again; the session gets its chunks at once. REQUIRES: isEmpty. */
  open(): void {
    this.isClosed = this.isStuck = this.isWatching = this.isBehind = false;
    this.#socket.resume();
  }

  /** Reads the socket again if other sessions have made room. */
  retry(): void {
    if (this.isStuck) this.readOn();
    else if (this.isWatching) this.watch();
  }

  /** Called when the connection has broken. Its last bytes came without regard to the room: drops those that have none. */
  dropExcess(): void {
    while (this.#memory.isFull && this.#chunks.length > 0)
      this.#count(-this.#chunks.pop()!.length - CHUNK_OVERHEAD_BYTES);
  }

  /** Drops everything after the connection has closed. */
  clear(): void {
    this.isStuck = this.isWatching = false;
    this.#chunks.length = 0;
    this.#count(-this.keptBytes);
    this.#dropSpilled();
  }

  #count(bytes: number): void {
    this.keptBytes += bytes;
    this.#memory.usedBytes += bytes;
  }
}
