/**
 * Follows a Redis or Valkey, for REPLICAOF and for `dkv import`. Two loops run side by side:
 *
 *   receive    source ─► link ─► RDB file, spool              at the network's speed; connects again whenever the link ends
 *   apply      RDB file, spool ─► cutter ─► batches ─► target at the target's speed; REPLCONF ACK tells what is committed
 *
 * They share a history: the commands that follow the target's marks, or a full copy and the commands that follow it.
 * A source that cannot continue begins another history. The target gets the rest of the old one first, since it may refuse the new.
 */
import { join } from "node:path";
import type { Clock } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { CommandBatch } from "./batch.ts";
import type { DialedServer } from "./byte-connection.ts";
import { CommandCutter } from "./cutter.ts";
import { SourceLink, type StreamPosition } from "./link.ts";
import { type FeedMark, isReplicationId, parseMark } from "./mark.ts";
import { Spool } from "./spool.ts";
import { Wakeup } from "./wakeup.ts";
import { BatchWindow } from "./window.ts";

export interface SourceCopy {
  /** A complete RDB file, which is removed afterwards. */
  readonly path: string;
  readonly bytes: number;
  /** Where the source's stream continues. */
  readonly mark: FeedMark;
  /** Aborted when the follower stops. */
  readonly signal: AbortSignal;
}

/** Whatever a method throws stops the follower. A target repeats by itself what is refused only for a while. */
export interface FollowTarget {
  /** Returns the source's mark at each replica set. */
  open(): Promise<readonly string[]>;
  /** Called when the source has announced a full copy. Throws to refuse it. */
  expectCopy(): Promise<void>;
  /** Sets a mark that cannot be resumed, deletes the source's former keys, loads the copy, and then sets its mark. */
  replace(copy: SourceCopy): Promise<void>;
  /**
   * Resolves when the batch is committed. Several are under way at once. Leaves out what a set has already.
   * A batch is rejected only when those before it are committed, and none after it may then move a mark past it.
   */
  apply(batch: CommandBatch, id: string): Promise<void>;
  /** Why the target is held up; empty if it is not. */
  readonly problem: string;
}

export interface FollowerOptions {
  /** Called before each attempt to connect. An error counts as a failed attempt. */
  locate(): Promise<DialedServer>;
  /** Called after each failed attempt or lost link. Returns true to stop the follower with that error. */
  givesUp?(error: Error): boolean;
  readonly listeningPort: number;
  /** Ends after one full copy. */
  readonly isCopyOnly?: boolean;
  readonly target: FollowTarget;
  /** For the copy and the spool. The follower makes it, and removes all files in it whose names begin with `filePrefix`. */
  readonly directory: string;
  readonly filePrefix?: string;
  readonly files: FileSystem;
  /** The link waits while the disk has less room. */
  freeBytesMin(): number;
  readonly commandBytesMax?: () => number;
  readonly silenceMsMax?: number;
  readonly clock: Clock;
  readonly log: { info(text: string): void; warn(text: string): void };
}

/** `waiting`: the source prepares a copy. `receiving` and `loading` are of that copy. */
export type FollowState =
  "connecting" | "waiting" | "receiving" | "loading" | "following" | "stopped";

export interface FollowStatus {
  readonly state: FollowState;
  /** Whether commands arrive. */
  readonly isLinkUp: boolean;
  /** The source's replication id; empty until it is known. */
  readonly id: string;
  readonly receivedOffset: number;
  /** Committed at the target; 0 until a copy is loaded. */
  readonly appliedOffset: number;
  readonly copyBytes: number;
  /** −1 if the source has not told it. */
  readonly copyBytesTotal: number;
  /** Full copies that the source has begun. */
  readonly copyCount: number;
  /** Commands that wait on disk. */
  readonly spoolBytes: number;
  /** Monotonic times of the last bytes from the source, and of the link's last end; −1 if there were none. */
  readonly lastIoMs: number;
  readonly linkDownMs: number;
  /** What has stopped the follower, or holds it up; empty if nothing does. */
  readonly error: string;
}

