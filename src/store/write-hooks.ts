/**
 * Reports written keys to key guards, WATCH and blocked clients, key events and search indexes.
 *
 * The hook removes itself when none of them needs it, so that a plain write pays for no call.
 */

import { latin1Of } from "../base/bytes/bytes.ts";
import { SYSTEM_DATABASE, spaceOfSlot } from "../base/slots/database.ts";
import type { ReplicaLog } from "./log/replica-log.ts";
import type { Records } from "./records/records.ts";
import { hasLabels } from "./types/series/series-root.ts";
import type { IndexHook } from "./units/index-hook.ts";
import type { UnitWork } from "./units/interrupt.ts";
import type { KeyGuards } from "./units/key-guards.ts";

/** Gets the key bytes[start, end) of a write. */
export type WriteWatcher = (
  bytes: Uint8Array,
  start: number,
  end: number,
  database: number,
) => void;

/** Something that happens to a key besides the writes of commands. */
export type StoreEvent = "expired" | "evicted" | "hexpired" | "del";

/** Follows the changes of keys, for key events and tracking. Keys have one character per byte. */
export interface StoreObserver {
  /** Whether events have to name the fields of hashes. */
  readonly wantsFields?: boolean;
  onWrite(key: string): void;
  onEvent(event: StoreEvent, key: string, database: number, fields?: readonly string[]): void;
  /** Called after a unit outside of commands has ended, or was taken back. */
  onOwnUnit(hasEnded: boolean): void;
}

interface HookedStore {
  readonly work: UnitWork;
  readonly database: number;
  readonly selectedKey: string;
  readonly housekeeping: { readonly isAside: boolean };
  readonly indexes: IndexHook;
}

export class WriteHooks {
  readonly #store: HookedStore;
  readonly #records: Records;
  readonly #guards: KeyGuards;
  readonly #replica: ReplicaLog | undefined;
  #watcher: WriteWatcher | undefined = undefined;
  #observer: StoreObserver | undefined = undefined;

  constructor(
    store: HookedStore,
    records: Records,
    guards: KeyGuards,
    replica: ReplicaLog | undefined,
  ) {
    this.#store = store;
    this.#records = records;
    this.#guards = guards;
    this.#replica = replica;
    records.onRoot = (bytes, start) => {
      if (hasLabels(bytes, start)) store.indexes.noteLabels();
    };
  }

  /** Called with each key that is written; undefined if no key is watched. */
  set watcher(watcher: WriteWatcher | undefined) {
    this.#watcher = watcher;
    this.install();
  }

  set observer(observer: StoreObserver | undefined) {
    this.#observer = observer;
    this.install();
  }

  get wantsFields(): boolean {
    return this.#observer?.wantsFields === true;
  }

  /** Tells the observer of an event of the selected key. A removal is announced right after its record was written. */
  announce(event: StoreEvent, fields?: readonly string[]): void {
    if (this.#observer === undefined || this.#records.space === SYSTEM_DATABASE) return;
    this.#observer.onEvent(event, this.#store.selectedKey, this.#store.database, fields);
  }

  onOwnUnit(hasEnded: boolean): void {
    this.#observer?.onOwnUnit(hasEnded);
  }

  /** Called when something begins to need the written keys. */
  install(): void {
    this.#records.onWrite = (bytes, start, end) => {
      this.#guards.noteWrite(bytes, start, end, this.#records.space, this.#store.work);
      const { hashWatcher } = this.#store.indexes;
      hashWatcher?.noteWrite(this.#records.keyHash);
      if (this.#records.space !== SYSTEM_DATABASE && !this.#store.housekeeping.isAside) {
        this.#watcher?.(bytes, start, end, this.#store.database);
        this.#observer?.onWrite(latin1Of(bytes, start, end));
        if (this.#store.indexes.isWatching && this.#store.database === 0)
          this.#store.indexes.noteWrite(bytes, start, end);
      }
      if (
        this.#watcher === undefined &&
        this.#observer === undefined &&
        hashWatcher === undefined &&
        !this.#store.indexes.isWatching &&
        !this.#guards.areSome
      )
        this.#records.onWrite = undefined;
    };
    const replica = this.#replica;
    if (replica === undefined) return;
    replica.onApplied = ({ bytes, keyStart, keyEnd, slot }) => {
      this.#guards.noteApplied(bytes, keyStart, keyEnd, spaceOfSlot(slot));
      if (!this.#guards.areSome) replica.onApplied = undefined;
    };
  }
}
