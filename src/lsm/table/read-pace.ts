/**
 * Decides how a block is read that the block cache lacks. One object for all tables of a disk.
 *
 *     the unit cannot wait ─────────────────────────────────────────► SYNC
 *     its client is alone, or it has waited often ──────────────────► SYNC, unless the disk is slow
 *     the tables exceed memory, and most probes miss ───────────────► LATER, past the page cache; a sample probes
 *     otherwise ──► PROBE the page cache: about 2 µs ── not there ──► LATER, on a thread
 *
 * Where the file system cannot be probed, a read is SYNC unless the disk is slow. The disk counts as slow while slow reads have
 * stopped the event loop for more than SLOW_SHARE of the time. A few are free: a thread that was not scheduled looks like a slow disk.
 */
export const ReadWay = { SYNC: 0, PROBE: 1, LATER: 2 } as const;
export type ReadWay = (typeof ReadWay)[keyof typeof ReadWay];

export interface ReadPaceOptions {
  /** A monotonic clock, microseconds. */
  readonly nowMicros: () => number;
  /** A synchronous read that takes longer is slow. */
  readonly slowReadMicros: number;
  /** For tests: reads are never synchronous by themselves. */
  readonly forceAsync?: boolean;
  /** See LsmTuning. */
  readonly directBytesMin?: number;
}

/** Share of the time that slow synchronous reads may take. */
const SLOW_SHARE = 0.1;
/** Slow reads that are free. */
const FREE_MICROS = 20_000;
/** A longer read counts as this long: after a machine has slept reads would be asynchronous for hours. */
const COUNTED_MICROS_MAX = 1_000_000;
/** A unit runs again after each wait. With more waits, as for a script that follows keys, its time would be quadratic. */
const WAITS_MAX = 8;
/** A key, a false answer of a filter and a page may each cost a wait. A unit with more waits reads many blocks, often in order. */
export const POINT_WAITS_MAX = 3;
/** With fewer hits, the probes that miss cost more than the others save. */
const HIT_SHARE_MIN = 1 / 3;
const PROBE_WEIGHT = 1 / 32;
/** One in so many lookups probes while reads are direct. That also fills the page cache with the blocks that are read most. */
const PROBE_INTERVAL = 32;

export class ReadPace {
  /** Bytes of all tables. */
  tableBytes = 0;
  /** Number of waits for blocks that the open unit has had. */
  waitCount = 0;
  /** Number of reads that the running batch may still make synchronously, because no other client is active. */
  loneReads = 0;
  readonly #directBytesMin: number;
  /** Share of the recent lookups that the page cache has answered. */
  #hitShare = 1;
  #lookupsToProbe = PROBE_INTERVAL;
  readonly #nowMicros: () => number;
  readonly #slowReadMicros: number;
  readonly #forceAsync: boolean;
  /** When the slow reads so far have become SLOW_SHARE of the time. */
  #settledMicros = Number.NEGATIVE_INFINITY;
  /** For how long the open unit may still read synchronously, whatever the disk is like (store/cold-reads.ts). */
  allowanceMicros = 0;
  /** Returns true while the open unit cannot wait for a block at all; undefined unless it is held. */
  isUrgent: (() => boolean) | undefined = undefined;

  constructor(options: ReadPaceOptions) {
    this.#nowMicros = options.nowMicros;
    this.#slowReadMicros = options.slowReadMicros;
    this.#forceAsync = options.forceAsync ?? false;
    this.#directBytesMin = options.directBytesMin ?? Number.POSITIVE_INFINITY;
  }

  /** `isLookup` is false for an iterator, which gains from the kernel's read-ahead. */
  choose(isLookup: boolean): ReadWay {
    if (this === PATIENT_PACE || this.#cannotWait) return ReadWay.SYNC;
    const isPoint = isLookup && this.waitCount < POINT_WAITS_MAX;
    if (this.#forceAsync || (isPoint && this.#directBytesMin === 0)) return ReadWay.LATER;
    if ((this.loneReads > 0 || this.waitCount >= WAITS_MAX) && !this.isAsync) {
      if (this.loneReads > 0) this.loneReads--;
      return ReadWay.SYNC;
    }
    const isDirect = this.#hitShare < HIT_SHARE_MIN && this.tableBytes > this.#directBytesMin;
    if (isPoint && isDirect && --this.#lookupsToProbe > 0) return ReadWay.LATER;
    this.#lookupsToProbe = PROBE_INTERVAL;
    return ReadWay.PROBE;
  }

  /** Called after the probe of a lookup. */
  noteProbe(isHit: boolean): void {
    this.#hitShare += ((isHit ? 1 : 0) - this.#hitShare) * PROBE_WEIGHT;
  }

  /** Whether work on many keys should load their blocks first. */
  get isCold(): boolean {
    return this.isAsync || this.#hitShare < 1 - PROBE_WEIGHT;
  }

  get #cannotWait(): boolean {
    return this.allowanceMicros > 0 || this.isUrgent?.() === true;
  }

  /** Whether the disk is too slow for a synchronous read that could wait. */
  get isAsync(): boolean {
    if (this.#cannotWait) return false;
    return this.#forceAsync || this.#nowMicros() + FREE_MICROS / SLOW_SHARE < this.#settledMicros;
  }

  /** Before a synchronous read: what note() takes. */
  start(): number {
    return this.#nowMicros();
  }

  /** A synchronous read has ended. */
  note(startMicros: number): void {
    const now = this.#nowMicros();
    const micros = now - startMicros;
    if (this.allowanceMicros > 0) this.allowanceMicros -= micros;
    if (micros <= this.#slowReadMicros) return;
    const counted = Math.min(micros, COUNTED_MICROS_MAX) / SLOW_SHARE;
    this.#settledMicros = Math.max(now, this.#settledMicros) + counted;
  }
}

/** For threads that have nothing else to do than to wait: every read is synchronous. */
export const PATIENT_PACE = new ReadPace({
  nowMicros: () => 0,
  slowReadMicros: Number.POSITIVE_INFINITY,
});
