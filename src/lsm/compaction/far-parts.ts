/**
 * Finds out which far parts (base/record/part-groups.ts) are dead. A merge cannot: it does not meet them together with their key's record.
 *
 * Each table lists the owners of its far parts. After flushes, each owner's key is looked up in the tables:
 *
 *   its record names the version      alive
 *   its record hides the version      dead
 *   otherwise, with a marker          alive: the root is still to come
 *   otherwise, without one            dead: a merge has dropped the marker or the root, and then the record that hid it
 *
 * Tables hold only what is committed, so a dead owner stays dead. Nothing of this is stored: a start finds it out again.
 */

import { CorruptionError } from "../../base/errors.ts";
import { type HashSeed, orderHash } from "../../base/record/order-hash.ts";
import { MARKER_NUMBER } from "../../base/record/part-groups.ts";
import { hashInSpace, spaceOfSlot } from "../../base/slots/database.ts";
import { hiddenVersionsBelow, namedVersion } from "../keys/chunk-filter.ts";
import { emptyQuery, type KeyQuery, prefixOf, RecordView } from "../keys/order-key.ts";
import { partQuery } from "../keys/part-query.ts";
import type { TableMeta } from "../manifest/version-edit.ts";
import { type FarPartList, parseOwner } from "../table/far-part-list.ts";
import { FindStatus } from "../table/table-reader.ts";
import type { Version } from "../versions/version.ts";

/** Owners that one survey looks up, and how many of them together. */
const SURVEYED_MAX = 1024;
const FETCHED_MAX = 32;
const NO_PARTS: FarPartList = [];

interface Owner {
  readonly version: number;
  readonly root: KeyQuery;
  readonly marker: KeyQuery;
  /** Bytes of its far parts in all tables. */
  bytes: number;
  /** The tables' flushed sequence when it was last found alive. */
  aliveAt: number;
  isDead: boolean;
}

export interface FarPartsOptions {
  readonly tables: { readonly version: Version };
  readonly seed: HashSeed;
  prefetch(queries: readonly KeyQuery[]): Promise<void>;
}

export class FarParts {
  /** Number of owners that have been found dead since the start. */
  deadCount = 0;
  readonly #options: FarPartsOptions;
  readonly #view = new RecordView();
  /** By name, as of `#version`. */
  #owners = new Map<string, Owner>();
  #version: Version | undefined = undefined;

  constructor(options: FarPartsOptions) {
    this.#options = options;
  }

  /** Returns the dead owners in a table of the current version. */
  deadIn(table: TableMeta): FarPartList {
    if (this.#owners.size === 0) return NO_PARTS;
    return this.#listOf(table).filter(([name]) => this.#owners.get(name)?.isDead);
  }

  /** Returns the bytes of living owners whose key has a record in memory that does not name them. `find` looks it up. */
  bytesReplacedBy(find: (query: KeyQuery, into: RecordView) => boolean): number {
    let sum = 0;
    for (const { root, version, bytes, isDead } of this.#currentOwners())
      if (!isDead && find(root, this.#view) && namedVersion(this.#view) !== version) sum += bytes;
    return sum;
  }

  /** Looks up the owners that a flush may have ended, the longest unseen first. Returns undefined if there are none. */
  survey(): Promise<void> | undefined {
    const { flushedSequence } = this.#options.tables.version.state;
    const due = this.#currentOwners().filter(
      (each) => !each.isDead && each.aliveAt < flushedSequence,
    );
    if (due.length === 0) return undefined;
    return this.#judgeAll(due.sort((a, b) => a.aliveAt - b.aliveAt).slice(0, SURVEYED_MAX));
  }

  async #judgeAll(owners: readonly Owner[]): Promise<void> {
    for (let first = 0; first < owners.length; first += FETCHED_MAX) {
      const judged = owners.slice(first, first + FETCHED_MAX).map(async (owner) => {
        try {
          await this.#options.prefetch([owner.root, owner.marker]);
          this.#judge(owner);
        } catch (error) {
          if (!(error instanceof CorruptionError)) throw error;
          // The parts stay, so that the key can be restored.
          owner.aliveAt = this.#options.tables.version.state.flushedSequence;
        }
      });
      await Promise.all(judged);
    }
  }

  /** Leaves the owner for the next survey if a block has left the cache again. */
  #judge(owner: Owner): void {
    const { version } = this.#options.tables;
    const view = this.#view;
    const marker = version.find(owner.marker, view);
    const root = version.find(owner.root, view);
    if (marker === FindStatus.COLD || root === FindStatus.COLD) return;
    owner.aliveAt = version.state.flushedSequence;
    if (root === FindStatus.FOUND && namedVersion(view) === owner.version) return;
    const isHidden = root === FindStatus.FOUND && owner.version < hiddenVersionsBelow(view);
    owner.isDead = isHidden || marker === FindStatus.ABSENT;
    if (owner.isDead) this.deadCount++;
  }

  #listOf(table: TableMeta): FarPartList {
    return this.#options.tables.version.reader(table).properties.farParts ?? NO_PARTS;
  }

  #currentOwners(): Owner[] {
    const { version } = this.#options.tables;
    if (version !== this.#version) {
      const before = this.#owners;
      this.#version = version;
      this.#owners = new Map();
      for (const owner of before.values()) owner.bytes = 0;
      const tables = version.levels.flatMap((level) => level.withFarParts);
      for (const [name, , bytes] of tables.flatMap((each) => this.#listOf(each))) {
        const owner = this.#owners.get(name) ?? before.get(name) ?? this.#newOwner(name);
        owner.bytes += bytes;
        this.#owners.set(name, owner);
      }
    }
    return [...this.#owners.values()];
  }

  #newOwner(name: string): Owner {
    const { slot, version, key } = parseOwner(name);
    const { low, high } = this.#options.seed;
    const root = emptyQuery();
    root.bytes = key;
    root.keyEnd = key.length;
    root.slot = slot;
    root.hash = hashInSpace(spaceOfSlot(slot), orderHash(key, 0, key.length, low, high));
    root.prefix = prefixOf(slot, root.hash);
    const marker = partQuery(root, version, MARKER_NUMBER);
    return { version, root, marker, bytes: 0, aliveAt: 0, isDead: false };
  }
}
