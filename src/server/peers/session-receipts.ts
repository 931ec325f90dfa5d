/**
 * Follows the numbers of the commands that a PeerSession runs, and logs their receipts (base/record/receipt.ts).
 *
 *     GET a      writes nothing: its reply is kept here
 *     INCR a     its receipt has both replies
 *     GET a      no write follows: nothing is kept
 *
 * The first GET could not be sent again, since it would see the INCR. If the kept replies grow too long, the next write is deferred:
 * it comes again after they have arrived. The same holds if the node keeps too many, as when the writes of many clients are paused.
 *
 * Hot: allocates nothing. The object is its own Receipt, and describes the current command.
 */
import { equalBytes } from "../../base/bytes/bytes.ts";
import { giveBuffer, takeBuffer } from "../../base/memory/buffer-pool.ts";
import { ENTRY_HEAD_BYTES, putEntry } from "../../base/record/receipt.ts";
import type { PeerReceipts } from "../../execution/client.ts";
import type { RunningClient } from "../../execution/handler.ts";
import { DEFERRED_REPLY } from "../../execution/router.ts";
import { commandOf } from "../../execution/table/command-table.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { ForwardUnit } from "../../routing/forward-unit.ts";
import type { Receipt } from "../../store/records/receipt-writer.ts";
import type { Fences } from "./fences.ts";

/** The fields of a numbered unit in the queue. FIRST is the number of the session's requests before it. */
const FIRST = 0;
const REQUESTS = 1;
const NUMBER = 2;
const LAST_WRITE = 3;
const EPOCH = 4;
const FLAGS = 5;
const FIELDS = 6;
const IS_RUN = 1;
const MAY_DEFER = 2;
const TRIM_FIELDS = 1024 * FIELDS;

/** For all sessions of a node. */
const KEPT_BYTES_MAX = 4 * 1024 * 1024;

const NO_BYTES: Buffer = Buffer.alloc(0);
const MOVED = Buffer.from("-MOVED ");

/** What the sessions of a node share. */
export interface ReceiptParts {
  readonly fences: Fences;
  /** The memory of their kept replies. */
  readonly kept: { bytes: number };
}

export class SessionReceipts implements PeerReceipts, Receipt {
  sender = 0;
  /** 0 if the current command has none. */
  number = 0;
  bytes: Uint8Array = NO_BYTES;
  start = 0;
  end = 0;
  earlier = NO_BYTES;
  earlierBytes = 0;
  readonly #client: RunningClient;
  readonly #fences: Fences;
  readonly #kept: ReceiptParts["kept"];
  /** The numbered units that are not wholly answered are #queue[#head, #tail). */
  readonly #queue: number[] = [];
  #head = 0;
  #tail = 0;
  #addedCount = 0;
  #answeredCount = 0;
  /** Whether the current reply is that of its number. MULTI and the queued commands share the number of their EXEC. */
  #isAnswer = false;
  #isLogged = false;
  /** Whether a request of the current unit was refused or deferred. */
  #isTurnedAway = false;
  /** Whether a reply did not fit `earlier`. */
  #isFull = false;
  #refusesRest = false;

  constructor(client: RunningClient, { fences, kept }: ReceiptParts) {
    this.#client = client;
    this.#fences = fences;
    this.#kept = kept;
  }

  /** Whether the client's further units of this message need this session. */
  get keepsReplies(): boolean {
    return this.earlierBytes > 0 || this.#isFull;
  }

  /** REQUIRES: all units are answered, and no further unit of their lanes follows. */
  reset(): void {
    this.number = this.#head = this.#tail = this.#addedCount = this.#answeredCount = 0;
    this.#isFull = this.#refusesRest = this.#isTurnedAway = false;
    this.#dropEarlier();
  }

  /** Called when the session has ended. */
  close(): void {
    this.#isFull = true;
    this.#dropEarlier();
  }

