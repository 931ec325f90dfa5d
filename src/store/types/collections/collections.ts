/**
 * The collections that the current command works on. Objects are used again by later commands: what they show is valid until
 * the command ends.
 */

import { earliestFieldExpiry, RecordType } from "../../../base/record/record.ts";
import { namedVersion } from "../../../lsm/keys/chunk-filter.ts";
import {
  type Collection,
  type CollectionParts,
  type EncodingLimits,
  PACKED_BYTES_MAX,
} from "./collection.ts";
import { Hash } from "./hash.ts";
import { KeySweeps, type RunAside } from "./key-sweeps.ts";
import { List } from "./list.ts";
import { LongHashes, noteLongHash } from "./long-hashes.ts";
import { PageContent } from "./page.ts";
import { ROOT_CONTENT_OFFSET } from "./root.ts";
import { MemberSet } from "./set.ts";
import { SortedSet } from "./sorted-set.ts";

/** The directives that set the limits. */
export const ENCODING_DIRECTIVES = [
  ["hash-max-listpack-entries", "hashEntries"],
  ["hash-max-listpack-value", "hashBytes"],
  ["set-max-intset-entries", "setIntegers"],
  ["zset-max-listpack-entries", "sortedSetEntries"],
  ["zset-max-listpack-value", "sortedSetBytes"],
] as const;

/** Each has 40 to 100 KB: those of a command with many keys are not kept. */
const KEPT_MAX = 8;

/** A unit removes expired fields until it has written so much. */
const EXPIRING_BYTES_MAX = 32 * 1024;
/** A hash whose fields have all expired goes in one step, and its event names so many. */
const ANNOUNCED_FIELDS_MAX = 4096;
const EXPIRING_FIELDS_MAX = 256;

/** What collections need of the store. */
export interface CollectionsHost extends Omit<CollectionParts, "limits" | "startSweep"> {
  readonly runAside: RunAside;
}

/** Objects of one type: as many as a command has needed at once. */
class Pool<T extends Collection> {
  readonly #objects: T[] = [];
  readonly #make: () => T;
  #used = 0;

  constructor(make: () => T) {
    this.#make = make;
  }

