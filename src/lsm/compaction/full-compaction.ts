/**
 * The tables that COMPACT still has to bring into the last level, or to rewrite there. Any merge advances it. Later writes do not
 * count, so it ends under any load.
 */
import { levelSelection, levelSum } from "../manifest/level-pieces.ts";
import { LEVEL_COUNT, type TableMeta, totalBytes } from "../manifest/version-edit.ts";
import { type CompactionPick, inputsOf, type PickerInput } from "./compaction-pick.ts";
import { pickDown } from "./compaction-picker.ts";
import { rewrite } from "./dead-picker.ts";

/** "no-room" and "damage": some tables are left as they were. "interrupted": the store has closed. */
export type FullOutcome = "ok" | "no-room" | "damage" | "interrupted";

const LAST_LEVEL = LEVEL_COUNT - 1;

export class FullCompaction {
  readonly outcome = Promise.withResolvers<FullOutcome>();
  readonly #awaited: WeakSet<TableMeta>;
  readonly #totalBytes: number;
  readonly #endSequence: number;
  readonly #left = levelSelection((table: TableMeta) => this.#awaited.has(table));
  readonly #leftBytes = levelSum((table: TableMeta) =>
    this.#awaited.has(table) ? table.bytes : 0,
  );
  #share = 0;

  /** `endSequence`: the first one that `tables` do not hold. */
  constructor(tables: readonly TableMeta[], endSequence: number) {
    this.#awaited = new WeakSet(tables);
    this.#totalBytes = totalBytes(tables);
    this.#endSequence = endSequence;
  }

  leftBytes(levels: PickerInput["levels"]): number {
    return levels.reduce((sum, tables) => sum + this.#leftBytes.of(tables), 0);
  }

  /** Returns the share that is done. It never falls. */
  progress(levels: PickerInput["levels"]): number {
    const left = this.leftBytes(levels) / Math.max(1, this.#totalBytes);
    this.#share = Math.max(this.#share, 1 - left);
    return this.#share;
  }

  noteMerge(job: CompactionPick, outputs: readonly TableMeta[]): void {
    if (job.outputLevel === LAST_LEVEL) return;
    if (!inputsOf(job).some((table) => this.#awaited.has(table))) return;
    for (const table of outputs)
      if (table.minSequence < this.#endSequence) this.#awaited.add(table);
  }

  /**
   * Yields a job for each level, from the top. A later one may make room for those before it. Beside other jobs only the top level
   * counts, or the tables below it would be written twice.
   */
  *jobs(input: PickerInput, isAlone: boolean): Generator<CompactionPick> {
    const isAwaited = (table: TableMeta) => this.#awaited.has(table);
    for (let level = 0; level < LAST_LEVEL; level++) {
      if (this.#leftBytes.of(input.levels[level]!) === 0) continue;
      const job = pickDown(input, level, isAwaited);
      if (job !== undefined) yield job;
      if (!isAlone) return;
    }
    const table = this.#left.of(input.levels[LAST_LEVEL]!).find((each) => !input.isBlocked(each));
    if (table !== undefined) yield rewrite(LAST_LEVEL, table, "whole");
  }
}
