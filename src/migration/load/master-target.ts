/**
 * Puts what the master of REPLICAOF sends into this node's store. A full copy replaces the keys:
 *
 *     check the copy ─► mark "copy", isLoading ─► FLUSHALL ─► load ─► not isLoading ─► the copy's mark
 *
 * Both `isLoading` and the mark are in the log. So after a crash or a failover at any step, no node shows a part of a copy, and
 * the next follower asks for a new one. The check keeps a damaged, empty or unfit copy from destroying keys that are here.
 */

import type { File, FileSystem } from "../../base/disk/file-system.ts";
import type { Logger } from "../../base/logger.ts";
import { bytesText } from "../../base/text/figures.ts";
import { followedSource, REPLICAOF } from "../../execution/following.ts";
import type { ServerContext } from "../../execution/handler.ts";
import { Loading } from "../../execution/loading.ts";
import { ImportReport } from "../../rdb/import-report.ts";
import { Obstacles } from "../../rdb/obstacles.ts";
import { releaseOf } from "../../rdb/rdb-file.ts";
import { encodeWords } from "../../resp/request-encoder.ts";
import type { Server } from "../../server/server.ts";
import type { Store } from "../../store/store.ts";
import { CommandBatch } from "../psync/batch.ts";
import type { CommandFilter } from "../psync/command-filter.ts";
import { Feed } from "../psync/feed.ts";
import type { FollowTarget, SourceCopy } from "../psync/follower.ts";
import { CopySurvey } from "./copy-survey.ts";
import { loadRdb } from "./load-rdb.ts";
import { commandFilter, connectLocally, LoadLog } from "./local-feed.ts";

const COPY_MARK = { id: "copy", offset: 0, database: 0 };
/** The disk also holds the log, and the output of a merge beside its input. */
const DISK_FACTOR = 1.2;
const EMPTY_COPY =
  "the master has no keys, as after a restart without its data, and dkv keeps its own. REPLICAOF NO ONE serves them; FLUSHALL after that gives them up";

export class MasterTarget implements FollowTarget {
  readonly #context: ServerContext;
  /** The context has another one after a step-down. */
  readonly #store: Store;
  readonly #files: FileSystem;
  readonly #log: Logger;
  readonly #feed: Feed;
  readonly #obstacles: Obstacles;
  /** Undefined if nothing is to be left out: the feed then stops at the very command that dkv refuses. */
  readonly #filter: CommandFilter | undefined;
  /** Rejects with the obstacle that the filter has met, once all before it is committed. No later batch may pass it. */
  #stopped: Promise<void> | undefined = undefined;
  /** True while a copy is checked, and after it was refused. All commands before it are applied. */
  isKeepingKeys = false;

