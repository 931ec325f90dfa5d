/**
 * Lets level 0 grow deep while the tables are written much more than they are read. One deep merge rewrites the base level once,
 * where flat ones would rewrite it five times. In exchange each lookup asks more filters, and old values keep their space longer.
 *
 *     credit += flushed bytes − LOOKUP_BYTES × lookups − RATE_MIN × seconds
 *
 * A burst lasts while the credit is high and the disk has room.
 *
 * New keys leave no old values. For them level 0 grows with the levels below it, so that the merges for each byte stay the same.
 */

import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { positionOf } from "../keys/order-key.ts";
import { type TableMeta, totalBytes } from "../manifest/version-edit.ts";
import { DEFAULT_TUNING, type LsmTuning, TUNING_BOUNDS } from "../tuning.ts";
import type { PickerInput, PickerTuning } from "./compaction-pick.ts";
import { baseLevel, levelBytes } from "./level-shape.ts";

/** A lookup in a deep level 0 costs about as much more as the merges of so many flushed bytes cost less. */
const LOOKUP_BYTES = 400;
/** An iterator reads a block of every flush. */
export const ITERATOR_LOOKUPS = 1000;
/** The following are multiples of `burstBytes`: the credit for a burst, the size of the base level, and the room on the disk. */
const CREDIT_MIN = 1 / 16;
const BASE_LEVEL = 3;
const ROOM_MIN = 6;
/** Share of `burstBytes` a second. The merges for slower writes cost little, and old values would stay for hours. */
const RATE_MIN = 1 / 512;
const DEPTH_MAX = 64;
/** With them, all filters of a deep level 0 together err about as often as those of a flat one. */
const MORE_FILTER_BITS = 6;
/** Share of the lower levels that level 0 gathers of new keys, and the most flushes for that. */
const NEW_SHARE = 0.5;
const NEW_DEPTH_MAX = 24;
const PARTITIONS_MAX = 64;
/** A partition has about so many tables' worth of level 0 and the base level, and at least this share of a table from each flush. */
const PARTITION_TABLES = 16;
const PARTITION_SHARE_MIN = 1 / 16;

export class WriteBurst {
  /** Since the last look(). Hot. */
  lookupCount = 0;
  /** The depth at which level 0 is merged; 0 outside of a burst. */
  depth = 0;
  readonly #tuning: LsmTuning;
  #creditBytes = 0;
  /** Mean of the recent flushes. */
  #flushBytes = 0;
  #replacedBytes = 0;
  /** Bytes that level 0 gathers beyond `burstBytes`. */
  #moreBytes = 0;
  /** Bytes that the merges of all of level 0 will read. */
  #roundBytes = 0;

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
      levelBaseBytes: Math.max(
        tuning.levelBaseBytes,
        BASE_LEVEL * (tuning.burstBytes + this.#moreBytes),
      ),
    };
  }

  /** Pending bytes that come of the growth of level 0 and the base level, and so are no sign of slow merges. */
  get plannedBytes(): number {
    return 2 * BASE_LEVEL * this.#moreBytes;
  }

  /** Even small flushes are cut at the partitions, so that no merge takes the whole base level. */
  get flushCuts(): number[] {
    const length = this.depth === 0 ? 0 : this.#tuning.partitions;
    return Array.from({ length }, (_, at) => positionOf((at * SLOT_COUNT) / length, 0)).slice(1);
  }

  /** The partitions grow in number with level 0 and the base level, so that the merge of one takes only seconds. */
  flushPartitions(inputBytes: number): number {
    const { partitions, targetTableBytes } = this.#tuning;
    const tableBytes = Math.max(targetTableBytes, DEFAULT_TUNING.targetTableBytes);
    const flushBytes = this.#flushBytes || inputBytes;
    const wanted = Math.max(2 * flushBytes, (2 * this.#roundBytes) / PARTITION_TABLES) / tableBytes;
    const count = Math.min(wanted, flushBytes / (tableBytes * PARTITION_SHARE_MIN), PARTITIONS_MAX);
    return Math.max(partitions, 2 ** Math.floor(Math.log2(count)));
  }

  get flushFilterBits(): number {
    const bits = this.#tuning.filterBitsPerKey;
    return Math.min(TUNING_BOUNDS.filterBitsPerKey[1], bits + (this.depth && MORE_FILTER_BITS));
  }

  /** A flush looks each of its keys up. */
  noteFlush(tables: readonly TableMeta[], replacedBytes: number): void {
    const bytes = totalBytes(tables);
    this.#creditBytes += bytes;
    const weight = this.#flushBytes === 0 ? 1 : 1 / 8;
    this.#flushBytes += (bytes - this.#flushBytes) * weight;
    this.#replacedBytes += (replacedBytes - this.#replacedBytes) * weight;
    for (const { recordCount } of tables) this.lookupCount += recordCount;
  }

  /** Called once a second. `roomBytes`: by how much the tables may grow; 0 if writers rest. */
  look(roomBytes: number, levels: PickerInput["levels"]): void {
    const { burstBytes } = this.#tuning;
    const leastBytes = CREDIT_MIN * burstBytes;
    const mostBytes = roomBytes < ROOM_MIN * burstBytes ? 0 : 2 * leastBytes;
    const creditBytes = this.#creditBytes - LOOKUP_BYTES * this.lookupCount - RATE_MIN * burstBytes;
    this.#creditBytes = Math.max(0, Math.min(mostBytes, creditBytes));
    this.lookupCount = 0;
    const isBurst = this.#creditBytes > leastBytes;
    const gatheredBytes = isBurst ? this.#gatheredBytes(levels) : 0;
    this.#moreBytes = Math.max(0, gatheredBytes - burstBytes);
    this.depth = isBurst ? Math.min(DEPTH_MAX, Math.floor(gatheredBytes / this.#flushBytes)) : 0;
    const base = levels[baseLevel(levels, this.pickerTuning)]!;
    this.#roundBytes = Math.max(gatheredBytes, levelBytes(levels[0]!)) + levelBytes(base);
  }

  /** Beyond `burstBytes`, level 0 keeps at most that much of old values from being freed. */
  #gatheredBytes(levels: PickerInput["levels"]): number {
    const { burstBytes } = this.#tuning;
    const lowerBytes = levels.slice(1).reduce((sum, tables) => sum + levelBytes(tables), 0);
    const depth = Math.min(NEW_DEPTH_MAX, burstBytes / this.#replacedBytes);
    return Math.max(burstBytes, Math.min(NEW_SHARE * lowerBytes, depth * this.#flushBytes));
  }
}
