/** The far parts (base/record/part-groups.ts) that a table has, by owner: one version of one key. Its properties keep the list. */
import { equalBytes } from "../../base/bytes/bytes.ts";
import { groupOffsetAt, partVersionOf } from "../../base/record/part-groups.ts";
import type { RecordView } from "../keys/order-key.ts";

/** An owner's name is its slot, its version and its key, one character a byte, with spaces between. */
export type FarPartList = readonly (readonly [owner: string, records: number, bytes: number])[];

export function parseOwner(name: string): { slot: number; version: number; key: Buffer } {
  const [slot = "", version = ""] = name.split(" ", 2);
  const key = Buffer.from(name.slice(slot.length + version.length + 2), "latin1");
  return { slot: Number(slot), version: Number(version), key };
}

/** Names the owners of records. Allocates only when the owner changes. */
export class OwnerNames {
  #slot = -1;
  #version = 0;
  #key = Buffer.alloc(0);
  #name = "";

  /** Returns undefined unless the record is a far part. */
  of(record: RecordView): string | undefined {
    const { bytes, subKeyStart } = record;
    if (groupOffsetAt(bytes, subKeyStart, record.subKeyEnd) === 0) return undefined;
    const { slot, keyStart, keyEnd } = record;
    const version = partVersionOf(bytes, subKeyStart);
    const { length } = this.#key;
    const isAlike =
      slot === this.#slot && version === this.#version && keyEnd - keyStart === length;
    if (isAlike && equalBytes(bytes, keyStart, this.#key, 0, length)) return this.#name;
    this.#slot = slot;
    this.#version = version;
    this.#key = Buffer.from(bytes.subarray(keyStart, keyEnd));
    this.#name = `${slot} ${version} ${this.#key.toString("latin1")}`;
    return this.#name;
  }
}

/** Gathers the list of a table that is being written. */
export class FarPartCounter {
  readonly #names = new OwnerNames();
  readonly #entries = new Map<string, [string, number, number]>();

  add(record: RecordView, bytes: number): void {
    const owner = this.#names.of(record);
    if (owner === undefined) return;
    const entry = this.#entries.get(owner);
    if (entry === undefined) {
      this.#entries.set(owner, [owner, 1, bytes]);
      return;
    }
    entry[1]++;
    entry[2] += bytes;
  }

  /** `scale`: bytes of the file for each byte that add() was given, less than 1 with compression. */
  finish(scale: number): FarPartList {
    return [...this.#entries.values()].map(([owner, records, bytes]) => [
      owner,
      records,
      Math.ceil(bytes * scale),
    ]);
  }
}
