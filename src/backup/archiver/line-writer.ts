/**
 * Keeps one line of the archive up to date with the log, in rounds:
 *
 *     write the time into the log ─► sync, wait for the commit ─► list ─► send the frames ─► list ─► confirm ─► `seen`
 *
 * A moment that could be restored never changes (rule 1 of repository/format.ts). `seen` calls only those moments final that are
 * before the clock of a committed frame, and the log's clock never goes back. So the rule outlasts a restart and a failover to a slow
 * clock, also while the repository is away. An idle log gets an empty frame for that, and such frames are sent once an hour.
 *
 * A log may lack that frame: after a takeover, in a copy of the directory, or because an earlier version wrote none. The writer then raises its
 * time to the archive's. If it has already written records before that time, it leaves the line.
 *
 * There is no lock. Committed frames are equal on all members, so the objects of a deposed writer only overlap. A listing that
 * shows a frame which this log does not have means that another copy of the data writes here, too: this writer leaves the line.
 * It lists before it sends, so as not to fork the line, and afterwards, in case the two have sent at the same time.
 */
import { hasAll, type SlotRange } from "../../base/slots/slot-ranges.ts";
import type { ChainLink } from "../../store/directory/archive-access.ts";
import type { BaseEntry, LineRef } from "../repository/names.ts";
import type { LineEnd } from "../repository/repository.ts";
import type { Term } from "./term.ts";

/** The line cannot be continued. The message says why. */
export class LineEnded extends Error {}

/** The place lacks objects that this writer has stored. It may have another repository by now. */
export class ObjectsLost extends LineEnded {}

/**
 *   timed   of backup-interval: empty frames may wait
 *   asked   sends every frame
 *   last    before a shutdown: also stores `seen`, however recent the one before is
 */
export type RoundKind = "timed" | "asked" | "last";

const LOG_IS_GONE =
  "frames were deleted before the repository had them, because of backup-log-max, min-free-disk or the limit of open files";
const OTHER_FRAMES =
  "the repository has frames that this log lacks, as after a takeover or a repair, or from a copy of this directory. Give a running copy its own backup-to";
const SLOTS_ADOPTED =
  "the replica set has got slots without a move, since another set was given up";
const OBJECTS_LOST = "the repository has lost objects";
const LOG_BROKEN = "the log lacks records after a loss of power, or is damaged";
const CLOCK_BEHIND =
  "this log has writes with times that the backup has already passed, since a clock was behind";
/** R2 and Google Cloud Storage take one write a second to one name. */
const SEEN_PAUSE_MS = 1000;
/** Prune reads from these objects that time has passed (retention/kept-time.ts). */
const IDLE_MS_MAX = 3_600_000;
/** The files from which one log object is read at most. */
const PLACES_MAX = 16;

export class LineWriter {
  readonly ref: LineRef;
  /** A base's frame must not be before this one. */
  readonly startIndex: number;
  end: ChainLink;
  /** The newest base, and the bytes of log since it was taken. */
  base: BaseEntry | undefined = undefined;
  logBytes = 0;
  /** The frame `readyIndex` of that base; undefined if the log does not have it any more. */
  baseLink: ChainLink | undefined = undefined;
  readonly #term: Term;
  /** The line is listed from this frame on: the end before the last round that has sent frames. */
  #listedIndex: number;
  readonly #isResumed: boolean;
  /** The time in the last `seen`. */
  #seenMs = 0;
  /** Times on the monotonic clock. */
  #seenAtMs = Number.NEGATIVE_INFINITY;
  #sentAtMs: number;
  /** The set's slots when the line was resumed, until the line is known to account for them. */
  #uncheckedSlots: readonly SlotRange[] | undefined = undefined;

  constructor(term: Term, ref: LineRef, end: ChainLink, isResumed = false) {
    this.#term = term;
    this.ref = ref;
    this.startIndex = end.index;
    this.#listedIndex = end.index;
    this.#isResumed = isResumed;
    this.#sentAtMs = term.options.clock.monotonicMs();
    this.end = end;
    this.#advance(end);
  }

  /** Continues a line after its last frame. Throws LineEnded unless the store's log has that very frame. */
  static async resume(term: Term, ref: LineRef): Promise<LineWriter> {
    const { end, base, logBytes, restorableMs, openMs, isPassed } = await term.sender.readLine(ref);
    const { figures } = term;
    term.check();
    figures.restorableMs = Math.max(figures.restorableMs, restorableMs);
    figures.baseMs = Math.max(figures.baseMs, base?.takenMs ?? 0);
    if (end === undefined) throw new LineEnded(OBJECTS_LOST);
    if (isPassed) throw new LineEnded(OTHER_FRAMES);
    const own = await findOwnFrame(term, end);
    if (own.index < term.store.firstIndex) throw new LineEnded(LOG_IS_GONE);
    term.continueAt(openMs);
    if ((term.store.firstRecordsMsAfter(own) ?? openMs) < openMs) throw new LineEnded(CLOCK_BEHIND);
    const line = new LineWriter(term, ref, own, true);
    line.#seenMs = openMs - 1;
    line.#uncheckedSlots = term.source.slots?.()?.owned;
    line.base = base;
    line.baseLink = base && term.store.linkAt(base.readyIndex);
    line.logBytes = logBytes;
    return line;
  }

