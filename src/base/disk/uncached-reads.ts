/** Blocking reads from the disk itself, with O_DIRECT. They neither use nor change the page cache. */
import * as fs from "node:fs";
import { mapMemory } from "../ring/io-uring.ts";

/** A multiple of each disk's sector. */
const ALIGNMENT_BYTES = 4096;
const BUFFER_BYTES = 512 * 1024;
/** Aligned, since it is mapped. A thread keeps it from its first read on. */
let buffer: Uint8Array | undefined;

/** Fills `into`. "refused" stands for all failures but EIO, among them a system without such reads, and the end of the file. */
export function readUncached(
  path: string,
  into: Uint8Array,
  position: number,
): "read" | "bad sector" | "refused" {
  if (process.platform !== "linux") return "refused";
  try {
    const descriptor = fs.openSync(path, fs.constants.O_DIRECT);
    try {
      return fill(descriptor, into, position) ? "read" : "refused";
    } finally {
      fs.closeSync(descriptor);
    }
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EIO" ? "bad sector" : "refused";
  }
}

function fill(descriptor: number, into: Uint8Array, position: number): boolean {
  buffer ??= new Uint8Array(mapMemory(BUFFER_BYTES));
  for (let done = 0; done < into.length;) {
    const start = (position + done) % ALIGNMENT_BYTES;
    const end = Math.min(BUFFER_BYTES, start + into.length - done);
    const length = Math.ceil(end / ALIGNMENT_BYTES) * ALIGNMENT_BYTES;
    if (fs.readSync(descriptor, buffer, 0, length, position + done - start) < end) return false;
    into.set(buffer.subarray(start, end), done);
    done += end - start;
  }
  return true;
}
