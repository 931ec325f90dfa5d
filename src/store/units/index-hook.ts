/** The store's one hook for search indexes. The store reports its writes, and the indexes add their records to the same unit. */
export interface IndexHook {
  /** Whether the store has to call noteWrite(): there is an index, or there may be one. */
  readonly isWatching: boolean;
  /** Gets the order hash of each written key, in any database, while the key is selected. Hot. */
  readonly hashWatcher: { noteWrite(hash: number): void } | undefined;
  /** Whether settle() has work. Hot. */
  readonly hasNotes: boolean;
  /** The keys that the next settle() will look at. */
  readonly notedKeys: string[];
  /** The version of the definitions. Slots only move to a replica set that has it. */
  readonly stamp: number;
  /** Discards all that is cached. Called outside of units: when the store opens or changes its role. */
  reset(): void;
  /** Starts the background work that is due. Needs no unit. */
  maintain(): void;
  /** Called in the middle of a write of the key bytes[start, end) in database 0. It keeps the selection. */
  noteWrite(bytes: Uint8Array, start: number, end: number): void;
  /** As noteWrite(), in any database and whether it watches or not: the selected key has become a time series with labels. */
  noteLabels(): void;
  /** As noteWrite(), after the deletion of all keys in the slots [start, end). */
  noteDeletion(start: number, end: number): void;
  /** Brings the indexes up to date with the noted writes. It may be interrupted as a handler is. */
  settle(): void;
  /** Indexes keys of an importing slot, which settle() has only listed, in units of its own. No piece may be imported meanwhile. */
  readArrivals(keys: readonly string[], hasWholePages: boolean): Promise<void>;
  dropAll(): void;
}