interface History {
  id: string;
  readonly start: FeedMark;
  readonly spool: Spool;
  /** The file that has to be loaded before the commands. */
  copy: { readonly path: string; readonly bytes: number } | undefined;
  receivedOffset: number;
  appliedOffset: number;
}

const ACK_MS = 1000;
const RETRY_MS = 1000;
/** A copy that has broken off has cost the source a fork, so the pause doubles each time. */
const COPY_RETRY_MS_MAX = 60_000;
/** The free space is looked up after so many bytes. */
const ROOM_CHECK_BYTES = 1024 * 1024;
const STREAM_DATABASE = Buffer.from("\xfa\x0erepl-stream-db", "latin1");
const RDB_HEAD_BYTES = 1024;

/** A source that is a replica sends no SELECT after the copy. The database is then in a field at the head of the RDB. */
function streamDatabaseOf(head: Buffer): number {
  const found = head.indexOf(STREAM_DATABASE);
  if (found < 0) return 0;
  const at = found + STREAM_DATABASE.length;
  // The value is an integer of 1, 2 or 4 bytes.
  const bytes = [1, 2, 4][head[at]! - 0xc0];
  if (bytes === undefined || at + 1 + bytes > head.length) return 0;
  return Math.max(0, head.readIntLE(at + 1, bytes));
}

export class Follower {
  readonly #options: FollowerOptions;
  readonly #abort = new AbortController();
  readonly #ended = Promise.withResolvers<void>();
  /** Wakes the loop that applies, and the one that receives. */
  readonly #arrived = new Wakeup();
  readonly #stopped = new Wakeup();
  /** The history that is applied, and the one that is received. Mostly they are the same. */
  #applying: History | undefined = undefined;
  #receiving: History | undefined = undefined;
  /** The marks of sets that are further than the first offset. The source has to know these, too. */
  #furtherMarks: readonly FeedMark[] = [];
  #link: SourceLink | undefined = undefined;
  #linkState: "connecting" | "waiting" | "receiving" | "up" = "connecting";
  #linkError = "";
  /** Nothing more is received. The follower ends when all that has arrived is applied, with the error if there is one. */
  #isFinishing = false;
  #lastError: Error | undefined = undefined;
  #stopError = "";
  /** The batches under way, while no more whole commands have arrived. */
  #resting: BatchWindow | undefined = undefined;
  #copyBytes = 0;
  #copyBytesTotal = -1;
  #copyCount = 0;
  #brokenCopies = 0;
  #uncheckedBytes = ROOM_CHECK_BYTES;
  #lastIoMs = -1;
  #linkDownMs = -1;

  constructor(options: FollowerOptions) {
    this.#options = options;
  }

  get status(): FollowStatus {
    const applying = this.#applying;
    const receiving = this.#receiving;
    return {
      state: this.#state(),
      isLinkUp: this.#linkState === "up" && !this.#isStopped,
      id: receiving?.id ?? "",
      receivedOffset: receiving?.receivedOffset ?? 0,
      appliedOffset: receiving?.appliedOffset ?? 0,
      copyBytes: this.#copyBytes,
      copyBytesTotal: this.#copyBytesTotal,
      copyCount: this.#copyCount,
      spoolBytes:
        (receiving?.spool.bytes ?? 0) + (applying === receiving ? 0 : (applying?.spool.bytes ?? 0)),
      lastIoMs: this.#lastIoMs,
      linkDownMs: this.#linkDownMs,
      error: this.#stopError || this.#options.target.problem || this.#linkError,
    };
  }

