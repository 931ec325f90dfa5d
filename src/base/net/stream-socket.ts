/** The contract between a connection and its transport: a socket of the runtime, of the ring, or within the process. */

export interface StreamSocket {
  /** Undefined on a Unix socket. */
  readonly remoteAddress: string | undefined;
  readonly remotePort: number;
  readonly localAddress: string | undefined;
  readonly localPort: number;
  /** The descriptor; absent within the process. */
  readonly fd?: number;
  /** Bytes on their way, in either direction, that the socket itself keeps in memory. */
  readonly heldBytes?: number;
  /** Set if only so many of the bytes that write() has refused may leave the reply buffer. */
  readonly spillableBytes?: number;
  /** Set if it is known beforehand whether write() takes bytes. After false, onDrain() reports that there is room again. */
  hasRoom?(): boolean;
  /**
   * Takes up to `count` bytes and returns their number, or −1 if the connection has ended. The caller may reuse `bytes` at
   * once. After a short write, onDrain() reports that there is room again.
   */
  write(bytes: Buffer, start: number, count: number): number;
  /** Stops the calls of onData() until resume(). If the connection breaks meanwhile, the bytes that have arrived come before onClose(). */
  pause(): void;
  resume(): void;
  /** Closes the connection after the bytes that write() has taken. */
  end(): void;
  /** Resets the connection at once. */
  terminate(): void;
}

export interface SocketEvents {
  /** Returns true if it keeps `chunk`. Otherwise the socket may use that memory again. */
  onData(chunk: Buffer): boolean;
  /** Returns the longest chunk that is wanted now. A socket may deliver more. */
  readBytesMax?(): number;
  onDrain(): void;
  /** Called when the peer has closed its sending side. It may still read. */
  onEnd(): void;
  /** The last call. It may come within end() or terminate(). */
  onClose(): void;
}

/** Sees the beginnings of all chunks of a turn before the first of them is handled. */
export interface InputPreview {
  /** `bytes` is the same in all calls, and valid until finish() returns. */
  add(bytes: Uint8Array, start: number, end: number): void;
  finish(): void;
}
