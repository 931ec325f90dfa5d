/**
 * The sending side of checkpoints, at the writer, for one node at a time:
 *
 *     need ─► capture ─► offer ─► fetch* / chunk* ─► end: installed ─► catching up by log ─► over
 *              tables and the log after them are kept ─────────────────────────────────────┘
 *
 * The receiver requests each piece and may request only a few at a time, so nothing piles up here. The configured rate
 * holds however fast the receiver is. A receiver that is silent for long is given up. It continues with the next offer,
 * since the core repeats that the node needs a checkpoint.
 *
 * Each table, and the log after the checkpoint, is kept until the node has it or the disk needs the room (disk-space.ts).
 */

import type { Clock, Timer } from "../../base/clock.ts";
import { CorruptionError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { type Checkpoint, FIRST_TABLE_FILE } from "../../store/directory/checkpoint.ts";
import type { SetMember } from "../member/set-member.ts";
import type { StoreLog } from "../member/store-log.ts";
import type { TransferStatus } from "../replication-status.ts";
import {
  CHUNK_BYTES,
  type CheckpointFetch,
  type CheckpointMessage,
  type CheckpointOutcome,
  encodeCheckpoint,
} from "./checkpoint-codec.ts";
import { TransferProgress } from "./transfer-progress.ts";

const TICK_MS = 500;
/** The transfer ends if the receiver has sent nothing for this long. */
const SILENCE_MS = 10_000;
/** The transfer ends if the node makes no progress in catching up for this long. */
const STANDSTILL_MS = 30_000;
/** After an installation, the core may take this long to notice it. */
const SETTLE_MS = 3000;
/** The largest number of requested pieces that wait; further requests are ignored. */
const QUEUE_MAX = 32;
/** Wait before the next attempt if the link has no room. */
const BUSY_MS = 20;
/** The rate allows a burst of as much as was left unsent for this long. */
const BURST_MS = 100;
/** The lowest rate. With a lower one, receivers would give up. */
const RATE_MIN = 256 * 1024;
const STARTS_AGAIN =
  "a copy starts again: there was no room for all that was written meanwhile. If this repeats, raise cluster-checkpoint-rate or free some disk space";

export type CheckpointLog = Pick<StoreLog, "checkpoint" | "keepFor">;

export interface CheckpointSenderOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: CheckpointLog;
  /** Undefined until this node has found its replica set. */
  member(): Pick<SetMember, "epoch" | "status"> | undefined;
  /**
   * Returns false if the link has no room now. If it returns true, the parts are borrowed until `release` is called, which
   * happens once.
   */
  send(to: string, parts: readonly Uint8Array[], release: () => void): boolean;
  /** Returns true if the node reads the format that the log has now. */
  maySendTo(node: string): boolean;
  /** 0 means no limit. May change at any time. */
  bytesPerSecond(): number;
  /** Has a table of this node verified. */
  suspect(path: string): void;
  /** Returns a random integer. */
  newId(): number;
  onFatal(error: Error): void;
}

interface Transfer {
  readonly to: string;
  readonly id: number;
  readonly progress: TransferProgress;
  /** Undefined while the checkpoint is being captured. */
  checkpoint: Checkpoint | undefined;
  /** The node has installed the checkpoint and needs only the log now. */
  isInstalled: boolean;
  readonly queue: CheckpointFetch[];
  isReading: boolean;
  sentBytes: number;
  /** When the first piece was requested, and the mean rate from then until the latest one. */
  beganMs: number | undefined;
  bytesPerSecond: number;
  /** Bytes that the node has of each file, and their sum. */
  readonly fileBytes: Map<number, number>;
  doneBytes: number;
  /** The numbers of the tables that the node has. Their files may be gone. */
  readonly released: Set<number>;
  /** The next piece is not sent before this time. */
  nextMs: number;
  /** When the receiver last sent a message or made progress. */
  heardMs: number;
  matched: number;
  /**
   * The end of the log at the last check. The node has caught up when it has this frame: with steady writes it never has
   * the newest one.
   */
  last: number;
}