  next(): T {
    let object = this.#objects[this.#used];
    if (object === undefined) {
      object = this.#make();
      if (this.#objects.push(object) <= 2) object.keepMorePages();
    }
    this.#used++;
    return object;
  }

  giveBack(object: Collection): void {
    if (this.#used > 0 && this.#objects[this.#used - 1] === object) this.#used--;
  }

  release(): void {
    if (this.#used === 0) return;
    this.#used = 0;
    if (this.#objects.length > KEPT_MAX) this.#objects.length = KEPT_MAX;
  }
}

export class Collections {
  /** Fields that have been removed after their expiry. */
  expiredFields = 0;
  readonly limits: EncodingLimits = {
    hashEntries: 512,
    hashBytes: 64,
    sortedSetEntries: 128,
    sortedSetBytes: 64,
    setIntegers: 512,
  };
  readonly longHashes: LongHashes;
  #areUsed = false;
  readonly #parts: CollectionParts;
  readonly #hashes: Pool<Hash>;
  readonly #lists: Pool<List>;
  readonly #sets: Pool<MemberSet>;
  readonly #sortedSets: Pool<SortedSet>;

  constructor(given: CollectionsHost) {
    const sweeps = new KeySweeps(given.records, given.runAside, (version) => this.#sweep(version));
    const parts = {
      ...given,
      limits: this.limits,
      startSweep: (version: number) => sweeps.start(version),
    };
    this.#parts = parts;
    this.longHashes = new LongHashes(given.runAside, () => this.#divide());
    this.#hashes = new Pool(() => new Hash(parts));
    this.#lists = new Pool(() => new List(parts));
    this.#sets = new Pool(() => new MemberSet(parts));
    this.#sortedSets = new Pool(() => new SortedSet(parts));
  }

  /** A new command begins: objects of the last one are used again. */
  release(): void {
    if (!this.#areUsed) return;
    this.#areUsed = false;
    this.#hashes.release();
    this.#lists.release();
    this.#sets.release();
    this.#sortedSets.release();
  }

  /** Lets the next key have the object that was opened last. Otherwise a command needs one for each of its keys. */
  giveBack(collection: Collection): void {
    this.#hashes.giveBack(collection);
    this.#lists.giveBack(collection);
    this.#sets.giveBack(collection);
    this.#sortedSets.giveBack(collection);
  }

  /** The selected key as a hash; an empty one if it does not exist. Throws WRONG_TYPE, as the others do. */
  hash(): Hash {
    return this.#open(this.#hashes);
  }

  list(): List {
    return this.#open(this.#lists);
  }

  set(): MemberSet {
    return this.#open(this.#sets);
  }

  sortedSet(): SortedSet {
    return this.#open(this.#sortedSets);
  }

  /** An empty set that takes the place of whatever the selected key holds. expiry: as in Strings.put(). */
  newSet(expiry = 0): MemberSet {
    return this.#replace(this.#sets, expiry);
  }

  newSortedSet(expiry = 0): SortedSet {
    return this.#replace(this.#sortedSets, expiry);
  }

  newList(expiry = 0): List {
    return this.#replace(this.#lists, expiry);
  }

  newHash(expiry = 0): Hash {
    return this.#replace(this.#hashes, expiry);
  }

  /**
   * Removes some expired fields of the key that has just been found, or the key if no others are left. Returns true if there are
   * more. Its root is in memory then, where the next sweep meets it.
   */
  removeExpiredFields(): boolean {
    const { found, records } = this.#parts;
    const earliest = earliestFieldExpiry(found.type, found.bytes, found.valueStart);
    if (earliest === 0 || earliest > this.#parts.expiryMs()) return false;
    this.release();
    const hash = this.hash();
    const { expiredCount } = hash;
    const fields = this.#parts.wantsFields?.()
      ? hash.expiredNames(hash.exists ? EXPIRING_FIELDS_MAX : ANNOUNCED_FIELDS_MAX)
      : undefined;
    let removed = 0;
    for (; hash.exists && hash.expiredCount > 0; removed++) {
      if (removed === EXPIRING_FIELDS_MAX || records.unitBytes > EXPIRING_BYTES_MAX) break;
      hash.removeExpired();
      hash.save();
    }
    // Not before the removals: with a long key the root alone is more than a unit should write.
    if (removed === 0) hash.save();
    const gone = hash.exists ? removed : expiredCount;
    this.expiredFields += gone;
    records.addUndo(() => (this.expiredFields -= gone));
    if (removed > 0 || !hash.exists) this.#parts.announce("hexpired", fields?.slice(0, gone));
    if (!hash.exists) this.#parts.announce("del");
    return hash.exists && hash.expiredCount > 0;
  }

  /** Called before the small collection that has just been found gets another expiry. */
  noteNewExpiry(): void {
    const { records } = this.#parts;
    const { bytes, keyStart, keyEnd } = records.query;
    if (this.#isLongHash) noteLongHash(records, records.foundPosition, bytes, keyStart, keyEnd);
  }

  get #isLongHash(): boolean {
    const { type, bytes, valueStart, valueEnd } = this.#parts.found;
    const isHash = type === RecordType.PACKED && bytes[valueStart] === PageContent.HASH;
    return isHash && valueEnd - valueStart > PACKED_BYTES_MAX;
  }

  /** One step of LongHashes. */
  #divide(): number {
    if (!this.#parts.find() || !this.#isLongHash) return 0;
    const hash = this.hash();
    hash.divide();
    hash.save();
    return this.#parts.records.unitBytes;
  }

  /** Sweeps the large collection that has just been found. */
  resumeSweep(): void {
    this.#parts.startSweep(namedVersion(this.#parts.found));
  }

  /** One step of KeySweeps. */
  #sweep(version: number): boolean {
    const { found } = this.#parts;
    if (!this.#parts.find() || found.type !== RecordType.PAGED) return false;
    const collection = this.#openAs(found.bytes[found.valueStart + ROOT_CONTENT_OFFSET]!);
    return collection?.version === version && collection.sweep();
  }

  /** Returns undefined for a stream. */
  #openAs(content: number): Collection | undefined {
    if (content === PageContent.LIST) return this.list();
    if (content === PageContent.SET) return this.set();
    if (content === PageContent.SORTED_SET) return this.sortedSet();
    return content === PageContent.HASH ? this.hash() : undefined;
  }

  #open<T extends Collection>(pool: Pool<T>): T {
    this.#areUsed = true;
    const collection = pool.next();
    collection.open();
    return collection;
  }

  #replace<T extends Collection>(pool: Pool<T>, expiry: number): T {
    this.#areUsed = true;
    const collection = pool.next();
    collection.replace(expiry);
    return collection;
  }
}
