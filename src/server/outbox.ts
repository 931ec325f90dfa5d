/**
 * The unsent replies of one session. They are tagged with what they depend on, held until that is sure, and sent in order.
 *
 *   reply buffer   [ 0 … gateEnds[0] … gateEnds[1] … length )
 *                  run i leaves when committed ≥ gateTags[i] and confirmed ≥ gateRounds[i]
 *
 * A reply that will come from another node keeps its place by a hole in the buffer. Replies behind an open hole wait.
 *
 * On a node of a cluster each reply is marked with what it reveals, and with the frame that proves it. So waiting replies can be
 * withdrawn if their frames may never be committed. If the connection is to end instead, a hole that stays open holds them back.
 * After a step-down the set's frames may be others with the same indexes, so no gate opens: passProven() decides.
 *
 * Replies that may leave, but that the client does not take, can be spilled. They are then sent from the disk, before all others.
 *
 * Invariant: gateEnds, gateTags and gateRounds ascend. Replies behind the last gate wait for it.
 */

import { firstNotBefore } from "../base/binary-search.ts";
import { copyBytes, copyFewBytes } from "../base/bytes/bytes.ts";
import type { SpillFile } from "../base/disk/spill-file.ts";
import { ByteSpool, SPILL_STEP_BYTES } from "../base/disk/spool.ts";
import { ByteChunks } from "../base/memory/byte-chunks.ts";
import { type MemoryAccount, SCARCE_BYTES_MAX } from "../base/memory/memory-account.ts";
import { freeBuffer } from "../base/memory/slab-pool.ts";
import type { StreamSocket } from "../base/net/stream-socket.ts";
import { isLarge } from "../execution/reply-memory.ts";
import type { Statistics } from "../execution/statistics/statistics.ts";
import { type ReplyEffect, type Withdrawal, withdraw } from "../execution/withdraw-replies.ts";
import {
  freePiece,
  newHole,
  type Piece,
  pieceLength,
  ReplyWriter,
  retirePiece,
} from "../resp/reply-writer.ts";

/** Replies of other nodes up to this length are sent together with their neighbours. */
const JOINED_BYTES_MAX = 16 * 1024;
/** Memory for such replies that an idle connection keeps. */
const ARRIVED_BYTES_KEPT = 4 * 1024;
/**
 * Most replies of other nodes that one session may wait for, and most bytes of them, estimated from the last replies.
 */
const HOLES_MAX = 1024;
const HOLE_BYTES_MAX = 8 << 20;
/** Estimate before the first reply has come. It is high because all replies requested until then will come, however long. */
const EXPECTED_BYTES = 1 << 20;
/** Up to this length, replies need no check of limits. Longer ones are sent at once: the client can begin with them. */
const SHORT_MAX = 1 << 16;
/** The marks of sent replies are dropped in groups of this size. */
const TRIM_MARKS = 1024;
/** Room for so many marks is kept between batches. */
const KEPT_MARKS = 64;

const NOWHERE: Pick<StreamSocket, "write"> = { write: (_bytes, _start, count) => count };

/** The progress of everything that replies wait for. */
export interface Passed {
  /** Highest frame index that is committed. */
  readonly committed: number;
  /** Highest round of reads that is confirmed; 0 outside of clusters. */
  readonly confirmed: number;
  /** The time in ticks, to measure how long replies have waited. */
  readonly ticks: number;
}

