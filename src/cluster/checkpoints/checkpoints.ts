/** Both sides of checkpoints at one node. It passes messages between them and the peer port. */

import type { Clock } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import type { Logger } from "../../base/logger.ts";
import type { FormatGate } from "../format-gate.ts";
import type { SetMember } from "../member/set-member.ts";
import type { Append } from "../replication/message.ts";
import type { CheckpointStatus } from "../replication-status.ts";
import { CHUNK_BYTES, decodeCheckpoint, encodeCheckpoint } from "./checkpoint-codec.ts";
import { CheckpointReceiver } from "./checkpoint-receiver.ts";
import { type CheckpointLog, CheckpointSender } from "./checkpoint-sender.ts";
import { Healing, type HealingOptions } from "./healing.ts";
import { RangeExchange, type RangeExchangeOptions } from "./range-exchange.ts";
import { Renewal, type RenewalOptions } from "./renewal.ts";

const ID_BYTES = 6;

/** The speed of transfers. */
export interface CheckpointPace {
  /** The rate to another node; 0 means no limit. May change at any time. */
  bytesPerSecond(): number;
  /** Bytes in one request. */
  readonly chunkBytes?: number;
}

export interface BulkPort {
  /**
   * Returns false if the link has no room now. If it returns true, the parts must not change until `release` is called,
   * which happens once. Messages may be lost.
   */
  sendBulk(to: string, parts: readonly Uint8Array[], release: () => void): boolean;
}

export interface CheckpointsOptions {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: CheckpointLog &
    RenewalOptions["log"] &
    RangeExchangeOptions["log"] & { readonly storedBytes: number };
  readonly peers: BulkPort;
  readonly gate: Pick<FormatGate, "maySendTo">;
  readonly pace: CheckpointPace;
  /** Disk space that must stay free. */
  spareDiskBytes(): number;
  /** Undefined until this node has found its replica set. */
  member(): SetMember | undefined;
  /** Returns true if the node's data may go before the checkpoint of the writer of `epoch` has come. */
  mayDropData(epoch: number): boolean;
  /** The other members of the set; empty unless this node is one, too. */
  otherMembers(): readonly string[];
  /** Returns true if enough sound members work without this node (old-copy.ts). */
  mayLeave(): boolean;
  /** Called with each offer. That node will lack the log before the checkpoint, and may be the next writer. */
  onOffer?(): void;
  random(bytes: number): Uint8Array;
  onFatal(error: Error): void;
}

export class Checkpoints {
  readonly #logger: Logger;
  readonly #sender: CheckpointSender;
  readonly #receiver: CheckpointReceiver;
  readonly #renewal: Renewal;
  readonly #ranges: RangeExchange;
  readonly #onOffer: CheckpointsOptions["onOffer"];
  #healing: Healing | undefined = undefined;

  constructor(options: CheckpointsOptions) {
    const { fileSystem, directory, clock, logger, log, peers, pace, random } = options;
    this.#logger = logger;
    const common = { clock, logger, member: options.member, onFatal: options.onFatal };
    this.#onOffer = options.onOffer;
    const newId = () => Buffer.from(random(ID_BYTES)).readUIntLE(0, ID_BYTES);
    const send = (to: string, parts: readonly Uint8Array[]) =>
      void peers.sendBulk(to, parts, () => undefined);
    const { otherMembers } = options;
    this.#ranges = new RangeExchange({ ...common, log, otherMembers, send, newId });
    this.#renewal = new Renewal({
      ...common,
      log,
      mayLeave: options.mayLeave,
      mayBeRefetched: () => this.#ranges.isPromising,
      sendWant: (to) => send(to, encodeCheckpoint({ type: "want", id: 0 })),
      offer: (node) => this.offer(node),
    });
    this.#sender = new CheckpointSender({
      ...common,
      suspect: (path) => this.#renewal.suspect(path),
      log,
      maySendTo: (node) => options.gate.maySendTo(node),
      send: (to, parts, release) => peers.sendBulk(to, parts, release),
      bytesPerSecond: () => pace.bytesPerSecond(),
      newId,
    });
    this.#receiver = new CheckpointReceiver({
      ...common,
      renewal: this.#renewal,
      fileSystem,
      directory,
      chunkBytes: pace.chunkBytes ?? CHUNK_BYTES,
      storedBytes: () => log.storedBytes,
      mayDropData: (epoch) => options.mayDropData(epoch),
      spareDiskBytes: () => options.spareDiskBytes(),
      send,
    });
  }

  get status(): CheckpointStatus {
    const { status: sending, begunCount, restartCount } = this.#sender;
    const { status: receiving, refusal, stagedBytes } = this.#receiver;
    const healing = this.#healing?.status;
    return { sending, receiving, healing, refusal, stagedBytes, begunCount, restartCount };
  }

  /** Watches the set's members until this node is the writer no more. */
  serve(options: Omit<HealingOptions, "sender">): Healing {
    this.#renewal.releaseLog();
    this.#healing = new Healing({ ...options, sender: this.#sender });
    return this.#healing;
  }

  /** Offers `node` a checkpoint. Repeated calls do no harm. */
  offer(node: string): void {
    this.#sender.offer(node);
    this.#onOffer?.();
  }

  /** See Renewal.declines(). */
  declines(append: Append): boolean {
    return this.#renewal.declines(append);
  }

  /** Handles a message. The parts are borrowed until this returns. */
  receive(from: string, parts: readonly Uint8Array[]): void {
    const message = decodeCheckpoint(parts);
    if (message === undefined) {
      this.#logger.warn({ peer: from }, "a message about checkpoints that cannot be read");
      return;
    }
    if (message.type === "question" || message.type === "answer") {
      this.#ranges.receive(from, message);
      return;
    }
    if (message.type === "want" && this.#sender.status === undefined) this.#renewal.onWant(from);
    if (message.type === "fetch" || message.type === "end") this.#sender.receive(from, message);
    if (message.type !== "fetch") this.#receiver.receive(from, message);
  }

  /** Ends the transfer from here. Resolves when it no longer uses the store. */
  leaveStore(): Promise<void> {
    this.#healing?.stop();
    this.#healing = undefined;
    this.#renewal.leaveStore();
    return this.#sender.stop();
  }

  /** Sends no more checkpoints. Called before the member stops. */
  closeSender(): Promise<void> {
    this.#healing?.stop();
    this.#ranges.close();
    return this.#sender.close();
  }

  /** Takes no more checkpoints. Called after the member has stopped. */
  close(): Promise<void> {
    return this.#receiver.close();
  }
}
