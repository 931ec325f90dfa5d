/**
 * Chunks in the log that no record of their key names. They remain if the process ended, or the writer changed, while a
 * large value was being written. The next writer has to hide them (values.ts). Otherwise they stay until the key is
 * written, all in one table.
 */
import { qualifiedKey, spaceOfSlot } from "../base/database.ts";
import { VERSION_BYTES } from "../base/record.ts";
import { isInParts, type KeyQuery } from "../lsm/order-key.ts";

/** The first `count` chunks of the value that was begun at sequence `version`. */
export interface UnnamedValue {
  readonly space: number;
  readonly key: Buffer;
  readonly version: number;
  readonly count: number;
}

/** Most keys that are remembered; the oldest go first. */
const KEYS_MAX = 1024;
const COUNTED_MAX = 2 ** 30;

export class OrphanedChunks {
  /** By key: the newest value alone. */
  readonly #values = new Map<string, UnnamedValue & { readonly slot: number }>();

  /** Takes a CHUNK record that has been replayed; `valueBytes` is 0 when it has been emptied. */
  noteChunk(query: KeyQuery, valueBytes: number): void {
    const { bytes, keyStart, keyEnd, subBytes, subKeyStart, slot } = query;
    const key = Buffer.from(bytes.subarray(keyStart, keyEnd));
    const space = spaceOfSlot(slot);
    const name = qualifiedKey(space, key.toString("latin1"));
    const subKey = Buffer.from(subBytes.buffer, subBytes.byteOffset + subKeyStart);
    const version = subKey.readUIntBE(0, VERSION_BYTES);
    const number = subKey.readUInt32BE(VERSION_BYTES);
    // Those of a collection are many, and far apart. Any later write of the key hides them.
    const count = number < COUNTED_MAX ? number + 1 : 0;
    const known = this.#values.get(name);
    if (valueBytes === 0) {
      if (known?.version === version && known.count === count) this.#values.delete(name);
      return;
    }
    if (known !== undefined && known.version > version) return;
    const before = known?.version === version ? known.count : 0;
    this.#values.set(name, { space, key, slot, version, count: Math.max(count, before) });
    if (this.#values.size > KEYS_MAX) this.#values.delete(this.#values.keys().next().value!);
  }

  /** Takes a record of a key itself that has been replayed, with its value at bytes[valueStart]. */
  noteKey({ bytes, keyStart, keyEnd, slot }: KeyQuery, type: number, valueStart: number): void {
    if (this.#values.size === 0) return;
    const name = qualifiedKey(
      spaceOfSlot(slot),
      Buffer.from(bytes.subarray(keyStart, keyEnd)).toString("latin1"),
    );
    const known = this.#values.get(name);
    if (known === undefined) return;
    const value = Buffer.from(bytes.buffer, bytes.byteOffset + valueStart);
    const isOlder =
      isInParts(type) && value.readUIntLE(VERSION_BYTES, VERSION_BYTES) < known.version;
    if (!isOlder) this.#values.delete(name);
  }

  /** The keys of slots [startSlot, endSlot) are deleted, and their chunks with them. */
  noteDeletion(startSlot: number, endSlot: number): void {
    for (const [name, { slot }] of this.#values)
      if (slot >= startSlot && slot < endSlot) this.#values.delete(name);
  }

  /** All of them, once. */
  take(): UnnamedValue[] {
    const all = [...this.#values.values()];
    this.#values.clear();
    return all;
  }
}
