/**
 * The idempotent producers of the open stream. A producer names each of its entries, and the stream remembers the name for a while.
 * All is in one counted tree, whose keys begin with their kind:
 *
 *   kind         rest of the key             value
 *   STATE                                    the four numbers of ProducerState, as doubles
 *   BY_NAME      producer, name              entry ID
 *   BY_PRODUCER  producer, entry ID, name
 *   BY_TIME      entry ID, producer, name
 *   NEWEST       as BY_TIME, for the newest name of each producer
 *
 * A producer has its length before it (u16 BE). A name expires by the time in its entry ID, so all nodes agree on it. Expired names
 * are hidden at once, and each new name removes some. Counts are differences of ranks.
 */
import { isAfter, type NamedEntry, type ProducerState } from "../../../base/stream-producers.ts";
import { ItemTree } from "../trees/item-tree.ts";
import { TreeKey } from "../trees/tree-key.ts";
import type { TreePages } from "../trees/tree-pages.ts";
import { ID_BYTES, MS, StreamId } from "./keys.ts";

const Kind = { STATE: 0, BY_NAME: 1, BY_PRODUCER: 2, BY_TIME: 3, NEWEST: 4, END: 5 } as const;
const LENGTH_BYTES = 2;
const NOTHING = Buffer.alloc(0);
/** More than one, so that expired names go faster than new ones come. */
const EXPIRED_PER_NAME = 2;

/** The ranks [from, to) of the tree. */
export interface Ranks {
  readonly from: number;
  readonly to: number;
}

export class StreamProducers {
  readonly tree: ItemTree;
  readonly #key = new TreeKey(Buffer.alloc(4096));

  constructor(pages: TreePages) {
    this.tree = new ItemTree(pages, true);
  }

