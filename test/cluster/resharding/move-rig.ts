/**
 * Moves between two real stores in memory, in simulated time: the drivers of both sides, a link with a delay, and documents that
 * are variables. Sizes are a 64th of production's: pieces of 4 KiB, so 1 MiB/s stands for the default rate.
 */

import type { LogFields, Logger } from "../../../src/base/logger.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { slotOfName } from "../../../src/base/slots/slot.ts";
import { DestinationMoveDriver } from "../../../src/cluster/resharding/destination-move-driver.ts";
import type { MoveDocuments } from "../../../src/cluster/resharding/move-documents.ts";
import { MoveIntake } from "../../../src/cluster/resharding/move-intake.ts";
import {
  decodeMoveMessage,
  encodeMoveMessage,
  type MoveMessage,
} from "../../../src/cluster/resharding/move-message.ts";
import type { MoveServices } from "../../../src/cluster/resharding/move-services.ts";
import type { MoveView } from "../../../src/cluster/resharding/move-view.ts";
import { PiecePace } from "../../../src/cluster/resharding/piece-pace.ts";
import { SourceMoveDriver } from "../../../src/cluster/resharding/source-move-driver.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import { openIndexes } from "../../../src/search/index/indexes.ts";
import type { Store } from "../../../src/store/store.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { openStore } from "../../support/store-parts.ts";

export const KIB = 1024;
export const PIECE_BYTES = 4 * KIB;
const STEP_MS = 5;
const TICK_MS = 50;
const DESTINATION = "d".repeat(40);

export interface RigOptions {
  /** Of each source, and of the destination; 0 means no limit. */
  readonly bytesPerSecond: number;
  readonly receivedBytesPerSecond?: number;
  /** Returns the delays after which copies of a message arrive: none if it is lost. */
  delaysMs(): readonly number[];
  /** This side ignores the second part of asks and statuses, and sends none, as dkv 0.3 does. */
  readonly hasNoWindow?: boolean;
}

interface Side {
  readonly store: Store;
  readonly fileSystem: MemoryFileSystem;
}

/** The move of the slot of one hash tag. */
export class RigMove {
  readonly id: string;
  readonly slots: { start: number; end: number }[];
  state: MoveView["state"] = "MIGRATING";
  source: SourceMoveDriver | undefined = undefined;
  destination: DestinationMoveDriver | undefined = undefined;
  endedMs: number | undefined = undefined;

  constructor(number: number, tag: string) {
    this.id = `${number}`.padStart(40, "0");
    const slot = slotOfName(tag, "crc32");
    this.slots = [{ start: slot, end: slot }];
  }
}

export class MoveRig {
  readonly clock = new SimulatedClock(1_000_000);
  readonly moves: RigMove[] = [];
  readonly warnings: LogFields[] = [];
  readonly totals = { restarts: 0, brakedMs: 0 };
  /** The last value of each key. */
  readonly model = new Map<string, string>();
  readonly options: RigOptions;
  source!: Side;
  destination!: Side;
  #intake: MoveIntake;
  #waiters: (() => boolean)[] = [];
  #writes = 0;
  readonly #errors: unknown[] = [];

  private constructor(options: RigOptions) {
    this.options = options;
    this.#intake = this.#newIntake();
  }

  static async open(options: RigOptions): Promise<MoveRig> {
    const rig = new MoveRig(options);
    rig.source = await rig.#openSide();
    rig.destination = await rig.#openSide();
    return rig;
  }

  get nowMs(): number {
    return this.clock.monotonicMs();
  }

