/** Lists what a cut of the log gives up: frames, and the keys that they write. Changes nothing. */

import { type HashSeed, orderHash } from "../../base/record/order-hash.ts";
import { isHashOfPart } from "../../base/record/part-groups.ts";
import {
  CHUNK_SUB_KEY_BYTES,
  flagsAt,
  hashAt,
  isOfLogOnly,
  KEY_BYTES_MAX,
  keyBytesAt,
  keyStartAt,
  RECORD_HEADER_BYTES,
  RecordType,
  recordBytes,
  recordBytesAt,
  slotAt,
  subKeyBytesAt,
  typeAt,
  valueBytesAt,
} from "../../base/record/record.ts";
import { findMalformed } from "../../base/record/record-form.ts";
import {
  hashInSpace,
  qualifiedKey,
  STORED_SLOT_COUNT,
  SYSTEM_DATABASE,
  spaceOfSlot,
} from "../../base/slots/database.ts";
import { RecordView } from "../../lsm/keys/order-key.ts";
import { level0Runs, overlapsSlots } from "../../lsm/manifest/version-edit.ts";
import { FindStatus } from "../../lsm/table/table-reader.ts";
import { TablePool } from "../../lsm/worker/table-pool.ts";
import { type ArenaViews, FRAME_HEADER_BYTES } from "../../wal/frame.ts";
import { SPACES_KEY } from "../log/database-spaces.ts";
import { deletedRange } from "../slots/slot-records.ts";
import { type CutPlan, framesOf, type LoggedFrame, type RepairedDirectory } from "./plan-cut.ts";

export interface GivenUpKey {
  /** Its number after the repair; SYSTEM_DATABASE for the server's own keys. */
  readonly database: number;
  /** One character a byte. */
  readonly name: string;
}

export interface GivenUp {
  readonly lastIndex: number;
  /** The log's clock at the first and the last frame. */
  readonly fromMs: number;
  readonly toMs: number;
  readonly recordCount: number;
  /** Records whose keys cannot be found out. */
  readonly unreadableCount: number;
  /** Deletions of all keys of databases or slots, without those that stay in force. */
  readonly deletionCount: number;
  readonly hasSlotMoves: boolean;
  /** Each once, in the order of their first writes. */
  readonly keys: readonly GivenUpKey[];
}

interface ListedRecord {
  readonly offset: number;
  readonly type: number;
  readonly space: number;
  readonly key: Buffer;
  readonly valueStart: number;
}

/** Throws CorruptionError, DiskError. */
export function listGivenUp({ directory, cut, keptDeletions }: CutPlan): GivenUp {
  const keys = new Map<string, { space: number; name: string }>();
  const counts = { recordCount: 0, unreadableCount: 0, deletionCount: 0, hasSlotMoves: false };
  let last = cut.fields;
  for (const frame of framesOf(directory)) {
    const { fields } = frame;
    if (fields.index < cut.fields.index) continue;
    let sequence = fields.firstSequence;
    for (const { type, space, key, offset } of recordsOf(frame, directory.seed)) {
      if (type === RecordType.SLOT_MOVES) counts.hasSlotMoves = true;
      else if (type === RecordType.RANGE_DELETION) {
        const [start, end] = deletedRange(frame.file.arena, offset);
        const isKept = keptDeletions.some(
          (kept) => kept.sequence >= sequence && kept.startSlot <= start && end <= kept.endSlot,
        );
        if (!isKept) counts.deletionCount++;
      } else if (type !== RecordType.RECEIPT) {
        const name = key.toString("latin1");
        keys.set(qualifiedKey(space, name), { space, name });
      }
      sequence++;
    }
    counts.recordCount += fields.recordCount;
    counts.unreadableCount += fields.firstSequence + fields.recordCount - sequence;
    last = fields;
  }
  const databaseOf = databasesBySpace(directory, cut.fields.index);
  return {
    ...counts,
    lastIndex: last.index,
    fromMs: cut.fields.clockMs,
    toMs: last.clockMs,
    keys: Array.from(keys.values(), ({ space, name }) => ({ database: databaseOf(space), name })),
  };
}

/** Returns the database of each key space, after the frames before `endIndex`. */
export function databasesBySpace(
  directory: RepairedDirectory,
  endIndex = Number.POSITIVE_INFINITY,
): (space: number) => number {
  let spaces: Uint8Array | undefined;
  for (const frame of framesOf(directory))
    if (frame.fields.index < endIndex) spaces = spacesIn(frame, directory.seed) ?? spaces;
  spaces ??= spacesInTables(directory);
  return (space) =>
    spaces === undefined || space === SYSTEM_DATABASE ? space : spaces.indexOf(space);
}

