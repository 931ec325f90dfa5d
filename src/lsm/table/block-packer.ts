/**
 * Decides for each block of a table whether it is stored compressed. Reading such a block costs time, so it has to save a
 * good share. While blocks do not shrink, LZ4 tries only a sample of them.
 */
import { assert } from "../../base/assert.ts";
import { compressLz4 } from "../../base/bytes/lz4.ts";
import { NAMES_FORMAT } from "../../base/record/formats.ts";
import { BLOCK_TRAILER_BYTES, sealBlock } from "./block.ts";
import type { Compression, TableOptions } from "./table-format.ts";

const GAIN_MIN = { lz4: 0.2, zstd: 0.12 };
const ZSTD_LEVEL = 1;
/** After so many blocks in a row without a gain, one in so many is tried. */
const SAMPLE_STEP = 32;
/** A smaller gain in the sample is not worth a merge. */
const TABLE_GAIN_MIN = 0.1;

export class BlockPacker {
  savedBytes = 0;
  readonly #compression: Compression;
  readonly #hasLz4: boolean;
  #plainRun = 0;
  #sampledBytes = 0;
  #sampleGainBytes = 0;

  constructor({ compression, format = 1 }: TableOptions) {
    this.#hasLz4 = format >= NAMES_FORMAT;
    assert(compression !== "lz4" || this.#hasLz4, "LZ4 has its format");
    this.#compression = compression;
  }

  /** Whether LZ4 would have paid, by a sample. False unless the compression is "none". */
  get wouldShrink(): boolean {
    return this.#sampleGainBytes > this.#sampledBytes * TABLE_GAIN_MIN;
  }

  /** Makes a stored block in place, of a payload that is followed by room for the trailer. Returns its length. */
  store(block: Uint8Array, blockNumber: number): number {
    const payloadBytes = block.length - BLOCK_TRAILER_BYTES;
    const packed = this.#isTried ? this.#pack(block.subarray(0, payloadBytes)) : undefined;
    if (packed === undefined) {
      this.#plainRun++;
      sealBlock(block, blockNumber, payloadBytes, "none");
      return block.length;
    }
    this.#plainRun = 0;
    this.savedBytes += payloadBytes - packed.length;
    const stored = block.subarray(0, packed.length + BLOCK_TRAILER_BYTES);
    stored.set(packed);
    sealBlock(stored, blockNumber, payloadBytes, this.#compression);
    return stored.length;
  }

  get #isTried(): boolean {
    if (this.#compression === "zstd") return true;
    if (this.#plainRun % SAMPLE_STEP === 0) return this.#hasLz4;
    return this.#compression === "lz4" && this.#plainRun < SAMPLE_STEP;
  }

  #pack(payload: Uint8Array): Uint8Array | undefined {
    if (this.#compression !== "none") return packIfItPays(payload, this.#compression);
    this.#sampledBytes += payload.length;
    this.#sampleGainBytes += payload.length - (packIfItPays(payload, "lz4") ?? payload).length;
    return undefined;
  }
}

function packIfItPays(payload: Uint8Array, way: "lz4" | "zstd"): Uint8Array | undefined {
  const packed =
    way === "lz4" ? compressLz4(payload) : Bun.zstdCompressSync(payload, { level: ZSTD_LEVEL });
  return packed.length <= payload.length * (1 - GAIN_MIN[way]) ? packed : undefined;
}
