/** What an Lsm is given. */
import type { HashSeed } from "../base/record/order-hash.ts";
import type { LsmTuning } from "./tuning.ts";
import type { DiskRoomOptions } from "./worker/disk-room.ts";
import type { StorageExecutor } from "./worker/storage-executor.ts";

export interface LsmOptions extends DiskRoomOptions {
  /** Owned: close() closes it. */
  readonly executor: StorageExecutor;
  /** Awaited between the steps of long work on the event loop. */
  nextTurn?(): Promise<void>;
  nowMicros(): number;
  /** The time that new tables note as that of their creation. */
  clockMs(): number;
  readonly hashSeed: HashSeed;
  readonly tuning?: Partial<LsmTuning>;
  /** Returns the current setting, in place of that in `tuning`. Without it, as in a restore, no table counts as outdated. */
  readonly compression?: (() => LsmTuning["compression"]) | undefined;
  /** A failure outside any call, or one that a call rejects with too: nothing works after it. */
  onError(error: Error): void;
}