  add(unit: ForwardUnit): void {
    const { number = 0, requests } = unit;
    this.#addedCount += requests;
    if (number === 0) return;
    const queue = this.#queue;
    const at = this.#tail;
    queue[at + FIRST] = this.#addedCount - requests;
    queue[at + REQUESTS] = requests;
    queue[at + NUMBER] = number;
    queue[at + LAST_WRITE] = unit.lastWriteNumber!;
    queue[at + EPOCH] = unit.epoch;
    queue[at + FLAGS] = (unit.kind === "run" ? IS_RUN : 0) | (unit.mayDefer ? MAY_DEFER : 0);
    this.#tail = at + FIELDS;
    this.sender = unit.sender!;
    if (at === this.#head) this.#select();
  }

  /** Finds the number of the next request. */
  #select(): void {
    const queue = this.#queue;
    if (this.#answeredCount === queue[this.#head + FIRST]! + queue[this.#head + REQUESTS]!)
      this.#shift();
    const at = this.#head;
    const place = at === this.#tail ? -1 : this.#answeredCount - queue[at + FIRST]!;
    if (place < 0) {
      this.number = 0;
      return;
    }
    const isRun = (queue[at + FLAGS]! & IS_RUN) !== 0;
    this.number = queue[at + NUMBER]! + (isRun ? place : 0);
    this.#isAnswer = isRun || place === queue[at + REQUESTS]! - 1;
  }

  #shift(): void {
    this.#isTurnedAway = false;
    this.#head += FIELDS;
    if (this.#head < this.#tail && this.#head < TRIM_FIELDS) return;
    if (this.#head < this.#tail) this.#queue.splice(0, this.#head);
    this.#tail -= this.#head;
    this.#head = 0;
  }

  get #lastWrite(): number {
    return this.#queue[this.#head + LAST_WRITE]!;
  }

  /** Once a command is refused, the later ones are, too: they must not overtake it. */
  isFenced(): boolean {
    if (this.number === 0 || !this.#client.context.store.receipts.isOn) return false;
    this.#refusesRest ||=
      this.#fences.isOfOtherEpoch(this.#queue[this.#head + EPOCH]!) ||
      this.#fences.isGivenUp(this.sender, this.number);
    return this.#refusesRest;
  }

  refuseRest(): void {
    this.#refusesRest = true;
  }

  get mustDefer(): boolean {
    if (!this.#isFull || this.number === 0) return false;
    const mayDefer = (this.#queue[this.#head + FLAGS]! & MAY_DEFER) !== 0;
    const { transaction, request } = this.#client;
    return mayDefer && transaction === undefined && commandOf(request)?.mayWrite === true;
  }

  /** Only a write may append to the log: a PUBLISH also runs beside a held unit, and while the store rests. */
  log(start: number): void {
    if (this.#client.lastCommand!.mayWrite && this.#isDue) this.#log(start);
  }

  logTransaction(): void {
    if (this.#isDue) this.#log(this.#client.work.replyStart);
  }

  #log(start: number): void {
    const { reply, context } = this.#client;
    this.#take(reply, start, context.store.receipts.replyBytesMax);
    this.#append();
  }

  logHeld(parts: readonly Buffer[]): void {
    if (!this.#isDue) return;
    this.#takeParts(parts, this.#client.context.store.receipts.replyBytesMax);
    this.#append();
  }

  onTakenBack(): void {
    this.#isLogged = false;
  }

  /** A unit that has only published needs a receipt, too: its repetition would deliver the messages twice. */
  get #isDue(): boolean {
    if (this.number === 0 || !this.#isAnswer || this.number > this.#lastWrite) return false;
    const { store, server } = this.#client.context;
    if (!store.receipts.isOn || store.replica !== undefined) return false;
    return store.receipts.isDue || server.broker.stagedBytes > 0;
  }

  #append(): void {
    const { context, lastCommand } = this.#client;
    const { receipts, housekeeping } = context.store;
    // A script or a transaction may run where only deletions have room.
    receipts.append(this, lastCommand!.onlyDeletes || housekeeping.changeRefusal !== undefined);
    this.bytes = NO_BYTES;
    this.#isLogged = true;
  }

  onAnswered(start: number): void {
    if (this.#isLogged) {
      this.#isLogged = false;
      this.#dropEarlier();
    } else if (this.number !== 0 && this.number < this.#lastWrite) this.#keep(start);
    this.#answeredCount++;
    if (this.#head < this.#tail) this.#select();
  }

  #keep(start: number): void {
    const { reply, context } = this.#client;
    const { buffer } = reply;
    // The commands of a run are answered one by one.
    if ((this.#queue[this.#head + FLAGS]! & IS_RUN) !== 0) this.#isTurnedAway = false;
    this.#isTurnedAway ||=
      buffer[start] === DEFERRED_REPLY[0] ||
      (reply.isErrorAt(start) && equalBytes(buffer, start, MOVED, 0, MOVED.length));
    const { isOn, earlierBytesMax } = context.store.receipts;
    if (!isOn || !this.#isAnswer || this.#isTurnedAway || this.#isFull) return;
    const entryStart = this.earlierBytes + ENTRY_HEAD_BYTES;
    this.#isFull =
      !this.#take(reply, start, earlierBytesMax - entryStart) ||
      !this.#makeRoom(entryStart + this.end - this.start);
    if (!this.#isFull) this.earlierBytes = putEntry(this.earlier, this.earlierBytes, this);
    this.bytes = NO_BYTES;
  }

  /** Lets `earlier` hold so many bytes. Returns false if the node keeps too many. */
  #makeRoom(bytes: number): boolean {
    if (bytes <= this.earlier.length) return true;
    if (this.#kept.bytes >= KEPT_BYTES_MAX) return false;
    const grown = takeBuffer(bytes);
    if (this.earlierBytes > 0) this.earlier.copy(grown, 0, 0, this.earlierBytes);
    this.#replaceEarlier(grown);
    return true;
  }

  #replaceEarlier(buffer: Buffer): void {
    this.#kept.bytes += buffer.length - this.earlier.length;
    giveBuffer(this.earlier);
    this.earlier = buffer;
  }

  #dropEarlier(): void {
    if (this.earlierBytes === 0) return;
    this.#replaceEarlier(NO_BYTES);
    this.earlierBytes = 0;
  }

  /** Makes the reply that begins at `start` the receipt's. Returns false, and makes that empty, if it has more than `bytesMax`. */
  #take(reply: ReplyWriter, start: number, bytesMax: number): boolean {
    const { pieces, buffer, length } = reply;
    if (pieces.length > 0 && pieces.at(-1)!.at >= start)
      return this.#takeParts(partsOf(reply, start), bytesMax);
    const fits = length - start <= bytesMax;
    this.bytes = fits ? buffer : NO_BYTES;
    this.start = fits ? start : 0;
    this.end = fits ? length : 0;
    return fits;
  }

  #takeParts(parts: readonly Buffer[], bytesMax: number): boolean {
    const fits = parts.reduce((sum, { length }) => sum + length, 0) <= bytesMax;
    this.bytes = fits ? Buffer.concat(parts) : NO_BYTES;
    this.start = 0;
    this.end = this.bytes.length;
    return fits;
  }
}

/** Returns the bytes of the last reply, which begins at `start`. A hole at that place belongs to an earlier command. */
const partsOf = ({ pieces, buffer, length }: ReplyWriter, start: number): Buffer[] => {
  const parts: Buffer[] = [];
  let from = start;
  for (const piece of pieces) {
    if (piece.at < start || piece.hole !== "none") continue;
    parts.push(buffer.subarray(from, piece.at), piece.bytes.subarray(piece.start, piece.end));
    from = piece.at;
  }
  return [...parts, buffer.subarray(from, length)];
};
