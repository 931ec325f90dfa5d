/** Turns the search indexes of an RDB file into entries of the catalog. */

import { CommandError } from "../../base/reply-errors.ts";
import { parseDefinition } from "../../commands/search/schema.ts";
import { type Obstacle, ObstacleError } from "../../rdb/obstacles.ts";
import { indexObstacle, type RdbIndex } from "../../rdb/search-indexes.ts";
import { type CatalogEntry, checkCatalog, type IndexCatalog } from "../../search/index/catalog.ts";

/** The stamp after an entry's own is that of its deletion by FLUSHALL. */
export const STAMP_STEP = 2;

function stop(obstacle: Obstacle): void {
  throw new ObstacleError(obstacle);
}

/** Calls `meet` for each index beyond the limits, and for the last one if all together are. By default that throws ObstacleError. */
export function indexEntries(
  indexes: readonly RdbIndex[],
  firstStamp: number,
  meet = stop,
): IndexCatalog {
  const entries: CatalogEntry[] = [];
  for (const [number, index] of indexes.entries()) {
    const stamp = firstStamp + number * STAMP_STEP;
    const { name, words, aliases } = index;
    try {
      entries.push({ name, stamp, definition: parseDefinition(name, stamp, words) });
      for (const alias of aliases) entries.push({ name: alias, stamp, target: name });
      if (number === indexes.length - 1) checkCatalog(entries);
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      meet(indexObstacle(index, error.reply));
    }
  }
  return entries;
}