  /** Undefined if the stream has had neither a producer nor settings. */
  get state(): ProducerState | undefined {
    if (!this.tree.find(this.#keyOf(Kind.STATE))) return undefined;
    const { page, index } = this.tree;
    const at = (field: number) => page.view.getFloat64(page.valueAt(index) + 8 * field, true);
    return { seconds: at(0), namesMax: at(1), added: at(2), duplicates: at(3) };
  }

  putState({ seconds, namesMax, added, duplicates }: ProducerState): void {
    const numbers = Float64Array.of(seconds, namesMax, added, duplicates);
    this.#put(this.#keyOf(Kind.STATE), new Uint8Array(numbers.buffer));
  }

  /** Returns the least entry ID whose name has not expired. `timestampMs` is the present, as in an entry ID. */
  static liveFrom({ seconds }: ProducerState, timestampMs: number): Buffer {
    const id = new StreamId();
    id.setPart(MS, Math.max(0, timestampMs - 1000 * seconds));
    return id.bytes;
  }

  /** Returns the ID of the entry with this name, also if the name has expired. */
  find(producer: Buffer, name: Buffer): Buffer | undefined {
    if (!this.tree.find(this.#keyOf(Kind.BY_NAME, NOTHING, producer, name))) return undefined;
    const { page, index } = this.tree;
    return Buffer.from(page.bytes.subarray(page.valueAt(index), page.valueEnd(index)));
  }

  /** Remembers a name, in place of the same one, and forgets the producer's oldest one if it has too many. */
  remember(entry: NamedEntry, state: ProducerState, liveFrom: Buffer): void {
    const { producer, name } = entry;
    const id = this.find(producer, name);
    if (id !== undefined) this.#forget({ producer, name, id });
    this.#forgetExpired(liveFrom);
    const { from, to } = this.namesOf(producer, NOTHING);
    if (to - from >= state.namesMax) this.#forget(this.at(from));
    const newest = this.#newestOf(producer);
    const isNewest = newest === undefined || isAfter(entry, newest);
    if (isNewest && newest !== undefined) this.#remove(this.#timeKey(Kind.NEWEST, newest));
    this.insert(entry, isNewest);
    this.putState({ ...state, added: state.added + 1 });
  }

  /** Adds a name and removes nothing, as a staged stream requires. REQUIRES: the name is new. */
  insert(entry: NamedEntry, isNewest: boolean): void {
    const { producer, name, id } = entry;
    this.#put(this.#keyOf(Kind.BY_NAME, NOTHING, producer, name), id);
    this.#put(this.#keyOf(Kind.BY_PRODUCER, NOTHING, producer, id, name));
    this.#put(this.#timeKey(Kind.BY_TIME, entry));
    if (isNewest) this.#put(this.#timeKey(Kind.NEWEST, entry));
  }

  names(liveFrom: Buffer): Ranks {
    return {
      from: this.#rank(this.#keyOf(Kind.BY_TIME, liveFrom)),
      to: this.#rank(this.#keyOf(Kind.NEWEST)),
    };
  }

  /** One name for each producer. */
  newestNames(liveFrom: Buffer): Ranks {
    return {
      from: this.#rank(this.#keyOf(Kind.NEWEST, liveFrom)),
      to: this.#rank(this.#keyOf(Kind.END)),
    };
  }

  namesOf(producer: Buffer, liveFrom: Buffer): Ranks {
    const from = this.#rank(this.#keyOf(Kind.BY_PRODUCER, NOTHING, producer, liveFrom));
    // The least key above all that begin with this producer.
    const key = this.#keyOf(Kind.BY_PRODUCER, NOTHING, producer);
    while (key.bytes[key.length - 1] === 0xff) key.length--;
    key.bytes[key.length - 1]!++;
    return { from, to: this.#rank(key) };
  }

  /** Returns a copy of the name at one of the ranks that this class has given. */
  at(rank: number): NamedEntry {
    this.tree.goTo(rank);
    const { page, index } = this.tree;
    const key = Buffer.from(page.bytes.subarray(page.keyAt(index), page.valueAt(index)));
    const isIdFirst = key[0] !== Kind.BY_PRODUCER;
    const start = 1 + LENGTH_BYTES + (isIdFirst ? ID_BYTES : 0);
    const end = start + key.readUInt16BE(start - LENGTH_BYTES);
    const idAt = isIdFirst ? 1 : end;
    return {
      producer: key.subarray(start, end),
      name: key.subarray(isIdFirst ? end : end + ID_BYTES),
      id: key.subarray(idAt, idAt + ID_BYTES),
    };
  }

  #newestOf(producer: Buffer): NamedEntry | undefined {
    const { from, to } = this.namesOf(producer, NOTHING);
    return from < to ? this.at(to - 1) : undefined;
  }

  #forgetExpired(liveFrom: Buffer): void {
    for (let done = 0; done < EXPIRED_PER_NAME; done++) {
      const oldest = this.#rank(this.#keyOf(Kind.BY_TIME));
      if (oldest === this.#rank(this.#keyOf(Kind.BY_TIME, liveFrom))) return;
      this.#forget(this.at(oldest));
    }
  }

  #forget(entry: NamedEntry): void {
    const { producer, name, id } = entry;
    this.#remove(this.#keyOf(Kind.BY_NAME, NOTHING, producer, name));
    this.#remove(this.#keyOf(Kind.BY_PRODUCER, NOTHING, producer, id, name));
    this.#remove(this.#timeKey(Kind.BY_TIME, entry));
    if (!this.#remove(this.#timeKey(Kind.NEWEST, entry))) return;
    const newest = this.#newestOf(producer);
    if (newest !== undefined) this.#put(this.#timeKey(Kind.NEWEST, newest));
  }

  #timeKey(kind: number, { id, producer, name }: NamedEntry): TreeKey {
    return this.#keyOf(kind, id, producer, name);
  }

  /** The key is valid until the next call. */
  #keyOf(kind: number, before: Buffer = NOTHING, producer?: Buffer, ...after: Buffer[]): TreeKey {
    const key = this.#key;
    key.bytes[0] = kind;
    key.length = 1;
    this.#append(before);
    if (producer === undefined) return key;
    key.view.setUint16(key.length, producer.length);
    key.length += LENGTH_BYTES;
    this.#append(producer);
    for (const part of after) this.#append(part);
    return key;
  }

  #append(part: Buffer): void {
    this.#key.bytes.set(part, this.#key.length);
    this.#key.length += part.length;
  }

  #rank(key: TreeKey): number {
    this.tree.find(key);
    return this.tree.rank;
  }

  #put(key: TreeKey, value: Uint8Array = NOTHING): void {
    const { tree } = this;
    if (!tree.find(key)) tree.insert(key, 0, value.length);
    const page = tree.change();
    page.bytes.set(value, page.valueAt(tree.index));
  }

  #remove(key: TreeKey): boolean {
    const isThere = this.tree.find(key);
    if (isThere) this.tree.remove();
    return isThere;
  }
}
