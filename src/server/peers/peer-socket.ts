/**
 * Takes the place of the socket for a PeerSession: finds the ends of the replies that its session writes.
 *
 * A long reply is offered to the other node. The socket takes nothing until that node wants it, and then one piece at a time. So
 * the reply stays in the session's memory, as it does for a client that reads slowly.
 */
import { SCARCE_BYTES_MAX } from "../../base/memory/memory-account.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import type { StreamSocket } from "../../base/net/stream-socket.ts";
import { ReplyScanner } from "../../resp/reply-splitter.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { UnitPieces } from "../../routing/forward-unit.ts";
import type { Session } from "../session/session.ts";

/** Errors decide the outcome of their unit, so they always pass whole. */
const isErrorMarker = (byte: number): boolean => byte === MINUS || byte === BLOB_ERROR;
const MINUS = 0x2d;
const BLOB_ERROR = 0x21;

export interface ReplyLink {
  readonly wholeBytesMax: number;
  hasRoom(): boolean;
  refusalOfReply(length: number): Buffer | undefined;
}

export interface PeerReplies {
  readonly session: Session;
  readonly isEnded: boolean;
  /** Undefined unless the next reply answers a unit, and may leave in pieces. */
  readonly replyPieces: UnitPieces | undefined;
  /** bytes[start, end) is borrowed. */
  onReply(bytes: Buffer, start: number, end: number): void;
  /** The number of replies of the run that is answered next; 0 if the next unit is no run. */
  readonly runLength: number;
  onRunReplies(bytes: Buffer, start: number, end: number): void;
  splitRun(): void;
  /** Called after the last piece of a reply. */
  onPut(length: number): void;
  onResume(): void;
  close(): void;
}

interface LongReply {
  readonly length: number;
  /** The error if the reply is too long. Its bytes are dropped then. */
  readonly refusal: Buffer | undefined;
  leftBytes: number;
  /** Bytes that the link takes now. */
  roomBytes: number;
}

export class PeerSocket implements StreamSocket {
  readonly remoteAddress = "peer";
  readonly remotePort = 0;
  readonly localAddress = "peer";
  readonly localPort = 0;
  readonly #peer: PeerReplies;
  readonly #link: ReplyLink;
  readonly #scanner = new ReplyScanner();
  /** Copies of the parts of an unfinished reply. */
  readonly #parts: Buffer[] = [];
  #long: LongReply | undefined = undefined;

  constructor(peer: PeerReplies, link: ReplyLink) {
    this.#peer = peer;
    this.#link = link;
  }

  get hasOffered(): boolean {
    return this.#long !== undefined;
  }

  /** The length of a later reply is found in the session's buffer. */
  get spillableBytes(): number {
    return this.#long?.leftBytes ?? 0;
  }

  /** Whether the other node has yet to find memory for the offered reply. */
  get isAwaitingSender(): boolean {
    return this.#long !== undefined && this.#long.leftBytes === this.#long.length;
  }

  hasRoom(): boolean {
    return this.#long !== undefined || this.#link.hasRoom();
  }

