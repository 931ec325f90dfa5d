/**
 * The stream that the current command works on. A store has one such object.
 *
 *     select(key) ─► open() ─► read and change `entries`, `group`, `root` ─► save()
 *
 * No other key may be selected in between. Pages may reach the log before save(), so a command checks its arguments first.
 *
 * Hot: allocates nothing.
 */

import { RecordType } from "../../../base/record/record.ts";
import type { Records } from "../../records/records.ts";
import { wrongTypeOf } from "../collections/collection.ts";
import type { KeySweeps } from "../collections/key-sweeps.ts";
import { PageContent } from "../collections/page.ts";
import { contentOf } from "../collections/root.ts";
import { pageSweeps, type TreeHost } from "../trees/page-sweeps.ts";
import { TreePages } from "../trees/tree-pages.ts";
import { StreamEntries } from "./entries.ts";
import { ConsumerGroup } from "./groups.ts";
import { IdleEntries } from "./idle-entries.ts";
import { StreamProducers } from "./producers.ts";
import { StreamRoot } from "./stream-root.ts";

/** Pages that a command frees, beside as many as it has created. */
const COMMAND_PAGES = 32;

export class Stream {
  readonly #records: Records;
  readonly #host: TreeHost;
  readonly root = new StreamRoot();
  readonly pages: TreePages;
  readonly entries: StreamEntries;
  readonly idleEntries = new IdleEntries();
  readonly group: ConsumerGroup;
  readonly producers: StreamProducers;
  /** A key that does not exist is shown as an empty stream. */
  exists = false;
  #expiry = 0;
  /** Where the memtable has the root. */
  #position = 0;
  readonly #sweeps: KeySweeps;

  constructor(records: Records, host: TreeHost) {
    this.#records = records;
    this.#host = host;
    this.#sweeps = pageSweeps(records, host, this);
    this.pages = new TreePages(records, this.root);
    this.entries = new StreamEntries(this.root, this.pages);
    this.producers = new StreamProducers(this.pages);
    this.group = new ConsumerGroup(this.root, this.pages);
  }

  /** Shows the selected key. Throws WRONG_TYPE. */
  open(): this {
    if (!this.tryOpen()) throw wrongTypeOf(this.#host.found);
    return this;
  }

  /** As open(), but returns false for a key of another type, and shows it as one that does not exist. */
  tryOpen(): boolean {
    const { found } = this.#host;
    const isThere = this.#host.findAny();
    if (!isThere || contentOf(found) !== PageContent.STREAM) {
      this.openStaged(this.#records.nextSequence, undefined);
      return !isThere;
    }
    this.exists = true;
    this.#expiry = found.expiry;
    this.#position = this.#records.foundPosition;
    this.root.load(found.bytes, found.valueStart, found.valueEnd);
    this.#openTrees();
    if (this.root.garbage !== 0) this.#sweeps.start(this.root.version);
    return true;
  }

  /** Shows a stream beside the selected key that no record names yet: an empty one, or the result of saveStaged(). */
  openStaged(version: number, root: Buffer | undefined): void {
    this.exists = false;
    this.#expiry = 0;
    if (root === undefined) this.root.clear();
    else this.root.load(root, 0, root.length);
    this.root.version = version;
    this.#openTrees();
  }

  /** Writes the pages, and returns a copy of the root instead of writing it. REQUIRES: nothing was removed. */
  saveStaged(): Buffer {
    this.#flush();
    return Buffer.from(this.root.bytes.subarray(0, this.root.tail.end));
  }

  #openTrees(): void {
    this.pages.open();
    this.entries.tree.top = this.root.entriesTop;
    this.group.tree.top = this.root.groupsTop;
    this.producers.tree.top = this.root.producersTop;
  }

  copyKey(): Buffer {
    return this.#records.copySelectedKey();
  }

  /** Bytes of the root and of all pages in use. */
  get byteLength(): number {
    return this.root.tail.end + this.root.pageBytes;
  }

  /** Writes what has changed, once after each open(). A changed group is saved first. */
  save(): void {
    const { root, pages } = this;
    const records = this.#records;
    const storedVersion = this.exists ? root.version : 0;
    if (pages.hasDropped || pages.createdCount > 0) this.#freePages();
    this.#flush();
    const { bytes, end } = root.tail;
    // A version is a sequence, which only a new record uses up.
    if (root.version !== storedVersion)
      records.append(RecordType.PAGED, 0, bytes, 0, end, this.#expiry);
    else records.changeRoot(this.#position, root.tail, end, this.#expiry, true);
    root.isWritten = true;
    if (root.garbage !== 0) this.#sweeps.start(root.version);
  }

  #flush(): void {
    this.root.entriesTop = this.entries.tree.top;
    this.root.groupsTop = this.group.tree.top;
    this.root.producersTop = this.producers.tree.top;
    this.pages.flush();
    this.root.encode();
  }

  #freePages(): void {
    const { root, pages } = this;
    if (root.count === 0 && root.groupCount === 0 && this.producers.tree.top === 0) {
      pages.forget();
      root.renew(this.#records.nextSequence);
    } else pages.collectShare(COMMAND_PAGES);
  }
}
