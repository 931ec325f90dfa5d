/**
 * The consumer groups of the open stream: trees within trees.
 *
 *   tree                 key    value
 *   groups               name   link to consumers, link to pending entries, their two counts, entries read, last delivered ID
 *   consumers            name   link to its pending IDs, their count, time at which it was last seen, time at which it last got entries
 *   pending entries      ID     time of the last delivery, number of deliveries, name of the consumer
 *                               or, if XNACK has released the entry from its consumer: the number of deliveries alone
 *   a consumer's IDs     ID     nothing
 *
 * Counts and times are doubles. Each class here shows one item of its tree in its fields, and save() writes them back.
 *
 * A consumer of dkv 0.3 or older lacks the second time, and gets it when it is next entered. Those versions read and write the
 * fields before it and keep the rest, so it needs no later format. A released entry does.
 *
 * Hot: allocates nothing.
 */
import { assert } from "../../../base/assert.ts";
import { copyFewBytes } from "../../../base/bytes/bytes.ts";
import { ItemTree } from "../trees/item-tree.ts";
import type { TreePages } from "../trees/tree-pages.ts";
import { NameKey, StreamId } from "./keys.ts";
import type { StreamRoot } from "./stream-root.ts";

/** A group's entriesRead or lag if deletions or XGROUP SETID have made it unknown. */
export const UNKNOWN = -1;
const GROUP_BYTES = 48;
/** The activeMs of a consumer that has never got an entry. */
export const NEVER = -1;
const ACTIVE_OFFSET = 20;
const CONSUMER_BYTES = 28;
const DELIVERY_BYTES = 16;
const RELEASED_BYTES = 8;

/**
 * XNACK FATAL sets the number of deliveries to 2^63 − 1, which a double cannot hold. So a negative number counts back from 2^63.
 */
export const DELIVERIES_MAX = -1;
const TWO_63 = 2n ** 63n;

/** Returns the stored form of a number of deliveries. Numbers that are more than 2^53 away from both ends count as 2^53 − 1. */
export const deliveriesOf = (count: bigint): number => {
  const fromTop = Math.min(Number(count - TWO_63), DELIVERIES_MAX);
  if (Number.isSafeInteger(fromTop)) return fromTop;
  return Math.min(Number(count), Number.MAX_SAFE_INTEGER);
};

export const exactDeliveries = (deliveries: number): bigint =>
  BigInt(deliveries) + (deliveries < 0 ? TWO_63 : 0n);

export const oneMoreDelivery = (deliveries: number): number =>
  deliveries === DELIVERIES_MAX ? deliveries : deliveries + 1;

/** A position among groups or consumers. Each move returns whether there is an item. */
abstract class NamedItems {
  readonly tree: ItemTree;
  readonly name = new NameKey();

  constructor(pages: TreePages) {
    this.tree = new ItemTree(pages, false);
  }

  /** Goes to the item with the name bytes[start, end). If there is none, create() may follow. */
  find(bytes: Uint8Array, start: number, end: number): boolean {
    if (!this.tree.find(this.name.set(bytes, start, end))) return false;
    const { page, index } = this.tree;
    this.decode(page.view, page.valueAt(index));
    return true;
  }

  first(): boolean {
    return this.tree.first() && this.#show();
  }

  next(): boolean {
    return this.tree.next() && this.#show();
  }

  #show(): true {
    const { page, index } = this.tree;
    this.name.set(page.bytes, page.keyAt(index), page.valueAt(index));
    this.decode(page.view, page.valueAt(index));
    return true;
  }

  /** Calls `visit` at each item, in the order of the names. */
  each(visit: () => void): void {
    for (let isThere = this.first(); isThere; isThere = this.next()) visit();
  }

  save(): void {
    const page = this.tree.change();
    this.encode(page.view, page.valueAt(this.tree.index));
  }

  protected abstract decode(view: DataView, at: number): void;
  protected abstract encode(view: DataView, at: number): void;
}