  write(bytes: Buffer, from: number, count: number): number {
    if (!this.hasRoom()) return 0;
    const to = from + count;
    const shortBytesMax = Math.min(SCARCE_BYTES_MAX, this.#link.wholeBytesMax);
    // Ending the session gives `bytes` away.
    for (let start = from; start < to && !this.#peer.isEnded;) {
      if (this.#long !== undefined) {
        if (this.#long.roomBytes === 0) return start - from;
        start = this.#put(this.#long, bytes, start, to);
        continue;
      }
      if (this.#peer.runLength > 0) {
        start = this.#answerRun(bytes, start, to, shortBytesMax);
        continue;
      }
      const end = this.#scanner.scan(bytes, start, to);
      const mayBeLong = (end < 0 || end - start > shortBytesMax) && this.#parts.length === 0;
      if (mayBeLong && !isErrorMarker(bytes[start]!) && this.#offer(end - start, start - from))
        continue;
      if (end < 0) {
        this.#parts.push(Buffer.from(bytes.subarray(start, to)));
        break;
      }
      if (this.#parts.length === 0) this.#peer.onReply(bytes, start, end);
      else this.#finish(bytes.subarray(start, end));
      start = end;
    }
    return count;
  }

  /** Answers the run if all its replies are there, short and no errors, and returns where they end. Otherwise splits it. */
  #answerRun(bytes: Buffer, start: number, to: number, shortBytesMax: number): number {
    let at = start;
    for (let left = this.#peer.runLength; left > 0; left--) {
      const end = this.#scanner.scan(bytes, at, Math.min(to, at + shortBytesMax));
      if (end < 0 || isErrorMarker(bytes[at]!)) {
        this.#scanner.reset();
        this.#peer.splitRun();
        return start;
      }
      at = end;
    }
    this.#peer.onRunReplies(bytes, start, at);
    return at;
  }

  /** Returns false if the reply at `offset` of the unsent ones passes whole. `known`: its length, or a negative number. */
  #offer(known: number, offset: number): boolean {
    const { replyPieces: pieces, session } = this.#peer;
    if (pieces === undefined) return false;
    const length = known > 0 ? known : lengthOfReply(session.reply, offset);
    const isLong =
      length > this.#link.wholeBytesMax || (pieces.isSenderScarce && length > SCARCE_BYTES_MAX);
    if (!isLong) return false;
    const refusal = this.#link.refusalOfReply(length);
    const long = {
      length,
      refusal,
      leftBytes: length,
      roomBytes: refusal === undefined ? 0 : length,
    };
    this.#long = long;
    this.#scanner.reset();
    if (refusal !== undefined) return true;
    pieces.offer(length, (bytesMax) => {
      if (this.#peer.isEnded) return false;
      long.roomBytes = bytesMax;
      session.onDrain();
      long.roomBytes = 0;
      return long.leftBytes > 0;
    });
    return true;
  }

  /** Returns where the bytes end that it has taken. */
  #put(long: LongReply, bytes: Buffer, start: number, to: number): number {
    const count = Math.min(to - start, long.leftBytes, long.roomBytes);
    const { refusal } = long;
    if (refusal === undefined) this.#peer.replyPieces!.put(bytes, start, start + count);
    long.leftBytes -= count;
    long.roomBytes -= count;
    if (long.leftBytes > 0) return start + count;
    this.#long = undefined;
    if (refusal === undefined) this.#peer.onPut(long.length);
    else this.#peer.onReply(refusal, 0, refusal.length);
    return start + count;
  }

  #finish(last: Buffer): void {
    const reply = Buffer.concat([...this.#parts, last]);
    for (const part of this.#parts.splice(0)) freeBuffer(part);
    this.#peer.onReply(reply, 0, reply.length);
    freeBuffer(reply);
  }

  end(): void {
    this.#peer.close();
  }

  terminate(): void {
    this.#peer.close();
  }

  /** Does nothing: bytes come only in short units, or because they were asked for. */
  pause(): void {}

  resume(): void {
    this.#peer.onResume();
  }
}

/** Returns the length of the reply that begins `offset` bytes into the unsent ones; 0 if it is not all there. */
function lengthOfReply({ buffer, length, pieces }: ReplyWriter, offset: number): number {
  const parts = pieces.flatMap(({ at, bytes, start, end }, index) => [
    buffer.subarray(pieces[index - 1]?.at ?? 0, at),
    bytes.subarray(start, end),
  ]);
  parts.push(buffer.subarray(pieces.at(-1)?.at ?? 0, length));
  const scanner = new ReplyScanner();
  let before = -offset;
  for (const part of parts) {
    const end = scanner.scan(part, Math.max(0, -before), part.length);
    if (end >= 0) return before + end;
    before += part.length;
  }
  return 0;
}
