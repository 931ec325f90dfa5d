/** The check of one frame's well-formed records (base/record/record-form.ts): their pages are whole, and they lie where their keys belong. */

import type { Uint32List } from "../../base/memory/uint32-list.ts";
import { type HashSeed, orderHash } from "../../base/record/order-hash.ts";
import { isHashOfPart } from "../../base/record/part-groups.ts";
import { isSoundReceipt } from "../../base/record/receipt.ts";
import {
  expiryAt,
  flagsAt,
  hashAt,
  keyBytesAt,
  keyStartAt,
  RecordFlag,
  RecordType,
  recordBytesAt,
  slotAt,
  subKeyBytesAt,
  typeAt,
  valueBytesAt,
} from "../../base/record/record.ts";
import { hashInSpace, spaceOfSlot, storedSlotOf } from "../../base/slots/database.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import type { ArenaViews } from "../../wal/frame.ts";
import { valueProblem } from "./check-value.ts";

/** How a directory places its keys. */
export interface KeyHashing extends HashSeed {
  readonly slotHash: SlotHash;
}

export interface FrameRecords {
  readonly arena: ArenaViews;
  /** Undefined: keys are not checked. */
  readonly seed: KeyHashing | undefined;
}

/**
 * Checks the records arena[start, end) and gathers their offsets in `into`. The first problem and where it is; the
 * records behind it are not gathered. REQUIRES: findMalformed() has passed them.
 */
export function checkRecords(
  frame: FrameRecords,
  start: number,
  end: number,
  into: Uint32List | undefined,
): { message: string; offset: number } | undefined {
  const { arena, seed } = frame;
  const words = arena.words;
  for (let offset = start, i = 0; offset < end; i++) {
    const problem = problemOf(arena, seed, offset);
    if (problem !== undefined) return { message: `record ${i} of the frame ${problem}`, offset };
    into?.push(offset);
    offset += recordBytesAt(words, offset);
  }
  return undefined;
}

function problemOf(
  arena: ArenaViews,
  seed: KeyHashing | undefined,
  offset: number,
): string | undefined {
  const { words, bytes } = arena;
  const valueEnd =
    keyStartAt(words, offset) +
    keyBytesAt(words, offset) +
    subKeyBytesAt(words, offset) +
    valueBytesAt(words, offset);
  for (let at = valueEnd; at < offset + recordBytesAt(words, offset); at++) {
    if (bytes[at] !== 0) return "has padding that is not zero";
  }
  if (typeAt(words, offset) === RecordType.RANGE_DELETION) return undefined;
  if ((flagsAt(words, offset) & RecordFlag.EXPIRES) !== 0 && expiryAt(words, offset) === 0)
    return "expires at time 0";
  const type = typeAt(words, offset);
  const valueStart = valueEnd - valueBytesAt(words, offset);
  if (type === RecordType.RECEIPT)
    return isSoundReceipt(bytes, valueStart, valueEnd) ? undefined : "is a malformed receipt";
  const problem = valueProblem({
    type,
    slot: slotAt(words, offset),
    bytes,
    subKeyEnd: valueStart,
    valueStart,
    valueEnd,
  });
  if (problem !== undefined) return `has ${problem}`;
  if (seed === undefined) return undefined;
  const keyStart = keyStartAt(words, offset);
  const keyEnd = keyStart + keyBytesAt(words, offset);
  const space = spaceOfSlot(slotAt(words, offset));
  const keyHash = hashInSpace(space, orderHash(bytes, keyStart, keyEnd, seed.low, seed.high));
  const isPlaced =
    storedSlotOf(space, bytes, keyStart, keyEnd, seed.slotHash) === slotAt(words, offset) &&
    isHashOfPart(
      hashAt(words, offset),
      keyHash,
      bytes,
      keyEnd,
      keyEnd + subKeyBytesAt(words, offset),
    );
  return isPlaced ? undefined : "is not where this directory's identity puts its key";
}