export class CheckpointSender {
  /** Checkpoints that a node has begun to fetch, and those of them that this node had no room for. */
  begunCount = 0;
  restartCount = 0;
  /** The node that has refused or failed its last checkpoint. */
  refusedBy: string | undefined = undefined;
  readonly #options: CheckpointSenderOptions;
  readonly #ticker: Timer;
  #transfer: Transfer | undefined = undefined;
  #capturing: Promise<void> = Promise.resolve();
  #pumpTimer: Timer | undefined = undefined;
  readonly #spare: Uint8Array[] = [];
  /** The other nodes that have needed a checkpoint during this transfer. */
  readonly #passedOver = new Set<string>();

  constructor(options: CheckpointSenderOptions) {
    this.#options = options;
    this.#ticker = options.clock.every(TICK_MS, () => this.#tick());
  }

  /** Undefined if no node is getting a checkpoint. */
  get status(): TransferStatus | undefined {
    const transfer = this.#transfer;
    if (transfer === undefined) return undefined;
    const { to, doneBytes, bytesPerSecond, checkpoint, isInstalled } = transfer;
    const totalBytes = checkpoint?.bytes ?? 0;
    const during = checkpoint === undefined ? "preparing" : "transferring";
    const phase = isInstalled ? "catching-up" : during;
    const heardMsAgo = this.#options.clock.monotonicMs() - transfer.heardMs;
    return { nodeId: to, phase, doneBytes, totalBytes, bytesPerSecond, heardMsAgo };
  }

