/**
 * Which key space each database number means (base/slots/database.ts).
 *
 * SWAPDB writes one record: the key "databases" of the system database. Byte n of its value is the space of database n. A store
 * reads the record from its tables when it opens. Replay sets every later one, so a replica swaps with the frame that it applies.
 */
import { DATABASE_COUNT_MAX, SPACE_COUNT } from "../../base/slots/database.ts";
import { SystemKey } from "./system-key.ts";

export const SPACES_KEY = new SystemKey("databases");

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
