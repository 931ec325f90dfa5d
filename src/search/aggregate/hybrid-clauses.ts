/**
 * The arguments with which FT.HYBRID begins:
 *
 *     SEARCH query [SCORER name]
 *     VSIM @field $vector [KNN count K k … | RANGE count RADIUS r …] [FILTER [count] query …]
 *     [COMBINE RRF count … | COMBINE LINEAR count …]
 *
 * Each of the three takes YIELD_SCORE_AS, within its counted list or after it.
 */

import { propertyOf } from "../plans/query-plan.ts";
import type { SearchArguments } from "../plans/search-arguments.ts";
import { DEFAULT_SCORER, SCORERS } from "../query/scorers.ts";

/** These tune Redis's search, and change no result here. */
const IGNORED_OF_FILTER = ["POLICY", "BATCH_SIZE"];

class ScoredClause {
  /** The name of the clause's score in rows. */
  alias: string | undefined = undefined;

  protected takeAlias(words: SearchArguments): boolean {
    if (!words.take("YIELD_SCORE_AS")) return false;
    this.alias = words.text();
    return true;
  }
}

function expect(words: SearchArguments, option: string): void {
  if (!words.take(option)) throw words.bad(`expected ${option}`);
}

export class TextClause extends ScoredClause {
  readonly source: string;
  readonly scorer = DEFAULT_SCORER;

  constructor(words: SearchArguments) {
    super();
    expect(words, "SEARCH");
    this.source = words.text();
    for (;;)
      if (words.take("SCORER")) this.scorer = SCORERS[words.oneOf(Object.keys(SCORERS))]!;
      else if (!this.takeAlias(words)) break;
  }
}

export class SimilarityClause extends ScoredClause {
  readonly fieldName: string;
  /** A parameter with its `$`, or the bytes themselves. */
  readonly vector: string;
  count = 10;
  radius: number | undefined = undefined;
  efRuntime: number | undefined = undefined;
  filter = "*";

  constructor(words: SearchArguments) {
    super();
    expect(words, "VSIM");
    this.fieldName = propertyOf(words.text());
    this.vector = words.text();
    if (words.take("KNN")) this.#takeNearest(words.list());
    else if (words.take("RANGE")) this.#takeRange(words.list());
    this.takeAlias(words);
    if (words.take("FILTER")) this.#takeFilter(words);
    this.takeAlias(words);
  }

  #takeNearest(list: SearchArguments): void {
    this.count = 0;
    while (list.hasMore)
      if (list.take("K")) this.count = list.integer(1);
      else if (list.take("EF_RUNTIME")) this.efRuntime = list.integer(1);
      else if (list.take("SHARD_K_RATIO")) list.number(0, 1);
      else if (!this.takeAlias(list)) throw list.unknown();
    if (this.count === 0) throw list.bad("K is missing");
  }

  #takeRange(list: SearchArguments): void {
    this.count = Infinity;
    while (list.hasMore)
      if (list.take("RADIUS")) this.radius = list.number(0, Infinity);
      else if (list.take("EPSILON")) list.number(0, Infinity);
      else if (!this.takeAlias(list)) throw list.unknown();
    if (this.radius === undefined) throw list.bad("RADIUS is missing");
  }

  #takeFilter(words: SearchArguments): void {
    const isCounted = /^\d+$/.test(words.rest[0] ?? "");
    const list = isCounted ? words.list() : words;
    this.filter = list.text();
    while (IGNORED_OF_FILTER.some((option) => list.take(option))) list.text();
    if (isCounted && list.hasMore) throw list.unknown();
  }
}

export class FusionClause extends ScoredClause {
  /** The number of rows that each side gives at most. */
  window = 20;
  readonly #isLinear: boolean = false;
  #constant = 60;
  /** By side. */
  readonly #weights = [0.3, 0.7];

  constructor(words: SearchArguments) {
    super();
    if (!words.take("COMBINE")) return;
    this.#isLinear = words.oneOf(["RRF", "LINEAR"]) === "LINEAR";
    for (const list = words.list(); list.hasMore;) this.#takeSetting(list);
    this.takeAlias(words);
  }

  #takeSetting(list: SearchArguments): void {
    const most = Number.MAX_SAFE_INTEGER;
    if (list.take("WINDOW")) this.window = list.integer(1);
    else if (this.#isLinear && list.take("ALPHA")) this.#weights[0] = list.number(-most, most);
    else if (this.#isLinear && list.take("BETA")) this.#weights[1] = list.number(-most, most);
    else if (!this.#isLinear && list.take("CONSTANT")) this.#constant = list.number(0, most);
    else if (!this.takeAlias(list)) throw list.unknown();
  }

  /** Returns the amount that a row of one side adds to its document's score. Ranks begin at 1. */
  shareOf(side: number, rank: number, score: number): number {
    return this.#isLinear ? this.#weights[side]! * score : 1 / (this.#constant + rank);
  }
}
