/**
 * Reads from a frame what a backup lists beside it: the state of the moves of slots, and the deletions of FLUSHALL and FLUSHDB.
 * A recovery of the cluster reads the moves, and the slots that have keys.
 *
 * Moves and flushes both write range deletions, and a flush also writes the record of the moves again (slot-data.ts). A deletion
 * belongs to a move if the next such record of its frame shows all of its slots as importing or left.
 */
import {
  keyBytesAt,
  keyStartAt,
  RecordType,
  recordBytesAt,
  slotAt,
  subKeyBytesAt,
  typeAt,
  valueBytesAt,
  valueStartAt,
} from "../../base/record/record.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { hasAll, type SlotRange } from "../../base/slots/slot-ranges.ts";
import { isLiveType } from "../../lsm/keys/order-key.ts";
import { FRAME_HEADER_BYTES } from "../../wal/frame.ts";
import { decodeSlotMoves, type SlotMove } from "../log/slot-moves.ts";
import { deletedRange, frameBytesAt, type RecordBytes, recordBytesOf } from "./slot-records.ts";

/** A move without the progress of its import. */
export interface MoveState {
  readonly kind: SlotMove["kind"];
  readonly id: string;
  readonly slots: readonly SlotRange[];
}

export interface FrameSteps {
  /** All moves of the set after the frame; undefined if the frame has no record of them. */
  readonly moves: readonly MoveState[] | undefined;
  /** The stored slots (base/slots/database.ts) that clients have flushed, both ends included. */
  readonly flushed: readonly SlotRange[];
}

export function moveStatesOf(moves: readonly SlotMove[]): MoveState[] {
  return moves.map(({ kind, id, slots }) => ({ kind, id, slots }));
}

/** Reads the frame source[start, end). Returns undefined for nearly all frames: those without such records. */
export function readFrameSteps(
  source: RecordBytes,
  start: number,
  end: number,
): FrameSteps | undefined {
  const { words } = source;
  for (
    let offset = start + FRAME_HEADER_BYTES;
    offset < end;
    offset += recordBytesAt(words, offset)
  ) {
    const type = typeAt(words, offset);
    if (type === RecordType.RANGE_DELETION || type === RecordType.SLOT_MOVES)
      return stepsFrom(source, offset, end);
  }
  return undefined;
}

function stepsFrom(source: RecordBytes, first: number, end: number): FrameSteps {
  const { bytes, words } = source;
  const flushed: SlotRange[] = [];
  const deleted: SlotRange[] = [];
  let moves: MoveState[] | undefined;
  for (let offset = first; offset < end; offset += recordBytesAt(words, offset)) {
    const type = typeAt(words, offset);
    if (type === RecordType.RANGE_DELETION) {
      const [startSlot, endSlot] = deletedRange(source, offset);
      deleted.push({ start: startSlot, end: endSlot - 1 });
    } else if (type === RecordType.SLOT_MOVES) {
      const at =
        keyStartAt(words, offset) + keyBytesAt(words, offset) + subKeyBytesAt(words, offset);
      moves = moveStatesOf(
        decodeSlotMoves(bytes.subarray(at, at + valueBytesAt(words, offset)), "log"),
      );
      const hidden = moves.flatMap(({ kind, slots }) => (kind === "frozen" ? [] : slots));
      const isOfMove = (range: SlotRange) => range.end < SLOT_COUNT && hasAll(hidden, [range]);
      flushed.push(...deleted.splice(0).filter((range) => !isOfMove(range)));
    }
  }
  return { moves, flushed: [...flushed, ...deleted] };
}

/** Applies whole frames to `hasKeys`, which has a byte for each slot. Returns their last record of the moves; undefined if they have none. */
export function replaySlots(
  frames: Uint8Array,
  hasKeys: Uint8Array,
): readonly SlotMove[] | undefined {
  const source = recordBytesOf(frames);
  const { bytes, words } = source;
  let moves: readonly SlotMove[] | undefined;
  for (let start = 0; start < bytes.length;) {
    const end = start + frameBytesAt(words, start);
    for (let at = start + FRAME_HEADER_BYTES; at < end; at += recordBytesAt(words, at)) {
      const type = typeAt(words, at);
      if (type === RecordType.RANGE_DELETION) hasKeys.fill(0, ...deletedRange(source, at));
      else if (type === RecordType.SLOT_MOVES) {
        const value = valueStartAt(words, at);
        moves = decodeSlotMoves(bytes.subarray(value, value + valueBytesAt(words, at)), "log");
      } else if (isLiveType(type) && slotAt(words, at) < SLOT_COUNT) hasKeys[slotAt(words, at)] = 1;
    }
    start = end;
  }
  return moves;
}
