/**
 * Frees disk space that is no longer needed: old log, keys that several tables hold, and values that were deleted or
 * overwritten or have expired.
 *
 * A merge can drop an old value only if the newer record is in a table, too. So even a few deletions are flushed if they
 * free much. A store at rest ends up with nothing to do.
 *
 * It also makes the estimated number of keys exact, as soon as a second has not changed the marks (key-counts.ts).
 */
import type { Space } from "../../lsm/compaction/compaction-pick.ts";
import type { StoreParts } from "../store-parts.ts";

/** Calm seconds after which a store is at rest, and the most that is written in one. */
const REST_SECONDS = 2;
const CALM_RECORDS = 100;
const CALM_BYTES = 128 * 1024;
/** Seconds between two surveys of what a flush would free, while the store is written to. */
const SURVEY_SECONDS = 15;
/** A store at rest keeps up to this much log unflushed. */
const LOG_BYTES = 8 * 1024 * 1024;
/** Work is worth its cost if it frees at least this many bytes, and this share of all tables. */
const WORTH_BYTES = 8 * 1024 * 1024;
const WORTH_SHARE = 0.04;
/** No survey if more segments are unflushed: they are flushed soon anyway. */
const SEGMENTS_MAX = 8;

type TidyingParts = Pick<StoreParts, "counts" | "log" | "lsm" | "memtable" | "segments">;

export class Tidying {
  readonly #parts: TidyingParts;
  #isMerging = false;
  #isSurveying = false;
  #sequenceSeen = 0;
  #bytesSeen = 0;
  #idleSeconds = 0;
  #calmSeconds = 0;
  #surveySeconds = 0;
  /** The next record's sequence at the last survey. */
  #surveyed = 0;
  /** The number of unresolved marks a second ago. */
  #marksSeen = 0;
  #isCounting = false;

  constructor(parts: TidyingParts) {
    this.#parts = parts;
  }

  /** Called once a second. Returns how much effort freed space is worth now. */
  look(isDiskShort: boolean): Space {
    const { nextSequence, writtenBytes } = this.#parts.log;
    this.#calmSeconds = this.#isCalm ? this.#calmSeconds + 1 : 0;
    this.#bytesSeen = writtenBytes;
    this.#idleSeconds = nextSequence === this.#sequenceSeen ? this.#idleSeconds + 1 : 0;
    this.#sequenceSeen = nextSequence;
    this.#count();
    if (isDiskShort) return "short";
    return this.#calmSeconds >= REST_SECONDS ? "resting" : "busy";
  }

  /** Whether little has been written since the last look(). */
  get #isCalm(): boolean {
    const { nextSequence, writtenBytes } = this.#parts.log;
    return (
      nextSequence - this.#sequenceSeen <= CALM_RECORDS &&
      writtenBytes - this.#bytesSeen <= CALM_BYTES
    );
  }

  /** Starts the work that is due. REQUIRES: this node is the writer. */
  tidy(space: Space, mayMerge = true): void {
    const { segments } = this.#parts;
    if (segments.isBusy || segments.isClosing) return;
    this.#surveySeconds++;
    if (space === "resting" && (this.#flushLog() || (mayMerge && this.#merge()))) return;
    const isPrompt =
      space === "short" || this.#idleSeconds >= REST_SECONDS || this.#calmSeconds === REST_SECONDS;
    if (!isPrompt && this.#surveySeconds < SURVEY_SECONDS) return;
    this.#surveySeconds = 0;
    const { nextSequence } = this.#parts.log;
    if (this.#isSurveying || this.#surveyed === nextSequence) return;
    this.#surveyed = nextSequence;
    this.#isSurveying = true;
    const survey = this.#survey(space).finally(() => {
      this.#isSurveying = false;
    });
    segments.report(survey);
  }

  /** Runs on replicas, too, and beside merges and writes that leave no marks. */
  #count(): void {
    const { counts, segments } = this.#parts;
    const { unresolved } = counts;
    const isStill = unresolved > 0 && unresolved === this.#marksSeen;
    this.#marksSeen = unresolved;
    if (!isStill || this.#isCounting || segments.isClosing) return;
    this.#isCounting = true;
    const counted = segments.countKeys().then(() => {
      this.#isCounting = false;
    });
    segments.report(counted);
  }

  #flushLog(): boolean {
    const { segments } = this.#parts;
    if (segments.unflushedBytes <= LOG_BYTES) return false;
    segments.flushAll();
    return true;
  }

  /** Merges all tables if many keys are in several of them, or wait for compression. Stops when the rest ends. */
  #merge(): boolean {
    if (this.#isMerging) return true;
    const { lsm, segments } = this.#parts;
    const bytes = lsm.info.levels.map((level) => level.bytes);
    const last = bytes.findLastIndex((level) => level > 0);
    const above = last < 0 ? 0 : this.#tableBytes - bytes[last]!;
    if (!this.#isWorth(last === 0 && lsm.isLevel0Outdated ? bytes[0]! : above)) return false;
    this.#isMerging = true;
    const merged = lsm
      .compactAll(() => this.#calmSeconds > 0 && this.#isCalm)
      .finally(() => {
        this.#isMerging = false;
      });
    segments.report(merged);
    return true;
  }

  /** Resolves the key counts, then flushes if that frees more than it writes. */
  async #survey(space: Space): Promise<void> {
    const { counts, segments } = this.#parts;
    if (counts.unresolved > 0) await segments.countKeys();
    if (segments.unflushed.length > SEGMENTS_MAX) return;
    const bytes = (await segments.replacedBytes()) + this.#replacedFarBytes;
    const isGain = bytes > 2 * segments.unflushedBytes;
    if (isGain && (space === "short" || this.#isWorth(bytes))) segments.flushAll();
  }

  get #replacedFarBytes(): number {
    const { lsm, memtable } = this.#parts;
    return lsm.farParts.bytesReplacedBy((query, into) => {
      const position = memtable.find(query, query.hash);
      if (position !== 0) memtable.view(position, into);
      return position !== 0;
    });
  }

  #isWorth(bytes: number): boolean {
    return bytes >= WORTH_BYTES && bytes >= this.#tableBytes * WORTH_SHARE;
  }

  get #tableBytes(): number {
    return this.#parts.lsm.info.levels.reduce((sum, level) => sum + level.bytes, 0);
  }
}
