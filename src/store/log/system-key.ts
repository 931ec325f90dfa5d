/** A key of the system database that the store itself reads: from the tables when it opens, and from each record that it replays. */
import { equalBytes } from "../../base/bytes/bytes.ts";
import { type HashSeed, orderHash } from "../../base/record/order-hash.ts";
import { hashInSpace, SYSTEM_DATABASE, slotInSpace } from "../../base/slots/database.ts";
import { slotOf } from "../../base/slots/slot.ts";
import { emptyQuery, type KeyQuery, prefixOf } from "../../lsm/keys/order-key.ts";

export class SystemKey {
  readonly bytes: Buffer;
  readonly #slot: number;

  constructor(name: string) {
    this.bytes = Buffer.from(name);
    this.#slot = slotInSpace(SYSTEM_DATABASE, slotOf(this.bytes, 0, this.bytes.length, "crc32"));
  }

  query(seed: HashSeed): KeyQuery {
    const query = emptyQuery();
    query.bytes = this.bytes;
    query.keyEnd = this.bytes.length;
    const hash = orderHash(this.bytes, 0, query.keyEnd, seed.low, seed.high);
    query.hash = hashInSpace(SYSTEM_DATABASE, hash);
    query.slot = this.#slot;
    query.prefix = prefixOf(query.slot, query.hash);
    return query;
  }

  /** Hot. */
  isKeyOf({ slot, bytes, keyStart, keyEnd }: KeyQuery): boolean {
    if (slot !== this.#slot || keyEnd - keyStart !== this.bytes.length) return false;
    return equalBytes(bytes, keyStart, this.bytes, 0, this.bytes.length);
  }
}
