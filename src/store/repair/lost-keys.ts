/**
 * Finds the keys that cannot stay when damaged blocks are given up. A key is lost if
 *
 *   - the lookup of its own record, or of a part of its present version, ends in such a block. An older record would show through
 *   - it is a collection that lacks a part
 *   - a change of it could not be applied (log/patch-replay.ts)
 *
 * A key of which no name is left needs no deletion: it goes with its block.
 */
import { latin1Of, uint48At } from "../../base/bytes/bytes.ts";
import { CorruptionError } from "../../base/errors.ts";
import { orderHash } from "../../base/record/order-hash.ts";
import { partVersionOf } from "../../base/record/part-groups.ts";
import {
  CHUNK_BYTES,
  CHUNK_SUB_KEY_BYTES,
  RecordType,
  VERSION_BYTES,
} from "../../base/record/record.ts";
import {
  databaseOfQualified,
  hashInSpace,
  keyOfQualified,
  qualifiedKey,
  spaceOfSlot,
  storedSlotOf,
} from "../../base/slots/database.ts";
import { namedVersion } from "../../lsm/keys/chunk-filter.ts";
import {
  emptyQuery,
  type KeyQuery,
  positionOf,
  prefixOf,
  RecordView,
} from "../../lsm/keys/order-key.ts";
import { FindStatus } from "../../lsm/table/table-reader.ts";
import { CollectionsCheck } from "../check/check-collections.ts";
import { Findings } from "../check/findings.ts";
import type { StoreParts } from "../store-parts.ts";
import type { DamagedTable } from "./damaged-tables.ts";
import { visitRemaining } from "./drop-blocks.ts";
import { spaceOfDamage } from "./unreadable.ts";

export class LostKeys {
  /** Qualified by their key spaces. */
  readonly names = new Set<string>();
  readonly #parts: StoreParts;
  readonly #damaged: readonly DamagedTable[];
  readonly #found = new RecordView();

  /** Reads all tables. REQUIRES: the log is flushed, and each read of a damaged block fails. */
  constructor(parts: StoreParts, damaged: readonly DamagedTable[]) {
    this.#parts = parts;
    this.#damaged = damaged;
    const { state, release } = parts.lsm.snapshot();
    const collections = new CollectionsCheck(new Findings(), parts.options.directory);
    visitRemaining({ ...parts.options, damaged }, state, (record) => {
      collections.add(record);
      this.#visit(record);
    });
    release();
    collections.end();
    for (const name of collections.brokenKeys) this.names.add(name);
    for (const table of damaged)
      for (const key of table.names ?? []) this.consider(qualifiedKey(spaceOfDamage(table), key));
  }

  /** Adds a key if its own record cannot be read. Returns the version of its parts; −1 if it names none. */
  consider(name: string): number {
    if (this.names.has(name)) return -1;
    const { seed, slotHash } = this.#parts;
    const space = databaseOfQualified(name);
    const bytes = Buffer.from(keyOfQualified(name), "latin1");
    const slot = storedSlotOf(space, bytes, 0, bytes.length, slotHash);
    const hash = hashInSpace(space, orderHash(bytes, 0, bytes.length, seed.low, seed.high));
    const status = this.#find({ ...emptyQuery(), bytes, keyEnd: bytes.length, slot, hash });
    if (status === "damaged") this.names.add(name);
    return status === FindStatus.FOUND ? namedVersion(this.#found) : -1;
  }

  #visit(record: RecordView): void {
    const { type, slot, bytes, subKeyStart, subKeyEnd } = record;
    if (!this.#isAtHole(record)) return;
    const name = qualifiedKey(spaceOfSlot(slot), latin1Of(bytes, record.keyStart, record.keyEnd));
    const version = this.consider(name);
    if (version < 0) return;
    if (type === RecordType.CHUNKED && this.#lacksChunk(record, version)) this.names.add(name);
    const isPart = subKeyEnd - subKeyStart === CHUNK_SUB_KEY_BYTES;
    if (!isPart || partVersionOf(bytes, subKeyStart) !== version) return;
    if (this.#find({ ...record, subBytes: bytes }) === "damaged") this.names.add(name);
  }

  #isAtHole({ slot, hash }: RecordView): boolean {
    const [position, prefix] = [positionOf(slot, hash), prefixOf(slot, hash)];
    return this.#damaged.some(
      ({ table, holes }) =>
        table.minPosition <= position &&
        position <= table.maxPosition &&
        holes.some(({ from, to }) => from <= prefix && prefix <= to),
    );
  }

  /** A chunk without a record reads as zeros, so no count shows that one is gone. */
  #lacksChunk(root: RecordView, version: number): boolean {
    const subBytes = Buffer.alloc(CHUNK_SUB_KEY_BYTES);
    subBytes.writeUIntBE(version, 0, VERSION_BYTES);
    const query = { ...root, subBytes, subKeyStart: 0, subKeyEnd: subBytes.length };
    for (let chunk = 0; chunk * CHUNK_BYTES < uint48At(root.bytes, root.valueStart); chunk++) {
      subBytes.writeUInt32BE(chunk, VERSION_BYTES);
      if (this.#find(query) === "damaged") return true;
    }
    return false;
  }

  #find(query: Omit<KeyQuery, "prefix">): FindStatus | "damaged" {
    const { lsm } = this.#parts;
    // No block is cold then.
    lsm.pace.allowanceMicros = Number.POSITIVE_INFINITY;
    try {
      return lsm.find({ ...query, prefix: prefixOf(query.slot, query.hash) }, this.#found);
    } catch (error) {
      const isKnown =
        error instanceof CorruptionError && this.#damaged.some(({ path }) => path === error.path);
      if (isKnown) return "damaged";
      throw error;
    }
  }
}
