/** Where an export gets its stores. rdb-export.ts knows nothing else of directories. */
import type { ReadOnlyStore } from "../../store/open-read-only.ts";

export interface ExportSource {
  /** For messages. */
  readonly name: string;
  /** The id of its directory; undefined for a backup. */
  readonly directoryId?: string;
  /** The size of its data, for its share of the progress. */
  readonly bytes: number;
  /** The caller closes the store before it opens this or another source again. */
  open(): Promise<ReadOnlyStore>;
}
