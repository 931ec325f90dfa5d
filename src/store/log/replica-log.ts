/**
 * The log of a replica: frames that the writer has made, indexed once they are committed.
 *
 *     … applied = committed │ waiting: in arenas and files, not indexed │ end of the log
 *        └ memtable, counts │                                           │ appendFrames →
 *                           └ truncateAfter() drops from the end
 *
 * A segment is adopted, by memtable and flushes, when its first record is applied, or when there is no other segment. So
 * neither reads nor tables get records that are not committed. The time of a replica is the clock of the newest applied
 * frame.
 *
 * Many records, of one frame or of several, are indexed in slices, so that this node goes on answering its writer. The store is held meanwhile.
 * So it is while patches wait for a slow disk.
 *
 * Frames that wait must be in memory. They may fill every arena:
 *
 * - If they are not committed, no flush can free an arena, and the commit may need one more frame, the first of a new
 *   epoch. The pool is then extended. The arenas of the writer limit by how much, since it cannot flush these frames either.
 * - If they are committed but cannot be flushed now, as on a full disk, the replica takes no more frames until they are.
 *   The writer goes on without this node, so nothing else would limit the memory.
 *
 * After a patch whose base cannot be read (unread-base.ts) no frame is applied, and none waits. Frames are still logged, and
 * the arenas of committed ones are used again. The store that opens next reads them from the files.
 */

import { assert } from "../../base/assert.ts";
import type { Clock } from "../../base/clock.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import { FRAME_HEADER_BYTES, type FrameFields } from "../../wal/frame.ts";
import type { AppendEffects, Log } from "../../wal/log.ts";
import type { Arena, Segment } from "../../wal/segment.ts";
import type { CommitPipeline, PendingFrame } from "./commit-pipeline.ts";
import { type Replay, type ReplayedFrame, SLICE_RECORDS } from "./replay.ts";
import type { Resident } from "./resident.ts";
import type { Segments } from "./segments.ts";
import type { UnreadBase } from "./unread-base.ts";

/** Applied frames are removed from the front of the queue in batches of this size. */
const TRIM_FRAMES = 1024;
const FALLS_BEHIND = new Refusal(
  "TRYAGAIN the replica has no memory for the writes that wait for this command: send it to the primary",
);

function pendingOf({ segment, end, fields }: ReplayedFrame): PendingFrame {
  const nextSequence = fields.firstSequence + fields.recordCount;
  return { index: fields.index, segment: segment.number, end, nextSequence };
}

export class ReplicaLog implements AppendEffects {
  readonly #segments: Segments;
  readonly #replay: Replay;
  readonly #clock: Pick<Clock, "scheduler">;
  readonly #onDeletion: (deletion: { sequence: number; index: number }) => unknown;
  #log: Log | undefined = undefined;
  #pipeline: CommitPipeline | undefined = undefined;
  /** Segments behind the adopted ones, oldest first. */
  readonly #unadopted: Segment[] = [];
  /** Frames, oldest first. Those from #next on are not applied yet. */
  readonly #waiting: ReplayedFrame[] = [];
  #next = 0;
  /** Replay.work when the present slice began. */
  #sliceStart = 0;
  #applied: PendingFrame = { index: 0, segment: 0, end: 0, nextSequence: 0 };
  /** The newest commit that has arrived while the store was held; 0 if none waits. */
  #deferredIndex = 0;
  /** Frames up to here were committed when an arena was last given back without its frames applied; 0 if none was. */
  #passedIndex = 0;
  /** The last segment of an early flush that has not begun. It takes no more frames. */
  #ending: Resident | undefined = undefined;
  /** Resolves when the frames that are being indexed in slices are applied; undefined if there are none. */
  indexing: Promise<void> | undefined = undefined;
  /** The clock of the newest applied frame. Keys that have expired by then are absent. */
  clockMs = 0;

  /** `onDeletion` is called with each range deletion that is applied. */
  constructor(
    segments: Segments,
    replay: Replay,
    clock: Pick<Clock, "scheduler">,
    onDeletion: (deletion: { sequence: number; index: number }) => unknown,
  ) {
    this.#segments = segments;
    this.#replay = replay;
    this.#clock = clock;
    this.#onDeletion = onDeletion;
  }