export class StreamConsumer extends NamedItems {
  readonly ids: ItemTree;
  pendingCount = 0;
  seenMs = 0;
  /** When it last got entries, or NEVER. */
  activeMs = NEVER;

  constructor(pages: TreePages) {
    super(pages);
    this.ids = new ItemTree(pages, false);
  }

  create(seenMs: number): void {
    this.tree.insert(this.name, 1, CONSUMER_BYTES);
    this.ids.top = this.pendingCount = 0;
    this.seenMs = seenMs;
    this.activeMs = NEVER;
    this.save();
  }

  /** Notes an attempt of the consumer that was found. */
  see(nowMs: number): void {
    this.seenMs = nowMs;
    if (this.#hasActiveTime) return;
    const { tree } = this;
    tree.change().remove(tree.index, tree.index + 1);
    tree.insert(this.name, 1, CONSUMER_BYTES);
    this.save();
  }

  get #hasActiveTime(): boolean {
    const { page, index } = this.tree;
    return page.valueEnd(index) - page.valueAt(index) > ACTIVE_OFFSET;
  }

  protected decode(view: DataView, at: number): void {
    this.ids.top = view.getInt32(at, true);
    this.pendingCount = view.getFloat64(at + 4, true);
    this.seenMs = view.getFloat64(at + 12, true);
    this.activeMs = this.#hasActiveTime ? view.getFloat64(at + ACTIVE_OFFSET, true) : this.seenMs;
  }

  protected encode(view: DataView, at: number): void {
    view.setInt32(at, this.ids.top, true);
    view.setFloat64(at + 4, this.pendingCount, true);
    view.setFloat64(at + 12, this.seenMs, true);
    if (this.#hasActiveTime) view.setFloat64(at + ACTIVE_OFFSET, this.activeMs, true);
  }
}

/** An entry that was delivered and is not acknowledged. */
export class PendingEntry {
  readonly tree: ItemTree;
  readonly id = new StreamId();
  readonly owner = new NameKey();
  deliveredMs = 0;
  /** See DELIVERIES_MAX. */
  deliveries = 0;
  /** Whether it has no consumer. `owner` is empty then, and `deliveredMs` is 0. */
  isReleased = false;

  constructor(pages: TreePages) {
    this.tree = new ItemTree(pages, false);
  }

  find(id: StreamId): boolean {
    return this.tree.find(id) && this.#show();
  }

  /** Goes to the first pending entry that is not below `id`: of one consumer, or of the whole group. */
  seek(id: StreamId, consumer?: StreamConsumer): boolean {
    if (consumer === undefined) return this.tree.seek(id) && this.#show();
    if (!consumer.ids.seek(id)) return false;
    const { page, index } = consumer.ids;
    return this.find(this.id.readFrom(page.view, page.keyAt(index)));
  }

  /** Goes on by ID, so the entry may have been claimed or acknowledged meanwhile. */
  next(consumer?: StreamConsumer): boolean {
    return this.id.step(1) && this.seek(this.id, consumer);
  }

  /** As next() of the whole group, but faster. REQUIRES: no pending entry has changed since the last move. */
  nextUnchanged(): boolean {
    return this.tree.next() && this.#show();
  }

  last(): boolean {
    return this.tree.last() && this.#show();
  }

  #show(): true {
    const { page, index } = this.tree;
    const at = page.valueAt(index);
    this.id.readFrom(page.view, page.keyAt(index));
    this.isReleased = page.valueEnd(index) - at === RELEASED_BYTES;
    if (this.isReleased) {
      this.deliveredMs = this.owner.length = 0;
      this.deliveries = page.view.getFloat64(at, true);
      return true;
    }
    this.deliveredMs = page.view.getFloat64(at, true);
    this.deliveries = page.view.getFloat64(at + 8, true);
    this.owner.set(page.bytes, at + DELIVERY_BYTES, page.valueEnd(index));
    return true;
  }

  /** Writes the value at the position. REQUIRES: the item was made for this owner. */
  write(owner: NameKey, deliveredMs: number, deliveries: number): void {
    const page = this.tree.change();
    const at = page.valueAt(this.tree.index);
    page.view.setFloat64(at, deliveredMs, true);
    page.view.setFloat64(at + 8, deliveries, true);
    copyFewBytes(owner.bytes, 0, owner.length, page.bytes, at + DELIVERY_BYTES);
  }
}

