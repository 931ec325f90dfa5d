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
import type { StreamSocket } from "../base/net/stream-socket.ts";

/** Memory of a chunk besides its bytes. */
const CHUNK_OVERHEAD_BYTES = 256;
/** The longest chunk that the runtime reads from a socket. */
const CHUNK_BYTES_MAX = 512 * 1024;

/** Memory for the chunks that all sessions together keep. The last chunk may exceed it. */
export class InflowMemory {
  readonly #capacity: number;
  usedBytes = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get isFull(): boolean {
    return this.usedBytes >= this.#capacity;
  }

  /** Whether more than half is used. Unlike isFull, this stays true when a few bytes become free. */
  get isScarce(): boolean {
    return this.usedBytes > this.#capacity / 2;
  }
}

/**
 * Memory for chunks whose commands wait while their clients read replies. Without free memory a socket is read later, first
 * come, first served. Only a few sockets are read in each turn, since the length of a chunk is known only afterwards.
 */
export class ChunkMemory {
  readonly #capacity: number;
  /** Calls its argument in the next turn of the event loop. */
  readonly #later: (action: () => void) => void;
  #usedBytes = 0;
  readonly #waiting = new Set<Inflow>();
  #isDue = false;

  constructor(capacity: number, later: (action: () => void) => void) {
    this.#capacity = capacity;
    this.#later = later;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** Takes `bytes`; a negative number gives them back. */
  count(bytes: number): void {
    this.#usedBytes += bytes;
    if (bytes < 0) this.#admitSoon();
  }

  /** Lets `inflow` read its socket as soon as memory is free. */
  admit(inflow: Inflow): void {
    if (this.#waiting.size === 0 && this.#usedBytes < this.#capacity) inflow.read();
    else this.#waiting.add(inflow);
    this.#admitSoon();
  }

  /** Removes `inflow` from the sockets that wait to be read. */
  forget(inflow: Inflow): void {
    this.#waiting.delete(inflow);
  }

  #admitSoon(): void {
    if (this.#isDue || this.#waiting.size === 0 || this.#usedBytes >= this.#capacity) return;
    this.#isDue = true;
    this.#later(() => {
      this.#isDue = false;
      let left = Math.ceil((this.#capacity - this.#usedBytes) / CHUNK_BYTES_MAX);
      for (const inflow of this.#waiting) {
        if (left-- <= 0) break;
        this.#waiting.delete(inflow);
        inflow.read();
      }
      this.#admitSoon();
    });
  }
}

export class Inflow {
  readonly #socket: StreamSocket;
  readonly #memory: InflowMemory;
  readonly #chunkMemory: ChunkMemory;
  readonly #chunks: Buffer[] = [];
  /** Whether chunks that arrive are kept here until next() returns them. */
  isClosed = false;
  /** Whether the socket is not read because InflowMemory is full. */
  isStuck = false;
  /** Whether the socket is read only to find its end. */
  isWatching = false;
  /** Whether the end of the connection may have arrived without being reported. */
  isBehind = false;
  keptBytes = 0;
  /** Unread bytes of the session's current chunk, as ChunkMemory has counted them. */
  countedBytes = 0;
  /** Bytes that have arrived since the connection began. */
  receivedBytes = 0;
  /** The argument of the last settle(). */
  #sentBytes = 0;

  constructor(socket: StreamSocket, memory: InflowMemory, chunkMemory: ChunkMemory) {
    this.#socket = socket;
    this.#memory = memory;
    this.#chunkMemory = chunkMemory;
  }

  get isEmpty(): boolean {
    return this.#chunks.length === 0;
  }

  /** Stops reading the socket. `unreadBytes`: bytes of the current chunk whose commands have not run. */
  close(unreadBytes: number): void {
    this.isClosed = this.isBehind = true;
    this.isStuck = this.isWatching = false;
    this.#chunkMemory.forget(this);
    this.#countChunk(unreadBytes);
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

  /** Removes and returns the oldest kept chunk. */
  next(): Buffer | undefined {
    const chunk = this.#chunks.shift();
    if (chunk !== undefined) this.#count(-chunk.length - CHUNK_OVERHEAD_BYTES);
    return chunk;
  }

  /** Reads the socket again; the session gets its chunks at once. REQUIRES: isEmpty. */
  open(): void {
    this.isClosed = this.isStuck = this.isWatching = false;
    this.#countChunk(0);
    this.#chunkMemory.admit(this);
  }

  /** Called by ChunkMemory when there is memory for a chunk. */
  read(): void {
    this.isBehind = false;
    this.#socket.resume();
  }

  /** Reads the socket again if other sessions have made room. */
  retry(): void {
    if (this.isStuck) this.readOn();
    else if (this.isWatching) this.watch();
  }

  /**
   * Called once a second. `sentBytes`: reply bytes that the client has taken so far. `isItsTurn`: its commands do not wait for
   * other clients. If such a client has taken nothing since the last call, its chunk is no longer counted, so that it does not
   * keep other clients waiting.
   */
  settle(sentBytes: number, isItsTurn: boolean): void {
    if (isItsTurn && this.#sentBytes === sentBytes) this.#countChunk(0);
    this.#sentBytes = sentBytes;
  }

  /** Called when the connection has broken. Its last bytes came without regard to the room: drops those that have none. */
  dropExcess(): void {
    while (this.#memory.isFull && !this.isEmpty)
      this.#count(-this.#chunks.pop()!.length - CHUNK_OVERHEAD_BYTES);
  }

  /** Drops everything after the connection has closed. */
  clear(): void {
    this.isStuck = this.isWatching = false;
    this.#chunks.length = 0;
    this.#count(-this.keptBytes);
    this.#chunkMemory.forget(this);
    this.#countChunk(0);
  }

  #count(bytes: number): void {
    this.keptBytes += bytes;
    this.#memory.usedBytes += bytes;
  }

  #countChunk(bytes: number): void {
    if (bytes === this.countedBytes) return;
    const more = bytes - this.countedBytes;
    this.countedBytes = bytes;
    this.#chunkMemory.count(more);
  }
}
