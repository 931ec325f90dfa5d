/**
 * Chunks in the log that no record of their key names. They remain if the process ended, or the writer changed, while a
 * large value was being written. The next writer has to hide them (values.ts). Otherwise they stay until the key is
 * written, all in one table.
 */
import { uint48At } from "../../base/bytes/bytes.ts";
import { partNumberOf, partVersionOf, STRING_CHUNKS_MAX } from "../../base/record/part-groups.ts";
import { RecordType, VERSION_BYTES } from "../../base/record/record.ts";
import { qualifiedKey, spaceOfSlot } from "../../base/slots/database.ts";
import { isInParts, type KeyQuery } from "../../lsm/keys/order-key.ts";

/** The first `count` chunks of the value that was begun at sequence `version`. */
export interface UnnamedValue {
  readonly space: number;
  readonly key: Buffer;
  readonly version: number;
  readonly count: number;
}

/** Most keys that are remembered; the oldest go first. */
const KEYS_MAX = 1024;
const RECENT_VERSIONS = 4093;

export class OrphanedChunks {
  /** By key: the newest value alone. */
  readonly #values = new Map<string, UnnamedValue & { readonly slot: number }>();
  /** Versions that records have named lately. Nearly all pages that a replica gets have one of them. */
  readonly #named = new Float64Array(RECENT_VERSIONS);

  /** Takes a CHUNK record that has been replayed; `valueBytes` is 0 when it has been emptied. */
  noteChunk(query: KeyQuery, valueBytes: number): void {
    const { bytes, keyStart, keyEnd, subBytes, subKeyStart, slot } = query;
    const version = partVersionOf(subBytes, subKeyStart);
    if (this.#named[version % RECENT_VERSIONS] === version) return;
    const key = Buffer.from(bytes.subarray(keyStart, keyEnd));
    const space = spaceOfSlot(slot);
    const name = qualifiedKey(space, key.toString("latin1"));
    const number = partNumberOf(subBytes, subKeyStart);
    // Those of a collection are many, and far apart. Any later write of the key hides them.
    const count = number < STRING_CHUNKS_MAX ? number + 1 : 0;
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

  /** Takes a record of a key itself that has been replayed, with its value at value[valueStart]. */
  noteKey(key: KeyQuery, type: number, value: Uint8Array, valueStart: number): void {
    const { bytes, keyStart, keyEnd, slot } = key;
    const named = isInParts(type) ? uint48At(value, valueStart + VERSION_BYTES) : 0;
    if (named !== 0) this.#named[named % RECENT_VERSIONS] = named;
    if (this.#values.size === 0) return;
    const name = qualifiedKey(
      spaceOfSlot(slot),
      Buffer.from(bytes.subarray(keyStart, keyEnd)).toString("latin1"),
    );
    const known = this.#values.get(name);
    if (known === undefined) return;
    const isOlder = type === RecordType.CHUNKED && named < known.version;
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
