/**
 * The memory of the process, as work reserves it (docs/internals/memory.md).
 *
 *     | runtime | log, tables | caches ◄── give way ── | loose bytes | the pool | an overdraft |      maxmemory
 *
 * Loose bytes are short requests and replies. They are counted after they are there, and never wait. While there are many,
 * memory is scarce, and "short" means far less.
 *
 * All other bytes are reserved before they are allocated. They come from the pool, or their holder waits. A request shows its
 * length only bit by bit, so holders wait while they hold memory. They cannot block each other, because the oldest one may
 * overdraw: it takes what it needs beside the pool. Every holder ends soon, since one that waits for its client or for a pause
 * is spilled (server/session/spiller.ts).
 *
 * A holder may wait for another node, whose memory may wait for this one. So each kind of holder has its own overdraft, and a kind
 * waits only for later kinds: client, peer, reply. A further overdraft begins only while the earlier ones are away.
 */
import { assert } from "../assert.ts";
import type { Clock } from "../clock.ts";
import { NO_MEMORY_IN_TIME } from "../reply-errors.ts";
import { SlabPool } from "./slab-pool.ts";

const MIB = 1 << 20;
/** The code, heaps and threads of the runtime under load (bench memory). */
export const RUNTIME_BYTES = 128 * MIB;
/** The length up to which a request or reply is loose: at ordinary times, and while memory is scarce. */
export const LOOSE_BYTES_MAX = MIB;
export const SCARCE_BYTES_MAX = 16 * 1024;
/** Bytes taken at a time for a request that grows beyond a portion. */
const STEP_BYTES = MIB;
/** Thousands may wait, so only review() looks at all claims. */
const PASSED_CLAIMS_MAX = 32;
/** An overdraft of this age is overdue: its holder may wait for anything. */
const OVERDUE_MS = 2000;

/** client: work for this node's clients. peer: for those of other nodes. reply: a reply of another node. */
export type HolderKind = "client" | "peer" | "reply";

export interface MemoryHolder {
  /** Only the account changes it. */
  heldBytes: number;
  readonly kind: HolderKind;
  /** Bytes on the disk that it will need in memory again. */
  readonly spilledBytes?: number;
  /** Whether its command was spilled while it waited for admission. It counts as older than others, which may wait for its place. */
  readonly wasSpilled?: boolean;
  /** Whether it waits for another node. */
  isAway?: (() => boolean) | undefined;
}

interface Claim extends PromiseWithResolvers<void> {
  readonly holder: MemoryHolder;
  readonly ticket: number;
  readonly bytes: number;
  /** The headroom that it needs for an overdraft. If that is more than `bytes`, the pool will not do. */
  readonly roomBytes: number;
  readonly sinceMs: number;
  readonly onTaken: (() => void) | undefined;
}

interface Overdraft {
  readonly sinceMs: number;
  /** Whether the holder has asked for it, and so never moves to the pool. */
  isKept: boolean;
}

export class MemoryAccount {
  readonly slabs = new SlabPool(0);
  /** Undefined outside of a server: waits are not timed. */
  clock: Pick<Clock, "monotonicMs"> | undefined = undefined;
  /** Has caches make room for bytes that no holder takes, such as a wide segment. REQUIRES: no unit is open. */
  makeRoom: (bytes: number) => void = () => undefined;
  /** Called while memory is scarce, and when a holder begins to wait. It must not call the account. */
  onShort: (() => void) | undefined = undefined;
  /** Returns whether so many bytes of waiting holders could move to the disk. */
  canSpill: (bytes: number) => boolean = () => true;
  /** Whether the loose bytes exceed half of the pool, and all of it. Hot. */
  isScarce = false;
  isFlooded = false;
  /** Whether little is free, and the log has given all that it can. Idle connections then keep no buffers. */
  isTight = false;
  /** Whether one long request or write needs the room of the pool. Memory is scarce then, and only overdrafts are granted. */
  isPoolClosed = false;
  /** Whether the process is near its limit although caches and log have given all that they can. */
  isExhausted = false;
  /** The number of waits that have got their memory, their time, the longest of them, and the number of those refused. */
  readonly waits = { count: 0, totalMs: 0, longestMs: 0, refusedCount: 0 };
  sessionCount = 0;
  onWaited: ((ms: number) => void) | undefined = undefined;
  #limitBytes = 0;
  /** The bytes that may be overdrawn before caches have to make room. */
  #headroomBytes = Number.POSITIVE_INFINITY;
  #heldBytes = 0;
  #looseBytes = 0;
  /** The holders that have bytes. A lower ticket is an older request. */
  readonly #tickets = new Map<MemoryHolder, number>();
  #lastTicket = 0;
  /** By ticket. */
  readonly #queues: Record<HolderKind, Claim[]> = { client: [], peer: [], reply: [] };
  readonly #claimOf = new Map<MemoryHolder, Claim>();
  readonly #overdrafts = new Map<MemoryHolder, Overdraft>();