  /** Writes new values to keys of a tag at the source, in one unit. */
  write(tag: string, first: number, count: number, valueBytes = KIB): void {
    const { store } = this.source;
    const value = Buffer.alloc(valueBytes, `${this.#writes++} `);
    const keys = Array.from({ length: count }, (_, at) => Buffer.from(`{${tag}}${first + at}`));
    for (const key of keys) this.model.set(key.toString(), value.toString());
    void this.#attempt(() =>
      store.runUnit(() => {
        for (const key of keys) {
          store.select(key, 0, key.length);
          store.strings.put(value, 0, value.length, 0);
        }
      }),
    );
  }

  async fill(tag: string, kibibytes: number): Promise<void> {
    for (let first = 0; first < kibibytes; first += 32) {
      this.write(tag, first, Math.min(32, kibibytes - first));
      await this.#settle();
    }
  }

  /** Returns true if a client's write to the slot would run now. */
  mayWrite({ slots }: RigMove): boolean {
    const { brakes, moves } = this.source.store.slots;
    return !moves.isHeld(slots[0]!.start) && !brakes.some((brake) => brake.slots === slots);
  }

  begin(tag: string): RigMove {
    const move = new RigMove(this.moves.length, tag);
    this.moves.push(move);
    this.replaceSource(move);
    return move;
  }

  /** The source has a new writer with the same log. */
  replaceSource(move: RigMove): void {
    const { id, slots } = move;
    const { store } = this.source;
    const isFrozen = store.slots.moves.frozen(id) !== undefined;
    const services = this.#servicesOf(move, store);
    move.source?.stop();
    move.source = new SourceMoveDriver({
      id,
      slots,
      destination: DESTINATION,
      store,
      services,
      isFrozen,
    });
  }

  /** The destination has a new writer with the same log. */
  replaceDestination(): void {
    for (const move of this.moves) {
      move.destination?.stop();
      move.destination = undefined;
    }
    this.#intake = this.#newIntake();
  }

  /** Lets time pass until all moves have ended, for `msMax` at most. Calls `act` at each step. */
  async run(msMax: number, act?: () => void): Promise<void> {
    const endMs = this.nowMs + msMax;
    while (this.nowMs < endMs && this.moves.some(({ endedMs }) => endedMs === undefined)) {
      act?.();
      this.clock.advance(STEP_MS);
      for (const move of this.moves) {
        if (this.nowMs % TICK_MS === 0) move.source!.tick();
        if (move.source!.phase === "done") move.endedMs ??= this.nowMs;
      }
      await this.#settle();
    }
  }

  /** Returns the keys of a tag whose values at the destination are not the last ones written. */
  async wrongKeys(tag: string): Promise<string[]> {
    const { store } = this.destination;
    const wrong: string[] = [];
    for (const [name, value] of this.model) {
      if (!name.startsWith(`{${tag}}`)) continue;
      await store.runUnit(() => {
        store.select(Buffer.from(name), 0, name.length);
        if (!store.find() || Buffer.from(store.strings.copy()).toString() !== value)
          wrong.push(name);
      });
    }
    return wrong;
  }

  /** Does all that needs no time. Nothing here waits for a real disk or timer, so a turn of the runtime ends all promises. */
  async #settle(): Promise<void> {
    for (let isBusy = true; isBusy;) {
      await new Promise((resolve) => setImmediate(resolve));
      const waiters = this.#waiters.length;
      this.#waiters = this.#waiters.filter((isOver) => !isOver());
      isBusy = this.clock.runImmediates() || this.#waiters.length < waiters;
    }
    if (this.#errors.length > 0) throw this.#errors[0];
  }

  async #attempt(work: () => Promise<void>): Promise<void> {
    await work().catch((error) => this.#errors.push(error));
  }

  async #openSide(): Promise<Side> {
    const fileSystem = new MemoryFileSystem();
    const { store } = await openStore({
      fileSystem,
      directory: "/data",
      clock: this.clock,
      executor: new InlineExecutor(fileSystem),
      random: new Uint8Array(24).fill(7),
      syncPolicy: "always",
      segmentBytes: 512 * KIB,
      segmentPoolBytes: 3072 * KIB,
      minFreeDiskBytes: () => 0,
      account: new MemoryAccount(8192 * KIB),
      valueBytesMax: 1024 * KIB,
      onFatal: (error) => this.#errors.push(error),
      onCommitted: () => {
        for (const { source } of this.moves) source?.onCommitted();
      },
      openIndexes,
      onRecovering: () => undefined,
    });
    return { store, fileSystem };
  }

  #paceOf(bytesPerSecond: number): PiecePace {
    return new PiecePace({
      clock: this.clock,
      bytesPerSecond: () => bytesPerSecond,
      bytesMax: PIECE_BYTES,
    });
  }

  #newIntake(): MoveIntake {
    return new MoveIntake(this.clock, this.#paceOf(this.options.receivedBytesPerSecond ?? 0));
  }

  #servicesOf(move: RigMove, store: Store): MoveServices {
    const warn = (fields: LogFields) => void this.warnings.push(fields);
    return {
      clock: this.clock,
      logger: { warn } as unknown as Logger,
      documents: documentsOf(move, store === this.source.store),
      pace: this.#paceOf(this.options.bytesPerSecond),
      intake: this.#intake,
      totals: this.totals,
      sendToSet: (_, message, records) => this.#post(move, message, records),
      reply: (_, message) => this.#post(move, message, undefined),
      committed: (index) =>
        new Promise((resolve) => {
          this.#waiters.push(() => {
            if (store.committed >= index) resolve(true);
            return store.committed >= index;
          });
        }),
      noteSets: () => undefined,
      assertNotOwned: () => undefined,
      attempt: (work) => this.#attempt(work),
    };
  }

  #post(move: RigMove, sent: MoveMessage, records: Uint8Array | undefined): void {
    const [head, second] = encodeMoveMessage(sent, records);
    const message = decodeMoveMessage(head, this.options.hasNoWindow ? undefined : second)!;
    for (const delayMs of this.options.delaysMs())
      this.clock.after(delayMs, () => this.#receive(move, message, records));
  }

  #receive(move: RigMove, message: MoveMessage, records: Uint8Array | undefined): void {
    if (message.type === "status") {
      move.source!.onStatus(message);
      return;
    }
    const { store } = this.destination;
    move.destination ??= new DestinationMoveDriver({
      id: move.id,
      setId: DESTINATION,
      store,
      services: this.#servicesOf(move, store),
    });
    if (message.type === "ask") move.destination.onAsk("source", message);
    else move.destination.onPiece("source", message, records!);
  }
}

function documentsOf(move: RigMove, isSource: boolean): MoveDocuments {
  const see = () => {
    const { state, slots } = move;
    return Promise.resolve({
      move: { document: { destination: DESTINATION, slots } },
      sets: [{ document: { slots: [] } }],
      view: { state, owns: isSource !== (state === "FLIPPED") },
    });
  };
  const change = (state: MoveView["state"]) => {
    move.state = state;
    return see();
  };
  return {
    see,
    announce: () => change("FREEZING").then(() => true),
    flip: () => change("FLIPPED"),
    abort: () => change("ABORTED"),
    remove: () => Promise.resolve(true),
  } as unknown as MoveDocuments;
}