  /**
   * Rejects with the error that has stopped the follower; resolves after stop(), or after the copy if only that is wanted.
   * By then replace() has returned and the files are removed. Batches may still be under way.
   */
  async run(): Promise<void> {
    const acknowledging = this.#options.clock.every(ACK_MS, () => this.#acknowledge());
    let loops: Promise<unknown> | undefined;
    this.#start().then(
      () => {
        if (this.#isStopped) return;
        this.#receive().catch((error) => this.#stop(error));
        loops = this.#apply().then(
          () => this.#stop(this.#lastError),
          (error) => this.#stop(error),
        );
      },
      (error) => this.#stop(error),
    );
    try {
      await this.#ended.promise;
    } finally {
      acknowledging.cancel();
      if (this.#applying?.copy !== undefined) await loops;
      this.#applying?.spool.remove();
      this.#receiving?.spool.remove();
      this.#removeFiles();
    }
  }

  /** Whether all whole commands and transactions that have arrived are applied. */
  get isAtRest(): boolean {
    return this.#resting?.isEmpty === true && !this.#resting.hasFailed;
  }

  stop(): void {
    this.#stop(undefined);
  }

  /** Ends the link. run() resolves when all that has arrived is committed. */
  finish(): void {
    this.#finish(undefined);
  }

  /** Ends the link. The follower connects again, to the source that locate() then names. */
  reconnect(): void {
    this.#link?.close();
  }