  /** Called with each key whose write is applied. */
  set onApplied(told: Replay["onKey"]) {
    this.#replay.onKey = told;
  }

  /** Index of the newest frame that reads see. */
  get appliedIndex(): number {
    return this.#applied.index;
  }

  /** The base that this log waits for. No read may run meanwhile, since a frame is applied in part. */
  get unreadBase(): UnreadBase | undefined {
    return this.#replay.unreadBase;
  }

  /** The adopted segment that is applied only in part. */
  get partlyApplied(): Segment | undefined {
    const segment = this.#waiting[this.#next]?.segment;
    return segment === this.#segments.residents.at(-1)?.segment ? segment : undefined;
  }

  /** Called after recovery has read the log. */
  async start(log: Log, takeArena: () => Promise<Arena>): Promise<void> {
    this.#log = log;
    const last = log.segments.at(-1);
    const resident = this.#segments.residents.find(({ segment }) => segment === last);
    const goesOn = resident === undefined ? last !== undefined : resident.phase !== "flushed";
    if (goesOn) log.resume(last!);
    else {
      const next = this.#segments.rollAtStart(log, await takeArena());
      if (next !== undefined) this.onSegment(next);
    }
    if (this.#segments.residents.length === 0) {
      const waiting = this.#waiting.slice(this.#next);
      const first = waiting.find(({ segment }) => segment === this.#unadopted[0]) ?? waiting[0];
      this.#adopt(first?.fields.firstSequence ?? log.nextSequence);
    }
    // What is deleted was committed, whether or not anything tells of later frames.
    if (this.#applied.index === 0) this.#applied = { ...this.#applied, index: log.firstIndex - 1 };
    log.commitIndex = this.#applied.index;
    if (this.#passedIndex > 0) log.markCommitted(this.#passedIndex);
    // Until somebody knows what the other members have.
    log.durableEverywhere = 0;
  }

  /** The store is open. Log is kept for other nodes, up to `retainBytesMax`, until the cluster says otherwise. */
  bind(pipeline: CommitPipeline, retainBytesMax: number): void {
    this.#pipeline = pipeline;
    this.#log!.retain({ from: 0, bytesMax: retainBytesMax });
    pipeline.commitApplied(this.#applied);
    this.#segments.flushReceived = () => {
      this.#ending = this.#segments.unflushed.findLast(({ memory }) => memory.recordCount > 0);
      this.continueFlush();
    };
  }

  /** Takes the next step of an early flush. While frames wait for their commit, only a later frame can begin a segment. */
  continueFlush(): void {
    const segments = this.#segments;
    if (this.#ending?.phase === "flushed") this.#ending = undefined;
    if (this.#ending === undefined || segments.isBusy || segments.isClosing) return;
    if (this.#pipeline!.hold.isTaken) return;
    if (this.#ending.phase === "active") {
      if (this.#next < this.#waiting.length) return;
      if (this.#unadopted.length > 0) this.#adopt(this.#log!.nextSequence);
      else if (!segments.roll()) return;
    }
    segments.report(segments.flush());
  }

  /**
   * Takes a frame that recovery has found; `knownCommitted` is the highest index that is known by then. Returns a promise after
   * each slice: a deposed writer recovers while it has to answer other nodes.
   */
  recover(frame: ReplayedFrame, knownCommitted: number): Promise<void> | undefined {
    if (this.unreadBase !== undefined) {
      this.#passOver(Math.min(knownCommitted, frame.fields.index));
      return undefined;
    }
    this.#waiting.push(frame);
    return this.#apply(knownCommitted, true) ? undefined : this.#recoverRest(knownCommitted);
  }

  async #recoverRest(index: number): Promise<void> {
    do await this.#nextTurn();
    while (!this.#apply(index, true));
  }

  /** The wait between two slices. */
  #nextTurn(): Promise<void> {
    this.#sliceStart = this.#replay.work;
    const loading = this.#replay.load(this.#waiting, this.#next);
    return loading ?? this.#clock.scheduler.nextTurn(WorkGroup.URGENT);
  }

  /**
   * Appends frames of the writer to the log and writes them. Returns the number of bytes taken; the caller passes the rest
   * again after arenaFreed(). Throws BadFrameError without having changed anything.
   */
  appendFrames(bytes: Buffer): number {
    const taken = this.#log!.appendFrames(bytes, this);
    this.#pipeline!.writeReceived();
    return taken;
  }

  /** Begins an epoch of this node with an empty frame. Returns false if no arena is free; see arenaFreed(). */
  appendEpochStart(epoch: number, wallMs: number): boolean {
    const log = this.#log!;
    if (!log.appendEpochStart(epoch, Math.max(log.clockMs, wallMs), this)) return false;
    this.#pipeline!.writeReceived();
    return true;
  }

  arenaFreed(): Promise<void> {
    return this.#segments.arenaFreed();
  }

  /** Applies frames up to `index`, which are committed. While the store is held, commitDeferred() does that later. */
  commit(index: number): void {
    if (index <= this.#applied.index) return;
    if (this.#pipeline!.hold.isTaken) {
      this.#deferredIndex = Math.max(this.#deferredIndex, index);
      return;
    }
    this.#sliceStart = this.#replay.work;
    if (this.#apply(index, true)) this.#commitNow(index);
    else this.#segments.report(this.#commitInSlices(index));
  }

  async #commitInSlices(index: number): Promise<void> {
    const { hold } = this.#pipeline!;
    const finish = (): void => {
      const last = this.#deferredIndex;
      this.#deferredIndex = 0;
      this.indexing = undefined;
      this.#segments.isIndexing = false;
      hold.release();
      this.#commitNow(last);
    };
    this.#deferredIndex = Math.max(this.#deferredIndex, index);
    // A refusal asks for arenas, and these are freed only after the frames are applied.
    const indexing = hold.take((refusal) => refusal === undefined && finish());
    this.indexing = indexing;
    this.#segments.isIndexing = true;
    do {
      await this.#nextTurn();
      if (this.indexing !== indexing) return;
    } while (!this.#apply(this.#deferredIndex, true));
    finish();
  }

  #commitNow(index: number): void {
    this.#log!.commitIndex = index;
    this.#apply(index);
    if (this.unreadBase !== undefined) this.#passOver(index);
    else assert(this.#applied.index === index, "a commit of what the log does not have");
    this.#pipeline!.commitReceived(this.#applied);
    this.#segments.maybeFlush();
  }

  /** Gives back the arenas of the segments before that of the committed frame `index`. No truncation reaches them. */
  #passOver(index: number): void {
    const unadopted = this.#unadopted;
    if (unadopted.length < 2 || unadopted[1]!.firstIndex > index) return;
    while (unadopted.length > 1 && unadopted[1]!.firstIndex <= index)
      this.#segments.giveArena(unadopted.shift()!);
    this.#passedIndex = index;
    // Without the mark the next start would keep all these frames in memory.
    this.#log?.markCommitted(index);
  }

  /** Called after a hold has ended. */
  commitDeferred(): void {
    const index = this.#deferredIndex;
    this.#deferredIndex = 0;
    this.commit(index);
  }

  /** Drops all frames after `index`, durably. REQUIRES: nothing is appended until this resolves. */
  async truncateAfter(index: number): Promise<void> {
    await this.#pipeline!.settle(() => this.#truncateAfter(index));
  }

  #truncateAfter(index: number): void {
    assert(index >= this.#applied.index, "a truncation of what is applied");
    while (this.#waiting.length > this.#next && this.#waiting.at(-1)!.fields.index > index)
      this.#waiting.pop();
    for (const segment of this.#log!.truncateAfter(index)) {
      assert(this.#unadopted.includes(segment), "a truncation of an adopted segment");
      this.#unadopted.splice(this.#unadopted.indexOf(segment), 1);
      this.#segments.giveArena(segment);
    }
  }

  /** Makes this node the writer: indexes all remaining frames. Returns those that are not committed; undefined at an unread base. */
  lead(): PendingFrame[] | undefined {
    const log = this.#log!;
    this.#pipeline!.hold.revoke?.();
    this.#ending = undefined;
    const uncommitted = this.#waiting.slice(this.#next).map(pendingOf);
    this.#apply(log.openIndex - 1);
    if (this.unreadBase !== undefined) return undefined;
    while (this.#unadopted.length > 0) this.#adopt(log.nextSequence);
    assert(this.#segments.residents.at(-1)!.segment === log.active, "the log's end is adopted");
    return uncommitted;
  }

  /** Makes this node a replica again. REQUIRES: all of the log is committed and indexed. */
  follow(): void {
    const log = this.#log!;
    assert(this.#unadopted.length === 0, "a primary's segments are adopted");
    this.#waiting.length = 0;
    this.#next = 0;
    const { openIndex, openFrameStart: end, nextSequence } = log;
    this.#applied = { index: openIndex - 1, segment: log.active.number, end, nextSequence };
    this.clockMs = log.clockMs;
    this.#pipeline!.commitApplied(this.#applied);
  }

  nextArena(bytes: number): Arena | undefined {
    const segments = this.#segments;
    const arena = segments.takeArena(bytes);
    if (arena !== undefined) return arena;
    this.#pipeline?.hold.revoke?.(FALLS_BEHIND);
    segments.maybeFlush();
    return segments.isBusy ? undefined : segments.extend(bytes);
  }

  returnArena(arena: Arena): void {
    this.#segments.arenas.give(arena);
  }

  isFull(segment: Segment): boolean {
    const last = this.#segments.residents.at(-1);
    if (segment === this.#ending?.segment) return true;
    return last?.segment === segment && last.memory.isFullOfImages(segment.end);
  }

  onSegment(segment: Segment): void {
    this.#unadopted.push(segment);
  }

  onFrame(segment: Segment, start: number, end: number, fields: FrameFields): void {
    if (this.unreadBase !== undefined) return;
    this.#waiting.push({ segment, start: start + FRAME_HEADER_BYTES, end, fields });
  }

  #adopt(firstSequence: number): void {
    this.#segments.adopt(this.#unadopted.shift()!, firstSequence);
  }

  /** Applies the frames up to `index`, or up to an unread base. With `isSliced` it stops after a slice, and then returns false. */
  #apply(index: number, isSliced = false): boolean {
    if (this.unreadBase !== undefined) return true;
    for (;;) {
      const frame = this.#waiting[this.#next];
      if (frame === undefined || frame.fields.index > index) break;
      if (isSliced && this.#replay.work - this.#sliceStart >= SLICE_RECORDS) return false;
      if (!this.#indexRecords(frame, isSliced)) return this.unreadBase !== undefined;
      this.#next++;
      this.#noteApplied(frame);
    }
    if (this.#next === this.#waiting.length || this.#next >= TRIM_FRAMES) {
      this.#waiting.splice(0, this.#next);
      this.#next = 0;
    }
    return true;
  }

  /** Returns false if records of the frame are left. */
  #indexRecords(frame: ReplayedFrame, isSliced: boolean): boolean {
    const { segment, fields } = frame;
    // The segment of an empty frame may be in tables, and its arena in use for another.
    if (fields.recordCount > 0) {
      while (this.#segments.residents.at(-1)?.segment !== segment)
        this.#adopt(fields.firstSequence);
    } else if (this.#segments.residents.at(-1)?.segment.arena.isWide) {
      // A wide segment is flushed only when another one is active.
      while (this.#unadopted.includes(segment)) this.#adopt(fields.firstSequence);
    }
    return this.#replay.advance(frame, isSliced);
  }

  #noteApplied(frame: ReplayedFrame): void {
    const { fields } = frame;
    for (const sequence of this.#replay.takeDeletions())
      this.#onDeletion({ sequence, index: fields.index });
    this.clockMs = fields.clockMs;
    this.#applied = pendingOf(frame);
  }
}
