/** Turns the search indexes of an RDB file into entries of the catalog. */

import { CommandError } from "../../base/reply-errors.ts";
import { parseDefinition } from "../../commands/search/schema.ts";
import { ObstacleError } from "../../rdb/obstacles.ts";
import { indexObstacle, type RdbIndex } from "../../rdb/search-indexes.ts";
import { checkCatalog, type IndexCatalog } from "../../search/index/catalog.ts";

/** The stamp after an entry's own is that of its deletion by FLUSHALL. */
export const STAMP_STEP = 2;

/** Throws ObstacleError for an index beyond the limits. */
export function indexEntries(indexes: readonly RdbIndex[], firstStamp: number): IndexCatalog {
  let entries: IndexCatalog = [];
  for (const [number, index] of indexes.entries()) {
    const stamp = firstStamp + number * STAMP_STEP;
    const { name, words, aliases } = index;
    try {
      entries = [
        ...entries,
        { name, stamp, definition: parseDefinition(name, stamp, words) },
        ...aliases.map((alias) => ({ name: alias, stamp, target: name })),
      ];
      checkCatalog(entries);
    } catch (error) {
      throw error instanceof CommandError
        ? new ObstacleError(indexObstacle(index, error.reply))
        : error;
    }
  }
  return entries;
}