  get #isStopped(): boolean {
    return this.#abort.signal.aborted;
  }

  #state(): FollowState {
    if (this.#isStopped) return "stopped";
    if (this.#linkState === "waiting" || this.#linkState === "receiving") return this.#linkState;
    if (this.#receiving?.copy !== undefined) return "loading";
    return this.#linkState === "up" ? "following" : "connecting";
  }

  #stop(error: Error | undefined): void {
    if (this.#isStopped) return;
    this.#stopError = error?.message ?? "";
    this.#linkError = "";
    this.#linkDownMs = this.#options.clock.monotonicMs();
    this.#abort.abort(error);
    this.#link?.close();
    this.#arrived.wake();
    this.#stopped.wake();
    if (error === undefined) this.#ended.resolve();
    else this.#ended.reject(error);
  }

  #finish(error: Error | undefined): void {
    this.#isFinishing = true;
    this.#lastError ??= error;
    this.#link?.close();
    this.#arrived.wake();
    this.#stopped.wake();
  }

  #removeFiles(): void {
    const { files, directory, filePrefix = "" } = this.#options;
    if (!files.exists(directory)) return;
    for (const name of files.list(directory))
      if (name.startsWith(filePrefix)) files.remove(join(directory, name));
  }

  #pathOf(name: string): string {
    const { directory, filePrefix = "" } = this.#options;
    return join(directory, filePrefix + name);
  }

  async #start(): Promise<void> {
    const { files, directory, target, isCopyOnly } = this.#options;
    files.makeDirectory(directory);
    this.#removeFiles();
    const marks = (await target.open()).map(parseMark);
    const known = marks.filter((mark): mark is FeedMark => isReplicationId(mark?.id ?? ""));
    if (isCopyOnly === true || known.length === 0 || known.length < marks.length) return;
    const [lowest, ...further] = known.sort((a, b) => a.offset - b.offset);
    this.#furtherMarks = further;
    this.#receiving = this.#newHistory(lowest!, undefined);
  }

  #newHistory(start: FeedMark, copy: History["copy"]): History {
    return {
      id: start.id,
      start,
      spool: new Spool(this.#options.files, this.#pathOf(`commands-${this.#copyCount}-`)),
      copy,
      receivedOffset: start.offset,
      appliedOffset: copy === undefined ? start.offset : 0,
    };
  }

  async #receive(): Promise<void> {
    const { clock, log, givesUp } = this.#options;
    while (!this.#isStopped && !this.#isFinishing) {
      try {
        await this.#receiveOnce();
        return;
      } catch (error) {
        if (this.#isStopped || this.#isFinishing) return;
        const { message } = error as Error;
        if (givesUp?.(error as Error) === true) this.#finish(error as Error);
        else if (message !== this.#linkError) log.warn(`${message}; connecting again`);
        this.#linkError = message;
      } finally {
        this.#link?.close();
        if (this.#linkState === "up") this.#linkDownMs = clock.monotonicMs();
        else if (this.#linkState !== "connecting") this.#brokenCopies++;
        this.#linkState = "connecting";
        this.#arrived.wake();
      }
      const pauseMs = RETRY_MS * 2 ** Math.max(0, this.#brokenCopies - 1);
      await this.#stopped.waitAtMost(clock, Math.min(pauseMs, COPY_RETRY_MS_MAX));
    }
  }

  /** Returns if there is nothing more to receive. Throws when the link ends. */
  async #receiveOnce(): Promise<void> {
    const { log, isCopyOnly } = this.#options;
    const { link, position, isFull } = await this.#negotiate();
    this.#linkError = "";
    if (isFull && !(await this.#receiveCopy(link, position))) return;
    if (isCopyOnly === true) return;
    const history = this.#receiving!;
    if (!isFull) log.info(`the source continues after offset ${position.offset}`);
    history.id = position.id;
    this.#furtherMarks = [];
    this.#brokenCopies = 0;
    this.#linkState = "up";
    this.#acknowledge();
    this.#arrived.wake();
    for (;;) {
      const bytes = await link.read();
      // An empty spool always takes bytes: the disk may be full of data that the next commands delete.
      await this.#awaitRoom(bytes.length, () => history.spool.bytes === 0 && !history.copy);
      history.spool.append(bytes);
      history.receivedOffset += bytes.length;
      this.#arrived.wake();
    }
  }

  /**
   * Connects, and asks for the stream. After a failover at the source, a set may have commands that the new master never got.
   * So a mark with another id is put to the source as well, and a full copy follows if the source cannot continue from it.
   */
  async #negotiate(): Promise<{ link: SourceLink; position: StreamPosition; isFull: boolean }> {
    const source = await this.#options.locate();
    const ask = async (from: StreamPosition | undefined) => {
      const link = await this.#dial(source);
      const { isFull, ...position } = await link.psync(from);
      return { link, position, isFull };
    };
    const history = this.#receiving;
    const from = history && { id: history.id, offset: history.receivedOffset };
    const answer = await ask(from);
    const doubted = this.#furtherMarks.filter(({ id }) => id !== answer.position.id);
    if (answer.isFull || doubted.length === 0) return answer;
    for (const mark of doubted) {
      const probe = await ask(mark);
      if (probe.isFull) return probe;
    }
    const again = await ask(from);
    if (again.isFull || again.position.id === answer.position.id) return again;
    throw new Error("the source has changed its replication id");
  }

  async #dial(source: DialedServer): Promise<SourceLink> {
    const { clock } = this.#options;
    const onInput = () => {
      this.#lastIoMs = clock.monotonicMs();
    };
    this.#link?.close();
    const link = await SourceLink.dial(source, { ...this.#options, onInput });
    this.#link = link;
    this.#abort.signal.throwIfAborted();
    await link.greet(source);
    return link;
  }

  /** Begins a new history. Returns false if the target refuses it. */
  async #receiveCopy(link: SourceLink, position: StreamPosition): Promise<boolean> {
    const { files, target, log } = this.#options;
    try {
      await target.expectCopy();
    } catch (error) {
      this.#finish(error as Error);
      return false;
    }
    this.#abort.signal.throwIfAborted();
    log.info(`the source sends a full copy, at offset ${position.offset} of ${position.id}`);
    this.#linkState = "waiting";
    this.#copyBytes = 0;
    this.#copyBytesTotal = -1;
    const path = this.#pathOf(`copy-${++this.#copyCount}.rdb`);
    const file = files.open(path, "create");
    let head: Buffer = Buffer.alloc(0);
    const begin = (bytes: number) => {
      this.#linkState = "receiving";
      this.#copyBytesTotal = bytes;
    };
    try {
      await link.receiveCopy(begin, async (bytes) => {
        await this.#awaitRoom(bytes.length, () => false);
        if (head.length < RDB_HEAD_BYTES)
          head = Buffer.concat([head, bytes.subarray(0, RDB_HEAD_BYTES)]);
        file.write(bytes, this.#copyBytes);
        this.#copyBytes += bytes.length;
      });
    } catch (error) {
      if (!this.#isStopped) files.remove(path);
      throw error;
    } finally {
      file.close();
    }
    this.#abort.signal.throwIfAborted();
    this.#copyBytesTotal = this.#copyBytes;
    if (this.#receiving !== this.#applying) this.#discard(this.#receiving);
    const start = { ...position, database: streamDatabaseOf(head) };
    this.#receiving = this.#newHistory(start, { path, bytes: this.#copyBytes });
    return true;
  }

  #discard(history: History | undefined): void {
    history?.spool.remove();
    if (history?.copy !== undefined) this.#options.files.remove(history.copy.path);
  }

  async #awaitRoom(bytes: number, isNeedless: () => boolean): Promise<void> {
    const { files, directory, freeBytesMin, clock, log } = this.#options;
    this.#abort.signal.throwIfAborted();
    this.#uncheckedBytes += bytes;
    if (this.#uncheckedBytes < ROOM_CHECK_BYTES) return;
    while (!isNeedless() && files.freeBytes(directory) - bytes < freeBytesMin()) {
      const problem = `the disk of ${directory} has no room for what the source sends: free some space`;
      if (this.#linkError !== problem) log.warn(problem);
      this.#linkError = problem;
      await this.#stopped.waitAtMost(clock, RETRY_MS / 10);
      this.#abort.signal.throwIfAborted();
    }
    this.#linkError = "";
    this.#uncheckedBytes = 0;
  }

  #acknowledge(): void {
    if (this.#linkState === "up") this.#link?.acknowledge(this.#receiving!.appliedOffset);
  }

  /** Returns when the follower is to end. */
  async #apply(): Promise<void> {
    while (!this.#isStopped) {
      const history = this.#receiving;
      if (history !== this.#applying && history !== undefined) {
        this.#discard(this.#applying);
        this.#applying = history;
        await this.#load(history);
        if (this.#options.isCopyOnly === true) return;
        await this.#applyCommands(history);
      } else if (this.#isFinishing) {
        return;
      } else {
        await this.#arrived.wait();
      }
    }
  }

  async #load(history: History): Promise<void> {
    const { copy, start } = history;
    if (copy === undefined) return;
    const { target, files, log } = this.#options;
    await target.replace({ ...copy, mark: start, signal: this.#abort.signal });
    this.#abort.signal.throwIfAborted();
    files.remove(copy.path);
    history.copy = undefined;
    history.appliedOffset = start.offset;
    log.info(`the copy of ${copy.bytes} bytes is loaded`);
    this.#acknowledge();
  }

  async #rest(window: BatchWindow): Promise<void> {
    this.#resting = window;
    await this.#arrived.wait();
    this.#resting = undefined;
  }

  /** Returns when the history has ended, and all of it is applied. */
  async #applyCommands(history: History): Promise<void> {
    const { target, log } = this.#options;
    const cutter = new CommandCutter({ ...this.#options, ...history.start, warn: log.warn });
    const window = new BatchWindow();
    let { id } = history.start;
    const apply = (batch: CommandBatch) => {
      id = history.id;
      const applied = target.apply(batch, id).then(() => {
        history.appliedOffset = Math.max(history.appliedOffset, batch.endOffset);
        if (batch.wantsAck) this.#acknowledge();
      });
      applied.catch(() => this.#arrived.wake());
      window.add(batch, applied);
    };
    try {
      for (await window.room(); !this.#isStopped; await window.room()) {
        const batch = cutter.next();
        if (batch !== undefined) apply(batch);
        else if (history.spool.bytes > 0) cutter.fill((into) => history.spool.read(into));
        // A source remembers only one former id, so the mark gets the new one at once.
        else if (id !== history.id) apply(CommandBatch.empty(cutter.offset, cutter.database));
        else if (history !== this.#receiving || this.#isFinishing) break;
        else if (!window.hasFailed) await this.#rest(window);
      }
    } finally {
      await window.drain();
    }
  }
}
