/**
 * What reads may see of a merge: records that no range deletion hides. Slots that are known to show nothing are passed over
 * as a whole: when they have just left for another node, their records are many.
 */
import type { RecordIterator } from "../keys/iterator.ts";
import { type KeyQuery, positionOf, type RecordView } from "../keys/order-key.ts";
import { ColdBlockError, ColdReadError } from "../table/table-iterator.ts";

export class VisibleIterator implements RecordIterator {
  readonly #source: RecordIterator;
  /** Per slot: lower sequences are hidden. */
  readonly #hidden: Float64Array;
  readonly #isGone: (slot: number) => boolean;
  readonly #load: (error: ColdBlockError) => Promise<void>;

  /** `load` does what a ColdBlockError asks for while its table stays open. */
  constructor(
    source: RecordIterator,
    hidden: Float64Array,
    isGone: (slot: number) => boolean,
    load: (error: ColdBlockError) => Promise<void>,
  ) {
    this.#source = source;
    this.#hidden = hidden;
    this.#isGone = isGone;
    this.#load = load;
  }

  isValid(): boolean {
    return this.#source.isValid();
  }

  get current(): RecordView {
    return this.#source.current;
  }

  next(): void {
    try {
      this.#source.next();
      this.#skipHidden();
    } catch (error) {
      this.#rethrow(error);
    }
  }

  seek(position: number): void {
    try {
      this.#source.seek(position);
      this.#skipHidden();
    } catch (error) {
      this.#rethrow(error);
    }
  }

  /** The current record may be a hidden one afterwards; next() leaves it. */
  skipTowards(query: KeyQuery): void {
    try {
      this.#source.skipTowards?.(query);
    } catch (error) {
      this.#rethrow(error);
    }
  }

  #skipHidden(): void {
    const source = this.#source;
    while (source.isValid()) {
      const record = source.current;
      if (record.sequence >= this.#hidden[record.slot]!) return;
      if (this.#isGone(record.slot)) source.seek(positionOf(record.slot + 1, 0));
      else source.next();
    }
  }

  #rethrow(error: unknown): never {
    if (!(error instanceof ColdBlockError)) throw error;
    throw new ColdReadError(() => this.#load(error));
  }
}
