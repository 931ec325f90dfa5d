/**
 * Starts the loads for the keys and pages that a client's next commands will read, while its current command waits for a block.
 * So a pipeline of cold reads waits once. A wrong guess costs only time.
 *
 * Hot: once a key.
 */
import { orderHash } from "../base/record/order-hash.ts";
import { RecordType } from "../base/record/record.ts";
import { RecordView } from "../lsm/keys/order-key.ts";
import type { Lsm } from "../lsm/lsm.ts";
import { FindStatus } from "../lsm/table/table-reader.ts";
import { BlockWait } from "../lsm/versions/block-loads.ts";
import type { Records } from "./records/records.ts";
import { hashedPageOf } from "./types/collections/hashed-pages.ts";
import { PageContent } from "./types/collections/page.ts";
import { contentOf, newRoot, readRoot } from "./types/collections/root.ts";

/** Most keys and names for one wait. */
export const LOOKUPS_MAX = 256;

const NAMED: readonly number[] = [PageContent.HASH, PageContent.SET, PageContent.SORTED_SET];

export class LookAhead {
  readonly #lsm: Lsm;
  readonly #records: Records;
  readonly #view = new RecordView();
  readonly #root = newRoot(PageContent.HASH, 0, 0);
  #wait = new BlockWait();
  #lookupsLeft = 0;

  constructor(lsm: Lsm, records: Records) {
    this.#lsm = lsm;
    this.#records = records;
  }

  get isFull(): boolean {
    return this.#lookupsLeft <= 0;
  }

  /** Begins a wait with the block that was just missed. Returns undefined if its load cannot start. */
  begin(): Promise<void> | undefined {
    this.#wait = new BlockWait();
    this.#lookupsLeft = this.#lsm.loadMissed(this.#wait) ? LOOKUPS_MAX : 0;
    return this.#wait.count === 0 ? undefined : this.#wait.loaded.promise;
  }

  /** Selects the key bytes[start, end). Returns true if it is known to have pages of names: name() may follow then. */
  key(bytes: Uint8Array, start: number, end: number): boolean {
    const view = this.#view;
    this.#records.select(bytes, start, end);
    if (!this.#peek() || view.type !== RecordType.PAGED) return false;
    if (!NAMED.includes(contentOf(view))) return false;
    return readRoot(view.bytes, view.valueStart, this.#root).hashed.pageCount > 0;
  }

  /** Takes a field or a member of the last key. */
  name(bytes: Uint8Array, start: number, end: number): void {
    const { hashed, version } = this.#root;
    const hash = orderHash(bytes, start, end, hashed.seedLow, hashed.seedHigh);
    this.#records.parts.select(version, hashedPageOf(hash, hashed.pageCount));
    this.#peek();
  }

  /** Returns true if memory has the selection. */
  #peek(): boolean {
    if (this.#lookupsLeft-- <= 0) return false;
    const status = this.#records.peek(this.#view);
    if (status === FindStatus.COLD) this.#lsm.loadMissed(this.#wait);
    return status === FindStatus.FOUND;
  }
}