  constructor(limitBytes: number) {
    this.resize(limitBytes);
  }

  get limitBytes(): number {
    return this.#limitBytes;
  }

  /** The size for which commands plan their work. */
  get portionBytes(): number {
    return Math.floor(this.#limitBytes / 8);
  }

  /** The most that one request may hold: enough to read one value and to write or return another. */
  get holderBytesMax(): number {
    return 2 * this.portionBytes;
  }

  get poolBytes(): number {
    const bytes = Math.max(this.#limitBytes / 16, (this.#limitBytes - RUNTIME_BYTES) / 8);
    return Math.floor(this.isTight ? bytes / 4 : bytes);
  }

  /** The length up to which a request or a reply is loose now. */
  get freeBytes(): number {
    return this.isScarce ? SCARCE_BYTES_MAX : LOOSE_BYTES_MAX;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  get looseBytes(): number {
    return this.#looseBytes;
  }

  get waitingCount(): number {
    return this.#claimOf.size;
  }

  get awaitedBytes(): number {
    return this.#claimOf.values().reduce((sum, { bytes }) => sum + bytes, 0);
  }

  isWaiting(holder: MemoryHolder): boolean {
    return this.#claimOf.has(holder);
  }

  /** Returns how long the holder has waited; 0 if it does not wait. */
  waitedMs(holder: MemoryHolder): number {
    const claim = this.#claimOf.get(holder);
    return claim === undefined ? 0 : this.#nowMs - claim.sinceMs;
  }

  heldBy(kind: HolderKind): number {
    const holders = this.#tickets.keys().filter((holder) => holder.kind === kind);
    return holders.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
  }

  /** The bytes for which overdrafts wait. Caches have to make room for them. */
  get lackedBytes(): number {
    const claims = this.#overdrafts.keys().map((holder) => this.#claimOf.get(holder));
    return claims.reduce((sum, claim) => sum + (claim?.roomBytes ?? 0), 0);
  }

  resize(limitBytes: number): void {
    this.#limitBytes = limitBytes;
    this.setHeadroom(this.#headroomBytes, this.isTight);
  }

  /** Called with what the process has free, as measured. */
  setHeadroom(bytes: number, isTight: boolean): void {
    this.#headroomBytes = Math.floor(bytes);
    this.isTight = isTight;
    this.slabs.keep(this.isPoolClosed ? 0 : this.poolBytes / 2);
    this.count(0);
    this.#serve();
  }

  /** Counts loose bytes; a negative number gives them back. */
  count(bytes: number): void {
    this.#looseBytes += bytes;
    this.isScarce = this.isPoolClosed || this.#looseBytes > this.poolBytes / 2;
    this.isFlooded = this.#looseBytes > this.poolBytes;
    if (this.isScarce) this.onShort?.();
  }

  /** Returns how many bytes to take for a request of which `bytes` are there, the fraction `share` in (0, 1] of the whole. */
  forecast(bytes: number, share: number): number {
    return Math.min(Math.ceil(bytes / share), Math.max(this.portionBytes, bytes + STEP_BYTES));
  }

  /** Whether one request may have `bytes` more. Callers refuse it otherwise. */
  couldFit(holder: MemoryHolder, bytes: number): boolean {
    return holder.heldBytes + (holder.spilledBytes ?? 0) + bytes <= this.holderBytesMax;
  }

  /** Returns how many bytes the holder can take now without a further overdraft. */
  roomFor(holder: MemoryHolder): number {
    const ownBytes = this.holderBytesMax - holder.heldBytes;
    return Math.max(
      0,
      Math.min(ownBytes, this.#overdrafts.has(holder) ? this.#headroomBytes : this.#room),
    );
  }

  /** Returns false if the holder would have to wait. */
  tryTake(holder: MemoryHolder, bytes: number): boolean {
    if (bytes === 0) return true;
    const isOverdrawn = this.#overdrafts.has(holder);
    if (isOverdrawn || bytes > this.#room) {
      if (bytes > this.#headroomBytes) return false;
      if (!isOverdrawn && (this.#claimOf.size > 0 || !this.#overdraw(holder))) return false;
    }
    this.#add(holder, bytes);
    return true;
  }

  /**
   * Returns undefined if the bytes are taken at once, else a promise that resolves once they are, or see refuse(). After a wait `onTaken` is
   * called in the moment in which heldBytes grows. It must not call the account.
   */
  take(holder: MemoryHolder, bytes: number, onTaken?: () => void): Promise<void> | undefined {
    return this.tryTake(holder, bytes) ? undefined : this.#wait(holder, bytes, bytes, onTaken);
  }

  /** Takes one byte and an overdraft, for work that cannot tell how much it needs beyond `leastBytes`. */
  takeOverdraft(holder: MemoryHolder, leastBytes: number): Promise<void> {
    const wait = this.#wait(holder, 1, leastBytes + 1);
    this.#serve();
    return wait;
  }

  /** For work that others may wait for, so that it must not wait. Returns false if the pool and an overdraft together have no room. */
  tryForce(holder: MemoryHolder, bytes: number): boolean {
    if (this.tryTake(holder, bytes)) return true;
    if (
      !this.#overdrafts.has(holder) &&
      this.#heldBytes + bytes > this.poolBytes + this.holderBytesMax
    )
      return false;
    this.#add(holder, bytes);
    return true;
  }

  give(holder: MemoryHolder, bytes: number): void {
    assert(bytes >= 0, "the bytes that are given back are negative or not finite");
    assert(bytes <= holder.heldBytes, "a holder gives back more than it has");
    if (bytes === 0) return;
    holder.heldBytes -= bytes;
    this.#heldBytes -= bytes;
    this.#headroomBytes += bytes;
    if (holder.heldBytes === 0) {
      this.#tickets.delete(holder);
      this.#overdrafts.delete(holder);
    }
    this.#serve();
  }

  /** Ends the holder's wait without the bytes. Returns false if it does not wait. */
  cancel(holder: MemoryHolder): boolean {
    const claim = this.#claimOf.get(holder);
    if (claim === undefined) return false;
    this.#claimOf.delete(holder);
    this.#queues[holder.kind].splice(this.#queues[holder.kind].indexOf(claim), 1);
    claim.resolve();
    if (holder.heldBytes === 0 && this.#overdrafts.delete(holder)) this.#serve();
    return true;
  }

  /** As cancel(), but the holder's promise is rejected with a Refusal. */
  refuse(holder: MemoryHolder): void {
    this.#claimOf.get(holder)?.reject(NO_MEMORY_IN_TIME);
    if (this.cancel(holder)) this.waits.refusedCount++;
  }

  /** Called some times a second while holders wait. Ends the overdrafts that fit the pool by now. */
  review(): void {
    for (const [holder, { isKept }] of this.#overdrafts)
      if (!isKept && !this.isWaiting(holder) && holder.heldBytes <= this.#room)
        this.#overdrafts.delete(holder);
    this.#serve(Number.POSITIVE_INFINITY);
  }

  get #nowMs(): number {
    return this.clock?.monotonicMs() ?? 0;
  }

  get #room(): number {
    if (this.isPoolClosed) return 0;
    let room = this.poolBytes - this.#heldBytes;
    for (const { heldBytes } of this.#overdrafts.keys()) room += heldBytes;
    return room;
  }

  /** Returns false if the holder may not overdraw now. One of its own kind is passed if another node keeps that overdue. */
  #overdraw(holder: MemoryHolder): boolean {
    let ownKindCount = 0;
    for (const [other, { sinceMs }] of this.#overdrafts) {
      const isAway = other.isAway?.() === true;
      const isOverdue = this.#nowMs - sinceMs >= OVERDUE_MS;
      const isPassed =
        other.kind === holder.kind
          ? isAway && isOverdue && ownKindCount++ === 0
          : isAway || isOverdue;
      if (!isPassed) return false;
    }
    this.#overdrafts.set(holder, { sinceMs: this.#nowMs, isKept: false });
    return true;
  }

  #newTicket({ wasSpilled }: MemoryHolder): number {
    return ++this.#lastTicket + (wasSpilled === true ? Number.MIN_SAFE_INTEGER : 0);
  }

  #add(holder: MemoryHolder, bytes: number, ticket = this.#newTicket(holder)): void {
    assert(Number.isFinite(bytes), "the bytes for the account are not finite");
    if (holder.heldBytes === 0) this.#tickets.set(holder, ticket);
    holder.heldBytes += bytes;
    this.#heldBytes += bytes;
    this.#headroomBytes -= bytes;
  }

  #wait(
    holder: MemoryHolder,
    bytes: number,
    roomBytes: number,
    onTaken?: () => void,
  ): Promise<void> {
    assert(Number.isFinite(bytes), "the bytes for the account are not finite");
    const ticket = this.#tickets.get(holder) ?? this.#newTicket(holder);
    const wait = Promise.withResolvers<void>();
    const claim = { ...wait, holder, ticket, bytes, roomBytes, sinceMs: this.#nowMs, onTaken };
    const queue = this.#queues[holder.kind];
    queue.splice(queue.findLastIndex((each) => each.ticket <= ticket) + 1, 0, claim);
    this.#claimOf.set(holder, claim);
    this.onShort?.();
    return wait.promise;
  }

  /** A claim that fits the pool may pass older ones. These do not starve, since overdrafts go by age. */
  #serve(passedMax = PASSED_CLAIMS_MAX): void {
    if (this.#claimOf.size === 0) return;
    const queues = Object.values(this.#queues).filter(({ length }) => length > 0);
    for (const queue of queues.sort((a, b) => a[0]!.ticket - b[0]!.ticket)) {
      for (let at = 0; at < queue.length && at <= passedMax;) {
        if (!this.#isDue(queue[at]!, at === 0)) at++;
        else this.#grant(at === 0 ? queue.shift()! : queue.splice(at, 1)[0]!);
      }
    }
  }

  #isDue({ holder, bytes, roomBytes }: Claim, isOldest: boolean): boolean {
    const isOverdrawn = this.#overdrafts.has(holder);
    if (!isOverdrawn && roomBytes === bytes && bytes <= this.#room) return true;
    return (
      (isOverdrawn || (isOldest && this.#overdraw(holder))) && roomBytes <= this.#headroomBytes
    );
  }

  #grant({ holder, bytes, roomBytes, ticket, sinceMs, onTaken, resolve }: Claim): void {
    const waitedMs = this.#nowMs - sinceMs;
    this.#claimOf.delete(holder);
    this.onWaited?.(waitedMs);
    this.waits.count++;
    this.waits.totalMs += waitedMs;
    this.waits.longestMs = Math.max(this.waits.longestMs, waitedMs);
    this.#add(holder, bytes, ticket);
    if (roomBytes > bytes) this.#overdrafts.get(holder)!.isKept = true;
    onTaken?.();
    resolve();
  }
}
