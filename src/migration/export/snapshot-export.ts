/**
 * Exports the data of a running server, for one receiver at a time.
 *
 *     wait for all answered writes ─► snapshot of its directory ─► child: dkv export <snapshot> - ─► receiver ─► remove the snapshot
 *
 * The server only passes bytes on, as fast as the receiver takes them. If the server is killed, the child fails at its next write,
 * and the next start removes the snapshot.
 */
import { type Clock, sleep } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { removeTree, tryLink } from "../../base/disk/scratch-files.ts";
import { CorruptionError, DiskError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import type { ProcessMemory } from "../../base/memory/process-memory.ts";
import { type Child, startChild } from "../../base/process/own-program.ts";
import type { ClusterContext } from "../../execution/cluster-context.ts";
import type { ServerContext } from "../../execution/handler.ts";
import { SNAPSHOT_DIRECTORY } from "../../store/directory/layout.ts";
import { writeSnapshot } from "../../store/directory/snapshot.ts";
import { ExportError } from "./export-error.ts";

const POLL_MS = 2;
const WANTED_POLL_MS = 100;
const CATCH_UP_MS_MAX = 30_000;
/** An export may use the room that min-free-disk keeps free, but for this: it is a way to leave a full disk. */
const SPARE_DISK_BYTES = 16 << 20;
const GIVES_WAY =
  "writes need the disk space that the export holds: free some space, or try again while less is written";

export interface SnapshotExportParts {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly processMemory: ProcessMemory;
  /** The memory that the child takes as a rule. */
  readonly childBytes: number;
}

export interface RdbReceiver {
  /** False after a client has left, and while the server stops. */
  readonly isWanted: boolean;
  /** Whether it takes what this node has committed, without asking the primary. */
  readonly takesOwnCopy?: boolean;
  /** A wait for a client ends with the reason of `signal`. */
  take(chunk: Buffer, signal?: AbortSignal): Promise<void>;
  /** Called after the last chunk of a complete file. */
  finish(signal?: AbortSignal): Promise<void>;
}

/** Returns false if `isDone` has stayed false for `limitMs`. Throws ExportError when the file is no longer wanted. */
export async function waitWhileWanted(
  clock: Clock,
  receiver: RdbReceiver,
  isDone: () => boolean,
  limitMs: number,
): Promise<boolean> {
  const endMs = clock.monotonicMs() + limitMs;
  for (checkWanted(receiver); !isDone(); checkWanted(receiver)) {
    if (clock.monotonicMs() > endMs) return false;
    await sleep(clock, POLL_MS);
  }
  return true;
}

function checkWanted({ isWanted }: RdbReceiver): void {
  if (!isWanted) throw new ExportError("the client has left, or the server stops");
}

export class SnapshotExports {
  readonly #parts: SnapshotExportParts;
  readonly #snapshot: string;
  /** Resolves when the last snapshot is gone. */
  #removed = Promise.resolve();

  constructor(parts: SnapshotExportParts) {
    this.#parts = parts;
    this.#snapshot = `${parts.directory}/${SNAPSHOT_DIRECTORY}`;
    if (parts.fileSystem.exists(this.#snapshot)) this.#removed = this.#removeSnapshot();
  }

  /** Waits for earlier exports. Resolves with the reason of a failure, which is logged. Never rejects. */
  async run(
    server: ServerContext,
    receiver: RdbReceiver,
    isFunctionsOnly: boolean,
  ): Promise<string | undefined> {
    const { logger, processMemory, childBytes } = this.#parts;
    const before = this.#removed;
    const removed = Promise.withResolvers<void>();
    this.#removed = removed.promise;
    await before;
    const one = new SnapshotExport(this.#parts, server, receiver);
    processMemory.lentBytes = childBytes;
    let problem: string | undefined;
    try {
      await one.run(this.#snapshot, isFunctionsOnly);
    } catch (error) {
      const isKnown = [ExportError, DiskError, CorruptionError].some(
        (kind) => error instanceof kind,
      );
      problem = (error as Error).message;
      logger.warn({ error: isKnown ? undefined : error }, `cannot export: ${problem}`);
    }
    await one.end();
    processMemory.lentBytes = 0;
    await this.#removeSnapshot();
    // Any earlier, writes would be refused for space that is about to be free.
    server.store.housekeeping.disk.hold("export", undefined);
    removed.resolve();
    return problem;
  }

  #removeSnapshot(): Promise<void> {
    return removeTree(this.#snapshot).catch((error) =>
      this.#parts.logger.warn({ error }, "cannot remove the snapshot of an export: delete it"),
    );
  }
}

class SnapshotExport {
  readonly #parts: SnapshotExportParts;
  readonly #server: ServerContext;
  readonly #receiver: RdbReceiver;
  readonly #ticker: { cancel(): void };
  #child: Child | undefined = undefined;
  readonly #givingWay = new AbortController();

  constructor(parts: SnapshotExportParts, server: ServerContext, receiver: RdbReceiver) {
    this.#parts = parts;
    this.#server = server;
    this.#receiver = receiver;
    this.#ticker = parts.clock.every(WANTED_POLL_MS, () => {
      if (!receiver.isWanted || this.#givingWay.signal.aborted) this.#child?.kill();
      this.#lend();
    });
  }

  /** Lends more while the child has more, as for the graph of a vector set. The pages of the program are shared. */
  #lend(): void {
    const { processMemory, childBytes } = this.#parts;
    const pid = this.#child?.pid;
    if (pid === undefined) return;
    processMemory.lentBytes = Math.max(childBytes, processMemory.allocatedBytesOf?.(pid) ?? 0);
  }

  async run(snapshot: string, isFunctionsOnly: boolean): Promise<void> {
    await this.#takeSnapshot(snapshot);
    const flags = ["--for-sync", "--quiet", "--scratch", snapshot];
    if (isFunctionsOnly) flags.push("--functions-only");
    const child = startChild(["export", ...flags, "--", snapshot, "-"]);
    this.#child = child;
    const { signal } = this.#givingWay;
    try {
      for await (const chunk of child.output) await this.#receiver.take(chunk, signal);
    } finally {
      checkWanted(this.#receiver);
    }
    const { isSuccess, errors } = await child.ended;
    if (!isSuccess) signal.throwIfAborted();
    if (!isSuccess) throw new ExportError(errors || "the child process has failed");
    for (const line of errors.split("\n")) if (line !== "") this.#parts.logger.info({}, line);
    await this.#receiver.finish(signal);
  }

  /** Resolves when the child has ended. */
  async end(): Promise<void> {
    this.#ticker.cancel();
    this.#child?.kill();
    await this.#child?.ended;
  }

  /** Returns the index of a frame at or after the last write that a client of this replica set has got an answer to. */
  async #answeredIndex(cluster: ClusterContext): Promise<number> {
    const { authority, others, topology, id } = cluster;
    if (topology.value.setOf(id) === undefined)
      throw new ExportError("this node is in no replica set, and has no data: ask another one");
    const index = authority.isServing
      ? (await authority.confirm()) && this.#server.store.committed
      : await others.writerIndex();
    if (typeof index === "number") return index;
    throw new ExportError(
      "no primary confirms that this node has all writes: try again, or stop the node and run dkv export",
    );
  }

  async #takeSnapshot(to: string): Promise<void> {
    const { fileSystem, directory, clock } = this.#parts;
    const server = this.#server;
    const cluster = this.#receiver.takesOwnCopy === true ? undefined : server.cluster;
    const index = cluster === undefined ? 0 : await this.#answeredIndex(cluster);
    const isReady = (): boolean => {
      const { isSuspended, hold, slots, committed } = server.store;
      return !isSuspended && !hold.isTaken && !slots.moves.awaitsDecision && committed >= index;
    };
    do {
      if (!(await waitWhileWanted(clock, this.#receiver, isReady, CATCH_UP_MS_MAX)))
        throw new ExportError("this node is behind its primary, or busy: try again");
    } while (!isReady());
    server.store.housekeeping.disk.holdSnapshot(() => {
      this.#givingWay.abort(new ExportError(GIVES_WAY));
      this.#child?.kill();
    });
    await writeSnapshot(server.store.snapshotFiles(), {
      fileSystem,
      from: directory,
      to,
      tryLink,
      onCopy: (leftBytes) => {
        checkWanted(this.#receiver);
        if (fileSystem.freeBytes(directory) < leftBytes + SPARE_DISK_BYTES)
          throw new ExportError(
            `the disk has no room for a copy of ${leftBytes} bytes: free some space, or stop the server and run dkv export`,
          );
      },
    });
  }
}