  constructor(server: Server, files: FileSystem, log: Logger) {
    const { context } = server;
    const skipped = context.config.get("import-skip");
    this.#context = context;
    this.#store = context.store;
    this.#files = files;
    this.#log = log;
    this.#obstacles = new Obstacles(skipped);
    this.#filter = skipped.length === 0 ? undefined : commandFilter(context, this.#obstacles);
    this.#feed = new Feed({
      source: REPLICAOF,
      isReadOnly: true,
      obstacles: this.#obstacles,
      databaseCount: this.#filter?.databaseCount ?? Infinity,
      connect: async () => connectLocally(server, REPLICAOF),
      clock: context.clock,
      warn: (text) => log.warn({}, text),
    });
  }

  get problem(): string {
    return this.#feed.problem;
  }

  get skippedCount(): number {
    return this.#obstacles.tallies.reduce((sum, { count }) => sum + count, 0);
  }

  async open(): Promise<readonly string[]> {
    return [await this.#feed.open()];
  }

  /** All keys here are the master's: the command has made sure of that. */
  async expectCopy(): Promise<void> {}

  apply(batch: CommandBatch, id: string): Promise<void> {
    const filter = this.#filter;
    if (filter === undefined) return this.#feed.apply(batch, id);
    if (this.#stopped !== undefined) return this.#stopped;
    try {
      return this.#applyParts(filter.partsOf(batch), batch, id);
    } catch (error) {
      const { from } = batch.transactionAround(filter.lastIndex);
      const before = from === 0 ? this.#feed.drain() : this.apply(batch.slice(0, from), id);
      this.#stopped = before.then(() => Promise.reject(error));
      return this.#stopped;
    }
  }

  async #applyParts(parts: CommandBatch[], batch: CommandBatch, id: string): Promise<void> {
    const end = CommandBatch.empty(batch.endOffset, batch.endDatabase);
    await Promise.all([...parts, end].map((part) => this.#feed.apply(part, id)));
  }

  close(): void {
    this.#feed.close();
  }

  async replace(copy: SourceCopy): Promise<void> {
    const file = this.#files.open(copy.path, "read");
    try {
      if (await this.#hasWholeKeys()) await this.#check(file, copy.signal);
      await this.#feed.begin(COPY_MARK);
      await this.#setLoading(true, copy.signal);
      await this.#flush();
      await this.#feed.tellRelease(releaseOf(file));
      await this.#load(file, copy);
      await this.#setLoading(false, copy.signal);
      await this.#feed.begin(copy.mark);
    } finally {
      file.close();
    }
  }

  async #hasWholeKeys(): Promise<boolean> {
    if (followedSource(this.#store)?.isLoading === true) return false;
    return (await this.#store.databases.inUse()).length > 0;
  }

  async #check(file: File, signal: AbortSignal): Promise<void> {
    const report = new ImportReport(new Obstacles(this.#context.config.get("import-skip")));
    this.isKeepingKeys = true;
    const survey = new CopySurvey();
    await loadRdb({ server: this.#context, file, report, keepsExpired: true, signal, survey });
    if (report.keys === 0) throw new Error(EMPTY_COPY);
    this.#checkRoom(survey.peakBytes);
    this.isKeepingKeys = false;
  }

  #checkRoom(bytes: number): void {
    const { limitBytes, diskBytes } = this.#store.housekeeping.measureRoom();
    const refuse = (needed: number, place: string, room: number, advice: string): never => {
      throw new Error(
        `the master's copy needs about ${bytesText(needed)}, ${place} has room for ${bytesText(Math.max(0, Math.floor(room)))}, and dkv keeps its keys. ${advice}, and repeat REPLICAOF`,
      );
    };
    if (bytes > limitBytes) refuse(bytes, "max-data", limitBytes, "Raise max-data");
    if (bytes * DISK_FACTOR > diskBytes)
      refuse(Math.ceil(bytes * DISK_FACTOR), "the disk", diskBytes, "Free some space");
  }

  #setLoading(isLoading: boolean, signal: AbortSignal): Promise<void> {
    return this.#store.runUnit(() => {
      signal.throwIfAborted();
      this.#store.feeds.change(REPLICAOF, { isLoading });
    });
  }

  /** By commands, which also break watches and invalidate the caches of clients. The mark takes them back if the feed has ended. */
  async #flush(): Promise<void> {
    for (const [index, words] of [["FLUSHALL"], ["FUNCTION", "FLUSH"]].entries())
      await this.#feed.apply(CommandBatch.of(encodeWords(...words), 0, index + 1), COPY_MARK.id);
  }

  async #load(file: File, { bytes, signal }: SourceCopy): Promise<void> {
    const context = this.#context;
    const report = new ImportReport(this.#obstacles);
    const loading = new Loading(context.clock, bytes);
    const log = new LoadLog({ context, log: this.#log, loading, report });
    context.loading = loading;
    try {
      const onProgress = (progress: { bytes: number }) => loading.advanceTo(progress.bytes);
      await loadRdb({ server: context, file, report, keepsExpired: true, signal, onProgress });
      await log.awaitIndexes(signal);
      log.finish();
    } finally {
      log.stop();
      context.loading = undefined;
    }
  }
}