  /** Sends `node` a checkpoint, unless a transfer is under way. The core repeats the call. */
  offer(node: string): void {
    if (!this.#options.maySendTo(node)) return;
    const transfer = this.#transfer;
    const nowMs = this.#options.clock.monotonicMs();
    if (transfer !== undefined) {
      if (transfer.to !== node) this.#passedOver.add(node);
      if (transfer.to !== node || !transfer.isInstalled) return;
      if (nowMs - transfer.heardMs < SETTLE_MS) return;
      this.#giveWay(transfer);
    }
    const { clock, logger, newId } = this.#options;
    const next: Transfer = {
      to: node,
      id: newId(),
      checkpoint: undefined,
      isInstalled: false,
      progress: new TransferProgress(clock, logger, node, "sending a checkpoint"),
      queue: [],
      isReading: false,
      sentBytes: 0,
      beganMs: undefined,
      bytesPerSecond: 0,
      fileBytes: new Map(),
      doneBytes: 0,
      released: new Set(),
      nextMs: nowMs,
      heardMs: nowMs,
      matched: 0,
      last: Number.POSITIVE_INFINITY,
    };
    this.#transfer = next;
    this.#capturing = this.#capturing
      .then(() => this.#capture(next))
      .catch((error: Error) => this.#onError(error));
  }

  /** Handles fetches and ends. */
  receive(from: string, message: CheckpointMessage): void {
    const transfer = this.#transfer;
    if (message.type !== "fetch" && message.type !== "end") return;
    if (transfer?.to !== from || transfer.id !== message.id || transfer.isInstalled) {
      if (message.type === "fetch") this.#sendEnd(from, message.id, "gone");
      return;
    }
    transfer.heardMs = this.#options.clock.monotonicMs();
    if (message.type === "fetch") this.#onFetch(transfer, message);
    else this.#onEnd(transfer, message.outcome);
  }

  /** Ends the transfer, since this node is no longer the writer or stops. Resolves when nothing uses the store. */
  stop(): Promise<void> {
    if (this.#transfer !== undefined) this.#end("this node is not the primary any more");
    return this.#capturing;
  }

  close(): Promise<void> {
    this.#ticker.cancel();
    return this.stop();
  }

  async #capture(transfer: Transfer): Promise<void> {
    const { log, logger } = this.#options;
    if (this.#transfer !== transfer) return;
    const checkpoint = await log.checkpoint(() => this.#giveWay(transfer));
    if (this.#transfer !== transfer) {
      checkpoint?.release();
      log.keepFor(undefined);
      return;
    }
    if (checkpoint === undefined) {
      this.#end("there is none now");
      return;
    }
    transfer.checkpoint = checkpoint;
    const { bytes, last, files } = checkpoint;
    logger.info({ node: transfer.to, bytes, files: files.length, last }, "offering a checkpoint");
    this.#sendOffer(transfer, checkpoint);
  }

  #giveWay(transfer: Transfer): void {
    if (this.#transfer !== transfer) return;
    this.restartCount++;
    this.#options.logger.warn({ node: transfer.to }, STARTS_AGAIN);
    this.#end("its log or its tables had to give way");
  }

  #sendOffer({ to, id }: Transfer, checkpoint: Checkpoint): void {
    // The log's format may have risen during the capture, or the node may have been started with another version.
    if (!this.#options.maySendTo(to)) {
      this.#end("the node cannot read it");
      return;
    }
    const { seed, runs, last, bytes, files, hasLostKeys } = checkpoint;
    const [manifest, log] = files;
    const epoch = this.#options.member()!.epoch;
    const sizes = { manifestBytes: manifest!.bytes, logBytes: log!.bytes, bytes };
    const offer = { type: "offer", id, epoch, seed, runs, last, hasLostKeys, ...sizes } as const;
    this.#options.send(to, encodeCheckpoint(offer), () => undefined);
  }

  #sendEnd(to: string, id: number, outcome: CheckpointOutcome): void {
    this.#options.send(to, encodeCheckpoint({ type: "end", id, outcome }), () => undefined);
  }

  #onFetch(transfer: Transfer, fetch: CheckpointFetch): void {
    const { file, offset, length } = fetch;
    const bytes = transfer.checkpoint?.files[file]?.bytes ?? 0;
    if (file >= FIRST_TABLE_FILE && bytes > 0 && offset === bytes) {
      transfer.released.add(file);
      transfer.checkpoint!.releaseFile(file);
      noteReached(transfer, file, bytes);
    }
    if (offset + length > bytes) return;
    if (transfer.beganMs === undefined) {
      transfer.beganMs = transfer.heardMs;
      this.begunCount++;
      if (this.refusedBy === transfer.to) this.refusedBy = undefined;
    }
    const isQueued = transfer.queue.some((each) => each.file === file && each.offset === offset);
    if (isQueued || transfer.queue.length >= QUEUE_MAX) return;
    transfer.queue.push(fetch);
    this.#pump();
  }

  #onEnd(transfer: Transfer, outcome: CheckpointOutcome): void {
    const { logger, log } = this.#options;
    const checkpoint = transfer.checkpoint;
    if (outcome === "failed") {
      this.refusedBy = transfer.to;
      // The node verifies each table when it has all of it, so the last one is the likely cause.
      for (const file of [...transfer.released].reverse())
        this.#options.suspect(checkpoint!.files[file]!.name);
    }
    if (outcome !== "installed" || checkpoint === undefined) {
      // The core names the nodes in the same order each time, so one that always refuses would always be first.
      const others = outcome === "failed" ? [...this.#passedOver] : [];
      this.#end(`the node says: ${outcome}`);
      for (const node of others) this.offer(node);
      return;
    }
    const { elapsedMs } = transfer.progress;
    logger.info({ node: transfer.to, bytes: checkpoint.bytes, elapsedMs }, "sent a checkpoint");
    checkpoint.release();
    transfer.isInstalled = true;
    transfer.queue.length = 0;
    transfer.matched = checkpoint.last;
    log.keepFor(checkpoint.last);
  }

  /** Sends the next piece, if the rate allows it. */
  #pump(): void {
    const transfer = this.#transfer;
    if (transfer === undefined || transfer.isReading || this.#pumpTimer !== undefined) return;
    const { checkpoint, queue, released } = transfer;
    while (queue.length > 0 && released.has(queue[0]!.file)) queue.shift();
    if (checkpoint === undefined || queue.length === 0) return;
    const { clock } = this.#options;
    const waitMs = transfer.nextMs - clock.monotonicMs();
    if (waitMs > 0) {
      this.#pumpTimer = clock.after(waitMs, () => {
        this.#pumpTimer = undefined;
        this.#pump();
      });
      return;
    }
    const fetch = queue[0]!;
    let buffer = this.#spare.pop();
    if (buffer === undefined || buffer.length < fetch.length)
      buffer = new Uint8Array(Math.max(fetch.length, CHUNK_BYTES));
    const into = buffer;
    transfer.isReading = true;
    checkpoint.read(fetch.file, fetch.offset, into.subarray(0, fetch.length)).then(
      () => this.#onRead(transfer, fetch, into),
      (error: Error) => this.#onError(error),
    );
  }

