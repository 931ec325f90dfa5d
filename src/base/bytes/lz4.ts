/**
 * LZ4 blocks, by lz4.wat. Bun has only zstd, which takes longer for a block of 4 KiB than all the rest of a cold GET.
 *
 * Each thread has one instance. A result is a view of its memory, and is valid until the next call of either function.
 */
import { assert } from "../assert.ts";
import binary from "./lz4-binary.json" with { type: "json" };

export const LZ4_BYTES_MAX = 256 * 1024;
/** Holds the table of hashes before the input, and the ends of copies after it. */
const MARGIN_BYTES = 8 * 1024;
const INPUT = MARGIN_BYTES;
const OUTPUT = INPUT + LZ4_BYTES_MAX + MARGIN_BYTES;

interface Lz4Exports {
  readonly memory: WebAssembly.Memory;
  compress(start: number, end: number, to: number): number;
  decompress(from: number, end: number, start: number, limit: number): number;
}

let loaded: (Lz4Exports & { readonly bytes: Uint8Array }) | undefined;

function load() {
  const module = new WebAssembly.Module(Buffer.from(binary, "base64"));
  const functions = new WebAssembly.Instance(module).exports as unknown as Lz4Exports;
  return { ...functions, bytes: new Uint8Array(functions.memory.buffer) };
}

export function compressLz4(plain: Uint8Array): Uint8Array {
  assert(plain.length <= LZ4_BYTES_MAX, "the input of LZ4 fits its memory");
  loaded ??= load();
  loaded.bytes.set(plain, INPUT);
  return loaded.bytes.subarray(OUTPUT, loaded.compress(INPUT, INPUT + plain.length, OUTPUT));
}

/** Returns undefined unless `packed` is a block of exactly `plainBytes`. */
export function decompressLz4(packed: Uint8Array, plainBytes: number): Uint8Array | undefined {
  if (packed.length > LZ4_BYTES_MAX || plainBytes > LZ4_BYTES_MAX) return undefined;
  loaded ??= load();
  const { bytes } = loaded;
  bytes.set(packed, INPUT);
  bytes[INPUT + packed.length] = 0;
  const isWhole =
    loaded.decompress(INPUT, INPUT + packed.length, OUTPUT, OUTPUT + plainBytes) === 1;
  return isWhole ? bytes.subarray(OUTPUT, OUTPUT + plainBytes) : undefined;
}
