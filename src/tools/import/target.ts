/**
 * What every import writes to: one feed for each replica set of a server or cluster, all under the name of one source.
 * Each command is applied once and in order, through failovers (migration/psync/feed.ts).
 *
 *   write() ─► cutter ─┐
 *                      ├─► divider ─► feed of set 0, 1, …
 *   apply(batch) ──────┘
 */
import type { Timer } from "../../base/clock.ts";
import { isTemporaryKey } from "../../base/temporary-keys.ts";
import { CommandBatch } from "../../migration/psync/batch.ts";
import { CommandCutter } from "../../migration/psync/cutter.ts";
import { type Feed, FeedStop } from "../../migration/psync/feed.ts";
import { type FeedMark, parseMark } from "../../migration/psync/mark.ts";
import { BatchWindow } from "../../migration/psync/window.ts";
import { ObstacleError, type Obstacles } from "../../rdb/obstacles.ts";
import { encodeCommand, type Words } from "../../resp/request-encoder.ts";
import type { ClientOptions, ServerAddress } from "../client/resp-client.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import { deleteKeys } from "./target-deletion.ts";
import { BatchDivider, type StreamRules } from "./target-divider.ts";
import { TargetSets } from "./target-sets.ts";

export interface ImportTargetOptions {
  /** Begins with SOURCE_PREFIX, by which `import --end` finds it. */
  readonly source: string;
  /** Chooses among the commands of apply(). Those of write() are all passed on. */
  readonly rules?: StreamRules;
  /** As those of FeedOptions, for an import without rules. */
  readonly obstacles?: Obstacles;
  /** Other clients cannot write until end(). */
  readonly isReadOnly?: boolean;
  /** How long to try while the target is away or refuses writes. */
  readonly patienceMs?: number;
  warn(text: string): void;
}

export const SOURCE_PREFIX = "import:";
const PATIENCE_MS = 120_000;
const ABANDON_MS = 3000;
const STAGED_BYTES_MAX = 112 * 1024;
/** Most bytes of a marker, a length and two line ends. */
const FRAMING_BYTES_MAX = 16;

function toolErrorOf(error: unknown): unknown {
  if (error instanceof ToolError || error instanceof ObstacleError) return error;
  const { message } = error as Error;
  const hint = error instanceof FeedStop ? "All commands before it have been applied." : "";
  return new ToolError(`the target: ${message}`, { hint, exitCode: EXIT_FAILED, cause: error });
}

/** Waits for all, so that every set has come as far as it can. Then throws the first error. */
async function settle(promises: readonly Promise<unknown>[]): Promise<void> {
  for (const result of await Promise.allSettled(promises))
    if (result.status === "rejected") throw toolErrorOf(result.reason);
}

export class ImportTarget {
  readonly sets: TargetSets;
  readonly #options: ImportTargetOptions;
  readonly #feeds: readonly Feed[];
  readonly #watches: readonly Timer[];
  readonly #window = new BatchWindow();
  readonly #writing: BatchDivider;
  readonly #applying: BatchDivider;
  readonly #staged = Buffer.allocUnsafeSlow(STAGED_BYTES_MAX);
  #stagedBytes = 0;
  #isSendDue = false;
  /** The stream that write() adds to. */
  #copy: { readonly id: string; readonly cutter: CommandCutter; database: number } | undefined;
  /** Batches of apply() wait for this: a deletion that is under way, or a failure. */
  #barrier: Promise<void> | undefined = undefined;

  private constructor(sets: TargetSets, options: ImportTargetOptions) {
    const { source, isReadOnly = false, patienceMs = PATIENCE_MS, warn } = options;
    const { obstacles } = options.rules ?? options;
    const own = { source, isReadOnly, patienceMs, obstacles, warn };
    const watched = sets.map.shards.map((_, set) => sets.feedOf(set, own));
    this.sets = sets;
    this.#options = options;
    this.#feeds = watched.map(({ feed }) => feed);
    this.#watches = watched.map(({ watch }) => watch);
    this.#writing = new BatchDivider(sets, undefined);
    this.#applying = new BatchDivider(sets, options.rules);
  }

  /** Records the source at every writer. Throws ToolError. */
  static async open(
    options: ImportTargetOptions & {
      readonly addresses: readonly ServerAddress[];
      readonly options: ClientOptions;
    },
  ): Promise<ImportTarget> {
    return ImportTarget.openAt(await TargetSets.find(options.addresses, options.options), options);
  }