  /** True unless the line has only empty frames after its newest base. */
  get hasWritesSinceBase(): boolean {
    const { base, baseLink, end } = this;
    return end.index > (base?.readyIndex ?? 0) && end.nextSequence !== baseLink?.nextSequence;
  }

  /** Archives all records that are written now. Calls `sendLayouts` before the frames, and again before `seen`. Throws LineEnded. */
  async round(kind: RoundKind, sendLayouts: () => Promise<void>): Promise<void> {
    const term = this.#term;
    const { clock } = term.options;
    const isSeenDue = kind === "last" || clock.monotonicMs() >= this.#seenAtMs + SEEN_PAUSE_MS;
    if (isSeenDue || kind !== "timed") term.store.tellTime();
    else term.store.endTurn();
    const index = term.store.lastIndex;
    // The next frame may still get the same millisecond.
    const timeMs = Math.max(this.#seenMs, Math.floor(term.store.loggedMs) - 1);
    const isSending = index > this.end.index && !(kind === "timed" && this.#mayWait);
    if (isSending) {
      this.#checkLog();
      await this.#checkObjects();
    }
    await term.settle(index);
    // A moment that can be restored needs its users. A failure must not hold up the log: it shows again below.
    if (isSending) await sendLayouts().catch(() => undefined);
    if (isSending) this.#listedIndex = this.end.index;
    while (isSending && this.end.index < index) await this.#send(index);
    await this.#checkObjects();
    await term.confirm();
    await this.#checkSlots();
    await sendLayouts();
    if (!isSeenDue) return;
    const { base, logBytes, end } = this;
    this.#seenAtMs = clock.monotonicMs();
    this.#seenMs = timeMs;
    const seen = { index: end.index, timeMs, baseIndex: base?.index, logBytes };
    await term.sender.putSeen(this.ref, seen);
    this.noteRestorable(timeMs);
  }

  /** True if only empty frames wait, and no file of the log is kept for them. */
  get #mayWait(): boolean {
    const { store, options } = this.#term;
    if (store.hasRecordsAfter(this.end) || store.firstIndex > this.end.index) return false;
    const isRecent = options.clock.monotonicMs() < this.#sentAtMs + IDLE_MS_MAX;
    return isRecent && store.placesFrom(this.end.index).length <= 1;
  }

  noteRestorable(timeMs: number): void {
    const { figures, isOver } = this.#term;
    if (this.base !== undefined && !isOver)
      figures.restorableMs = Math.max(figures.restorableMs, timeMs);
  }

  async #send(lastIndex: number): Promise<void> {
    const term = this.#term;
    this.#checkLog();
    const places = term.store.placesFrom(this.end.index + 1).slice(0, PLACES_MAX);
    const wanted = { after: this.end, lastIndex, places };
    const sent = await term.sender.sendFrames(this.ref, wanted, term.store.spaces);
    term.check();
    if (sent.bytes === 0) throw new LineEnded(LOG_BROKEN);
    this.logBytes += sent.bytes;
    this.#sentAtMs = term.options.clock.monotonicMs();
    term.figures.sentBytes += sent.sentBytes;
    this.#advance(sent.end);
    this.noteRestorable(sent.lastMs - 1);
  }

  #advance(end: ChainLink): void {
    const term = this.#term;
    term.check();
    this.end = end;
    // The last archived frame stays: the next start compares it with the repository's.
    term.keptIndex = end.index;
    term.figures.archivedIndex = end.index;
    term.source.onArchived?.(end.index);
  }

  #checkLog(): void {
    if (this.#term.store.firstIndex > this.end.index + 1) throw new LineEnded(LOG_IS_GONE);
  }

  /** REQUIRES: the line has all records from before it was resumed, and so every step of a move. */
  async #checkSlots(): Promise<void> {
    const owned = this.#uncheckedSlots;
    if (owned === undefined) return;
    const named = await this.#term.sender.namedSlots(this.ref);
    this.#term.check();
    if (named !== undefined && !hasAll(named, owned)) throw new LineEnded(SLOTS_ADOPTED);
    this.#uncheckedSlots = undefined;
  }

  async #checkObjects(): Promise<void> {
    const term = this.#term;
    const hasObjects =
      this.#isResumed || this.base !== undefined || this.end.index > this.startIndex;
    const last = hasObjects ? this.end.index : 0;
    const { hasLast, unknown } = await term.sender.listEnds(this.ref, this.#listedIndex, last);
    if (!hasLast) throw new ObjectsLost(OBJECTS_LOST);
    for (const end of unknown) {
      if (end.index < term.store.firstIndex) continue;
      await findOwnFrame(term, end).catch(async (error: Error) => {
        // The frames may be those of this node's successor.
        await term.confirm();
        throw error;
      });
    }
  }
}

/** Returns the same frame in the store's log. Throws LineEnded if the log has another frame there, or none. */
async function findOwnFrame(term: Term, end: LineEnd): Promise<ChainLink> {
  if (end.index < term.store.firstIndex) throw new LineEnded(LOG_IS_GONE);
  // One wrong read must not end the line.
  for (const isPastCache of [false, true]) {
    const own = term.store.linkAt(end.index, isPastCache);
    if (own !== undefined && (await term.sender.isOwnEnd(end, own.checksum))) return own;
    term.check();
  }
  throw new LineEnded(OTHER_FRAMES);
}
