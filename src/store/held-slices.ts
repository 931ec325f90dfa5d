/**
 * Runs one unit in slices, over several turns of the event loop, while the store is held for it (units/hold.ts).
 *
 *     take() ─► beginCommand() … ─► setUnitAside() ─► a later turn: beginCommand() … ─► endUnit() ─► release()
 */
import type { ColdReads } from "./cold-reads.ts";
import type { ReplicaLog } from "./log/replica-log.ts";
import type { Records } from "./records/records.ts";
import type { StoreParts } from "./store-parts.ts";
import type { JsonDocument } from "./types/json/document.ts";
import type { RevokeHold } from "./units/hold.ts";
import type { UnitWork } from "./units/interrupt.ts";
import type { KeyGuards } from "./units/key-guards.ts";
import type { Rest } from "./units/rest.ts";

interface SlicedStore {
  work: UnitWork;
  nowMs: number;
  readonly replica: ReplicaLog | undefined;
  readonly json: Pick<JsonDocument, "setAside">;
  endUnit(): void;
}

interface SliceParts
  extends Pick<StoreParts, "log" | "lsm" | "options" | "pipeline" | "wideUnits"> {
  readonly records: Records;
  readonly guards: KeyGuards;
  readonly cold: ColdReads;
  readonly rest: Rest;
}

export class HeldSlices {
  readonly #store: SlicedStore;
  readonly #parts: SliceParts;
  readonly #records: Records;
  /** The tag of a held unit's commands before the current one, and whether that one may wait for a block. */
  #tag = 0;
  #mayWait = false;
  /** The number of prepared results that those commands have taken. */
  #results = 0;

  constructor(store: SlicedStore, parts: SliceParts) {
    this.#store = store;
    this.#parts = parts;
    this.#records = parts.records;
  }

  /**
   * Keeps other work from the store until release(). `revoke` is called if the store cannot wait for that. Without it,
   * Store.suspend() waits. REQUIRES: the store is not held, and no unit is open.
   */
  take(revoke?: RevokeHold): void {
    const { pipeline, options } = this.#parts;
    if (this.#store.replica === undefined) pipeline.endTurn();
    // This comes before all that waits for the hold, so that they see the frames.
    const caughtUp = pipeline.hold.take(revoke).then(() => this.#store.replica?.commitDeferred());
    this.#parts.rest.during(caughtUp).catch((error: Error) => options.onFatal(error));
  }

  /** Throws a Refusal if the disk has lost the room for the held unit while that ran. REQUIRES: a slice is under way. */
  checkDisk(): void {
    this.#parts.wideUnits.checkDisk(this.#records.unitBytes);
  }

  /** Ends the held unit. The replies of the current batch then wait for all that it has written and read. */
  endUnit(): void {
    this.#records.unit.tagAtLeast(this.#tag);
    this.#store.endUnit();
  }

  /** REQUIRES: the holder's unit has ended, or was taken back. */
  release(): void {
    const { pipeline } = this.#parts;
    this.#parts.lsm.pace.isUrgent = undefined;
    this.#tag = 0;
    pipeline.hold.release();
    if (this.#store.replica === undefined) pipeline.schedule();
  }

  /** Ends a slice of the held unit. Units that need no data may run until the result is called, which begins the next slice. */
  setUnitAside(): () => void {
    const { work, nowMs } = this.#store;
    const records = this.#records;
    const tag = Math.max(this.#tag, records.unit.tag);
    const takeUpRecords = records.unit.setAside();
    const takeUpGuards = this.#parts.guards.setAside();
    this.#tag = 0;
    this.#parts.lsm.pace.isUrgent = undefined;
    if (this.#parts.cold.hasPins) this.#parts.cold.unpin();
    return () => {
      takeUpRecords();
      records.hashes.forget();
      takeUpGuards();
      this.#store.work = work;
      this.#store.nowMs = nowMs;
      this.#tag = tag;
    };
  }

  /** Called when a command of the held unit pauses. The result selects its key again, and continues with its document. */
  setSelectionAside(): () => void {
    const key = this.#records.copySelectedKey();
    const takeUpDocument = this.#store.json.setAside();
    return () => {
      this.#records.select(key, 0, key.length);
      takeUpDocument();
    };
  }

  /** Called before each command of the held unit. Unless `mayWait`, it reads all blocks synchronously. */
  beginCommand(mayWait: boolean): void {
    this.#tag = Math.max(this.#tag, this.#records.unit.tag);
    this.#records.unit.tag = 0;
    this.#mayWait = mayWait;
    this.#results = this.#store.work.next;
    this.#parts.lsm.pace.isUrgent = this.#isReadUrgent;
  }

  /**
   * Whether that command can run again after a wait for a block. Any write would have raised its tag to the open frame. After a
   * prepared result it would ask for a second one, which a later command might get in the next run.
   */
  get mayCommandWait(): boolean {
    const isUnchanged = this.#records.unit.tag < this.#parts.log.openIndex;
    return this.#mayWait && isUnchanged && this.#store.work.next === this.#results;
  }

  readonly #isReadUrgent = (): boolean => !this.mayCommandWait;

  /** Whether the running command is one beside a hold, and so must not use data. */
  get isByOther(): boolean {
    return this.#parts.pipeline.hold.isTaken && this.#parts.lsm.pace.isUrgent === undefined;
  }
}