  static async openAt(sets: TargetSets, options: ImportTargetOptions): Promise<ImportTarget> {
    const target = new ImportTarget(sets, options);
    try {
      await settle(target.#feeds.map((feed) => feed.open()));
      // No slot moves from now on, but one may have moved since the map was read.
      await sets.map.refresh();
      if (sets.map.hasChanged)
        throw new ToolError("the target's slots are moving", { hint: "Try again afterwards." });
    } catch (error) {
      if (target.marks.every((mark) => mark === "")) await target.abandon();
      else target.close();
      throw error;
    }
    return target;
  }

  get isSharded(): boolean {
    return this.sets.isSharded;
  }

  /** The committed mark of each set. */
  get marks(): string[] {
    return this.#feeds.map(({ mark }) => mark);
  }

  /** Why writes wait; empty if they do not. */
  get problem(): string {
    return this.#feeds.find(({ problem }) => problem !== "")?.problem ?? "";
  }

  /** The commands of apply() that were passed on. */
  get commandCount(): number {
    return this.#applying.commandCount;
  }

  /** Queues a command. The sets' marks cannot be resumed afterwards, until begin(). Hot: once for each key of a copy. */
  write(database: number, words: Words): void {
    const copy = this.#copy ?? this.#beginCopy();
    if (database !== copy.database) this.#stage(["SELECT", `${database}`]);
    copy.database = database;
    this.#stage(words);
    if (this.#isSendDue) return;
    this.#isSendDue = true;
    this.sets.options.clock.immediate(() => {
      this.#isSendDue = false;
      this.#sendStaged();
    });
  }

  /** Resolves when more may be written. Throws ToolError after a command has failed. */
  room(): Promise<void> {
    return this.#window.room();
  }

  /** Resolves when all that was written is committed. Throws ToolError. */
  flush(): Promise<void> {
    this.#sendStaged();
    return this.#window.drain();
  }

  /** Records the source's release of Redis for the commands that follow. */
  async tellRelease(release: string): Promise<void> {
    await this.flush();
    await settle(this.#feeds.map((feed) => feed.tellRelease(release)));
  }

  /** Sets the mark from which apply() continues. */
  async begin(mark: FeedMark): Promise<void> {
    await this.flush();
    this.#copy = undefined;
    await settle(this.#feeds.map((feed) => feed.begin(mark)));
  }

  /** Applies a batch of the stream `id`, by the rules. Several may be under way. Rejects with ToolError or ObstacleError. */
  apply(batch: CommandBatch, id: string): Promise<void> {
    if (this.#barrier !== undefined)
      return this.#hold(this.#barrier.then(() => this.#applyAll(batch, id)));
    const { parts, count, error } = this.#applying.divide(batch);
    const applied = this.#send(parts, id);
    if (count === batch.count) return applied;
    return this.#hold(applied.then(() => this.#continueAt(count, error, batch, id)));
  }

  /** Whether a key of the source's shard is there. */
  async hasKeysOfShard(): Promise<boolean> {
    let isFound = false;
    const note = (key: Buffer) => {
      isFound ||= this.#applying.isOfShard(key);
      return false;
    };
    await settle(this.#feeds.map((_, set) => this.#deleteKeysOf(set, note)));
    return isFound;
  }

  /** Deletes the keys of the source's shard, and temporary keys. The marks cannot be resumed afterwards, until begin(). */
  async deleteKeysOfShard(): Promise<void> {
    if (this.#copy === undefined) this.#beginCopy();
    await this.flush();
    const isChosen = (key: Buffer) => this.#applying.isOfShard(key) || isTemporaryKey(key);
    await settle(this.#feeds.map((_, set) => this.#deleteKeysOf(set, isChosen)));
  }

  /** Commits all that was written, and has the target forget the source. Throws ToolError. */
  async end(): Promise<void> {
    await this.flush();
    this.close();
    await settle(this.#feeds.map((feed) => feed.end(PATIENCE_MS)));
  }

  /** Has the target forget the source, after a failure. Warns if it cannot. */
  async abandon(): Promise<void> {
    this.close();
    await settle(this.#feeds.map((feed) => feed.end(ABANDON_MS))).catch((error: Error) =>
      this.#options.warn(
        `${error.message}; it may still wait for this import, and expire no keys: run import --end`,
      ),
    );
  }

  /** Disconnects. The source stays recorded. */
  close(): void {
    for (const watch of this.#watches) watch.cancel();
    for (const feed of this.#feeds) feed.close();
  }

  #beginCopy() {
    const id = `copy-${this.sets.options.clock.wallMs()}`;
    const start = { id, offset: 0, database: 0 };
    this.#window.add(
      CommandBatch.empty(0, 0),
      settle(this.#feeds.map((feed) => feed.begin(start))),
    );
    this.#copy = { id, cutter: new CommandCutter(start), database: 0 };
    return this.#copy;
  }

  #stage(words: Words): void {
    let bytesMax = FRAMING_BYTES_MAX;
    for (const word of words)
      bytesMax += FRAMING_BYTES_MAX + (typeof word === "string" ? 3 : 1) * word.length;
    if (this.#stagedBytes + bytesMax > STAGED_BYTES_MAX) this.#sendStaged();
    if (bytesMax > STAGED_BYTES_MAX) {
      this.#cut(encodeCommand(words));
      return;
    }
    const staged = this.#staged;
    let at = this.#stagedBytes;
    at += staged.write(`*${words.length}\r\n`, at, "latin1");
    for (const word of words) {
      if (typeof word === "string") {
        at += staged.write(`$${Buffer.byteLength(word)}\r\n${word}\r\n`, at);
      } else {
        at += staged.write(`$${word.length}\r\n`, at, "latin1");
        staged.set(word, at);
        at = staged.writeUInt16BE(0x0d0a, at + word.length);
      }
    }
    this.#stagedBytes = at;
  }

  #sendStaged(): void {
    const bytes = this.#staged.subarray(0, this.#stagedBytes);
    this.#stagedBytes = 0;
    if (bytes.length > 0) this.#cut(bytes);
  }

  #cut(bytes: Buffer): void {
    const { cutter, id } = this.#copy!;
    for (let at = 0; at < bytes.length && this.#barrier === undefined;) {
      at += cutter.fill((into) => bytes.copy(into, 0, at));
      for (let batch = cutter.next(); batch && !this.#barrier; batch = cutter.next()) {
        const { parts, error } = this.#writing.divide(batch);
        const applied = this.#send(parts, id);
        this.#window.add(
          batch,
          error ? this.#hold(applied.then(() => this.#continueAt(0, error, batch, id))) : applied,
        );
      }
    }
  }

  #send(parts: readonly CommandBatch[], id: string): Promise<void> {
    return settle(parts.map((part, set) => this.#feeds[set]!.apply(part, id)));
  }

  #drain(): Promise<void> {
    return settle(this.#feeds.map((feed) => feed.drain()));
  }

  /** Makes later batches wait for `work`. They all fail if it does. */
  #hold(work: Promise<void>): Promise<void> {
    this.#barrier = work;
    return work.then(() => {
      if (this.#barrier === work) this.#barrier = undefined;
    });
  }

  async #applyAll(batch: CommandBatch, id: string): Promise<void> {
    const { parts, count, error } = this.#applying.divide(batch);
    await this.#send(parts, id);
    if (count < batch.count) await this.#continueAt(count, error, batch, id);
  }

  /** The divider has stopped at this command: with an error, or since it is a flush of the source's shard. */
  async #continueAt(index: number, error: unknown, batch: CommandBatch, id: string): Promise<void> {
    await this.#drain();
    if (error !== undefined) throw error;
    const flush = batch.slice(index, index + 1);
    const deletions = this.#feeds.map(async (feed, set) => {
      if ((parseMark(feed.mark)?.offset ?? 0) >= batch.offsetAfter(index)) return;
      // The copy of another shard may be building a value in a temporary key.
      await this.#deleteKeysOf(set, (key) => this.#applying.isOfShard(key) && !isTemporaryKey(key));
      await feed.apply(CommandBatch.empty(flush.endOffset, flush.endDatabase), id);
    });
    await settle(deletions);
    await this.#applyAll(batch.slice(index + 1, batch.count), id);
  }

  #deleteKeysOf(set: number, isChosen: (key: Buffer) => boolean): Promise<void> {
    return deleteKeys({ sets: this.sets, set, feed: this.#feeds[set]!, isChosen });
  }
}
