/** One replica set of the simulation in rules-run.ts: a real store and a real archiver, on a disk in memory and a clock of its own. */

import { Archiver } from "../../../src/backup/archiver/archiver.ts";
import { Sender } from "../../../src/backup/archiver/sender.ts";
import type { ArchiverSettings } from "../../../src/backup/archiver/term.ts";
import type { ObjectStore } from "../../../src/backup/objects/object-store.ts";
import type { BackupLayout } from "../../../src/backup/repository/documents.ts";
import { SERVER_SET } from "../../../src/backup/repository/names.ts";
import { UNLOGGED } from "../../../src/base/logger.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import type { SlotRange } from "../../../src/base/slots/slot-ranges.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { openIndexes } from "../../../src/search/index/indexes.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { moveStatesOf } from "../../../src/store/slots/frame-steps.ts";
import type { Store } from "../../../src/store/store.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { type DiskImage, TracedFileSystem } from "../../support/traced-file-system.ts";
import { xxhash } from "../../support/xxhash.ts";

export const HISTORY = "h1";
const KIB = 1024;
const ignore = () => undefined;

export interface SetParts {
  readonly id: string;
  /** The one key that the set writes. Its slot never moves. */
  readonly key: Buffer;
  readonly settings: ArchiverSettings;
  trueMs(): number;
  layout(): BackupLayout;
  objectsFor(set: ArchivedSet): ObjectStore;
  random(count: number): Uint8Array;
}

/** The value of the key from a frame on. */
export interface SetWrite {
  readonly index: number;
  readonly value: string;
}

export class ArchivedSet {
  readonly id: string;
  readonly key: Buffer;
  slots: readonly SlotRange[];
  /** The error of the wall clock, and what it gains in each true millisecond. */
  errorMs = 0;
  drift = 0;
  /** True while the set cannot reach the repository. */
  isStalled = false;
  /** The writes that the log has. A start on an earlier disk begins another array. */
  writes: SetWrite[] = [];
  store!: Store;
  archiver!: Archiver;
  readonly #parts: SetParts;
  #clock!: SimulatedClock;
  #disk!: TracedFileSystem<undefined>;

  constructor(parts: SetParts, slots: readonly SlotRange[]) {
    this.#parts = parts;
    this.id = parts.id;
    this.key = parts.key;
    this.slots = slots;
  }

  get image(): DiskImage {
    return this.#disk.image();
  }

  wallMs(): number {
    return Math.floor(this.#parts.trueMs() + this.errorMs);
  }

  /** Kills the process, if there is one, and starts another. With another clock, that stands for a failover. */
  async start(image: DiskImage): Promise<void> {
    const parts = this.#parts;
    await this.archiver?.close();
    const clock = new SimulatedClock(0, true);
    clock.wallMs = () => this.wallMs();
    const fileSystem = new TracedFileSystem(image, ignore);
    const place = { fileSystem, directory: "/data" };
    const objects = parts.objectsFor(this);
    const sender = new Sender({
      ...place,
      xxhash,
      objects,
      random: parts.random,
      pieceBytes: 64 * KIB,
    });
    const settings = () => parts.settings;
    this.#clock = clock;
    this.#disk = fileSystem;
    this.archiver = new Archiver({ sender, clock, logger: UNLOGGED, settings });
    const { store } = await openStore({
      ...{ ...place, clock, executor: new InlineExecutor(fileSystem), tuning: {} },
      ...{ random: new Uint8Array(24).fill(1), syncPolicy: "no", backup: this.archiver.hold },
      ...{ segmentBytes: 32 * KIB, segmentPoolBytes: 128 * KIB, valueBytesMax: 8 * KIB },
      ...{ account: new MemoryAccount(512 * KIB), minFreeDiskBytes: () => 0 },
      ...{ onCommitted: ignore, openIndexes, onRecovering: ignore },
      onFatal: (error) => {
        throw error;
      },
    });
    this.store = store;
    const { lastIndex } = store.archive;
    this.writes = this.writes.filter(({ index }) => index <= lastIndex);
    const slots = () => ({
      index: store.archive.lastIndex,
      owned: this.slots,
      moves: moveStatesOf(store.slots.moves.all),
    });
    this.archiver.start({
      ...{ store, history: HISTORY, set: this.id, isStillWriter: async () => true },
      ...(this.id !== SERVER_SET && { slots }),
    });
    this.archiver.keepLayout(parts.layout());
  }

  /** Runs the timers. The caller has moved the true time. */
  advance(ms: number): void {
    this.errorMs += ms * this.drift;
    this.#clock.advance(ms);
  }

  async write(value: string): Promise<void> {
    const { store, key } = this;
    await store.runUnit(() => {
      store.select(key, 0, key.length);
      store.strings.put(Buffer.from(value), 0, value.length, 0);
    });
    store.pipeline.endTurn();
    this.writes.push({ index: store.archive.lastIndex, value });
  }
}

/** Lets all work run that waits for no timer. */
export async function rest(): Promise<void> {
  for (let turn = 0; turn < 6; turn++) await new Promise((resolve) => setImmediate(resolve));
}
