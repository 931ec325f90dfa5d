/**
 * The memory of the process, as work takes and gives it (docs/internals/memory.md).
 *
 *     | runtime | log, tables | caches ◄── give way ── | loose bytes | the pool | a seat |      maxmemory
 *
 * Loose bytes are short requests and replies. They are counted after they are there, and never wait. While there are many,
 * memory is scarce, and "short" means far less.
 *
 * All other bytes are taken before they are allocated. They come from the pool, or their holder waits. A request shows its
 * length only bit by bit, so holders wait while they hold memory. They cannot block each other, because the oldest holder that
 * waits gets the seat: it takes what it needs beside the pool, and leaves the seat when it holds nothing.
 *
 * A seated holder may wait for another node, whose memory may wait for this one. So there is a seat for each kind of holder, and
 * a kind waits only for later kinds: client, peer, reply. A further seat is used only while the seated holders are away.
 */
import { assert } from "../assert.ts";
import type { Clock, Timer } from "../clock.ts";
import { SlabPool } from "./slab-pool.ts";

const MIB = 1 << 20;
/** The code, heaps and threads of the runtime under load (bench memory). */
export const RUNTIME_BYTES = 128 * MIB;
/** The length up to which a request or reply is loose: at ordinary times, and while memory is scarce. */
export const LOOSE_BYTES_MAX = MIB;
export const SCARCE_BYTES_MAX = 16 * 1024;
/** Bytes taken at a time for a request that grows beyond a portion. */
const STEP_BYTES = MIB;
const REVIEW_MS = 10;
/** A holder that has had its seat for so many reviews moves to the pool if it fits there … */
const SLOW_REVIEWS = 10;
/** … after so many it lends its unused room to the pool, since its program may wait for another of its connections … */
const LENT_REVIEWS = 100;
/** … and after so many it counts as away, whatever it waits for. */
const AWAY_REVIEWS = 300;
/** More holders, with bytes or waiting for them, are a crowd, which borrows only memory that is spare. */
const BORROWERS_MAX = 4;
/** If only few wait for a lent seat during so many reviews, the holders are no crowd: one program may have them all. */
const STUCK_REVIEWS = 100;

/** client: work for this node's clients. peer: for those of other nodes. reply: a reply of another node. */
export type HolderKind = "client" | "peer" | "reply";

export interface MemoryHolder {
  /** Only the account changes it. */
  heldBytes: number;
  readonly kind: HolderKind;
  /** Whether it waits for another node. */
  isAway?: (() => boolean) | undefined;
}

interface Claim {
  readonly holder: MemoryHolder;
  readonly ticket: number;
  readonly bytes: number;
  /** The headroom that it needs on a seat. If that is more than `bytes`, only a seat will do. */
  readonly roomBytes: number;
  readonly sinceMs: number;
  readonly onTaken: (() => void) | undefined;
  resolve(): void;
}

export class MemoryAccount {
  readonly slabs = new SlabPool(0);
  /** Undefined outside of a server: waits are not timed, and seats are not reviewed. */
  clock: Pick<Clock, "after" | "monotonicMs"> | undefined = undefined;
  /** Has caches make room for bytes that no holder takes, such as a wide segment. REQUIRES: no unit is open. */
  makeRoom: (bytes: number) => void = () => undefined;
  /** Hot. */
  isScarce = false;
  /** Whether the process is near its limit although caches and log have given all that they can. */
  isExhausted = false;
  /** The bytes by which the process may grow before caches give way, as last measured. */
  spareBytes = Number.POSITIVE_INFINITY;
  /** The number of waits that have ended, their time, and the longest of them. */
  readonly waits = { count: 0, totalMs: 0, longestMs: 0 };
  onWaited: ((ms: number) => void) | undefined = undefined;
  #limitBytes = 0;
  #isTight = false;
  /** The bytes that a seated holder may take before caches have to make room. */
  #headroomBytes = Number.POSITIVE_INFINITY;
  #heldBytes = 0;
  #looseBytes = 0;
  /** The holders that have bytes. A lower ticket is an older request. */
  readonly #tickets = new Map<MemoryHolder, number>();
  #lastTicket = 0;
  #review: Timer | undefined = undefined;
  /** The reviews in a row at which few have waited for a lent seat. */
  #stuckReviews = 0;
  /** By ticket. */
  #claims: Claim[] = [];
  /** With the number of reviews that each has been seated for. */
  readonly #seated = new Map<MemoryHolder, number>();
  /** The seated holders that have asked for their seat, and so never move to the pool. */
  readonly #seatKeepers = new Set<MemoryHolder>();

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
    return Math.floor(this.#isTight ? bytes / 4 : bytes);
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
    return this.#claims.length;
  }