export class ConsumerGroup extends NamedItems {
  readonly #root: StreamRoot;
  readonly consumer: StreamConsumer;
  /** The consumer that loses a pending entry. */
  readonly #owner: StreamConsumer;
  /** Whether `consumer` has been entered, and is written by save(). */
  #hasConsumer = false;
  readonly pending: PendingEntry;
  readonly lastId = new StreamId();
  entriesRead = 0;
  consumerCount = 0;
  pendingCount = 0;

  constructor(root: StreamRoot, pages: TreePages) {
    super(pages);
    this.#root = root;
    this.consumer = new StreamConsumer(pages);
    this.#owner = new StreamConsumer(pages);
    this.pending = new PendingEntry(pages);
  }

  create(lastId: StreamId, entriesRead: number): void {
    this.tree.insert(this.name, 2, GROUP_BYTES);
    this.consumer.tree.top = this.pending.tree.top = this.consumerCount = this.pendingCount = 0;
    this.#hasConsumer = false;
    this.lastId.set(lastId);
    this.entriesRead = entriesRead;
    this.#root.groupCount++;
    this.save();
  }

  destroy(): void {
    if (--this.#root.groupCount === 0) this.tree.clear();
    else this.tree.remove();
  }

  override save(): void {
    if (this.#hasConsumer) this.consumer.save();
    super.save();
  }

  /** Makes the consumer with this name the one that gets entries, and creates it if need be. Call save() before another one. */
  enter(bytes: Uint8Array, start: number, end: number, nowMs: number): void {
    this.#hasConsumer = true;
    if (this.consumer.find(bytes, start, end)) this.consumer.see(nowMs);
    else {
      this.consumer.create(nowMs);
      this.consumerCount++;
    }
  }

  /** Deletes the consumer that was found, with its pending entries. */
  removeConsumer(): void {
    const { consumer, pending } = this;
    const { ids } = consumer;
    this.pendingCount -= consumer.pendingCount;
    if (this.pendingCount === 0) pending.tree.clear();
    else
      for (let isThere = ids.first(); isThere; isThere = ids.next()) {
        const id = pending.id.readFrom(ids.page.view, ids.page.keyAt(ids.index));
        assert(pending.tree.find(id), "a group has the pending entries of its consumers");
        pending.tree.remove();
      }
    consumer.tree.remove();
    this.consumerCount--;
  }

  /** Makes an entry pending for the consumer that was entered. Takes it from any other one. */
  assign(id: StreamId, deliveredMs: number, deliveries: number): void {
    const { consumer, pending } = this;
    let isPending = pending.find(id);
    if (isPending && (pending.isReleased || pending.owner.compare(consumer.name) !== 0)) {
      this.acknowledge();
      isPending = pending.find(id);
    }
    if (!isPending) {
      consumer.ids.find(id);
      consumer.ids.insert(id, 0, 0);
      consumer.pendingCount++;
      pending.tree.insert(id, 0, DELIVERY_BYTES + consumer.name.length);
      this.pendingCount++;
    }
    pending.write(consumer.name, deliveredMs, deliveries);
  }

  /** Makes an entry pending without a consumer. Takes it from the one that has it. */
  release(id: StreamId, deliveries: number): void {
    const { pending } = this;
    const { tree } = pending;
    if (pending.find(id)) {
      this.acknowledge();
      tree.find(id);
    }
    tree.insert(id, 0, RELEASED_BYTES);
    this.pendingCount++;
    const page = tree.change();
    page.view.setFloat64(page.valueAt(tree.index), deliveries, true);
  }

  /** Removes the entry that `pending` shows. */
  acknowledge(): void {
    if (!this.pending.isReleased) this.#takeFromOwner();
    this.pending.tree.remove();
    this.pendingCount--;
  }

  #takeFromOwner(): void {
    const { id, owner: name } = this.pending;
    let owner = this.consumer;
    if (!this.#hasConsumer || name.compare(owner.name) !== 0) {
      owner = this.#owner;
      owner.tree.top = this.consumer.tree.top;
      assert(owner.find(name.bytes, 0, name.length), "a pending entry has a consumer");
    }
    assert(owner.ids.find(id), "a consumer has the IDs of its pending entries");
    owner.ids.remove();
    owner.pendingCount--;
    owner.save();
  }

  /** Notes that the entry `id`, the next one behind lastId, has been delivered. The two versions of Redis count differently. */
  advance(id: StreamId, isRedis74: boolean): void {
    const root = this.#root;
    const { lastId } = this;
    const isExact = isRedis74
      ? lastId.compare(root.firstId) >= 0 && this.#countsExactlyFrom(lastId, true)
      : this.#countsExactlyFrom(id, false);
    if (isExact) this.entriesRead++;
    else if (root.entriesAdded > 0) this.entriesRead = entriesUpTo(root, id, isRedis74);
    lastId.set(id);
  }

  /** Returns the number of entries that have not been delivered; undefined if Redis's rules do not tell. */
  lag(isRedis74: boolean): number | undefined {
    const root = this.#root;
    const { lastId } = this;
    if (root.entriesAdded === 0) return 0;
    if (isRedis74 && (root.count === 0 || (lastId.compare(root.firstId) < 0 && !hasGaps(root))))
      return root.count;
    const isExact = this.#countsExactlyFrom(lastId, isRedis74);
    const read = isExact ? this.entriesRead : entriesUpTo(root, lastId, isRedis74);
    return read === UNKNOWN ? undefined : root.entriesAdded - read;
  }

  #countsExactlyFrom(id: StreamId, isRedis74: boolean): boolean {
    const root = this.#root;
    if (this.entriesRead === UNKNOWN) return false;
    const mayHaveGaps = isRedis74 ? !root.deletedIdMax.isZero : hasGaps(root);
    return root.count === 0 || !mayHaveGaps || id.compare(root.deletedIdMax) > 0;
  }

