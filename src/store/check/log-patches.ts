/**
 * The patches of the log's records that are not in tables. The check applies them to the newest whole record of each key and part,
 * as it passes that in order, so it needs no lookups.
 */

import { latin1Of } from "../../base/bytes/bytes.ts";
import { PatchEntries } from "../../base/record/patch.ts";
import { CHUNK_BYTES, RecordFlag, RecordType, typeAt } from "../../base/record/record.ts";
import { copyView, type KeyQuery, RecordView } from "../../lsm/keys/order-key.ts";
import type { FlushSource } from "../../lsm/memtable/flush-source.ts";
import { PatchTargets, patchRecord } from "../log/patch-replay.ts";
import { applyEntry } from "../types/collections/apply-patch.ts";
import { valueProblem } from "./check-value.ts";

const SHOWN_KEY_BYTES = 80;
/** An entry is these many numbers: its source, its sequence, its guard, the start and end of its operations, and the flags and expiry of its patch. */
const ENTRY_NUMBERS = 7;

interface PatchedRecord {
  readonly slot: number;
  readonly key: string;
  /** Oldest first. */
  readonly entries: number[];
}

const nameOf = (record: Omit<KeyQuery, "prefix" | "subBytes">, subBytes: Uint8Array): string => {
  const subKey = latin1Of(subBytes, record.subKeyStart, record.subKeyEnd);
  const key = latin1Of(record.bytes, record.keyStart, record.keyEnd);
  return `${record.slot} ${record.hash} ${subKey.length} ${subKey}${key}`;
};

const textOf = ({ bytes, keyStart, keyEnd }: Pick<KeyQuery, "bytes" | "keyStart" | "keyEnd">) =>
  Buffer.from(bytes.subarray(keyStart, keyEnd)).toString("utf8", 0, SHOWN_KEY_BYTES);

export class LogPatches {
  readonly #arenas: Buffer[];
  readonly #records = new Map<string, PatchedRecord>();
  /** Their order hashes, which spare all other records a name. */
  readonly #hashes = new Set<number>();
  readonly #entry = new PatchEntries();
  readonly #result = new RecordView();
  readonly #values = [Buffer.alloc(CHUNK_BYTES), Buffer.alloc(CHUNK_BYTES)] as const;
  readonly #problems = new Set<string>();

  /** Takes the sources oldest first. */
  constructor(sources: readonly FlushSource[]) {
    this.#arenas = sources.map(({ bytes }) => Buffer.from(bytes));
    const targets = new PatchTargets();
    for (const [index, source] of sources.entries()) {
      const arena = { bytes: this.#arenas[index]!, words: new Int32Array(source.bytes) };
      const offsets = new Uint32Array(source.offsets, 0, source.recordCount);
      for (const [ordinal, offset] of offsets.entries()) {
        if (typeAt(arena.words, offset) !== RecordType.PATCH) continue;
        for (targets.open(arena, offset); targets.next();)
          this.#add(targets, index, source.firstSequence + ordinal);
      }
    }
  }

  #add({ query, entry, flags, expiry }: PatchTargets, source: number, sequence: number): void {
    const name = nameOf(query, query.subBytes);
    const record = this.#records.get(name) ?? { slot: query.slot, key: textOf(query), entries: [] };
    this.#records.set(name, record);
    this.#hashes.add(query.hash);
    record.entries.push(source, sequence, entry.guard, entry.start, entry.end, flags, expiry);
  }

  /** Returns the record as its later patches leave it. The result is valid until the next call. */
  apply(record: RecordView): RecordView {
    const name = this.#hashes.has(record.hash) ? nameOf(record, record.bytes) : "";
    const patched = this.#records.get(name);
    if (patched === undefined) return record;
    this.#records.delete(name);
    const { entries, key } = patched;
    const entry = this.#entry;
    const result = this.#result;
    copyView(record, result);
    for (let at = 0; at < entries.length; at += ENTRY_NUMBERS) {
      const [source, sequence, guard, start, end, flags, expiry] = entries.slice(
        at,
        at + ENTRY_NUMBERS,
      );
      if (sequence! < record.sequence) continue;
      Object.assign(entry, { bytes: this.#arenas[source!], guard, start, end });
      const value = this.#values[result.bytes === this.#values[0] ? 1 : 0];
      const length = patchRecord(applyEntry, entry, result, value);
      if (length < 0) {
        this.#problems.add(`a patch of the key ${JSON.stringify(key)} does not fit its record`);
        return record;
      }
      Object.assign(result, { bytes: value, valueStart: 0, valueEnd: length, sequence });
      if (flags !== 0) Object.assign(result, { flags: flags! & RecordFlag.EXPIRES, expiry });
    }
    if (result.bytes === record.bytes) return record;
    if (!isBroken(this.#withKey(record, result))) return result;
    this.#problems.add(`a patch of the key ${JSON.stringify(key)} makes a malformed page`);
    return record;
  }

  /** Puts the key and sub-key of `record` in front of the value of `result`. */
  #withKey(record: RecordView, result: RecordView): RecordView {
    const keyBytes = record.keyEnd - record.keyStart;
    const valueStart = keyBytes + record.subKeyEnd - record.subKeyStart;
    const bytes = Buffer.concat([
      record.bytes.subarray(record.keyStart, record.keyEnd),
      record.bytes.subarray(record.subKeyStart, record.subKeyEnd),
      result.bytes.subarray(0, result.valueEnd),
    ]);
    return Object.assign(result, {
      ...{ bytes, keyStart: 0, keyEnd: keyBytes, subKeyStart: keyBytes, subKeyEnd: valueStart },
      ...{ valueStart, valueEnd: bytes.length },
    });
  }

  /** Returns what is wrong, after apply() has seen all records. Below `hidden` the sequences of each slot are deleted. */
  finish(hidden: Float64Array): string[] {
    for (const { slot, key, entries } of this.#records.values())
      if (entries.at(1 - ENTRY_NUMBERS)! >= hidden[slot]!)
        this.#problems.add(`a patch of the key ${JSON.stringify(key)} has no record to change`);
    return [...this.#problems];
  }
}

const isBroken = (record: RecordView): boolean => valueProblem(record) !== undefined;
