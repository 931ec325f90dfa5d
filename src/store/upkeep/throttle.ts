/**
 * Slows writers to the lowest of four rates, and reports when and why it does:
 *
 *   - the rate that merges sustain (merge-pace.ts)
 *   - the rate at which the free arenas last until the flush ends (log/flush-pace.ts)
 *   - the rate at which a replica set gets its lacking member (cluster/checkpoints/healing.ts)
 *   - the rate that eviction allows. Only this one reaches 0, when the data is at its limit.
 *
 * A replica keeps to the second rate while its flushes are slow. If it took no frame until a flush ends, its set would drop it
 * or lose the quorum (`bench lifecycle`).
 */
import { sleep } from "../../base/clock.ts";
import type { SlowCause, StoreOptions } from "../store-options.ts";
import type { StoreParts } from "../store-parts.ts";
import { MergePace } from "./merge-pace.ts";
import { WriteGate } from "./write-gate.ts";

/** Bytes that writers may write per millisecond when the pressure of eviction is 0.5. More pressure allows less. */
const EVICTING_BYTES_PER_MS = 128 * 1024;
/** Writers count as slowed if they wait for this share of the time. */
const SLOWED_SHARE = 0.1;
/** Least time between two reports that writers are slowed. */
const REPORT_MS = 60_000;
/** Time without slowed writers until the end is reported. */
const CALM_MS = 10_000;
/** A replica can wait for the end of a shorter flush. */
const SLOW_FLUSH_MS = 1500;
/** A replica's waits are few, since the writer has to resend the frames that arrive meanwhile. */
const REPLICA_WAIT_MS_MIN = 200;
const REPLICA_WAIT_MS_MAX = 1000;

export interface ThrottleParts {
  readonly options: Pick<StoreOptions, "clock" | "onSlowed">;
  readonly log: Pick<StoreParts["log"], "writtenBytes">;
  readonly memtable: Pick<StoreParts["memtable"], "copiedBytes">;
  readonly lsm: Pick<StoreParts["lsm"], "debt" | "hasDamage" | "lacksRoom">;
  readonly segments: Pick<StoreParts["segments"], "allowedBytesPerMs" | "flushMs" | "stallCount">;
}

export interface ThrottledStore {
  /** False if writers are not to be slowed, whatever the tables need. */
  takesWrites(): boolean;
  isReplica(): boolean;
  evictionPressure(): number;
}

export class Throttle {
  readonly commands: WriteGate;
  /** Gives a limit in bytes a second; undefined unless this node is the writer of a replica set. */
  healing: { writeRate(): number } | undefined = undefined;
  /** Large values and jobs pay for their own bytes, so that small writes do not wait for them. */
  readonly #slices: WriteGate;
  readonly #parts: ThrottleParts;
  readonly #store: ThrottledStore;
  readonly #pace = new MergePace();
  /** Bytes of the log at the last commit, and bytes of slices since then. */
  #committedBytes: number;
  #sliceBytes = 0;
  /** The cause and the rate of the last wait. */
  #cause: SlowCause = "compaction";
  #slowedBytesPerSecond = 0;
  #lastLook: { readonly atMs: number; readonly writtenBytes: number; readonly waitedMs: number };
  /** The time at which a replica has paid for the frames that it has taken. */
  #paidAtMs = 0;
  #paidCopiedBytes = 0;
  #slowedAtMs = 0;
  #reportedAtMs = Number.NEGATIVE_INFINITY;
  #isReported = false;

