/** The tables that a picker has to look at. They are kept from one pick to the next (manifest/level-pieces.ts). */
import { joined, LevelSummary, levelSelection } from "../manifest/level-pieces.ts";
import { listsAround, type TableMeta, type VersionState } from "../manifest/version-edit.ts";

type Tables = readonly TableMeta[];

interface CandidateFacts {
  hiddenRecords(table: TableMeta): number;
  deadBytes(table: TableMeta): number;
  replacedBytes(table: TableMeta): number;
  /** These two return another value whenever hiddenRecords() or deadBytes() may have changed for any table. */
  hiddenCondition(): unknown;
  deadCondition(): unknown;
}

export class Candidates {
  readonly #facts: CandidateFacts;
  readonly #hidden = levelSelection((table: TableMeta) => this.#facts.hiddenRecords(table) > 0);
  readonly #hiddenOrStale = levelSelection(
    (table: TableMeta) => table.tombstoneCount > 0 || this.#facts.hiddenRecords(table) > 0,
  );
  /** By the least dead share. */
  readonly #dead = new Map<number, LevelSummary<TableMeta, Tables>>();
  readonly #replaced = new LevelSummary<TableMeta, readonly number[]>(
    (piece) => piece.map(this.#facts.replacedBytes),
    joined,
  );

  constructor(facts: CandidateFacts) {
    this.#facts = facts;
  }

  /** Returns the tables with hidden records; of the last level also those with tombstones. */
  withGarbage(level: Tables, isLast: boolean): Tables {
    return (isLast ? this.#hiddenOrStale : this.#hidden).of(level, this.#facts.hiddenCondition());
  }

  withDead(level: Tables, shareMin: number): Tables {
    const selection =
      this.#dead.get(shareMin) ??
      levelSelection((table: TableMeta) => this.#facts.deadBytes(table) >= shareMin * table.bytes);
    this.#dead.set(shareMin, selection);
    return selection.of(level, this.#facts.deadCondition());
  }

  replacedByEach(level: Tables): readonly number[] {
    return this.#replaced.of(level);
  }

  /** Called after the dead or replaced bytes of the tables at these positions have changed. */
  forget(levels: VersionState["levels"], positions: readonly number[]): void {
    const lists = listsAround(levels, positions);
    for (const summary of [this.#replaced, ...this.#dead.values()]) summary.forget(lists);
  }
}