export class Outbox {
  readonly reply = new ReplyWriter();
  #socket: Pick<StreamSocket, "write">;
  readonly #statistics: Statistics;
  readonly #account: MemoryAccount;
  readonly #gateEnds: number[] = [];
  readonly #gateTags: number[] = [];
  readonly #gateRounds: number[] = [];
  /** Bytes at the start of the buffer that may leave, since they have passed their gates or never had one. */
  #passed = 0;
  /** Bytes at the start of the buffer that tag() has processed. */
  #tagged = 0;
  /** Ends, effects and proofs of the replies from the first waiting one on, oldest first. An end is a `position`. */
  readonly #markEnds: number[] = [];
  readonly #markEffects: ReplyEffect[] = [];
  readonly #markProofs: number[] = [];
  /** The number of marks; the arrays may be longer. */
  #markCount = 0;
  #consumed = 0;
  #isSending = false;
  #isAsked = false;
  /** Passed.ticks at the time when the oldest gate became the oldest. */
  waitsSinceTick = 0;
  #isBlocked = false;
  #isCleared = false;
  /** Bytes of replies that have been sent. */
  sentBytes = 0;
  /** Index of this node's newest frame that the client's commands have written to or depended on. */
  newestTag = 0;
  /** Estimated length of another node's reply. */
  #expectedBytes = EXPECTED_BYTES;
  /** The length of the last one. Sessions share HOLE_BYTES_MAX, since a small GET waits on the link for all that they have asked for. */
  #lastBytes = 0;
  #shareBytes = HOLE_BYTES_MAX;
  joinedCount = 0;
  /** The short replies of other nodes; undefined until the first one. */
  #arrived: ByteChunks | undefined = undefined;
  /** Holes that stay open: the connection ends at the first of them. */
  #ends: Set<Piece> | undefined = undefined;
  /** Undefined while no reply is on the disk. The outbox is blocked otherwise. */
  #spilled: ByteSpool | undefined = undefined;

  constructor(socket: StreamSocket, statistics: Statistics, account: MemoryAccount) {
    this.#socket = socket;
    this.#statistics = statistics;
    this.#account = account;
  }

  /** Whether the socket took fewer bytes than it was given. It takes more after the event `drain`. */
  get isBlocked(): boolean {
    return this.#isBlocked;
  }

  set isBlocked(value: boolean) {
    if (!this.#isCleared) this.#isBlocked = value;
  }

  /** Whether some replies wait for a commit, or for a round that confirms reads. */
  get isGated(): boolean {
    return this.#gateEnds.length > 0;
  }

  /** Highest frame index that a reply waits for; 0 if none does. */
  get awaitedTag(): number {
    return this.#gateTags.at(-1) ?? 0;
  }

  get isEmpty(): boolean {
    return this.reply.length === 0 && this.reply.pieces.length === 0 && this.#spilled === undefined;
  }

  get spilledBytes(): number {
    return this.#spilled?.length ?? 0;
  }

  get isLong(): boolean {
    return this.reply.length > this.#shortBytesMax;
  }

  get #shortBytesMax(): number {
    return this.#account.isScarce ? SCARCE_BYTES_MAX : SHORT_MAX;
  }

  /** Hot. */
  get isShort(): boolean {
    const { length, pieces } = this.reply;
    return length <= this.#shortBytesMax && pieces.length === 0 && this.#spilled === undefined;
  }

