/**
 * Reuses the buffers of replies and jobs. A new buffer costs a page fault for every 4 KiB, more than all that is copied into it.
 *
 * Hot: both functions.
 */
import { freeBuffer, newSpareList } from "./slab-pool.ts";

/** The smallest buffer of the pool; each class is twice as large as the one before. */
export const POOLED_BYTES = 16 * 1024;
const POOLED_CLASSES = 5;
export const POOLED_BYTES_MAX = POOLED_BYTES << (POOLED_CLASSES - 1);
/** Bytes kept of the smallest class, which every connection uses, and of each of the others. */
const KEPT_BYTES_MAX = 4 * 1024 * 1024;
const KEPT_LARGER_BYTES_MAX = 2 * 1024 * 1024;

const pool: Buffer[][] = Array.from({ length: POOLED_CLASSES }, () => newSpareList());

/** The class of the smallest pooled buffer that holds so many bytes. REQUIRES: bytes <= POOLED_BYTES_MAX. */
const classOf = (bytes: number): number =>
  bytes <= POOLED_BYTES ? 0 : 32 - Math.clz32((bytes - 1) / POOLED_BYTES);

/** Returns a buffer of at least `bytes`, with any content. REQUIRES: bytes <= POOLED_BYTES_MAX. */
export const takeBuffer = (bytes: number): Buffer => {
  const index = classOf(bytes);
  return pool[index]!.pop() ?? Buffer.allocUnsafeSlow(POOLED_BYTES << index);
};

/** REQUIRES: nothing uses the memory any more. */
export const giveBuffer = (buffer: Buffer): void => {
  const bytes = buffer.length;
  // ReplyWriter.consume() may have left a view.
  if (bytes > POOLED_BYTES_MAX) freeBuffer(new Uint8Array(buffer.buffer));
  if (bytes === 0 || bytes > POOLED_BYTES_MAX) return;
  const index = classOf(bytes);
  if (POOLED_BYTES << index !== bytes) return;
  const keptMax = index === 0 ? KEPT_BYTES_MAX : KEPT_LARGER_BYTES_MAX;
  if (pool[index]!.length * bytes < keptMax) pool[index]!.push(buffer);
  else freeBuffer(buffer);
};
