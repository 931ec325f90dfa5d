/**
 * REPLICAOF on a node. The command only records the source in the log. Whichever node is the writer runs a follower for it:
 *
 *     REPLICAOF, a start, an election ─► look() ─► Follower ─► MasterTarget ─► the store
 *     REPLICAOF NO ONE, another address ─► look(), a step-down ─► pause()      ends it
 *
 * A new writer has the mark of the last committed batch, and asks the source to continue there. A follower that has stopped at an
 * error stays so until REPLICAOF is repeated.
 */
import { join } from "node:path";
import { sleep } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import type { Logger } from "../../base/logger.ts";
import { FIRST_SEQUENCE } from "../../base/record/record.ts";
import type { Config } from "../../config/config.ts";
import {
  type FollowedSource,
  type Following,
  type FollowingStatus,
  followedSource,
  REPLICAOF,
} from "../../execution/following.ts";
import { ObstacleError } from "../../rdb/obstacles.ts";
import type { Server } from "../../server/server.ts";
import { SPOOL_DIRECTORY } from "../../store/log/feed-sources.ts";
import type { Store } from "../../store/store.ts";
import { Follower } from "../psync/follower.ts";
import { commandBytesMax } from "./local-feed.ts";
import { dialedMaster } from "./master-address.ts";
import { MasterTarget } from "./master-target.ts";

/** `dir` may have had a folder of that name before, so only files with this prefix are removed. */
const SPOOL_PREFIX = `${REPLICAOF}-`;
/** The spool leaves the store this many times `min-free-disk`. */
const FREE_FACTOR = 2;
const DRAIN_MS_MAX = 10_000;
const DRAIN_POLL_MS = 5;

export interface ReplicaofParts {
  readonly logger: { child(name: string): Logger };
  readonly fileSystem: FileSystem;
  readonly directory: string;
}

interface Run {
  readonly address: FollowedSource["server"];
  readonly follower: Follower;
  readonly target: MasterTarget;
}

function adviceFor(error: Error): string {
  return error instanceof ObstacleError
    ? `. CONFIG SET import-skip ${error.kind} leaves it out`
    : "";
}

export class Replicaof implements Following {
  readonly #server: Server;
  readonly #files: FileSystem;
  readonly #directory: string;
  readonly #log: Logger;
  #run: Run | undefined = undefined;
  /** Defined until the last follower has let go of the store and of its files. */
  #running: Promise<void> | undefined = undefined;

  private constructor(server: Server, { logger, fileSystem, directory }: ReplicaofParts) {
    this.#server = server;
    this.#files = fileSystem;
    this.#directory = join(directory, SPOOL_DIRECTORY);
    this.#log = logger.child(REPLICAOF);
  }

  /**
   * Applies the directive `replicaof` of a server by itself. A directory that has been written and follows no master is left
   * alone: the cut-over has been made, and the line is still there.
   */
  static async configure(store: Store, config: Config, log: Logger): Promise<void> {
    const server = config.get(REPLICAOF);
    if (server === undefined || Bun.deepEquals(server, followedSource(store)?.server)) return;
    if (followedSource(store) === undefined && store.log.nextSequence > FIRST_SEQUENCE) {
      log.info(server, "the cut-over from the master of replicaof has been made: remove that line");
      return;
    }
    await store.runUnit(() => {
      store.feeds.open(REPLICAOF, true);
      store.feeds.change(REPLICAOF, { server });
    });
  }

  /** Removes the spool of an earlier process, and continues if the log has a source. */
  static attach(server: Server, parts: ReplicaofParts): void {
    const replicaof = new Replicaof(server, parts);
    const directory = replicaof.#directory;
    if (parts.fileSystem.exists(directory))
      for (const name of parts.fileSystem.list(directory))
        if (name.startsWith(SPOOL_PREFIX)) parts.fileSystem.remove(join(directory, name));
    server.context.following = replicaof;
    replicaof.look();
  }

  get status(): FollowingStatus | undefined {
    const run = this.#run;
    return run && { ...run.follower.status, skippedCount: run.target.skippedCount };
  }

  look(retries = false): void {
    const { store, cluster } = this.#server.context;
    // A held unit may still be taken back.
    if (store.hold.isTaken) return;
    const isWriter = store.replica === undefined && !store.isSuspended;
    const isServing = isWriter && cluster?.authority.isServing !== false;
    const wanted =
      isServing && !this.#server.isStopping ? followedSource(store)?.server : undefined;
    const isRetried = retries && this.#run?.follower.status.state === "stopped";
    // By identity: a source that was closed and opened again has the same address, and no mark.
    if (isRetried || wanted !== this.#run?.address) void this.pause();
    if (wanted !== undefined && this.#run === undefined && this.#running === undefined)
      this.#begin(wanted);
  }

  async pause(): Promise<void> {
    const run = this.#run;
    this.#run = undefined;
    run?.follower.stop();
    run?.target.close();
    await this.#running;
  }

  async drain(): Promise<boolean> {
    const { clock } = this.#server.context;
    const run = this.#run;
    if (run === undefined) return true;
    const endMs = clock.monotonicMs() + DRAIN_MS_MAX;
    const { receivedOffset } = run.follower.status;
    for (;;) {
      const { state, appliedOffset } = run.follower.status;
      // A command that has arrived in part is never applied.
      if (appliedOffset >= receivedOffset || run.follower.isAtRest) return true;
      if (state === "stopped") return run.target.isKeepingKeys;
      if (clock.monotonicMs() >= endMs) return false;
      await sleep(clock, DRAIN_POLL_MS);
    }
  }

  #begin(address: Run["address"]): void {
    const { config, clock } = this.#server.context;
    const log = this.#log;
    const target = new MasterTarget(this.#server, this.#files, log);
    const follower = new Follower({
      locate: async () => dialedMaster(address, config, clock.wallMs()),
      listeningPort: config.get("port") || config.get("tls-port"),
      target,
      directory: this.#directory,
      filePrefix: SPOOL_PREFIX,
      files: this.#files,
      freeBytesMin: () => FREE_FACTOR * config.get("min-free-disk"),
      commandBytesMax: () => commandBytesMax(config),
      clock,
      log: { info: (text) => log.info(address, text), warn: (text) => log.warn(address, text) },
    });
    log.info(address, "following a master");
    this.#run = { address, follower, target };
    this.#running = follower
      .run()
      .catch((error: Error) => {
        if (this.#run?.follower !== follower) return;
        const message = `stopped following: ${error.message}${adviceFor(error)}`;
        log.error(address, `${message}. Repeat REPLICAOF to try again`);
      })
      .finally(() => {
        target.close();
        this.#running = undefined;
        clock.immediate(() => this.look());
      });
  }
}
