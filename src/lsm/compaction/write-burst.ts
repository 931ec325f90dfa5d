/**
 * Lets level 0 grow deep while the tables are written much more than they are read. One deep merge rewrites the base level once,
 * where flat ones would rewrite it five times. In exchange each lookup asks more filters, and old values keep their space longer.
 *
 *     credit += flushed bytes − LOOKUP_BYTES × lookups        a burst lasts while the credit is high and the disk has room
 */
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { positionOf } from "../keys/order-key.ts";
import { type TableMeta, totalBytes } from "../manifest/version-edit.ts";
import { DEFAULT_TUNING, type LsmTuning, TUNING_BOUNDS } from "../tuning.ts";
import type { PickerTuning } from "./compaction-pick.ts";

/** A lookup in a deep level 0 costs about as much more as the merges of so many flushed bytes cost less. */
const LOOKUP_BYTES = 400;
/** An iterator reads a block of every flush. */
export const ITERATOR_LOOKUPS = 1000;
/** The following are multiples of `burstBytes`: the credit for a burst, the size of the base level, and the room on the disk. */
const CREDIT_MIN = 1 / 16;
const BASE_LEVEL = 3;
const ROOM_MIN = 6;
const DEPTH_MAX = 64;
/** With them, all filters of a deep level 0 together err about as often as those of a flat one. */
const MORE_FILTER_BITS = 6;
const PARTITIONS_MAX = 16;

export class WriteBurst {
  /** Since the last look(). Hot. */
  lookupCount = 0;
  /** The depth at which level 0 is merged; 0 outside of a burst. */
  depth = 0;
  readonly #tuning: LsmTuning;
  #creditBytes = 0;
  /** Mean of the recent flushes. */
  #flushBytes = 0;

  constructor(tuning: LsmTuning) {
    this.#tuning = tuning;
  }

  get pickerTuning(): PickerTuning {
    const tuning = this.#tuning;
    if (this.depth === 0) return tuning;
    return {
      ...tuning,
      level0Trigger: Math.max(tuning.level0Trigger, this.depth),
      level0DepthMax: Math.max(tuning.level0DepthMax, this.depth),
      levelBaseBytes: Math.max(tuning.levelBaseBytes, BASE_LEVEL * tuning.burstBytes),
    };
  }

  /** Even small flushes are cut at the partitions, so that no merge takes the whole base level. */
  get flushCuts(): number[] {
    const length = this.depth === 0 ? 0 : this.#tuning.partitions;
    return Array.from({ length }, (_, at) => positionOf((at * SLOT_COUNT) / length, 0)).slice(1);
  }

  /** Large flushes have more partitions, of at least half a table each, so that a merge of level 0 takes only seconds. */
  flushPartitions(inputBytes: number): number {
    const { partitions, targetTableBytes } = this.#tuning;
    const partBytes = Math.max(targetTableBytes, DEFAULT_TUNING.targetTableBytes) / 2;
    const fitting = 2 ** Math.floor(Math.log2((this.#flushBytes || inputBytes) / partBytes));
    return Math.max(partitions, Math.min(PARTITIONS_MAX, fitting));
  }

  get flushFilterBits(): number {
    const bits = this.#tuning.filterBitsPerKey;
    return Math.min(TUNING_BOUNDS.filterBitsPerKey[1], bits + (this.depth && MORE_FILTER_BITS));
  }

  /** A flush looks each of its keys up. */
  noteFlush(tables: readonly TableMeta[]): void {
    const bytes = totalBytes(tables);
    this.#creditBytes += bytes;
    this.#flushBytes += (bytes - this.#flushBytes) / (this.#flushBytes === 0 ? 1 : 8);
    for (const { recordCount } of tables) this.lookupCount += recordCount;
  }

  /** Called once a second. `roomBytes`: by how much the tables may grow; 0 if writers rest. */
  look(roomBytes: number): void {
    const { burstBytes } = this.#tuning;
    const leastBytes = CREDIT_MIN * burstBytes;
    const mostBytes = roomBytes < ROOM_MIN * burstBytes ? 0 : 2 * leastBytes;
    const creditBytes = this.#creditBytes - LOOKUP_BYTES * this.lookupCount;
    this.#creditBytes = Math.max(0, Math.min(mostBytes, creditBytes));
    this.lookupCount = 0;
    const depth = Math.min(DEPTH_MAX, Math.floor(burstBytes / this.#flushBytes));
    this.depth = this.#creditBytes > leastBytes ? depth : 0;
  }
}