  protected decode(view: DataView, at: number): void {
    this.#hasConsumer = false;
    this.consumer.tree.top = view.getInt32(at, true);
    this.pending.tree.top = view.getInt32(at + 4, true);
    this.consumerCount = view.getFloat64(at + 8, true);
    this.pendingCount = view.getFloat64(at + 16, true);
    this.entriesRead = view.getFloat64(at + 24, true);
    this.lastId.readFrom(view, at + 32);
  }

  protected encode(view: DataView, at: number): void {
    view.setInt32(at, this.consumer.tree.top, true);
    view.setInt32(at + 4, this.pending.tree.top, true);
    view.setFloat64(at + 8, this.consumerCount, true);
    view.setFloat64(at + 16, this.pendingCount, true);
    view.setFloat64(at + 24, this.entriesRead, true);
    this.lastId.writeTo(view, at + 32);
  }
}

/** Whether XDEL has deleted an entry behind the first one. */
const hasGaps = ({ deletedIdMax, firstId }: StreamRoot): boolean =>
  !deletedIdMax.isZero && deletedIdMax.compare(firstId) >= 0;

/** Returns how many entries were ever added up to `id`. Redis knows that at the ends of a stream only; elsewhere it is UNKNOWN. */
export const entriesUpTo = (root: StreamRoot, id: StreamId, isRedis74 = false): number => {
  const { entriesAdded, count } = root;
  const fromLast = id.compare(root.lastId);
  if (entriesAdded === 0 || (count === 0 && fromLast <= 0)) return entriesAdded;
  if (isRedis74 && !id.isZero && id.compare(root.deletedIdMax) < 0) return UNKNOWN;
  if (fromLast === 0) return entriesAdded;
  const fromFirst = id.compare(root.firstId);
  if (fromLast > 0 || fromFirst > 0 || hasGaps(root)) return UNKNOWN;
  return entriesAdded - count + (fromFirst === 0 ? 1 : 0);
};