  get awaitedBytes(): number {
    return this.#claims.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  isWaiting(holder: MemoryHolder): boolean {
    return this.#claims.some((claim) => claim.holder === holder);
  }

  heldBy(kind: HolderKind): number {
    const holders = this.#tickets.keys().filter((holder) => holder.kind === kind);
    return holders.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
  }

  /** The bytes for which seated holders wait. Caches have to make room for them. */
  get lackedBytes(): number {
    return this.#claims.reduce(
      (sum, { holder, roomBytes }) => sum + (this.#seated.has(holder) ? roomBytes : 0),
      0,
    );
  }

  resize(limitBytes: number): void {
    this.#limitBytes = limitBytes;
    this.setHeadroom(this.#headroomBytes, this.#isTight);
  }

  /** Called with what the process has free, as measured. `isTight`: that is little, and caches have nothing left to give. */
  setHeadroom(bytes: number, isTight: boolean): void {
    this.#headroomBytes = Math.floor(bytes);
    this.#isTight = isTight;
    this.slabs.keep(this.poolBytes / 2);
    this.count(0);
    this.#serve();
  }

  /** Counts loose bytes; a negative number gives them back. */
  count(bytes: number): void {
    this.#looseBytes += bytes;
    this.isScarce = this.#looseBytes > this.poolBytes / 2;
  }

  /** Returns how many bytes to take for a request of which `bytes` are there, the fraction `share` in (0, 1] of the whole. */
  forecast(bytes: number, share: number): number {
    return Math.min(Math.ceil(bytes / share), Math.max(this.portionBytes, bytes + STEP_BYTES));
  }

  /** Whether one request may have `bytes` more. Callers refuse it otherwise. */
  couldFit(holder: MemoryHolder, bytes: number): boolean {
    return holder.heldBytes + bytes <= this.holderBytesMax;
  }

  /** Returns how many bytes the holder can take now without a further seat. */
  roomFor(holder: MemoryHolder): number {
    const ownBytes = this.holderBytesMax - holder.heldBytes;
    return Math.max(
      0,
      Math.min(ownBytes, this.#seated.has(holder) ? this.#headroomBytes : this.#room),
    );
  }

  /** Returns false if the holder would have to wait. */
  tryTake(holder: MemoryHolder, bytes: number): boolean {
    if (bytes === 0) return true;
    const isSeated = this.#seated.has(holder);
    if (isSeated || bytes > this.#room) {
      if (bytes > this.#headroomBytes) return false;
      if (!isSeated && (this.#claims.length > 0 || !this.#hasSeatFor(holder.kind))) return false;
      if (!isSeated) this.#seated.set(holder, 0);
    }
    this.#add(holder, bytes);
    return true;
  }

  /**
   * Returns undefined if the bytes are taken at once, else a promise that resolves once they are. After a wait `onTaken` is
   * called in the moment in which heldBytes grows. It must not call the account.
   */
  take(holder: MemoryHolder, bytes: number, onTaken?: () => void): Promise<void> | undefined {
    return this.tryTake(holder, bytes) ? undefined : this.#wait(holder, bytes, bytes, onTaken);
  }

  /** Takes one byte and a seat, for work that cannot tell how much it needs beyond `leastBytes`. */
  takeSeat(holder: MemoryHolder, leastBytes: number): Promise<void> {
    const wait = this.#wait(holder, 1, leastBytes + 1);
    this.#serve();
    return wait;
  }

  /** For work that others may wait for, so that it must not wait. Returns false if the pool and a seat together have no room. */
  tryForce(holder: MemoryHolder, bytes: number): boolean {
    if (this.tryTake(holder, bytes)) return true;
    if (!this.#seated.has(holder) && this.#heldBytes + bytes > this.poolBytes + this.holderBytesMax)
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
      this.#seatKeepers.delete(holder);
      this.#seated.delete(holder);
    }
    this.#serve();
  }

  /** Ends the holder's wait without the bytes. Returns false if it does not wait. */
  cancel(holder: MemoryHolder): boolean {
    const at = this.#claims.findIndex((claim) => claim.holder === holder);
    if (at < 0) return false;
    this.#claims.splice(at, 1)[0]!.resolve();
    if (holder.heldBytes === 0) this.#seated.delete(holder);
    this.#serve();
    return true;
  }

  #reviewSoon(): void {
    if (this.#claims.length > 0)
      this.#review ??= this.clock?.after(REVIEW_MS, () => this.#reviewSeats());
  }

  /** Frees the seats of slow holders, and finds out which are away. */
  #reviewSeats(): void {
    this.#review = undefined;
    for (const [holder, reviews] of this.#seated) {
      const isSlow =
        reviews >= SLOW_REVIEWS && !this.#seatKeepers.has(holder) && !this.isWaiting(holder);
      if (isSlow && holder.heldBytes <= this.#poolRoom) this.#seated.delete(holder);
      else this.#seated.set(holder, reviews + 1);
    }
    this.#stuckReviews = this.#isStuck ? this.#stuckReviews + 1 : 0;
    this.#serve();
    this.#reviewSoon();
  }

  get #isStuck(): boolean {
    if (this.#claims.length > BORROWERS_MAX) return false;
    return this.#seated
      .entries()
      .some(([holder, reviews]) => reviews >= LENT_REVIEWS && holder.isAway?.() !== true);
  }

  get #room(): number {
    const isLent = this.#seated.values().some((reviews) => reviews >= LENT_REVIEWS);
    if (!isLent) return Math.max(this.#poolRoom, 0);
    const freeBytes = this.#isCrowded ? this.spareBytes - this.#heldBytes : this.#headroomBytes;
    return Math.max(this.#poolRoom, Math.min(freeBytes, this.holderBytesMax - this.#heldBytes));
  }

  /** A crowd that comes one by one is served without a wait, so holders count as well. */
  get #isCrowded(): boolean {
    if (this.#claims.length > BORROWERS_MAX) return true;
    if (this.#stuckReviews >= STUCK_REVIEWS) return false;
    const newcomers = this.#claims.filter(({ holder }) => holder.heldBytes === 0);
    return this.#tickets.size + newcomers.length > BORROWERS_MAX;
  }

  get #poolRoom(): number {
    let room = this.poolBytes - this.#heldBytes;
    for (const { heldBytes } of this.#seated.keys()) room += heldBytes;
    return room;
  }

  #hasSeatFor(kind: HolderKind): boolean {
    for (const [holder, reviews] of this.#seated) {
      const isAway = reviews >= AWAY_REVIEWS || holder.isAway?.() === true;
      if (holder.kind === kind || !isAway) return false;
    }
    return true;
  }

  #add(holder: MemoryHolder, bytes: number, ticket = ++this.#lastTicket): void {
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
    const { promise, resolve } = Promise.withResolvers<void>();
    const ticket = this.#tickets.get(holder) ?? ++this.#lastTicket;
    const sinceMs = this.clock?.monotonicMs() ?? 0;
    const at = this.#claims.findLastIndex((claim) => claim.ticket <= ticket) + 1;
    this.#claims.splice(at, 0, { holder, ticket, bytes, roomBytes, sinceMs, onTaken, resolve });
    this.#reviewSoon();
    return promise;
  }

  /** A claim that fits the pool may pass older ones. These do not starve, since seats go by age. */
  #serve(): void {
    if (this.#claims.length === 0) return;
    let room = this.#room;
    const unseated = new Set<HolderKind>();
    this.#claims = this.#claims.filter((claim) => {
      const { holder, bytes, roomBytes } = claim;
      if ((roomBytes > bytes || bytes > room) && !this.#seated.has(holder)) {
        if (unseated.has(holder.kind)) return true;
        unseated.add(holder.kind);
        if (!this.#hasSeatFor(holder.kind)) return true;
        this.#seated.set(holder, 0);
      }
      if (roomBytes > this.#headroomBytes && this.#seated.has(holder)) return true;
      this.#grant(claim);
      room = this.#room;
      return false;
    });
  }

  #grant({ holder, bytes, roomBytes, ticket, sinceMs, onTaken, resolve }: Claim): void {
    const waitedMs = (this.clock?.monotonicMs() ?? 0) - sinceMs;
    this.onWaited?.(waitedMs);
    this.waits.count++;
    this.waits.totalMs += waitedMs;
    this.waits.longestMs = Math.max(this.waits.longestMs, waitedMs);
    this.#add(holder, bytes, ticket);
    if (roomBytes > bytes) this.#seatKeepers.add(holder);
    onTaken?.();
    resolve();
  }
}
