/**
 * Copies of the records that the open unit has written in the sources of a job. The unit is taken back while the job takes turns,
 * so the job's lookups find these copies in front of the store. A later run of the unit takes the job's result only if it has
 * written the same again.
 */
import { latin1Of, uint48At } from "../../base/bytes/bytes.ts";
import { counted } from "../../base/progress.ts";
import { RecordType, VERSION_BYTES } from "../../base/record/record.ts";
import { isInParts, type KeyQuery, RecordView } from "../../lsm/keys/order-key.ts";
import type { WrittenRecord } from "../records/open-frame.ts";
import type { RecordOverlay, Records } from "../records/records.ts";

/** The objects of one copy. An estimate. */
const ENTRY_BYTES = 384;

interface Sources {
  readonly sources: readonly Buffer[];
  readonly prefixes?: readonly Buffer[] | undefined;
}

function nameOf(space: number, query: KeyQuery): string {
  const subKey = latin1Of(query.subBytes, query.subKeyStart, query.subKeyEnd);
  return `${space} ${subKey.length} ${subKey}${latin1Of(query.bytes, query.keyStart, query.keyEnd)}`;
}

/** Leaves out what differs from run to run and decides no result: the key's expiry, new versions, and room after a page. */
function digestOf(
  { key, part }: WrittenRecord,
  { type, bytes }: RecordView,
  firstSequence: number,
) {
  const stable = (version: number): number => (version < firstSequence ? version : 0);
  const value = Buffer.from(bytes);
  if (isInParts(type))
    value.writeUIntLE(stable(uint48At(value, VERSION_BYTES)), VERSION_BYTES, VERSION_BYTES);
  const end =
    type === RecordType.VALUE ? value.length : value.findLastIndex((byte) => byte !== 0) + 1;
  const place = `${type} ${part && stable(part.version)} ${part?.number} ${key.toString("latin1")}`;
  return Bun.hash.xxHash64(value.subarray(0, end), Bun.hash.xxHash64(place));
}

export class EarlierWrites implements RecordOverlay {
  readonly #copies = new Map<string, RecordView>();
  /** 0 if there are none. */
  readonly digest: bigint = 0n;
  readonly bytes: number = 0;

  /** REQUIRES: the open frame has only the unit's records. */
  constructor(records: Records, { sources, prefixes = [] }: Sources) {
    const { space } = records;
    const names = new Set(counted(sources).map((key) => key.toString("latin1")));
    const isSource = (key: Buffer): boolean =>
      names.has(key.toString("latin1")) ||
      prefixes.some((prefix) => prefix.equals(key.subarray(0, prefix.length)));
    for (const written of records.frame.recordsOf(space, isSource)) {
      const { key, part } = written;
      records.select(key, 0, key.length);
      if (part !== undefined) records.parts.select(part.version, part.number);
      const name = nameOf(space, records.query);
      const copy = new RecordView();
      if (this.#copies.has(name) || !records.find(copy)) continue;
      copy.bytes = Buffer.from(copy.bytes.subarray(copy.valueStart, copy.valueEnd));
      copy.keyStart = copy.keyEnd = copy.subKeyStart = copy.subKeyEnd = copy.valueStart = 0;
      copy.valueEnd = copy.bytes.length;
      this.#copies.set(name, copy);
      this.digest += digestOf(written, copy, records.unit.firstSequence);
      this.bytes += ENTRY_BYTES + key.length + copy.valueEnd;
    }
  }

  find(space: number, query: KeyQuery): RecordView | undefined {
    return this.#copies.get(nameOf(space, query));
  }
}
