/** What the first start and REPLICAOF share: the way of commands into their own server, and the log of a load. */

import type { Timer } from "../../base/clock.ts";
import { sleep } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { DATABASE_COUNT_MAX } from "../../base/slots/database.ts";
import { figuresOf } from "../../commands/search/index-info.ts";
import type { Config } from "../../config/config.ts";
import { SYSTEM_USER } from "../../execution/access/user.ts";
import type { ServerContext } from "../../execution/handler.ts";
import type { Loading } from "../../execution/loading.ts";
import { COMMANDS } from "../../execution/table/command-table.ts";
import type { ImportReport } from "../../rdb/import-report.ts";
import type { Obstacles } from "../../rdb/obstacles.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import type { Server } from "../../server/server.ts";
import type { ByteConnection } from "../psync/byte-connection.ts";
import { CommandFilter } from "../psync/command-filter.ts";
import { PATIENCE_MS } from "./load-rdb.ts";

const INDEX_POLL_MS = 20;
const PROGRESS_MS = 5000;
/** Share of maxmemory for one command. No unit is larger. */
const COMMAND_SHARE = 0.25;

export function commandBytesMax(config: Config): number {
  return Math.floor(config.memoryBytes * COMMAND_SHARE);
}

/** MONITOR and the slow log show `source` as the client's address. */
export function connectLocally(server: Server, source: string): ByteConnection {
  return server.localClient(SYSTEM_USER, source, 0, () => undefined);
}

export function commandFilter({ config, store }: ServerContext, obstacles: Obstacles) {
  const limits = {
    commands: [
      ...COMMANDS.map(({ name }) => name),
      ...config.renamedCommands.map(({ to }) => to.toLowerCase()),
    ],
    databases: Math.min(Math.max(1, config.get("databases")), DATABASE_COUNT_MAX),
    get valueBytesMax() {
      return Math.min(store.valueBytesMax, config.get("proto-max-bulk-len"));
    },
  };
  return new CommandFilter(limits, obstacles);
}

export interface LoadLogParts {
  readonly context: ServerContext;
  readonly log: Logger;
  readonly loading: Loading;
  readonly report: ImportReport;
  /** More figures for each line. */
  counts?(): object;
}

/** Logs the progress of a load until stop(). */
export class LoadLog {
  readonly #parts: LoadLogParts;
  readonly #timer: Timer;
  readonly #startMs: number;
  /** Undefined until the load waits for indexes. */
  #indexedPercent: number | undefined = undefined;

  constructor(parts: LoadLogParts) {
    const { clock } = parts.context;
    this.#parts = parts;
    this.#startMs = clock.monotonicMs();
    this.#timer = clock.every(PROGRESS_MS, () => {
      const { percent, loadedBytes, totalBytes, secondsLeft } = parts.loading;
      const figures = { percent: Math.floor(percent), secondsLeft, loadedBytes, totalBytes };
      parts.log.info(
        { ...figures, indexedPercent: this.#indexedPercent, ...this.#counts() },
        "importing",
      );
    });
  }

  stop(): void {
    this.#timer.cancel();
  }

  /** Resolves when the backfills of all search indexes have ended. Throws Refusal if the store has no room for them. */
  async awaitIndexes(signal?: AbortSignal): Promise<void> {
    const { store, clock } = this.#parts.context;
    for (let movedMs = clock.monotonicMs(); ; await sleep(clock, INDEX_POLL_MS)) {
      let share = 1;
      await store.runUnit(() => {
        signal?.throwIfAborted();
        share = Math.min(
          1,
          ...indexesOf(store).all.map(({ definition }) => figuresOf(store, definition.name).filled),
        );
      });
      if (share === 1) return;
      this.#indexedPercent = Math.floor(100 * share);
      const { refusal } = store.housekeeping;
      if (refusal === undefined) movedMs = clock.monotonicMs();
      else if (clock.monotonicMs() - movedMs >= PATIENCE_MS) throw new Refusal(refusal);
    }
  }

  /** Logs the outcome of a load that has succeeded. */
  finish(): void {
    const { context, log, report } = this.#parts;
    const { obstacles, warnings, expiredKeys } = report;
    for (const warning of warnings) log.warn({}, warning);
    for (const { kind, count, examples } of obstacles.tallies)
      log.warn({ kind, count, examples }, "left out, because of import-skip");
    if (obstacles.skippedKeys !== undefined)
      log.warn({}, `keys left out by import-skip: ${obstacles.skippedKeys}`);
    const ms = Math.round(context.clock.monotonicMs() - this.#startMs);
    log.info({ ...this.#counts(), expiredKeys, ms }, "imported");
  }

  #counts(): object {
    const { keys, libraries } = this.#parts.report;
    return { keys, libraries, ...this.#parts.counts?.() };
  }
}
