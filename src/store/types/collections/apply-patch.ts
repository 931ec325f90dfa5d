/**
 * Applies the operations of a patch (base/record/patch.ts) to a value: in replicas, at recovery, and in the check of a directory.
 *
 * The operations are not trusted. Whatever they say, the work is bounded and stays within `into`.
 *
 * Hot: allocates nothing.
 */
import { copyBytes, copyFewBytes } from "../../../base/bytes/bytes.ts";
import { readVarint, varintEnd } from "../../../base/bytes/varint.ts";
import { type ApplyEntry, guardOf, PAGE_ENTRY, PatchOp } from "../../../base/record/patch.ts";
import { HEADER_BYTES, NO_BYTES, NO_ROOM, Page } from "./page.ts";

const WRONG = -1;

/** The operations that are left are bytes[at, end). */
class OperationReader {
  bytes: Uint8Array = NO_BYTES;
  at = 0;
  end = 0;

  byte(): number {
    return this.bytes[this.at++]!;
  }

  number(): number {
    const number = readVarint(this.bytes, this.at);
    this.at = varintEnd(this.bytes, this.at);
    return number;
  }

  /** Copies the next `size` bytes to target[at]. Returns false if there are fewer. */
  copy(size: number, target: Uint8Array, at: number): boolean {
    if (!(this.at + size <= this.end)) return false;
    copyFewBytes(this.bytes, this.at, this.at + size, target, at);
    this.at += size;
    return true;
  }

  /** Applies a WORD or a BYTE to target[0, length). */
  overwrite(operation: number, target: Uint8Array, length: number): boolean {
    const at = this.number();
    const size = operation === PatchOp.WORD ? 4 : 1;
    return at + size <= length && this.copy(size, target, at);
  }
}

const operations = new OperationReader();
const page = new Page();

/** `into` has PAGE_BYTES_MAX. */
export const applyEntry: ApplyEntry = (entry, { bytes, valueStart, valueEnd }, into) => {
  const length = valueEnd - valueStart;
  if (length > into.length || (entry.guard & ~PAGE_ENTRY) !== guardOf(bytes, valueStart, valueEnd))
    return WRONG;
  copyBytes(bytes, valueStart, valueEnd, into, 0);
  operations.bytes = entry.bytes;
  operations.at = entry.start;
  operations.end = entry.end;
  const result = entry.guard < PAGE_ENTRY ? applyToValue(into, length) : applyToPage(into, length);
  return operations.at === entry.end ? result : WRONG;
};

const applyToValue = (value: Buffer, baseLength: number): number => {
  let length = baseLength;
  while (operations.at < operations.end) {
    const operation = operations.byte();
    const overwrites = operation === PatchOp.WORD || operation === PatchOp.BYTE;
    if (overwrites && operations.overwrite(operation, value, length)) continue;
    if (operation !== PatchOp.SPLICE) return WRONG;
    const at = operations.number();
    const removed = operations.number();
    const size = operations.number();
    if (!(at + removed <= length && length - removed + size <= value.length)) return WRONG;
    value.copyWithin(at + size, at + removed, length);
    length += size - removed;
    if (!operations.copy(size, value, at)) return WRONG;
  }
  return length;
};

const applyToPage = (value: Buffer, length: number): number => {
  if (length < HEADER_BYTES) return WRONG;
  page.open(value, 0);
  if (page.length > length) return WRONG;
  try {
    while (operations.at < operations.end) if (!changePage(operations.byte(), value)) return WRONG;
  } catch (error) {
    // A page whose offsets are wrong makes a copy fail.
    if (error instanceof RangeError) return WRONG;
    throw error;
  }
  page.seal();
  return page.length <= value.length ? page.length : WRONG;
};

const changePage = (operation: number, value: Buffer): boolean => {
  switch (operation) {
    case PatchOp.WORD:
    case PatchOp.BYTE:
      return operations.overwrite(operation, value, page.length);
    case PatchOp.INSERT: {
      const index = operations.number();
      const hash = operations.byte() << 24;
      const size = operations.number();
      const at = index <= page.count ? page.insert(index, size, hash) : NO_ROOM;
      return at !== NO_ROOM && operations.copy(size, value, at);
    }
    case PatchOp.REWRITE: {
      const index = operations.number();
      const size = operations.number();
      const at = index < page.count ? page.rewrite(index, size) : NO_ROOM;
      return at !== NO_ROOM && operations.copy(size, value, at);
    }
    case PatchOp.REMOVE: {
      const index = operations.number();
      const count = operations.number();
      if (!(index + count <= page.count)) return false;
      page.remove(index, count);
      return true;
    }
    case PatchOp.MOVE: {
      const from = operations.number();
      const to = operations.number();
      if (!(from < page.count && to < page.count)) return false;
      page.move(from, to);
      return true;
    }
    case PatchOp.ENCODING:
      page.addEncoding(operations.byte());
      return true;
    case PatchOp.COMPACT:
      page.compact();
      return true;
    default:
      return false;
  }
};
