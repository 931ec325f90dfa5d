/** The keys in the replayed log whose sweep may not have ended. The next writer continues it. Those that do not fit here are found after their flush. */
import { uint48At } from "../../base/bytes/bytes.ts";
import { RecordType, VERSION_BYTES } from "../../base/record/record.ts";
import { mayBeUnswept } from "../../base/record/unswept-roots.ts";
import { spaceOfSlot } from "../../base/slots/database.ts";
import type { KeyQuery } from "../../lsm/keys/order-key.ts";

const BYTES_MAX = 1 << 20;
const ENTRY_BYTES = 200;

interface UnsweptKey {
  readonly space: number;
  readonly key: Buffer;
}

export class UnsweptKeys {
  /** By the version of the key's parts, oldest first. */
  readonly #keys = new Map<number, UnsweptKey>();
  #bytes = 0;

  /** Takes a record of a key itself, with its value at value[start]. Hot. */
  note(query: KeyQuery, type: number, value: Uint8Array, start: number): void {
    if (type !== RecordType.PAGED) return;
    const version = uint48At(value, start + VERSION_BYTES);
    if (!mayBeUnswept(type, value, start)) this.#forget(version);
    else if (!this.#keys.has(version)) {
      const key = Buffer.from(query.bytes.subarray(query.keyStart, query.keyEnd));
      this.#keys.set(version, { space: spaceOfSlot(query.slot), key });
      this.#bytes += key.length + ENTRY_BYTES;
      while (this.#bytes > BYTES_MAX) this.#forget(this.#keys.keys().next().value!);
    }
  }

  /** Removes the oldest keys, and returns them. */
  take(countMax: number): UnsweptKey[] {
    const taken = [...this.#keys.entries().take(countMax)];
    for (const [version] of taken) this.#forget(version);
    return taken.map(([, key]) => key);
  }

  #forget(version: number): void {
    const known = this.#keys.get(version);
    if (known === undefined) return;
    this.#keys.delete(version);
    this.#bytes -= known.key.length + ENTRY_BYTES;
  }
}
