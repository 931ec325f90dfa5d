/**
 * The records of log segments as one sorted run: the newest version of every (key, sub-key), 21 bytes a record
 * beside the segments themselves.
 */

import type { RecordIterator } from "../../lsm/keys/iterator.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import type { RangeDeletion } from "../../lsm/manifest/version-edit.ts";
import type { FlushSource } from "../../lsm/memtable/flush-source.ts";
import { SortedSources } from "../../lsm/worker/flush-sort.ts";

export class SortedRun implements RecordIterator {
  readonly current = new RecordView();
  readonly #sorted: SortedSources;
  #at = 0;

  /** Takes the sources oldest first. */
  constructor(sources: readonly FlushSource[]) {
    this.#sorted = SortedSources.of(sources);
  }

  get rangeDeletions(): readonly RangeDeletion[] {
    return this.#sorted.rangeDeletions;
  }

  isValid(): boolean {
    return this.#at < this.#sorted.count;
  }

  /** Moves to the first record. */
  seek(): void {
    this.#at = 0;
    this.#read();
  }

  next(): void {
    while (this.#sorted.sameAsNext(this.#at)) this.#at++;
    this.#at++;
    this.#read();
  }

  #read(): void {
    if (this.isValid()) this.#sorted.read(this.#at, this.current);
  }
}
