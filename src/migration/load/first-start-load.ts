/**
 * Loads Redis's files into a server that refuses its clients meanwhile. An RDB goes straight into the store. An AOF's commands go
 * through a feed. That is open during the whole load of either, so no key is evicted, or expires before a command has seen it.
 */
import type { Logger } from "../../base/logger.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { whenDurable } from "../../commands/admin/server-wait.ts";
import { Loading } from "../../execution/loading.ts";
import { ImportReport } from "../../rdb/import-report.ts";
import { ObstacleError, Obstacles } from "../../rdb/obstacles.ts";
import { RdbError, releaseOf } from "../../rdb/rdb-file.ts";
import { AofError, type RedisFiles, type SourceFile } from "../../rdb/redis-files.ts";
import type { Server } from "../../server/server.ts";
import { DATA_FULL } from "../../store/upkeep/eviction.ts";
import { bytesOfSources, placeInSources, readRedisFiles } from "../psync/aof-reader.ts";
import type { CommandBatch } from "../psync/batch.ts";
import type { CommandFilter } from "../psync/command-filter.ts";
import { Feed, FeedClosed, FeedStop } from "../psync/feed.ts";
import { BatchWindow } from "../psync/window.ts";
import { loadRdb, PATIENCE_MS } from "./load-rdb.ts";
import { commandBytesMax, commandFilter, connectLocally, LoadLog } from "./local-feed.ts";

const SOURCE = "files";
/** Share of maxmemory for the batches under way. They outlive young collections, so they cost many times their bytes. */
const WINDOW_SHARE = 1 / 512;

/** The feed has failed for another reason than one command. */
class FeedFailure extends Error {}

/** Returns why an import has failed, and what to do; undefined for an error that is not expected. */
export function reasonOfFailure(
  error: unknown,
  sources: readonly SourceFile[],
): string | undefined {
  if (error instanceof ObstacleError) {
    const raise = { oversized: "Raise maxmemory", databases: "Raise databases" }[
      error.kind as string
    ];
    return `${error.message}. ${raise ?? "Remove such data in Redis"}, or leave it out with --import-skip ${error.kind}`;
  }
  if (error instanceof FeedStop)
    return `${placeInSources(sources, error.offset)}: ${error.message}. Let Redis run BGREWRITEAOF, or import its RDB file`;
  const isExpected = [RdbError, AofError, Refusal, FeedFailure].some(
    (kind) => error instanceof kind,
  );
  if (!isExpected) return undefined;
  const { message } = error as Error;
  if (message === DATA_FULL)
    return "the data does not fit into max-data, and an import evicts no key. Raise max-data";
  return message.startsWith("MISCONF")
    ? "the disk has no room for the data beside Redis's files and min-free-disk. Free some space"
    : message;
}

function failFeed(cause: Error): never {
  throw cause instanceof FeedStop ? cause : new FeedFailure(cause.message, { cause });
}

class FilesLoad {
  readonly #server: Server;
  readonly #log: Logger;
  readonly #sources: readonly SourceFile[];
  readonly #loading: Loading;
  readonly #report: ImportReport;
  readonly #filter: CommandFilter;
  readonly #window: BatchWindow;
  #feed: Feed | undefined = undefined;

  constructor(server: Server, sources: readonly SourceFile[], log: Logger) {
    const { config, clock } = server.context;
    const obstacles = new Obstacles(config.get("import-skip"));
    this.#server = server;
    this.#log = log;
    this.#sources = sources;
    this.#loading = server.context.loading = new Loading(clock, bytesOfSources(sources));
    this.#window = new BatchWindow(config.memoryBytes * WINDOW_SHARE);
    this.#report = new ImportReport(obstacles);
    this.#filter = commandFilter(server.context, obstacles);
  }

  async run(kind: RedisFiles["kind"]): Promise<void> {
    const { context } = this.#server;
    const { config, store } = context;
    const log = new LoadLog({
      context,
      log: this.#log,
      loading: this.#loading,
      report: this.#report,
      counts: () => ({ commands: this.#filter.passedCount }),
    });
    try {
      await this.#openFeed().catch(failFeed);
      await readRedisFiles({
        kind,
        sources: this.#sources,
        allowsTornEnd: config.get("aof-load-truncated"),
        corruptEndBytesLimit: config.get("aof-load-corrupt-tail-max-size"),
        commandBytesMax: commandBytesMax(config),
        warn: (text) => this.#log.warn({}, text),
        readRdb: (source, before) => this.#readRdb(source, before, kind === "aof"),
        apply: (batch) => this.#apply(batch),
        pause: () => this.#pause(),
      });
      await this.#window.drain().catch(failFeed);
      await log.awaitIndexes();
      // Keys of an RDB may have been evicted since a client's FEED CLOSE.
      if (!store.feeds.sources.all.some(({ name }) => name === SOURCE))
        failFeed(new FeedClosed(SOURCE));
      await this.#feed?.end().catch(failFeed);
      await new Promise<void>((resolve) => whenDurable(context, store.log.newestIndex, resolve));
    } finally {
      log.stop();
      this.#feed?.close();
    }
    log.finish();
  }

  async #openFeed(): Promise<void> {
    const server = this.#server;
    this.#feed = new Feed({
      source: SOURCE,
      obstacles: this.#report.obstacles,
      connect: () => Promise.resolve(connectLocally(server, SOURCE)),
      clock: server.context.clock,
      patienceMs: PATIENCE_MS,
      warn: (text) => this.#log.warn({}, text),
    });
    await this.#feed.open();
  }

  async #readRdb({ file, bytes }: SourceFile, before: number, keepsExpired: boolean) {
    const report = this.#report;
    await this.#window.drain().catch(failFeed);
    const { end } = await loadRdb({
      server: this.#server.context,
      file,
      end: bytes,
      report,
      keepsExpired,
      onProgress: (progress) => this.#loading.advanceTo(before + progress.bytes),
    });
    if (keepsExpired) await this.#feed!.tellRelease(releaseOf(file)).catch(failFeed);
    return end;
  }

  async #apply(batch: CommandBatch): Promise<void> {
    const parts = this.#filter.partsOf(batch);
    for (const part of parts) this.#window.add(part, this.#feed!.apply(part, SOURCE));
    this.#loading.advanceTo(batch.endOffset);
    await this.#window.room().catch(failFeed);
    // A local client runs its commands at once: without a pause, timers and other clients would wait for a whole window.
    await this.#pause();
  }

  #pause(): Promise<void> {
    return this.#server.context.store.nextTurn();
  }
}

/** Sets the server's `loading` at once, and leaves it set. Resolves when all data is durable. */
export function loadRedisFiles(
  server: Server,
  kind: RedisFiles["kind"],
  sources: readonly SourceFile[],
  log: Logger,
): Promise<void> {
  return new FilesLoad(server, sources, log).run(kind);
}