  constructor(parts: ThrottleParts, store: ThrottledStore) {
    this.#parts = parts;
    this.#store = store;
    const { clock } = parts.options;
    this.commands = new WriteGate(clock, {
      bytesPerMs: () => this.#bytesPerMs,
      isStrict: () => store.evictionPressure() > 0,
    });
    this.#slices = new WriteGate(clock, {
      bytesPerMs: () => (store.takesWrites() ? this.#sliceRate : Number.POSITIVE_INFINITY),
      isStrict: () => false,
    });
    const writtenBytes = this.#writtenBytes;
    this.#committedBytes = writtenBytes;
    this.#lastLook = { atMs: clock.monotonicMs(), writtenBytes, waitedMs: 0 };
    // The last process may have left a debt.
    this.#pace.look(parts.lsm.debt, 0, 0);
  }

  /** Bytes of log that writers may write a second, at least 1; 0 if there is no limit. */
  get bytesPerSecond(): number {
    const rate = this.#bytesPerMs;
    return Number.isFinite(rate) ? Math.max(1, Math.round(rate * 1000)) : 0;
  }

  get waitedMs(): number {
    return this.commands.waitedMs + this.#slices.waitedMs;
  }

  /** An edit of a few bytes can leave a whole chunk to flush and to merge. */
  get #writtenBytes(): number {
    return this.#parts.log.writtenBytes + this.#parts.memtable.copiedBytes;
  }

  get #bytesPerMs(): number {
    if (!this.#store.takesWrites()) return Number.POSITIVE_INFINITY;
    return Math.min(this.#sliceRate, this.#evictionRate, this.#parts.segments.allowedBytesPerMs);
  }

  get #sliceRate(): number {
    return Math.min(this.#mergeRate, this.#healingRate);
  }

  get #healingRate(): number {
    return (this.healing?.writeRate() ?? Number.POSITIVE_INFINITY) / 1000;
  }

  get #mergeRate(): number {
    return this.#pace.bytesPerSecond / 1000;
  }

  /** The square covers the range from small records to large ones. */
  get #evictionRate(): number {
    return EVICTING_BYTES_PER_MS * (1 / this.#store.evictionPressure() - 1) ** 2;
  }

  onCommitted(): void {
    const writtenBytes = this.#writtenBytes;
    const bytes = writtenBytes - this.#committedBytes - this.#sliceBytes;
    this.#committedBytes = writtenBytes;
    this.#sliceBytes = 0;
    if (bytes > 0 && this.commands.charge(bytes)) this.#noteWait(this.#bytesPerMs);
  }

  /** Called after a slice of a large value or of a job has gone to the log. Returns the wait before the next one. */
  chargeSlice(bytes: number): Promise<void> | undefined {
    this.#sliceBytes += bytes;
    if (this.#slices.charge(bytes)) this.#noteWait(this.#sliceRate);
    return this.#slices.wait;
  }

  /** Called after a replica has appended frames. Returns the wait before the next ones. */
  chargeReceived(frameBytes: number): Promise<void> | undefined {
    const { options, segments, memtable } = this.#parts;
    const bytes = frameBytes + memtable.copiedBytes - this.#paidCopiedBytes;
    this.#paidCopiedBytes = memtable.copiedBytes;
    if (segments.flushMs < SLOW_FLUSH_MS) return undefined;
    const nowMs = options.clock.monotonicMs();
    const owedMs = Math.max(0, this.#paidAtMs - nowMs) + bytes / segments.allowedBytesPerMs;
    const waitMs = Math.min(REPLICA_WAIT_MS_MAX, owedMs);
    this.#paidAtMs = nowMs + waitMs;
    return waitMs >= REPLICA_WAIT_MS_MIN ? sleep(options.clock, Math.floor(waitMs)) : undefined;
  }

  #noteWait(rate: number): void {
    const { lsm, segments } = this.#parts;
    this.#slowedBytesPerSecond = Math.round(rate * 1000);
    if (rate === this.#mergeRate) {
      this.#cause = lsm.lacksRoom ? "disk" : lsm.hasDamage ? "damage" : "compaction";
    } else if (rate === this.#evictionRate) {
      this.#cause = "eviction";
    } else if (rate === this.#healingRate) {
      this.#cause = "healing";
    } else {
      this.#cause = "flush";
      segments.stallCount++;
    }
  }

  /** Called once a second. */
  look(): void {
    const { lsm, options } = this.#parts;
    const last = this.#lastLook;
    const atMs = options.clock.monotonicMs();
    const { waitedMs } = this;
    this.#lastLook = { atMs, writtenBytes: this.#writtenBytes, waitedMs };
    this.#pace.look(lsm.debt, (atMs - last.atMs) / 1000, this.#writtenBytes - last.writtenBytes);
    if (waitedMs - last.waitedMs > (atMs - last.atMs) * SLOWED_SHARE) {
      this.#report(atMs, this.#cause, this.#slowedBytesPerSecond);
    } else if (this.#store.isReplica() && lsm.debt.pressure >= 1) {
      this.#report(atMs, "replica", 0);
    } else if (this.#isReported && atMs - this.#slowedAtMs >= CALM_MS) {
      this.#isReported = false;
      options.onSlowed?.(undefined);
    }
  }

  #report(nowMs: number, cause: SlowCause, allowedBytesPerSecond: number): void {
    this.#slowedAtMs = nowMs;
    if (nowMs - this.#reportedAtMs < REPORT_MS) return;
    this.#reportedAtMs = nowMs;
    this.#isReported = true;
    const { lsm, options } = this.#parts;
    options.onSlowed?.({
      cause,
      allowedBytesPerSecond,
      compactedBytesPerSecond: Math.round(this.#pace.mergedPerSecond),
      pendingBytes: lsm.debt.pendingBytes,
      level0Depth: lsm.debt.level0Depth,
    });
  }
}
