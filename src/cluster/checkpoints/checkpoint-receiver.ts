/**
 * The receiving side of a checkpoint: from an offer to a log that continues after the checkpoint.
 *
 *     offer ─► fetch* ─► staged, synced ─► verified ─► the member lets it replace the log ─► end: installed
 *
 * Received files go to a staging directory (checkpoint-staging.ts). The node's own data stays unchanged until the member
 * accepts the checkpoint. It accepts only if its log has no frames that the checkpoint lacks and that could be committed
 * (Member.needsCheckpoint). If the node has caught up meanwhile, or has promised a later epoch, it drops the checkpoint.
 * A node with corrupt data takes the tables of a checkpoint that its log has passed (renewal.ts).
 *
 * If the disk has no room for both, the node's own data goes first, provided that the set can do without it (old-copy.ts).
 *
 * Every problem ends the transfer: wrong bytes or sizes, another cluster's order hash, no room, a silent writer. The next
 * offer of the same writer continues with the tables that have come, unless one of them was damaged.
 */

import type { Clock, Timer } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { CorruptionError, DiskFullError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import type { CopyRefusal } from "../../base/reports/healing-report.ts";
import {
  CHECKPOINT_LOG,
  CHECKPOINT_MANIFEST,
  FIRST_TABLE_FILE,
} from "../../store/directory/checkpoint.ts";
import {
  CheckpointStaging,
  canContinueStaged,
  discardStaged,
  dropData,
  measureStaged,
} from "../../store/directory/checkpoint-staging.ts";
import { readIdentity } from "../../store/directory/identity.ts";
import type { SetMember } from "../member/set-member.ts";
import type { TransferStatus } from "../replication-status.ts";
import {
  type CheckpointChunk,
  type CheckpointMessage,
  type CheckpointOffer,
  type CheckpointOutcome,
  encodeCheckpoint,
} from "./checkpoint-codec.ts";
import { ChunkWindow } from "./chunk-window.ts";
import type { Renewal } from "./renewal.ts";
import { TransferProgress } from "./transfer-progress.ts";

const TICK_MS = 250;
const CHUNKS_MAX = 4;
const RETRY_MS = 2000;
/** The transfer ends if the writer has sent nothing for this long. */
const SILENCE_MS = 15_000;
/** Less data than this is not worth a drop. */
const DROP_BYTES_MIN = 16 * 1024;
const REFUSALS: Readonly<Record<CopyRefusal["reason"] | "leaves" | "stays", string>> = {
  hash: "its keys are ordered by another hash",
  disk: "there is no room on the disk. Free some space, or enlarge the disk",
  "old-copy":
    "there is no room on the disk beside the old data, which the replica set may still need. Start its other nodes, or free some space",
  leaves:
    "there is no room on the disk beside the corrupt data. This node now leaves the replica set, drops that data, and then takes the copy",
  stays:
    "there is no room on the disk beside the corrupt data, which goes only while two other members are sound and have a replica-priority other than 0. Free some space, or enlarge the disk",
};

export interface CheckpointReceiverOptions {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly renewal: Pick<Renewal, "onBegun" | "onRefused" | "takes" | "tick">;
  /** Bytes in one request. */
  readonly chunkBytes: number;
  /** Disk space that must stay free. */
  spareDiskBytes(): number;
  /** Undefined until this node has found its replica set. */
  member(): Pick<SetMember, "needsCheckpoint" | "install" | "renew" | "status"> | undefined;
  /** Bytes of the node's own log and tables. */
  storedBytes(): number;
  /** Returns true if these may go before the checkpoint of the writer of `epoch` has come. */
  mayDropData(epoch: number): boolean;
  send(to: string, parts: readonly Uint8Array[]): void;
  onFatal(error: Error): void;
}

interface Transfer {
  readonly from: string;
  readonly offer: CheckpointOffer;
  readonly window: ChunkWindow;
  readonly staging: CheckpointStaging;
  readonly progress: TransferProgress;
  /** The names of the known files, by number. */
  readonly names: string[];
  areTablesKnown: boolean;
  /** The number of synced files. */
  finished: number;
  phase: "transferring" | "verifying" | "ready" | "installing";
  heardMs: number;
  /** When this node last sent a sign of life, after the transfer of the bytes. */
  toldMs: number;
}

export class CheckpointReceiver {
  readonly #options: CheckpointReceiverOptions;
  readonly #ticker: Timer;
  #transfer: Transfer | undefined = undefined;
  /** Work on staged files. It may outlast its transfer. */
  #working: Promise<void> = Promise.resolve();
  #workCount = 0;
  /** Bytes that an interrupted transfer has left staged. */
  #leftBytes = 0;
  #isDropping = false;
  /** Why the last offer was not taken; undefined once the node takes one, or needs none. */
  refusal: CopyRefusal | undefined = undefined;

  constructor(options: CheckpointReceiverOptions) {
    this.#options = options;
    this.#ticker = options.clock.every(TICK_MS, () => this.#tick());
    const { fileSystem, directory } = options;
    if (canContinueStaged(fileSystem, directory))
      this.#leftBytes = measureStaged(fileSystem, directory);
  }

  get stagedBytes(): number {
    return this.#leftBytes + (this.#transfer?.window.doneBytes ?? 0);
  }

  /** Undefined if no checkpoint is being received. */
  get status(): TransferStatus | undefined {
    if (this.#transfer === undefined) return undefined;
    const { from, phase, window, offer, heardMs } = this.#transfer;
    const shown = phase === "ready" ? "installing" : phase;
    const heardMsAgo = this.#options.clock.monotonicMs() - heardMs;
    const { doneBytes } = window;
    return { nodeId: from, phase: shown, doneBytes, totalBytes: offer.bytes, heardMsAgo };
  }

  /** Handles offers, chunks and ends. */
  receive(from: string, message: CheckpointMessage): void {
    try {
      if (message.type === "offer") this.#onOffer(from, message);
      const transfer = this.#transfer;
      if (transfer?.from !== from || transfer.offer.id !== message.id) return;
      if (message.type === "chunk") this.#onChunk(transfer, message);
      else if (message.type === "end") this.#interrupt(transfer, "the primary has it no longer");
    } catch (error) {
      this.#onError(error as Error);
    }
  }

  /** Ends the transfer. Resolves when nothing touches its files any more. */
  async close(): Promise<void> {
    this.#ticker.cancel();
    if (this.#transfer !== undefined) this.#interrupt(this.#transfer, "this node ends");
    await this.#working;
  }

  #onOffer(from: string, offer: CheckpointOffer): void {
    const nowMs = this.#options.clock.monotonicMs();
    const current = this.#transfer;
    if (current?.from === from && current.offer.id === offer.id) return;
    if (current !== undefined) {
      const isStale = offer.epoch > current.offer.epoch || nowMs - current.heardMs >= RETRY_MS * 2;
      if (current.phase !== "transferring" || !isStale) return;
      this.#interrupt(current, "another one is offered");
    }
    // The last transfer may still be syncing a file.
    if (this.#workCount > 0 || this.#isDropping) return;
    const isNeeded = this.#isNeeded(offer);
    if (!isNeeded && !this.#options.renewal.takes(offer)) {
      this.#sendEnd(from, offer.id, "unneeded");
      return;
    }
    this.refusal = undefined;
    const refusal = this.#refusalOf(offer);
    if (refusal === undefined) this.#begin(from, offer, nowMs);
    else if (isNeeded && refusal.reason === "old-copy" && this.#options.mayDropData(offer.epoch))
      this.#dropData(from, offer, refusal);
    else this.#refuse(from, offer, refusal);
  }

  #refuse(from: string, { id, bytes }: CheckpointOffer, refusal: CopyRefusal): void {
    this.refusal = refusal;
    const { renewal, spareDiskBytes, logger } = this.#options;
    const { reason } = refusal;
    const advice = renewal.onRefused(bytes + spareDiskBytes(), reason === "old-copy") ?? reason;
    const fields = { node: from, bytes, lackingBytes: refusal.lackingBytes };
    logger.warn(fields, `a checkpoint is not taken: ${REFUSALS[advice]}`);
    this.#sendEnd(from, id, "failed");
  }

  /** Empties the store, unless its log is busy. The writer repeats its offer. REQUIRES: #isNeeded(offer). */
  #dropData(from: string, offer: CheckpointOffer, { lackingBytes }: CopyRefusal): void {
    const { fileSystem, directory, member, logger, storedBytes } = this.#options;
    const fields = { bytes: offer.bytes, droppedBytes: storedBytes() };
    const nothing = { install: () => dropData(fileSystem, directory) };
    this.#isDropping = member()!.install(nothing, () => {
      this.#isDropping = false;
      logger.warn(fields, "dropped its outdated data to make room for a checkpoint");
    });
    if (!this.#isDropping) this.#refuse(from, offer, { reason: "disk", lackingBytes });
  }

  #begin(from: string, offer: CheckpointOffer, nowMs: number): void {
    const { fileSystem, directory, clock, logger, chunkBytes } = this.#options;
    const { bytes, last, epoch } = offer;
    logger.info({ node: from, epoch, bytes, last }, "a checkpoint begins to come");
    this.#options.renewal.onBegun();
    const window = new ChunkWindow({ chunkBytes, chunksMax: CHUNKS_MAX, retryMs: RETRY_MS });
    window.add(offer.manifestBytes);
    window.add(offer.logBytes);
    this.#transfer = {
      from,
      offer,
      window,
      staging: new CheckpointStaging(fileSystem, directory, `${from}-${epoch}`),
      progress: new TransferProgress(clock, logger, from, "a checkpoint is coming"),
      names: [CHECKPOINT_MANIFEST, CHECKPOINT_LOG],
      areTablesKnown: false,
      finished: 0,
      phase: "transferring",
      heardMs: nowMs,
      toldMs: nowMs,
    };
    this.#ask(this.#transfer);
  }

  #isNeeded({ epoch, runs, last }: CheckpointOffer): boolean {
    const position = { epoch: runs.at(-1)!.epoch, index: last };
    return this.#options.member()?.needsCheckpoint(epoch, position, runs) === true;
  }

  #refusalOf({ seed, bytes }: CheckpointOffer): CopyRefusal | undefined {
    const { fileSystem, directory, spareDiskBytes, storedBytes } = this.#options;
    const [low, high] = readIdentity(fileSystem, directory).hashSeed;
    if (seed.low !== low || seed.high !== high) return { reason: "hash", lackingBytes: 0 };
    if (this.#leftBytes > 0) this.#leftBytes = measureStaged(fileSystem, directory);
    const freeBytes = fileSystem.freeBytes(directory);
    const lackingBytes = bytes + spareDiskBytes() - freeBytes - this.#leftBytes;
    if (lackingBytes <= 0) return undefined;
    const ownBytes = storedBytes() < DROP_BYTES_MIN ? 0 : storedBytes();
    if (lackingBytes <= ownBytes) return { reason: "old-copy", lackingBytes };
    return { reason: "disk", lackingBytes: lackingBytes - ownBytes };
  }

  #ask({ from, offer, window }: Transfer): void {
    const { clock, send } = this.#options;
    for (const { file, offset, length } of window.due(clock.monotonicMs()))
      send(from, encodeCheckpoint({ type: "fetch", id: offer.id, file, offset, length }));
  }

  #onChunk(transfer: Transfer, { file, offset, bytes }: CheckpointChunk): void {
    const { window, staging, names, progress, offer } = transfer;
    transfer.heardMs = this.#options.clock.monotonicMs();
    if (transfer.phase !== "transferring" || !window.take(file, offset, bytes.length)) return;
    const name = names[file]!;
    staging.write(name, bytes, offset);
    progress.note(window.doneBytes, offer.bytes);
    if (window.isFileDone(file)) this.#work(() => this.#finish(transfer, file));
    this.#ask(transfer);
  }

  /** Syncs a file that is complete. The manifest then tells which tables to fetch. */
  async #finish(transfer: Transfer, file: number): Promise<void> {
    const { staging, window, names, offer } = transfer;
    const name = names[file]!;
    if (this.#transfer !== transfer) return;
    await staging.finish(name);
    if (this.#transfer !== transfer) return;
    if (file >= FIRST_TABLE_FILE) {
      this.#tellHas(transfer, file);
      await this.#runSteps(transfer, staging.verify(name));
      if (this.#transfer !== transfer) return;
    }
    transfer.finished++;
    if (name === CHECKPOINT_MANIFEST) {
      const tables = staging.tables();
      const sum = tables.reduce((bytes, table) => bytes + table.bytes, 0);
      const isWhole = offer.manifestBytes + offer.logBytes + sum === offer.bytes;
      if (!isWhole || tables.some(({ bytes }) => bytes === 0))
        throw new CorruptionError("not the tables that were announced", { path: name });
      const kept = staging.keepNamedTables();
      this.#leftBytes = 0;
      for (const table of tables) {
        names.push(table.name);
        window.add(table.bytes, kept.has(table.name));
        if (!kept.has(table.name)) continue;
        transfer.finished++;
        this.#tellHas(transfer, names.length - 1);
      }
      transfer.areTablesKnown = true;
      this.#ask(transfer);
    }
    if (transfer.areTablesKnown && transfer.finished === names.length) await this.#verify(transfer);
  }

  #tellHas({ from, offer, window }: Transfer, file: number): void {
    const offset = window.sizeOf(file);
    this.#options.send(
      from,
      encodeCheckpoint({ type: "fetch", id: offer.id, file, offset, length: 1 }),
    );
  }

  /** Stops early if the transfer ends. */
  async #runSteps(transfer: Transfer, steps: Iterable<void>): Promise<void> {
    for (const _ of steps) {
      await new Promise<void>((resolve) => this.#options.clock.immediate(resolve));
      if (this.#transfer !== transfer) return;
    }
  }

  async #verify(transfer: Transfer): Promise<void> {
    const { logger } = this.#options;
    const { staging, offer, progress } = transfer;
    transfer.phase = "verifying";
    await this.#runSteps(transfer, staging.complete(offer));
    if (this.#transfer !== transfer) return;
    const { elapsedMs } = progress;
    logger.info({ node: transfer.from, bytes: offer.bytes, elapsedMs }, "a checkpoint is complete");
    transfer.phase = "ready";
    this.#install(transfer);
  }

  /** Asks the member to install the checkpoint. If the log is busy, the next tick tries again. */
  #install(transfer: Transfer): void {
    const { from, offer, staging } = transfer;
    const isNeeded = this.#isNeeded(offer);
    if (!isNeeded && !this.#options.renewal.takes(offer)) {
      this.#drop(transfer, "it is not needed any more");
      this.#sendEnd(from, offer.id, "unneeded");
      return;
    }
    const onDone = (isTaken = true): void => {
      this.#transfer = undefined;
      const { elapsedMs } = transfer.progress;
      const text = isTaken
        ? "became a copy"
        : "a checkpoint is dropped: the log cannot continue it";
      this.#options.logger.info({ node: from, last: offer.last, elapsedMs }, text);
      this.#sendEnd(from, offer.id, isTaken ? "installed" : "unneeded");
    };
    const member = this.#options.member()!;
    const isBegun = isNeeded
      ? member.install(staging, onDone)
      : member.renew(staging, offer.last, onDone);
    if (isBegun) transfer.phase = "installing";
  }

  #tick(): void {
    const transfer = this.#transfer;
    try {
      this.#options.renewal.tick(transfer !== undefined || this.#isDropping);
      if (transfer === undefined) {
        this.#forgetIfCaughtUp();
        return;
      }
      if (transfer.phase === "ready") this.#install(transfer);
      const nowMs = this.#options.clock.monotonicMs();
      if (transfer.window.isDone) this.#tellWaiting(transfer, nowMs);
      else if (nowMs - transfer.heardMs >= SILENCE_MS)
        this.#interrupt(transfer, "the primary sends nothing");
      else this.#ask(transfer);
    } catch (error) {
      this.#onError(error as Error);
    }
  }

  /**
   * Requests one byte now and then while the checkpoint is verified, which takes long. The writer gives up silent
   * receivers: it would free the log after the checkpoint, and another checkpoint would be needed.
   */
  #tellWaiting(transfer: Transfer, nowMs: number): void {
    if (nowMs - transfer.toldMs < RETRY_MS) return;
    transfer.toldMs = nowMs;
    const { id } = transfer.offer;
    const fetch = { type: "fetch", id, file: 0, offset: 0, length: 1 } as const;
    this.#options.send(transfer.from, encodeCheckpoint(fetch));
  }

  /** Runs work on staged files, one piece after the other. */
  #work(work: () => Promise<void>): void {
    this.#workCount++;
    this.#working = this.#working
      .then(work)
      .catch((error: Error) => this.#onError(error))
      .finally(() => this.#workCount--);
  }

  #sendEnd(to: string, id: number, outcome: CheckpointOutcome): void {
    this.#options.send(to, encodeCheckpoint({ type: "end", id, outcome }));
  }

  #forgetIfCaughtUp(): void {
    if (this.#leftBytes === 0 && this.refusal === undefined) return;
    const { member, fileSystem, directory } = this.#options;
    if ((member()?.status().lagMs ?? TICK_MS) >= TICK_MS) return;
    this.refusal = undefined;
    this.#leftBytes = 0;
    discardStaged(fileSystem, directory);
  }

  #interrupt({ from, staging, phase }: Transfer, reason: string): void {
    if (phase === "installing") return;
    this.#leftBytes = this.stagedBytes;
    this.#transfer = undefined;
    staging.close();
    const fields = { node: from, stagedBytes: this.#leftBytes };
    this.#options.logger.info(fields, `a checkpoint is interrupted: ${reason}`);
  }

  #drop(transfer: Transfer, reason: string): void {
    const { from, staging, phase, progress } = transfer;
    // An installing checkpoint belongs to the log.
    if (phase === "installing") return;
    this.#transfer = undefined;
    this.#leftBytes = 0;
    staging.discard();
    const { elapsedMs } = progress;
    this.#options.logger.info({ node: from, elapsedMs }, `a checkpoint is dropped: ${reason}`);
  }

  /** A damaged checkpoint or a full disk ends the transfer. Any other failure of the disk ends the node. */
  #onError(error: Error): void {
    const transfer = this.#transfer;
    const isHarmless = error instanceof CorruptionError || error instanceof DiskFullError;
    if (!isHarmless) this.#options.onFatal(error);
    if (!isHarmless || transfer === undefined) return;
    this.#options.logger.warn({ node: transfer.from, error }, "a checkpoint that cannot be used");
    this.#drop(transfer, error.message);
    this.#sendEnd(transfer.from, transfer.offer.id, "failed");
  }
}