  /**
   * Whether no more commands may run until some replies have left. `isHolding`: the session has taken memory. Then
   * a large value must have left before the next one begins. So must a value in memory of its own if the client does not read.
   */
  isFull(isHolding: boolean): boolean {
    const { pieces, openHoles, pendingBytes } = this.reply;
    if ((isHolding && isLarge(this.reply)) || pendingBytes > this.#account.freeBytes) return true;
    if (this.#spilled !== undefined || (this.isBlocked && pieces[0]?.own !== undefined))
      return true;
    const count = openHoles + this.joinedCount;
    if (count >= HOLES_MAX || count * this.#lastBytes >= this.#shareBytes) return true;
    return count * this.#expectedBytes >= HOLE_BYTES_MAX;
  }

  shareWith(others: number): void {
    this.#shareBytes = Math.max(SCARCE_BYTES_MAX, Math.floor(HOLE_BYTES_MAX / (others + 1)));
  }

  /** Whether few enough bytes are unsent to ask other nodes for more. */
  get hasRoom(): boolean {
    return this.reply.pendingBytes <= this.#account.freeBytes;
  }

  /** Puts another node's reply into its place. Takes ownership of `encoded`. */
  fill(hole: Piece, encoded: Buffer): void {
    this.#expect(encoded.length);
    if (encoded.length > SHORT_MAX) hole.own = encoded;
    this.reply.fill(hole, encoded);
  }

  /** As fill(), but copies bytes[start, end), which has `joinedCount` more replies after the first. Hot. */
  fillFrom(hole: Piece, bytes: Buffer, start: number, end: number, joinedCount = 0): void {
    const length = end - start;
    const meanBytes = Math.ceil(length / (joinedCount + 1));
    this.joinedCount -= joinedCount;
    for (let left = joinedCount; left >= 0; left--) this.#expect(meanBytes);
    if (length > JOINED_BYTES_MAX) {
      hole.own = Buffer.allocUnsafeSlow(length);
      copyBytes(bytes, start, end, hole.own, 0);
      this.reply.fill(hole, hole.own);
      return;
    }
    this.#arrived ??= new ByteChunks(ARRIVED_BYTES_KEPT);
    const at = this.#arrived.take(length);
    copyFewBytes(bytes, start, end, this.#arrived.chunk, at);
    this.reply.fill(hole, this.#arrived.chunk, at, at + length);
  }

  #expect(length: number): void {
    this.#lastBytes = length;
    const excess = this.#expectedBytes - length;
    this.#expectedBytes = excess > 0 ? length + excess - Math.ceil(excess / 4) : length;
  }

  /** Where the next reply begins, counted in bytes since the connection began. */
  get position(): number {
    return this.#consumed + this.reply.length;
  }

  /** Whether all replies before `position` have been sent. */
  hasSent(position: number): boolean {
    return this.#consumed >= position;
  }

  /** Marks the end of the reply to one command. The reply is true if frame `proof` of this epoch is ever committed. */
  mark(effect: ReplyEffect, proof = 0): void {
    // Replies that are never withdrawn share a mark.
    if (
      effect === "none" &&
      this.#markCount > 0 &&
      this.#markEffects[this.#markCount - 1] === effect
    )
      this.#markCount--;
    this.#markEnds[this.#markCount] = this.#consumed + this.reply.length;
    this.#markProofs[this.#markCount] = proof;
    this.#markEffects[this.#markCount++] = effect;
  }

  /** Called in place of tag() if the commands have left no replies. */
  dropSilentMarks(): void {
    if (!this.isGated) this.#dropMarks(this.#markCount);
  }

  /** Returns the number of writes whose replies wait. */
  countWaitingWrites(passed: Passed): number {
    this.#readyBytes(passed);
    if (!this.isGated) return 0;
    let count = 0;
    for (let at = this.#firstWaitingMark; at < this.#markCount; at++)
      if (this.#markEffects[at] === "write" || this.#markEffects[at] === "beyond") count++;
    return count;
  }

  get #firstWaitingMark(): number {
    const start = this.#consumed + this.#passed;
    return firstNotBefore(this.#markCount, (at) => this.#markEnds[at]! <= start);
  }

  /** Lets the waiting replies, and all later ones, wait for passProven() or their withdrawal. Returns true if none has waited. */
  closeGates(passed: Passed): boolean {
    this.#readyBytes(passed);
    const isFirst = !this.isGated;
    if (isFirst) this.#begin(this.reply.length, 0, 0, passed);
    this.#gateTags.fill(Number.POSITIVE_INFINITY);
    return isFirst;
  }

  /**
   * Lets the replies leave that the frames up to `last` prove. Returns false if others are left. Either way, withdraw() or
   * endAtGate() has to follow. REQUIRES: closeGates() was called.
   */
  passProven(last: number): boolean {
    for (let at = this.#firstWaitingMark; at < this.#markCount; at++) {
      if (this.#markEffects[at] !== "none" && this.#markProofs[at]! > last) return false;
      this.#passed = this.#markEnds[at]! - this.#consumed;
    }
    return true;
  }

  /** Whether the reply to the last command is the only one that waits. */
  get waitsOnlyForLast(): boolean {
    return this.#firstWaitingMark === this.#markCount - 1;
  }

  /** Tags the replies written since the last call. Returns true if they have to wait and no reply did before. */
  tag(tag: number, round: number, passed: Passed): boolean {
    const end = this.reply.length;
    const last = this.#gateEnds.length - 1;
    const isSure = tag <= passed.committed && round <= passed.confirmed;
    if (last < 0) {
      if (isSure) this.#dropMarks(this.#markCount);
      else this.#begin(end, tag, round, passed);
    } else if (!isSure && (tag > this.#gateTags[last]! || round > this.#gateRounds[last]!)) {
      this.#gateEnds.push(end);
      this.#gateTags.push(Math.max(tag, this.#gateTags[last]!));
      this.#gateRounds.push(Math.max(round, this.#gateRounds[last]!));
    } else {
      // Replies keep the order of requests, so these wait for the ones before them.
      this.#gateEnds[last] = end;
    }
    this.#tagged = end;
    return last < 0 && !isSure;
  }

  #begin(end: number, tag: number, round: number, passed: Passed): void {
    this.#passed = this.#tagged;
    this.waitsSinceTick = passed.ticks;
    this.#gateEnds.push(end);
    this.#gateTags.push(tag);
    this.#gateRounds.push(round);
  }

  /**
   * Replaces the replies that wait by errors. Holes stay.
   * REQUIRES: all replies are tagged and marked.
   */
  withdraw(withdrawal: Withdrawal, passed: Passed): void {
    this.#readyBytes(passed);
    if (!this.isGated) return;
    const from = this.#passed;
    const marks = this.#markEnds.slice(0, this.#markCount).map((end, index) => ({
      end: end - this.#consumed,
      effect: this.#markEffects[index]!,
    }));
    withdraw(this.reply, from, marks, withdrawal);
    this.#clearGates();
    this.#tagged = this.reply.length;
  }

  /** Sends nothing from an open hole on. */
  endAt(hole: Piece): void {
    this.#ends ??= new Set();
    this.#ends.add(hole);
  }

  /** Sends nothing from the first reply on that waits. Returns false if none waits. REQUIRES: all replies are tagged. */
  endAtGate(passed: Passed): boolean {
    this.#readyBytes(passed);
    if (!this.isGated) return false;
    const { pieces } = this.reply;
    const hole = newHole(this.#passed);
    pieces.splice(pieces.findLastIndex(({ at }) => at <= hole.at) + 1, 0, hole);
    this.reply.openHoles++;
    this.endAt(hole);
    this.#clearGates();
    return true;
  }

  get hasEnd(): boolean {
    return this.#ends !== undefined;
  }

  /** Whether all replies before the place of endAt() have been sent. */
  get isAtEnd(): boolean {
    const first = this.reply.pieces[0];
    return first?.at === 0 && this.#ends?.has(first) === true && this.#spilled === undefined;
  }

  /**
   * Sends all replies that may leave. The socket may call this again during a write; the outer call then sends the rest.
   * Returns true if it has blocked itself after a step of spilled replies. Throws a DiskError if those cannot be read.
   */
  send(passed: Passed): boolean {
    this.#isAsked = true;
    if (this.#isSending) return false;
    this.#isSending = true;
    let hasYielded = false;
    while (this.#isAsked) {
      this.#isAsked = false;
      if (this.#spilled !== undefined && this.#sendSpilled(this.#spilled)) hasYielded = true;
      this.#sendReady(passed);
    }
    this.#isSending = false;
    return hasYielded;
  }

  /** Moves a step of the replies that the socket has refused to the disk, until `bytesMax` are there. Returns false if none have moved. */
  spill(file: SpillFile, passed: Passed, bytesMax = Number.POSITIVE_INFINITY): boolean {
    if (!this.isBlocked || this.#isSending) return false;
    const spool = this.#spilled ?? new ByteSpool(file);
    const [socket, before] = [this.#socket, spool.length];
    const end = Math.min(bytesMax, before + SPILL_STEP_BYTES);
    this.#socket = {
      write: (bytes, start, count) =>
        spool.write(
          bytes.subarray(start, start + Math.min(count, Math.max(0, end - spool.length))),
        ),
    };
    this.isBlocked = false;
    this.#sendReady(passed);
    this.isBlocked = true;
    this.#socket = socket;
    // They count as sent when they leave the disk.
    this.#count(before - spool.length);
    if (spool.length > 0) this.#spilled = spool;
    return spool.length > before;
  }

  #sendSpilled(spool: ByteSpool): boolean {
    const leftBytes = spool.length - 2 * SPILL_STEP_BYTES;
    while (spool.length > 0 && !this.isBlocked) {
      this.isBlocked = spool.length <= leftBytes;
      if (this.isBlocked) return true;
      const bytes = spool.peek(0);
      const written = Math.max(0, this.#socket.write(bytes, 0, bytes.length));
      if (this.#spilled === undefined) return false;
      this.isBlocked = written < bytes.length;
      this.#count(written);
      spool.drop(written);
      freeBuffer(bytes);
    }
    if (spool.length === 0) this.#spilled = undefined;
    return false;
  }

  #sendReady(passed: Passed): void {
    if (this.isBlocked) return;
    const { pieces } = this.reply;
    let ready = this.#readyBytes(passed);
    if (pieces[0]?.hole === "filled") ready -= this.#joinHoles(ready);
    while (pieces.length > 0 && !this.isBlocked && isReady(pieces[0]!, ready)) {
      const piece = pieces[0]!;
      if (piece.at > 0) ready -= this.#write(piece.at);
      else if (piece.hole === "open") return;
      else this.#writePiece(piece);
    }
    if (ready > 0 && !this.isBlocked) this.#write(ready);
  }

  /** Called when the socket has closed and the session continues. Replies wait as before, and are dropped when they may leave. */
  discard(): void {
    this.#socket = NOWHERE;
    this.#spilled?.clear();
    this.#spilled = undefined;
  }

  /** Drops all replies after the connection has closed. */
  clear(): void {
    this.isBlocked = false;
    this.#isCleared = true;
    this.discard();
    for (const piece of this.reply.pieces.splice(0)) freePiece(piece);
    this.reply.openHoles = 0;
    this.#clearGates();
    this.#consume(this.reply.length);
  }

  #clearGates(): void {
    this.#gateEnds.length = 0;
    this.#gateTags.length = 0;
    this.#gateRounds.length = 0;
    this.#dropMarks(this.#markCount);
    this.#passed = 0;
  }

  /** Sends buffer[0, count). Returns the number of bytes that the socket took. */
  #write(count: number): number {
    const written = this.#socket.write(this.reply.buffer, 0, count);
    if (written < 0) {
      this.isBlocked = true;
      return 0;
    }
    this.isBlocked = written < count;
    this.#count(written);
    this.#consume(written);
    return written;
  }

  #consume(count: number): void {
    this.reply.consume(count);
    this.#consumed += count;
    this.#passed = Math.max(0, this.#passed - count);
    this.#tagged = Math.max(0, this.#tagged - count);
    for (let i = 0; i < this.#gateEnds.length; i++) this.#gateEnds[i]! -= count;
  }

  /**
   * Joins the short filled holes at the start and the bytes between them into one piece, since a write to a socket costs as
   * much as many replies. Returns the number of bytes that have moved from the buffer into the piece.
   */
  #joinHoles(ready: number): number {
    const { pieces } = this.reply;
    const first = pieces[0]!;
    let count = 0;
    let length = 0;
    // Whether the replies follow each other in one chunk.
    let isRange = true;
    for (; count < pieces.length; count++) {
      const piece = pieces[count]!;
      if (piece.hole !== "filled" || piece.at > ready || pieceLength(piece) > JOINED_BYTES_MAX)
        break;
      if (piece.own !== undefined || piece.at > SHORT_MAX) break;
      isRange &&= piece.at === 0 && piece.bytes === first.bytes;
      isRange &&= piece.start === first.start! + length;
      length += pieceLength(piece);
    }
    if (count === 0) return 0;
    const moved = isRange ? 0 : this.#copyTogether(count, length, ready);
    if (isRange) first.end = first.start! + length;
    dropPieces(pieces, 1, count);
    if (moved > 0) this.#consume(moved);
    first.at = 0;
    return moved;
  }

  /** Makes the first piece a copy of `count` holes of `length` bytes, and of the replies around them. Returns the bytes of those. */
  #copyTogether(count: number, length: number, ready: number): number {
    const { pieces, buffer } = this.reply;
    const lastAt = pieces[count - 1]!.at;
    const takesRest = count === pieces.length && ready - lastAt <= JOINED_BYTES_MAX;
    const moved = takesRest ? ready : lastAt;
    this.#arrived ??= new ByteChunks(ARRIVED_BYTES_KEPT);
    const start = this.#arrived.take(moved + length);
    const { chunk } = this.#arrived;
    let from = 0;
    let to = start;
    for (let i = 0; i < count; i++) {
      const piece = pieces[i]!;
      copyFewBytes(buffer, from, piece.at, chunk, to);
      to += piece.at - from;
      from = piece.at;
      copyFewBytes(piece.bytes, piece.start!, piece.end!, chunk, to);
      to += pieceLength(piece);
    }
    copyFewBytes(buffer, from, moved, chunk, to);
    const first = pieces[0]!;
    first.bytes = chunk;
    first.start = start;
    first.end = start + moved + length;
    return moved;
  }

  #writePiece(piece: Piece): void {
    const { bytes, start = 0 } = piece;
    const length = pieceLength(piece);
    // The hole of a command under CLIENT REPLY OFF is filled with no bytes.
    const written = length === 0 ? 0 : Math.max(0, this.#socket.write(bytes, start, length));
    if (length > 0) this.#count(written);
    this.isBlocked = written < length;
    if (this.isBlocked) {
      if (piece.hole === "none") piece.bytes = bytes.subarray(written);
      else piece.start = start + written;
      return;
    }
    const { pieces } = this.reply;
    // The write may have closed the connection.
    if (this.#isCleared) return;
    dropPieces(pieces, 0, 1);
    if (pieces.length === this.reply.openHoles) this.#arrived?.clear(!this.#account.isTight);
  }

  #count(written: number): void {
    this.#statistics.writes++;
    this.#statistics.netOutputBytes += written;
    this.sentBytes += written;
  }

  /** Returns the number of bytes at the start of `reply` that may leave, and drops the gates that they have passed. */
  #readyBytes(passed: Passed): number {
    if (this.#gateEnds.length === 0) return this.reply.length;
    while (this.#isFirstPassed(passed)) {
      this.#passed = this.#gateEnds.shift()!;
      this.#gateTags.shift();
      this.#gateRounds.shift();
      this.waitsSinceTick = passed.ticks;
    }
    this.#trimMarks();
    return this.#gateEnds.length === 0 ? this.reply.length : this.#passed;
  }

  #isFirstPassed({ committed, confirmed }: Passed): boolean {
    if (this.#gateEnds.length === 0) return false;
    return this.#gateTags[0]! <= committed && this.#gateRounds[0]! <= confirmed;
  }

  #trimMarks(): void {
    const ends = this.#markEnds;
    if (this.#gateEnds.length === 0) this.#dropMarks(this.#markCount);
    else if (this.#markCount > TRIM_MARKS && ends[TRIM_MARKS]! <= this.#consumed + this.#passed)
      this.#dropMarks(TRIM_MARKS);
  }

  /** Drops the `count` oldest marks. */
  #dropMarks(count: number): void {
    this.#markCount -= count;
    if (this.#markCount === 0 && this.#markEnds.length <= KEPT_MARKS) return;
    if (this.#markCount === 0) {
      this.#markEnds.length = this.#markEffects.length = this.#markProofs.length = 0;
      return;
    }
    this.#markEnds.splice(0, count);
    this.#markEffects.splice(0, count);
    this.#markProofs.splice(0, count);
  }
}

/** Retires pieces[start, end). splice() would make an array of them. */
const dropPieces = (pieces: Piece[], start: number, end: number): void => {
  if (start === end) return;
  for (let at = start; at < end; at++) retirePiece(pieces[at]!);
  for (let at = end; at < pieces.length; at++) pieces[at - end + start] = pieces[at]!;
  for (let left = end - start; left > 0; left--) pieces.pop();
};

/**
 * Whether a piece may leave. A hole only needs the bytes before it. An ordinary piece is part of a reply that goes on behind
 * it, so these bytes must be ready, too.
 */
const isReady = (piece: Piece, ready: number): boolean => {
  return piece.hole === "none" ? piece.at < ready : piece.at <= ready;
};