/** The records of a frame, as far as their lengths can be found out. */
function* recordsOf(
  { file, start, end, fields }: LoggedFrame,
  seed: HashSeed,
): Generator<ListedRecord> {
  const { words, bytes } = file.arena;
  let offset = start + FRAME_HEADER_BYTES;
  const isPoisoned = findMalformed(bytes, offset, end, fields.recordCount) !== undefined;
  for (let i = 0; i < fields.recordCount && offset + RECORD_HEADER_BYTES <= end; i++) {
    const type = typeAt(words, offset);
    const lengths = isPoisoned
      ? trueLengthsAt(file.arena, offset, end, seed)
      : { key: keyBytesAt(words, offset), subKey: subKeyBytesAt(words, offset) };
    if (lengths === undefined) return;
    const keyStart = keyStartAt(words, offset);
    const key = bytes.subarray(keyStart, keyStart + lengths.key);
    const valueStart = keyStart + lengths.key + lengths.subKey;
    yield { offset, type, space: spaceOfSlot(slotAt(words, offset)), key, valueStart };
    offset += recordBytes(
      flagsAt(words, offset),
      lengths.key,
      lengths.subKey,
      valueBytesAt(words, offset),
    );
  }
}

/**
 * The lengths of key and sub-key with which a record of a poisoned frame has its order hash. dkv 0.2.0 took keys beyond 16 bits,
 * and the high bits of their length went into the length of the sub-key.
 */
function trueLengthsAt(
  { words, bytes }: ArenaViews,
  offset: number,
  end: number,
  seed: HashSeed,
): { key: number; subKey: number } | undefined {
  const type = typeAt(words, offset);
  const [low, stored] = [keyBytesAt(words, offset), subKeyBytesAt(words, offset)];
  if (type === RecordType.RANGE_DELETION || type === RecordType.SLOT_MOVES || isOfLogOnly(type)) {
    const next = offset + recordBytesAt(words, offset);
    const isWhole =
      next > offset && next <= end && findMalformed(bytes, offset, next, 1) === undefined;
    return isWhole ? { key: low, subKey: stored } : undefined;
  }
  if (slotAt(words, offset) >= STORED_SLOT_COUNT) return undefined;
  const space = spaceOfSlot(slotAt(words, offset));
  const subKey = type === RecordType.CHUNK ? CHUNK_SUB_KEY_BYTES : 0;
  const keyStart = keyStartAt(words, offset);
  for (let high = 0; high <= stored; high++) {
    if ((high | subKey) !== stored) continue;
    const keyEnd = keyStart + low + high * (KEY_BYTES_MAX + 1);
    if (keyEnd + subKey + valueBytesAt(words, offset) > end) break;
    const keyHash = hashInSpace(space, orderHash(bytes, keyStart, keyEnd, seed.low, seed.high));
    if (isHashOfPart(hashAt(words, offset), keyHash, bytes, keyEnd, keyEnd + subKey))
      return { key: keyEnd - keyStart, subKey };
  }
  return undefined;
}

/** The key space of each database after the last SWAPDB of a frame; undefined if it has none. */
function spacesIn(frame: LoggedFrame, seed: HashSeed): Uint8Array | undefined {
  const { bytes, words } = frame.file.arena;
  let spaces: Uint8Array | undefined;
  for (const { space, key, offset, valueStart } of recordsOf(frame, seed)) {
    if (space === SYSTEM_DATABASE && key.equals(SPACES_KEY.bytes))
      spaces = Uint8Array.from(
        bytes.subarray(valueStart, valueStart + valueBytesAt(words, offset)),
      );
  }
  return spaces;
}

/** As spacesIn(), for the tables. */
function spacesInTables({
  fileSystem,
  path,
  seed,
  tables,
}: RepairedDirectory): Uint8Array | undefined {
  const query = SPACES_KEY.query(seed);
  const view = new RecordView();
  const pool = new TablePool(fileSystem);
  try {
    for (const table of [...level0Runs(tables.levels[0]!), ...tables.levels.slice(1)].flat()) {
      if (!overlapsSlots(table, query.slot, query.slot + 1)) continue;
      if (pool.reader(`${path}/tables`, table).find(query, view) === FindStatus.FOUND)
        return Uint8Array.from(view.bytes.subarray(view.valueStart, view.valueEnd));
    }
    return undefined;
  } finally {
    pool.close();
  }
}
