/**
 * Which key space each database number means (base/database.ts).
 *
 * SWAPDB writes one record: the key "databases" of the system database. Byte n of its value is the space of database n. A store
 * reads the record from its tables when it opens. Replay sets every later one, so a replica swaps with the frame that it applies.
 */
import { equalBytes } from "../../base/bytes.ts";
import {
  DATABASE_COUNT_MAX,
  hashInSpace,
  SPACE_COUNT,
  SYSTEM_DATABASE,
  slotInSpace,
} from "../../base/database.ts";
import { type HashSeed, orderHash } from "../../base/order-hash.ts";
import { slotOf } from "../../base/slot.ts";
import { emptyQuery, type KeyQuery, prefixOf } from "../../lsm/keys/order-key.ts";

export const SPACES_KEY = Buffer.from("databases");
const SPACES_SLOT = slotInSpace(SYSTEM_DATABASE, slotOf(SPACES_KEY, 0, SPACES_KEY.length, "crc32"));

/** Returns a query for the record of SWAPDB. */
export function spacesQuery(seed: HashSeed): KeyQuery {
  const query = emptyQuery();
  query.bytes = SPACES_KEY;
  query.keyEnd = SPACES_KEY.length;
  const hash = orderHash(SPACES_KEY, 0, query.keyEnd, seed.low, seed.high);
  query.hash = hashInSpace(SYSTEM_DATABASE, hash);
  query.slot = SPACES_SLOT;
  query.prefix = prefixOf(query.slot, query.hash);
  return query;
}

/** Hot. */
export function isSpacesKey({ slot, bytes, keyStart, keyEnd }: KeyQuery): boolean {
  if (slot !== SPACES_SLOT || keyEnd - keyStart !== SPACES_KEY.length) return false;
  return equalBytes(bytes, keyStart, SPACES_KEY, 0, SPACES_KEY.length);
}

export class DatabaseSpaces {
  readonly #spaces = Uint16Array.from({ length: SPACE_COUNT }, (_, index) => index);
  readonly #numbers = this.#spaces.slice();
  /** Frame index of the last swap. Every later reply depends on it. */
  swapIndex = 0;

  /** A copy, in the form of the record's value. */
  get value(): Buffer {
    return Buffer.from(this.#spaces.subarray(0, DATABASE_COUNT_MAX));
  }

  /** Takes the value of a record in frame `swapIndex`; 0 for a record of the tables. */
  set(value: Uint8Array, swapIndex: number): void {
    this.swapIndex = swapIndex;
    for (const [database, space] of value.entries()) {
      this.#spaces[database] = space;
      this.#numbers[space] = database;
    }
  }

  spaceOf(database: number): number {
    return this.#spaces[database]!;
  }

  numberOf(space: number): number {
    return this.#numbers[space]!;
  }
}