  #onRead(transfer: Transfer, fetch: CheckpointFetch, buffer: Uint8Array): void {
    transfer.isReading = false;
    if (this.#transfer !== transfer || transfer.isInstalled) {
      this.#spare.push(buffer);
      return;
    }
    const { id, file, offset, length } = fetch;
    const chunk = { type: "chunk", id, file, offset, bytes: buffer.subarray(0, length) } as const;
    const give = () => void this.#spare.push(buffer);
    const { clock, send, bytesPerSecond } = this.#options;
    const nowMs = clock.monotonicMs();
    if (send(transfer.to, encodeCheckpoint(chunk), give)) {
      transfer.queue.shift();
      transfer.sentBytes += length;
      transfer.bytesPerSecond =
        (1000 * transfer.sentBytes) / Math.max(1, nowMs - transfer.beganMs!);
      noteReached(transfer, file, offset + length);
      const rate = bytesPerSecond();
      const takesMs = rate === 0 ? 0 : (length / Math.max(rate, RATE_MIN)) * 1000;
      transfer.nextMs = Math.max(transfer.nextMs, nowMs - BURST_MS) + takesMs;
      transfer.progress.note(transfer.doneBytes, transfer.checkpoint!.bytes);
    } else {
      give();
      transfer.nextMs = nowMs + BUSY_MS;
    }
    this.#pump();
  }

  #tick(): void {
    const transfer = this.#transfer;
    if (transfer?.checkpoint === undefined) return;
    const nowMs = this.#options.clock.monotonicMs();
    if (transfer.isInstalled) this.#follow(transfer, nowMs);
    else if (nowMs - transfer.heardMs >= SILENCE_MS) this.#end("the node says nothing");
    // The first offer may have been lost, if there was no link yet.
    else if (transfer.sentBytes === 0) this.#sendOffer(transfer, transfer.checkpoint);
  }

  /** Follows how the node catches up, and frees the log that it has got. */
  #follow(transfer: Transfer, nowMs: number): void {
    const { member, log } = this.#options;
    const { peers = [], last = 0 } = member()?.status() ?? {};
    const matched = peers.find(({ nodeId }) => nodeId === transfer.to)?.matched;
    if (matched === undefined) {
      this.#end("the node is not of this set any more");
    } else if (matched >= Math.min(last, transfer.last)) {
      this.#end("the node has caught up");
    } else if (matched > transfer.matched) {
      transfer.matched = matched;
      transfer.heardMs = nowMs;
      log.keepFor(matched + 1);
    } else if (nowMs - transfer.heardMs >= STANDSTILL_MS) {
      this.#end("the node does not come further");
    }
    transfer.last = last;
  }

  #end(reason: string): void {
    const { to, checkpoint, isInstalled, progress } = this.#transfer!;
    this.#transfer = undefined;
    this.#pumpTimer?.cancel();
    this.#pumpTimer = undefined;
    this.#spare.length = 0;
    this.#passedOver.clear();
    const { log, logger } = this.#options;
    if (!isInstalled) checkpoint?.release();
    log.keepFor(undefined);
    logger.info({ node: to, elapsedMs: progress.elapsedMs }, `end of a checkpoint: ${reason}`);
  }

  /** Ends the transfer. A damaged table does not end this node. */
  #onError(error: Error): void {
    if (this.#transfer !== undefined) this.#end(error.message);
    if (error instanceof CorruptionError) this.#options.suspect(error.path);
    else this.#options.onFatal(error);
  }
}

function noteReached(transfer: Transfer, file: number, end: number): void {
  const before = transfer.fileBytes.get(file) ?? 0;
  if (end <= before) return;
  transfer.fileBytes.set(file, end);
  transfer.doneBytes += end - before;
}
