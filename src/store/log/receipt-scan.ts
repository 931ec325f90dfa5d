/** Finds the receipts in frames of the log (base/record/receipt.ts). */
import { uint48At } from "../../base/bytes/bytes.ts";
import { NUMBER_BYTES } from "../../base/record/receipt.ts";
import {
  RecordType,
  recordBytesAt,
  typeAt,
  valueBytesAt,
  valueStartAt,
} from "../../base/record/record.ts";
import { FRAME_HEADER_BYTES, formatOfFrameAt } from "../../wal/frame.ts";
import type { FrameBytes } from "../../wal/log-reader.ts";

export interface ReceiptVisitor {
  /** Called before the frame's receipts. */
  onFrame(index: number, format: number, isEmpty: boolean): void;
  /** The entries are bytes[start, end), which are borrowed. */
  onReceipt(sender: number, bytes: Buffer, start: number, end: number): void;
}

/** REQUIRES: the frames are those of Log.readFrames(), which are aligned and verified. */
export function visitReceipts({ bytes, first, last }: FrameBytes, visitor: ReceiptVisitor): void {
  const words = new Int32Array(bytes.buffer, bytes.byteOffset, bytes.length >>> 2);
  for (let at = 0, index = first; index <= last; index++) {
    const end = at + words[(at >>> 2) + 1]!;
    visitor.onFrame(index, formatOfFrameAt(words, at), at + FRAME_HEADER_BYTES === end);
    for (at += FRAME_HEADER_BYTES; at < end; at += recordBytesAt(words, at)) {
      if (typeAt(words, at) !== RecordType.RECEIPT) continue;
      const value = valueStartAt(words, at);
      const valueEnd = value + valueBytesAt(words, at);
      visitor.onReceipt(uint48At(bytes, value), bytes, value + NUMBER_BYTES, valueEnd);
    }
  }
}
